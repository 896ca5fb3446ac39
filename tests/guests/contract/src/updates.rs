//! Scenarios for updates and rate limits.

use crate::bindings::bellwether::sync::cache::{
    Applied, Cache, Change, CommitOptions, CommitOutcome, EntryOptions, LimitAction, Operation, Rate, SetOptions, TakeOptions,
};
use crate::defaults::defaults;

fn open() -> Cache {
    Cache::open("counters", &defaults()).unwrap()
}

pub(crate) fn revisions() {
    let (cache, options) = (open(), CommitOptions { expire: Some(600_000), tags: Vec::new(), extension: None });
    let changes = [Change::Set(vec![1]), Change::Increment(2), Change::Touch, Change::Keep, Change::Delete, Change::Keep];
    for (change, before) in changes.iter().zip([None, Some(1), Some(3), Some(3), Some(3), None]) {
        let (value, revision) = cache.revise("k", &EntryOptions { content: None, extension: None }).unwrap();
        assert_eq!(value, before.map(|number| vec![number]));
        assert!(matches!(revision.commit(change, &options), Ok(CommitOutcome::Done | CommitOutcome::Sum(3))));
    }
}

pub(crate) fn operations() {
    let (cache, options) = (open(), SetOptions { content: None, expire: Some(600_000), tags: Vec::new(), extension: None });
    assert!(matches!(cache.apply("k", &Operation::Touch, &options), Ok(Applied::Skipped)));
    assert!(matches!(cache.apply("k", &Operation::SetIfAbsent(vec![1]), &options), Ok(Applied::Done)));
    assert!(matches!(cache.apply("k", &Operation::Increment(2), &options), Ok(Applied::Sum(3))));
}

pub(crate) fn rates() {
    let (cache, options) = (open(), TakeOptions { rate: Some(Rate { count: 1, period: 600_000, capacity: 1 }), extension: None });
    for (cost, allowed) in [(1, true), (1, false), (0, true)] {
        assert_eq!(cache.take("taken", cost, &options).unwrap().allowed, allowed);
    }
    for (action, expected) in
        [(LimitAction::Take(1), (true, true)), (LimitAction::Peek(1), (false, true)), (LimitAction::Reset, (true, false))]
    {
        let outcome = cache.limit("limited", action, &options).unwrap();
        assert_eq!((outcome.decision.allowed, outcome.full_after > 0), expected);
    }
}
