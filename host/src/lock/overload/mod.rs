//! Ends the wait for an overloaded lock when its call could no longer finish in time.
//!
//! A lock serves its oldest waiter, which has the least time left. In overload, each would get the lock just before its deadline,
//! and none would finish. [`rule`] decides, and [`call`] connects an acquire with the deadline of its call. Only callers that
//! have to wait come here. Each process learns from its own calls, so nothing is sent to the store.

#![cfg_attr(not(feature = "component"), allow(dead_code, reason = "only the calls of guests have deadlines"))]

use std::future::pending;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use foldhash::HashMap;
use futures_util::future::OptionFuture;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use self::call::TimedCall;
use self::rule::{Load, TimedWait};
use super::wait_queue::Wakeup;
use super::{Lock, metrics};
use crate::error::{Error, Limit};
use crate::names::{LockKeys, LockMode};
use crate::util::lock;

pub(crate) mod call;
mod rule;

/// How often a waiter checks whether its client has left.
const CLIENT_CHECK: Duration = Duration::from_millis(500);

/// Readers and writers of one lock have different needs.
type Key = (String, LockMode);

/// The loads of the locks of one store. Each lives as long as the calls that have waited for its lock, and in overload a little longer.
#[derive(Debug, Clone, Default)]
pub(super) struct Loads(Arc<Mutex<HashMap<Key, Weak<SharedLoad>>>>);

#[derive(Debug)]
struct SharedLoad {
    all: Loads,
    key: Key,
    /// Notifies the waiters when they have to give up sooner.
    rule: watch::Sender<Load>,
    is_kept: AtomicBool,
}

/// Waits for a waiter's turn, which is `None` if `end` comes first.
///
/// # Errors
/// [`Limit::Overloaded`] if the wait ends early. A wait that would end before its call's deadline gets `None` in its place,
/// because its caller is prepared for that.
pub(super) async fn wait(
    wanted: &Lock,
    end: Option<Instant>,
    runtime: &Handle,
    turn: Pin<&mut impl Future<Output = Option<Wakeup>>>,
) -> Result<Option<Wakeup>, Error> {
    let timed = call::current().and_then(|call| Some((call.deadline()?, call)));
    let Some((deadline, call)) = timed else { return Ok(turn.await) };
    let mut waiter = Waiter::begin(wanted.shared.loads.of(&wanted.keys), deadline);
    let wakeup = tokio::select! {
        biased;
        wakeup = turn => Some(wakeup),
        () = waiter.refused(&*call) => None,
    };
    if let Some(wakeup) = wakeup {
        if matches!(wakeup, Some(Wakeup::Granted { .. } | Wakeup::HandedOff { .. } | Wakeup::AskAgain)) {
            call.waits().record_grant(&waiter.load, waiter.wait, runtime);
        }
        return Ok(wakeup);
    }
    waiter.is_refused = true;
    call.waits().record_refusal();
    metrics::refused();
    if end.is_some_and(|end| end < deadline) {
        Ok(None)
    } else {
        Err(Limit::Overloaded { lock: wanted.name().to_owned() }.into())
    }
}

/// Counts as a waiter of its lock until it is dropped.
struct Waiter {
    load: Arc<SharedLoad>,
    wait: TimedWait,
    is_refused: bool,
    is_abandoned: bool,
}

impl Waiter {
    fn begin(load: Arc<SharedLoad>, deadline: Instant) -> Self {
        let began = Instant::now();
        load.change_quietly(|rule| rule.begin_wait(began));
        Self { load, wait: TimedWait { began, deadline }, is_refused: false, is_abandoned: false }
    }

    /// Returns when the waiter is to give up.
    async fn refused(&mut self, call: &dyn TimedCall) {
        let mut changes = self.load.rule.subscribe();
        let mut next_check = call.is_dispensable().map(|_| Instant::now() + CLIENT_CHECK);
        loop {
            // The limit of a response moves with its upload, and ends when the response begins.
            let Some(deadline) = call.deadline() else { return pending().await };
            self.wait.deadline = deadline;
            let time = changes.borrow_and_update().refusal_time(self.wait);
            if time.is_some_and(|time| time <= Instant::now()) {
                // A call that has had this lock is in the middle of its work, and this wait is part of its need.
                if call.waits().has_had(&self.load) {
                    pending::<()>().await;
                }
                return;
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(()) = OptionFuture::from(time.map(sleep_until)) => {}
                Some(()) = OptionFuture::from(next_check.map(sleep_until)) => {
                    if self.is_abandoned && self.load.rule.borrow().refuses_abandoned() {
                        return;
                    }
                    if !self.is_abandoned && call.is_dispensable() == Some(true) {
                        self.is_abandoned = true;
                        self.load.change_quietly(|rule| rule.abandoned += 1);
                    }
                    next_check = Some(Instant::now() + CLIENT_CHECK);
                }
            }
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.load.change_quietly(|rule| {
            rule.abandoned = rule.abandoned.saturating_sub(self.is_abandoned.into());
            rule.end_wait(self.is_refused, Instant::now());
        });
    }
}

impl Loads {
    fn of(&self, keys: &LockKeys) -> Arc<SharedLoad> {
        let key = (keys.key().to_owned(), keys.share());
        let mut loads = lock(&self.0);
        if let Some(load) = loads.get(&key).and_then(Weak::upgrade) {
            return load;
        }
        let load = Arc::new(SharedLoad {
            all: self.clone(),
            key: key.clone(),
            rule: watch::Sender::default(),
            is_kept: AtomicBool::new(false),
        });
        loads.insert(key, Arc::downgrade(&load));
        load
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }
}

impl SharedLoad {
    /// Keeps it from one call to the next, for as long as its rule asks for that.
    fn keep(self: Arc<Self>, runtime: &Handle) {
        if self.is_kept.swap(true, Relaxed) {
            return;
        }
        runtime.spawn(async move {
            let kept_until = || self.rule.borrow().kept_until(Instant::now());
            while let Some(end) = kept_until() {
                sleep_until(end).await;
            }
            self.is_kept.store(false, Relaxed);
        });
    }

    fn change_quietly(&self, change: impl FnOnce(&mut Load)) {
        self.rule.send_if_modified(|rule| {
            change(rule);
            false
        });
    }
}

impl Drop for SharedLoad {
    fn drop(&mut self) {
        let mut loads = lock(&self.all.0);
        // It may have a successor already.
        if loads.get(&self.key).is_some_and(|load| load.strong_count() == 0) {
            loads.remove(&self.key);
        }
    }
}
