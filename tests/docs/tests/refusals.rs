//! The calls of `tests/languages/refusals.json`, on the backend in memory of the SDK for Rust. The other SDKs also run them on a host.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::time::Duration;

use bellwether_guest::blocking::{
    Cache, CacheOptions, Lock, LockOptions, MultiLock, Rate, RateLimiter, Result, Semaphore, StageChoice,
};
use bellwether_guest::testing::Host;
use serde_json::Value;

fn size(number: &Value) -> Option<usize> {
    number.as_u64()?.try_into().ok()
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned).or_else(|| Some(value["repeat"].as_str()?.repeat(size(&value["times"])?)))
}

fn texts(value: &Value) -> Vec<String> {
    let numbered = || (0..size(value).unwrap_or(0)).map(|number| format!("{{a}}{number}")).collect();
    value.as_array().map_or_else(numbered, |items| items.iter().filter_map(text).collect())
}

fn perform(case: &Value) -> Result<()> {
    let (name, key) = (text(&case["name"]).unwrap_or("a".into()), text(&case["key"]).unwrap_or("k".into()));
    let time = |field: &str| case[field].as_u64().map(Duration::from_millis);
    let options = time("lease").map_or_else(LockOptions::default, |lease| LockOptions::default().lease(lease));
    let stage = |field: &str| match case[field].as_str() {
        None => StageChoice::Default,
        Some("none") => StageChoice::None,
        Some(name) => name.into(),
    };
    let cache = || {
        let cache =
            Cache::open_with(&name, CacheOptions::platform().identity(stage("identity")).serializer(stage("serializer")))?;
        let cache = cache.with_version(text(&case["version"]).unwrap_or_default())?.with_tags(texts(&case["tags"]));
        text(&case["content"]).map_or_else(|| Ok(cache.clone()), |content| cache.with_content(&content))
    };
    match (case["call"].as_str().unwrap(), size(&case["value_bytes"])) {
        ("lock", _) => Lock::open(&name, options)?.acquire()?.release(),
        ("extend", _) => Lock::open(&name, options)?.acquire()?.extend(time("by").unwrap()),
        ("multi-lock", _) => MultiLock::open(texts(&case["names"]), options)?.acquire()?.release(),
        ("semaphore", _) => {
            Semaphore::open(&name, size(&case["permits"]).unwrap().try_into().unwrap(), options)?.acquire()?.release()
        }
        ("set", Some(bytes)) => cache()?.set_bytes(key, &vec![0; bytes], None),
        ("set", None) => cache()?.set_cbor(key, vec![1], time("expire")),
        ("get", _) => cache()?.get::<u8>(key).map(drop),
        ("get-many", _) => cache()?.get_many::<u8>(texts(&case["keys"])).map(drop),
        ("compute", _) => cache()?.get_or_insert_with(key, || 1).map(drop),
        ("increment", _) => cache()?.increment(key, 1).map(drop),
        ("take", _) => RateLimiter::open(&name, Rate::per_second(1))?.take(key, 1).map(drop),
        ("invalidate-tag", _) => cache()?.invalidate_tag(&text(&case["tag"]).unwrap()).map(drop),
        ("delete-pattern", _) => cache()?.delete_pattern(&text(&case["pattern"]).unwrap()).map(drop),
        (call, _) => panic!("there is no call {call}"),
    }
}

#[test]
fn memory_refuses_what_a_host_refuses() {
    let cases: Vec<Value> = serde_json::from_str(include_str!("../../languages/refusals.json")).unwrap();
    let wrong = |case: &Value| {
        let result = Host::new().enter(|| perform(case)).map_or_else(|error| error.to_string(), |()| "ok".to_owned());
        (result.split(':').next() != case["result"].as_str()).then(|| format!("{case}: {result:.200}"))
    };
    assert_eq!(cases.iter().filter_map(wrong).collect::<Vec<_>>(), [""; 0]);
}
