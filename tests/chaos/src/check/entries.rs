//! Nothing that was computed before a removal is served after it, and a write has no more effect than its caller was told.

use crate::history::{EntryEvent, EntryEventKind as Kind};

pub(super) fn check(events: &[EntryEvent], violations: &mut Vec<String>) {
    let spans = |kind: Kind| events.iter().filter(move |event| event.kind == kind).map(|event| event.span);
    for EntryEvent { span, kind } in events {
        let Kind::Served { value, grace } = *kind else { continue };
        let removed = spans(Kind::Removed).filter(|removal| removal.to + grace < span.from).map(|it| it.from).max();
        if spans(Kind::Computed { value }).any(|computation| Some(computation.from) < removed) {
            violations.push(format!("the result {value} was computed before a removal, and served after it"));
        }
        if spans(Kind::NotStored { value }).any(|write| write.to + grace < span.from) {
            violations.push(format!("the result {value} was served after its write was reported as not done"));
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
}
