//! Shared locks, permits, and several locks at once.

use std::process::Stdio;

use crate::lock::lock;
use crate::support::{bellwether, finish, has, on, redis, until};

/// Starts a program that holds a lock until its standard input ends, and waits until the lock is held.
fn hold(store: &str, options: &[&str]) -> std::process::Child {
    let file = tempfile::NamedTempFile::new().unwrap();
    let script = format!("echo held > {}; read line; exit 0", file.path().display());
    let mut command = bellwether(&lock(options, &script));
    let child = command.env("BELLWETHER_STORE", store).stdin(Stdio::piped()).spawn().expect("the program starts");
    until("it is held", || std::fs::read_to_string(file.path()).is_ok_and(|text| !text.is_empty()));
    child
}

fn let_go(holder: std::process::Child) {
    finish(holder).ok();
}

#[test]
fn shared_and_exclusive_holders_exclude_each_other() {
    let redis = redis();
    let store = &redis.url();
    let one = hold(store, &["data", "--shared"]);
    let other = hold(store, &["data", "-s", "--no-wait"]);
    on(store, &lock(&["data", "--no-wait"], "echo never")).failed(75);
    on(store, &lock(&["data", "--exclusive", "--wait", "100ms"], "echo never")).failed(75);
    assert!(!has(&redis, "data"), "a wait without success leaves no key");

    // The waiter gets the lock when the last holder has released it.
    let store = store.clone();
    let waiter = bellwether(&lock(&["data", "--wait", "60s"], "echo alone")).env("BELLWETHER_STORE", &store).spawn().unwrap();
    let_go(one);
    let_go(other);
    assert_eq!(finish(waiter).ok(), "alone\n");

    let alone = hold(&store, &["data"]);
    on(&store, &lock(&["data", "--shared", "--no-wait"], "echo never")).failed(75);
    let waiter =
        bellwether(&lock(&["data", "--shared", "--wait", "60s"], "echo ours")).env("BELLWETHER_STORE", &store).spawn().unwrap();
    let_go(alone);
    assert_eq!(finish(waiter).ok(), "ours\n");
}

#[test]
fn permits_limit_the_number_of_holders() {
    let redis = redis();
    let store = &redis.url();
    let (one, other) = (hold(store, &["encoder", "--permits", "2"]), hold(store, &["encoder", "--permits", "2"]));
    on(store, &lock(&["encoder", "--permits", "2", "-n"], "echo never")).failed(75);
    let_go(one);
    on(store, &lock(&["encoder", "--permits", "2", "-n"], "echo mine")).ok();
    let_go(other);
}

#[test]
fn permits_exclude_the_other_holders_of_their_name() {
    let redis = redis();
    let store = &redis.url();
    let [permit, exclusive, shared]: [&[&str]; 3] = [&["data", "--permits", "2"], &["data"], &["data", "--shared"]];
    for (held, wanted) in [(permit, exclusive), (permit, shared), (exclusive, permit), (shared, permit)] {
        let holder = hold(store, held);
        let complaint = on(store, &lock(&[wanted, &["--no-wait"]].concat(), "echo never")).failed(75);
        assert!(complaint.contains("held by"), "{complaint}");
        let waiter = bellwether(&lock(wanted, "echo mine")).env("BELLWETHER_STORE", store).spawn().unwrap();
        let_go(holder);
        assert_eq!(finish(waiter).ok(), "mine\n");
    }
}

#[test]
fn several_names_are_held_together_or_not_at_all() {
    let redis = redis();
    let store = &redis.url();
    let both = hold(store, &["stock", "--and", "till"]);
    on(store, &lock(&["till", "-n"], "echo never")).failed(75);
    on(store, &lock(&["till", "--and", "office", "-n"], "echo never")).failed(75);
    assert!(!has(&redis, "office"));
    let_go(both);
    assert!(!has(&redis, "stock") && !has(&redis, "till"));
}
