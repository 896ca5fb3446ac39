//! The scripts of counters, touches and rate limiters.

use std::time::Duration;

use bellwether::cache::contract::{self, CborChange, Committed, WriteOptions};
use bellwether::cache::{CacheSettings, Found, Herd, Rate};
use bellwether::envelope::{Envelope, tags};
use bellwether::store::{Entry, StoreBuilder};
use bellwether::{Cache, Caches, Error};
use bellwether_tests::commands::Counting;
use bellwether_tests::{Proxy, Server};
use bytes::Bytes;
use tokio::time::sleep;

const HOUR: Duration = Duration::from_hours(1);
const MS: Duration = Duration::from_millis(1);
const HERD: Herd = Herd { herd_timeout: HOUR, extend_timeout: HOUR };

async fn add_by_swap(cache: &Cache, by: i64) -> Result<i64, Error> {
    let (_, revision) = contract::revise(cache, "k", None).await?;
    let Committed::Sum(sum) = contract::commit(&revision, CborChange::Increment(by), WriteOptions::default()).await? else {
        panic!("a conflict")
    };
    Ok(sum)
}

#[tokio::test]
async fn increment_by_script_agrees_with_the_swap_byte_for_byte() {
    let server = Server::start().unwrap();
    let (store, mut commands) = (StoreBuilder::new(server.url()).open().await.unwrap(), Counting::on(&server).unwrap());
    let edges =
        [0, 24, 1 << 8, 1 << 16, 1 << 32, 1 << 53, i64::MAX - 1].into_iter().flat_map(|edge| [edge - 1, edge, -edge, -edge - 1]);
    for serializer in ["cbor", "json", "none"] {
        let cache = Caches::new(store.clone()).cache(serializer).serializer(serializer).open().unwrap();
        let key = cache.entry_key("k").await.unwrap();
        // Returns whether the script did it.
        let mut agree = async |bytes: Bytes, by| {
            let entry = Entry { key: key.clone(), bytes };
            store.set(std::slice::from_ref(&entry), None).await.unwrap();
            let swapped = (add_by_swap(&cache, by).await, store.get(&key).await);
            store.set(std::slice::from_ref(&entry), None).await.unwrap();
            commands.restart().unwrap();
            assert_eq!((cache.increment("k", by, None).await, store.get(&key).await), swapped, "{entry:?} + {by}");
            commands.so_far().unwrap().of("get") == 1
        };
        let mut envelope = Envelope::default();
        for count in edges.clone() {
            cache.delete("k").await.unwrap();
            assert_eq!(cache.increment("k", count, None).await, Ok(count));
            let (written, payload) = Envelope::open(&key, store.get(&key).await.unwrap().unwrap()).unwrap();
            // Ahead of the clock, so that both ways write the same time.
            envelope = Envelope { created: 1 << 50, ..written };
            for by in [0, 1, -1, 123_456_789, -count] {
                let is_exact = [count, by, count.saturating_add(by)].iter().all(|number| number.unsigned_abs() < 1 << 53);
                assert_eq!(agree(envelope.seal(&payload).unwrap(), by).await, is_exact, "{count} + {by}");
            }
        }
        for payload in [&b""[..], b"\x18\x01", b"\xf6", b"\xf9\x3c\0", b"-0", b"01", b"1e3", b"nan", b" 1", &[b'9'; 400]] {
            assert!(!agree(envelope.seal(payload).unwrap(), 1).await, "{payload:?}");
        }
        // This is a number in CBOR too.
        let whole = envelope.seal(b"1").unwrap();
        for at in 0..whole.len() {
            let mut damaged = whole.to_vec();
            damaged[at] ^= 1;
            assert!(!agree(damaged.into(), 1).await && !agree(whole.slice(..at), 1).await, "byte {at}");
        }
    }
}

#[tokio::test]
async fn increment_with_tags_or_herd_agrees_with_the_swap_byte_for_byte() {
    let server = Server::start().unwrap();
    let (store, mut commands) = (StoreBuilder::new(server.url()).open().await.unwrap(), Counting::on(&server).unwrap());
    let most: Vec<_> = (0..16).map(|number| format!("{number:0128}")).collect();
    let kinds = [(Some(HERD), &most[..0]), (None, &most[..1]), (Some(HERD), &most[..])];
    for (serializer, (herd, names)) in ["cbor", "json", "none"].into_iter().flat_map(|stage| kinds.map(|kind| (stage, kind))) {
        let cache = Caches::new(store.clone()).cache(serializer).serializer(serializer).herd(herd).expire(HOUR).open().unwrap();
        let (cache, key) = (cache.with_tags(names).unwrap(), cache.entry_key("k").await.unwrap());
        // Returns whether the script did it. A swap gets the entry a second time.
        let mut agree = async |bytes: Bytes, by| {
            let entry = Entry { key: key.clone(), bytes };
            store.set(std::slice::from_ref(&entry), None).await.unwrap();
            let swapped = (add_by_swap(&cache, by).await, store.get(&key).await);
            store.set(std::slice::from_ref(&entry), None).await.unwrap();
            commands.restart().unwrap();
            let (sum, counted) = (cache.increment("k", by, None).await, commands.so_far().unwrap());
            assert_eq!((sum, store.get(&key).await), swapped, "{entry:?} + {by}");
            counted.of("set") == 1 && counted.of("get") == 1 + names.len() as u64
        };
        for count in [0, 23, -25, 1 << 16, (1 << 53) - 1, -(1 << 53), i64::MAX] {
            cache.delete("k").await.unwrap();
            assert_eq!(cache.increment("k", count, None).await, Ok(count));
            let stored = store.get(&key).await.unwrap().unwrap();
            let (known, (written, payload)) = (tags(&stored), Envelope::open(&key, stored).unwrap());
            let (took, expires) = if herd.is_some() { (7, Some(1 << 50)) } else { (0, None) };
            // Ahead of the clock, so that both ways write the same time.
            let whole = Envelope { created: 1 << 50, took, expires, ..written }.seal_with(&known, &payload).unwrap();
            for by in [0, 1, -1, 123_456_789] {
                let is_exact = [count, count.saturating_add(by)].iter().all(|number| number.unsigned_abs() < 1 << 53);
                assert_eq!(agree(whole.clone(), by).await, is_exact, "{serializer}, {} tags: {count} + {by}", names.len());
            }
        }
    }
}

#[tokio::test]
async fn increment_of_a_stale_computed_number_voids_its_refresh_and_keeps_its_expiry() {
    let server = Server::start().unwrap();
    let cache = Caches::new(StoreBuilder::new(server.url()).open().await.unwrap()).cache("views").herd(HERD).open().unwrap();
    cache.get_or_try_insert_with_expiry("k", || async { Ok::<_, String>((1, MS)) }).await.unwrap();
    sleep(20 * MS).await;
    let Ok(Found::<i64>::Vacant(refresh)) = cache.lookup("k", Duration::ZERO).await else { panic!("it is stale") };
    assert_eq!(cache.increment("k", 1, Some(9 * HOUR)).await, Ok(2));
    assert_eq!(refresh.fill(&100, None).await, Ok(false));
    assert_eq!(cache.increment("k", 1, Some(9 * HOUR)).await, Ok(3));
    assert!((1..2 * 3600).contains(&server.command::<i64>(&["TTL", "cache:views:k"]).unwrap()));
}

/// The same counter in a near process, and in one that is this much further away in each direction.
async fn near_and_far(server: &Server, delay: Duration, herd: Option<Herd>, tag: Option<&str>) -> ([Cache; 2], Proxy) {
    let proxy = Proxy::start(server.port()).unwrap();
    let open = async |url| {
        let caches = Caches::new(StoreBuilder::new(url).open().await.unwrap());
        caches.cache("views").herd(herd).expire(HOUR).open().unwrap().with_tags(tag).unwrap()
    };
    let both = [open(server.url()).await, open(proxy.url()).await];
    proxy.delay(delay);
    (both, proxy)
}

#[tokio::test]
async fn increment_of_a_distant_process_does_not_lose_to_a_nearer_one() {
    for (herd, tag) in [(None, Some("t")), (Some(HERD), None)] {
        let server = Server::start().unwrap();
        let ([near, far], _proxy) = near_and_far(&server, 20 * MS, herd, tag).await;
        let (mut sum, is_done) = (0, std::cell::Cell::new(false));
        let nearer = async {
            while !is_done.get() {
                near.increment("k", 1, None).await.unwrap();
                sum += 1;
            }
        };
        let distant = async {
            for _ in 0..5 {
                far.increment("k", 1_000_000, None).await.unwrap();
            }
            is_done.set(true);
        };
        tokio::join!(nearer, distant);
        assert_eq!(near.get("k").await, Ok(Some(5_000_000 + sum)));
    }
}

#[tokio::test]
async fn increment_after_an_invalidation_does_not_follow_a_leader_that_has_read_the_tag_before() {
    let server = Server::start().unwrap();
    let ([near, far], _proxy) = near_and_far(&server, 100 * MS, None, Some("t")).await;
    near.increment("k", 1, None).await.unwrap();
    let later = async {
        // The server has answered the leader's second read, and the reply is on its way.
        sleep(350 * MS).await;
        near.invalidate_tag("t").await.unwrap();
        far.increment("k", 100, None).await.unwrap();
    };
    tokio::join!(far.increment("k", 1, None), later).0.unwrap();
    assert!(near.get::<i64>("k").await.unwrap() >= Some(100));
}

#[tokio::test]
async fn touch_needs_no_value_no_serializer_and_no_memory() {
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let caches = Caches::new(StoreBuilder::new(proxy.url()).open().await.unwrap());
    for (herd, tag) in [(None, None), (Some(HERD), None), (None, Some("t")), (Some(HERD), Some("t"))] {
        let open = |serializer| {
            caches
                .cache("sessions")
                .settings(CacheSettings::default().serializer(serializer).compressor("none"))
                .herd(herd)
                .open()
                .unwrap()
        };
        server.command::<()>(&["CONFIG", "SET", "maxmemory", "0"]).unwrap();
        open("json").with_tags(tag).unwrap().set("k", &"a".repeat(50_000), Some(HOUR)).await.unwrap();
        server.command::<()>(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
        let before = proxy.bytes_sent();
        assert_eq!(open("cbor").touch("k", Some(9 * HOUR)).await, Ok(true));
        assert!(proxy.bytes_sent() - before < 15_000);
        assert!(open("json").lifetime("k").await.unwrap().unwrap().fresh > Some(8 * HOUR));
    }
}

#[tokio::test]
async fn rate_limiter_waits_at_most_a_refill_after_the_clock_was_set_back() {
    let server = Server::start().unwrap();
    let (store, refill) = (StoreBuilder::new(server.url()).open().await.unwrap(), Duration::from_millis(200));
    let limiter = Caches::new(store.clone()).rate_limiter("api", Rate::new(3, refill)).unwrap();
    for peeks in [true, false] {
        let tomorrow = (store.now() + 86_400_000) * 1_000;
        let state =
            Entry { key: "cache:api:{}rate:3/200/3:k".to_owned(), bytes: [&tomorrow.to_le_bytes()[..], &[0; 4]].concat().into() };
        store.set(std::slice::from_ref(&state), None).await.unwrap();
        let refusal = if peeks { limiter.peek("k", 1).await } else { limiter.take("k", 1).await }.unwrap();
        assert_eq!((refusal.allowed, refusal.retry_after.as_millis(), refusal.full_after), (false, 67, refill));
        tokio::time::sleep(refusal.retry_after).await;
        assert!(limiter.take("k", 1).await.unwrap().allowed);
    }
}
