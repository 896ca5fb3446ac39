//! Signals that `lock` and its command receive, and signals that were ignored at their start.

use std::io::Read;
use std::process::{Child, Command, Stdio};

use crate::lock::{begun, lock, signal, start_holding};
use crate::support::{PROGRAM, finish, has, on, redis, start, until};

#[test]
fn ignored_signals_stay_ignored_by_program_and_command() {
    let redis = redis();
    // As nohup does.
    let script = "trap '' HUP; exec \"$0\" lock job -- sh -c 'kill -HUP $$; echo ready; read line; echo done'";
    let mut holder = Command::new("sh")
        .args(["-c", script])
        .arg(PROGRAM)
        .env("BELLWETHER_STORE", redis.url())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut printed = begun(&mut holder);
    signal(&holder, "HUP");
    drop(holder.stdin.take());
    let mut rest = String::new();
    printed.read_to_string(&mut rest).unwrap();
    assert_eq!((finish(holder).ok().as_str(), rest.as_str()), ("", "done\n"));
}

/// Sandboxes start programs this way. The system then reports their session and their process group as 0.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has PID namespaces")]
fn background_job_runs_in_a_pid_namespace_without_its_session_leader() {
    use std::io::Write as _;

    let in_namespace = |rights: &[&str]| {
        let mut unshare = Command::new("unshare");
        unshare.args(rights).args(["--pid", "--fork", "sh", "-c"]).stdout(Stdio::piped()).stderr(Stdio::piped());
        unshare
    };
    let is_allowed = |rights: &&[&str]| in_namespace(rights).arg("true").output().is_ok_and(|ended| ended.status.success());
    let Some(rights) = [&[][..], &["--map-root-user"]].into_iter().find(is_allowed) else {
        // The harness would capture `eprint!`.
        std::io::stderr().write_all(b"\nnote: a test is left out, because `unshare --pid` is refused here\n").unwrap();
        return;
    };
    let redis = redis();
    // The shell starts a background job with SIGINT ignored, which only the leader of a session may undo.
    let script = "\"$0\" lock job -- sh -c 'kill -INT $$; echo done' & wait $!";
    let job = in_namespace(rights).args([script, PROGRAM]).env("BELLWETHER_STORE", redis.url()).spawn().unwrap();
    assert_eq!(finish(job).ok(), "done\n");
}

/// The id of each process, with one column of `ps`.
fn processes(column: &str) -> Vec<(String, String)> {
    let listed = Command::new("ps").args(["-A", "-o", "pid=", "-o", &format!("{column}=")]).output().unwrap();
    assert!(listed.status.success(), "{listed:?}");
    let lines = String::from_utf8(listed.stdout).unwrap();
    lines.lines().filter_map(|line| line.trim().split_once(' ')).map(|(id, it)| (id.to_owned(), it.trim().to_owned())).collect()
}

/// The child processes of a process.
pub(crate) fn children(of: u32) -> Vec<String> {
    processes("ppid").into_iter().filter(|(_, parent)| parent.parse() == Ok(of)).map(|(id, _)| id).collect()
}

#[test]
fn signal_that_is_sent_to_all_reaches_the_command_once() {
    let redis = redis();
    // The command runs on for a while after the signal, like one that ends in good order.
    let script = "trap 'echo told' TERM; echo ready; for n in $(seq 20); do sleep 0.1 & wait $!; done";
    let mut holder = start_holding(&redis.url(), &redis, &["job"], script);
    let mut printed = begun(&mut holder);
    until("the witness and the guardian are there", || children(holder.id()).len() == 3);
    // systemd signals all processes in a control group.
    let all = [vec![holder.id().to_string()], children(holder.id())].concat();
    assert!(Command::new("kill").args(&all).status().unwrap().success());
    let mut told = String::new();
    printed.read_to_string(&mut told).unwrap();
    assert_eq!((finish(holder).status, told.as_str()), (0, "told\n"));

    // The second time, only the program gets the signal.
    let mut holder = start_holding(&redis.url(), &redis, &["job"], script);
    let mut printed = begun(&mut holder);
    signal(&holder, "TERM");
    told.clear();
    printed.read_to_string(&mut told).unwrap();
    assert_eq!((finish(holder).status, told.as_str()), (0, "told\n"));
}

#[test]
fn signal_to_each_process_of_the_program_reaches_the_command_once() {
    let redis = redis();
    let script = "trap 'echo told' TERM; echo ready; for n in $(seq 30); do sleep 0.1 & wait $!; done";
    for options in [&["job"][..], &["job", "--", PROGRAM, "lock", "inner"]] {
        let mut holder = start_holding(&redis.url(), &redis, options, script);
        let printed = begun(&mut holder);
        // As `killall` chooses them, but only within this job.
        let (children, mut chosen) = (children(holder.id()), processes("args"));
        chosen.retain(|(id, line)| children.contains(id) && (line.starts_with(PROGRAM) || line.starts_with("/proc/self/exe")));
        assert!(
            Command::new("kill").args(chosen.iter().map(|(id, _)| id)).arg(holder.id().to_string()).status().unwrap().success()
        );
        assert_eq!((std::io::read_to_string(printed).unwrap().as_str(), finish(holder).status), ("told\n", 0), "{options:?}");
    }
}

#[test]
fn signal_to_all_does_not_hide_another_signal_to_the_program() {
    let redis = redis();
    let script = "trap 'echo told; exit' TERM; trap : USR1; echo ready; for n in $(seq 150); do sleep 0.1 & wait $!; done";
    let mut holder = start_holding(&redis.url(), &redis, &["job"], script);
    let printed = begun(&mut holder);
    let both = format!("kill -TERM {0}; kill -USR1 {0} {1}", holder.id(), children(holder.id()).join(" "));
    assert!(Command::new("sh").args(["-c", &both]).status().unwrap().success());
    assert_eq!(std::io::read_to_string(printed).unwrap(), "told\n");
    finish(holder);
}

/// Starts a command whose second process notes SIGTERM and works on. After `disturb`, it has to end before the next holder starts.
/// Returns the holder, and whether its command got SIGTERM.
fn assert_ends_within_the_lease(disturb: impl FnOnce(&Child)) -> (Child, bool) {
    let (redis, log) = (redis(), tempfile::NamedTempFile::new().unwrap());
    let file = log.path().display();
    let work = format!("for n in $(seq 1500); do echo first >>{file}; sleep 0.02; done");
    let script = format!("(trap 'echo asked >>{file}' TERM; echo ready; {work}) & wait");
    let mut holder = start_holding(&redis.url(), &redis, &["job", "--lease", "6s"], &script);
    let printed = begun(&mut holder);
    disturb(&holder);
    on(&redis.url(), &lock(&["job"], &format!("echo next >>{file}"))).ok();
    let is_stopped = has_state(holder.id(), 'T');
    if is_stopped {
        // It has the output open too.
        signal(&holder, "CONT");
    }
    // The output ends when no process has it open any longer.
    std::io::read_to_string(printed).unwrap();
    let log = std::fs::read_to_string(&log).unwrap();
    assert!(log.ends_with("next\n"), "{log}");
    (holder, log.contains("asked\nfirst\n"))
}

fn kill(targets: &[String]) {
    assert!(Command::new("kill").args(["-s", "KILL", "--"]).args(targets).status().unwrap().success());
}

#[test]
fn killed_program_ends_the_processes_of_its_command_and_leaves_none() {
    let mut left = Vec::new();
    let (mut holder, was_asked) = assert_ends_within_the_lease(|holder| {
        left = children(holder.id());
        // The whole process group, as `timeout -s KILL` does.
        kill(&[format!("-{}", holder.id())]);
    });
    holder.wait().unwrap();
    assert!(was_asked);
    until("all have ended", || processes("state").iter().all(|(id, state)| !left.contains(id) || state.starts_with('Z')));
}

#[test]
fn killed_guardian_is_replaced() {
    let (mut holder, _) = assert_ends_within_the_lease(|holder| {
        let guardian = || {
            let children = children(holder.id());
            processes("args").into_iter().find(|(id, line)| children.contains(id) && line.starts_with("guardian")).map(|it| it.0)
        };
        let first = guardian().unwrap();
        kill(std::slice::from_ref(&first));
        until("there is another one", || guardian().is_some_and(|id| id != first));
        signal(holder, "KILL");
    });
    holder.wait().unwrap();
}

#[test]
fn stopped_program_does_not_let_its_command_outlive_the_lease() {
    let (holder, _) = assert_ends_within_the_lease(|holder| signal(holder, "STOP"));
    assert!(finish(holder).failed(79).contains("was lost while the command ran"));
}

#[test]
fn program_that_is_killed_as_its_command_starts_ends_that() {
    let redis = redis();
    let holder = start(&redis.url(), &lock(&["job"], "kill -KILL $PPID; sleep 20; echo survived"));
    assert!(holder.wait_with_output().unwrap().stdout.is_empty());
}

#[test]
fn command_that_has_ended_keeps_the_processes_that_it_left() {
    let redis = redis();
    assert_eq!(on(&redis.url(), &lock(&["job", "--grace", "0s"], "(sleep 1; echo daemon) &")).ok(), "daemon\n");
}

fn has_state(id: impl std::fmt::Display, state: char) -> bool {
    let id = id.to_string();
    processes("state").iter().any(|(listed, letters)| *listed == id && letters.starts_with(state))
}

/// A command whose work is done by a second process, which ignores all the signals that it can.
const STUBBORN: &str = "(trap '' TSTP TTIN TTOU TERM; echo ready; read line; echo worked); true";

/// Stops a holder of [`STUBBORN`], and continues it after `meanwhile`. Returns its status and the rest of its output.
fn suspended(mut holder: Child, by: &str, meanwhile: impl FnOnce()) -> (i32, String) {
    let printed = begun(&mut holder);
    let worker = children(holder.id()).iter().flat_map(|id| children(id.parse().unwrap())).next().unwrap();
    signal(&holder, by);
    until("both have stopped", || has_state(holder.id(), 'T') && has_state(&worker, 'T'));
    drop(holder.stdin.take());
    meanwhile();
    signal(&holder, "CONT");
    (finish(holder).status, std::io::read_to_string(printed).unwrap())
}

#[test]
fn stop_signals_stop_the_whole_command_until_the_program_continues() {
    let redis = redis();
    for by in ["TSTP", "TTIN", "TTOU"] {
        let holder = start_holding(&redis.url(), &redis, &["job"], STUBBORN);
        assert_eq!(suspended(holder, by, || ()), (0, "worked\n".to_owned()), "{by}");
    }
}

#[test]
fn stopped_command_goes_on_if_only_the_grace_is_left_of_its_lease() {
    let redis = redis();
    let holder = start_holding(&redis.url(), &redis, &["job", "--lease", "9s"], STUBBORN);
    let pause = || until("the grace has begun", || redis.command::<i64>(&["PTTL", "job"]).unwrap() < 3_300);
    assert_eq!(suspended(holder, "TSTP", pause), (0, "worked\n".to_owned()));
}

#[test]
fn stopped_command_does_not_work_on_after_a_loss() {
    let redis = redis();
    let holder = start_holding(&redis.url(), &redis, &["job", "--lease", "2s"], STUBBORN);
    assert_eq!(suspended(holder, "TSTP", || until("the lease has ended", || !has(&redis, "job"))), (79, String::new()));
    let holder = start_holding(&redis.url(), &redis, &["job"], STUBBORN);
    assert_eq!(suspended(holder, "TSTP", || assert_eq!(redis.command::<u64>(&["DEL", "job"]).unwrap(), 1)), (79, String::new()));
}

#[test]
fn command_that_ignores_a_stop_signal_keeps_its_lock() {
    let redis = redis();
    let mut holder = start_holding(&redis.url(), &redis, &["job", "--lease", "2s"], "trap '' TSTP; echo ready; sleep 3");
    let _printed = begun(&mut holder);
    signal(&holder, "TSTP");
    until("the program has ended", || has_state(holder.id(), 'Z'));
    finish(holder).ok();
}

#[test]
fn command_that_ended_after_its_lease_is_no_success() {
    let redis = redis();
    let mut holder = start_holding(&redis.url(), &redis, &["job", "--lease", "2s"], "echo ready; read line; true");
    let _printed = begun(&mut holder);
    signal(&holder, "STOP");
    until("the lease has ended", || !has(&redis, "job"));
    drop(holder.stdin.take());
    until("the command has ended", || children(holder.id()).iter().any(|id| has_state(id, 'Z')));
    // The release cannot find out either.
    drop(redis);
    signal(&holder, "CONT");
    assert!(finish(holder).failed(79).contains("was lost while the command ran"));
}
