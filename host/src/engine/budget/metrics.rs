//! The metrics of the budget. `docs/reference/metrics.md` lists them.

use std::sync::LazyLock;

use super::{Amount, BUDGET};
use crate::telemetry::recorders::{Metric, to_recorders};

const CAPACITY: &str = "bellwether_budget_capacity";
const USED: &str = "bellwether_budget_used";
const WAITING: &str = "bellwether_budget_waiting_calls";
const REFUSALS: &str = "bellwether_budget_refusals_total";

pub(crate) fn describe() {
    to_recorders! {
        describe_gauge!(CAPACITY, "what instances and code may take of a resource of the process");
        describe_gauge!(USED, "what they have taken of it");
        describe_gauge!(WAITING, Unit::Count, "calls that wait for room for their instance");
        describe_counter!(REFUSALS, Unit::Count, "calls and loads for which the process had no room");
        counter!(REFUSALS).increment(0);
    }
    BUDGET.report();
}

fn gauges(name: &'static str) -> [Metric; 3] {
    ["mappings", "address_bytes", "descriptors"].map(|resource| Metric::new(name, &[("resource", resource)]))
}

fn report(gauges: &[Metric; 3], amount: Amount) {
    gauges.iter().zip(amount.0).for_each(|(gauge, value)| gauge.set(value));
}

pub(super) fn report_capacity(capacity: Amount) {
    report(&gauges(CAPACITY), capacity);
}

pub(super) fn report_use(used: Amount) {
    static GAUGES: LazyLock<[Metric; 3]> = LazyLock::new(|| gauges(USED));
    report(&GAUGES, used);
}

pub(super) fn report_waiting(calls: usize) {
    Metric::new(WAITING, &[]).set(calls as u64);
}

pub(super) fn count_refusal() {
    to_recorders!(counter!(REFUSALS).increment(1));
}
