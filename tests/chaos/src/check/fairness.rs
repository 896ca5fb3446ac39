//! Where the order of arrival is promised, later attempts do not overtake a waiter again and again.
//!
//! Every other task may overtake a waiter twice: once because the server decides who came first, and once because
//! waiters may have to queue again. If a server or a client stalls for longer than places are kept, all waiters, or all
//! of that client, queue again in any order (docs/reference/locks.md).
//!
//! Such a stall is not recorded, and the history does not show it either: while one client stalls, others acquire the
//! lock, and while one holder keeps the lock, nobody does. Waits are therefore not split at stalls. That would leave
//! almost nothing to judge for locks with long holds. A starving waiter still exceeds the limit, because more attempts
//! overtake it every second.

use super::{Attempt, Figures, Rules, stopped_time};
use crate::history::{History, Span};

/// Counts the later attempts that acquired the lock before an earlier one, which waited all the time while servers were
/// healthy and its process was not stopped. A few may do so: the server assigns places some time after an attempt
/// begins, and a process that was silent for a moment queues again.
pub(super) fn check(
    attempts: &[Attempt],
    history: &History,
    healthy: &[Span],
    rules: &Rules,
    figures: &mut Figures,
    violations: &mut Vec<String>,
) {
    for attempt in attempts.iter().filter(|attempt| !attempt.adopts) {
        let Some((end, _)) = attempt.outcome else { continue };
        let waited = Span { from: attempt.asked, to: end };
        if stopped_time(history, attempt.process, waited) > 0 {
            continue;
        }
        for waited in healthy.iter().filter_map(|healthy| waited.intersection(*healthy)) {
            let first = attempts.partition_point(|other| other.asked <= waited.from);
            let later = attempts.iter().skip(first).take_while(|other| other.asked < waited.to);
            let overtaken = later.filter(|other| !other.adopts && other.acquired().is_some_and(|(at, _)| at < waited.to)).count();
            figures.most_overtaken = figures.most_overtaken.max(overtaken);
            if overtaken > rules.max_overtaken {
                let ms = (waited.to - waited.from) / 1_000_000;
                violations.push(format!(
                    "{attempt}: was overtaken by {overtaken} later attempts within {ms} ms while all servers were healthy"
                ));
            }
        }
    }
}
