//! Made-up histories with and without failovers.

use std::collections::BTreeMap;

use super::{HistoryBuilder, RULES, new_history};
use crate::check::{Rules, check};
use crate::servers::Topology;

#[test]
fn overlapping_holders_are_excused_only_by_the_failover_of_an_operator() {
    let lock = "simple-{a}";
    let both = || new_history().holds(1, lock, 1000, 2000, 1).holds(2, lock, 1500, 3000, 2);
    assert_eq!(both().violations_on(Topology::Cluster).len(), 1, "nothing failed over");
    let good = |history: HistoryBuilder| assert_eq!(history.violations_on(Topology::Cluster), Vec::<String>::new());
    good(both().failover("{a}", 1100, 1200));
    let mut automatic = both().failover("{a}", 1100, 1200);
    automatic.0.failovers.iter_mut().for_each(|failover| failover.by_operator = false);
    assert_eq!(automatic.violations_on(Topology::Sentinel).len(), 1, "the most recent replica has taken over");
    // The last answer of the old primary may come late.
    good(both().failover("{a}", 100, 950));
    for (tag, from, to) in [("{a}", 100, 850), ("{a}", 2100, 2200), ("{b}", 1100, 1200)] {
        assert_eq!(both().failover(tag, from, to).violations_on(Topology::Sentinel).len(), 1, "{tag} from {from} to {to}");
    }
    // A failover just before the first hold ends excuses the overlap too.
    good(both().failover("{a}", 1900, 2100));
    let quorum = new_history().holds(1, "quorum-{a}", 10, 20, 1).holds(2, "quorum-{a}", 15, 30, 2).failover("{a}", 11, 12);
    assert_eq!(quorum.violations_on(Topology::Cluster).len(), 1, "it promises more");
}

#[test]
fn overlaps_are_counted_by_fault() {
    let lock = "simple-{a}";
    let overlaps_by_fault = |history: HistoryBuilder| {
        let history = history.failover("{a}", 0, 9000).holds(1, lock, 1000, 2000, 1).holds(2, lock, 1500, 3000, 2);
        check(&history.0, &Rules { topology: Topology::Cluster, ..RULES })
            .kinds
            .get("simple")
            .map(|figures| figures.overlaps_by_fault.clone())
    };
    let is = |fault: &str| Some(BTreeMap::from([(fault.to_owned(), 1)]));
    assert_eq!(overlaps_by_fault(new_history()), is("no fault"));
    assert_eq!(overlaps_by_fault(new_history().outage(1400, 1450).outage(1600, 1700)), is("split"));
    assert_eq!(overlaps_by_fault(new_history().outage(500, 600)), is("long after split"));
}
