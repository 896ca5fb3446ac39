//! Caches that are opened option by option.

use super::*;

const HERD: Herd = Herd { herd_timeout: SECOND, extend_timeout: SECOND };

/// A platform with an expiry, herd protection, and tuning that needs it.
fn platform() -> Caches {
    let defaults = CacheSettings::default().expire(10 * SECOND).herd(HERD).serializer("json");
    caches().with_defaults(defaults.expiry_jitter(10).refresh_ahead(100)).unwrap()
}

fn rules(cache: &Cache) -> String {
    format!("{:?}", cache.inner.expiry.rules)
}

#[test]
fn builder_keeps_the_platforms_options_that_are_not_set() {
    let caches = platform();
    let opened = caches.cache("c").open().unwrap();
    let built = caches.cache("c").compressor("none").open().unwrap();
    let stages = [StageKind::Serializer, StageKind::Compressor].map(|kind| built.stage(kind).to_owned());
    assert_eq!((built.expire(), stages, rules(&built)), (Some(10 * SECOND), ["json", "none"].map(str::to_owned), rules(&opened)));
    assert_eq!(caches.cache("c").expire(None).open().unwrap().expire(), None);
}

#[test]
fn builder_setters_work_in_any_order() {
    let settings = CacheSettings::default().serializer("postcard");
    let caches = platform();
    let builders = [
        caches.cache("c").settings(settings.clone()).expire(2 * SECOND).compressor("none"),
        caches.cache("c").compressor("none").expire(2 * SECOND).settings(settings),
    ];
    let [one, other] = builders.map(|builder| builder.open().unwrap());
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
    assert_eq!((one.expire(), one.stage(StageKind::Serializer)), (Some(2 * SECOND), "postcard"));
}

#[test]
fn builder_tuning_changes_only_what_is_set() {
    let expected = caches().cache("c").herd(HERD).expiry_jitter(20).refresh_ahead(100).cache_failures(SECOND).open().unwrap();
    let built = platform().cache("c").cache_failures(SECOND).expiry_jitter(20).open().unwrap();
    assert_eq!(rules(&built), rules(&expected));
    // Without herd protection, the platform's `refresh_ahead` does not apply. A request for it is an error.
    let built = platform().cache("c").herd(None).cache_failures(SECOND).open().unwrap();
    assert!(!rules(&built).contains("refresh_ahead"), "{built:?}");
    let refused = platform().cache("c").herd(None).refresh_ahead(1).open();
    assert_eq!(refused.unwrap_err(), Invalid::NeedsHerd { what: "refresh-ahead" }.into());
    let refused = caches().cache("c").stale_if_error(SECOND).open();
    assert_eq!(refused.unwrap_err(), Invalid::NeedsHerd { what: "stale-if-error" }.into());
}

#[tokio::test]
async fn builder_opens_a_cache_with_copies_and_former_stages() {
    let caches = caches();
    caches.cache("c").serializer("json").compressor("none").open().unwrap().set("a", &1, None).await.unwrap();
    let builder = caches.cache("c").identity("default").near(true).envelope(EnvelopeChoice::Standard);
    let cache = builder.reads_serializers(["json"]).reads_compressors(["none"]).open().unwrap();
    assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(1));
}
