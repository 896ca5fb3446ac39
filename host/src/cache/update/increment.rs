//! Increments. Those that wait for one entry in a process are applied together, and each gets its own sum.
//!
//! Each caller lists its increment while it prepares to write. The first one that is ready becomes the *leader*: it takes the others
//! from the list, writes once, and answers them. No caller depends on another one before that write.

use std::collections::BTreeMap;
use std::mem::DropGuard;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use foldhash::HashMap;
use futures_util::FutureExt as _;
use tokio::runtime::{Handle, Id};
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};
use tracing::Instrument as _;

use super::counter;
use super::revision::Revision;
use crate::cache::metrics::Operation;
use crate::cache::{Cache, Key};
use crate::clock::{MAX_TIME, Millis};
use crate::envelope::{Envelope, HEADER, StageId};
use crate::error::{Error, Unavailable, UnavailableReason};
use crate::store::home::is_lasting;
use crate::store::{Counter, IncrementRequest, Reply};
use crate::util::lock;

/// The script refuses numbers from this size on.
const EXACT: u64 = 1 << 53;

/// What a counter counts for in quotas, besides its key, before its sum is known.
const COUNTER_BYTES: usize = HEADER + 9;

/// In how many steps the time of a follower passes.
const FOLLOWER_STEPS: u32 = 16;

/// The increments that wait. Clones share them.
#[derive(Debug, Clone, Default)]
pub(in crate::cache) struct WaitingIncrements(Arc<Mutex<Lists>>);

#[derive(Debug, Default)]
struct Lists {
    by_entry: HashMap<(Arc<str>, Way), BTreeMap<u64, Waiter>>,
    next_number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Way {
    /// One script, without a read.
    Script,
    /// A read, and then a script or a swap.
    Update,
}

#[derive(Debug)]
struct Waiter {
    cache: Cache,
    by: i64,
    runtime: Option<Id>,
    /// When it was listed, if its leader reads the entry.
    since: Option<Instant>,
    answer: oneshot::Sender<Attempt>,
}

/// The sum, or `None` if nothing was written and the caller has to try again.
type Attempt = Result<Option<i64>, Error>;

/// One caller's increment.
#[derive(Clone)]
struct Increment {
    cache: Cache,
    key: Arc<str>,
    by: i64,
    expire: Option<Duration>,
}

/// What a leader has read of its counter.
#[derive(Clone, Copy, Default)]
struct Base {
    count: i64,
    /// See [`Revision::covers_calls_until`].
    covers_calls_until: Option<Instant>,
}

enum Role<T> {
    Leader(T),
    Follower(Attempt),
}

impl Cache {
    /// See [`Cache::increment`].
    pub(in crate::cache) fn add<'a>(&'a self, key: &'a Key<'_>, by: i64, expire: Option<Duration>) -> Reply<'a, i64> {
        let add = async move {
            let (deadline, lifetime) = (self.update_deadline(), self.inner.expiry.exact_lifetime(expire)?);
            let key = self.stored_key(key.parts()).await?;
            let (_invalidation, answer_claim) =
                (self.invalidate_local(std::slice::from_ref(&key), String::as_str), self.claim_answer(&key));
            let increment = Increment { cache: self.clone(), key: key.as_str().into(), by, expire };
            let is_plain = self.tags.is_empty() && by.unsigned_abs() < EXACT;
            let envelope = self.inner.pipeline.plain_envelope(self.inner.store.now()).filter(|_| is_plain);
            let sum = if let Some(envelope) = envelope
                && let Some(sum) = increment.by_script(envelope, lifetime.kept).await?
            {
                sum
            } else {
                Box::pin(increment.by_update(deadline, envelope.is_some())).await?
            };
            answer_claim();
            Ok(sum)
        };
        self.timed(Operation::Increment, add).boxed()
    }

    /// Whether both handles write the same entry, at the expense of the same tenant. The expiry is that of the first increment anyway.
    fn writes_like(&self, other: &Self) -> bool {
        let terms = |cache: &Self| (cache.inner.pipeline.entry_format(), cache.inner.store.account().map(std::ptr::from_ref));
        self.tags == other.tags && (Arc::ptr_eq(&self.inner, &other.inner) || terms(self) == terms(other))
    }
}

impl Increment {
    /// A script has no conflicts, so it takes no turn. It only waits for the tasks that are ready to run.
    async fn by_script(&self, envelope: Envelope, kept: Option<Millis>) -> Attempt {
        if let Role::Follower(attempt) = self.prepare(Way::Script, yield_now()).await {
            return attempt;
        }
        let write = move |Self { cache, key, by, .. }| async move {
            let request = IncrementRequest { key: &key, by, counter: Counter::Plain(envelope), kept };
            let add = async { cache.inner.store.increment(&request).await };
            let attempt = cache.maybe_writing(key.len() + COUNTER_BYTES, add, Option::is_some).await;
            if let Ok(Some(sum)) = attempt {
                let payload =
                    if envelope.serializer == StageId::CBOR { counter::write(sum, false).len() } else { sum.to_string().len() };
                cache.inner.metrics.written(1, HEADER + payload);
            }
            (attempt, ())
        };
        self.lead(Way::Script, Base::default(), write).await?.0
    }

    async fn by_update(&self, deadline: Instant, is_prepaid: bool) -> Result<i64, Error> {
        let mut revision = loop {
            match self.prepare(Way::Update, Revision::read_in_turn(&self.cache, &self.key, deadline)).await {
                Role::Leader(read) => break read?.1,
                Role::Follower(attempt) => {
                    if let Some(sum) = attempt? {
                        return Ok(sum);
                    }
                }
            }
        };
        revision.is_prepaid = is_prepaid;
        loop {
            revision.forget_expired();
            let base = Base { count: revision.count().unwrap_or(0), covers_calls_until: revision.covers_calls_until() };
            let write = move |Self { by, expire, .. }| async move { (revision.add(by, expire).await, revision) };
            let attempt;
            (attempt, revision) = self.lead(Way::Update, base, write).await?;
            if let Some(sum) = attempt? {
                return Ok(sum);
            }
            revision.read_again().await?;
        }
    }

    /// Lists the increment until `preparation` is done, or a leader takes it.
    async fn prepare<T>(&self, way: Way, preparation: impl Future<Output = T>) -> Role<T> {
        let runtime = program_runtime();
        let (place, mut answer) = self.enlist(way, runtime);
        let prepared = tokio::select! {
            biased;
            attempt = &mut answer => return Role::Follower(attempt.unwrap_or_else(|_| Err(self.unanswered()))),
            prepared = preparation => prepared,
        };
        if self.leave(way, DropGuard::dismiss(place)) {
            return Role::Leader(prepared);
        }
        drop(prepared);
        // On a program's runtime, the leader's task has one timer for all followers. That task can be on a runtime that stands still
        // only if this one is the library's, or has changed. A store in memory can be used without a runtime, and so without a timer.
        let answer = if runtime.is_some() && runtime == program_runtime() || Handle::try_current().is_err() {
            answer.await.ok()
        } else {
            Box::pin(within(follower_timeout(&self.cache), &mut answer)).await.and_then(Result::ok)
        };
        Role::Follower(answer.unwrap_or_else(|| Err(self.unanswered())))
    }

    /// Returns its number in the list, which it leaves when that is dropped, and the answer of its leader.
    fn enlist(&self, way: Way, runtime: Option<Id>) -> (DropGuard<u64, impl FnOnce(u64)>, oneshot::Receiver<Attempt>) {
        let since = (way == Way::Update).then(Instant::now);
        let ((answer, receiver), mut lists) = (oneshot::channel(), self.lists());
        let (number, waiter) = (lists.next_number, Waiter { cache: self.cache.clone(), by: self.by, runtime, since, answer });
        lists.next_number = number.wrapping_add(1);
        lists.by_entry.entry((Arc::clone(&self.key), way)).or_default().insert(number, waiter);
        (DropGuard::new(number, move |number| _ = self.leave(way, number)), receiver)
    }

    /// Returns false if a leader has taken the increment.
    fn leave(&self, way: Way, number: u64) -> bool {
        let (entry, mut lists) = ((Arc::clone(&self.key), way), self.lists());
        let Some(list) = lists.by_entry.get_mut(&entry) else { return false };
        let was_listed = list.remove(&number).is_some();
        if list.is_empty() {
            lists.by_entry.remove(&entry);
        }
        was_listed
    }

    /// Has `write` add the total of this increment and those that wait to a counter. Answers these, and returns its own sum.
    async fn lead<T: Send + 'static, F: Future<Output = (Attempt, T)> + Send + 'static>(
        &self,
        way: Way,
        base: Base,
        write: impl FnOnce(Self) -> F,
    ) -> Result<(Attempt, T), Error> {
        let (total, mut followers) = self.take_followers(way, base);
        let write = write(Self { by: total, ..self.clone() });
        let Some(runtime) = Handle::try_current().ok().filter(|_| !followers.is_empty()) else {
            let (attempt, rest) = write.await;
            return Ok((answer(followers, attempt), rest));
        };
        // The followers get their answers even if the leader is dropped.
        let write = async move {
            let (mut write, mut waited) = (pin!(write), Duration::ZERO);
            let (attempt, rest) = loop {
                let limits = followers.iter().map(|follower| follower_timeout(&follower.cache));
                let Some(limit) = limits.filter(|limit| *limit > waited).min() else { break write.await };
                if let Some(written) = within(limit.saturating_sub(waited), &mut write).await {
                    break written;
                }
                waited = limit;
                // A closed channel tells a follower that there is no answer. The other sums still depend on its increment.
                for follower in followers.iter_mut().filter(|follower| follower_timeout(&follower.cache) <= limit) {
                    follower.answer = oneshot::channel().0;
                }
            };
            (answer(followers, attempt), rest)
        };
        runtime.spawn(self.cache.inner.store.charged(write).in_current_span()).await.map_err(|_| self.unanswered())
    }

    /// Returns the total too. An increment that would overflow, or exceed its guest's quota, stays and gets its own error.
    fn take_followers(&self, way: Way, Base { count, covers_calls_until }: Base) -> (i64, Vec<Waiter>) {
        let fits = |total: &i64| total.unsigned_abs() < EXACT && count.checked_add(*total).is_some();
        let (mut total, mut lists) = (self.by, self.lists());
        let Some(list) = lists.by_entry.get_mut(&(Arc::clone(&self.key), way)).filter(|_| fits(&total)) else {
            return (total, Vec::new());
        };
        let (own_runtime, has_runtime) = (program_runtime(), Handle::try_current().is_ok());
        let follows = |_: &u64, Waiter { cache, by, runtime, since, .. }: &mut Waiter| {
            if covers_calls_until.is_some_and(|until| *since > Some(until)) {
                return false;
            }
            // The leader's runtime may end or idle before it has answered.
            if runtime.is_some_and(|other| !has_runtime || own_runtime.is_some_and(|own| own != other)) {
                return false;
            }
            let more = total.checked_add(*by).filter(|more| fits(more) && cache.writes_like(&self.cache));
            more.filter(|_| cache.may_write(self.key.len() + COUNTER_BYTES)).inspect(|more| total = *more).is_some()
        };
        let followers = list.extract_if(.., follows).map(|(_, waiter)| waiter).collect();
        (total, followers)
    }

    fn lists(&self) -> MutexGuard<'_, Lists> {
        lock(&self.cache.inner.ongoing.increments.0)
    }

    fn unanswered(&self) -> Error {
        let why = UnavailableReason::Disconnected("the task that sent the increment has ended, or stands still".to_owned());
        Unavailable { store: self.cache.inner.store.free.address().to_owned(), why }.into()
    }
}

/// How long a follower waits for its leader.
fn follower_timeout(Cache { inner, .. }: &Cache) -> Duration {
    inner.update_timeout.saturating_add(inner.store.free.response_timeout().unwrap_or(Duration::from_secs(1))).min(MAX_TIME)
}

/// A timeout whose time passes in steps, so that a process that is late as a whole gets more.
async fn within<T>(limit: Duration, work: &mut (impl Future<Output = T> + Unpin)) -> Option<T> {
    for _ in 0..FOLLOWER_STEPS {
        if let Ok(done) = timeout(limit / FOLLOWER_STEPS, &mut *work).await {
            return Some(done);
        }
    }
    None
}

/// The caller's runtime, unless it is one of the library's.
fn program_runtime() -> Option<Id> {
    Handle::try_current().ok().map(|runtime| runtime.id()).filter(|id| !is_lasting(*id))
}

/// Gives each follower its sum, and returns that of the leader, which comes first.
fn answer(followers: Vec<Waiter>, mut attempt: Attempt) -> Attempt {
    for Waiter { by, answer, .. } in followers.into_iter().rev() {
        // A follower may be gone.
        let _ = answer.send(match &mut attempt {
            Ok(Some(sum)) => Ok(Some(std::mem::replace(sum, sum.saturating_sub(by)))),
            Err(error) if error.may_have_happened() || matches!(error, Error::Unavailable(_)) => Err(error.clone()),
            // The error can be the leader's alone, such as a spent quota.
            _ => Ok(None),
        });
    }
    attempt
}

#[cfg(test)]
impl WaitingIncrements {
    pub(in crate::cache) fn is_empty(&self) -> bool {
        self.0.lock().is_ok_and(|lists| lists.by_entry.is_empty())
    }
}
