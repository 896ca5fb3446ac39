//! The scripts of counters, touches and rate limiters.

use std::time::Duration;

use bellwether::cache::contract::{self, CborChange, Committed, WriteOptions};
use bellwether::cache::{CacheSettings, Herd, Rate};
use bellwether::envelope::Envelope;
use bellwether::store::{Entry, StoreBuilder};
use bellwether::{Cache, Caches, Error};
use bellwether_tests::commands::Counting;
use bellwether_tests::{Proxy, Server};
use bytes::Bytes;

const HOUR: Duration = Duration::from_hours(1);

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
            store.set(&entry, None).await.unwrap();
            let swapped = (add_by_swap(&cache, by).await, store.get(&key).await);
            store.set(&entry, None).await.unwrap();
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
async fn touch_needs_no_value_no_serializer_and_no_memory() {
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let caches = Caches::new(StoreBuilder::new(format!("redis://127.0.0.1:{}", proxy.port())).open().await.unwrap());
    let herd = Herd { herd_timeout: HOUR, extend_timeout: HOUR };
    for (herd, tag) in [(None, None), (Some(herd), None), (None, Some("t")), (Some(herd), Some("t"))] {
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
        store.set(&state, None).await.unwrap();
        let refusal = if peeks { limiter.peek("k", 1).await } else { limiter.take("k", 1).await }.unwrap();
        assert_eq!((refusal.allowed, refusal.retry_after.as_millis(), refusal.full_after), (false, 67, refill));
        tokio::time::sleep(refusal.retry_after).await;
        assert!(limiter.take("k", 1).await.unwrap().allowed);
    }
}
