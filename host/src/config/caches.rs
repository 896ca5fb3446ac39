//! Turns `[cache]` and the tables of `[caches]` into policies.

use std::time::Duration;

use super::build::{Refused, set_size, set_time, set_usize};
use super::file::{self, Envelope, OwnCache, Part};
use super::units::{OrNone, Time};
use crate::cache::{
    CacheLimits, CacheOptions, CachePolicy, EnvelopeChoice, ForeignLayout, Herd, NearLimits, Pins, StageChoice, Tuning,
};
use crate::names::KeyPrefixes;

/// The policy of all caches.
pub(super) fn policy(cache: &file::Cache) -> Result<CachePolicy, Refused> {
    let settings = settings(cache);
    if let Some(field) = first_that_needs_the_envelope(&settings).filter(|_| settings.is_bare()) {
        let why = "needs the envelope around entries, and `cache.envelope` is \"none\": leave one of the two out";
        return Err(Refused::Field(field, why).within("cache"));
    }
    let mut limits = CacheLimits::default();
    set_usize(&mut limits.key_bytes, cache.max_key, "cache.max_key")?;
    set_usize(&mut limits.content_bytes, cache.max_content, "cache.max_content")?;
    set_usize(&mut limits.value_bytes, cache.max_value, "cache.max_value")?;
    set_usize(&mut limits.batch_bytes, cache.max_batch_bytes, "cache.max_batch_bytes")?;
    limits.batch_entries = cache.max_batch.unwrap_or(limits.batch_entries);
    let mut near = NearLimits::default();
    set_size(&mut near.bytes, cache.near_size);
    set_time(&mut near.age, cache.near_age);
    Ok(CachePolicy { defaults: options(&settings), pins: pins(&cache.pin), limits, near, in_metrics: cache.in_metrics.clone() })
}

/// The options and pins of one cache. What it leaves out comes from `[cache]`. Stages are left to the platform, because they can be set
/// elsewhere too, for example by the command line.
pub(super) fn own_policy(own: &OwnCache, cache: &file::Cache) -> Result<(CacheOptions, Pins), Refused> {
    let all = settings(cache);
    if let Some(field) = first_that_needs_the_envelope(own) {
        if own.is_bare() {
            return Err(Refused::Field(
                field,
                "needs the envelope around entries, and `envelope` is \"none\": leave one of the two out",
            ));
        }
        if own.envelope.is_none() && all.is_bare() {
            return Err(Refused::Field(
                field,
                "needs the envelope around entries, and `cache.envelope` is \"none\": add `envelope = \"standard\"` to this table",
            ));
        }
    }
    // A cache that gives up the envelope also gives up what needs it.
    let enveloped = if own.is_bare() { OwnCache::default() } else { all.clone() };
    let own = OwnCache {
        herd: own.herd.or(enveloped.herd),
        expire: own.expire.or(all.expire),
        jitter: own.jitter.or(all.jitter),
        refresh_ahead: own.refresh_ahead.or(enveloped.refresh_ahead),
        stale_if_error: own.stale_if_error.or(enveloped.stale_if_error),
        failures: own.failures.or(enveloped.failures),
        ..own.clone()
    };
    let pins = pins(own.pin.as_ref().unwrap_or(&cache.pin));
    // Complete, so that nothing that was turned off comes back from `[cache]`.
    Ok((CacheOptions { tuning: Some(tuning(&own)), ..options(&own) }, pins))
}

/// The layout of one cache, if it is another program's.
pub(super) fn layout(own: &OwnCache) -> Result<Option<ForeignLayout>, Refused> {
    let layout = ForeignLayout::default().key_prefixes(KeyPrefixes::new(&own.key_prefixes)?);
    Ok(Some(layout.optional_compression(own.optional_compression)).filter(|layout| *layout != ForeignLayout::default()))
}

/// Those settings of `[cache]` that each cache can have for itself.
fn settings(cache: &file::Cache) -> OwnCache {
    OwnCache {
        version: cache.version.clone(),
        herd: cache.herd,
        expire: cache.expire,
        jitter: cache.jitter,
        refresh_ahead: cache.refresh_ahead,
        stale_if_error: cache.stale_if_error,
        failures: cache.failures,
        identity: cache.identity.clone(),
        serializer: cache.serializer.clone(),
        compressor: cache.compressor.clone(),
        near: cache.near,
        reads_serializers: Some(cache.reads_serializers.clone()),
        reads_compressors: Some(cache.reads_compressors.clone()),
        envelope: Some(cache.envelope.unwrap_or(Envelope::Standard)),
        pin: Some(cache.pin.clone()),
        ..OwnCache::default()
    }
}

impl OwnCache {
    fn is_bare(&self) -> bool {
        self.envelope == Some(Envelope::None)
    }
}

fn first_that_needs_the_envelope(settings: &OwnCache) -> Option<&'static str> {
    let needing = [
        ("herd", settings.herd.is_some_and(|herd| herd.0.is_some())),
        ("refresh_ahead", settings.refresh_ahead.is_some_and(|percent| percent > 0)),
        ("stale_if_error", settings.stale_if_error.is_some_and(|time| time.0.is_some())),
        ("failures", settings.failures.is_some_and(|time| time.0.is_some())),
    ];
    needing.into_iter().find(|(_, given)| *given).map(|(field, _)| field)
}

fn options(settings: &OwnCache) -> CacheOptions {
    let stage = |name: &Option<String>| name.as_deref().map_or(StageChoice::Default, StageChoice::from);
    let reads = |names: &Option<Vec<String>>| {
        names.as_ref().map(|names| names.iter().map(|name| StageChoice::from(name.as_str())).collect())
    };
    let herd = |herd: file::Herd| Herd { herd_timeout: herd.timeout.0, extend_timeout: herd.extend_timeout.0 };
    CacheOptions {
        herd: settings.herd.and_then(|herd| herd.0).map(herd),
        tuning: Some(tuning(settings)).filter(|tuning| *tuning != Tuning::default()),
        expire: time(settings.expire),
        near: settings.near,
        identity: stage(&settings.identity),
        serializer: stage(&settings.serializer),
        compressor: stage(&settings.compressor),
        reads_serializers: reads(&settings.reads_serializers),
        reads_compressors: reads(&settings.reads_compressors),
        envelope: match settings.envelope {
            None => EnvelopeChoice::Default,
            Some(Envelope::Standard) => EnvelopeChoice::Standard,
            Some(Envelope::None) => EnvelopeChoice::None,
        },
    }
}

fn tuning(settings: &OwnCache) -> Tuning {
    Tuning {
        jitter: settings.jitter.unwrap_or(0),
        refresh_ahead: settings.refresh_ahead.unwrap_or(0),
        stale_if_error: time(settings.stale_if_error),
        failures: time(settings.failures),
    }
}

fn time(setting: Option<OrNone<Time>>) -> Option<Duration> {
    setting?.0.map(|time| time.0)
}

fn pins(parts: &[Part]) -> Pins {
    let pinned = |part| parts.contains(&part);
    Pins {
        herd: pinned(Part::Herd),
        expire: pinned(Part::Expire),
        near: pinned(Part::Near),
        identity: pinned(Part::Identity),
        serializer: pinned(Part::Serializer),
        compressor: pinned(Part::Compressor),
        reads_serializers: pinned(Part::ReadsSerializers),
        reads_compressors: pinned(Part::ReadsCompressors),
        envelope: pinned(Part::Envelope),
    }
}
