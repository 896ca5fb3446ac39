//! What a test of a guest can control: requests, the platform's functions, settings, the clock, and the store.
#![cfg(all(feature = "system", not(target_family = "wasm")))]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::thread;
use std::time::Duration;

use bellwether_guest::blocking::{Cache, CacheOptions, Error, Herd, Lock, LockOptions, Rate, RateLimiter, Ttl};
use bellwether_guest::system::http::{Request, Response};
use bellwether_guest::system::{RequestError, send, send_within, setting, setting_or, sleep};
use bellwether_guest::testing::{Host, advance, answer_requests, block_on, set_outage, set_setting};

const HOUR: Duration = Duration::from_hours(1);

fn get(url: &str) -> Request<&'static str> {
    Request::get(url).body("").unwrap()
}

#[test]
fn request_gets_the_answer_of_its_own_test() {
    answer_requests(|request| Ok(Response::new([request.method().as_str().as_bytes(), request.body()].concat())));
    assert_eq!(send(Request::put("https://api.test/a").body(" it").unwrap()).unwrap().body(), b"PUT it");
    let unanswered = Host::new().enter(|| send(get("https://api.test/?key=secret"))).unwrap_err();
    assert_eq!(
        unanswered.to_string(),
        "the request to api.test has failed: a test sends nothing: call `testing::answer_requests`"
    );
}

#[test]
fn request_needs_a_whole_url_without_a_password() {
    for url in ["/events", "api.test", "ftp://api.test/", "http://ann:secret@api.test/"] {
        let error = send(get(url)).unwrap_err();
        assert!(matches!(error, RequestError::Invalid(_)) && !error.to_string().contains("secret"), "{error}");
    }
}

#[test]
fn request_to_a_slow_server_times_out() {
    answer_requests(|_| {
        advance(HOUR);
        Ok(Response::default())
    });
    let host = "api.test:81".to_owned();
    assert_eq!(send_within(get("http://api.test:81"), HOUR / 2).unwrap_err(), RequestError::TimedOut { host });
    assert!(send_within(get("http://api.test"), HOUR).is_ok() && send(get("http://api.test")).is_ok());
}

#[test]
fn setting_comes_from_the_test_and_then_from_the_environment() {
    assert_eq!(setting("PATH").ok(), std::env::var("PATH").ok());
    set_setting("PATH", "");
    assert_eq!(setting_or("PATH", "default").unwrap(), "");
    for name in ["absent-setting", "", "a=b", "a\0"] {
        assert!(matches!(setting(name), Err(Error::Invalid(why)) if why.contains("set_setting")));
        assert_eq!(setting_or(name, "default").unwrap(), "default");
    }
}

#[test]
fn advance_moves_only_the_clock_of_its_host() {
    let open = || Cache::open("tokens").unwrap();
    let (own, other) = (open(), Host::new().enter(open));
    for cache in [&own, &other] {
        cache.set_for("api", "t1", 2 * HOUR).unwrap();
    }
    advance(HOUR);
    assert!(matches!(own.ttl("api"), Ok(Ttl::Remaining(left)) if left <= HOUR && left > HOUR / 2));
    advance(Duration::MAX);
    assert_eq!((own.exists("api"), other.exists("api")), (Ok(false), Ok(true)));
}

#[test]
fn advance_ends_only_leases_that_are_not_renewed() {
    let renewed = Lock::open("renewed", LockOptions::default()).unwrap().acquire().unwrap();
    let lock = bellwether_guest::Lock::open("plain", LockOptions::default().renew(false)).unwrap();
    let plain = block_on(lock.acquire()).unwrap();
    advance(HOUR);
    assert_eq!((renewed.release(), block_on(plain.release())), (Ok(()), Err(Error::NotHeld)));
}

#[test]
fn sleep_of_several_threads_outlasts_a_rate_limit() {
    let host = Host::current();
    let wait = || {
        let limiter = RateLimiter::open("api", Rate::new(1, HOUR)).unwrap();
        while let decision = limiter.take("all", 1).unwrap()
            && !decision.allowed
        {
            sleep(decision.retry_after);
        }
    };
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| host.enter(wait));
        }
    });
}

#[test]
fn cache_without_herd_serves_nothing_after_its_expiry() {
    let herd = CacheOptions::platform().herd(Herd { herd_timeout: 9 * HOUR, extend_timeout: HOUR });
    for (name, options, served) in [("with", herd.clone(), Some(1)), ("without", herd.without_herd(), None)] {
        let cache = Cache::open_with(name, options).unwrap();
        cache.set_for("api", &1, HOUR).unwrap();
        advance(2 * HOUR);
        // The first reader is asked to compute the value.
        assert_eq!([(); 2].map(|()| cache.get("api").unwrap()), [None, served]);
    }
}

#[test]
fn outage_fails_calls_until_it_ends() {
    let (cache, lock) = (Cache::open("sales").unwrap(), Lock::open("sales", LockOptions::default()).unwrap());
    cache.set("a", &1).unwrap();
    set_outage(true);
    assert!(matches!(cache.increment("a", 1), Err(Error::Unavailable(_))));
    assert!(matches!(lock.acquire(), Err(Error::Unavailable(_))));
    assert_eq!(cache.get_or_insert_with("a", || 7), Ok(7));
    assert_eq!(Host::new().enter(|| Cache::open("sales")?.increment("a", 1)), Ok(1));
    set_outage(false);
    assert_eq!(cache.increment("a", 1), Ok(2));
    lock.acquire().unwrap().release().unwrap();
}

mod bindings {
    pub(crate) fn stock(_: &str, _: Option<&[u8]>) -> u32 {
        unreachable!()
    }

    pub(crate) fn ping() {}
}

bellwether_guest::platform_functions! {
    /// How many pieces are left.
    fn stock(article: &str, batch: Option<&[u8]>) -> u32 = bindings::stock;
    /// Says that the plugin is alive.
    fn ping() = bindings::ping;
}

#[test]
fn import_gets_its_latest_answer() {
    stock::answer(|_, _| 1);
    stock::answer(|article, batch| u32::from(article == "tea") + u32::from(batch.is_some()));
    assert_eq!(stock("tea", Some(b"a")), 2);
}

#[test]
#[should_panic(expected = "the import `ping` has no answer: call `ping::answer(…)`")]
fn import_without_an_answer_fails_the_test() {
    ping();
}

// A world that exports only interfaces has no `Guest`.
bellwether_guest::check_exports!((), bindings);
