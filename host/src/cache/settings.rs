//! The settings of a cache, and the three places where they can be given.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use super::Cache;
use super::encryption::Keyring;
use super::near::NearCaches;
use super::{CacheLimits, Caches, EnvelopeChoice, ForeignLayout, Herd, NearLimits, Rate, StageChoice, metrics};
use crate::error::{Error, Invalid, StageKind};
use crate::util::setters;

/// The default of [`CacheSettings::update_timeout`].
pub(crate) const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);

/// How a cache behaves. A setting that is left out comes from the row above:
///
/// | for | of [`Caches`] | of a runtime's builder | in the configuration |
/// | --- | --- | --- | --- |
/// | all caches | [`Caches::with_defaults`] | `cache_defaults` | `[cache]` |
/// | the cache with one name, wherever it is opened | [`Caches::with_settings`] | `cache_settings` | `[caches.NAME]` |
/// | one opened cache | [`CacheBuilder::settings`](super::CacheBuilder::settings) | | |
///
/// The first two belong to the platform, and apply to the caches of guests too.
///
/// ```
/// # use std::time::Duration;
/// use bellwether::cache::{CacheSettings, Caches, Pinned};
///
/// # fn main() -> Result<(), bellwether::Error> {
/// # let caches = Caches::new(std::sync::Arc::new(bellwether::store::memory::MemoryStore::new()));
/// let half_an_hour = CacheSettings::default().expire(Duration::from_secs(1800)).pin([Pinned::Expire]);
/// let caches = caches.with_defaults(CacheSettings::default().serializer("json"))?.with_settings("sessions", half_an_hour)?;
/// assert_eq!(caches.cache("sessions").open()?.expire(), Some(Duration::from_secs(1800)));
/// assert!(caches.cache("sessions").expire(None).open().is_err());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use = "settings do nothing until a cache has them"]
#[allow(clippy::option_option, reason = "a setting is left out, turned off, or has a value")]
pub struct CacheSettings {
    pub(crate) expire: Option<Option<Duration>>,
    pub(crate) max_expire: Option<Option<Duration>>,
    pub(crate) herd: Option<Option<Herd>>,
    pub(crate) near: Option<bool>,
    pub(crate) identity: Option<StageChoice>,
    pub(crate) serializer: Option<StageChoice>,
    pub(crate) compressor: Option<StageChoice>,
    pub(crate) compress_from: Option<usize>,
    pub(crate) reads_serializers: Option<Vec<StageChoice>>,
    pub(crate) reads_compressors: Option<Vec<StageChoice>>,
    pub(crate) envelope: Option<EnvelopeChoice>,
    pub(crate) encryption: Option<Option<Keyring>>,
    pub(crate) jitter: Option<u8>,
    pub(crate) refresh_ahead: Option<u16>,
    pub(crate) stale_if_error: Option<Option<Duration>>,
    pub(crate) failures: Option<Option<Duration>>,
    pub(crate) version: Option<String>,
    pub(crate) compute_without_store: Option<bool>,
    pub(crate) fill_in_background: Option<bool>,
    pub(crate) replace_unreadable: Option<bool>,
    pub(crate) stale_copies: Option<Duration>,
    pub(crate) soft_timeout: Option<Duration>,
    pub(crate) refresh_timeout: Option<Duration>,
    pub(crate) max_wait: Option<Option<Duration>>,
    pub(crate) update_timeout: Option<Duration>,
    pub(crate) rate: Option<Rate>,
    pub(crate) limits: Option<CacheLimits>,
    /// Sorted and without repetitions, so that the same pins are equal.
    pub(crate) pins: Option<Vec<Pinned>>,
    pub(crate) layout: Option<ForeignLayout>,
}

/// A setting that a platform can [pin](CacheSettings::pin).
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr)]
#[non_exhaustive]
#[strum(serialize_all = "kebab-case")]
pub enum Pinned {
    /// [`CacheSettings::herd`].
    Herd,
    /// [`CacheSettings::expire`], also for entries that are set with an expiry of their own. [`CacheSettings::max_expire`] allows
    /// shorter ones.
    Expire,
    /// [`CacheSettings::near`].
    Near,
    /// [`CacheSettings::identity`].
    Identity,
    /// [`CacheSettings::serializer`].
    Serializer,
    /// [`CacheSettings::compressor`] and [`CacheSettings::compress_from`].
    Compressor,
    /// [`CacheSettings::reads_serializers`].
    ReadsSerializers,
    /// [`CacheSettings::reads_compressors`].
    ReadsCompressors,
    /// [`CacheSettings::envelope`].
    Envelope,
    /// [`CacheSettings::rate`].
    Rate,
}

impl CacheSettings {
    setters! {
        /// How long entries live that are set without an expiry of their own, from 1 ms to 100 years. `None`: until they are deleted.
        ///
        /// If this is left out, a computed value lives for 24 hours, and any other entry until it is deleted.
        #[doc(alias = "TTL")]
        expire: impl Into<Option<Duration>> => Some,
        /// The longest expiry of an entry. A longer one, or none, is shortened to this, and a shorter one stays. Callers and guests cannot
        /// raise the platform's. `None`, the default: no limit. It does not apply to the keys of rate limiters.
        ///
        /// Herd protection keeps a stale value beyond its expiry, so [pin](Self::pin) that too if the time has to bound an entry's life.
        #[doc(alias = "TTL")]
        max_expire: impl Into<Option<Duration>> => Some,
        /// Serves a stale value for a while after its expiry, while one reader computes a fresh one. `None`, the default: no herd
        /// protection.
        herd: impl Into<Option<Herd>> => Some,
        /// Whether this process keeps copies of the values it reads. The store invalidates them, and [`NearLimits`] says how old they
        /// can be. It has no effect if the store is in this process anyway. False by default.
        near: bool => Some,
        /// The stage that derives an entry's name in the store from its key and content.
        identity: impl Into<StageChoice> => Some,
        /// The stage that turns values into bytes.
        serializer: impl Into<StageChoice> => Some,
        /// The stage that compresses the bytes.
        compressor: impl Into<StageChoice> => Some,
        /// Stores values uncompressed if they have fewer bytes after the serializer. They take more memory in the store, and less time to
        /// write and read. Every release reads such entries. With 0, the default, the compressor alone decides.
        ///
        /// A compressor that is not built in may do more than save memory. So a platform's size applies to it only if the settings for
        /// the cache's name give both.
        /// A cache without an envelope compresses every value, unless its [layout](ForeignLayout) makes that optional.
        compress_from: usize => Some,
        /// Whether entries are stored with an envelope around the payload.
        envelope: EnvelopeChoice => Some,
        /// Encrypts values and the texts of failures with these keys, after the compressor. The keys of entries, their tags and sizes stay
        /// visible. `None`, the default: no encryption. Callers and guests can neither turn off nor replace the platform's keys.
        ///
        /// A bucket or a cache without an envelope cannot be opened with keys. `None` in the settings for its name exempts it.
        #[cfg(feature = "encryption")]
        encryption: impl Into<Option<Keyring>> => Some,
        /// How eagerly readers compute a fresh value before the expiry, in percent. 100 suits most caches, and 0, the default, turns it
        /// off. It needs herd protection, with which the other readers get the present value meanwhile.
        ///
        /// The probability rises as the expiry approaches, and with the time that the value takes to compute. 100 is the β = 1 of
        /// A. Vattani, F. Chierichetti, K. Lowenstein: Optimal Probabilistic Cache Stampede Prevention, PVLDB 8 (8), 2015.
        refresh_ahead: u16 => Some,
        /// How long after its expiry a stale value can be returned in place of a computation's error, from 1 ms. The next attempt is
        /// made after [`Herd::extend_timeout`]. Stale values are kept at least that long, and served while a fresh one is computed. It
        /// needs herd protection. `None` by default.
        stale_if_error: impl Into<Option<Duration>> => Some,
        /// Whether values are computed while the store does not answer. Each process then computes a value once at a time, and does not
        /// store it. If not, the caller gets the store's error at once. True by default.
        ///
        /// This applies to callers that wait for a value without a deadline: [`Cache::get_or_try_insert_with`], its counterpart in the
        /// SDK for guests, and a [`Cache::lookup`] without a deadline.
        compute_without_store: bool => Some,
        /// Whether [`Cache::get_or_try_insert_with`] and its variants return the value of a missing entry while it is being stored. That saves
        /// the caller a round trip. False by default.
        ///
        /// Later calls through the same [`Caches`] wait for the fill of their entry, but a `get` in another process can still miss.
        /// Await [`Caches::wait_idle`] before the process exits, or other processes wait until the claim's lease ends.
        ///
        /// At most 1,024 values with 16 MiB are pending, and further callers wait for their fills. So do guests and the callers of
        /// [`Vacancy::fill`](super::Vacancy::fill), because they get the store's answer.
        fill_in_background: bool => Some,
        /// Whether an entry that cannot be read is a miss for [`Cache::lookup`] and for callers with a computation, of which one
        /// replaces it. If not, they get the error, as [`Cache::get`] always does. True by default. A counter is never replaced.
        replace_unreadable: bool => Some,
        /// How old a [copy in this process](Self::near) can be that is served while the store is unavailable, counted from when its
        /// value was read. Zero by default, so that no copy is served beyond its normal age.
        stale_copies: Duration => Some,
        /// How long a caller of [`Cache::get_or_refresh_with`] waits for a fresh value before it gets the stale one. Zero by default.
        soft_timeout: Duration => Some,
        /// How long a computation of [`Cache::get_or_refresh_with`] can take. After that it is dropped, and another caller can compute
        /// the value. 5 minutes by default.
        refresh_timeout: Duration => Some,
        /// How long a caller waits for another caller's computation, from 1 ms. It then computes the value itself, once for all callers
        /// that wait in its process, and does not store it. `None`, the default: a computation that hangs blocks its entry everywhere.
        ///
        /// Choose a time above that of the slowest healthy computation. It applies to the same callers as
        /// [`compute_without_store`](Self::compute_without_store).
        max_wait: impl Into<Option<Duration>> => Some,
        /// How long an [update](Cache::update) waits for its turn and begins new attempts. 10 seconds by default.
        update_timeout: Duration => Some,
        /// The rate of [rate limiters](Caches::rate_limiter) that are opened without one. Only a platform can give it.
        rate: Rate => Some,
        /// The largest sizes of keys, values and calls.
        limits: CacheLimits => Some,
        /// Gives the cache another program's layout. Only a platform can give it, and only to one cache by its name.
        layout: ForeignLayout => Some,
    }

    /// The stage of a kind that is a value: one of the three above.
    pub fn stage(mut self, kind: StageKind, stage: impl Into<StageChoice>) -> Self {
        *self.stage_mut(kind) = Some(stage.into());
        self
    }

    /// Further serializers whose entries can be read, for example those that the cache used before.
    ///
    /// A caller that writes with a serializer in the platform's list also reads the platform's own serializer,
    /// unless the list is pinned. A [rewrite](super::Inventory::rewrite) moves its entries there.
    pub fn reads_serializers(self, stages: impl IntoIterator<Item = impl Into<StageChoice>>) -> Self {
        Self { reads_serializers: Some(stages.into_iter().map(Into::into).collect()), ..self }
    }

    /// Further compressors, likewise. Without an envelope, each is asked whether it can read an entry.
    pub fn reads_compressors(self, stages: impl IntoIterator<Item = impl Into<StageChoice>>) -> Self {
        Self { reads_compressors: Some(stages.into_iter().map(Into::into).collect()), ..self }
    }

    /// Lets each entry expire early by a random part of its time to live, up to this many percent (0 to 99). So entries that were
    /// set together do not expire together. 0 by default.
    pub fn expiry_jitter(self, percent: u8) -> Self {
        Self { jitter: Some(percent), ..self }
    }

    /// How long a failed computation is not repeated, from 1 ms. Meanwhile, other callers get the error's text, or the stale value
    /// if there is one. If the stale value ends first, the next caller tries then.
    ///
    /// With `None`, the default, the next caller tries at once, and callers that wait get the text after two failures in a row.
    pub fn cache_failures(self, time: impl Into<Option<Duration>>) -> Self {
        Self { failures: Some(time.into()), ..self }
    }

    /// Keeps the entries apart from those of the cache's other versions, so that two releases with different types or stages do not
    /// replace each other's entries. A version follows the rules for names. An empty text, the default, is no version.
    ///
    /// Calls with a key, including [`Cache::delete`], reach this version only. [`Cache::invalidate_tag`],
    /// [`Cache::delete_pattern`] and [`Cache::clear`] reach all versions.
    pub fn version(self, version: impl fmt::Display) -> Self {
        Self { version: Some(version.to_string()), ..self }
    }

    /// The settings that callers and guests cannot change when they open the cache: a different request is denied. Only a platform
    /// can give them. By default there are none.
    pub fn pin(self, pinned: impl IntoIterator<Item = Pinned>) -> Self {
        let mut pins: Vec<_> = pinned.into_iter().collect();
        pins.sort_unstable_by_key(|pinned| *pinned as u8);
        pins.dedup();
        Self { pins: Some(pins), ..self }
    }

    /// These settings, and those of `earlier` that they leave out.
    pub(crate) fn or(self, earlier: Self) -> Self {
        Self {
            expire: self.expire.or(earlier.expire),
            max_expire: self.max_expire.or(earlier.max_expire),
            herd: self.herd.or(earlier.herd),
            near: self.near.or(earlier.near),
            identity: self.identity.or(earlier.identity),
            serializer: self.serializer.or(earlier.serializer),
            compressor: self.compressor.or(earlier.compressor),
            compress_from: self.compress_from.or(earlier.compress_from),
            reads_serializers: self.reads_serializers.or(earlier.reads_serializers),
            reads_compressors: self.reads_compressors.or(earlier.reads_compressors),
            envelope: self.envelope.or(earlier.envelope),
            encryption: self.encryption.or(earlier.encryption),
            jitter: self.jitter.or(earlier.jitter),
            refresh_ahead: self.refresh_ahead.or(earlier.refresh_ahead),
            stale_if_error: self.stale_if_error.or(earlier.stale_if_error),
            failures: self.failures.or(earlier.failures),
            version: self.version.or(earlier.version),
            compute_without_store: self.compute_without_store.or(earlier.compute_without_store),
            fill_in_background: self.fill_in_background.or(earlier.fill_in_background),
            replace_unreadable: self.replace_unreadable.or(earlier.replace_unreadable),
            stale_copies: self.stale_copies.or(earlier.stale_copies),
            soft_timeout: self.soft_timeout.or(earlier.soft_timeout),
            refresh_timeout: self.refresh_timeout.or(earlier.refresh_timeout),
            max_wait: self.max_wait.or(earlier.max_wait),
            update_timeout: self.update_timeout.or(earlier.update_timeout),
            rate: self.rate.or(earlier.rate),
            limits: self.limits.or(earlier.limits),
            pins: self.pins.or(earlier.pins),
            layout: self.layout.or(earlier.layout),
        }
    }

    pub(super) fn stage_mut(&mut self, kind: StageKind) -> &mut Option<StageChoice> {
        match kind {
            StageKind::Identity => &mut self.identity,
            StageKind::Serializer => &mut self.serializer,
            StageKind::Compressor => &mut self.compressor,
        }
    }

    /// The stage of a kind, unless it is left out or `default`.
    pub(super) fn chosen_stage(&self, kind: StageKind) -> Option<&StageChoice> {
        let stage = match kind {
            StageKind::Identity => &self.identity,
            StageKind::Serializer => &self.serializer,
            StageKind::Compressor => &self.compressor,
        };
        stage.as_ref().filter(|stage| **stage != StageChoice::Default)
    }

    /// The envelope, likewise.
    pub(super) fn chosen_envelope(&self) -> Option<EnvelopeChoice> {
        self.envelope.filter(|envelope| *envelope != EnvelopeChoice::Default)
    }

    /// Whether a setting is pinned; `None` if the pins are left out.
    pub(crate) fn is_pinned(&self, setting: Pinned) -> Option<bool> {
        self.pins.as_ref().map(|pins| pins.contains(&setting))
    }

    /// Whether any setting is given that a platform can pin.
    pub(super) fn has_pinnable(&self) -> bool {
        let has_stages = self.identity.is_some() || self.serializer.is_some() || self.compressor.is_some();
        let has_formats = self.reads_serializers.is_some() || self.reads_compressors.is_some() || self.envelope.is_some();
        has_stages || has_formats || self.expire.is_some() || self.herd.is_some() || self.near.is_some()
    }
}

impl Pinned {
    pub(super) fn stage(kind: StageKind) -> Self {
        match kind {
            StageKind::Identity => Self::Identity,
            StageKind::Serializer => Self::Serializer,
            StageKind::Compressor => Self::Compressor,
        }
    }

    /// The setting's name in errors.
    pub(super) fn name(self) -> &'static str {
        self.into()
    }
}

impl Caches {
    /// The same caches, which all have these settings unless they have their own. Settings that are left out stay as they were.
    /// Invalid values are reported when a cache is opened.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a [layout](CacheSettings::layout).
    pub fn with_defaults(&self, settings: CacheSettings) -> Result<Self, Error> {
        if settings.layout.is_some() {
            let why = "have a layout, which belongs to one cache: give it to that cache by its name".to_owned();
            return Err(Invalid::Config { what: "the settings of all caches".to_owned(), why }.into());
        }
        Ok(Self { defaults: Arc::new(settings.or(CacheSettings::clone(&self.defaults))), ..self.clone() })
    }

    /// The same caches, of which the one with this name has these settings wherever it is opened. Settings that are left out stay as
    /// they were. A cache without the envelope does not inherit what needs it, such as herd protection. Invalid values are reported
    /// when the cache is opened.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a [layout](CacheSettings::layout) with which it can have a key of another cache.
    pub fn with_settings(&self, name: &str, settings: CacheSettings) -> Result<Self, Error> {
        if let Some(layout) = &settings.layout {
            self.check_apart(name, layout)?;
        }
        let mut caches = self.clone();
        let earlier = Arc::make_mut(&mut caches.settings).entry(name.to_owned()).or_default();
        *earlier = settings.or(std::mem::take(earlier));
        Ok(caches)
    }

    /// The same caches with other limits for their [copies in this process](CacheSettings::near). They begin without copies.
    #[must_use]
    pub fn with_near_limits(&self, limits: NearLimits) -> Self {
        Self { near: NearCaches::new(limits).following(&self.store.deletions), ..self.clone() }
    }

    /// The same caches, of which [metrics] name these. All others are `other` there.
    #[must_use]
    pub fn with_names_in_metrics(&self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let in_metrics: Vec<_> = names.into_iter().map(Into::into).collect();
        Self { metrics: metrics::ByName::new(&in_metrics), ..self.clone() }
    }

    /// Finds caches whose own settings cannot be used. What is wrong with the settings of all caches is not reported here.
    #[cfg(any(test, feature = "component"))]
    pub(crate) fn check_own_policies(&self) -> Result<(), Error> {
        let others = Self { settings: Arc::default(), ..self.clone() };
        for name in self.settings.keys() {
            if let Err(why) = self.cache(name).open()
                && others.cache(name).version("").open().err().as_ref() != Some(&why)
            {
                return Err(match why {
                    Error::Invalid(why @ Invalid::Config { .. }) => why.into(),
                    Error::Invalid(why) => Invalid::CacheSettings { cache: name.clone(), why: Box::new(why) }.into(),
                    why => why,
                });
            }
        }
        Ok(())
    }
}
