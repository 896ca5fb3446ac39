//! Waits that last, as an operator sees them.

use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

use bellwether_tests::wait::PATIENCE;

use crate::metrics::{free_port, scrape};
use crate::shared::component;
use crate::support::{finish, redis, run, start};

/// Runs a command that waits for the lock `job` until the metrics show that, and returns its log.
fn log_of_long_wait(command: &[&str], rest: &[&str]) -> String {
    let (redis, port) = (redis(), free_port());
    redis.command::<()>(&["SET", "job", "another program"]).unwrap();
    let mut child = start(&redis.url(), &[command, &["--metrics", &format!("127.0.0.1:{port}"), "--"], rest].concat());
    let began = Instant::now();
    while !scrape(port).contains("bellwether_lock_long_waits{kind=\"simple\",type=\"lock\"} 1\n") {
        assert!(began.elapsed() < PATIENCE, "{:?} {}", child.kill(), scrape(port));
        std::thread::sleep(Duration::from_millis(200));
    }
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.find(|line| line.contains("waiting")).unwrap();
    redis.command::<()>(&["DEL", "job"]).unwrap();
    let log = lines.fold(first, |log, line| log + "\n" + &line);
    assert_eq!(finish(child).status, 0, "{log}");
    log
}

#[test]
fn long_wait_of_a_command_is_mentioned_once() {
    let log = log_of_long_wait(&["lock", "job"], &["true"]);
    assert!(log.lines().count() == 1 && log.contains("held by another program"), "{log}");
}

#[test]
fn long_wait_of_a_guest_is_logged_and_counted() {
    let probe = component("test-probe");
    run(&["compile", probe.to_str().unwrap()]).ok();
    let log = log_of_long_wait(&["run", probe.to_str().unwrap()], &["lock", "wait", "job", "120000"]);
    assert!(log.contains("WARN") && log.contains("lock=\"job\"") && log.contains("others hold it"), "{log}");
}
