//! Turns `[cache]` and the tables of `[caches]` into settings.

use std::path::Path;

use super::build::{Refused, set_size, set_time, set_usize};
use super::file::{self, Envelope, OwnCache, Part};
use super::units::{OrNone, Size, Time};
use crate::cache::encryption::{KeySource, Keyring, PlainEntries};
use crate::cache::outage::OutageRules;
use crate::cache::{
    CacheLimits, CacheSettings, EnvelopeChoice, ForeignLayout, Herd, KeyPrefixes, NearLimits, Pinned, Rate, StageChoice,
    UPDATE_TIMEOUT,
};

/// The settings of all caches.
pub(super) fn settings_of_all(cache: &file::Cache) -> Result<CacheSettings, Refused> {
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
    // Defaults are filled in, so that a file which states them gives the same settings as one which leaves them out.
    let default = OutageRules::default();
    Ok(convert(&settings)
        .limits(limits)
        .version(cache.version.as_deref().unwrap_or_default())
        .expiry_jitter(cache.jitter.unwrap_or_default())
        .refresh_ahead(cache.refresh_ahead.unwrap_or_default())
        .compute_without_store(cache.compute_without_store.unwrap_or(default.computes))
        .replace_unreadable(cache.replace_unreadable.unwrap_or(default.replaces_unreadable))
        .stale_copies(cache.stale_copies.map_or(default.stale_copies, |time| time.0))
        .update_timeout(cache.update_timeout.map_or(UPDATE_TIMEOUT, |time| time.0))
        .soft_timeout(cache.soft_timeout.map_or(default.soft_timeout, |time| time.0))
        .refresh_timeout(cache.refresh_timeout.map_or(default.refresh_timeout, |time| time.0)))
}

pub(super) fn near_limits(cache: &file::Cache) -> NearLimits {
    let mut near = NearLimits::default();
    set_size(&mut near.bytes, cache.near_size);
    set_time(&mut near.age, cache.near_age);
    near
}

/// The settings of one cache.
pub(super) fn settings_of_one(own: &OwnCache, cache: &file::Cache) -> Result<CacheSettings, Refused> {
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
    let layout = ForeignLayout::default().key_prefixes(KeyPrefixes::new(&own.key_prefixes)?);
    let layout = Some(layout.optional_compression(own.optional_compression)).filter(|layout| *layout != ForeignLayout::default());
    // A cache that gives up the envelope also gives up what needs it.
    let enveloped = if own.is_bare() { OwnCache::default() } else { all.clone() };
    // These come from `[cache]` now, so that they stay if a program replaces the settings of all caches.
    let own = OwnCache {
        expire: own.expire.or(all.expire),
        max_expire: own.max_expire.or(all.max_expire),
        max_wait: own.max_wait.or(all.max_wait),
        jitter: own.jitter.or(all.jitter),
        pin: own.pin.clone().or(all.pin),
        herd: own.herd.or(enveloped.herd),
        refresh_ahead: own.refresh_ahead.or(enveloped.refresh_ahead),
        stale_if_error: own.stale_if_error.or(enveloped.stale_if_error),
        failures: own.failures.or(enveloped.failures),
        ..own.clone()
    };
    Ok(CacheSettings { layout, ..convert(&own) })
}

/// Adds the setting `encryption` of a table.
pub(super) fn with_encryption(
    settings: CacheSettings,
    given: Option<&OrNone<file::Encryption>>,
    base: &Path,
) -> Result<CacheSettings, Refused> {
    Ok(CacheSettings { encryption: given.map(|given| keyring(given.0.as_ref(), base)).transpose()?, ..settings })
}

pub(super) fn keyring(given: Option<&file::Encryption>, base: &Path) -> Result<Option<Keyring>, Refused> {
    let Some(given) = given else { return Ok(None) };
    let source = match (&given.key_file, &given.key_env) {
        _ if !cfg!(feature = "encryption") => {
            return Err(Refused::Field(
                "encryption",
                "is not built into this program: turn on bellwether's feature `encryption`",
            ));
        }
        (Some(file), None) => KeySource::File(base.join(file)),
        (None, Some(name)) => KeySource::Variable(name.clone()),
        _ => return Err(Refused::Field("encryption", "needs either `key_file` or `key_env`: give one of them")),
    };
    Ok(Some(Keyring::lazy(source).plain_entries(match given.plain_entries {
        Some(file::PlainEntries::Write) => PlainEntries::Write,
        Some(file::PlainEntries::Read) => PlainEntries::Read,
        Some(file::PlainEntries::Refuse) | None => PlainEntries::Refuse,
    })))
}

/// Those settings of `[cache]` that each cache can have for itself.
fn settings(cache: &file::Cache) -> OwnCache {
    OwnCache {
        version: cache.version.clone(),
        herd: cache.herd,
        expire: cache.expire,
        max_expire: cache.max_expire,
        max_wait: cache.max_wait,
        jitter: cache.jitter,
        refresh_ahead: cache.refresh_ahead,
        stale_if_error: cache.stale_if_error,
        failures: cache.failures,
        identity: cache.identity.clone(),
        serializer: cache.serializer.clone(),
        compressor: cache.compressor.clone(),
        compress_from: Some(cache.compress_from.unwrap_or(Size(0))),
        fill_in_background: Some(cache.fill_in_background.unwrap_or(false)),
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

fn convert(given: &OwnCache) -> CacheSettings {
    let stage = |name: &Option<String>| name.as_deref().map(StageChoice::from);
    let reads = |names: &Option<Vec<String>>| Some(names.as_ref()?.iter().map(|name| StageChoice::from(name.as_str())).collect());
    let time = |time: Option<OrNone<Time>>| Some(time?.0.map(|time| time.0));
    let herd = |herd: file::Herd| Herd { herd_timeout: herd.timeout.0, extend_timeout: herd.extend_timeout.0 };
    let settings = CacheSettings {
        expire: time(given.expire),
        max_expire: time(given.max_expire),
        max_wait: time(given.max_wait),
        herd: given.herd.map(|given| given.0.map(herd)),
        near: given.near,
        identity: stage(&given.identity),
        serializer: stage(&given.serializer),
        compressor: stage(&given.compressor),
        compress_from: given.compress_from.map(|size| usize::try_from(size.0).unwrap_or(usize::MAX)),
        fill_in_background: given.fill_in_background,
        reads_serializers: reads(&given.reads_serializers),
        reads_compressors: reads(&given.reads_compressors),
        envelope: given.envelope.map(|envelope| match envelope {
            Envelope::Standard => EnvelopeChoice::Standard,
            Envelope::None => EnvelopeChoice::None,
        }),
        jitter: given.jitter,
        refresh_ahead: given.refresh_ahead,
        stale_if_error: time(given.stale_if_error),
        failures: time(given.failures),
        version: given.version.clone(),
        rate: given.rate.map(|rate| Rate::new(rate.count, rate.period.0).capacity(rate.capacity.unwrap_or(rate.count))),
        ..CacheSettings::default()
    };
    match &given.pin {
        Some(parts) => settings.pin(parts.iter().copied().map(pinned)),
        None => settings,
    }
}

fn pinned(part: Part) -> Pinned {
    match part {
        Part::Herd => Pinned::Herd,
        Part::Expire => Pinned::Expire,
        Part::Near => Pinned::Near,
        Part::Identity => Pinned::Identity,
        Part::Serializer => Pinned::Serializer,
        Part::Compressor => Pinned::Compressor,
        Part::ReadsSerializers => Pinned::ReadsSerializers,
        Part::ReadsCompressors => Pinned::ReadsCompressors,
        Part::Envelope => Pinned::Envelope,
        Part::Rate => Pinned::Rate,
    }
}
