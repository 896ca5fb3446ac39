//! A counter lies between its confirmed increments, and those plus the uncertain ones.

use std::collections::BTreeSet;

use crate::history::{EntryEvent, EntryEventKind as Kind, Span};

/// Reports the first wrong sum of a counter. A failover can lose increments, so only the upper bound holds unless it `is_durable`.
pub(super) fn check(name: &str, events: &[EntryEvent], is_durable: bool) -> Option<String> {
    let times = |is_meant: fn(Kind) -> bool, time: fn(Span) -> u64| {
        let mut times: Vec<_> = events.iter().filter(|event| is_meant(event.kind)).map(|event| time(event.span)).collect();
        times.sort_unstable();
        move |before: u64| times.partition_point(|time| *time < before)
    };
    let confirmed = times(|kind| matches!(kind, Kind::Incremented { .. }), |span| span.to);
    let begun = times(|kind| kind == Kind::Incrementing, |span| span.from);
    let refused = times(|kind| kind == Kind::NotIncremented, |span| span.from);
    let mut sums = BTreeSet::new();
    events.iter().find_map(|&EntryEvent { span, kind }| {
        let Kind::Incremented { sum } = kind else { return None };
        let possible = 1 + if is_durable { confirmed(span.from) } else { 0 }..=begun(span.to).saturating_sub(refused(span.to));
        if !usize::try_from(sum).is_ok_and(|sum| possible.contains(&sum)) {
            return Some(format!("{name} was {sum} after {possible:?} increments"));
        }
        (is_durable && !sums.insert(sum)).then(|| format!("{name} was {sum} after two different increments"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_lies_between_its_confirmed_increments_and_the_possible_ones() {
        let is_right = |second, sum, is_durable| {
            let calls = (0..).step_by(10).zip([Kind::Incremented { sum: 1 }, second, Kind::Incremented { sum }]);
            let events =
                |(from, end)| [Kind::Incrementing, end].map(|kind| EntryEvent { span: Span { from, to: from + 1 }, kind });
            check("it", &calls.flat_map(events).collect::<Vec<_>>(), is_durable).is_none()
        };
        assert_eq!([1, 2, 3, 4].map(|sum| is_right(Kind::MaybeIncremented, sum, true)), [false, true, true, false]);
        assert_eq!([1, 2, 3].map(|sum| is_right(Kind::NotIncremented, sum, true)), [false, true, false]);
        assert_eq!([1, 2, 3].map(|sum| is_right(Kind::NotIncremented, sum, false)), [true, true, false]);
    }
}
