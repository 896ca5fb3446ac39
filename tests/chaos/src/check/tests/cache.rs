//! Made-up histories of cached values.

use super::{HistoryBuilder, RULES, new_history, span};
use crate::check::{ReadFigures, check};
use crate::history::Read;

impl HistoryBuilder {
    /// Process 1 reads 32 values for 100 ms.
    fn reads(mut self, at: u64, computed: usize) -> Self {
        self.0.reads.push(Read { process: 1, tag: "{a}".into(), span: span(at, at + 100), asked: 32, computed, error: None });
        self
    }
}

fn computes() -> HistoryBuilder {
    new_history().reads(1000, 5)
}

const COMPUTED: &str = "computed 5 of 32 values that the store could deliver";

#[test]
fn cached_value_is_not_computed_while_the_store_serves() {
    new_history().reads(1000, 0).assert_valid();
    computes().assert_violation(COMPUTED);
    computes().reads(1200, 1).serves(900, 2000).assert_violation("as did 1 other reads (slow link)");
    // A late process does not blame the store.
    computes().starved(1, 500, 2000).assert_violation(COMPUTED);
    computes().stopped(1, 1010, 1090).client_stall(1, 1010, 1090).assert_violation(COMPUTED);
}

#[test]
fn cached_value_may_be_computed_while_the_store_fails_and_shortly_after() {
    let troubles: [fn(u64, u64) -> HistoryBuilder; 3] = [
        |from, to| computes().outage(from, to),
        |from, to| computes().server_stall(from, to),
        |from, to| computes().failover("{a}", from, to),
    ];
    for trouble in troubles {
        trouble(900, 2000).assert_valid();
        trouble(1090, 2000).assert_valid();
        trouble(1110, 2000).assert_violation(COMPUTED);
        trouble(100, 710).assert_valid();
        trouble(100, 690).assert_violation(COMPUTED);
    }
}

#[test]
fn cache_recovers_only_while_its_process_runs() {
    let recovered = || computes().outage(100, 500);
    recovered().stopped(1, 500, 750).assert_valid();
    recovered().starved(1, 500, 750).assert_valid();
    recovered().client_stall(1, 500, 750).assert_valid();
    recovered().stopped(1, 500, 650).assert_violation(COMPUTED);
    recovered().stopped(2, 500, 750).assert_violation(COMPUTED);
}

#[test]
fn cache_read_gets_its_values_even_during_an_outage() {
    let mut history = new_history().reads(1000, 0).outage(900, 2000);
    history.0.reads[0].error = Some("no answer".into());
    history.assert_violation("did not get its values, nor did 0 other reads: no answer");
}

#[test]
fn cache_reads_are_counted() {
    let history = computes().outage(900, 2000).reads(2100, 0).reads(3000, 0);
    assert_eq!(check(&history.0, &RULES).reads, ReadFigures { reads: 3, judged: 1, computed: 1 });
}
