//! `lock` on a real server.

use std::io::{BufRead, BufReader, Read};
use std::time::{Duration, Instant};

use bellwether_tests::Server;

use crate::support::{finish, has, on, redis, start, until};

fn sh(script: &str) -> [&str; 4] {
    ["--", "sh", "-c", script]
}

pub(crate) fn lock<'a>(options: &[&'a str], script: &'a str) -> Vec<&'a str> {
    ["lock"].iter().chain(options).copied().chain(sh(script)).collect()
}

#[test]
fn lock_passes_name_and_rising_fence_and_returns_exit_status() {
    let redis = redis();
    let store = &redis.url();
    let fence = || -> u64 {
        let printed = on(store, &lock(&["job"], "echo $BELLWETHER_LOCK $BELLWETHER_FENCE")).ok();
        printed.trim_end().strip_prefix("job ").expect("the name comes first").parse().expect("a fence is a number")
    };
    let first = fence();
    assert!(fence() > first);
    assert_eq!(on(store, &lock(&["job"], "exit 7")).status, 7);
    assert_eq!(on(store, &lock(&["job"], "kill -TERM $$")).status, 128 + 15);
    assert!(!has(&redis, "job"), "it was released each time");
}

#[test]
fn lock_waits_or_gives_up_while_another_holds_it() {
    let redis = redis();
    let store = &redis.url();
    let holder = start_holding(store, &redis, &["job"], "read line; echo done");
    let busy = on(store, &lock(&["job", "--no-wait"], "echo never")).failed(75);
    assert!(busy.contains("somebody else holds the lock \"job\""), "{busy}");
    assert_eq!(on(store, &lock(&["job", "-w", "100ms", "-E", "3"], "echo never")).status, 3);
    assert_eq!(on(store, &lock(&["other", "--no-wait"], "echo free")).ok(), "free\n");

    let waiter = start(store, &lock(&["job", "--wait", "20s"], "echo mine"));
    assert_eq!(finish(holder).stdout, "done\n");
    assert_eq!(finish(waiter).ok(), "mine\n");
}

#[test]
fn quorum_lock_needs_replicas() {
    let redis = redis();
    let refused = on(&redis.url(), &lock(&["job", "--quorum", "--wait", "20s"], "echo never")).failed(2);
    assert!(refused.contains("needs replicas"), "{refused}");
    assert!(!has(&redis, "job"));
}

#[test]
fn command_that_cannot_run_has_shell_exit_status_and_leaves_no_lock() {
    let redis = redis();
    let store = &redis.url();
    assert!(on(store, &["lock", "job", "--", "/no/such/program"]).failed(127).contains("/no/such/program"));
    on(store, &["lock", "job", "--", "/etc/passwd"]).failed(126);
    assert!(!has(&redis, "job"));
}

#[test]
fn lost_lock_ends_the_command() {
    let redis = redis();
    let store = &redis.url();
    // The command ignores SIGTERM, so it takes SIGKILL.
    let script = "trap '' TERM; echo ready; while :; do sleep 0.1; done";
    let mut holder = start_holding(store, &redis, &["job", "--lease", "3s", "--grace", "300ms"], script);
    begun(&mut holder);
    assert_eq!(redis.command::<u64>(&["DEL", "job"]).unwrap(), 1);
    let ended = finish(holder);
    assert_eq!(ended.status, 79, "{ended:?}");
    assert!(ended.stderr.contains("the lock \"job\" was lost while the command ran"), "{ended:?}");
    assert!(!ended.stderr.contains("WARN"), "it is reported once: {ended:?}");
}

#[test]
fn lost_lock_ends_the_processes_of_the_command() {
    let redis = redis();
    let script = "(trap '' TERM; echo ready; for n in $(seq 100); do sleep 0.1; done; echo survived) & wait";
    let mut holder = start_holding(&redis.url(), &redis, &["job", "--lease", "3s", "--grace", "300ms"], script);
    holder.stdout = Some(begun(&mut holder).into_inner());
    assert_eq!(redis.command::<u64>(&["DEL", "job"]).unwrap(), 1);
    // The output ends when no process has it open any longer.
    finish(holder).failed(79);
}

#[test]
fn lost_lock_gives_the_processes_of_the_command_the_grace_time() {
    let redis = redis();
    let directory = tempfile::tempdir().unwrap();
    let done = directory.path().join("done");
    let script = format!("(trap 'sleep 0.5; : > {}; exit' TERM; echo ready; while :; do sleep 0.1; done) & wait", done.display());
    let mut holder = start_holding(&redis.url(), &redis, &["job", "--lease", "3s", "--grace", "20s"], &script);
    begun(&mut holder);
    assert_eq!(redis.command::<u64>(&["DEL", "job"]).unwrap(), 1);
    assert_eq!(holder.wait().unwrap().code(), Some(79));
    assert!(done.exists());
}

#[test]
fn loss_that_was_not_noticed_is_reported_after_the_command() {
    let redis = redis();
    let holder = start_holding(&redis.url(), &redis, &["job"], "read line");
    assert_eq!(redis.command::<u64>(&["DEL", "job"]).unwrap(), 1);
    let complaint = finish(holder).failed(79);
    let cause = "the store no longer has it: somebody broke it, the server evicted it, or a failover lost it";
    assert_eq!(complaint, format!("bellwether: the lock \"job\" was lost before the command ended ({cause})\n"));
}

#[test]
fn store_outage_longer_than_the_lease_ends_the_command() {
    let mut redis = redis();
    let store = redis.url();
    let mut holder = start_holding(&store, &redis, &["job", "--lease", "3s"], "echo ready; sleep 60");
    begun(&mut holder);
    redis.kill();
    let ended = finish(holder);
    assert_eq!(ended.status, 79, "{ended:?}");
    assert!(ended.stderr.contains("store unreachable since"), "{ended:?}");
}

#[test]
fn lease_is_renewed_while_the_command_runs() {
    let redis = redis();
    let store = &redis.url();
    let holder = start_holding(store, &redis, &["job", "--lease", "3s"], "read line; echo done");
    let left = || redis.command::<i64>(&["PTTL", "job"]).unwrap();
    for renewal in ["first", "second", "third"] {
        let mut before = left();
        until(&format!("the {renewal} renewal"), || left() > std::mem::replace(&mut before, left()));
    }
    on(store, &lock(&["job", "--no-wait"], "echo never")).failed(75);
    assert_eq!(finish(holder).ok(), "done\n");
}

#[test]
fn short_lease_is_accepted() {
    let redis = redis();
    let store = &redis.url();
    assert_eq!(on(store, &lock(&["job", "--lease", "2s"], "exit 3")).status, 3);
    for lease in ["10ms", "100ms", "500ms"] {
        // On a busy machine the lock may be lost before the command has ended.
        let ended = on(store, &lock(&["job", "--lease", lease], "exit 3"));
        assert!([3, 79].contains(&ended.status), "{ended:?}");
    }
}

#[test]
fn signals_reach_the_processes_of_the_command_and_the_lock_is_released() {
    let redis = redis();
    let store = &redis.url();
    let mut holder = start_holding(store, &redis, &["job"], "trap 'echo told; exit 9' TERM; echo ready; sleep 60 & wait");
    let (mut printed, mut line) = (begun(&mut holder), String::new());
    signal(&holder, "TERM");
    // The output ends when no process has it open any longer.
    printed.read_to_string(&mut line).unwrap();
    assert_eq!((finish(holder).status, line.as_str()), (9, "told\n"));
    assert!(!has(&redis, "job"));
}

#[test]
fn signals_that_do_not_end_a_program_reach_the_command() {
    let redis = redis();
    for name in ["USR1", "USR2", "ALRM", "WINCH", "HUP", "QUIT"] {
        let script = format!("trap 'echo told; kill $!; exit 9' {name}; echo ready; sleep 60 & wait");
        let mut holder = start_holding(&redis.url(), &redis, &["job"], &script);
        let (mut printed, mut line) = (begun(&mut holder), String::new());
        signal(&holder, name);
        printed.read_to_string(&mut line).unwrap();
        assert_eq!((finish(holder).status, line.as_str()), (9, "told\n"), "{name}");
    }
}

#[test]
fn signal_ends_the_wait_for_a_lock() {
    let redis = redis();
    let store = &redis.url();
    let holder = start_holding(store, &redis, &["job"], "read line");
    let waiter = start(store, &lock(&["job"], "echo never"));
    // The program waits once it has subscribed to the lock's channel.
    until("the waiter listens", || !redis.command::<Vec<String>>(&["PUBSUB", "CHANNELS", "*job*"]).unwrap().is_empty());
    signal(&waiter, "TERM");
    assert_eq!(finish(waiter).status, 128 + 15);
    assert!(finish(holder).stderr.is_empty());
    assert!(!has(&redis, "job"));
}

#[test]
fn release_refused_by_the_store_is_a_failure() {
    for (script, status) in [("read line; exit 0", 69), ("read line; exit 3", 3)] {
        let redis = redis();
        let holder = start_holding(&redis.url(), &redis, &["job", "--lease", "10m"], script);
        redis.command::<()>(&["ACL", "SETUSER", "default", "-evalsha"]).unwrap();
        let complaint = finish(holder).failed(status);
        for told in ["the lock \"job\" may not be released", "evalsha", "10m"] {
            assert!(complaint.contains(told), "{told} in {complaint}");
        }
        assert_eq!(complaint.lines().count(), 1, "it is reported once: {complaint}");
        assert!(has(&redis, "job"));
    }
}

#[test]
fn release_that_needs_two_attempts_is_a_success() {
    let redis = redis();
    let holder = start_holding(&redis.url(), &redis, &["job", "--lease", "10m"], "read line; exit 0");
    // Longer than the time-out of one request, and shorter than the wait for the release.
    redis.command::<()>(&["CLIENT", "PAUSE", "2500", "ALL"]).unwrap();
    finish(holder).ok();
    assert!(!has(&redis, "job"));
}

#[test]
fn store_that_hangs_delays_the_end_by_less_than_the_lease() {
    let redis = redis();
    let holder = start_holding(&redis.url(), &redis, &["job", "--lease", "10m"], "read line; exit 3");
    redis.pause().unwrap();
    let began = Instant::now();
    let ended = finish(holder);
    assert!(began.elapsed() < Duration::from_secs(20));
    assert_eq!(ended.status, 3, "{ended:?}");
    assert!(ended.stderr.contains("the lock \"job\" may not be released") && ended.stderr.contains("10m"), "{ended:?}");
}

#[test]
fn signal_ends_the_wait_for_a_store_that_hangs() {
    let redis = redis();
    let mut holder = start_holding(&redis.url(), &redis, &["job"], "trap '' TERM; echo ready; read line; exit 0");
    begun(&mut holder);
    redis.pause().unwrap();
    let began = Instant::now();
    drop(holder.stdin.take());
    until("the program ends", || {
        signal(&holder, "TERM");
        holder.try_wait().unwrap().is_some()
    });
    // Without a signal, the program would wait for four seconds.
    assert!(began.elapsed() < Duration::from_secs(3));
    let ended = finish(holder);
    assert_eq!(ended.status, 69, "{ended:?}");
    assert!(ended.stderr.contains("the lock \"job\" may not be released"), "{ended:?}");
}

pub(crate) fn start_holding(store: &str, redis: &Server, options: &[&str], script: &str) -> std::process::Child {
    let mut command = crate::support::bellwether(&lock(options, script));
    let child = command.env("BELLWETHER_STORE", store).stdin(std::process::Stdio::piped()).spawn().expect("the program starts");
    until("the lock is held", || has(redis, "job"));
    child
}

/// Waits until the command prints its first line, and returns the rest of the output.
pub(crate) fn begun(program: &mut std::process::Child) -> BufReader<std::process::ChildStdout> {
    let mut printed = BufReader::new(program.stdout.take().expect("it is piped"));
    let mut line = String::new();
    printed.read_line(&mut line).unwrap();
    assert_eq!(line, "ready\n");
    printed
}

pub(crate) fn signal(child: &std::process::Child, name: &str) {
    let sent = std::process::Command::new("kill").args(["-s", name, &child.id().to_string()]).status().expect("kill is there");
    assert!(sent.success());
}

#[test]
fn command_within_the_lease_has_ended_before_the_next_holder_starts() {
    let (redis, log) = (redis(), tempfile::NamedTempFile::new().unwrap());
    let (proxy, file) = (bellwether_tests::Proxy::start(redis.port()).unwrap(), log.path().display());
    let script = format!("trap 'echo asked >>{file}' TERM; echo ready; while :; do echo first >>{file}; sleep 0.02; done");
    let store = format!("redis://127.0.0.1:{}", proxy.port());
    let mut holder = start_holding(&store, &redis, &["job", "--lease", "9s"], &script);
    begun(&mut holder);
    proxy.delay(Duration::from_mins(1));
    on(&redis.url(), &lock(&["job", "-E", "0"], &format!("echo next >>{file}"))).ok();
    assert!(finish(holder).failed(79).contains("was not renewed in time"));
    let log = std::fs::read_to_string(&log).unwrap();
    assert!(log.contains("asked\nfirst\n") && log.ends_with("next\n"), "{log}");
}

#[test]
fn command_within_the_lease_outlasts_it_while_renewals_succeed() {
    let redis = redis();
    on(&redis.url(), &lock(&["job", "--and", "other", "--lease", "6s", "--within-lease"], "sleep 7")).ok();
    on(&redis.url(), &lock(&["job", "--lease", "3s", "--grace", "10m"], "sleep 3")).ok();
}

#[test]
fn exit_code_0_for_a_busy_lock_does_not_hide_a_missing_quorum() {
    let sentinel = bellwether_tests::Sentinel::start().unwrap();
    let store = sentinel.url();
    on(&store, &lock(&["job", "--quorum=all", "--wait", "60s"], "true")).ok();
    sentinel.replicas().unwrap()[0].pause().unwrap();
    for wait in ["0s", "1500ms"] {
        let complaint = on(&store, &lock(&["job", "--quorum=all", "--wait", wait, "-E", "0"], "echo never")).failed(69);
        assert!(complaint.contains("replica"), "{complaint}");
    }
}

#[test]
fn exit_code_0_for_a_busy_lock_does_not_hide_a_lease_that_is_too_short_for_the_store() {
    let redis = redis();
    let proxy = bellwether_tests::Proxy::start(redis.port()).unwrap();
    proxy.delay(Duration::from_millis(50));
    let store = format!("redis://127.0.0.1:{}", proxy.port());
    assert!(on(&store, &lock(&["job", "--lease", "10ms", "-n", "-E", "0"], "echo never")).failed(69).contains("raise --lease"));
}
