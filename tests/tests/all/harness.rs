//! The harness itself, where a fault would make other tests fail now and then.

use std::process::Command;

use bellwether_tests::Server;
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
