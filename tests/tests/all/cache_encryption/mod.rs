//! What a server and another program see of an encrypted cache.

use std::convert::Infallible;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use bellwether::cache::{CacheSettings, EncryptionKey, Found, Herd, Keyring, Vacancy};
use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
use bellwether::{GuestPolicy, Runtime};
use bellwether_tests::python_with;
use bellwether_tests::{Server, ServerOptions};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use tower::{Layer as _, ServiceExt as _, service_fn};

const MARK: &str = "4111222233334";
const HOUR: Duration = Duration::from_hours(1);

/// How many entries [`write_in_every_way`] leaves.
const ENTRIES: usize = 19;

async fn write_in_every_way(runtime: &Runtime) {
    let (caches, number) = (runtime.caches(), MARK.parse::<i64>().unwrap());
    let open = || caches.cache("cards").serializer("json").compressor("none").expire(HOUR).cache_failures(HOUR);
    let (cache, herd) = (open().open().unwrap(), open().herd(Herd { herd_timeout: HOUR, extend_timeout: HOUR }).open().unwrap());
    let vacancy = async |key| match cache.lookup::<i64>(key, Duration::ZERO).await.unwrap() {
        Found::Vacant(vacancy) => vacancy,
        found => panic!("{found:?}"),
    };
    cache.set("set", &number, None).await.unwrap();
    assert!(herd.touch("set", None).await.unwrap());
    herd.set("herd", &number, None).await.unwrap();
    cache.set_many([("set-1", number), ("set-2", number)], None).await.unwrap();
    open().serializer("none").open().unwrap().set_bytes("bytes", MARK.as_bytes(), None).await.unwrap();
    cache.set_if_absent("absent", &number, None).await.unwrap();
    cache.update("update", |_: Option<i64>| number).await.unwrap();
    let guard = runtime.locks().lock("cards").try_acquire().await.unwrap().unwrap();
    cache.update_under(&guard, "under", |_: Option<i64>| number).await.unwrap();
    cache.increment("counter", number, None).await.unwrap();
    cache.get_or_insert_with("computed", || async { number }).await.unwrap();
    cache.get_or_insert_many_with(["many-1", "many-2"], |_| async { vec![number; 2] }).await.unwrap();
    herd.get_or_refresh_with("refreshed", move || async move { Ok::<_, Infallible>(number) }).await.unwrap();
    let ahead = open().settings(CacheSettings::default().fill_in_background(true)).open().unwrap();
    ahead.get_or_insert_with("pending", || async { number }).await.unwrap();
    vacancy("tagged").await.fill_tagged(&number, None, ["tag"]).await.unwrap();
    Vacancy::fill_many([(vacancy("filled").await, number)], None).await;
    vacancy("paused").await.fail(MARK, HOUR).await.unwrap();
    cache.get_or_try_insert_with("failed", || async { Err::<i64, _>(MARK) }).await.unwrap_err();
    caches.wait_idle().await;

    let handler = service_fn(|_: Request<Full<Bytes>>| async {
        Ok::<_, Infallible>(Response::builder().header("cache-control", "max-age=600").body(Full::<Bytes>::from(MARK)).unwrap())
    });
    let service = HttpCacheLayer::open(&caches, "pages", HttpCacheOptions::default()).unwrap().layer(handler);
    for is_hit in [false, true] {
        let response = service.clone().oneshot(Request::get("http://shop/").body(Full::default()).unwrap()).await.unwrap();
        let status = response.headers()["cache-status"].to_str().unwrap().to_owned();
        assert_eq!(status.contains("hit") || status.contains("collapsed"), is_hit, "{status}");
        assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), MARK);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_value_appears_neither_in_the_traffic_nor_in_the_dump() {
    // The run without keys shows that the search finds the mark of each call.
    for (keyring, visible) in [(None, ENTRIES), (Some(Keyring::new(EncryptionKey::generate().unwrap())), 0)] {
        let server = Server::start_with(ServerOptions::default().with(&["rdbcompression", "no"])).unwrap();
        let mut monitor = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
        monitor.write_all(b"MONITOR\r\n").unwrap();
        let mut traffic = BufReader::new(monitor).lines().map(Result::unwrap);
        assert_eq!(traffic.next().unwrap(), "+OK");
        let runtime = Runtime::builder().store(server.url()).cache_defaults(CacheSettings::default().encryption(keyring));
        write_in_every_way(&runtime.build().await.unwrap()).await;
        server.command::<()>(&["SAVE"]).unwrap();
        server.command::<()>(&["ECHO", "end-of-traffic"]).unwrap();
        let sent = traffic.take_while(|line| !line.contains("end-of-traffic")).filter(|line| line.contains(MARK)).count();
        let dump = std::fs::read(server.file("dump.rdb")).unwrap();
        assert_eq!((String::from_utf8_lossy(&dump).matches(MARK).count(), sent.min(ENTRIES)), (visible, visible));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_entry_of_a_tenant_is_decrypted_by_libsodium() {
    let (server, key, python) =
        (Server::start().unwrap(), EncryptionKey::generate().unwrap(), python_with(&["pynacl==1.5.0"]).unwrap());
    let runtime = Runtime::builder().store(server.url()).build().await.unwrap();
    let tenant = runtime.tenant("shop", GuestPolicy::default().encryption(Keyring::new(key.clone()))).unwrap();
    // Neither takes the tenant's keys away.
    tenant.set_policy(GuestPolicy::default()).unwrap();
    tenant.set_policy(GuestPolicy::default().encryption(Keyring::new(EncryptionKey::generate().unwrap()))).unwrap_err();
    let cache = tenant.caches().cache("cards").serializer("none").open().unwrap();
    for (tags, value) in [(&[][..], MARK.to_owned()), (&["a tag that is longer than the head of a scan"], MARK.repeat(100))] {
        cache.with_tags(tags).unwrap().set_bytes("7", value.as_bytes(), None).await.unwrap();
        assert_eq!(cache.stats(9).await.unwrap().key_ids, [(key.id(), 1)].into());
        let (name, file) = (cache.entry_key("7").await.unwrap(), server.file("entry"));
        std::fs::write(&file, server.command::<Vec<u8>>(&["GET", &name]).unwrap()).unwrap();
        let read =
            Command::new(&python).args(["-c", include_str!("decrypt.py"), &key.expose_secret(), &name, &file]).output().unwrap();
        assert_eq!(read.stdout, value.as_bytes(), "{}", String::from_utf8_lossy(&read.stderr));
    }
}
