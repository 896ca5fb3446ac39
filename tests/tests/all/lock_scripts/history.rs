//! Random sequences of operations on a lock.

use proptest::prelude::*;

/// The number of a client, below [`USERS`].
pub(crate) type User = usize;

pub(crate) const USERS: usize = 6;

/// Leases in seconds. They expire in real time, so they outlast the test, and differ by more than its duration.
pub(crate) const LEASES: [Option<u64>; 3] = [None, Some(40), Some(80)];

/// How long a place in the wait queue is kept, in seconds.
pub(crate) const KEPT: [u64; 2] = [120, 240];

#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    /// The token is new or the same as before.
    Attempt {
        user: User,
        anew: bool,
        lease: Option<u64>,
        joins: bool,
        fair: bool,
    },
    /// The holder releases the lock. Another program deletes its key.
    HolderReleases,
    Release {
        user: User,
        withdraws: bool,
        next: Option<User>,
        yields: bool,
        in_full: bool,
    },
    /// The holder releases the lock to a waiter of its process, with the full lease.
    HolderHandsOff {
        next: User,
    },
    Renew {
        user: User,
        lease: Option<u64>,
    },
    Extend {
        user: User,
    },
    Adopt {
        from: User,
        to: User,
    },
    Break {
        user: User,
    },
    /// The lease ends.
    LeaseEnds,
    /// Another program takes the lock if it is free.
    OtherProgram,
    /// One of the two other types of locks takes the name, or both release it.
    Rival(Option<usize>),
    /// The key of the fence gets this value, or is deleted.
    Fence(Option<&'static str>),
    /// The server's clock moves by this many seconds, which may be negative.
    ClockMoves(i64),
}

/// Values of the fence's key: none, as after a failover; a small number from before fences were times; a time ahead of the clock;
/// a fence with a note as before 0.2.0, which is a whole token without a sign; and an invalid value.
const FENCES: [Option<&str>; 5] =
    [None, Some("41"), Some("1800000100000000"), Some("1700000000000000 token-of-before-0.2.0"), Some("what")];

fn step() -> impl Strategy<Value = Step> {
    let user = || 0..USERS;
    let lease = || prop::sample::select(&LEASES[..]);
    prop_oneof![
        10 => (user(), prop::bool::weighted(0.7), lease(), prop::bool::weighted(0.7), prop::bool::weighted(0.3))
            .prop_map(|(user, anew, lease, joins, fair)| Step::Attempt { user, anew, lease, joins, fair }),
        8 => Just(Step::HolderReleases),
        1 => user().prop_map(|user| Step::Release { user, withdraws: false, next: None, yields: false, in_full: false }),
        3 => user().prop_map(|next| Step::HolderHandsOff { next }),
        2 => (user(), any::<bool>(), prop::option::of(user()), any::<[bool; 2]>())
            .prop_map(|(user, withdraws, next, [yields, in_full])| Step::Release { user, withdraws, next, yields, in_full }),
        1 => (user(), lease()).prop_map(|(user, lease)| Step::Renew { user, lease }),
        1 => user().prop_map(|user| Step::Extend { user }),
        1 => (user(), user()).prop_map(|(from, to)| Step::Adopt { from, to }),
        1 => user().prop_map(|user| Step::Break { user }),
        1 => Just(Step::LeaseEnds),
        1 => Just(Step::OtherProgram),
        2 => prop::option::weighted(0.25, 0..2_usize).prop_map(Step::Rival),
        1 => prop::sample::select(&FENCES[..]).prop_map(Step::Fence),
        2 => (-20_i64..300).prop_map(Step::ClockMoves),
    ]
}

pub(crate) fn history() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 1..80)
}
