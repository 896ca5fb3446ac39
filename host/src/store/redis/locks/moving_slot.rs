//! Operations on a lock whose slot is half moved, as steps that use one key each.
//!
//! Until the move is over, each key of the lock is on one of two nodes, and both refuse a script unless they have all its keys. A
//! request with one key always finds it. So the steps do not depend on where the keys are, and the move may end between any two.
//!
//! Other requests run between the steps. They can rely on two rules, as they do outside a move:
//!
//! - The lock's key gets a token only after the fence was raised for it. Until then it has a *reservation*, which is a holder like
//!   any other to everybody else. Otherwise a repeated attempt would find its token, and take the previous holder's fence.
//! - A token is noted as released before the lock's key loses it. So a repeated release has the same answer, and a late attempt
//!   either finds the note or loses its reservation.
//!
//! An attempt looks for other types of locks with its name after it has the reservation, which keeps new ones out.
//!
//! Nobody joins the queue, and a release hands nothing on: waiters poll.

use std::fmt::Display;

use redis::Value;

use super::{lease_status, numbers};
use crate::clock::Millis;
use crate::error::{Error, Unavailable, UnavailableReason};
use crate::names::LockKeys;
use crate::store::locks::RIVAL_POLL;
use crate::store::redis::RedisStore;
use crate::store::redis::connection::request_error::time_left;
use crate::store::redis::scripts::LockScript;
use crate::store::redis::scripts::request::{Argument, LeaseChange, Request, pin, share};
use crate::store::{
    AcquireRequest, Adopted, Attempt, AttemptAll, LeaseStatus, LockStore, QueueMode, Release, ReleaseOutcome, Token,
    already_released,
};
use crate::telemetry::fallback::Fallback;

/// How often an attempt begins. It begins again if its reservation has ended, or if the reply to its last step was lost.
const ROUNDS: usize = 3;

/// Whether a request failed because the slot of its keys is half moved.
pub(super) fn is_half_moved(error: &Error) -> bool {
    matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::Passing(why), .. }) if why.starts_with("TRYAGAIN"))
}

/// The operations of [`LockStore`] for a slot that is half moved.
#[derive(Clone, Copy)]
pub(super) struct MovingSlot<'a>(&'a RedisStore);

/// What the key of a fence tells about a token.
struct FenceState {
    fence: u64,
    /// Whether the note that the step looks for is there.
    is_noted: bool,
    /// Whether newer notes may have pushed it out.
    may_be_forgotten: bool,
}

impl<'a> MovingSlot<'a> {
    /// For one operation, which is counted.
    pub(super) fn begin(store: &'a RedisStore) -> Self {
        Fallback::MovingSlot.count();
        Self(store)
    }

    /// An attempt at a plain lock that may overtake waiters.
    pub(super) async fn attempt(self, lock: &LockKeys, request: &AcquireRequest, mode: QueueMode) -> Result<Attempt, Error> {
        for _ in 0..ROUNDS {
            match self.take(std::slice::from_ref(lock), request, request.taken(mode)).await? {
                None => {}
                Some(AttemptAll::Acquired { fence }) => {
                    if mode.joins {
                        tidy(lock, self.leave(lock, request).await);
                    }
                    return Ok(Attempt::Acquired { fence });
                }
                Some(AttemptAll::Busy { lease_left, .. }) => {
                    let FenceState { fence, is_noted, .. } = self.on_fence(lock, &["last_fence", request.token.as_str()]).await?;
                    return if is_noted {
                        Err(already_released(&self.0.address))
                    } else {
                        Ok(Attempt::Busy { lease_left, fence })
                    };
                }
            }
        }
        Err(self.interrupted("its reservations ended too soon"))
    }

    /// An attempt at several locks that may overtake waiters. It has one round, because it may have some of them afterwards.
    pub(super) async fn attempt_all(self, locks: &[LockKeys], request: &AcquireRequest) -> Result<AttemptAll, Error> {
        self.take(locks, request, request.lease).await?.ok_or_else(|| self.interrupted("a reservation ended too soon"))
    }

    /// Reserves locks, raises their fences, and gives them to the token. `None` if the key of one has changed between the steps.
    async fn take(
        self,
        locks: &[LockKeys],
        request: &AcquireRequest,
        lease: Option<Millis>,
    ) -> Result<Option<AttemptAll>, Error> {
        // A step of an earlier attempt may still arrive, and must not complete this one before it has its fence.
        let reservation = format!("{} {}", request.token.as_str(), Token::random()?.as_str());
        let lease = lease.map_or_default(|lease| lease.millis().to_string());
        let mut taking = Taking { slot: self, request, lease, reservation, reserved: Vec::new() };
        let outcome = taking.run(locks).await;
        if !matches!(outcome, Ok(Some(AttemptAll::Acquired { .. }))) {
            for (lock, _) in locks.iter().zip(taking.reserved).filter(|(_, is_reserved)| *is_reserved) {
                tidy(lock, self.step(lock.key(), &["delete", &taking.reservation]).await);
            }
        }
        outcome
    }

    pub(super) async fn adopt(self, lock: &LockKeys, old: &Token, new: &Token) -> Result<Option<Adopted>, Error> {
        let mut taken = None;
        if self.0.holding(lock, old).await? != LeaseStatus::No {
            let raised = self.raise_fence(lock, new).await?;
            if !raised.is_noted {
                let status = self.on_lease(lock, &["replace", old.as_str(), new.as_str(), "KEEPTTL"]).await?;
                taken = (status != LeaseStatus::No).then_some((raised.fence, status));
            }
        }
        // Otherwise this may be a repetition after a lost reply.
        let (fence, status) = match taken {
            Some(taken) => taken,
            None => (self.on_fence(lock, &["last_fence", new.as_str()]).await?.fence, self.0.holding(lock, new).await?),
        };
        let lease_left = match status {
            LeaseStatus::No => return Ok(None),
            LeaseStatus::Unlimited => None,
            LeaseStatus::Left(left) => Some(left),
        };
        // The fence was lost since the first time.
        let fence = if fence == 0 { self.raise_fence(lock, new).await?.fence } else { fence };
        tidy(lock, self.on_fence(lock, &["note", old.as_str(), "!", "pin"]).await);
        self.keep_companions(lock, status).await;
        Ok(Some(Adopted { fence, lease_left }))
    }

    pub(super) async fn release(self, lock: &LockKeys, release: Release<'_>) -> Result<ReleaseOutcome, Error> {
        let token = release.token.as_str();
        if let Some(request) = release.withdraws {
            self.leave(lock, request).await?;
        }
        // The outcome comes from this read, because the reply to the step that deletes may be lost.
        let held = self.0.holding(lock, release.token).await? != LeaseStatus::No;
        let noted = self.on_fence(lock, &["note", token, if held { "-" } else { "!" }, pin(release.token)]).await?;
        if !lock.share().is_alone() {
            self.step(lock.key(), &["remove", token, &share(lock)]).await?;
            tidy(lock, self.update_holder_fences(lock, &[token, &share(lock)]).await);
        } else if self.step(lock.key(), &["delete", token]).await? == Value::Int(1) {
            tidy(lock, self.step(lock.fence(), &["retire_fence", &noted.fence.to_string()]).await);
        }
        Ok(match (held, noted.is_noted) {
            (true, _) => ReleaseOutcome::Now,
            (false, true) => ReleaseOutcome::Before,
            (false, false) if noted.may_be_forgotten => self.0.forgotten_release(release.token)?,
            (false, false) => ReleaseOutcome::NotHeld,
        })
    }

    /// Renews or extends a lease, with one of the scripts that take only the lock's key.
    pub(super) async fn change_lease(
        self,
        script: LockScript,
        lock: &LockKeys,
        token: &Token,
        change: LeaseChange,
    ) -> Result<LeaseStatus, Error> {
        let status = lease_status(self.0.number(Request::Run(script.script(lock), lock, token, Argument::Lease(change))).await?);
        self.keep_companions(lock, status).await;
        Ok(status)
    }

    /// Makes the keys with the fences of a held lock outlast its lease.
    async fn keep_companions(self, lock: &LockKeys, status: LeaseStatus) {
        let time = match status {
            LeaseStatus::No => return,
            _ if !lock.share().is_alone() => return tidy(lock, self.update_holder_fences(lock, &[]).await),
            LeaseStatus::Unlimited => String::new(),
            LeaseStatus::Left(left) => left.as_millis().to_string(),
        };
        tidy(lock, self.step(lock.fence(), &["keep_fence", &time]).await);
    }

    /// Makes the fences of the holders last as long as their shared lock. `gone` can be the token and the share of a former holder.
    async fn update_holder_fences(self, lock: &LockKeys, gone: &[&str]) -> Result<Value, Error> {
        let left = self.0.number(Request::Step(lock.key(), &["time_left"])).await?.to_string();
        self.step(lock.fences(), &[&["follow_lock", &left], gone].concat()).await
    }

    /// Gives up a place that was taken before the move.
    async fn leave(self, lock: &LockKeys, request: &AcquireRequest) -> Result<Value, Error> {
        self.step(lock.queue(), &["leave", &self.0.waiter().place(lock, Some(request))]).await
    }

    /// Stores a new fence. The step that writes names the fence, so a late copy of it changes nothing.
    async fn raise_fence(self, lock: &LockKeys, token: &Token) -> Result<FenceState, Error> {
        let next = self.on_fence(lock, &["next_fence", token.as_str()]).await?.fence;
        self.on_fence(lock, &["raise_fence", token.as_str(), "", &next.to_string()]).await
    }

    async fn on_lease(self, lock: &LockKeys, step: &[&str]) -> Result<LeaseStatus, Error> {
        self.0.number(Request::Step(lock.key(), step)).await.map(lease_status)
    }

    async fn on_fence(self, lock: &LockKeys, step: &[&str]) -> Result<FenceState, Error> {
        let reply = self.step(lock.fence(), step).await?;
        match numbers(&reply).as_deref() {
            Some([fence, noted]) => {
                Ok(FenceState { fence: fence.unsigned_abs(), is_noted: *noted == 1, may_be_forgotten: *noted == 2 })
            }
            _ => Err(self.0.unexpected_reply("a fence", &reply)),
        }
    }

    async fn step(self, key: &str, step: &[&str]) -> Result<Value, Error> {
        self.0.ask(Request::Step(key, step)).await
    }

    /// The error of an attempt that may have set the token, and can be repeated.
    fn interrupted(self, why: impl Display) -> Error {
        let why = UnavailableReason::Passing(format!("an attempt in a slot that is being moved was interrupted: {why}"));
        Unavailable { store: self.0.address.clone(), why }.into()
    }
}

/// One round of an attempt.
struct Taking<'a> {
    slot: MovingSlot<'a>,
    request: &'a AcquireRequest,
    /// In milliseconds, or empty for no end.
    lease: String,
    reservation: String,
    /// For each lock so far, whether it was reserved. The token has the others already.
    reserved: Vec<bool>,
}

impl Taking<'_> {
    async fn run(&mut self, locks: &[LockKeys]) -> Result<Option<AttemptAll>, Error> {
        let (token, kept) = (self.request.token.as_str(), self.request.kept.millis().to_string());
        for (first, lock) in locks.iter().enumerate() {
            let reply = self.slot.step(lock.key(), &["reserve", token, &self.reservation, &kept, &self.lease]).await?;
            match numbers(&reply).as_deref() {
                Some([0, left]) => return Ok(Some(AttemptAll::Busy { first, lease_left: time_left(*left) })),
                Some([1]) => self.reserved.push(true),
                Some([2]) => self.reserved.push(false),
                _ => return Err(self.slot.0.unexpected_reply("a reservation's outcome", &reply)),
            }
            if self.reserved.last() == Some(&true) && self.slot.0.has_rival(lock).await? {
                return Ok(Some(AttemptAll::Busy { first, lease_left: Some(RIVAL_POLL) }));
            }
        }
        let fence = self.raise_fences(locks).await?;
        for (before, (lock, is_reserved)) in locks.iter().zip(&self.reserved).enumerate() {
            let status = if *is_reserved {
                self.slot.on_lease(lock, &["replace", &self.reservation, token, &self.lease]).await
            } else {
                self.slot.0.holding(lock, &self.request.token).await
            };
            match status {
                Ok(LeaseStatus::No) => return Ok(None),
                Ok(LeaseStatus::Left(_)) => {}
                Ok(status @ LeaseStatus::Unlimited) => self.slot.keep_companions(lock, status).await,
                // The caller has to learn that the token may have the locks before this one.
                Err(error) if before > 0 => return Err(self.slot.interrupted(error)),
                Err(error) => return Err(error),
            }
        }
        Ok(Some(AttemptAll::Acquired { fence }))
    }

    /// Gives the locks one fence, which is larger than the last of each.
    async fn raise_fences(&self, locks: &[LockKeys]) -> Result<u64, Error> {
        let (token, mut fence) = (self.request.token.as_str(), 0);
        // A holder keeps its fence, because its guard may have it already.
        if let ([lock], [false]) = (locks, &self.reserved[..])
            && let last @ 1.. = self.slot.on_fence(lock, &["last_fence", token]).await?.fence
        {
            return Ok(self.slot.on_fence(lock, &["raise_fence", token, &self.lease, &last.to_string()]).await?.fence);
        }
        for (lock, is_reserved) in locks.iter().zip(&self.reserved) {
            let next = self.slot.on_fence(lock, &["next_fence", token]).await?;
            if next.is_noted && *is_reserved {
                return Err(already_released(&self.slot.0.address));
            }
            fence = fence.max(next.fence);
        }
        for lock in locks {
            self.slot.on_fence(lock, &["raise_fence", token, &self.lease, &fence.to_string()]).await?;
        }
        Ok(fence)
    }
}

/// Takes the outcome of a step that only tidies up. The operation has its own outcome by then, which a failure must not hide.
fn tidy<T>(lock: &LockKeys, outcome: Result<T, Error>) {
    if let Err(error) = outcome {
        tracing::debug!(lock = lock.name(), %error, "a key of the lock was not tidied up while its slot moves");
    }
}
