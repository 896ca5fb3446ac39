//! Repeats the deletions and invalidations that an outage has failed, or whose callers have left, so that no deleted value returns.
//!
//! A request waits for the pending deletions of its keys, and fails if they do. So no read finds a deleted value, and no repetition
//! deletes a later write of this process. A task repeats the others, because other processes still read those entries.
//!
//! A deletion that the store refuses for good is not repeated. It would block its entries, and run whenever the refusal ends.
//!
//! A deletion has one attempt at a time. The attempt is a task of its own, so that impatient callers cannot keep a scan from ending.

use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use foldhash::HashMap;
use futures_util::future::{join, join_all};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::backlog::{Backlog, Serial};
use super::fallbacks::RateLimit;
use super::near::OpenedNearCaches;
use crate::clock::after;
use crate::error::{Error, Unavailable, UnavailableReason};
use crate::store::Store;
use crate::store::sending::in_queue;
use crate::telemetry::fallback::Fallback;
use crate::util::backoff::{back_off, random};
use crate::util::lock;
use crate::util::weak_set::WeakSet;

mod backlog;
mod deletion;

pub(super) use backlog::Owner;
pub(super) use deletion::{Deletion, Matching, Used};

/// How many deletions are repeated together.
const AT_ONCE: usize = 128;

/// How long a request waits for deletions if the store has no timeout.
const PATIENCE: Duration = Duration::from_secs(2);

/// How long a store may take to notice that a server is back, besides the timeout of a probe that the outage has swallowed.
const NOTICE: Duration = Duration::from_secs(1);

/// The pause between two tries before an exit.
const FLUSH_PAUSE: Duration = Duration::from_millis(50);

/// The outcome of an attempt, once it has one. Without a sender, the attempt has ended with its runtime.
type Attempt = watch::Receiver<Option<Result<(), Error>>>;

/// The pending deletions of all handles of one store. They end with the last handle.
pub(super) struct PendingDeletions {
    store: Arc<dyn Store>,
    /// Whether the backlog is empty. It is all that a request reads while the store is healthy.
    is_empty: AtomicBool,
    backlog: Mutex<Backlog>,
    /// Alive while the task is.
    task: Mutex<Weak<()>>,
    /// A read of a copy sends no request, so a pending deletion has to drop the copies.
    pub(super) near_caches: WeakSet<OpenedNearCaches>,
    warnings: RateLimit,
}

impl PendingDeletions {
    pub(super) fn new(store: Arc<dyn Store>) -> Arc<Self> {
        Arc::new(Self {
            store,
            is_empty: AtomicBool::new(true),
            backlog: Mutex::default(),
            task: Mutex::default(),
            near_caches: WeakSet::default(),
            warnings: RateLimit::default(),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.is_empty.load(Ordering::Acquire)
    }

    /// Awaits a request that performs these `deletions`. They are repeated if an outage fails the request, or if it is dropped.
    pub(super) async fn ensure<T>(
        self: &Arc<Self>,
        owner: Owner,
        request: impl Future<Output = Result<T, Error>>,
        deletions: impl Fn() -> Vec<Deletion>,
    ) -> Result<T, Error> {
        let began = (!self.is_empty()).then(|| lock(&self.backlog).serial);
        let unanswered = DropGuard::new((), |()| _ = self.add(&deletions(), owner));
        let answer = request.await;
        DropGuard::dismiss(unanswered);
        let error = match answer {
            Ok(answer) => {
                if let Some(began) = began {
                    self.cancel(&deletions(), began);
                }
                return Ok(answer);
            }
            Err(error) => error,
        };
        let is_outage = can_pass(&error);
        match error {
            Error::Unavailable(Unavailable { store, why }) if is_outage && self.add(&deletions(), owner) => {
                Fallback::RepeatedDeletion.count();
                Err(Unavailable { store, why: UnavailableReason::Repeated(Box::new(why)) }.into())
            }
            error => Err(error),
        }
    }

    /// Repeats the deletions that concern these keys. After an error, the request that uses them must not be sent.
    pub(super) async fn finish(self: &Arc<Self>, used: Used<'_>) -> Result<(), Error> {
        self.keep_task();
        let next = |most| Some(self.concerning(&used, most)).filter(|some| !some.is_empty());
        if next(1).is_none() {
            return Ok(());
        }
        // A store in memory can be used without a runtime, and so without tasks and timers.
        Handle::try_current().map_err(|_| self.unfinished())?;
        let all = async {
            while let Some(some) = next(AT_ONCE) {
                self.repeat(&some).await.into_iter().collect::<Result<(), Error>>()?;
            }
            Ok::<_, Error>(())
        };
        match in_queue(Box::pin(timeout(self.store.response_timeout().unwrap_or(PATIENCE), all))).await {
            Ok(Ok(())) => Ok(()),
            // A scan that has failed on one server may have swept those of these keys.
            _ if next(1).is_none() => Ok(()),
            Ok(Err(error)) if !error.may_have_happened() => Err(error),
            // The doubt concerns the deletion, and not the caller's request.
            _ => Err(self.unfinished()),
        }
    }

    /// Repeats all deletions for a process that is about to exit, during and after its other `work`, which may fail further ones.
    ///
    /// One try is not enough, because a store refuses requests until it has noticed the end of an outage.
    pub(super) async fn flush_beside(self: &Arc<Self>, work: impl Future<Output = ()>) {
        // The log has what is left, also if the caller stops waiting.
        let _warning = DropGuard::new((), |()| {
            let deletions = lock(&self.backlog).len();
            if deletions > 0 {
                tracing::warn!(
                    deletions,
                    "deletions have not reached the store: if this process exits now, delete the entries again"
                );
            }
        });
        let end = after(Instant::now(), self.store.response_timeout().unwrap_or(PATIENCE).saturating_add(NOTICE));
        join(work, self.repeat_until(end)).await;
        self.repeat_until(end).await;
    }

    async fn repeat_until(self: &Arc<Self>, end: Instant) {
        while !self.is_empty() && Handle::try_current().is_ok() {
            self.repeat_all().await;
            if self.is_empty() || Instant::now() >= end {
                return;
            }
            sleep(FLUSH_PAUSE).await;
        }
    }

    fn concerning(&self, used: &Used<'_>, most: usize) -> Vec<Deletion> {
        lock(&self.backlog).concerning(used, most, |key| self.store.locate(key).slot)
    }

    /// Returns false unless all of them had room.
    fn add(self: &Arc<Self>, deletions: &[Deletion], owner: Owner) -> bool {
        let lost = self.change(|backlog| deletions.iter().filter(|deletion| !backlog.add(deletion, owner)).count());
        self.near_caches.members().iter().for_each(|near| near.drop_copies(deletions));
        self.keep_task();
        if lost > 0 {
            self.count_lost("too many deletions are pending");
        }
        lost == 0
    }

    /// Forgets deletions that a caller has repeated itself. Requests still have to wait for an attempt that is under way.
    fn cancel(&self, deletions: &[Deletion], began: Serial) {
        self.change(|backlog| {
            for deletion in deletions {
                if backlog
                    .get_mut(deletion)
                    .is_some_and(|pending| !pending.attempt.as_ref().is_some_and(|(it, _)| is_running(it)))
                {
                    backlog.remove(deletion, began);
                }
            }
        });
    }

    fn change<T>(&self, change: impl FnOnce(&mut Backlog) -> T) -> T {
        let mut backlog = lock(&self.backlog);
        let result = change(&mut backlog);
        self.is_empty.store(backlog.len() == 0, Ordering::Release);
        result
    }

    /// Starts the task, unless it runs. It may have ended with its runtime.
    fn keep_task(self: &Arc<Self>) {
        let (Ok(runtime), mut task) = (Handle::try_current(), lock(&self.task)) else { return };
        if task.strong_count() == 0 {
            let alive = Arc::new(());
            *task = Arc::downgrade(&alive);
            drop(task);
            runtime.spawn(Self::repeat_until_done(Arc::downgrade(self), alive));
        }
    }

    async fn repeat_until_done(this: Weak<Self>, _alive: Arc<()>) {
        for failures in 1..=u32::MAX {
            sleep(back_off(failures, random())).await;
            let Some(this) = this.upgrade() else { return };
            this.repeat_all().await;
            // Under this lock, so that the next failure finds either this task or none.
            let mut task = lock(&this.task);
            if this.is_empty() {
                *task = Weak::new();
                return;
            }
        }
    }

    /// A server that is still away gets only the first of its deletions, and delays no other server.
    async fn repeat_all(self: &Arc<Self>) {
        let all = self.concerning(&Used::Under(""), usize::MAX);
        let mut by_server = HashMap::<_, Vec<_>>::default();
        for deletion in all {
            tokio::task::consume_budget().await;
            by_server.entry(deletion.server(&*self.store)).or_default().push(deletion);
        }
        let of_server = |deletions: Vec<Deletion>| async move {
            for some in deletions.chunks(AT_ONCE) {
                if self.repeat(some).await.iter().all(Result::is_err) {
                    return;
                }
            }
        };
        join_all(by_server.into_values().map(of_server)).await;
    }

    /// The outcomes of one attempt of each deletion that is still pending.
    async fn repeat(self: &Arc<Self>, deletions: &[Deletion]) -> Vec<Result<(), Error>> {
        let attempts: Vec<_> = deletions.iter().filter_map(|deletion| self.attempt(deletion)).collect();
        let mut outcomes = Vec::with_capacity(attempts.len());
        for mut attempt in attempts {
            let outcome = attempt.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
            outcomes.push(outcome.unwrap_or_else(|| Err(self.unfinished())));
        }
        outcomes
    }

    /// The attempt that is under way, or else a new one. `None` if the deletion is done, or if there is no runtime.
    fn attempt(self: &Arc<Self>, deletion: &Deletion) -> Option<Attempt> {
        let (runtime, mut backlog) = (Handle::try_current().ok()?, lock(&self.backlog));
        let pending = backlog.get_mut(deletion)?;
        if let Some((running, _)) = pending.attempt.as_ref().filter(|(it, _)| is_running(it)) {
            return Some(running.clone());
        }
        let ((sender, attempt), began, deletion) = (watch::channel(None), pending.serial, pending.deletion.clone());
        pending.attempt = Some((attempt.clone(), deletion.clone()));
        drop(backlog);
        let this = Arc::clone(self);
        runtime.spawn(async move {
            let outcome = this.send(&deletion).await;
            this.change(|backlog| {
                if let Some(pending) = backlog.get_mut(&deletion) {
                    pending.attempt = None;
                }
                if outcome.is_ok() {
                    backlog.remove(&deletion, began);
                }
            });
            sender.send_replace(Some(outcome));
        });
        Some(attempt)
    }

    /// Fails only if a further attempt can succeed.
    async fn send(&self, deletion: &Deletion) -> Result<(), Error> {
        let Err(error) = deletion.send(&*self.store).await else { return Ok(()) };
        if can_pass(&error) {
            return Err(error);
        }
        self.count_lost(&error.to_string());
        Ok(())
    }

    fn count_lost(&self, why: &str) {
        Fallback::LostDeletion.count();
        if let Some(calls) = self.warnings.record() {
            tracing::warn!(calls, why, "a failed deletion is not repeated: delete its entries again");
        }
    }

    fn unfinished(&self) -> Error {
        Unavailable { store: self.store.address().to_owned(), why: UnavailableReason::DeletionPending }.into()
    }
}

/// Whether an error comes from an outage, and is no final refusal.
fn can_pass(error: &Error) -> bool {
    error.is_transient() || error.may_have_happened()
}

fn is_running(attempt: &Attempt) -> bool {
    attempt.has_changed().is_ok()
}
