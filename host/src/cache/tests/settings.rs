//! Settings for all caches, for one name, and for one opened cache.

use super::*;
use crate::cache::{CacheLimits, CacheSettings, ForeignLayout, Pinned};

const HERD: Herd = Herd { herd_timeout: SECOND, extend_timeout: SECOND };

fn none() -> CacheSettings {
    CacheSettings::default()
}

fn shown(cache: &Cache) -> String {
    format!("{cache:?} {:?} {:?} {:?}", cache.inner.outage, cache.limits(), cache.inner.pipeline.key_suffix)
}

#[test]
fn settings_have_the_same_effect_in_all_three_places() {
    for settings in [
        none().expire(SECOND),
        none().herd(HERD).refresh_ahead(100).stale_if_error(SECOND),
        none().identity("none").serializer("json").stage(StageKind::Compressor, "none"),
        none().expiry_jitter(10).cache_failures(SECOND),
        none().version(2),
        none().compute_without_store(false).replace_unreadable(false),
        none().stale_copies(SECOND).soft_timeout(SECOND).refresh_timeout(SECOND),
        none().limits(CacheLimits { key_bytes: 1, ..CacheLimits::default() }),
    ] {
        let plain = shown(&caches().cache("c").open().unwrap());
        let opened = shown(&caches().cache("c").settings(settings.clone()).open().unwrap());
        assert_ne!(opened, plain, "{settings:?}");
        assert_eq!(shown(&caches().with_defaults(settings.clone()).unwrap().cache("c").open().unwrap()), opened);
        assert_eq!(shown(&caches().with_settings("c", settings.clone()).unwrap().cache("c").open().unwrap()), opened);
        assert_eq!(shown(&caches().with_settings("other", settings).unwrap().cache("c").open().unwrap()), plain);
    }
}

#[test]
fn settings_that_are_left_out_come_from_the_wider_place_in_any_order() {
    let all = |caches: Caches| caches.with_defaults(none().expire(SECOND).serializer("json").version(1).soft_timeout(SECOND));
    let one = |caches: Caches| caches.with_settings("c", none().expire(2 * SECOND))?.with_settings("c", none().version(2));
    let sum = none().expire(2 * SECOND).serializer("json").version(3).soft_timeout(SECOND);
    let expected = shown(&caches().cache("c").settings(sum).open().unwrap());
    for caches in [all(caches()).and_then(one), one(caches()).and_then(all)] {
        assert_eq!(shown(&caches.unwrap().cache("c").version(3).open().unwrap()), expected);
    }
}

#[test]
fn pins_are_inherited_unless_a_cache_has_its_own() {
    let pinned = caches().with_defaults(none().expire(SECOND).pin([Pinned::Expire])).unwrap();
    let caches =
        pinned.with_settings("longer", none().expire(2 * SECOND)).unwrap().with_settings("free", none().pin([])).unwrap();
    assert!(caches.cache("longer").expire(2 * SECOND).open().is_ok() && caches.cache("free").expire(None).open().is_ok());
    for name in ["longer", "other"] {
        assert!(matches!(caches.cache(name).expire(None).open(), Err(Error::Denied(_))), "{name}");
    }
}

#[test]
fn settings_are_refused_where_they_could_not_apply() {
    let layout = || none().layout(ForeignLayout::default().optional_compression(true));
    for refused in [
        caches().with_defaults(layout()).map(drop),
        caches().cache("c").settings(layout()).open().map(drop),
        caches().cache("c").settings(none().pin([Pinned::Herd])).open().map(drop),
    ] {
        assert!(matches!(refused, Err(Error::Invalid(Invalid::Config { .. }))), "{refused:?}");
    }
}

#[tokio::test]
async fn compress_from_leaves_smaller_values_readable_for_all() {
    let stages = Stages::builtin().with_compressor("own", Arc::new(crate::stage::builtin::ZlibStage)).unwrap();
    let (usual, from) = (caches().with_stages(stages), CacheSettings::default().compress_from(1000));
    let (for_all, for_one) =
        (usual.with_defaults(from.clone()).unwrap(), usual.with_settings("pages", from.clone().compressor("own")).unwrap());
    for (writer, compressor, compressed) in
        [(&usual, "zlib", 2), (&for_all, "zlib", 1), (&for_all, "own", 2), (&for_one, "own", 1)]
    {
        let [writer, reader] =
            [writer, &usual].map(|it| it.cache("pages").serializer("none").compressor(compressor).open().unwrap());
        for size in [999, 1000] {
            writer.set_bytes(size.to_string(), &vec![7; size], None).await.unwrap();
            assert_eq!(reader.get_bytes(size.to_string()).await.unwrap().unwrap(), vec![7; size]);
        }
        assert_eq!(reader.stats(9).await.unwrap().compressed, compressed, "{compressor}");
    }
    let pinned = usual.with_defaults(CacheSettings::default().pin([Pinned::Compressor])).unwrap();
    assert!(matches!(pinned.cache("pages").settings(from).open(), Err(Error::Denied(_))));
}
