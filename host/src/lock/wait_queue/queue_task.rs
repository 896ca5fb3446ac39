//! The task that serves one queue: it performs what the queue's rules decide.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep_until};

use super::queue::{PLACES, QueueAction, WaiterId, Wakeup};
use super::tokens::Turn;
use super::{ServedQueue, WaitQueues};
use crate::error::Error;
use crate::lock::acquire::may_pass;
use crate::lock::background::release_unclaimed_grant;
use crate::lock::metrics;
use crate::lock::owner::Owner;
use crate::names::LockKeys;
use crate::store::{Attempt, Notification, Token, Watch};
use crate::telemetry::fallback::Fallback;
use crate::util::backoff::random;

/// How long the task runs on without waiters.
const LINGER: Duration = Duration::from_secs(1);

/// How long to wait before the next attempt to listen for grants.
const LISTEN_RETRY: Duration = Duration::from_secs(1);

/// Serves the queue of a lock until there have been no waiters for a while. The `owner` of the first one pays, and logs name it.
pub(super) async fn run_queue(ending: Arc<QueueTaskEnd>, owner: Owner) {
    let (queues, lock) = (ending.queues.clone(), ending.lock.clone());
    let Some(changed) = queues.with(&lock, |served| served.task.clone()) else { return };
    if ending.has_begun.swap(true, Relaxed) {
        // The task has moved to another runtime, without the answers and notifications that it was waiting for.
        queues.with(&lock, |served| served.queue.on_notification(Notification::Doubt, Instant::now()));
    }
    let (mut watch, mut listen_from) = (None, Instant::now());
    let (mut listening, mut asking) = (None, FuturesUnordered::new());
    // One at a time where the order is made by this process.
    let max_requests = if lock.share().is_alone() { 1 } else { PLACES };
    let mut lingers_until = None;
    // Tokens that got the lock by polling, and when. A poll can overtake a notification, so it is a fallback only if none follows.
    let mut polled: Vec<(Token, Instant)> = Vec::new();
    loop {
        let now = Instant::now();
        polled.extract_if(.., |(_, since)| *since + LINGER <= now).for_each(|_| Fallback::LockPoll.count());
        if watch.is_none() && listening.is_none() && listen_from <= now {
            queues.with(&lock, |served| served.queue.begin_listening(now));
            listening = Some(listen(&queues, &lock));
        }
        let until = loop {
            let step = queues.with(&lock, |served| match asking.len() {
                0 => served.queue.next_action(now, random()),
                some if some < max_requests => served.queue.next_action_while_asking(now, random()),
                _ => QueueAction::Idle,
            });
            match step {
                QueueAction::Ask { id, lock, request, queueing } => {
                    let queues = queues.clone();
                    let question = async move { (id, now, queues.store().attempt(&lock, &request, queueing).await) };
                    asking.push(question.boxed());
                }
                QueueAction::Sleep { until } => break Some(until),
                QueueAction::Idle => break None,
            }
        };
        let waits = queues.with(&lock, |served| !served.queue.is_empty()) || !asking.is_empty();
        lingers_until = if waits { None } else { lingers_until.or(Some(now + LINGER)) };
        if lingers_until.is_some_and(|end| end <= now) && ending.ends() {
            return;
        }
        let until = [until, lingers_until, watch.is_none().then_some(listen_from).filter(|from| *from > now)];
        let until = until.into_iter().flatten().min();
        tokio::select! {
            biased;
            notification = next_notification(watch.as_mut()) => {
                if let Notification::Granted { token, .. } = &notification {
                    polled.retain(|(polled, _)| polled != token);
                    if Turn::of(token).is_none() {
                        let release = release_unclaimed_grant(queues.clone(), lock.clone(), token.clone(), owner.clone());
                        tokio::spawn(owner.charged(release));
                    }
                }
                let woken = queues.with(&lock, |served| served.queue.on_notification(notification, Instant::now()));
                if matches!(woken, Some((_, Wakeup::Granted { .. }))) {
                    metrics::granted();
                }
                ServedQueue::wake_waiter(woken);
            }
            Some((id, sent, answer)) = asking.next() => {
                if matches!(answer, Ok(Attempt::Acquired { .. })) {
                    let token = queues.with(&lock, |served| served.queue.expects_notification(id));
                    polled.extend(token.map(|token| (token, Instant::now())));
                }
                record_answer(&ending, &owner, id, sent, answer);
            }
            Some(listened) = OptionFuture::from(listening.as_mut()) => {
                listening = None;
                listen_from = Instant::now() + LISTEN_RETRY;
                watch = listened;
                queues.with(&lock, |served| served.queue.set_listening(watch.is_some(), Instant::now()));
            }
            () = changed.notified() => {}
            Some(()) = OptionFuture::from(until.map(sleep_until)) => {}
        }
    }
}

fn listen<'a>(queues: &'a WaitQueues, lock: &'a LockKeys) -> BoxFuture<'a, Option<Watch>> {
    let watch = queues.store().watch(lock);
    let logged = |watch: Result<Watch, Error>| {
        watch.inspect_err(|error| tracing::debug!(lock = lock.name(), %error, "cannot listen for grants, will retry")).ok()
    };
    watch.map(logged).boxed()
}

/// The next notification for the queue. What concerns only one waiter goes to its token.
async fn next_notification(watch: Option<&mut Watch>) -> Notification {
    let Some(watch) = watch else { return std::future::pending().await };
    loop {
        let notification = watch.next().await;
        Turn::record(&notification);
        if !matches!(notification, Notification::Called(_)) {
            return notification;
        }
    }
}

fn record_answer(task: &QueueTaskEnd, owner: &Owner, id: WaiterId, sent: Instant, answer: Result<Attempt, Error>) {
    let QueueTaskEnd { queues, lock, .. } = task;
    let now = Instant::now();
    ServedQueue::wake_waiter(queues.with(lock, |served| match answer {
        Ok(answer) => served.queue.on_answer(id, answer, sent, now),
        Err(error) => {
            let may_pass = may_pass(&error);
            if may_pass && served.queue.last_error().is_none() {
                tracing::warn!(tenant = owner.label(), lock = lock.name(), %error, "cannot be acquired yet, will retry");
            }
            served.queue.on_failure(id, error, may_pass, now, random())
        }
    }));
}

/// Records that the queue has no task any longer. That also happens if the runtime drops the task before its end, or before it
/// began.
pub(super) struct QueueTaskEnd {
    queues: WaitQueues,
    lock: LockKeys,
    has_begun: AtomicBool,
    ended: AtomicBool,
}

impl QueueTaskEnd {
    /// For a task that is about to serve this queue.
    pub(super) fn new(queues: WaitQueues, lock: LockKeys) -> Self {
        Self { queues, lock, has_begun: AtomicBool::new(false), ended: AtomicBool::new(false) }
    }

    /// Ends the task, unless the queue has work for it.
    fn ends(&self) -> bool {
        let ended = self.queues.with(&self.lock, |served| {
            let ends = served.queue.is_empty();
            if ends {
                served.queue.set_listening(false, Instant::now());
                served.task = None;
            }
            ends
        });
        self.ended.store(ended, Relaxed);
        ended
    }
}

impl Drop for QueueTaskEnd {
    fn drop(&mut self) {
        if *self.ended.get_mut() {
            return;
        }
        // Waiters that are left ask the store themselves. If one has to wait again, it starts a new task.
        let left = self.queues.with(&self.lock, |served| {
            served.task = None;
            served.queue.set_listening(false, Instant::now());
            served.queue.drain_replies(Instant::now())
        });
        drop(left);
    }
}
