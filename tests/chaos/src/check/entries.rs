//! Nothing that was computed before a removal is served after it, and a write has no more effect than its caller was told.

use crate::history::{EntryEvent, EntryEventKind as Kind};

pub(super) fn check(events: &[EntryEvent], violations: &mut Vec<String>) {
    let spans = |kind: Kind| events.iter().filter(move |event| event.kind == kind).map(|event| event.span);
    for EntryEvent { span, kind } in events {
        match *kind {
            Kind::Served { value, grace } => {
                let removed = spans(Kind::Removed).filter(|removal| removal.to + grace < span.from).map(|it| it.from).max();
                if spans(Kind::Computed { value }).any(|computation| Some(computation.from) < removed) {
                    violations.push(format!("the result {value} was computed before a removal, and served after it"));
                }
                if spans(Kind::NotStored { value }).any(|write| write.to + grace < span.from) {
                    violations.push(format!("the result {value} was served after its write was reported as not done"));
                }
            }
            Kind::Incremented { sum } => {
                let confirmed = events.iter().filter(|it| matches!(it.kind, Kind::Incremented { .. }) && it.span.to < span.from);
                let possible = 1 + confirmed.count()..=spans(Kind::Incrementing).filter(|call| call.from < span.to).count();
                if !usize::try_from(sum).is_ok_and(|sum| possible.contains(&sum)) {
                    violations.push(format!("a counter was {sum} after {possible:?} increments"));
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Span;

    /// How many promises these calls break, one after the other.
    fn broken(kinds: &[Kind]) -> usize {
        let event = |(from, kind): (u64, &Kind)| EntryEvent { span: Span { from, to: from + 1 }, kind: *kind };
        let mut violations = Vec::new();
        check(&(0..).step_by(10).zip(kinds).map(event).collect::<Vec<_>>(), &mut violations);
        violations.len()
    }

    #[test]
    fn entry_rules_find_old_results_and_writes_that_were_denied() {
        let (computed, served) = (Kind::Computed { value: 7 }, |grace| Kind::Served { value: 7, grace });
        assert_eq!(broken(&[Kind::Removed, computed, served(0), Kind::Removed]), 0);
        assert_eq!([0, 10].map(|grace| broken(&[computed, Kind::Removed, served(grace)])), [1, 0]);
        assert_eq!(broken(&[computed, Kind::NotStored { value: 7 }, served(0)]), 1);
    }

    #[test]
    fn counter_lies_between_its_confirmed_increments_and_all() {
        let (began, ended) = (Kind::Incrementing, |sum| Kind::Incremented { sum });
        assert_eq!([1, 2, 3, 4].map(|sum| broken(&[began, ended(1), began, began, ended(sum)])), [1, 0, 0, 1]);
    }
}
