//! The table of the demo.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;

use bellwether_tests::{Cluster, component, without_proc};

#[test]
fn demo_shows_one_computation_rising_fences_and_a_smaller_entry() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let ordinary = ["memory:".to_owned(), cluster.url()].map(|store| (Command::new("env"), store));
    for (mut command, store) in ordinary.into_iter().chain(without_proc().map(|command| (command, "memory:".to_owned()))) {
        let components = ["example-crowd", "example-lz4"].map(|package| component(package).unwrap());
        let output = command.arg(env!("CARGO_BIN_EXE_example-demo")).arg(store).args(components).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let table = String::from_utf8(output.stdout).unwrap();
        let cell = |label| table.lines().find_map(|line| line.trim().strip_prefix(label)).unwrap().trim();
        let number = |label| cell(label).parse::<u64>().unwrap();
        assert!(number("get, then set") > 1, "{table}");
        assert_eq!(number("get_or_insert_with"), 1, "{table}");
        assert_eq!([number("update  "), number("update under a lock")], [32, 32], "{table}");
        assert_eq!(cell("larger than the one before"), "31 of 31", "{table}");
        assert!(number("with an LZ4 component") < number("uncompressed") / 2, "{table}");
    }
}
