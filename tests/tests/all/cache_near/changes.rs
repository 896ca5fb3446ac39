//! Changes that end the copies of a near cache.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_saves_a_request_and_ends_with_any_change() {
    let server = Server::start().unwrap();
    let (here, there) = near_and_plain(&server.url()).await;
    assert_eq!(read(&here, "a").await, None);
    there.set("a", &1, None).await.unwrap();
    wait_for_copy(&here, "a", &[&server]).await;
    there.set("a", &2, None).await.unwrap();
    wait_for_value(&here, "a", Some(2)).await;
    wait_for_copy(&here, "a", &[&server]).await;

    // A client reads its own writes at once.
    for value in 3..50 {
        here.set("a", &value, None).await.unwrap();
        assert_eq!(read(&here, "a").await, Some(value));
        assert_eq!(here.get_many::<u32, _>(["a"]).await.unwrap(), [Some(value)]);
    }
    wait_for_copy(&here, "a", &[&server]).await;
    assert!(here.delete("a").await.unwrap());
    assert_eq!(read(&here, "a").await, None);
    here.set("a", &5, None).await.unwrap();
    wait_for_copy(&here, "a", &[&server]).await;
    assert_eq!(here.delete_pattern("*").await.unwrap(), 1);
    assert_eq!(read(&here, "a").await, None);

    // Writes of other clients end the copy too, whichever command they use.
    let key = here.entry_key("a").await.unwrap();
    for command in [&["DEL", &key][..], &["FLUSHALL"], &["PEXPIRE", &key, "1"], &["RENAME", &key, "other"]] {
        here.set("a", &6, None).await.unwrap();
        wait_for_copy(&here, "a", &[&server]).await;
        server.command::<redis::Value>(command).unwrap();
        wait_for_value(&here, "a", None).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_of_a_bare_value_ends_when_another_program_writes() {
    let server = Server::start().unwrap();
    let plain =
        CacheSettings::default().near(true).envelope(EnvelopeChoice::None).serializer("json").compressor(StageChoice::None);
    let here = opened(&server.url(), OLD, plain).await;
    let key = here.entry_key("a").await.unwrap();
    let write = |words: &[&str]| server.command::<redis::Value>(words).unwrap();
    assert_eq!(read(&here, "a").await, None);
    for value in 1..5 {
        write(&["SET", &key, &value.to_string()]);
        wait_for_value(&here, "a", Some(value)).await;
        wait_for_copy(&here, "a", &[&server]).await;
        assert_eq!(read(&here, "a").await, Some(value));
    }
    here.set("a", &5, None).await.unwrap();
    assert_eq!(read(&here, "a").await, Some(5), "a client should read its own write");
    wait_for_copy(&here, "a", &[&server]).await;
    write(&["APPEND", &key, "6"]);
    wait_for_value(&here, "a", Some(56)).await;
    wait_for_copy(&here, "a", &[&server]).await;
    // A value that cannot be decoded is not copied, and ends an earlier copy.
    write(&["SET", &key, "{"]);
    let end = Instant::now() + PATIENCE;
    while here.get::<u32>("a").await.is_ok() {
        assert!(Instant::now() < end, "the overwritten value is still read");
    }
    write(&["SET", &key, "7", "PX", "100"]);
    wait_for_value(&here, "a", None).await;
    here.set("a", &8, Some(Duration::from_millis(100))).await.unwrap();
    wait_for_value(&here, "a", None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_lasts_no_longer_than_its_entry_or_its_age() {
    let server = Server::start_with(ServerOptions::default().with(&["enable-debug-command", "local"])).unwrap();
    // The server neither removes expired keys by itself nor receives reads of them, so it sends no invalidation.
    server.command::<()>(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]).unwrap();
    let (here, there) = near_and_plain(&server.url()).await;
    there.set("long", &1, None).await.unwrap();
    wait_for_copy(&here, "long", &[&server]).await;
    let begun = Instant::now();
    here.set("short", &1, Some(Duration::from_secs(1))).await.unwrap();
    assert_eq!(read(&here, "short").await, Some(1));
    wait_for_value(&here, "short", None).await;
    assert!(begun.elapsed() >= Duration::from_secs(1), "{:?}", begun.elapsed());

    let aging = cache(&server.url(), true, Duration::from_secs(1)).await;
    wait_for_copy(&aging, "long", &[&server]).await;
    assert_eq!(read(&aging, "long").await, Some(1));
    server.pause().unwrap();
    // `here` sends no request as long as it has a copy.
    assert_eq!(read(&here, "long").await, Some(1));
    sleep(Duration::from_secs(1)).await;
    assert!(aging.get::<u32>("long").await.is_err(), "the copy outlives its maximum age");
    server.resume().unwrap();
}

#[test]
fn write_through_any_handle_of_the_same_caches_is_read_at_once() {
    let server = Server::start().unwrap();
    let proxy = bellwether_tests::Proxy::start(server.port()).unwrap();
    let working = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let url = proxy.url();
    let store = working.block_on(StoreBuilder::new(url).response_timeout(PATIENCE).open()).unwrap();
    let limits = NearLimits { age: OLD, ..NearLimits::default() };
    let caches = Caches::new(store).with_near_limits(limits);
    let open = |caches: &Caches, near, serializer: &str| {
        caches.cache("near").near(near).serializer(serializer).reads_serializers(["cbor", "json"]).open().unwrap()
    };
    let here = open(&caches, true, "cbor");
    let far = open(&caches, false, "cbor");
    let others = [&far, &open(&caches, true, "json"), &open(&caches.with_prefix(Prefix::default()), false, "json")];
    working.block_on(far.set("a", &0, None)).unwrap();
    let copy = || working.block_on(wait_for_copy(&here, "a", &[&server]));
    copy();
    // No invalidation message arrives, so only the write itself can end the copy.
    proxy.silence("TRACKING").unwrap();
    let copied = || {
        copy();
        // The second near cache may have opened another connection.
        _ = proxy.silence("TRACKING");
    };
    let read = || working.block_on(read(&here, "a"));
    for (value, other) in (1..).zip(others) {
        copied();
        working.block_on(other.set("a", &value, None)).unwrap();
        assert_eq!(read(), Some(value), "{other:?}");
        copied();
        let filled = async {
            assert!(other.delete("a").await.unwrap());
            let Found::Vacant(vacancy) = other.lookup::<u32>("a", Duration::ZERO).await.unwrap() else { panic!("{other:?}") };
            vacancy.fill(&(value + 100), None).await.unwrap()
        };
        assert!(working.block_on(filled));
        assert_eq!(read(), Some(value + 100), "{other:?}");
    }
    copied();
    assert_eq!(working.block_on(far.delete_pattern("*")).unwrap(), 1);
    assert_eq!(read(), None);
}

#[tokio::test]
async fn memory_store_needs_no_copies() {
    let here = cache("memory:", true, OLD).await;
    here.set("a", &1, None).await.unwrap();
    assert_eq!(read(&here, "a").await, Some(1));
    here.set("a", &2, None).await.unwrap();
    assert_eq!(read(&here, "a").await, Some(2));
}
