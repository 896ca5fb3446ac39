//! `increment`, `touch`, `set --if-absent` and `take`.

use crate::support::{finish, on, redis, start};

#[test]
fn increments_of_several_processes_all_count() {
    let redis = redis();
    let store = &redis.url();
    let mut sums = [(); 4].map(|()| start(store, &["increment", "c", "k"])).map(|process| finish(process).ok());
    sums.sort();
    assert_eq!(sums.concat(), "1\n2\n3\n4\n");
    assert_eq!(on(store, &["increment", "c", "k", "-5", "--json"]).ok(), "{\"sum\":-1}\n");
    assert!(on(store, &["increment", "c", "k", &i64::MIN.to_string()]).failed(2).contains("whole numbers of 64 bits"));
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "-1\n");
    redis.command::<()>(&["CONFIG", "SET", "min-replicas-to-write", "1"]).unwrap();
    assert!(on(store, &["increment", "c", "k"]).failed(69).contains("nothing was changed"));
}

#[test]
fn touch_and_set_if_absent_report_by_their_status() {
    let redis = redis();
    let store = &redis.url();
    on(store, &["touch", "c", "k", "--expire", "1h"]).failed(1);
    on(store, &["set", "c", "k", "1", "--if-absent"]).ok();
    on(store, &["set", "c", "k", "2", "--if-absent"]).failed(1);
    on(store, &["touch", "c", "k", "--expire", "1h"]).ok();
    assert!(on(store, &["touch", "c", "k"]).failed(2).contains("give --expire"));
    assert!(redis.command::<i64>(&["TTL", "cache:c:k"]).unwrap() > 3_000);
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "1\n");
}

#[test]
fn take_uses_the_rate_of_its_options_or_of_the_configuration() {
    let (redis, config) = (redis(), tempfile::NamedTempFile::new().unwrap());
    let take = |options: &[&str]| on(&redis.url(), &[&["take", "api", "k"], options].concat());
    assert_eq!(take(&["--rate", "1/h", "--capacity", "3", "--cost", "2"]).ok(), "1\n");
    assert!(take(&["--rate", "1/h", "--cost", "2"]).failed(2).contains("capacity of 1"));
    assert!(take(&["--rate", "many"]).failed(2).contains("100/1m") && take(&[]).failed(2).contains("the rate is missing"));
    std::fs::write(&config, "version = 1\n[caches.api]\nrate = { count = 1, period = '1h', capacity = 3 }\npin = ['rate']")
        .unwrap();
    let config = config.path().to_str().unwrap();
    let refused = take(&["--config", config, "--cost", "2"]);
    assert!(refused.status == 75 && refused.stdout == "1\n" && refused.stderr.contains("try again in 3"), "{refused:?}");
    take(&["--config", config, "--rate", "9/s"]).failed(77);
}

#[test]
fn take_peeks_and_resets_one_key() {
    let redis = redis();
    let take = |options: &[&str]| on(&redis.url(), &[&["take", "api", "--rate", "1/h"], options].concat());
    assert_eq!(take(&["a", "--peek"]).ok(), "1\n");
    assert!(take(&["a", "--json"]).ok().contains("\"full_after_ms\":3600000"));
    assert_eq!([&["b"][..], &["a", "--peek"], &["a", "--cost", "0"]].map(|options| take(options).status), [0, 75, 0]);
    assert_eq!(take(&["a", "--reset"]).ok(), "1\n");
    assert_eq!([&["a"][..], &["b"], &["a", "--reset", "--peek"]].map(|options| take(options).status), [0, 75, 2]);
    assert_eq!([(); 2].map(|()| on(&redis.url(), &["cache", "clear", "api", "--yes"]).status), [0, 1]);
}
