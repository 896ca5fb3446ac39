//! What `call` and `run` say about a guest that is stopped or refused, and `--profile`.

use std::fs;

use serde_json::Value;
use tempfile::{NamedTempFile, tempdir};

use crate::call::built;
use crate::run::guest;
use crate::support::{Ended, bellwether, finish, has, on, redis, run, start, until};

pub(crate) fn config(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, format!("version = 1\n{text}")).unwrap();
    file
}

fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().unwrap()
}

fn plugin(store: &str, args: &[&str]) -> Ended {
    on(store, &[&["call", &built("test-plugin"), "--import", "price=1", "--timeout", "3s"], args].concat())
}

#[track_caller]
fn assert_says(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
}

#[test]
fn deadline_shows_where_a_plugin_computed_and_no_wait_that_has_ended() {
    let said = plugin("memory:", &[r#"misbehave("hold a; loop")"#]).failed(124);
    assert_says(&said, &["did not end within 3s", "the guest was computing\n", "misbehave"]);
    assert!(!said.contains("waiting"), "{said}");
}

#[test]
fn error_names_a_lock_that_the_plugin_holds_itself() {
    let redis = redis();
    let said = plugin(&redis.url(), &[r#"misbehave("hold stock; wait stock")"#]).failed(134);
    assert_says(&said, &["stock", "would wait for itself", "test_plugin::acquire"]);
    assert!(!has(&redis, "stock"));
}

#[test]
fn deadline_names_the_lock_of_another_holder_once_for_all_callers() {
    let redis = redis();
    on(&redis.url(), &["acquire", "stock", "--lease", "1h"]).ok();
    let said = plugin(&redis.url(), &[r#"misbehave("wait stock")"#, "--parallel", "3"]).failed(124);
    assert_eq!(said.matches("waiting for the lock \"stock\"\n").count(), 1, "{said}");
}

#[test]
fn deadline_names_the_entry_that_a_plugin_waited_for() {
    let said = plugin("memory:", &[r#"misbehave("claim apple; claim apple")"#]).failed(124);
    assert_says(&said, &["waiting for an entry of the cache \"totals\": \"apple\"", "misbehave"]);
}

#[test]
fn deadline_names_the_upstream_that_a_guest_waited_for() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let upstream = silent.local_addr().unwrap().to_string();
    let said = |commands: &str| {
        on("memory:", &["run", &built("test-any-kind"), "--allow", &upstream, "--timeout", "3s", "--", commands]).failed(124)
    };
    assert_says(&said(&format!("fetch {upstream}")), &[&format!("an open request to {upstream}"), "did not end within 3s"]);
    assert!(!said("sleep").contains("open request"));
}

#[test]
fn deadline_tells_a_sleep_from_a_loop() {
    assert_says(&plugin("memory:", &[r#"misbehave("sleep")"#]).failed(124), &["waiting for the host", "::sleep"]);
}

#[test]
fn deadline_during_a_collection_says_that_the_guest_was_computing() {
    // The live objects nearly fill half of the heap, so the guest does little else than collect.
    let text = r#"(component
        (core module $m (type $node (struct (field anyref) (field i64)))
            (func (export "run") (local $n i32) (local $list anyref)
                (loop (local.set $list (struct.new $node (local.get $list) (i64.const 0)))
                    (br_if 0 (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 131000))))
                (loop (drop (struct.new $node (local.get $list) (i64.const 0))) (br 0))))
        (core instance $i (instantiate $m))
        (func (export "run") (canon lift (core func $i "run"))))"#;
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, wat::parse_str(text).unwrap()).unwrap();
    let said = on("memory:", &["call", path(&file), "run()", "--timeout", "3s"]).failed(124);
    assert_says(&said, &["the guest was computing"]);
}

#[test]
fn signal_shows_where_a_plugin_without_a_deadline_was() {
    let redis = redis();
    let process = start(&redis.url(), &["call", &built("test-plugin"), r#"misbehave("hold a; loop")"#]);
    until("the plugin runs", || has(&redis, "a"));
    rustix::process::kill_process(rustix::process::Pid::from_child(&process), rustix::process::Signal::INT).unwrap();
    assert_says(&finish(process).failed(130), &["the guest was ", "misbehave"]);
}

#[test]
fn run_explains_the_deadline_of_an_asynchronous_guest_on_request() {
    let hostile = |args: &[&str]| run(&[&["run", &built("test-hostile"), "--timeout", "3s"], args].concat()).stderr;
    assert_says(&hostile(&["loop"]), &["--explain shows"]);
    assert_says(&hostile(&["--explain", "loop"]), &["the guest was computing", "computing::endless"]);
    assert_says(&hostile(&["--explain", "wait"]), &["waiting for the lock \"own\", which it holds itself", "ends::wait"]);
}

#[test]
fn refusal_names_its_setting_and_its_place() {
    let (tickets, sell) = (built("example-tickets"), r#"sell("Hamlet")"#);
    let named = format!("[guests.shop]\ncomponent = {tickets:?}\ncaches = ['*']");
    let cases = [
        (&*tickets, "", "the cache \"prices\" was refused: to allow it, add it to `caches` under [guest] "),
        ("shop", &named, "the lock \"Hamlet\" was refused: to allow it, add it to `locks` under [guests.shop] "),
        ("a.b", &named.replace("guests.shop", "guests.'a.b'"), "under [guests.\"a.b\"] "),
    ];
    for (guest, text, note) in cases {
        let ended = run(&["call", guest, sell, sell, "--config", path(&config(text))]);
        assert!(ended.status == 1 && ended.stdout.contains("not granted"), "{ended:?}");
        assert_eq!(ended.stderr.matches(note).count(), 1, "{ended:?}");
        assert_says(&ended.stderr, &["example_tickets::sell"]);
    }
    // An epoch ends in some of these calls while the host passes the error.
    let said = run(&["call", &tickets, sell, "--parallel", "500", "--config", path(&config(""))]).stderr;
    assert_eq!(said.matches("was refused").count(), 1, "{said}");
    let short = config("[guest]\nlocks = ['*']\nmax_lease = '1s'");
    assert_says(&plugin("memory:", &[r#"misbehave("hold a")"#, "--config", path(&short)]).stderr, &["raise `max_lease`"]);
}

#[test]
fn refused_memory_names_its_setting_unless_the_program_copes() {
    let ending =
        |status| run(&["run", path(&guest(&format!("(drop (memory.grow (i32.const 60000))) i32.const {status}) (memory 1")))]);
    assert_says(&ending(1).failed(1), &["raise `memory` under [guest]"]);
    ending(0).ok();
}

#[test]
fn call_shows_the_source_lines_of_a_debug_build_unless_the_variable_says_no() {
    let folder = tempdir().unwrap();
    let (source, component) = (folder.path().join("shop.wat"), folder.path().join("shop.wasm"));
    let text = r#"(component (core module $m (func (export "fail")
        unreachable))
        (core instance $i (instantiate $m)) (func (export "fail") (canon lift (core func $i "fail"))))"#;
    fs::write(&source, text).unwrap();
    fs::write(&component, wat::Parser::new().generate_dwarf(wat::GenerateDwarf::Lines).parse_file(&source).unwrap()).unwrap();
    let mut call = bellwether(&["call", component.to_str().unwrap(), "fail()"]);
    let said = Ended::of(call.env_remove("WASMTIME_BACKTRACE_DETAILS").output().unwrap()).failed(134);
    assert_says(&said, &[&format!("own source: {}:2:", source.display())]);
    assert!(!Ended::of(call.env("WASMTIME_BACKTRACE_DETAILS", "0").output().unwrap()).failed(134).contains("shop.wat"));
}

#[test]
fn profile_has_the_functions_that_computed_and_replaces_an_old_one() {
    let (file, program) = (NamedTempFile::new().unwrap(), guest("(loop br 0) i32.const 0"));
    let check = |function| {
        let profile: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        let thread = &profile["threads"][0];
        assert!(thread["samples"]["length"].as_u64().unwrap() > 0);
        assert_says(&thread["stringArray"].to_string(), &[function]);
    };
    plugin("memory:", &[r#"misbehave("loop")"#, "--profile", path(&file), "--parallel", "2"]).failed(124);
    check("misbehave");
    run(&["run", path(&program), "--timeout", "2s", "--profile", path(&file)]).failed(124);
    check("deep");
}

#[test]
fn profile_with_a_wrong_path_is_refused_before_the_call() {
    let own = config("");
    assert_says(&plugin("memory:", &["calls()", "--profile", path(&own)]).failed(2), &["give --profile another file"]);
    assert_eq!(fs::read_to_string(&own).unwrap(), "version = 1\n");
    assert_says(&plugin("memory:", &["calls()", "--profile", "missing/a.json"]).failed(2), &["there is no folder missing"]);
    assert_says(&plugin("memory:", &["calls()", "--profile", "missing/"]).failed(2), &["name a file"]);
}
