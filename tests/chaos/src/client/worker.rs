//! A task that uses locks of one kind again and again, in changing ways.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use bellwether::Error;
use bellwether::error::Limit;
use bellwether::lock::contract::AnyGuard;
use bellwether::lock::{Locks, Wait};
use tokio::sync::watch;
use tokio::time::sleep;

use super::any_lock::AnyLock;
use super::behavior::Behavior;
use super::event_log::{AttemptLog, EventLog};
use super::hold::RegisterClient;
use crate::history::{EventKind, LockMode};
use crate::lock_kind::{FIXED_LEASE, LEASE, LockKind, lease};

/// How long a client holds a lock to outlast a failover, in milliseconds.
const LONG_HOLD_MS: std::ops::Range<u64> = 3_000..6_000;

#[derive(Debug)]
pub(super) struct Worker {
    kind: LockKind,
    locks: Locks,
    events: EventLog,
    register: RegisterClient,
    random: fastrand::Rng,
}

impl Worker {
    pub(super) async fn new(
        kind: LockKind,
        locks: &Locks,
        events: EventLog,
        register: u16,
        random: fastrand::Rng,
    ) -> Result<Self> {
        Ok(Self { kind, locks: locks.clone(), events, register: RegisterClient::new(register).await?, random })
    }

    /// Runs until `stop` is true.
    pub(super) async fn run(mut self, stop: watch::Receiver<bool>) -> Result<()> {
        while !*stop.borrow() {
            let behavior = Behavior::choose(&mut self.random);
            let pause = self.use_lock_once(behavior).await?;
            sleep(pause).await;
        }
        Ok(())
    }

    /// Makes one attempt, and returns how long to pause after it.
    async fn use_lock_once(&mut self, behavior: Behavior) -> Result<Duration> {
        let names = self.kind.choose_locks(&mut self.random);
        let options = self.kind.options(names.first().map_or("", String::as_str), behavior.renews());
        let lock = AnyLock::new(self.kind, &self.locks, &names, options);
        let log = self.events.start_attempt(names);
        let wait = match self.random.u8(..10) {
            0 => Wait::None,
            1 => Wait::Forever,
            _ => Wait::UpTo(Duration::from_millis(self.random.u64(200..9_000))),
        };
        let mode = lock.mode(&mut self.random);
        let cancel_after = (behavior == Behavior::CancelWait).then(|| Duration::from_millis(self.random.u64(..150)));
        // If the answer to an extension is lost, the lease may be longer than the client knows. The history gets an
        // upper limit.
        let lease = if behavior == Behavior::ExtendManually { millis(LEASE) } else { longest_lease(&log, behavior.renews()) };
        let asked = EventKind::Asked { wait: wait_ms(wait), lease, renews: behavior.renews(), mode, adopts: false };
        match acquire(&log, &lock, &asked, mode, wait, cancel_after).await {
            Ok(Some(guard)) => self.hold(&log, &lock, guard, mode, behavior).await?,
            Ok(None) => {}
            // Do not send a thousand requests a second to a store that refuses them at once.
            Err(_) => return Ok(Duration::from_millis(self.random.u64(20..60))),
        }
        Ok(Duration::from_millis(self.random.u64(..20)))
    }

    async fn hold(
        &mut self,
        log: &AttemptLog,
        lock: &AnyLock,
        guard: AnyGuard,
        mode: LockMode,
        behavior: Behavior,
    ) -> Result<()> {
        let (lease, [short, fixed]) = (longest_lease(log, true), [LEASE, FIXED_LEASE].map(millis));
        let time = match behavior {
            // Long enough that the watchdog has to renew the lease.
            Behavior::HoldPastLease => self.random.u64(lease / 2..2 * lease),
            Behavior::HoldPastFailover if lease > short => self.random.u64(LONG_HOLD_MS),
            Behavior::IgnoreExpiry => self.random.u64(fixed / 2..2 * fixed),
            Behavior::ExtendManually => self.random.u64(fixed..6 * fixed),
            // Up to 4 % of a short lease, and up to 16 % of a long one.
            _ => self.random.u64(..lease * lease / 25_000),
        };
        let extending = self.random.fork();
        let holding = self.register.hold_lock(log, &guard, mode, Duration::from_millis(time), behavior == Behavior::IgnoreExpiry);
        if behavior == Behavior::ExtendManually {
            tokio::select! {
                ended = holding => ended?,
                never = extend(log, &guard, extending) => match never {},
            }
        } else {
            holding.await?;
        }
        match behavior {
            Behavior::DropGuard => log.record(&EventKind::GuardDropped),
            Behavior::HandOver => {
                log.record(&EventKind::HandedOver);
                if let Ok(Some(token)) = lock.hand_over(&guard).await
                    && self.random.u8(..8) > 0
                {
                    drop(guard);
                    self.adopt(lock, log, &token, mode).await?;
                }
            }
            _ => release(log, &guard).await,
        }
        Ok(())
    }

    /// Adopts a lock that this task has just handed over.
    async fn adopt(&mut self, lock: &AnyLock, before: &AttemptLog, token: &str, mode: LockMode) -> Result<()> {
        let log = self.events.start_attempt(before.locks().to_vec());
        log.record(&EventKind::Asked { wait: Some(0), lease: longest_lease(&log, true), renews: true, mode, adopts: true });
        match lock.adopt(token).await {
            Ok(Some(adopted)) => {
                log.record(&EventKind::Acquired { fence: adopted.fence() });
                let time = Duration::from_millis(self.random.u64(..20));
                self.register.hold_lock(&log, &adopted, mode, time, false).await?;
                release(&log, &adopted).await;
            }
            // The lease ended before the lock was adopted.
            Ok(None) | Err(Error::NotHeld(_)) => log.record(&EventKind::Refused),
            Err(error) => log.record(&failure(&error)),
        }
        Ok(())
    }
}

async fn acquire(
    log: &AttemptLog,
    lock: &AnyLock,
    asked: &EventKind,
    mode: LockMode,
    wait: Wait,
    cancel_after: Option<Duration>,
) -> Result<Option<AnyGuard>, Error> {
    log.record(asked);
    let acquiring = lock.acquire(mode, wait);
    let acquired = match cancel_after {
        None => acquiring.await,
        Some(cancel_after) => {
            let Ok(acquired) = tokio::time::timeout(cancel_after, acquiring).await else {
                log.record(&EventKind::Cancelled);
                return Ok(None);
            };
            acquired
        }
    };
    log.record(&match &acquired {
        Ok(Some(guard)) => EventKind::Acquired { fence: guard.fence() },
        Ok(None) => EventKind::Refused,
        Err(error) => failure(error),
    });
    acquired
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The time limit in milliseconds, or `None` without one.
fn wait_ms(wait: Wait) -> Option<u64> {
    match wait {
        Wait::None => Some(0),
        Wait::UpTo(time) => Some(millis(time)),
        Wait::Forever => None,
    }
}

/// How long the store keeps any of these locks without a renewal, in milliseconds.
fn longest_lease(log: &AttemptLog, renews: bool) -> u64 {
    let leases = log.locks().iter().map(|lock| if renews { lease(lock) } else { FIXED_LEASE });
    millis(leases.max().unwrap_or(LEASE))
}

fn failure(error: &Error) -> EventKind {
    EventKind::Failed { transient: is_transient(error), error: error.to_string() }
}

/// Whether a fault can cause the error. One of the faults fills the memory of the store for a while.
fn is_transient(error: &Error) -> bool {
    error.is_transient() || matches!(error, Error::Limit(Limit::StoreFull { .. }))
}

/// Extends the lease again and again, each time by about as much as has passed.
async fn extend(log: &AttemptLog, guard: &AnyGuard, mut random: fastrand::Rng) -> Infallible {
    loop {
        let time = Duration::from_millis(random.u64(40..150));
        sleep(time).await;
        let outcome = if random.bool() { guard.extend(time).await } else { guard.renew().await };
        let (ok, unexpected_error) = match outcome {
            Ok(()) => (Some(true), None),
            Err(Error::NotHeld(_)) => (Some(false), None),
            Err(error) => (None, (!is_transient(&error)).then(|| error.to_string())),
        };
        log.record(&EventKind::Extended { ok, unexpected_error });
    }
}

async fn release(log: &AttemptLog, guard: &AnyGuard) {
    log.record(&EventKind::Releasing);
    let ok = match guard.release().await {
        Ok(()) => Some(true),
        Err(Error::NotHeld(_)) => Some(false),
        Err(_) => None,
    };
    log.record(&EventKind::Released { ok });
}
