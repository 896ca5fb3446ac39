//! Shell commands in the place of clients, which exit as clients do.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;

/// One client, which is a shell command.
fn one_client(program: &str) -> ClientProcesses {
    let settings = ClientSettings { store: String::new(), register: 0, seed: 0, kinds: Vec::new(), some_trust_grants: false };
    let mut one_client = ClientProcesses::start(settings, 0).unwrap();
    let mut process = Process::spawn(Command::new("sh").args(["-c", program]).stdin(Stdio::piped())).unwrap();
    let input = process.child().stdin.take();
    one_client.clients.push(Client { number: 7, process, input, reader: std::thread::spawn(|| {}), clock: None });
    one_client
}

#[test]
fn client_that_crashed_is_not_counted_as_killed() {
    let mut dies = one_client("exit 3");
    dies.clients[0].process.child().wait().unwrap();
    assert_eq!(dies.kill(0).unwrap(), Some(false));
    assert_eq!((dies.crashed, dies.killed), (vec![7], vec![]));

    let mut lives = one_client("read end");
    assert_eq!(lives.kill(0).unwrap(), Some(false));
    assert_eq!((lives.crashed, lives.killed), (vec![], vec![7]));
}

#[test]
fn client_that_exits_early_is_counted_as_crashed() {
    let mut dies = one_client("exit 0");
    dies.clients[0].process.child().wait().unwrap();
    assert_eq!(dies.shut_down().unwrap().1, [0_u32; 0]);
    assert_eq!(dies.crashed, [7]);

    let mut ends = one_client("read end; exit 0");
    assert_eq!(ends.shut_down().unwrap().1, [0_u32; 0]);
    assert_eq!(ends.crashed, [0_u32; 0]);
    assert_eq!(one_client("read end; exit 1").shut_down().unwrap().1, [7]);
}
