//! The program under the conditions of macOS that Linux can imitate: without `/proc`, and with 256 descriptors.

use std::fs;
use std::io::{BufRead as _, BufReader, read_to_string};
use std::process::{Command, Stdio};

use bellwether_tests::without_proc;
use tempfile::tempdir;

use crate::call::built;
use crate::lock::{begun, signal};
use crate::lock_signals::children;
use crate::serve::{get, terminate};
use crate::support::{PROGRAM, bellwether, finish, has, redis, until};

/// The program under those conditions, after a wrapper such as `nohup`.
fn restricted(wrapper: &[&str], args: &[&str]) -> Option<Command> {
    use std::os::unix::process::CommandExt as _;

    let mut command = without_proc()?;
    for (name, value) in bellwether(&[]).get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command.args(wrapper).arg(PROGRAM).args(args).process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Some(command)
}

#[test]
fn call_compiles_a_plugin_and_runs_many_callers_without_proc() {
    let (redis, code) = (redis(), tempdir().unwrap());
    let args = ["call", &built("example-tickets"), r#"sell("Hamlet")"#, "--parallel", "64", "--store", &redis.url()];
    let Some(mut call) = restricted(&[], &args) else { return };
    let ended = finish(call.env("XDG_CACHE_HOME", code.path()).spawn().unwrap());
    assert!(ended.status == 0 && ended.stdout.contains("ok(40)") && ended.stdout.contains("ok(103)"), "{ended:?}");
}

#[test]
fn dev_builds_and_calls_without_proc() {
    let project = tempdir().unwrap();
    fs::write(project.path().join("build.sh"), format!("cp '{}' app.wasm", built("example-tickets"))).unwrap();
    let Some(mut dev) = restricted(&[], &["dev", "--once", r#"sell("Hamlet")"#]) else { return };
    let ended = finish(dev.current_dir(&project).spawn().unwrap());
    assert_eq!((ended.status, ended.stdout.as_str()), (0, "ok(40)\n"), "{ended:?}");
}

#[test]
fn serve_answers_more_requests_than_it_has_descriptors_without_proc() {
    let Some(mut serve) = restricted(&[], &["serve", &built("test-http-0-2"), "--listen", "127.0.0.1:0"]) else { return };
    let (output, writer) = std::io::pipe().unwrap();
    let mut server = serve.stdout(writer.try_clone().unwrap()).stderr(writer).spawn().unwrap();
    drop(serve);
    let mut lines = BufReader::new(output).lines().map(Result::unwrap);
    let address = lines.find_map(|line| Some(line.split_once("listening on http://")?.1.to_owned())).unwrap();
    std::thread::spawn(move || lines.count());
    let answered = (0..300).filter(|_| get(&address, "/unknown").starts_with("HTTP/1.1 200 OK")).count();
    terminate(&server);
    assert_eq!((answered, server.wait().unwrap().code()), (300, Some(0)));
}

#[test]
fn lock_keeps_a_hangup_ignored_and_passes_a_signal_on_without_proc() {
    let redis = redis();
    let script = "trap 'echo told; exit' TERM; kill -HUP $$; echo ready; for n in $(seq 300); do sleep 0.1 & wait $!; done";
    let Some(mut lock) = restricted(&["nohup"], &["lock", "job", "--store", &redis.url(), "--", "sh", "-c", script]) else {
        return;
    };
    let mut holder = lock.spawn().unwrap();
    let printed = begun(&mut holder);
    signal(&holder, "HUP");
    signal(&holder, "TERM");
    assert_eq!(read_to_string(printed).unwrap(), "told\n");
    finish(holder);
    assert!(!has(&redis, "job"));
}

#[test]
fn lock_does_not_repeat_a_signal_that_was_sent_to_all_without_proc() {
    let redis = redis();
    let script = "trap 'echo told' TERM; echo ready; for n in $(seq 20); do sleep 0.1 & wait $!; done";
    let Some(mut lock) = restricted(&[], &["lock", "job", "--store", &redis.url(), "--", "sh", "-c", script]) else { return };
    let mut holder = lock.spawn().unwrap();
    let printed = begun(&mut holder);
    until("the witness and the guardian are there", || children(holder.id()).len() == 3);
    assert!(Command::new("kill").args(children(holder.id())).arg(holder.id().to_string()).status().unwrap().success());
    assert_eq!((read_to_string(printed).unwrap().as_str(), finish(holder).status), ("told\n", 0));
}
