//! The samples in the fixtures. Each function writes its sample, or reads what a release wrote with the same calls.
//!
//! The names, keys, values and settings of a frozen sample never change. Add a new sample instead.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Debug;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use bellwether::cache::{CacheSettings, EncryptionKey, ForeignLayout, KeyPrefixes, Keyring, Rate};
use bellwether::cache::{EnvelopeChoice, Found, Herd, Key, Vacancy};
use bellwether::error::{Corrupt, Error};
use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
use bellwether::lock::Holder;
use bellwether::{Cache, Caches, Locks, Prefix};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tower::{Layer as _, ServiceExt as _, service_fn};

use super::own_stages::with_own_stages;

type Sample = fn(&Run) -> LocalBoxFuture<'_, ()>;

macro_rules! named {
    ($($sample:ident,)*) => { &[$((stringify!($sample), |run| Box::pin($sample(run)))),*] };
}

pub(super) const SAMPLES: &[(&str, Sample)] = named![
    serializers,
    zlib,
    lz4,
    keys,
    versions,
    foreign_keys,
    herd,
    placeholder,
    tags,
    own_stages,
    formats,
    counters,
    limiter,
    encrypted,
    http_responses,
    http_secure,
    http_variants,
    http_compressed,
    lock,
];

/// Stored data contains dates, which no test may reach.
const DECADES: Duration = Duration::from_hours(40 * 365 * 24);

const HERD: Herd = Herd { herd_timeout: DECADES, extend_timeout: Duration::from_mins(1) };

pub(super) struct Run {
    pub(super) caches: Caches,
    pub(super) locks: Locks,
    pub(super) key_file: PathBuf,
    pub(super) step: Step,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Step {
    Write,
    /// Reads keys that were written at this time since 1970.
    Read {
        written: Duration,
    },
}

impl Run {
    fn writes(&self) -> bool {
        self.step == Step::Write
    }

    async fn value<T: Debug + PartialEq + Serialize + DeserializeOwned>(&self, cache: &Cache, key: impl Into<Key<'_>>, value: T) {
        let key = key.into();
        if self.writes() {
            cache.set(&key, &value, None).await.unwrap();
        } else {
            assert_eq!(cache.get(&key).await, Ok(Some(value)), "{key:?} in {}", cache.name());
        }
    }

    async fn bytes(&self, cache: &Cache, key: &str, bytes: &[u8]) {
        if self.writes() {
            cache.set_bytes(key, bytes, None).await.unwrap();
        } else {
            assert_eq!(cache.get_bytes(key).await.unwrap().as_deref(), Some(bytes), "{key} in {}", cache.name());
        }
    }

    async fn failure(&self, cache: &Cache, key: &str) {
        if self.writes() {
            assert!(vacancy(cache, key).await.fail("the source is down", DECADES).await.unwrap());
        } else {
            let found = look_up(cache, key).await;
            assert!(matches!(&found, Found::Failed(why) if why == "the source is down"), "{found:?}");
        }
    }
}

async fn look_up(cache: &Cache, key: &str) -> Found<u8> {
    cache.lookup(key, Duration::ZERO).await.unwrap()
}

async fn vacancy(cache: &Cache, key: &str) -> Vacancy {
    match look_up(cache, key).await {
        Found::Vacant(vacancy) => vacancy,
        found => panic!("{key}: {found:?}"),
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: u64,
    change: i64,
    prices: (f32, f64, f64),
    note: Option<String>,
    payments: Vec<Payment>,
    stock: BTreeMap<String, bool>,
    from: IpAddr,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Payment {
    Cash,
    Card { digits: u16 },
}

fn order() -> Order {
    Order {
        id: u64::MAX,
        change: i64::MIN,
        prices: (0.1, 0.1, 2.0),
        note: None,
        payments: vec![Payment::Cash, Payment::Card { digits: 7 }],
        stock: BTreeMap::from([("Grüß \"🐑\"\n".to_owned(), true)]),
        from: [192, 0, 2, 1].into(),
    }
}

/// A text that every compressor shortens.
fn long_text() -> String {
    "the same words again, ".repeat(20)
}

async fn serializers(run: &Run) {
    for serializer in ["cbor", "json", "postcard"] {
        let open = |name: &str| run.caches.cache(name).serializer(serializer).compressor("none");
        let cache = open(serializer).open().unwrap();
        run.value(&cache, "order", order()).await;
        run.value(&open("bare").envelope(EnvelopeChoice::None).open().unwrap(), serializer, order()).await;
        if serializer != "json" {
            run.value(&cache, "beyond-json", (u128::MAX, f64::INFINITY, BTreeMap::from([((1, 2), 3)]))).await;
            run.bytes(&cache, "bytes", b"\0\xff").await;
        }
    }
    run.bytes(&run.caches.cache("none").serializer("none").compressor("none").open().unwrap(), "bytes", b"\0\xff").await;
}

async fn compressed(run: &Run, compressor: &str) {
    let open = |name: &str| run.caches.cache(name).compressor(compressor);
    for serializer in ["cbor", "json", "postcard"] {
        run.value(&open(compressor).serializer(serializer).open().unwrap(), serializer, long_text()).await;
    }
    run.value(&open(compressor).open().unwrap(), "short", 7).await;
    run.value(&open(compressor).open().unwrap(), "large", long_text().repeat(20)).await;
    run.value(&open("bare").serializer("json").envelope(EnvelopeChoice::None).open().unwrap(), compressor, long_text()).await;
}

async fn zlib(run: &Run) {
    compressed(run, "zlib").await;
    run.value(&run.caches.cache("defaults").open().unwrap(), "long", long_text()).await;
}

async fn lz4(run: &Run) {
    compressed(run, "lz4").await;
}

async fn keys(run: &Run) {
    const ODD: &str = "a:b%{c} /é\n\u{7f}\u{85}*";
    let pages = run.caches.cache("pages").open().unwrap();
    run.value(&pages, ODD, 1).await;
    run.value(&pages, "long ".repeat(60), 2).await;
    run.value(&run.caches.cache("a:b%{c} /é*").open().unwrap(), "a", 3).await;
    run.value(&run.caches.with_prefix(Prefix::new("{tenant%é}:").unwrap()).cache("pages").open().unwrap(), "a", 4).await;
    run.value(&run.caches.cache("unnamed").identity("none").open().unwrap(), ODD, 5).await;
    run.value(&pages, Key::with_content("order", &order()).unwrap(), 6).await;
    run.value(&pages, Key::with_content(ODD, &()).unwrap(), 7).await;
    run.value(&pages, Key::with_content("numbers", &(2, 2.0, -0.0, 5e-324, 1e300, f64::NAN, u128::MAX)).unwrap(), 8).await;
    // A map of unknown length, with unsorted keys and with a number in more bytes than it needs.
    run.value(&pages, Key::with_cbor_content("cbor", b"\xbf\x62aa\x19\x00\x01\x61b\x5f\x41\x01\xff\x0a\xc1\x00\xff").unwrap(), 9)
        .await;
}

async fn versions(run: &Run) {
    for (number, version) in ["", "2", "a:b%{c}"].into_iter().enumerate() {
        let pages = run.caches.cache("pages").version(version).open().unwrap();
        run.value(&pages, "a", number).await;
        run.value(&pages, Key::with_content("a", &1).unwrap(), 10 + number).await;
    }
}

async fn foreign_keys(run: &Run) {
    let layout = ForeignLayout::default().key_prefixes(KeyPrefixes::new(["user:"]).unwrap());
    let caches = run.caches.with_prefix(Prefix::new("shop:").unwrap());
    let caches = caches.with_settings("users", CacheSettings::default().layout(layout)).unwrap();
    let users = caches.cache("users").identity("none").serializer("json").compressor("none");
    run.value(&users.envelope(EnvelopeChoice::None).open().unwrap(), "user:7 %{é}", vec!["Ann".to_owned()]).await;
}

async fn herd(run: &Run) {
    let pages = run.caches.cache("pages").expire(DECADES).herd(HERD).open().unwrap();
    run.value(&pages, "fresh", 1).await;
    run.failure(&pages, "failed").await;
    if run.writes() {
        assert!(vacancy(&pages, "computed").await.fill(&2, None).await.unwrap());
        pages.set("stale", &3, Some(Duration::from_millis(1))).await.unwrap();
    } else {
        assert!(matches!(look_up(&pages, "computed").await, Found::Hit(2)));
        let _refresh = vacancy(&pages, "stale").await;
        assert!(matches!(look_up(&pages, "stale").await, Found::Hit(3)));
    }
}

async fn placeholder(run: &Run) {
    let pages = run.caches.cache("pages").herd(HERD).open().unwrap();
    if run.writes() {
        // A drop would remove the placeholder.
        std::mem::forget(vacancy(&pages, "claimed").await);
    } else {
        assert_eq!(pages.get::<u8>("claimed").await, Ok(None));
        assert!(matches!(look_up(&pages, "claimed").await, Found::Busy));
    }
}

async fn tags(run: &Run) {
    const ODD: &str = "author:7 %{é}";
    let pages = run.caches.cache("pages").open().unwrap();
    run.value(&pages.with_tags(["books", ODD]).unwrap(), "tagged", long_text()).await;
    if run.writes() {
        pages.with_tags(["news"]).unwrap().set("invalidated", &1, None).await.unwrap();
        pages.invalidate_tag("news").await.unwrap();
    } else {
        assert_eq!(pages.get::<u8>("invalidated").await, Ok(None));
        assert!(pages.invalidate_tag(ODD).await.unwrap());
        assert_eq!(pages.get::<String>("tagged").await, Ok(None));
    }
}

async fn own_stages(run: &Run) {
    let caches = with_own_stages(&run.caches, None);
    run.value(&caches.cache("own").serializer("own").open().unwrap(), "serializer", "x".repeat(20)).await;
    run.value(&caches.cache("own").compressor("own").open().unwrap(), "compressor", "x".repeat(20)).await;
    let content = BTreeMap::from([("aa", 0.5), ("b", 0.1)]);
    run.value(&caches.cache("own").identity("own").open().unwrap(), Key::with_content("a:%{é}", &content).unwrap(), 1).await;
}

async fn formats(run: &Run) {
    let open = |format| {
        let caches = with_own_stages(&run.caches, Some(format));
        caches.cache("own").identity("own").serializer("own").compressor("own").open().unwrap()
    };
    run.value(&open("1"), "a", "x".repeat(20)).await;
    run.value(&open("1").with_tags(["books"]).unwrap(), Key::with_content("b", &1).unwrap(), "y".repeat(20)).await;
    assert!(matches!(open("2").get::<String>("a").await, Err(Error::Corrupt(Corrupt::OtherFormat { .. }))));
}

async fn counters(run: &Run) {
    let open = |name: &str| run.caches.cache(name);
    let tagged = open("tagged").open().unwrap().with_tags(["books"]).unwrap();
    let others = [open("cbor"), open("json").serializer("json"), open("herd").expire(DECADES).herd(HERD)];
    for counters in others.map(|builder| builder.open().unwrap()).iter().chain([&tagged]) {
        if run.writes() {
            // Only a set gives a counter a stale period. The next increment changes an entry that exists.
            if counters.name() == "herd" {
                counters.set("visits", &1, None).await.unwrap();
            } else {
                counters.increment("visits", 1, None).await.unwrap();
            }
            counters.increment("visits", -70_001, None).await.unwrap();
        } else {
            assert_eq!(counters.get("visits").await, Ok(Some(-70_000)), "{}", counters.name());
            assert_eq!(counters.increment("visits", 70_005, None).await, Ok(5), "{}", counters.name());
        }
    }
}

async fn limiter(run: &Run) {
    const KEY: &str = "user:7 %{é}";
    let limiter = run.caches.rate_limiter("logins", Rate::new(7, 2 * DECADES).capacity(6)).unwrap();
    let Step::Read { written } = run.step else { return assert!(limiter.take(KEY, 5).await.unwrap().allowed) };
    let full_at = UNIX_EPOCH.elapsed().unwrap() + limiter.take(KEY, 0).await.unwrap().full_after;
    assert!(full_at.abs_diff(written + 2 * DECADES * 5 / 7) < Duration::from_hours(1), "{full_at:?}");
}

async fn encrypted(run: &Run) {
    let with = |keyring| run.caches.with_defaults(CacheSettings::default().encryption(keyring)).unwrap();
    let caches = with(Keyring::from_file(&run.key_file).unwrap());
    let cards = caches.cache("cards").open().unwrap();
    run.value(&cards, "first-key", 4111).await;
    run.value(&cards, "compressed", long_text()).await;
    run.failure(&cards, "failed").await;
    let own = with_own_stages(&caches, Some("1")).cache("cards").serializer("own").expire(DECADES).herd(HERD).open().unwrap();
    run.value(&own.with_tags(["books"]).unwrap(), "tags-and-digests", 4000).await;
    if run.writes() {
        for (key, secret, value) in [("second-key", 0x22, 4222), ("retired-key", 0x33, 4333)] {
            let cards = with(Keyring::new(EncryptionKey::from_bytes([secret; 32]))).cache("cards").open().unwrap();
            cards.set(key, &value, None).await.unwrap();
        }
    } else {
        assert_eq!(cards.get("second-key").await, Ok(Some(4222)));
        assert!(matches!(cards.get::<u16>("retired-key").await, Err(Error::Corrupt(Corrupt::RetiredEncryptionKey { .. }))));
    }
}

fn http_cache(caches: &Caches) -> HttpCacheLayer {
    HttpCacheLayer::open(caches, "site", HttpCacheOptions::default()).unwrap()
}

/// Requests a page. Its body is the stored one, or else that of the handler.
async fn page(cache: &HttpCacheLayer, uri: &str, header: Option<(&str, &str)>, vary: bool, of_handler: &str) -> String {
    let headers = [
        ("date", "Thu, 01 Jan 2026 00:00:00 GMT"),
        ("cache-control", "public, max-age=2000000000"),
        ("etag", "\"1\""),
        ("cache-tag", "books"),
    ];
    let headers: Vec<_> = headers.into_iter().chain(vary.then_some(("vary", "Accept-Language, Accept-Encoding"))).collect();
    let (sent, body) = (headers.clone(), Bytes::from(of_handler.to_owned()));
    let handler = service_fn(move |_: Request<Full<Bytes>>| {
        let response = sent.iter().fold(Response::builder(), |response, (name, value)| response.header(*name, *value));
        std::future::ready(Ok::<_, Infallible>(response.body(Full::new(body.clone())).unwrap()))
    });
    let request = header.into_iter().fold(Request::get(uri), |request, (name, value)| request.header(name, value));
    let response = cache.layer(handler).oneshot(request.body(Full::default()).unwrap()).await.unwrap();
    assert_eq!(response.status(), 200);
    for (name, value) in headers {
        assert_eq!(response.headers()[name], value);
    }
    String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().into()).unwrap()
}

impl Run {
    async fn page(&self, caches: &Caches, uri: &str, header: Option<(&str, &str)>, vary: bool, body: &str) {
        let of_handler = if self.writes() { body } else { "not from the cache" };
        assert_eq!(page(&http_cache(caches), uri, header, vary, of_handler).await, body, "{uri} with {header:?}");
        caches.wait_idle().await;
    }
}

async fn http_responses(run: &Run) {
    const URI: &str = "http://example.com/books/%C3%A9?page=2";
    run.page(&run.caches, URI, None, false, "plain").await;
    run.page(&run.caches, URI, Some(("authorization", "Bearer a")), false, "authorized").await;
    if !run.writes() {
        // A cache that has got a compressor since then.
        run.page(&compressing(run), URI, None, false, "plain").await;
        assert!(http_cache(&run.caches).purge_tag("books").await.unwrap());
        assert_eq!(page(&http_cache(&run.caches), URI, None, false, "new").await, "new");
    }
}

async fn http_secure(run: &Run) {
    run.page(&run.caches, "https://example.com/", None, false, "secure").await;
}

/// The request to 85c1061 had `br, gzip`, because that release did not sort the encodings.
async fn http_variants(run: &Run) {
    for header in [("accept-language", "de, en;q=0.5"), ("accept-encoding", "gzip, br")] {
        run.page(&run.caches, "http://example.com/", Some(header), true, header.1).await;
    }
}

fn compressing(run: &Run) -> Caches {
    run.caches.with_settings("site", CacheSettings::default().compressor("zlib")).unwrap()
}

async fn http_compressed(run: &Run) {
    run.page(&compressing(run), "http://example.com/", None, false, &long_text()).await;
}

async fn lock(run: &Run) {
    let locks = run.locks.with_prefix(Prefix::new("shop:").unwrap()).with_holder(Holder::new("web-1").unwrap());
    let guard = locks.lock("report").try_acquire().await.unwrap();
    let Step::Read { written } = run.step else { return drop(guard.unwrap().hand_over().await.unwrap()) };
    assert!(guard.is_none());
    let held = locks.inspect("report").await.unwrap();
    assert_eq!(held[0].holders()[0].label.as_ref().map(Holder::as_str), Some("web-1"));
    assert!(Duration::from_micros(held[0].fence().unwrap()).abs_diff(written) < Duration::from_hours(1));
}
