//! `run`, with guests small enough to be written by hand.

use std::io::Read;
use std::time::{Duration, Instant};

use crate::shared::component;
use crate::support::{Ended, bellwether, feed, finish, run};

/// A WASI 0.2 command whose `run` is this core code. 0 is success, 1 is failure.
pub(crate) fn guest(code: &str) -> tempfile::NamedTempFile {
    let text = format!(
        r#"(component
            (core module $m (func $deep (result i32) {code}) (func (export "run") (result i32) call $deep))
            (core instance $i (instantiate $m))
            (func $run (result (result)) (canon lift (core func $i "run")))
            (instance $exports (export "run" (func $run)))
            (export "wasi:cli/run@0.2.0" (instance $exports)))"#
    );
    compiled(&text)
}

pub(crate) fn compiled(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::Builder::new().prefix("guest-").suffix(".wasm").tempfile().unwrap();
    std::io::Write::write_all(&mut file, &wat::parse_str(text).unwrap()).unwrap();
    file
}

fn run_guest(code: &str, args: &[&str]) -> Ended {
    let guest = guest(code);
    run(&[&["run", guest.path().to_str().unwrap()], args].concat())
}

#[test]
fn exit_status_is_that_of_the_guest() {
    assert_eq!(run_guest("i32.const 0", &[]).ok(), "");
    assert_eq!(run_guest("i32.const 1", &["--", "some", "--arguments"]).failed(1), "");
}

#[test]
fn start_that_fails_has_the_status_of_a_run_that_fails() {
    let starting_with = |code: &str| format!("i32.const 0) (start $start) (func $start {code}");
    assert!(run_guest(&starting_with("unreachable"), &[]).failed(126).contains("could not be started"));
    run_guest("i32.const 0) (memory 10000", &[]).failed(134);
    run_guest(&starting_with("(loop br 0)"), &["--timeout", "200ms"]).failed(124);
}

#[test]
fn trap_is_reported_with_guest_and_backtrace() {
    let complaint = run_guest("unreachable", &[]).failed(134);
    assert!(complaint.starts_with("bellwether: the guest \""), "{complaint}");
    assert!(complaint.contains("unreachable") && complaint.contains("deep"), "{complaint}");
}

#[test]
fn panic_message_is_printed_once() {
    let complaint = run(&["run", component("test-hostile").to_str().unwrap(), "panic"]).failed(134);
    assert!(complaint.contains("\non request\n") && complaint.matches("on request").count() == 1, "{complaint}");
}

#[test]
fn quota_ends_a_configured_guest_and_names_its_tenant() {
    let (guest, config) = (guest("(loop br 0) i32.const 0"), tempfile::NamedTempFile::new().unwrap());
    let file = guest.path().to_str().unwrap();
    std::fs::write(&config, format!("version = 1\n[guests.shop]\ncomponent = {file:?}\nquotas.processor_time = '20ms/d'"))
        .unwrap();
    let complaint = run(&["run", "shop", "--config", config.path().to_str().unwrap()]).failed(73);
    assert!(complaint.contains("the tenant \"shop\"") && complaint.contains("`processor_time`"), "{complaint}");
}

#[test]
fn error_of_a_guest_that_fails_without_a_word_is_printed() {
    let guest = component("test-hostile");
    let silent = run(&["run", guest.to_str().unwrap(), "fail"]);
    assert_eq!(silent.status, 1);
    assert!(
        silent.stderr.contains("a guest failed. The last error that it got from a lock or cache is: invalid: "),
        "{silent:?}"
    );
    let talking = run(&["run", guest.to_str().unwrap(), "fail", "no", "name"]);
    assert_eq!((talking.status, talking.stderr.as_str()), (1, "no\nname\n"));
}

#[test]
fn guest_is_ended_at_its_timeout() {
    let began = Instant::now();
    let complaint = run_guest("(loop br 0) i32.const 0", &["--timeout", "200ms"]).failed(124);
    assert!(complaint.contains("200ms"), "{complaint}");
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[test]
fn repeated_runs_are_timed_and_stop_at_the_first_failure() {
    let twice = run_guest("i32.const 0", &["--repeat", "2"]);
    assert_eq!((twice.status, twice.stderr.lines().count()), (0, 2), "{twice:?}");
    assert!(twice.stderr.contains("run 2 of 2 took"), "{twice:?}");
    let failing = run_guest("i32.const 1", &["--repeat", "3"]);
    assert_eq!((failing.status, failing.stderr.lines().count()), (1, 1), "{failing:?}");
}

/// A WASI 0.2 command that succeeds if its standard input is `x`.
const READER: &str = r#"(component
    (import "wasi:io/error@0.2.0" (instance $error (export "error" (type (sub resource)))))
    (alias export $error "error" (type $error-type))
    (import "wasi:io/streams@0.2.0" (instance $streams
        (export "input-stream" (type $input (sub resource)))
        (alias outer 1 $error-type (type $outer))
        (export "error" (type $error (eq $outer)))
        (type $variant (variant (case "last-operation-failed" (own $error)) (case "closed")))
        (export "stream-error" (type $stream-error (eq $variant)))
        (export "[method]input-stream.blocking-read" (func
            (param "self" (borrow $input)) (param "len" u64) (result (result (list u8) (error $stream-error)))))))
    (alias export $streams "input-stream" (type $input-type))
    (import "wasi:cli/stdin@0.2.0" (instance $stdin
        (alias outer 1 $input-type (type $outer))
        (export "input-stream" (type $input (eq $outer)))
        (export "get-stdin" (func (result (own $input))))))
    (core module $libc
        (memory (export "memory") 1)
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024))
    (core instance $libc (instantiate $libc))
    (core func $get (canon lower (func $stdin "get-stdin")))
    (core func $read (canon lower (func $streams "[method]input-stream.blocking-read")
        (memory (core memory $libc "memory")) (realloc (core func $libc "realloc"))))
    (core module $m
        (import "libc" "memory" (memory 1))
        (import "host" "get" (func $get (result i32)))
        (import "host" "read" (func $read (param i32 i64 i32)))
        (func (export "run") (result i32)
            (call $read (call $get) (i64.const 1) (i32.const 0))
            ;; The result is ok, of one byte, and that is `x`.
            (i32.or (i32.load8_u (i32.const 0))
                (i32.or (i32.ne (i32.load (i32.const 8)) (i32.const 1))
                    (i32.ne (i32.load8_u (i32.load (i32.const 4))) (i32.const 120))))))
    (core instance $i (instantiate $m
        (with "libc" (instance $libc))
        (with "host" (instance (export "get" (func $get)) (export "read" (func $read))))))
    (func $run (result (result)) (canon lift (core func $i "run")))
    (instance $exports (export "run" (func $run)))
    (export "wasi:cli/run@0.2.0" (instance $exports)))"#;

#[test]
fn repeated_runs_each_get_all_of_standard_input() {
    let guest = compiled(READER);
    let guest = guest.path().to_str().unwrap();
    for (args, input, status) in
        [(&["run", guest] as &[&str], b"x", 0), (&["run", guest], b"y", 1), (&["run", guest, "--repeat", "3"], b"x", 0)]
    {
        let ended = feed("memory:", args, input);
        assert_eq!(ended.status.code(), Some(status), "{args:?}: {ended:?}");
    }
}

/// A WASI 0.2 command that writes `x` to its standard output, and never ends.
const WRITER: &str = r#"(component
    (import "wasi:io/error@0.2.0" (instance $error (export "error" (type (sub resource)))))
    (alias export $error "error" (type $error-type))
    (import "wasi:io/streams@0.2.0" (instance $streams
        (export "output-stream" (type $output (sub resource)))
        (alias outer 1 $error-type (type $outer))
        (export "error" (type $error (eq $outer)))
        (type $variant (variant (case "last-operation-failed" (own $error)) (case "closed")))
        (export "stream-error" (type $stream-error (eq $variant)))
        (export "[method]output-stream.blocking-write-and-flush" (func
            (param "self" (borrow $output)) (param "contents" (list u8)) (result (result (error $stream-error)))))))
    (alias export $streams "output-stream" (type $output-type))
    (import "wasi:cli/stdout@0.2.0" (instance $stdout
        (alias outer 1 $output-type (type $outer))
        (export "output-stream" (type $output (eq $outer)))
        (export "get-stdout" (func (result (own $output))))))
    (core module $libc (memory (export "memory") 1))
    (core instance $libc (instantiate $libc))
    (core func $get (canon lower (func $stdout "get-stdout")))
    (core func $write (canon lower (func $streams "[method]output-stream.blocking-write-and-flush")
        (memory (core memory $libc "memory"))))
    (core module $m
        (import "libc" "memory" (memory 1))
        (import "host" "get" (func $get (result i32)))
        (import "host" "write" (func $write (param i32 i32 i32 i32)))
        (data (i32.const 0) "x")
        (func (export "run") (result i32)
            (call $write (call $get) (i32.const 0) (i32.const 1) (i32.const 16))
            (loop br 0)
            unreachable))
    (core instance $i (instantiate $m
        (with "libc" (instance $libc))
        (with "host" (instance (export "get" (func $get)) (export "write" (func $write))))))
    (func $run (result (result)) (canon lift (core func $i "run")))
    (instance $exports (export "run" (func $run)))
    (export "wasi:cli/run@0.2.0" (instance $exports)))"#;

#[test]
fn signal_ends_the_guest_and_the_program() {
    let guest = compiled(WRITER);
    let mut child = bellwether(&["run", guest.path().to_str().unwrap()]).spawn().unwrap();
    let mut written = [0];
    child.stdout.as_mut().unwrap().read_exact(&mut written).unwrap();
    assert_eq!(&written, b"x", "it runs");
    let sent = std::process::Command::new("kill").arg(child.id().to_string()).status().unwrap();
    assert!(sent.success());
    assert_eq!(finish(child).status, 128 + 15);
}

#[test]
fn guest_with_closed_output_pipe_is_ended_silently() {
    let guest = compiled(WRITER);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let child = bellwether(&["run", guest.path().to_str().unwrap()]).stdout(writer).spawn().unwrap();
    // The status after SIGPIPE.
    let ended = finish(child);
    assert_eq!((ended.status, ended.stderr.as_str()), (128 + 13, ""));
}

#[test]
fn configured_guest_is_run_by_its_name() {
    let (guest, directory) = (guest("i32.const 0"), tempfile::tempdir().unwrap());
    let config = directory.path().join("bellwether.toml");
    let run_with = |name: &str, settings: &str| {
        let table = format!("[guests.reports]\ncomponent = {:?}\n{settings}", guest.path().to_str().unwrap());
        std::fs::write(&config, format!("version = 1\n{table}\n")).unwrap();
        run(&["run", name, "--config", config.to_str().unwrap()])
    };
    assert_eq!(run_with("reports", "").ok(), "");
    let complaint = run_with("reports", &format!("sha256 = \"{}\"", "0".repeat(64))).failed(126);
    assert!(complaint.contains("has the sha256 ") && complaint.contains("\"reports\""), "{complaint}");
    assert!(run_with("report", "").failed(127).contains("did you mean the guest \"reports\" in "));
    assert!(run_with("reports", "deadline = 1").failed(78).contains("line 4"));
}

#[test]
fn guest_ends_at_its_configured_processor_time() {
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, "version = 1\n[guest]\nprocessor_time = '50ms'").unwrap();
    let complaint = run_guest("(loop br 0) i32.const 0", &["--config", config.path().to_str().unwrap()]).failed(124);
    assert!(complaint.contains("`processor_time`"), "{complaint}");
}

#[test]
fn allowed_host_needs_a_port() {
    assert_eq!(run_guest("i32.const 0", &["--allow", "api.example.com:443", "--allow", "10.0.0.7:*"]).ok(), "");
    assert!(run_guest("i32.const 0", &["--allow", "api.example.com"]).failed(2).contains("write HOST:443"));
}

#[test]
fn missing_directory_or_variable_for_the_guest_is_refused() {
    assert!(run_guest("i32.const 0", &["--dir", "/no/such/directory"]).failed(66).contains("/no/such/directory"));
    assert!(run_guest("i32.const 0", &["--env", "NO_SUCH_VARIABLE"]).failed(2).contains("NO_SUCH_VARIABLE"));
}
