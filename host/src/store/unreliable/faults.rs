//! The further faults that unit tests give an [`UnreliableStore`]: it can lose requests and replies, be full, or hang.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::fleet::Fleet;
use super::{ADDRESS, Fate, Op, UnreliableStore, away_error};
use crate::error::{Error, Limit, Unavailable, UnavailableReason};
use crate::store::{InvalidationListener, ReplicaAcks, Tracking};

/// How an operation fails.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// It is carried out, and the reply is lost.
    ReplyLost,
    /// The request is lost. The caller cannot tell this from a lost reply.
    RequestLost,
    /// It is refused with a permanent error.
    Refused,
    /// It is refused because the store is full.
    Full,
    /// It is not carried out and never answered.
    Hangs,
    /// It is carried out and answered late.
    Late(Duration),
}

/// What a test has set up.
#[derive(Default)]
pub(crate) struct Faults {
    /// The fault of each operation, and how many more times it occurs.
    planned: Mutex<HashMap<Op, (Fault, usize)>>,
    calls: Mutex<HashMap<Op, usize>>,
    slow: bool,
    pub(crate) fleet: Option<Fleet>,
    pub(super) apart: bool,
    /// Makes every operation on entries fail as unreachable.
    away: AtomicBool,
    /// They learn of changes to entries while the store is not away.
    pub(crate) mirrors: Arc<Mutex<Vec<Arc<dyn InvalidationListener>>>>,
}

impl Default for UnreliableStore {
    fn default() -> Self {
        Self::new(|_, _| Fate::Done)
    }
}

impl UnreliableStore {
    /// A store whose operations yield to other tasks before and after.
    pub(crate) fn slow() -> Self {
        Self { faults: Faults { slow: true, ..Faults::default() }, ..Self::default() }
    }

    /// A store that cannot take different locks in one step.
    pub(crate) fn with_locks_apart() -> Self {
        Self { faults: Faults { apart: true, ..Faults::default() }, ..Self::default() }
    }

    /// The same entries, for a process whose requests take this long.
    pub(crate) fn at_distance(&self, round_trip: Duration) -> Self {
        let fate = if round_trip.is_zero() { Fate::Done } else { Fate::Late(round_trip) };
        let faults = Faults { mirrors: Arc::clone(&self.faults.mirrors), ..Faults::default() };
        Self { inner: Arc::clone(&self.inner), faults, ..Self::new(move |_, _| fate) }
    }

    pub(crate) fn with_replicas(copies: ReplicaAcks) -> Self {
        Self { faults: Faults { fleet: Some(Fleet::new(copies)), ..Faults::default() }, ..Self::default() }
    }

    pub(crate) fn fail(&self, op: Op, fault: Fault, times: usize) {
        self.faults.planned.lock().unwrap().insert(op, (fault, times));
    }

    pub(crate) fn calls(&self, op: Op) -> usize {
        self.faults.calls.lock().unwrap().get(&op).copied().unwrap_or(0)
    }

    /// Makes the store unreachable, or reachable again, and notifies the listeners.
    pub(crate) fn go(&self, away: bool) {
        self.faults.away.store(away, Ordering::SeqCst);
        for listener in &*self.faults.mirrors.lock().unwrap() {
            if away { listener.doubt() } else { listener.trust() }
        }
    }
}

impl Faults {
    pub(super) fn track(&self, listener: Arc<dyn InvalidationListener>) -> Tracking {
        listener.trust();
        self.mirrors.lock().unwrap().push(listener);
        Tracking::new(Box::new(()))
    }

    pub(super) fn changed<'k>(&self, keys: impl Iterator<Item = &'k String>) {
        let listeners = self.mirrors.lock().unwrap();
        keys.for_each(|key| listeners.iter().for_each(|listener| listener.changed(key)));
    }

    /// Performs an operation, unless its fault prevents that.
    pub(super) async fn apply<T>(&self, op: Op, done: impl Future<Output = T>) -> Result<T, Error> {
        let is_on_entries = matches!(
            op,
            Op::Claim | Op::Fill | Op::GetMany | Op::WatchEntry | Op::PutPlaceholder | Op::Swap | Op::OtherRead | Op::OtherWrite
        );
        if is_on_entries && self.away.load(Ordering::SeqCst) {
            return Err(away_error());
        }
        // Tests treat both watches alike, and a placeholder as a claim. They neither count nor fail the remaining operations.
        let op = match op {
            Op::WatchEntry => Op::Watch,
            Op::PutPlaceholder => Op::Claim,
            Op::Inspect | Op::Break | Op::OtherWrite => return Ok(done.await),
            op => op,
        };
        *self.calls.lock().unwrap().entry(op).or_default() += 1;
        let fault = self.planned.lock().unwrap().get_mut(&op).and_then(|(fault, times)| {
            *times = times.checked_sub(1)?;
            Some(*fault)
        });
        let lost = || Unavailable { store: ADDRESS.into(), why: UnavailableReason::TimedOut(Duration::from_secs(1)) }.into();
        match fault {
            None if self.slow && op != Op::OtherRead => {
                tokio::task::yield_now().await;
                let answer = done.await;
                tokio::task::yield_now().await;
                Ok(answer)
            }
            None => Ok(done.await),
            Some(Fault::ReplyLost) => {
                done.await;
                Err(lost())
            }
            Some(Fault::RequestLost) => Err(lost()),
            Some(Fault::Refused) => {
                Err(Unavailable { store: ADDRESS.into(), why: UnavailableReason::Failed("ERR unknown command".into()) }.into())
            }
            Some(Fault::Full) => Err(Limit::StoreFull { store: ADDRESS.into(), why: "OOM".into() }.into()),
            Some(Fault::Hangs) => std::future::pending().await,
            Some(Fault::Late(by)) => {
                let answer = done.await;
                tokio::time::sleep(by).await;
                Ok(answer)
            }
        }
    }
}
