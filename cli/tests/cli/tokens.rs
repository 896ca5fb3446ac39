//! `acquire`, `extend` and `release`.

use std::os::unix::fs::PermissionsExt;

use crate::lock::lock;
use crate::support::{bellwether, has, on, redis, shell};

#[test]
fn token_extends_and_releases_the_lock() {
    let redis = redis();
    let store = &redis.url();
    let with = |token: &str, args: &[&str]| {
        let mut command = bellwether(args);
        let output = command.env("BELLWETHER_STORE", store).env("BELLWETHER_TOKEN", token).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let left = || redis.command::<i64>(&["PTTL", "deploy"]).unwrap();

    let token = on(store, &["acquire", "deploy", "--lease", "1m"]).ok();
    assert!((1..=60_000).contains(&left()));
    on(store, &lock(&["deploy", "-n"], "echo never")).failed(75);
    on(store, &["acquire", "deploy", "-n"]).failed(75);

    let (status, new, complaint) = with(token.trim(), &["extend", "deploy", "--lease", "1h"]);
    assert_eq!((status, complaint.as_str()), (Some(0), ""));
    assert!(left() > 60_000);
    // The old token is no longer valid.
    let (status, _, complaint) = with(token.trim(), &["release", "deploy"]);
    assert!(status == Some(79) && complaint.contains("no longer held by this token"), "{complaint}");
    assert_eq!(with(new.trim(), &["release", "deploy"]), (Some(0), String::new(), String::new()));
    assert!(!has(&redis, "deploy"));
    assert!(on(store, &["release", "deploy"]).failed(2).contains("BELLWETHER_TOKEN"));
}

#[test]
fn token_and_fence_follow_the_earlier_log_on_a_shared_stream() {
    let (redis, directory) = (redis(), tempfile::tempdir().unwrap());
    // Another thread writes the log. On an idle machine, it is late in about one run of a hundred.
    for run in 0..400 {
        let file = if run % 2 == 0 { String::new() } else { format!("--token-file token-{run}") };
        let mut acquire = shell(&format!("bellwether acquire lock-{run} --lease 1m -vv {file} 2>&1"));
        let output = acquire.env("BELLWETHER_STORE", redis.url()).current_dir(&directory).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        let logged = printed.lines().position(|line| line.contains("acquired"));
        let result = printed.lines().position(|line| !line.contains(' '));
        assert!(logged.is_some() && logged < result, "{printed}");
    }
}

#[test]
fn token_file_is_readable_by_its_owner_only() {
    let redis = redis();
    let store = &redis.url();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    let file = file.to_str().unwrap();
    let fence = |args: &[&str]| -> u64 { on(store, args).ok().trim().parse().expect("a fence is a number") };
    let first = fence(&["acquire", "deploy", "--token-file", file]);
    assert_eq!(std::fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(fence(&["extend", "deploy", "--token-file", file]) > first);
    on(store, &["release", "deploy", "--token-file", file]).ok();
    assert!(!has(&redis, "deploy"));
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1, "no draft is left");

    // Nothing is locked if the token could not be written.
    let refused = on(store, &["acquire", "deploy", "--token-file", "/no/such/place"]).failed(71);
    assert!(refused.contains("/no/such/place") && !has(&redis, "deploy"), "{refused}");
}

#[test]
fn lock_is_released_if_its_token_cannot_be_written() {
    let redis = redis();
    let store = &redis.url();
    let mut command = bellwether(&["acquire", "deploy"]);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let ended = command.env("BELLWETHER_STORE", store).stdout(writer).output().unwrap();
    assert_eq!(ended.status.code(), Some(71), "{ended:?}");
    assert!(!has(&redis, "deploy"));

    let directory = tempfile::tempdir().unwrap();
    on(store, &["acquire", "deploy", "--token-file", directory.path().to_str().unwrap()]).failed(71);
    assert!(!has(&redis, "deploy"));
}

#[test]
fn dash_as_token_file_is_standard_input_and_output() {
    let redis = redis();
    let store = &redis.url();
    let directory = tempfile::tempdir().unwrap();
    let with = |args: &[&str], token: &str| {
        let mut child = bellwether(args)
            .env("BELLWETHER_STORE", store)
            .current_dir(directory.path())
            .stdin(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        std::io::Write::write_all(&mut child.stdin.take().unwrap(), token.as_bytes()).unwrap();
        String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
    };
    let token = with(&["acquire", "deploy", "--token-file", "-"], "");
    let token = with(&["extend", "deploy", "--token-file", "-"], &token);
    with(&["release", "deploy", "--token-file", "-"], &token);
    assert!(!has(&redis, "deploy"));
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}
