//! The former ways to set up a cache.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{
    Cache, CacheLimits, CacheOptions, CachePolicy, CacheSettings, Caches, EnvelopeChoice, ForeignLayout, Found, Herd, NearLimits,
    Pinned, Pins, Resilience, StageChoice, Tuning,
};
use bellwether::config::Config;
use bellwether::error::{Denied, Error, Invalid, StageKind};
use bellwether::runtime::{Runtime, RuntimeBuilder};
use bellwether::store::memory::MemoryStore;

const SECOND: Duration = Duration::from_secs(1);
const HERD: Herd = Herd { herd_timeout: SECOND, extend_timeout: SECOND };

fn caches() -> Caches {
    Caches::new(Arc::new(MemoryStore::new()))
}

fn shown(cache: Result<Cache, Error>) -> String {
    format!("{:?}", cache.unwrap())
}

/// A value for every option, and the settings that mean the same.
fn every_option() -> (CacheOptions, CacheSettings) {
    let tuning = Tuning { jitter: 10, refresh_ahead: 100, stale_if_error: Some(2 * SECOND), failures: Some(3 * SECOND) };
    let options =
        CacheOptions::default().expire(9 * SECOND).herd(HERD).near(true).envelope(EnvelopeChoice::Standard).tuning(tuning);
    let settings = CacheSettings::default().expire(9 * SECOND).herd(HERD).near(true).envelope(EnvelopeChoice::Standard);
    let settings = settings.expiry_jitter(10).refresh_ahead(100).stale_if_error(2 * SECOND).cache_failures(3 * SECOND);
    (
        options.identity("none").serializer("json").compressor("lz4").reads_serializers(["cbor"]).reads_compressors(["zlib"]),
        settings.identity("none").serializer("json").compressor("lz4").reads_serializers(["cbor"]).reads_compressors(["zlib"]),
    )
}

fn platform() -> Caches {
    caches().with_defaults(every_option().1).unwrap()
}

#[test]
fn options_mean_the_same_as_settings_in_every_place() {
    let options = || every_option().0;
    for cache in [
        platform().open("c", None),
        caches().open("c", Some(options())),
        caches().cache("c").options(options()).open(),
        caches().with_policy(CachePolicy { defaults: options(), ..CachePolicy::default() }).open("c", None),
        caches().with_policy_of("c", options(), Pins::default()).open("c", None),
    ] {
        assert_eq!(shown(cache), shown(platform().cache("c").open()));
    }
    assert_eq!(platform().policy().defaults, options());
}

#[test]
fn options_turn_off_expiry_and_herd_protection_and_inherit_the_rest() {
    let open = |options| platform().open("c", Some(options));
    let expected = || platform().cache("c").expire(None).herd(None);
    assert_eq!(shown(open(CacheOptions::default())), shown(expected().open()));
    // A tuning replaces all parts of the platform's.
    let untuned = open(CacheOptions::default().tuning(Tuning::default()));
    assert_eq!(shown(untuned), shown(expected().expiry_jitter(0).cache_failures(None).open()));
}

#[test]
fn builder_setters_override_options_in_any_order() {
    let options = CacheOptions::default().expire(SECOND).serializer("postcard");
    let builders = [
        platform().cache("c").options(options.clone()).expire(2 * SECOND).compressor("none"),
        platform().cache("c").compressor("none").expire(2 * SECOND).options(options),
    ];
    let [one, other] = builders.map(|builder| builder.open().unwrap());
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
    assert_eq!((one.expire(), one.stage(StageKind::Serializer)), (Some(2 * SECOND), "postcard"));
}

#[test]
fn tuning_is_checked_even_if_a_setter_overrides_it() {
    let options = CacheOptions::default().tuning(Tuning { refresh_ahead: 1, ..Tuning::default() });
    let refused = caches().cache("c").options(options).refresh_ahead(0).open();
    assert_eq!(refused.unwrap_err(), Invalid::NeedsHerd { what: "refresh-ahead" }.into());
}

#[test]
fn policy_is_returned_as_it_was_given_and_follows_later_changes() {
    let policy = CachePolicy {
        defaults: every_option().0.tuning(Tuning::default()),
        pins: Pins { near: true, ..Pins::default() },
        limits: CacheLimits { key_bytes: 9, ..CacheLimits::default() },
        in_metrics: vec!["c".to_owned()],
        near: NearLimits { bytes: 9, age: SECOND },
    };
    let caches = caches().with_policy(policy.clone());
    assert_eq!(caches.policy(), &policy);
    let near = NearLimits::default();
    assert_eq!(caches.with_near_limits(near).policy(), &CachePolicy { near, ..policy.clone() });
    let lasting = caches.with_defaults(CacheSettings::default().expire(None)).unwrap();
    assert_eq!(lasting.policy().defaults, CacheOptions { expire: None, tuning: None, ..policy.defaults });
}

#[tokio::test]
async fn policy_replaces_earlier_options_and_pins_but_not_the_version() {
    let earlier = || every_option().1.pin([Pinned::Expire]).version(2);
    for replaced in [
        caches().with_defaults(earlier()).unwrap().with_policy(CachePolicy::default()),
        caches().with_settings("c", earlier()).unwrap().with_policy_of("c", CacheOptions::default(), Pins::default()),
    ] {
        assert_eq!(shown(replaced.open("c", None)), shown(caches().open("c", None)));
        assert_eq!(replaced.cache("c").expire(SECOND).open().unwrap().entry_key("k").await.unwrap(), "cache:c:k:{}v:2");
    }
}

#[test]
fn pins_deny_their_own_option() {
    let none = Pins::default();
    for (pins, name) in [
        (Pins { herd: true, ..none }, "herd"),
        (Pins { expire: true, ..none }, "expire"),
        (Pins { near: true, ..none }, "near"),
        (Pins { identity: true, ..none }, "identity"),
        (Pins { serializer: true, ..none }, "serializer"),
        (Pins { compressor: true, ..none }, "compressor"),
        (Pins { reads_serializers: true, ..none }, "reads-serializers"),
        (Pins { reads_compressors: true, ..none }, "reads-compressors"),
        (Pins { envelope: true, ..none }, "envelope"),
    ] {
        let bare = || CacheOptions::default().envelope(EnvelopeChoice::None);
        let all = caches().with_policy(CachePolicy { defaults: bare(), pins, ..CachePolicy::default() });
        for caches in [all, caches().with_policy_of("c", bare(), pins)] {
            let denied = caches.open("c", Some(every_option().0));
            assert!(matches!(denied, Err(Error::Denied(Denied::Pinned { part, .. })) if part == name), "{name}: {denied:?}");
        }
    }
}

#[tokio::test]
async fn versions_layouts_and_resilience_reach_their_caches() {
    let strict = Resilience::default().replace_unreadable(false);
    let layout = || ForeignLayout::default().optional_compression(true);
    let bare = || CacheOptions::default().envelope(EnvelopeChoice::None);
    let direct = caches().with_version("1").with_version_of("b", "2").with_resilience(strict);
    let direct = direct.with_layout_of("c", layout()).unwrap().with_policy_of("c", bare(), Pins::default());
    let builder = Runtime::builder().cache_version("1").cache_version_of("b", "2").cache_resilience(strict);
    let runtime = builder.cache_layout_of("c", layout()).cache_policy_of("c", bare(), Pins::default()).build().await.unwrap();
    for caches in [direct, runtime.caches()] {
        for (name, key) in [("a", "cache:a:k:{}v:1"), ("b", "cache:b:k:{}v:2")] {
            let cache = caches.open(name, None).unwrap();
            assert_eq!(cache.entry_key("k").await.unwrap(), key);
            cache.set("k", "text", None).await.unwrap();
            cache.get_or_insert_with("k", || async { 1 }).await.unwrap_err();
        }
        assert_eq!(caches.open("c", None).unwrap().layout(), &layout());
    }
}

#[test]
fn resilience_means_the_same_as_settings() {
    let resilience = Resilience::default().compute_without_store(false).stale_copies(SECOND);
    let settings = CacheSettings::default().compute_without_store(false).replace_unreadable(true).stale_copies(SECOND);
    let former = Runtime::builder().cache_resilience(resilience.soft_timeout(2 * SECOND).refresh_timeout(3 * SECOND));
    let present = Runtime::builder().cache_defaults(settings.soft_timeout(2 * SECOND).refresh_timeout(3 * SECOND));
    assert_eq!(format!("{former:?}"), format!("{present:?}"));
    assert_ne!(format!("{former:?}"), format!("{:?}", Runtime::builder()));
}

#[tokio::test]
async fn settled_waits_for_dropped_vacancies() {
    let store = Arc::new(MemoryStore::new());
    for caches in [Caches::new(store.clone()), Caches::new(store)] {
        assert!(matches!(caches.open("c", None).unwrap().lookup::<u8>("k", Duration::ZERO).await, Ok(Found::Vacant(_))));
        caches.settled().await;
    }
}

#[tokio::test]
async fn cache_defaults_do_not_depend_on_the_order_of_calls() {
    let policy = || CachePolicy {
        defaults: CacheOptions { serializer: "json".into(), compressor: "zlib".into(), ..CacheOptions::default() },
        ..CachePolicy::default()
    };
    let parts = |builder: RuntimeBuilder| {
        builder.default_stage(StageKind::Compressor, StageChoice::None).default_envelope(EnvelopeChoice::None)
    };
    let before = parts(Runtime::builder()).cache_policy(policy());
    let after = parts(Runtime::builder().cache_policy(policy()));
    for builder in [before, after] {
        let defaults = builder.build().await.unwrap().caches().policy().defaults.clone();
        assert_eq!((defaults.serializer, defaults.compressor), ("json".into(), StageChoice::None));
        assert_eq!(defaults.envelope, EnvelopeChoice::None);
    }
}

#[tokio::test]
async fn config_of_one_cache_keeps_its_pins_under_another_policy() {
    let config = Config::parse("version = 1\n[cache]\nexpire = '1h'\npin = ['expire']\n[caches.sessions]\nnear = false").unwrap();
    let runtime = config.into_builder().unwrap().cache_policy(CachePolicy::default()).build().await.unwrap();
    let sessions = || runtime.caches().cache("sessions");
    assert_eq!(sessions().open().unwrap().expire(), Some(Duration::from_hours(1)));
    assert!(matches!(sessions().expire(None).open(), Err(Error::Denied(_))));
}
