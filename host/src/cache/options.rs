//! What the settings of a cache result in, and how a request is checked against the platform's.

use std::time::Duration;

use super::NearLimits;
use super::freshness::{EntryLifetime, FreshnessRules};
use super::pipeline::format::{Choices, EnvelopeChoice, choices};
use crate::backoff::random;
use crate::clock::Millis;
use crate::error::{Denied, Error, Invalid, StageKind};
use crate::stage::StageChoice;

/// The options with which a cache is opened, each with a value. [`CacheSettings`](super::CacheSettings) describe them.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use = "options do nothing until a cache is opened with them"]
pub struct CacheOptions {
    /// Herd protection, if any.
    pub herd: Option<Herd>,
    /// How long entries live that are set without an expiry of their own, from 1 ms to 100 years; `None`: until they are deleted.
    pub expire: Option<Duration>,
    /// Whether this process keeps copies of the values it reads (a near cache). The store invalidates them; see [`NearLimits`]
    /// for how old they can be. Has no effect if the store is in this process anyway. `None`: as the platform decides, by default
    /// no copies.
    pub near: Option<bool>,
    /// Derives an entry's name in the store from its key and content.
    pub identity: StageChoice,
    /// Turns values into bytes.
    pub serializer: StageChoice,
    /// Compresses the bytes.
    pub compressor: StageChoice,
    /// Further serializers of entries that can be read, while [`CacheOptions::serializer`] writes: for example those that the
    /// cache used before. `None`: as the platform decides.
    pub reads_serializers: Option<Vec<StageChoice>>,
    /// Further compressors, likewise.
    pub reads_compressors: Option<Vec<StageChoice>>,
    /// Whether entries are stored with an envelope around the payload.
    pub envelope: EnvelopeChoice,
    /// Further protection of the code that computes values; `None`: as the platform decides.
    pub tuning: Option<Tuning>,
}

/// Keeps many readers from computing one entry at the same time. The first reader after the expiry finds nothing and computes a
/// fresh value; the others still get the stale one. Does not concern entries without an expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Herd {
    /// How long after its expiry an entry can still be served while one reader computes it, from 1 ms.
    pub herd_timeout: Duration,
    /// How long that reader has before another one is asked to compute the value, from 1 ms.
    pub extend_timeout: Duration,
}

/// Protection of the code that computes values, beyond [`Herd`] protection. The default: none.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tuning {
    /// See [`CacheSettings::expiry_jitter`](super::CacheSettings::expiry_jitter).
    pub jitter: u8,
    /// See [`CacheSettings::refresh_ahead`](super::CacheSettings::refresh_ahead).
    pub refresh_ahead: u16,
    /// See [`CacheSettings::stale_if_error`](super::CacheSettings::stale_if_error).
    pub stale_if_error: Option<Duration>,
    /// See [`CacheSettings::cache_failures`](super::CacheSettings::cache_failures).
    pub failures: Option<Duration>,
}

/// What a platform decides about caches.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CachePolicy {
    /// The options of a cache that is opened without any, and the meaning of `default` for its stages.
    pub defaults: CacheOptions,
    /// Which of the defaults cannot be changed.
    pub pins: Pins,
    /// The largest sizes.
    pub limits: CacheLimits,
    /// The caches that [metrics](super::metrics) name; all others are `other` there.
    pub in_metrics: Vec<String>,
    /// How much is copied into this process, and for how long.
    pub near: NearLimits,
}

/// Which parts of [`CachePolicy::defaults`] cannot be changed: a different request is denied.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[allow(clippy::struct_excessive_bools, reason = "each part is pinned or not, whatever the others are")]
pub struct Pins {
    /// Herd protection.
    pub herd: bool,
    /// How long entries live, including those that are set with an expiry of their own.
    pub expire: bool,
    /// Whether this process keeps copies.
    pub near: bool,
    /// The identity.
    pub identity: bool,
    /// The serializer.
    pub serializer: bool,
    /// The compressor.
    pub compressor: bool,
    /// The further serializers of entries that can be read.
    pub reads_serializers: bool,
    /// The further compressors, likewise.
    pub reads_compressors: bool,
    /// The envelope.
    pub envelope: bool,
}

/// The largest sizes of keys, values and calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheLimits {
    /// The longest key, in bytes. An identity can be 1 KiB longer. Default: 16 KiB.
    pub key_bytes: usize,
    /// The largest content, in bytes of canonical CBOR. Default: 1 MiB.
    pub content_bytes: usize,
    /// The largest value, in bytes of CBOR, and in bytes after the serializer. Default: 16 MiB.
    pub value_bytes: usize,
    /// The most entries of one call. Default: 10,000.
    pub batch_entries: usize,
    /// The most bytes of all values of one call together, as CBOR. A read stops at the first value beyond the limit; a write
    /// beyond it writes nothing. Default: 64 MiB.
    pub batch_bytes: usize,
}

impl Default for CacheLimits {
    fn default() -> Self {
        Self { key_bytes: 16 << 10, content_bytes: 1 << 20, value_bytes: 16 << 20, batch_entries: 10_000, batch_bytes: 64 << 20 }
    }
}

/// Options that were checked against a policy.
#[derive(Debug)]
pub(super) struct ValidatedOptions {
    pub(super) expiry: Expiry,
    pub(super) near: bool,
    pub(super) identity: StageChoice,
    pub(super) serializer: StageChoice,
    pub(super) compressor: StageChoice,
    pub(super) formats: Choices,
}

/// How long entries live: the cache's default, and whether a call can choose another expiry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Expiry {
    default: Option<Millis>,
    pinned: bool,
    pub(super) rules: FreshnessRules,
}

impl CachePolicy {
    /// Checks options, and completes them by the defaults. `adjust` changes the tuning that follows from both.
    pub(super) fn resolve(
        &self,
        options: Option<CacheOptions>,
        adjust: impl FnOnce(Tuning) -> Tuning,
    ) -> Result<ValidatedOptions, Error> {
        let CachePolicy { defaults, pins, .. } = self;
        let tuning = options.as_ref().map(|options| options.tuning);
        let request = options.unwrap_or_else(|| defaults.clone());
        pinned("herd", pins.herd, defaults.herd, request.herd, |herd| match herd {
            None => "none".to_owned(),
            Some(herd) => format!("{:?} and {:?}", herd.herd_timeout, herd.extend_timeout),
        })?;
        pinned("expire", pins.expire, defaults.expire, request.expire, expiry_text)?;
        let formats = choices(defaults, *pins, &request)?;
        if request.herd.is_some() && formats.bare {
            return Err(Invalid::NeedsEnvelope { what: "herd" }.into());
        }
        let near = request.near.or(defaults.near).unwrap_or(false);
        pinned("near", pins.near, defaults.near.unwrap_or(false), near, |near| near.to_string())?;
        // Without options, tuning that needs an envelope is an error where the platform has none: it contradicts itself.
        let tuning = tuning.unwrap_or_else(|| defaults.tuning.filter(|_| formats.bare));
        let resolve = |tuning| FreshnessRules::resolve(tuning, defaults.tuning, request.herd.is_some(), formats.bare);
        let tuning = resolve(Some(adjust(resolve(tuning)?)))?;
        let rules = FreshnessRules::new(request.herd, tuning)?;
        let default = to_millis(request.expire)?;
        rules.lifetime(default, 0)?;
        let stage = |kind, pin, default: &StageChoice, request: &StageChoice| {
            let default = default.named(kind);
            let request = if *request == StageChoice::Default { default.clone() } else { request.clone() };
            let part = match kind {
                StageKind::Identity => "identity",
                StageKind::Serializer => "serializer",
                StageKind::Compressor => "compressor",
            };
            pinned(part, pin, &default, &request, ToString::to_string).map(|()| request)
        };
        Ok(ValidatedOptions {
            expiry: Expiry { default, pinned: pins.expire, rules },
            near,
            identity: stage(StageKind::Identity, pins.identity, &defaults.identity, &request.identity)?,
            serializer: stage(StageKind::Serializer, pins.serializer, &defaults.serializer, &request.serializer)?,
            compressor: stage(StageKind::Compressor, pins.compressor, &defaults.compressor, &request.compressor)?,
            formats,
        })
    }
}

impl Expiry {
    /// The lifetime of an entry that is set with this expiry.
    pub(super) fn lifetime(self, own: Option<Duration>) -> Result<EntryLifetime, Error> {
        Ok(self.rules.lifetime(self.expire(own)?, random())?)
    }

    fn expire(self, own: Option<Duration>) -> Result<Option<Millis>, Error> {
        let Some(own) = to_millis(own)? else { return Ok(self.default) };
        pinned("expire", self.pinned, self.default.map(Millis::duration), Some(own.duration()), expiry_text)?;
        Ok(Some(own))
    }

    /// The longest time for which the store keeps an entry that is set with this expiry; `None`: until it is deleted.
    pub(super) fn longest(self, own: Option<Duration>) -> Result<Option<Millis>, Error> {
        Ok(self.rules.lifetime(self.expire(own)?, 0)?.kept)
    }

    /// The expiry of entries that are set without one.
    pub(super) fn default(self) -> Option<Duration> {
        self.default.map(Millis::duration)
    }
}

fn to_millis(expire: Option<Duration>) -> Result<Option<Millis>, Invalid> {
    expire.map(|time| Millis::new("expire", time)).transpose()
}

fn expiry_text(expire: Option<Duration>) -> String {
    expire.map_or_else(|| "none".to_owned(), |time| format!("{time:?}"))
}

/// Denies a request that differs from the value to which the part is pinned.
pub(super) fn pinned<T: PartialEq>(
    part: &'static str,
    pin: bool,
    to: T,
    request: T,
    text: impl Fn(T) -> String,
) -> Result<(), Denied> {
    if pin && request != to { Err(Denied::Pinned { part, pinned: text(to), wish: text(request) }) } else { Ok(()) }
}
