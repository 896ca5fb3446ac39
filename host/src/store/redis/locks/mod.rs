//! The operations on locks.

use std::mem::DropGuard;

use futures_util::future::{BoxFuture, FutureExt, join_all, try_join};
use redis::Value;

use super::connection::request_error::{BAD_FENCE, RequestError, cause, digits, integer, time_left};
use super::scripts::lock_batch::Operation;
use super::scripts::request::{Argument, LeaseChange, Request, may_overtake};
use super::scripts::{self, LockScript};
use super::topology::slots;
use super::{RedisStore, proxy};
use crate::clock::Millis;
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::names::LockKeys;
use crate::store::locks::FORGOTTEN_RELEASE;
use crate::store::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, Fingerprint, LeaseStatus, LockInfo, LockSelection, LockStore,
    QueueMode, Release, ReleaseOutcome, Renewal, Reply, Token, Watch, already_released, check_adoptable,
};

pub(super) mod batching;
pub(super) mod eviction;
mod inspect;
pub(super) mod messages;
mod moving_slot;

use moving_slot::{MovingSlot, is_half_moved};

impl LockStore for RedisStore {
    fn attempt<'a>(&'a self, lock: &'a LockKeys, request: &'a AcquireRequest, queueing: QueueMode) -> Reply<'a, Attempt> {
        async move {
            if queueing.joins {
                self.replicas.while_waiting(lock);
            }
            let argument = Argument::Queueing(self.waiter(), queueing, request);
            let lease = request.taken(queueing).filter(|_| !queueing.joins && !queueing.fair);
            let operation = lease.map(|lease| Operation::Acquire { lease });
            let on_its_way = unanswered(&request.token);
            let reply = self.run_or_batch(LockScript::ACQUIRE, lock, &request.token, argument, operation).await;
            DropGuard::dismiss(on_its_way);
            let reply = match reply {
                Err(error) if is_half_moved(&error) && may_overtake(lock, queueing) => {
                    return MovingSlot::begin(self).attempt(lock, request, queueing).boxed().await;
                }
                Err(error) => {
                    self.undo_if_refused(std::slice::from_ref(lock), request, &error).boxed().await;
                    return Err(error);
                }
                Ok(reply) => reply,
            };
            if let Some(fence) = digits(&reply) {
                return Ok(Attempt::Acquired { fence });
            }
            match numbers(&reply).as_deref() {
                Some([0, left, fence]) => Ok(Attempt::Busy { lease_left: time_left(*left), fence: fence.unsigned_abs() }),
                Some([2]) => Err(already_released(&self.address)),
                _ => Err(self.unexpected_reply("an attempt's outcome", &reply)),
            }
        }
        .boxed()
    }

    fn attempt_all<'a>(&'a self, locks: &'a [LockKeys], request: &'a AcquireRequest, fair: bool) -> Reply<'a, AttemptAll> {
        async move {
            let on_its_way = unanswered(&request.token);
            let outcome = attempt_all(self, locks, request, fair).await;
            DropGuard::dismiss(on_its_way);
            if let Err(error) = &outcome {
                self.undo_if_refused(locks, request, error).boxed().await;
            }
            outcome.map_err(|error| explain_cross_slot(locks, error))
        }
        .boxed()
    }

    fn adopt<'a>(&'a self, lock: &'a LockKeys, old: &'a Token, new: &'a Token) -> Reply<'a, Option<Adopted>> {
        async move {
            check_adoptable(lock)?;
            let reply = match self.ask(Request::Run(&scripts::ADOPT, lock, old, Argument::Token(new))).await {
                Err(error) if is_half_moved(&error) => return MovingSlot::begin(self).adopt(lock, old, new).boxed().await,
                reply => reply?,
            };
            match numbers(&reply).as_deref() {
                Some([]) => Ok(None),
                Some([fence, left]) => Ok(Some(Adopted { fence: fence.unsigned_abs(), lease_left: time_left(*left) })),
                _ => Err(self.unexpected_reply("an adoption's outcome", &reply)),
            }
        }
        .boxed()
    }

    fn release<'a>(&'a self, lock: &'a LockKeys, release: Release<'a>) -> Reply<'a, ReleaseOutcome> {
        async move {
            let is_plain = release.withdraws.is_none() && release.next.is_none() && !release.token.has_stray_request();
            let operation = is_plain.then_some(Operation::Release);
            let argument = Argument::Next(self.waiter(), release);
            let reply = match self.run_or_batch(LockScript::RELEASE, lock, release.token, argument, operation).await {
                Err(error) if is_half_moved(&error) => return MovingSlot::begin(self).release(lock, release).boxed().await,
                reply => reply?,
            };
            if matches!(reply, Value::Int(1)) {
                return Ok(ReleaseOutcome::Now);
            }
            if let Some(fence) = digits(&reply) {
                return Ok(ReleaseOutcome::Passed { fence, in_full: true });
            }
            match numbers_or_warning(lock, &reply).as_deref() {
                Some([0]) => Ok(ReleaseOutcome::NotHeld),
                Some([1]) => Ok(ReleaseOutcome::Now),
                Some([2]) => Ok(ReleaseOutcome::Before),
                Some([3, fence]) => Ok(ReleaseOutcome::Passed { fence: fence.unsigned_abs(), in_full: false }),
                Some([4]) => self.forgotten_release(release.token),
                _ => Err(self.unexpected_reply("a release's outcome", &reply)),
            }
        }
        .boxed()
    }

    fn extend<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, by: Millis) -> Reply<'a, LeaseStatus> {
        self.change_lease([LockScript::EXTEND, LockScript::EXTEND_KEY], lock, token, LeaseChange::Extend(by)).boxed()
    }

    fn confirm<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, lease: Option<Millis>) -> Reply<'a, Option<u64>> {
        async move {
            let argument = Argument::Lease(LeaseChange::Confirm(lease));
            match self.ask(Request::Run(LockScript::RENEW.script(lock), lock, token, argument)).await {
                Err(error) if is_half_moved(&error) => Ok(None),
                reply => Ok(digits(&reply?)),
            }
        }
        .boxed()
    }

    fn renew<'a>(&'a self, renewals: &'a [Renewal]) -> BoxFuture<'a, Vec<Result<LeaseStatus, Error>>> {
        async move {
            let request = |renewal: &'a Renewal| {
                Request::Run(
                    LockScript::RENEW.script(&renewal.lock),
                    &renewal.lock,
                    &renewal.token,
                    Argument::Lease(LeaseChange::Renew(renewal.lease)),
                )
            };
            let replies = self.executor.call_all(renewals.iter().map(request)).await;
            let outcome = |(renewal, reply): (&Renewal, Result<Value, RequestError>)| {
                let left = reply.and_then(|reply| integer(&reply));
                left.map(lease_status).map_err(|fault| self.error(fault, renewal.lock.key()))
            };
            let mut outcomes: Vec<_> = renewals.iter().zip(replies).map(outcome).collect();
            let refused = renewals.iter().zip(&mut outcomes).filter(|(_, outcome)| outcome.as_ref().is_err_and(is_half_moved));
            let repetitions: Vec<_> = refused
                .map(|(Renewal { lock, token, lease, .. }, outcome)| {
                    MovingSlot::begin(self)
                        .change_lease(LockScript::RENEW_KEY, lock, token, LeaseChange::Renew(*lease))
                        .map(|now| *outcome = now)
                })
                .collect();
            join_all(repetitions).await;
            let mut resets = Vec::new();
            for (Renewal { lock, token, lease, may_shorten }, outcome) in renewals.iter().zip(&mut outcomes) {
                if let (true, Some(lease)) = (*may_shorten, *lease)
                    && outcome.as_ref().is_ok_and(|status| status.exceeds(lease))
                {
                    let reset =
                        self.change_lease([LockScript::RENEW, LockScript::RENEW_KEY], lock, token, LeaseChange::Reset(lease));
                    resets.push(reset.map(|now| *outcome = now));
                }
            }
            join_all(resets).await;
            outcomes
        }
        .boxed()
    }

    fn holding<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, LeaseStatus> {
        self.number(Request::Run(LockScript::HOLDING.script(lock), lock, token, Argument::None))
            .map(|left| left.map(lease_status))
            .boxed()
    }

    fn count_holders<'a>(&'a self, lock: &'a LockKeys, limit: u32) -> Reply<'a, u32> {
        let request = if limit == 1 || lock.share().is_alone() { Request::Exists(lock.key()) } else { Request::Count(lock) };
        async move {
            let (count, has_rival) = try_join(self.number(request), self.has_rival(lock)).await?;
            Ok(if has_rival { limit } else { u32::try_from(count).unwrap_or(limit).min(limit) })
        }
        .boxed()
    }

    fn inspect<'a>(&'a self, locks: LockSelection<'a>) -> Reply<'a, Vec<LockInfo>> {
        async move {
            match locks {
                LockSelection::One(lock) => {
                    let reply = self.ask(Request::Inspect(lock)).await?;
                    inspect::lock_info(lock, &reply).map(Vec::from_iter).map_err(|fault| self.error(fault, lock.key()))
                }
                LockSelection::Under(prefix) => {
                    let found = inspect::inspect_all(&self.untouching().executor, prefix).await;
                    found.map_err(|fault| self.error(fault, prefix.as_str()))
                }
            }
        }
        .boxed()
    }

    fn break_lock<'a>(&'a self, lock: &'a LockKeys, seen: &'a Fingerprint) -> Reply<'a, BreakOutcome> {
        async move {
            let reply = self.ask(Request::Break(lock, seen, self.waiter().publish)).await?;
            match numbers_or_warning(lock, &reply).as_deref() {
                Some([1, fence, held]) => Ok(BreakOutcome::Yes { fence: fence.unsigned_abs(), handed_on: *held != 0 }),
                Some([0]) => Ok(BreakOutcome::Free),
                Some([2]) => Ok(BreakOutcome::ChangedHands),
                _ => Err(self.unexpected_reply("the outcome of breaking a lock", &reply)),
            }
        }
        .boxed()
    }

    fn report_ready<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, ()> {
        self.ask(Request::Ready(lock, token)).map(|reply| reply.map(drop)).boxed()
    }

    fn watch<'a>(&'a self, lock: &'a LockKeys) -> Reply<'a, Watch> {
        async move {
            let channel = format!("{}{}", lock.channel(), self.client);
            self.subscriptions.watch(&channel).await.map_err(|fault| self.error(fault, &channel))
        }
        .boxed()
    }
}

impl RedisStore {
    /// Releases what an attempt has taken before its server said that it may delete locks. It does not leave that to the
    /// background, because the process may end with the error.
    async fn undo_if_refused(&self, locks: &[LockKeys], request: &AcquireRequest, error: &Error) {
        let is_refused = matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::EvictsLocks(_), .. }));
        if is_refused && request.token.has_stray_request() {
            let release = Release { withdraws: Some(request), ..Release::of(&request.token) };
            // The caller repeats a release that fails, as for any token with a stray request.
            join_all(locks.iter().map(|lock| self.release(lock, release))).await;
        }
    }

    /// Whether another type of lock holds the name. Each request has one key, so this also works in a slot that is half moved.
    async fn has_rival(&self, lock: &LockKeys) -> Result<bool, Error> {
        let [first, second] = lock.rival_keys();
        let first = if lock.share().is_alone() { Request::Exists(first) } else { Request::Step(first, &["has_token"]) };
        Ok(try_join(self.number(first), self.number(Request::Exists(second))).await? != (0, 0))
    }

    /// Changes a lease by the first script, or by the second if the slot is half moved.
    async fn change_lease(
        &self,
        [script, on_key]: [LockScript; 2],
        lock: &LockKeys,
        token: &Token,
        change: LeaseChange,
    ) -> Result<LeaseStatus, Error> {
        match self.number(Request::Run(script.script(lock), lock, token, Argument::Lease(change))).await {
            Err(error) if is_half_moved(&error) => {
                MovingSlot::begin(self).change_lease(on_key, lock, token, change).boxed().await
            }
            left => left.map(lease_status),
        }
    }

    /// The outcome for a token that does not hold the lock, if the server cannot tell whether the token has released it.
    fn forgotten_release(&self, token: &Token) -> Result<ReleaseOutcome, Error> {
        if token.has_stray_request() {
            Err(self.error(RequestError::Lost(FORGOTTEN_RELEASE.into()), ""))
        } else {
            Ok(ReleaseOutcome::NotHeld)
        }
    }

    /// Runs a script on a lock. With an `operation` that does the same, it can be a part of a batch.
    async fn run_or_batch(
        &self,
        script: LockScript,
        lock: &LockKeys,
        token: &Token,
        argument: Argument<'_>,
        operation: Option<Operation>,
    ) -> Result<Value, Error> {
        let batchable = operation.filter(|_| lock.share().is_alone()).map(|operation| (self.batching.begin(), operation));
        if let Some((under_way, operation)) = &batchable
            && let Some(reply) = under_way.in_batch(lock, token, *operation).await
        {
            return reply.map_err(|fault| self.error(fault, lock.key()));
        }
        self.ask(Request::Run(script.script(lock), lock, token, argument)).await
    }
}

/// The guard of an attempt on its way. If its caller is dropped, nobody learns whether it has arrived.
fn unanswered(token: &Token) -> DropGuard<&Token, fn(&Token)> {
    DropGuard::new(token, Token::mark_stray_request)
}

/// Converts an error of an attempt to take many locks. One address may lead to many shards. Then a proxy or node reports what the
/// map of a cluster shows earlier: that the locks are not all on the same shard.
fn explain_cross_slot(locks: &[LockKeys], error: Error) -> Error {
    let is_apart = |why: &UnavailableReason| matches!(why, UnavailableReason::Failed(why) if why.starts_with("CROSSSLOT"));
    // A service may have its own rules for the shard of a key.
    let two = slots::in_different_slots(locks).or_else(|| Some((locks.first()?, locks.last()?)));
    match (&error, two) {
        (Error::Unavailable(Unavailable { why, .. }), Some((one, other))) if is_apart(why) => {
            Invalid::Apart { one: one.name().to_owned(), other: other.name().to_owned() }.into()
        }
        _ => error,
    }
}

/// A reply that is a list of numbers, and possibly the reason why waiters could not be notified. The release took place in any
/// case, so that is not an error for the caller: waiters poll, and get the permission error themselves.
fn numbers_or_warning(lock: &LockKeys, reply: &Value) -> Option<Vec<i64>> {
    let Value::Array(parts) = reply else { return None };
    let [done @ .., Value::BulkString(why)] = parts.as_slice() else { return integers(parts) };
    let why = String::from_utf8_lossy(why);
    tracing::warn!(lock = lock.name(), why = cause(&why), "released, but waiters could not be notified");
    integers(done)
}

/// A reply that is a list of numbers.
fn numbers(reply: &Value) -> Option<Vec<i64>> {
    let Value::Array(parts) = reply else { return None };
    integers(parts)
}

fn integers(parts: &[Value]) -> Option<Vec<i64>> {
    parts.iter().map(|part| integer(part).ok()).collect()
}

/// Converts the remaining time that scripts return: -2 if the token does not hold the lock.
fn lease_status(left: i64) -> LeaseStatus {
    match left {
        -2 => LeaseStatus::No,
        left => time_left(left).map_or(LeaseStatus::Unlimited, LeaseStatus::Left),
    }
}

/// See [`crate::store::LockStore::attempt_all`].
async fn attempt_all(store: &RedisStore, locks: &[LockKeys], request: &AcquireRequest, fair: bool) -> Result<AttemptAll, Error> {
    let (token, lease) = (&request.token, request.lease);
    proxy::check_together(&store.executor, locks).await.map_err(|fault| store.error(fault, ""))?;
    let reply = match store.ask(Request::AcquireAll { locks, token, lease, fair }).await {
        Err(error) if is_half_moved(&error) && !fair => {
            return MovingSlot::begin(store).attempt_all(locks, request).boxed().await;
        }
        reply => reply?,
    };
    let parts = if let Value::Array(parts) = &reply { parts.as_slice() } else { &[] };
    let which = |which: &i64| usize::try_from(*which).ok().and_then(|which| which.checked_sub(1)).filter(|at| *at < locks.len());
    match parts {
        [Value::Int(1), Value::Int(fence)] => Ok(AttemptAll::Acquired { fence: fence.unsigned_abs() }),
        [Value::Int(2)] => Err(already_released(&store.address)),
        [Value::Int(0), Value::Int(at), Value::Int(left)] if let Some(first) = which(at) => {
            Ok(AttemptAll::Busy { first, lease_left: time_left(*left) })
        }
        [Value::Int(3), Value::Int(at), Value::BulkString(why)] if let Some(lock) = which(at).and_then(|at| locks.get(at)) => {
            let why = String::from_utf8_lossy(why).into_owned();
            let key = if why.contains(BAD_FENCE) { lock.fence() } else { lock.key() };
            Err(Invalid::ForeignKey { key: key.to_owned(), why }.into())
        }
        _ => Err(store.unexpected_reply("an attempt's outcome", &reply)),
    }
}
