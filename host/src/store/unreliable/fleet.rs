//! Made-up replicas, for unit tests of the confirmation of locks.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::RangeInclusive;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::names::LockKeys;
use crate::store::{Confirmation, Demand, ReplicaAcks, ReplicaPoll, Replicas, Reply, Route, Token};

/// Replicas that give the answer that a test has set, a millisecond after they are asked.
#[derive(Debug)]
pub(crate) struct Fleet {
    copies: Mutex<ReplicaAcks>,
    surveys: AtomicUsize,
    route: AtomicU64,
}

struct FleetPoll<'a> {
    fleet: &'a Fleet,
    route: Route,
    due: Option<Instant>,
}

impl Fleet {
    pub(crate) fn new(copies: ReplicaAcks) -> Self {
        Self { copies: Mutex::new(copies), surveys: AtomicUsize::new(0), route: AtomicU64::new(0) }
    }

    pub(crate) fn say(&self, copies: ReplicaAcks) {
        *self.copies.lock().unwrap() = copies;
    }

    /// Sends requests to another server from now on.
    pub(crate) fn move_on(&self) {
        self.route.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn surveys(&self) -> usize {
        self.surveys.load(Ordering::Relaxed)
    }
}

impl Replicas for Fleet {
    fn route(&self, _: &LockKeys, _: Demand) -> Route {
        Route { connection: self.route.load(Ordering::Relaxed), redirections: 0 }
    }

    fn is_alone(&self, _: &LockKeys, _: Route) -> bool {
        matches!(*self.copies.lock().unwrap(), ReplicaAcks::Counted { most: 0, .. })
    }

    fn awaited(&self, _: &LockKeys) -> String {
        "its replicas are made up".to_owned()
    }

    fn confirmations(&self) -> Reply<'_, Vec<(String, Confirmation)>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn start_poll<'a>(
        &'a self,
        _: &'a LockKeys,
        _: &'a Token,
        _: Option<Instant>,
        route: Route,
        _: Demand,
    ) -> Box<dyn ReplicaPoll + 'a> {
        self.surveys.fetch_add(1, Ordering::Relaxed);
        Box::new(FleetPoll { fleet: self, route, due: None })
    }
}

impl ReplicaPoll for FleetPoll<'_> {
    fn token_is_new(&mut self) {}

    fn only_waits(&self) -> bool {
        false
    }

    fn prepared_at(&self) -> Option<Instant> {
        None
    }

    fn lease_seen(&self, _: usize) -> Option<RangeInclusive<Instant>> {
        None
    }

    fn ask(&mut self, _: bool) {
        self.due.get_or_insert(Instant::now() + Duration::from_millis(1));
    }

    fn news(&mut self) -> Reply<'_, ReplicaAcks> {
        Box::pin(async move {
            let Some(due) = self.due else { return std::future::pending().await };
            sleep_until(due).await;
            self.due = None;
            let moved = self.route.connection != self.fleet.route.load(Ordering::Relaxed);
            Ok(if moved { ReplicaAcks::Moved } else { *self.fleet.copies.lock().unwrap() })
        })
    }
}
