//! Errors name the problem, the thing and the remedy, and have an exit status for their kind.

use std::time::{Duration, Instant};

use crate::support::{on, redis, run};

/// A store that is never contacted, for errors that are found before that.
const NOWHERE: &str = "redis://127.0.0.1:1";

#[test]
fn store_url_with_unknown_scheme_is_refused_with_known_schemes() {
    let complaint = on("mysql://localhost", &["get", "c", "k"]).failed(2);
    for scheme in ["mysql", "memory:", "redis://", "redis+sentinel://", "redis+cluster://"] {
        assert!(complaint.contains(scheme), "{scheme} in {complaint}");
    }
}

#[test]
fn store_that_cannot_be_reached_is_named_without_its_password() {
    let began = Instant::now();
    let complaint = on("redis://user:secret@127.0.0.1:1", &["get", "c", "k"]).failed(69);
    assert!(complaint.contains("127.0.0.1:1") && !complaint.contains("secret"), "{complaint}");
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[test]
fn memory_store_is_refused_by_commands_that_need_a_shared_store() {
    for args in [
        &["get", "c", "k"] as &[&str],
        &["set", "c", "k", "1"],
        &["lock", "l", "--", "true"],
        &["locks"],
        &["locks", "break", "l", "--yes"],
        &["--store", "memory:", "ttl", "c", "k"],
    ] {
        assert!(run(args).failed(2).contains("BELLWETHER_STORE"), "{args:?}");
    }
}

#[test]
fn invalid_flag_values_are_refused_with_a_hint() {
    for (args, hint) in [
        (&["set", "c", "k", "{"] as &[&str], "--text"),
        (&["set", "c", "k", "[18446744073709551616]"], "18446744073709551616"),
        (&["set", "c", "k", "1", "--content", "-18446744073709551616"], "-18446744073709551616"),
        (&["set", "c", "k", "1", "--expire", "10"], "10s"),
        (&["set", "c", "k", "1", "--expire", "-1s"], "is negative"),
        (&["set", "c", "k", "1", "--expire", "10M"], "m for minutes"),
        (&["set", "c", "k", "1", "--expire", "1,5s"], "10s"),
        (&["lock", "l", "--lease", "-1s", "--", "true"], "is negative"),
        (&["lock", "l", "--lease", "1ms", "--", "true"], "at least 2ms"),
        (&["run", "x.wasm", "--timeout", "0s"], "1ms"),
        (&["call", "x.wasm", "--timeout", "0s"], "`none` removes"),
        (&["set", "c", "k", "1", "--content", "{"], "--content"),
        (&["set", "c", "k", "1", "--cbor"], "--cbor"),
        (&["get", "c", "k", "--raw", "--cbor"], "--cbor"),
        (&["get", "c"], "KEY"),
        (&["delete", "c"], "give KEY or --pattern"),
        (&["delete", "c", "--content", "1"], "give KEY or --pattern"),
        (&["delete", "c", "--pattern", "*", "--content", "1"], "--content"),
        (&["delete", "c", "k", "--pattern", "*"], "--pattern"),
        (&["lock", "l"], "COMMAND"),
        (&["lock", "l", "--wait", "soon", "--", "true"], "10s"),
        (&["lock", "l", "--wait", "1s", "--no-wait", "--", "true"], "--no-wait"),
        (&["lock", "l", "-E", "256", "--", "true"], "256"),
        (&["lock", "l", "--quorum=0", "--", "true"], "majority"),
        (&["lock", "l", "--holder", "a b", "--", "true"], "without spaces"),
        (&["lock", "l", "--holder", "a@b", "--", "true"], "without spaces"),
        (&["locks", "break"], "NAME"),
        (&["locks", "break", "l"], "--yes"),
        (&["run", "x.wasm", "--repeat", "0"], "whole number from 1"),
        (&["completions", "cobol"], "bash"),
        (&["explode"], "explode"),
    ] {
        let complaint = on(NOWHERE, args).failed(2);
        assert!(complaint.contains(hint), "{hint:?} in {complaint}");
    }
}

#[test]
fn control_characters_are_escaped_in_messages() {
    let complaint = run(&["run", "no\x1b]0;title\x07.wasm"]).failed(127);
    assert!(complaint.contains("no\\u{1b}]0;title\\u{7}.wasm"), "{complaint}");
}

#[test]
fn missing_files_are_named() {
    for (args, status) in [
        (&["run", "/no/such.wasm"] as &[&str], 127),
        (&["get", "c", "k", "--serializer", "/no/such.wasm"], 66),
        (&["get", "c", "k", "--compressor", "/no/such.wasm"], 66),
        (&["get", "c", "k", "--identity", "/no/such.wasm"], 66),
        (&["get", "c", "k", "--config", "/no/such.toml"], 78),
    ] {
        let store = if args.contains(&"run") { "memory:" } else { NOWHERE };
        assert!(on(store, args).failed(status).contains("/no/such"), "{args:?}");
    }
}

#[test]
fn files_that_are_no_component_are_named() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("not-a-component.wasm");
    std::fs::write(&file, b"\0asm").unwrap();
    let file = file.to_str().unwrap();
    for args in [&["run", file] as &[&str], &["run", "x.wasm", "--serializer", file], &["run", "x.wasm", "--identity", file]] {
        assert!(run(args).failed(126).contains("not-a-component"), "{args:?}");
    }
}

#[test]
fn stage_of_wrong_kind_is_reported_with_its_kind() {
    let file = bellwether_tests::component("example-lz4").unwrap();
    let complaint = run(&["run", "x.wasm", "--serializer", file.to_str().unwrap()]).failed(126);
    assert!(complaint.ends_with("example_lz4.wasm exports a compressor, not a serializer\n"), "{complaint}");
}

#[test]
fn invalid_names_keys_and_times_are_refused_with_the_reason() {
    let redis = redis();
    let store = &redis.url();
    let long = "k".repeat(100_000);
    for (args, status, hint) in [
        (&["set", "c", "", "1"] as &[&str], 2, "key"),
        (&["set", "", "k", "1"], 2, "cache name"),
        (&["set", "a\nb", "k", "1"], 2, "control character"),
        (&["set", "c", &long, "1"], 73, "key"),
        (&["set", "c", "k", "1", "--expire", "0s"], 2, "expire"),
        (&["lock", "", "--", "true"], 2, "lock name"),
        (&["lock", "l", "--lease", "0s", "--", "true"], 2, "lease"),
        (&["lock", "l", "--lease", "1ms", "--", "true"], 2, "lease"),
        (&["delete", "c", "--pattern", "[a"], 2, "pattern"),
        (&["locks", "break", "", "--yes"], 2, "lock name"),
        (&["locks", "break", "cache:c:k", "--yes"], 2, "cache:"),
    ] {
        let complaint = on(store, args).failed(status);
        assert!(complaint.contains(hint), "{hint:?} in {complaint}");
    }
}

#[test]
fn entry_of_another_program_is_reported_as_corrupt() {
    let redis = redis();
    on(&redis.url(), &["set", "c", "k", "1"]).ok();
    redis.command::<()>(&["SET", "cache:c:k", "foreign"]).unwrap();
    assert!(on(&redis.url(), &["get", "c", "k"]).failed(65).contains("cache:c:k"));
}

#[test]
fn input_without_an_end_is_refused_at_its_limit() {
    let guest = crate::run::guest("i32.const 0");
    for (command, told) in [
        ("run /dev/zero", "max_size"),
        ("check /dev/zero", "max_size"),
        ("compile /dev/zero", "max_size"),
        ("serve /dev/zero", "max_size"),
        ("run $1 --serializer /dev/zero", "max_size"),
        ("inspect /dev/zero", "is not WebAssembly"),
        ("config check /dev/zero", "larger than 64 MiB"),
        ("check $1 --world /dev/zero", "larger than 64 MiB"),
        ("locks --store redis://127.0.0.1:1 --password-file /dev/zero", "larger than 64 MiB"),
        ("locks --store rediss://127.0.0.1:1?ca=/dev/zero", "larger than 64 MiB"),
        ("run $1 --repeat 2 </dev/zero", "larger than 512 MiB"),
    ] {
        // The limit protects the machine from a program that reads on.
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &format!("ulimit -d 6000000; exec \"$0\" {command}"), crate::support::PROGRAM]);
        let ended = shell.arg(guest.path()).output().unwrap();
        assert!(!ended.status.success() && String::from_utf8_lossy(&ended.stderr).contains(told), "{command}: {ended:?}");
    }
}
