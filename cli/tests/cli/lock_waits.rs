//! How `lock` waits, what it reports about the wait, and --at-least.

use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::lock::{lock, start_holding};
use crate::support::{PROGRAM, bellwether, finish, has, on, redis, start};

#[test]
fn store_that_is_not_up_yet_is_waited_for() {
    let mut redis = redis();
    let store = redis.url();
    redis.kill();
    let refused = on(&store, &lock(&["job", "--no-wait"], "echo never")).failed(69);
    assert!(refused.to_lowercase().contains("refused"), "{refused}");
    let began = Instant::now();
    let refused = on(&store, &lock(&["job", "--wait", "200ms"], "echo never")).failed(69);
    assert!(refused.to_lowercase().contains("refused") && !refused.contains("may not be released"), "{refused}");
    assert!(began.elapsed() < Duration::from_secs(3), "no acquire was sent that would have to be undone");
    on(&store, &lock(&["job"], "echo never")).failed(69);

    let waiter = start(&store, &lock(&["job", "--wait", "60"], "echo mine"));
    std::thread::sleep(Duration::from_millis(500));
    redis.restart().unwrap();
    let ended = finish(waiter);
    assert!(!ended.stderr.contains("WARN"), "it is reported once: {ended:?}");
    assert_eq!(ended.ok(), "mine\n");
}

#[test]
fn wait_without_a_unit_is_in_seconds() {
    let redis = redis();
    let store = &redis.url();
    let holder = start_holding(store, &redis, &["job"], "read line; exit 0");
    let began = Instant::now();
    on(store, &lock(&["job", "-w", "0.3"], "echo never")).failed(75);
    assert!(began.elapsed() >= Duration::from_millis(300));
    finish(holder).ok();
}

#[test]
fn holder_is_named_when_the_wait_is_over_unless_quiet() {
    let redis = redis();
    let store = &redis.url();
    let holder = start_holding(store, &redis, &["job", "--holder", "web-1"], "read line; exit 0");
    let busy = on(store, &lock(&["job", "--no-wait"], "echo never")).failed(75);
    assert!(busy.contains("held by web-1 ["), "{busy}");
    assert_eq!(on(store, &lock(&["job", "--no-wait", "-E", "0"], "echo never")).ok(), "");
    assert_eq!(on(store, &lock(&["job", "-w", "100ms", "-E", "0"], "echo never")).ok(), "");
    finish(holder).ok();
}

#[test]
fn lock_that_the_command_already_runs_under_is_refused() {
    let redis = redis();
    let inner = "\"$0\" lock job -- echo never";
    let nested = |outer: &[&str], inner: &str| {
        let mut command = bellwether(&[&["lock"], outer, &["--", "sh", "-c", inner]].concat());
        command.arg(PROGRAM).env("BELLWETHER_STORE", redis.url());
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let (status, printed, complaint) = nested(&["job"], inner);
    assert_eq!((status, printed.as_str()), (Some(75), ""), "{complaint}");
    assert!(complaint.contains("runs under the lock \"job\" already"), "{complaint}");
    // With --conflict-exit-code 0 it is a failure too.
    let (status, _, complaint) = nested(&["job"], "\"$0\" lock job --no-wait -E 0 -- echo never");
    assert!(status == Some(75) && complaint.contains("runs under"), "{complaint}");
    // Another lock is allowed, and so are the same name with another prefix, and a lock that can be shared.
    assert_eq!(nested(&["job"], "\"$0\" lock other -- echo mine").1, "mine\n");
    assert_eq!(nested(&["job"], "\"$0\" --prefix a: lock job -- echo mine").1, "mine\n");
    assert_eq!(nested(&["job", "--shared"], "\"$0\" lock job --shared -- echo ours").1, "ours\n");
    assert_eq!(nested(&["job", "--shared"], inner).0, Some(75));
    assert_eq!(nested(&["job", "--permits", "2"], "\"$0\" lock job --permits 2 -- echo ours").1, "ours\n");
    assert_eq!(nested(&["job", "--permits", "1"], "\"$0\" lock job --permits 1 -- echo never").0, Some(75));
    // Another type of lock with the same name would wait for ever too.
    assert_eq!(nested(&["job", "--permits", "2"], inner).0, Some(75));
    assert_eq!(nested(&["job"], "\"$0\" lock job --permits 2 -- echo never").0, Some(75));
}

#[test]
fn lock_can_be_taken_by_a_program_that_outlived_it() {
    let redis = redis();
    let mut left = None;
    on(&redis.url(), &lock(&["job"], "env | grep ^BELLWETHER_HELD= > /dev/null && echo $BELLWETHER_HELD"))
        .ok()
        .trim()
        .clone_into(left.get_or_insert_default());
    let mut late = bellwether(&lock(&["job"], "echo mine"));
    late.env("BELLWETHER_STORE", redis.url()).env("BELLWETHER_HELD", left.unwrap());
    assert_eq!(finish(late.stdout(Stdio::piped()).spawn().unwrap()).ok(), "mine\n");
}

#[test]
fn at_least_runs_a_short_job_once() {
    let redis = redis();
    let store = &redis.url();
    let job = lock(&["job", "-n", "-E", "0", "--at-least", "1m"], "echo ran");
    assert_eq!(on(store, &job).ok(), "ran\n");
    let left = redis.command::<i64>(&["PTTL", "job"]).unwrap();
    assert!((30_000..=60_000).contains(&left), "{left} ms are left");
    assert_eq!(on(store, &job).ok(), "");
    // A longer lease does not keep the lock for longer.
    assert_eq!(on(store, &lock(&["brief", "--lease", "10m", "--at-least", "1m"], "exit 3")).status, 3);
    assert!((1..=60_000).contains(&redis.command::<i64>(&["PTTL", "brief"]).unwrap()));
    // The lock is released if the command ran for long enough, or could not be started.
    on(store, &lock(&["other", "--at-least", "1ms"], "sleep 0.1")).ok();
    on(store, &["lock", "other", "--at-least", "1m", "--", "/no/such/program"]).failed(127);
    assert!(!has(&redis, "other"));
}

#[test]
fn at_least_reports_a_store_that_refuses_the_longer_lease() {
    let redis = redis();
    let holder = start_holding(&redis.url(), &redis, &["job", "--at-least", "10m"], "read line; exit 0");
    redis.command::<()>(&["ACL", "SETUSER", "default", "-evalsha"]).unwrap();
    let complaint = finish(holder).failed(69);
    assert!(complaint.contains("may not be kept for 10m") && complaint.contains("evalsha"), "{complaint}");
}
