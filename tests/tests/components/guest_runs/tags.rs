//! Tags in guests.

use bellwether::cache::{CacheSettings, EnvelopeChoice};
use bellwether::guest::Names;

use super::*;

#[tokio::test]
async fn guest_removes_entries_by_tag() {
    let server = bellwether_tests::Server::start().unwrap();
    let on_server = load(builder().store(server.url())).await;
    for (runtime, guest) in [probe().await, on_server] {
        let ran = run(&guest, "tags life a").await;
        let expected = [
            "set Ok(())",
            "set Ok(())",
            "get Ok(Some([1]))",
            "invalidate Ok(true)",
            "invalidate Ok(false)",
            "many Ok([None, Some([1])])",
            "exists Ok(false)",
            "fill Ok(true)",
            "invalidate Ok(true)",
            "invalidate Ok(true)",
            "fill Ok(false)",
            "get Ok(None)",
            "empty Err(Error::Invalid(\"the tag is empty: give it at least one character\"))",
            "long Err(Error::Limit(\"the tag has 129 bytes, and at most 128 are allowed\"))",
            "many Err(Error::Limit(\"tags of an entry: at most 16 are allowed at once\"))",
        ];
        assert_eq!(ran.lines(), expected);
        // The host uses the same tags.
        let cache = runtime.caches().cache("a").open().unwrap();
        assert!(cache.exists("other").await.unwrap() && cache.invalidate_tag("y").await.unwrap());
        assert!(!cache.exists("other").await.unwrap());
    }
}

#[tokio::test]
async fn guest_call_with_invalid_tags_is_rejected_without_effect() {
    let (runtime, _keeps_the_code) = probe().await;
    // There is only room for the cache and one vacancy, so a rejected lookup must not take any.
    let limits = CallLimits::default().resources(2);
    let ran = run_under(&runtime, "tags limits a", within(limits)).await;
    let refusals = [
        ("many", "tags of an entry: at most 16 are allowed at once"),
        ("long", "the tag has 129 bytes, and at most 128 are allowed"),
    ];
    let expected = refusals.map(|(what, why)| {
        [
            format!("{what} set Err(Error::Limit({why:?}))"),
            format!("{what} set-many Err(Error::Limit({why:?}))"),
            format!("{what} lookup Err(Error::Limit({why:?}))"),
            "exists Ok(false)".to_owned(),
            format!("{what} fill Err(Error::Limit({why:?}))"),
            // There are 15 tags from the lookup. One of these two is among them, and the other is new.
            "fill Ok(true)".to_owned(),
            "invalidate Ok(true)".to_owned(),
            "get Ok(None)".to_owned(),
        ]
    });
    assert_eq!(ran.lines(), expected.concat());
}

#[tokio::test]
async fn tagged_value_that_is_too_large_is_rejected_without_effect() {
    let (_runtime, guest) = probe().await;
    let large = "Err(Error::Limit(\"the value has 17825797 bytes, and at most 16777216 are allowed (`max_value`)\"))";
    let expected = [
        "set Ok(())",
        &format!("large {large}"),
        &format!("large {large}"),
        // The entry still has its old value and tag.
        "get Ok(Some([1]))",
        "invalidate Ok(true)",
        "get Ok(None)",
        &format!("large {large}"),
        // The vacancy can still be filled.
        "fill Ok(true)",
        "get Ok(Some([2]))",
    ];
    assert_eq!(run(&guest, "tags large a").await.lines(), expected);
}

#[tokio::test]
async fn tags_count_among_the_arguments_of_a_call() {
    let (runtime, guest) = probe().await;
    let with = |bytes| within(CallLimits::default().bytes(bytes));
    // Each tag has 100 bytes plus some overhead.
    assert_eq!(run_under(&runtime, "tags many a 10", with(2_000)).await.lines(), ["Ok(())"]);
    let ran = run_under(&runtime, "tags many a 15", with(2_000)).await;
    assert!(ran.lines()[0].starts_with("Err(Error::Limit(\"bytes of arguments in flight"), "{ran:?}");
    let ran = run(&guest, "tags many a 100000").await;
    assert_eq!(ran.lines(), ["Err(Error::Limit(\"tags of an entry: at most 16 are allowed at once\"))"]);
}

#[tokio::test]
async fn guest_invalidates_only_in_the_caches_that_it_was_granted() {
    let grant = Grant { caches: Names::matching(["pages"]).unwrap(), ..Grant::none() };
    let runtime = builder().prefix("tenant-a:").build().await.unwrap();
    let guest = load_under(&runtime, GuestPolicy::default().grant(grant)).await;
    let own = runtime.caches();
    let others = [
        own.cache("other").open().unwrap(),
        own.cache("pages:").open().unwrap(),
        bellwether::Caches::new(runtime.store()).cache("pages").open().unwrap(),
    ];
    for cache in &others {
        cache.with_tags(["x"]).unwrap().set("key", &1, None).await.unwrap();
    }
    let ran = run(&guest, "tags invalidate other x").await;
    let denied = "open Error::Denied(\"the cache \\\"other\\\" is not granted to this guest: ask the platform for it\")";
    assert_eq!(ran.lines(), [denied]);
    assert_eq!(run(&guest, "tags set pages x").await.lines(), ["Ok(())"]);
    assert_eq!(run(&guest, "tags invalidate pages x").await.lines(), ["Ok(true)"]);
    assert!(!own.cache("pages").open().unwrap().exists("key").await.unwrap());
    for cache in &others {
        assert_eq!(cache.get::<u8>("key").await.unwrap(), Some(1), "{}", cache.name());
    }
}

#[tokio::test]
async fn tags_need_an_envelope() {
    let defaults = CacheSettings::default().envelope(EnvelopeChoice::None);
    let (_runtime, guest) = load(builder().cache_defaults(defaults)).await;
    for doing in ["tags set pages x", "tags invalidate pages x"] {
        let ran = run(&guest, doing).await;
        assert!(ran.lines()[0].starts_with("Err(Error::Invalid(\""), "{ran:?}");
    }
}
