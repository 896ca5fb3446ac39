//! A guest that abuses values in JSON.

use crate::bindings::bellwether::core::cache::{Cache, Change, CommitOutcome, Operation, Outcome};
use crate::bindings::bellwether::core::types::ErrorKind;
use crate::contract::{commit_options, entry_options};
use crate::open_cache;
use crate::updates::{apply, assert_refused, commit};

fn json(text: &str) -> Vec<u8> {
    [b"\x1e", text.as_bytes()].concat()
}

async fn get(cache: &Cache, key: &str) -> Vec<u8> {
    cache.get_one(key.to_owned(), None).await.unwrap().unwrap()
}

/// Passes malformed, deep and huge JSON to each call that takes a value. A second handle has not asked for JSON.
pub(crate) async fn run() {
    let (cache, other) = (open_cache("json"), open_cache("json"));
    cache.clear().await.unwrap();
    cache.use_json();
    let Outcome::Vacant(vacancy) = cache.lookup_one("filled".to_owned(), 0).await.unwrap() else { panic!("there is no vacancy") };
    let malformed = ["", "[1", "[1] 2", "{1:2}", "[1e999]", "[\"\\ud800\"]", &"[".repeat(1_000_000)].map(json);
    let malformed = malformed.into_iter().chain([b"\x1e[\"\xff\"]".to_vec()]).map(|value| (value, ErrorKind::Invalid));
    for (value, kind) in malformed.chain([(json(&format!("[\"{}\"]", "x".repeat(17 << 20))), ErrorKind::Limit)]) {
        assert_refused(cache.set_one("refused".to_owned(), value.clone()).await, kind);
        assert_refused(commit(&cache, "refused", Change::Set(value.clone()), None).await, kind);
        assert_refused(apply(&cache, "refused", Operation::SetIfAbsent(value.clone()), None).await, kind);
        assert_refused(vacancy.fill_one(value, None).await, kind);
    }
    assert_refused(other.set_one("refused".to_owned(), json("[1]")).await, ErrorKind::Invalid);

    assert!(vacancy.fill_one(json("[1, 0.5]"), None).await.unwrap());
    assert_eq!((get(&cache, "filled").await, get(&other, "filled").await), (json("[1,0.5]"), b"\x82\x01\xf9\x38\0".to_vec()));
    let (value, revision) = cache.revise("filled".to_owned(), entry_options(None)).await.unwrap();
    assert_eq!(value, Some(json("[1,0.5]")));
    // JavaScript would write the whole float as an integer.
    for (written, expected) in [(json("[2]"), json("[2]")), (json("[2.0]"), b"\x81\xf9\x40\0".to_vec())] {
        cache.set_one("filled".to_owned(), written).await.unwrap();
        let outcome = revision.commit(Change::Set(json("[3]")), commit_options(None)).await.unwrap();
        assert!(matches!(outcome, CommitOutcome::Conflict(Some(value)) if value == expected));
    }
    println!("stored: {:?}", cache.exists("refused".to_owned(), None).await);
}
