//! How a cache behaves, and which parts of that the platform decides.

use std::time::Duration;

use super::NearLimits;
use super::freshness::{EntryLifetime, FreshnessRules};
use super::pipeline::format::{Choices, EnvelopeChoice, choices};
use crate::backoff::random;
use crate::clock::Millis;
use crate::error::{Denied, Error, Invalid, StageKind};
use crate::stage::StageChoice;

/// How a cache behaves. The default: entries that live until they are deleted, and the platform's stages.
///
/// The setters are for options that are values, for example from a configuration. In code,
/// [`Caches::cache`](super::Caches::cache) is shorter.
///
/// ```
/// # use {bellwether::cache::CacheOptions, std::time::Duration};
/// let options = CacheOptions::default().expire(Duration::from_secs(600)).serializer("json").compressor("none");
/// ```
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
///
/// A failed computation is reported by [`Cache::get_or_try_insert_with`], by its counterpart in the SDK for guests, and by
/// [`Vacancy::computation_failed`], which both of them call.
///
/// [`Cache::get_or_try_insert_with`]: super::Cache::get_or_try_insert_with
/// [`Vacancy::computation_failed`]: super::Vacancy::computation_failed
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tuning {
    /// The most by which an entry expires early, in percent of its time to live: 0 to 99. The actual part is random, so that
    /// entries which were set together do not expire together.
    pub jitter: u8,
    /// How eagerly readers compute a fresh value before the expiry, in percent; 0: not at all. The probability rises as the
    /// expiry approaches, and with the time that the value takes to compute, so a value that is read often hardly ever expires.
    /// 100 is the β = 1 of A. Vattani, F. Chierichetti, K. Lowenstein: Optimal Probabilistic Cache Stampede Prevention, PVLDB 8
    /// (8), 2015. Needs herd protection, with which the other readers get the present value meanwhile.
    pub refresh_ahead: u16,
    /// How long after its expiry a stale value can still be returned in place of a computation's error; the next attempt is made
    /// after [`Herd::extend_timeout`]. Stale values are kept at least that long, and served while a fresh one is computed. From 1
    /// ms; needs herd protection.
    pub stale_if_error: Option<Duration>,
    /// How long a failed computation is not repeated, from 1 ms. Meanwhile, other callers get the error's text, or the stale
    /// value if there is one; if the stale value ends first, the next caller tries then. `None`: the next caller tries at once,
    /// and callers that wait get the text after two failures in a row.
    pub failures: Option<Duration>,
}

/// What a platform decides about caches.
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

/// The options of one cache, in place of those of the [`CachePolicy`].
#[derive(Debug, Clone)]
pub(super) struct OwnPolicy {
    pub(super) defaults: CacheOptions,
    pub(super) pins: Pins,
}

impl Default for CacheLimits {
    fn default() -> Self {
        Self { key_bytes: 16 << 10, content_bytes: 1 << 20, value_bytes: 16 << 20, batch_entries: 10_000, batch_bytes: 64 << 20 }
    }
}

impl CacheOptions {
    /// Sets [`CacheOptions::herd`].
    pub fn herd(mut self, herd: impl Into<Option<Herd>>) -> Self {
        self.herd = herd.into();
        self
    }

    /// Sets [`CacheOptions::expire`].
    pub fn expire(mut self, expire: impl Into<Option<Duration>>) -> Self {
        self.expire = expire.into();
        self
    }

    /// Sets [`CacheOptions::near`].
    pub fn near(mut self, near: bool) -> Self {
        self.near = Some(near);
        self
    }

    /// Sets [`CacheOptions::identity`].
    pub fn identity(mut self, stage: impl Into<StageChoice>) -> Self {
        self.identity = stage.into();
        self
    }

    /// Sets [`CacheOptions::serializer`].
    pub fn serializer(mut self, stage: impl Into<StageChoice>) -> Self {
        self.serializer = stage.into();
        self
    }

    /// Sets [`CacheOptions::compressor`].
    pub fn compressor(mut self, stage: impl Into<StageChoice>) -> Self {
        self.compressor = stage.into();
        self
    }

    /// Sets [`CacheOptions::reads_serializers`].
    pub fn reads_serializers<S: Into<StageChoice>>(mut self, stages: impl IntoIterator<Item = S>) -> Self {
        self.reads_serializers = Some(stages.into_iter().map(Into::into).collect());
        self
    }

    /// Sets [`CacheOptions::reads_compressors`].
    pub fn reads_compressors<S: Into<StageChoice>>(mut self, stages: impl IntoIterator<Item = S>) -> Self {
        self.reads_compressors = Some(stages.into_iter().map(Into::into).collect());
        self
    }

    /// Sets [`CacheOptions::envelope`].
    pub fn envelope(mut self, envelope: EnvelopeChoice) -> Self {
        self.envelope = envelope;
        self
    }

    /// Sets [`CacheOptions::tuning`].
    pub fn tuning(mut self, tuning: Tuning) -> Self {
        self.tuning = Some(tuning);
        self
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

impl OwnPolicy {
    /// The policy for this cache. What its options leave to the platform comes from the `platform`'s.
    pub(super) fn over(&self, platform: &CachePolicy) -> CachePolicy {
        let CacheOptions {
            near, identity, serializer, compressor, reads_serializers, reads_compressors, envelope, tuning, ..
        } = &platform.defaults;
        let stage = |own: &StageChoice, platform: &StageChoice| if *own == StageChoice::Default { platform } else { own }.clone();
        let own = &self.defaults;
        // Settings that need an envelope are left out if this cache has none of its own accord.
        let bare = own.envelope == EnvelopeChoice::None;
        let reads = |own: &Option<Vec<StageChoice>>, platform: &Option<Vec<StageChoice>>| {
            own.clone().or_else(|| platform.clone().filter(|_| !bare))
        };
        let jitter = |tuning: Tuning| if bare { Tuning { jitter: tuning.jitter, ..Tuning::default() } } else { tuning };
        let defaults = CacheOptions {
            herd: own.herd,
            expire: own.expire,
            near: own.near.or(*near),
            identity: stage(&own.identity, identity),
            serializer: stage(&own.serializer, serializer),
            compressor: stage(&own.compressor, compressor),
            reads_serializers: reads(&own.reads_serializers, reads_serializers),
            reads_compressors: reads(&own.reads_compressors, reads_compressors),
            envelope: if own.envelope == EnvelopeChoice::Default { *envelope } else { own.envelope },
            tuning: own.tuning.or_else(|| tuning.map(jitter)),
        };
        CachePolicy { defaults, pins: self.pins, limits: platform.limits, near: platform.near, in_metrics: Vec::new() }
    }
}

impl CachePolicy {
    /// Checks options, and completes them by the defaults. `adjust` changes the tuning that follows from both.
    pub(super) fn resolve(
        &self,
        options: Option<CacheOptions>,
        adjust: impl FnOnce(&mut Tuning),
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
        let mut tuning = resolve(tuning)?;
        adjust(&mut tuning);
        let tuning = resolve(Some(tuning))?;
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
