//! What happens to the two processes.

use proptest::prelude::*;

use super::MAX_IN_FLIGHT;

#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    /// A contender joins the queue.
    Join {
        contender: Contender,
    },
    /// A contender asks the store first, and joins the queue if it does not get the lock.
    Attempt {
        contender: Contender,
        fate: Fate,
    },
    /// The answer to such an attempt arrives.
    AttemptAnswered,
    Leave {
        at: usize,
    },
    Step {
        fate: Fate,
    },
    /// One of the answers arrives.
    Answer {
        at: usize,
    },
    Hear,
    /// Notifications may have been missed.
    Doubt,
    Release {
        at: usize,
        known: bool,
    },
    Die,
    /// A late request reaches the store.
    Deliver,
    /// Another process acquires the lock without waiting, or releases it.
    Outsider,
    Pass {
        millis: u64,
    },
}

/// A caller that wants the lock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Contender {
    /// Only plain locks can be unfair.
    pub(super) fair: bool,
    /// Whether only a few waiters of a process have places.
    pub(super) few: bool,
    /// Whether it wants to write, if it is a read-write lock.
    pub(super) writes: bool,
}

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Answered,
    /// The store does it, and the answer is lost.
    Unheard,
    /// The contender gives it up, and the store does it later.
    Late,
    Lost,
}

fn contender() -> impl Strategy<Value = Contender> {
    let parts = (any::<bool>(), any::<bool>(), prop::bool::weighted(0.3));
    parts.prop_map(|(fair, few, writes)| Contender { fair, few, writes })
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![6 => Just(Fate::Answered), 1 => Just(Fate::Unheard), 1 => Just(Fate::Late), 1 => Just(Fate::Lost)]
}

pub(super) fn events() -> impl Strategy<Value = Vec<(usize, Event)>> {
    let event = prop_oneof![
        2 => contender().prop_map(|contender| Event::Join { contender }),
        2 => (contender(), fate()).prop_map(|(contender, fate)| Event::Attempt { contender, fate }),
        3 => Just(Event::AttemptAnswered),
        1 => (0..4_usize).prop_map(|at| Event::Leave { at }),
        6 => fate().prop_map(|fate| Event::Step { fate }),
        6 => (0..MAX_IN_FLIGHT).prop_map(|at| Event::Answer { at }),
        4 => Just(Event::Hear),
        1 => Just(Event::Doubt),
        4 => (0..4_usize, prop::bool::weighted(0.9)).prop_map(|(at, known)| Event::Release { at, known }),
        1 => Just(Event::Die),
        1 => Just(Event::Deliver),
        1 => Just(Event::Outsider),
        2 => (0..1_500_u64).prop_map(|millis| Event::Pass { millis }),
    ];
    prop::collection::vec((0..2_usize, event), 0..150)
}
