//! Guests that abuse updates and rate limiters.

use futures_util::future::{join_all, poll_immediate};

use crate::bindings::bellwether::core::cache::{Applied, Cache, Change, CommitOutcome, LimitAction, Operation, Revision};
use crate::bindings::bellwether::core::lock::{Lock, Wait};
use crate::bindings::bellwether::core::types::ErrorKind;
use crate::contract::{Error, commit_options, entry_options, set_options, take_options};
use crate::{ends, open_cache};

async fn revise(cache: &Cache, key: &str) -> Result<Revision, Error> {
    Ok(cache.revise(key.to_owned(), entry_options(None)).await?.1)
}

pub(crate) async fn commit(cache: &Cache, key: &str, change: Change, expire: Option<u64>) -> Result<CommitOutcome, Error> {
    revise(cache, key).await?.commit(change, commit_options(expire)).await
}

pub(crate) async fn apply(cache: &Cache, key: &str, operation: Operation, expire: Option<u64>) -> Result<Applied, Error> {
    cache.apply(key.to_owned(), operation, set_options(expire, Vec::new())).await
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(answer: Result<T, Error>, kind: ErrorKind) {
    let why = answer.unwrap_err();
    assert!(why.kind == kind && !why.may_have_happened, "{why:?}");
}

/// Leaks revisions until one is refused.
pub(crate) async fn leak(count: usize) {
    let cache = open_cache("updates");
    // One round trip after the other would take long on a busy machine.
    for first in (0..count).step_by(100) {
        for (n, answer) in join_all((first..first + 100).map(async |n| (n, revise(&cache, &format!("key-{n}")).await))).await {
            match answer {
                Ok(revision) => std::mem::forget(revision),
                Err(why) => return println!("{n} leaked, then {why:?}"),
            }
        }
    }
    println!("all {count} leaked");
}

/// Keeps the turn on an entry, lets many calls wait for it, and traps.
pub(crate) async fn queue_and_trap(count: usize) {
    let cache = open_cache("updates");
    let _turn = revise(&cache, "queue").await.unwrap();
    let mut waiting: Vec<_> = (0..count).map(|_| Box::pin(revise(&cache, "queue"))).collect();
    for call in &mut waiting {
        poll_immediate(call).await;
    }
    ends::trap();
}

/// Floods one key with all kinds of updates, without end.
pub(crate) async fn flood() {
    let cache = open_cache("updates");
    let rate = || take_options(1, 1, 1);
    let call = async |n| match n % 4 {
        0 => drop(commit(&cache, "flood", Change::Increment(1), None).await),
        1 => drop(apply(&cache, "flood", Operation::Increment(1), None).await),
        2 => drop(cache.take("flood".to_owned(), 1, rate()).await),
        _ => drop(cache.limit("flood".to_owned(), LimitAction::Reset, rate()).await),
    };
    loop {
        join_all((0..2_000).map(&call)).await;
    }
}

/// Commits one revision many times at once.
pub(crate) async fn commit_often(count: usize) {
    let cache = open_cache("updates");
    let revision = revise(&cache, "once").await.unwrap();
    let answers = join_all((0..count).map(|_| revision.commit(Change::Increment(1), commit_options(None)))).await;
    let refused = answers.iter().filter(|answer| matches!(answer, Err(Error { kind: ErrorKind::Invalid, .. }))).count();
    println!("{refused} refused, {:?}", cache.get_one("once".to_owned(), None).await);
}

/// Gives a revision one guard many times, and commits after the end of that guard. The lock has to be free then.
pub(crate) async fn commit_without_guard() {
    let (cache, lock) = (open_cache("updates"), Lock::named("dropped").unwrap());
    for change in [Change::Set(vec![1]), Change::Increment(1), Change::Delete, Change::Keep] {
        let (revision, guard) = (revise(&cache, "unguarded").await.unwrap(), lock.acquire(Wait::Forever).await.unwrap().unwrap());
        (0..1_000).for_each(|_| revision.require_held(&guard));
        drop(guard);
        let next = lock.acquire(Wait::Forever).await.unwrap().unwrap();
        assert_refused(revision.commit(change.clone(), commit_options(None)).await, ErrorKind::NotHeld);
        revision.require_held(&next);
        assert_refused(revision.commit(change, commit_options(None)).await, ErrorKind::Invalid);
    }
    println!("stored: {:?}", cache.exists("unguarded".to_owned(), None).await);
}

/// Passes values of 17 MiB, and values that nest a million times.
pub(crate) async fn huge_values() {
    let cache = open_cache("updates");
    let large = [&[0x5a, 0x01, 0x10, 0, 0][..], &vec![0; 0x0110_0000]].concat();
    let deep = [vec![0x81; 1_000_000], vec![0]].concat();
    for (value, kind) in [(large, ErrorKind::Limit), (deep, ErrorKind::Invalid)] {
        assert_refused(commit(&cache, "huge", Change::Set(value.clone()), None).await, kind);
        assert_refused(apply(&cache, "huge", Operation::SetIfAbsent(value), None).await, kind);
    }
    println!("stored: {:?}", cache.exists("huge".to_owned(), None).await);
}

/// Overflows counters and expiries.
pub(crate) async fn extreme_counters() {
    let cache = open_cache("updates");
    for (key, end) in [("most", i64::MAX), ("least", i64::MIN)] {
        apply(&cache, key, Operation::Increment(end), None).await.unwrap();
        for step in [end.signum(), end] {
            assert_refused(apply(&cache, key, Operation::Increment(step), None).await, ErrorKind::Invalid);
            assert_refused(commit(&cache, key, Change::Increment(step), None).await, ErrorKind::Invalid);
        }
        for expire in [Some(0), Some(u64::MAX)] {
            assert_refused(apply(&cache, key, Operation::Touch, expire).await, ErrorKind::Invalid);
            assert_refused(commit(&cache, key, Change::Touch, expire).await, ErrorKind::Invalid);
        }
        assert!(matches!(apply(&cache, key, Operation::Increment(0), None).await, Ok(Applied::Sum(sum)) if sum == end));
    }
    println!("unchanged");
}

/// Tries each combination of extreme rates and costs.
pub(crate) async fn extreme_rates() {
    const NUMBERS: [u32; 3] = [0, 1, u32::MAX];
    let (cache, mut decided) = (open_cache("rates"), 0);
    let pairs = || NUMBERS.into_iter().flat_map(|one| NUMBERS.map(|other| (one, other)));
    for period in [0, 1, u32::MAX.into(), u64::MAX] {
        for (count, (capacity, cost)) in NUMBERS.into_iter().flat_map(|count| pairs().map(move |pair| (count, pair))) {
            let (key, rate) = (|| cost.to_string(), || take_options(count, period, capacity));
            let peeked = cache.limit(key(), LimitAction::Peek(cost), rate()).await.map(|outcome| outcome.decision);
            for answer in [peeked, cache.take(key(), cost, rate()).await] {
                match answer {
                    Ok(decision) if count > 0 && period > 0 && capacity >= cost.max(1) => {
                        assert!(decision.allowed && decision.remaining <= capacity, "{cost} of {:?}: {decision:?}", rate());
                        decided += 1;
                    }
                    other => assert_refused(other, ErrorKind::Invalid),
                }
            }
        }
    }
    assert!(decided > 0);
    println!("{decided} decided");
}
