//! The harness itself, where a fault would make other tests fail now and then.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use bellwether_tests::ports::Ports;
use bellwether_tests::wait::{until, with_limit};
use bellwether_tests::{Cluster, Sentinel, Server};
use tokio::signal::unix::{SignalKind, signal};

/// Counts its runs, and answers after half a second.
const SLOW_COUNT: &str = "
    local function now() local time = redis.call('TIME'); return time[1] + time[2] / 1e6 end
    local began = now()
    while now() < began + 0.5 do end
    return redis.call('INCR', KEYS[1])";

#[tokio::test]
async fn command_runs_once_although_a_signal_interrupts_its_wait() {
    let server = Server::start().unwrap();
    let _handler = signal(SignalKind::child()).unwrap();
    let mut child = Command::new("sleep").arg("0.1").spawn().unwrap();
    let runs: u32 = server.command(&["EVAL", SLOW_COUNT, "1", "runs"]).unwrap();
    child.wait().unwrap();
    assert_eq!(runs, 1);
}

#[test]
fn silent_primary_is_not_suspected_unless_a_test_asks_for_failovers() {
    let (mut cluster, mut set) = (Cluster::start_without_replicas().unwrap(), Sentinel::start().unwrap());
    cluster.nodes()[1].pause().unwrap();
    set.primary().unwrap().pause().unwrap();
    std::thread::sleep(Duration::from_secs(4));
    let nodes: String = cluster.nodes()[0].command(&["CLUSTER", "NODES"]).unwrap();
    assert!(!nodes.contains("fail"), "{nodes}");
    let primary: String = set.sentinels()[0].command(&["INFO", "sentinel"]).unwrap();
    assert!(primary.contains(&format!("status=ok,address=127.0.0.1:{}", set.servers()[0].port())), "{primary}");
    for refusal in [cluster.kill_primary_of("key"), set.kill_primary()] {
        assert!(refusal.unwrap_err().to_string().contains("start_with_failovers"));
    }
}

#[test]
fn wait_has_a_shorter_limit_only_where_it_is_given() {
    let wait = || {
        let mut answers = [None, None, Some(())].into_iter();
        until("the third answer", || Ok(answers.next().flatten()))
    };
    assert!(with_limit(Duration::from_millis(1), wait).unwrap_err().to_string().contains("after 1ms"));
    wait().unwrap();
}

#[test]
fn port_of_a_killed_server_goes_to_no_other_process() {
    let (mut one, mut other) = (Ports::new(7), Ports::new(7));
    let ports: BTreeSet<_> = (0..120).flat_map(|_| [one.take().unwrap(), other.take().unwrap()]).collect();
    assert_eq!(ports.len(), 240);
}
