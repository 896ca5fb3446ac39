//! The four orders in which the waiting calls of a guest get turns, and the time that each order has had. A call can be in several.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use super::{Arrival, SLICE};

/// A way to choose the next call. Each order gets time by its weight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Round robin among the calls that others may wait for.
    Urgent,
    /// Round robin among the calls that are not at risk.
    Rotation,
    /// The calls at risk, of which one after the other computes until it waits or ends.
    Line,
    /// Single turns for calls in the line. In overload, only calls that may be cheap, may hold a lock, or have no deadline get them.
    Spare,
}

impl Order {
    /// Of two orders that have had the same time, the earlier one is next.
    const ALL: [Self; 4] = [Self::Urgent, Self::Rotation, Self::Line, Self::Spare];
}

/// A place in round robin. A call that has had a whole slice gets a new one, behind all others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place(u64);

/// Where a call stands among the urgent ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    Awaited(Place),
    Abandoned(Place),
}

/// The parts of the line, from its front to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// The line stays with a call until that call waits or ends.
    Begun,
    /// These calls have sent a part of a response, and have only their grace period to end.
    InGrace,
    /// The streams, while it is their turn. Otherwise they are among the calls without a deadline.
    Streams,
    WithDeadline,
    WithoutDeadline,
    /// These calls will probably fail.
    Late,
    /// The clients of these calls have left before the response.
    Abandoned,
}

/// Where a call stands within its part of the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sequence {
    OldestFirst(Arrival),
    NewestFirst(Reverse<Arrival>),
    RoundRobin(Place),
}

/// Why a call gets spare turns, from the first reason to the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SpareTurn {
    /// In overload, the line may not reach this call for long, although the call may hold a lock or cannot be refused.
    Stranded(Place),
    /// The first turn of a call shows whether it is cheap. The newest call has it first.
    First(Reverse<Arrival>),
    Further(Place),
}

/// Where a call is in each order. The default is in none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) urgent: Option<Urgency>,
    pub(super) rotation: Option<Place>,
    pub(super) line: Option<(Part, Sequence)>,
    pub(super) spare: Option<SpareTurn>,
}

impl Position {
    pub(super) fn is_in(self, part: Part) -> bool {
        self.line.is_some_and(|(own, _)| own == part)
    }
}

#[derive(Debug, Default)]
pub(super) struct Orders {
    urgent: BTreeSet<(Urgency, Arrival)>,
    rotation: BTreeSet<(Place, Arrival)>,
    line: BTreeSet<((Part, Sequence), Arrival)>,
    spare: BTreeSet<(SpareTurn, Arrival)>,
    /// The time that each order has had, divided by its weight.
    spent: [Duration; Order::ALL.len()],
    last_place: Place,
    abandoned: usize,
}

impl Orders {
    pub(super) fn next_place(&mut self) -> Place {
        self.last_place.0 += 1;
        self.last_place
    }

    pub(super) fn move_call(&mut self, call: Arrival, old: Position, new: Position) {
        move_within(&mut self.urgent, call, old.urgent, new.urgent);
        move_within(&mut self.rotation, call, old.rotation, new.rotation);
        move_within(&mut self.line, call, old.line, new.line);
        move_within(&mut self.spare, call, old.spare, new.spare);
        self.abandoned = self.abandoned + usize::from(new.is_in(Part::Abandoned)) - usize::from(old.is_in(Part::Abandoned));
    }

    pub(super) fn first(&self, order: Order) -> Option<Arrival> {
        match order {
            Order::Urgent => self.urgent.first().map(|(_, call)| *call),
            Order::Rotation => self.rotation.first().map(|(_, call)| *call),
            Order::Line => self.line.first().map(|(_, call)| *call),
            Order::Spare => self.spare.first().map(|(_, call)| *call),
        }
    }

    /// The part in which the first call of the line is.
    pub(super) fn front(&self) -> Option<Part> {
        self.line.first().map(|((part, _), _)| *part)
    }

    pub(super) fn rotating(&self) -> usize {
        self.rotation.len()
    }

    pub(super) fn abandoned(&self) -> usize {
        self.abandoned
    }

    /// Chooses the order that has had the least time, and returns it with its first call.
    pub(super) fn choose(&mut self) -> Option<(Order, Arrival)> {
        let firsts = Order::ALL.into_iter().filter_map(|order| Some((order, self.first(order)?)));
        let (order, call) = firsts.min_by_key(|(order, _)| self.spent[*order as usize])?;
        // An order saves up two slices, or it would lose its share whenever its only call computes.
        let least = self.spent[order as usize].saturating_sub(SLICE * 2);
        self.spent = self.spent.map(|spent| spent.max(least));
        Some((order, call))
    }

    pub(super) fn charge(&mut self, order: Order, weight: f64, used: Duration) {
        self.spent[order as usize] += used.div_f64(weight);
    }
}

fn move_within<K: Ord>(order: &mut BTreeSet<(K, Arrival)>, call: Arrival, old: Option<K>, new: Option<K>) {
    if old != new {
        old.map(|key| order.remove(&(key, call)));
        order.extend(new.map(|key| (key, call)));
    }
}
