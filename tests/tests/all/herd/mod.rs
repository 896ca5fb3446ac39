//! Herd protection across several processes on real servers.
//!
//! 4 processes with 64 readers each read entries that take 200 ms to compute and expire every second, up to 30 times. The stale
//! value of `hot` is served during a computation. `cold` is deleted when it expires, so all readers wait. The stale value of
//! `set` is served too, but it is read by `get`, and recomputed by the caller that gets nothing.
//!
//! Each expiry costs one computation. One more is allowed for each process or primary that dies in the meantime, and for each
//! replaced primary that is still in use.

mod expiries;
mod reader;
mod reader_processes;

use std::time::Duration;

use bellwether_tests::{Cluster, Sentinel, Server};
use reader::{ENTRIES, key};
use reader_processes::ReaderProcesses;

const PROCESSES: usize = 4;

const EXPIRIES: usize = 30;

/// How long a process may use a working primary after Sentinels have replaced it. It asks them once a second.
const OLD_PRIMARY_IN_USE: Duration = Duration::from_secs(2);

/// Waits for the remaining expiries, then checks and prints the number of computations for each.
fn check_computations(servers: &str, mut readers: ReaderProcesses, expiries: usize) {
    readers.wait_for_expiries(&ENTRIES, expiries);
    let (failures, reads) = readers.end();
    assert_eq!(failures, Vec::<String>::new());
    for entry in ENTRIES {
        readers.assert_no_extra_computations(entry);
        let costs: Vec<_> = readers.expiries(entry).iter().map(|expiry| expiry.computations).collect();
        println!("{servers}, {entry}: {costs:?}");
    }
    assert!(reads > (10_000 * expiries / EXPIRIES) as u64, "there were only {reads} reads");
}

#[test]
fn expired_entry_is_computed_once_and_once_more_after_a_death() {
    on_one_server([2, 3, 4], 8);
}

/// Kills a process after each of these numbers of expiries.
fn on_one_server(deaths: [usize; 3], all_expiries: usize) {
    let server = Server::start().unwrap();
    let mut readers = ReaderProcesses::start(&server.url(), PROCESSES);
    for (entry, expiries) in ENTRIES.into_iter().zip(deaths) {
        readers.wait_for_expiries(&ENTRIES, expiries);
        readers.kill_a_computing_process(entry);
    }
    check_computations("one server", readers, all_expiries);
}

fn behind_sentinel() {
    let mut set = Sentinel::start_with_failovers().unwrap();
    let mut readers = ReaderProcesses::start(&set.url(), PROCESSES);
    for (entry, expiries) in [("hot", 5), ("set", 10)] {
        readers.wait_for_expiries(&ENTRIES, expiries);
        readers.fault_during_a_computation(
            entry,
            &mut set,
            |set| set.replace_primary().map(drop),
            OLD_PRIMARY_IN_USE,
            |set| set.follow(),
        );
        // The new process finds the new primary, while the old one still serves the other processes.
        readers.start_process();
        set.follow().unwrap();
    }
    readers.wait_for_expiries(&ENTRIES, 20);
    readers.fault_during_a_computation("cold", &mut set, Sentinel::kill_primary, Duration::ZERO, |set| {
        set.agree()?;
        set.revive()
    });
    check_computations("Sentinel", readers, EXPIRIES);
}

fn in_a_cluster() {
    let mut cluster = Cluster::start_with_failovers().unwrap();
    let mut readers = ReaderProcesses::start(&cluster.url(), PROCESSES);
    for (entry, expiries) in ENTRIES.into_iter().zip([5, 13, 21]) {
        readers.wait_for_expiries(&ENTRIES, expiries);
        let key = key(entry);
        readers.fault_during_a_computation(entry, &mut cluster, |cluster| cluster.failover(&key), Duration::ZERO, |_| Ok(()));
        readers.wait_for_expiries(&ENTRIES, expiries + 5);
        readers.fault_during_a_computation(
            entry,
            &mut cluster,
            |cluster| cluster.kill_primary_of(&key),
            Duration::ZERO,
            Cluster::revive,
        );
        cluster.revive().unwrap();
    }
    check_computations("cluster", readers, EXPIRIES);
}

mod long_runs {
    use super::*;

    #[test]
    fn failover_costs_at_most_one_more_computation() {
        std::thread::scope(|scope| {
            scope.spawn(behind_sentinel);
            scope.spawn(in_a_cluster);
        });
    }

    #[test]
    fn expired_entry_is_computed_once_and_once_more_after_a_death() {
        on_one_server([10, 20, 25], EXPIRIES);
    }
}
