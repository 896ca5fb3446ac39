//! A cached value that the store can deliver is not computed, and every read returns the values.
//!
//! All values are stored on every server before the first fault. So the store can deliver them whenever it serves,
//! however slow the link or the client is.

use std::collections::BTreeMap;

use super::{ReadFigures, Rules, fault_at, stopped_time, time_within};
use crate::history::{History, Read, Service, Span};

/// Judges all reads. Each fault is reported once, with its first read.
pub(super) fn check(history: &History, rules: &Rules, violations: &mut Vec<String>) -> ReadFigures {
    let mut figures = ReadFigures::default();
    let mut computed: BTreeMap<String, Vec<&Read>> = BTreeMap::new();
    for read in &history.reads {
        figures.reads += 1;
        figures.computed += usize::from(read.computed > 0);
        if could_deliver(read, history, rules) {
            figures.judged += 1;
            if read.computed > 0 {
                computed.entry(fault_at(history, read.span.to, rules.recovery_time)).or_default().push(read);
            }
        }
    }
    for (fault, reads) in computed {
        let [first, others @ ..] = reads.as_slice() else { continue };
        let (computed, asked, others) = (first.computed, first.asked, others.len());
        violations.push(format!(
            "{}: computed {computed} of {asked} values that the store could deliver, as did {others} other reads ({fault})",
            describe(first)
        ));
    }
    let mut errors = history.reads.iter().filter_map(|read| Some((read, read.error.as_ref()?)));
    if let Some((read, error)) = errors.next() {
        violations.push(format!("{}: did not get its values, nor did {} other reads: {error}", describe(read), errors.count()));
    }
    figures
}

fn describe(Read { tag, process, span, .. }: &Read) -> String {
    format!("cache {tag}, process {process} (read at {} for {} ms)", span.from, span.to.saturating_sub(span.from) / 1_000_000)
}

/// Whether the store served during a read, and its process has had the time to notice that.
fn could_deliver(read: &Read, history: &History, rules: &Rules) -> bool {
    let outages = history.outages.iter().filter(|outage| outage.service == Service::Failing).map(|outage| outage.span);
    let failovers = history.failovers.iter().map(|failover| failover.span);
    let troubles = outages.chain(failovers).chain(history.server_stalls.iter().copied());
    let Some(last) = troubles.filter(|trouble| trouble.from <= read.span.to).map(|trouble| trouble.to).max() else { return true };
    // Calls fail fast until the process has found the server again, and it cannot look while it does not run.
    let since = Span { from: last, to: read.span.from };
    let paused = stopped_time(history, read.process, since) + time_within(&history.client_stalls, read.process, since);
    since.to.saturating_sub(since.from).saturating_sub(paused) >= rules.cache_recovery_time
}
