//! The scenarios: what two or three clients do, step by step.

use std::time::Duration;

use super::cache_calls::{CacheCall, CacheSetup};
use super::lock_calls::{LockCall, LockSetup};
use crate::LockKind;

/// A lease that a scenario can wait for.
pub(super) const SHORT_LEASE: Duration = Duration::from_millis(600);

/// A task of a client. It makes one call at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Actor {
    pub(super) client: usize,
    task: usize,
}

const A: Actor = Actor { client: 0, task: 0 };
const BESIDE_A: Actor = Actor { client: 0, task: 1 };
const B: Actor = Actor { client: 1, task: 0 };
const C: Actor = Actor { client: 2, task: 0 };

/// One step of a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Lock(Actor, LockCall),
    Cache(Actor, CacheCall),
    /// The actor's earlier calls return.
    Returns(Actor),
    /// The actor's process sends two renewals by itself, so that the repetition of the first is over.
    Renews(Actor),
    /// No request arrives until short leases, grants and claims have ended.
    LeasesEnd,
    /// As much time passes as a copy may outlive its entry.
    CopiesEnd,
}

/// The servers of a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Servers {
    /// One primary with a replica.
    Single,
    Cluster,
    /// A cluster, and keys in a slot that is half moved.
    MovingSlot,
}

#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) name: String,
    pub(super) servers: Servers,
    pub(super) lock: LockSetup,
    pub(super) cache: CacheSetup,
    pub(super) steps: Vec<Step>,
}

impl Scenario {
    /// The actor of each call.
    pub(super) fn actors(&self) -> impl Iterator<Item = Actor> {
        self.steps
            .iter()
            .filter_map(|step| if let Step::Lock(actor, _) | Step::Cache(actor, _) = step { Some(*actor) } else { None })
    }

    pub(super) fn has_locks(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Lock(..)))
    }
}

/// All scenarios.
pub(super) fn all() -> Vec<Scenario> {
    let mut all: Vec<_> = <LockKind as clap::ValueEnum>::value_variants().iter().flat_map(|kind| of_lock(*kind)).collect();
    all.extend(of_caches());
    for (servers, place, names) in [
        (
            Servers::Cluster,
            "cluster",
            &[
                "fair-hand-off",
                "quorum-renewal",
                "cache-delete",
                "cache-invalidate",
                "cache-update",
                "cache-shared-read",
                "cache-pending-fill",
            ][..],
        ),
        (Servers::MovingSlot, "moving", &["simple-refusal", "simple-reset", "simple-hand-over", "several-refusal"]),
    ] {
        let chosen = all.iter().filter(|scenario| names.contains(&scenario.name.as_str()));
        let moved: Vec<_> = chosen.map(|it| Scenario { name: format!("{place}-{}", it.name), servers, ..it.clone() }).collect();
        all.extend(moved);
    }
    all
}

fn of_lock(kind: LockKind) -> Vec<Scenario> {
    use LockCall::{Adopt, Ask, Break, Churn, Extend, GiveUp, HandOver, Release, Renew, Try, TryMany, Wait};
    use Step::{LeasesEnd, Lock as L, Renews, Returns};
    let usual = LockSetup { kind, ..LockSetup::default() };
    let renewed = LockSetup { lease: SHORT_LEASE, ..usual };
    let short = LockSetup { renews: false, ..renewed };
    let mut all = Vec::new();
    let mut add = |name: &str, lock, steps: &[Step]| {
        let name = format!("{}-{name}", kind.name());
        all.push(Scenario { name, servers: Servers::Single, lock, cache: CacheSetup::default(), steps: steps.to_vec() });
    };
    add(
        "hand-off",
        usual,
        &[L(A, Try), L(B, Wait), L(A, Release), Returns(B), LeasesEnd, L(C, Try), L(C, Release), L(B, Release)],
    );
    add("renewal", renewed, &[L(A, Try), Renews(A), L(A, Extend), LeasesEnd, L(B, Try), L(A, Release)]);
    add("reset", short, &[L(A, Try), L(A, Extend), L(A, Renew), L(A, Extend), LeasesEnd, L(B, Try)]);
    add("refusal", usual, &[L(A, Try), L(B, Try), L(A, Release), L(C, Churn)]);
    add("giving-up", usual, &[L(A, Try), L(B, GiveUp), L(A, Release), L(C, Churn)]);
    add(
        "expiry",
        LockSetup { is_watched: false, ..short },
        &[L(A, Try), LeasesEnd, L(B, Try), L(B, Release), L(A, Ask), L(A, Release)],
    );
    if matches!(kind, LockKind::Simple | LockKind::Rw) {
        add("broken-holder", usual, &[L(A, Try), L(B, Break), L(C, Churn), L(A, Ask)]);
        add("break", usual, &[L(A, Try), L(B, Wait), L(C, Break), Returns(B), L(A, Release), L(B, Ask), L(B, Release)]);
        add(
            "short-grant",
            LockSetup { full_lease: false, ..renewed },
            &[L(A, Try), L(B, Wait), L(A, Release), Returns(B), L(B, Extend), LeasesEnd, L(C, Try)],
        );
    }
    if matches!(kind, LockKind::Simple | LockKind::Quorum) {
        add("hand-over", usual, &[L(A, Try), L(A, HandOver), L(B, Adopt), L(C, Try), L(B, Release), L(C, Churn)]);
    }
    if kind == LockKind::Simple {
        add(
            "one-process",
            usual,
            &[L(A, Try), L(BESIDE_A, Wait), L(A, Release), LeasesEnd, L(B, Try), L(B, Release), L(BESIDE_A, Release)],
        );
        let local = [L(A, Try), L(BESIDE_A, Wait), L(A, Release), Returns(BESIDE_A), LeasesEnd, L(B, Try), L(BESIDE_A, Ask)];
        add("one-process-expiry", short, &local);
        add("hot", usual, &[L(A, Try), L(B, Wait), L(C, Wait), L(BESIDE_A, Try), L(A, Release), L(B, Release), L(C, Release)]);
        add("batch", usual, &[L(A, TryMany), L(B, TryMany), L(A, Release), L(C, Churn)]);
    }
    all
}

fn of_caches() -> Vec<Scenario> {
    use CacheCall::{
        Abandon, Add, AddBySwap, AddTwice, AddUnderLock, Clear, Compute, ComputeAhead, Delete, Fail, Fill, Get, GetTogether,
        Increment, Invalidate, Lookup, LookupMany, Set, SetStale, Spoil, Take, Touch, Wait,
    };
    use Step::{Cache as K, CopiesEnd, LeasesEnd, Renews, Returns};
    let plain = CacheSetup::default();
    let (tagged, herd, near) =
        (CacheSetup { has_tag: true, ..plain }, CacheSetup { has_herd: true, ..plain }, CacheSetup { is_near: true, ..plain });
    let mut all = Vec::new();
    let mut add = |name: &str, cache, steps: &[Step]| {
        let name = format!("cache-{name}");
        all.push(Scenario { name, servers: Servers::Single, lock: LockSetup::default(), cache, steps: steps.to_vec() });
    };
    add("delete", plain, &[K(A, Lookup), K(B, Delete), K(A, Fill), K(B, Lookup)]);
    add("compute", herd, &[K(A, Compute), K(B, Delete), K(B, Compute), K(A, Compute)]);
    add("shared-read", plain, &[K(B, Set), K(A, GetTogether), K(B, Delete), K(BESIDE_A, GetTogether)]);
    add("pending-fill", plain, &[K(A, ComputeAhead), K(B, Delete), K(B, Get), K(A, Get), K(B, Get)]);
    add("set", plain, &[K(A, Lookup), K(B, Set), K(B, Delete), K(A, Fill), K(B, Get)]);
    add("clear", plain, &[K(A, LookupMany), K(B, Clear), K(A, Fill), K(B, LookupMany), K(B, Fill), K(A, Get)]);
    add("waiter", plain, &[K(A, Lookup), K(B, Wait), K(A, Abandon), Returns(B), K(A, Delete), K(B, Fill), K(A, Get)]);
    add("refresh", herd, &[K(B, SetStale), K(A, Lookup), Renews(A), K(B, Delete), K(A, Fill), K(B, Get)]);
    add("refresh-by-get", herd, &[K(B, SetStale), K(A, Get), K(B, Delete), K(B, SetStale), K(A, Set), K(B, Get)]);
    add("unreadable", plain, &[K(B, Spoil), K(A, Lookup), K(B, Delete), K(A, Fill), K(B, Get)]);
    add("invalidate", tagged, &[K(B, Set), K(B, Invalidate), K(A, Lookup), K(B, Invalidate), K(A, Fill), K(B, Get)]);
    add("invalidate-filled", tagged, &[K(A, Lookup), K(A, Fill), K(B, Invalidate), K(B, Lookup)]);
    add("invalidate-race", tagged, &[K(B, Set), K(B, Invalidate), K(A, Compute), K(B, Compute), K(C, Invalidate), K(A, Get)]);
    add("failure", plain, &[K(A, Lookup), K(B, Delete), K(A, Fail), K(B, Lookup)]);
    add(
        "failure-tag",
        tagged,
        &[K(A, Lookup), K(B, Invalidate), K(A, Fail), K(B, Lookup), K(B, Fail), K(A, Invalidate), K(A, Lookup)],
    );
    add("copy", near, &[K(A, Get), K(B, Set), K(A, Get), K(A, Get), K(B, Delete), CopiesEnd, K(A, Get)]);
    add("counter", plain, &[K(A, Increment), K(B, Increment), K(A, Increment)]);
    add("update", herd, &[K(A, Add), K(B, Add), K(A, Touch), K(B, Add), K(C, Add)]);
    add("script-beside-swap", plain, &[K(A, Add), K(B, AddBySwap), K(A, AddTwice), K(C, Touch), K(B, AddBySwap), K(C, Add)]);
    add("tagged-counter", tagged, &[K(A, Add), K(B, Add), K(A, AddTwice), K(B, AddBySwap), K(C, Add)]);
    add("joint-swap", herd, &[K(A, AddTwice), K(B, Add), K(C, Add)]);
    add("touch-refresh", herd, &[K(B, SetStale), K(A, Lookup), K(B, Touch), K(B, Delete), K(A, Fill), K(B, Get)]);
    add("update-under-lock", plain, &[K(A, AddUnderLock), LeasesEnd, K(B, AddUnderLock), K(C, Add), K(C, Add)]);
    add("touch", tagged, &[K(B, Set), K(A, Touch), K(B, Invalidate), K(A, Touch), K(B, Get)]);
    add("take", plain, &[K(A, Take), K(B, Take), K(A, Take)]);
    all
}
