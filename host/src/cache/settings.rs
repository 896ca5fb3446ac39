//! The settings of a cache, and the three places where they can be given.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use super::Cache;
use super::near::NearCaches;
use super::options::{CacheOptions, CachePolicy, Pins, Tuning};
use super::outage::Resilience;
use super::{CacheLimits, Caches, EnvelopeChoice, ForeignLayout, Herd, NearLimits, StageChoice, metrics};
use crate::error::{Error, Invalid, StageKind};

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
    pub(crate) herd: Option<Option<Herd>>,
    pub(crate) near: Option<bool>,
    pub(crate) identity: Option<StageChoice>,
    pub(crate) serializer: Option<StageChoice>,
    pub(crate) compressor: Option<StageChoice>,
    pub(crate) reads_serializers: Option<Vec<StageChoice>>,
    pub(crate) reads_compressors: Option<Vec<StageChoice>>,
    pub(crate) envelope: Option<EnvelopeChoice>,
    pub(crate) jitter: Option<u8>,
    pub(crate) refresh_ahead: Option<u16>,
    pub(crate) stale_if_error: Option<Option<Duration>>,
    pub(crate) failures: Option<Option<Duration>>,
    pub(crate) version: Option<String>,
    pub(crate) compute_without_store: Option<bool>,
    pub(crate) replace_unreadable: Option<bool>,
    pub(crate) stale_copies: Option<Duration>,
    pub(crate) soft_timeout: Option<Duration>,
    pub(crate) refresh_timeout: Option<Duration>,
    pub(crate) limits: Option<CacheLimits>,
    pub(crate) pins: Option<Pins>,
    pub(crate) layout: Option<ForeignLayout>,
}

/// A setting that a platform can [pin](CacheSettings::pin).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pinned {
    /// [`CacheSettings::herd`].
    Herd,
    /// [`CacheSettings::expire`], also for entries that are set with an expiry of their own.
    Expire,
    /// [`CacheSettings::near`].
    Near,
    /// [`CacheSettings::identity`].
    Identity,
    /// [`CacheSettings::serializer`].
    Serializer,
    /// [`CacheSettings::compressor`].
    Compressor,
    /// [`CacheSettings::reads_serializers`].
    ReadsSerializers,
    /// [`CacheSettings::reads_compressors`].
    ReadsCompressors,
    /// [`CacheSettings::envelope`].
    Envelope,
}

impl CacheSettings {
    /// How long entries live that are set without an expiry of their own, from 1 ms to 100 years. `None`, the default: until they
    /// are deleted.
    pub fn expire(self, expire: impl Into<Option<Duration>>) -> Self {
        Self { expire: Some(expire.into()), ..self }
    }

    /// Serves a stale value for a while after its expiry, while one reader computes a fresh one. `None`, the default: no herd
    /// protection.
    pub fn herd(self, herd: impl Into<Option<Herd>>) -> Self {
        Self { herd: Some(herd.into()), ..self }
    }

    /// Whether this process keeps copies of the values it reads. The store invalidates them, and [`NearLimits`] says how old they
    /// can be. It has no effect if the store is in this process anyway. False by default.
    pub fn near(self, near: bool) -> Self {
        Self { near: Some(near), ..self }
    }

    /// The stage that derives an entry's name in the store from its key and content.
    pub fn identity(self, stage: impl Into<StageChoice>) -> Self {
        Self { identity: Some(stage.into()), ..self }
    }

    /// The stage that turns values into bytes.
    pub fn serializer(self, stage: impl Into<StageChoice>) -> Self {
        Self { serializer: Some(stage.into()), ..self }
    }

    /// The stage that compresses the bytes.
    pub fn compressor(self, stage: impl Into<StageChoice>) -> Self {
        Self { compressor: Some(stage.into()), ..self }
    }

    /// The stage of a kind that is a value: one of the three above.
    pub fn stage(mut self, kind: StageKind, stage: impl Into<StageChoice>) -> Self {
        *self.stage_mut(kind) = Some(stage.into());
        self
    }

    /// Further serializers whose entries can be read, for example those that the cache used before.
    pub fn reads_serializers(self, stages: impl IntoIterator<Item = impl Into<StageChoice>>) -> Self {
        Self { reads_serializers: Some(stages.into_iter().map(Into::into).collect()), ..self }
    }

    /// Further compressors, likewise. Without an envelope, each is asked whether it can read an entry.
    pub fn reads_compressors(self, stages: impl IntoIterator<Item = impl Into<StageChoice>>) -> Self {
        Self { reads_compressors: Some(stages.into_iter().map(Into::into).collect()), ..self }
    }

    /// Whether entries are stored with an envelope around the payload.
    pub fn envelope(self, envelope: EnvelopeChoice) -> Self {
        Self { envelope: Some(envelope), ..self }
    }

    /// Lets each entry expire early by a random part of its time to live, up to this many percent (0 to 99). So entries that were
    /// set together do not expire together. 0 by default.
    pub fn expiry_jitter(self, percent: u8) -> Self {
        Self { jitter: Some(percent), ..self }
    }

    /// How eagerly readers compute a fresh value before the expiry, in percent. 100 suits most caches, and 0, the default, turns it
    /// off. It needs herd protection, with which the other readers get the present value meanwhile.
    ///
    /// The probability rises as the expiry approaches, and with the time that the value takes to compute. 100 is the β = 1 of
    /// A. Vattani, F. Chierichetti, K. Lowenstein: Optimal Probabilistic Cache Stampede Prevention, PVLDB 8 (8), 2015.
    pub fn refresh_ahead(self, percent: u16) -> Self {
        Self { refresh_ahead: Some(percent), ..self }
    }

    /// How long after its expiry a stale value can be returned in place of a computation's error, from 1 ms. The next attempt is
    /// made after [`Herd::extend_timeout`]. Stale values are kept at least that long, and served while a fresh one is computed. It
    /// needs herd protection. `None` by default.
    pub fn stale_if_error(self, time: impl Into<Option<Duration>>) -> Self {
        Self { stale_if_error: Some(time.into()), ..self }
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

    /// Whether values are computed while the store does not answer. Each process then computes a value once at a time, and does not
    /// store it. If not, the caller gets the store's error at once. True by default.
    ///
    /// This applies to callers that wait for a value without a deadline: [`Cache::get_or_try_insert_with`], its counterpart in the
    /// SDK for guests, and a [`Cache::lookup`] without a deadline.
    pub fn compute_without_store(self, computes: bool) -> Self {
        Self { compute_without_store: Some(computes), ..self }
    }

    /// Whether an entry that cannot be read is a miss for [`Cache::lookup`] and for callers with a computation, of which one
    /// replaces it. If not, they get the error, as [`Cache::get`] always does. True by default.
    pub fn replace_unreadable(self, replaces: bool) -> Self {
        Self { replace_unreadable: Some(replaces), ..self }
    }

    /// How old a [copy in this process](Self::near) can be that is served while the store is unavailable, counted from when its
    /// value was read. Zero by default, so that no copy is served beyond its normal age.
    pub fn stale_copies(self, age: Duration) -> Self {
        Self { stale_copies: Some(age), ..self }
    }

    /// How long a caller of [`Cache::get_or_refresh_with`] waits for a fresh value before it gets the stale one. Zero by default.
    pub fn soft_timeout(self, wait: Duration) -> Self {
        Self { soft_timeout: Some(wait), ..self }
    }

    /// How long a computation of [`Cache::get_or_refresh_with`] can take. After that it is dropped, and another caller can compute
    /// the value. 5 minutes by default.
    pub fn refresh_timeout(self, most: Duration) -> Self {
        Self { refresh_timeout: Some(most), ..self }
    }

    /// The largest sizes of keys, values and calls.
    pub fn limits(self, limits: CacheLimits) -> Self {
        Self { limits: Some(limits), ..self }
    }

    /// The settings that callers and guests cannot change when they open the cache: a different request is denied. Only a platform
    /// can give them. By default there are none.
    pub fn pin(self, pinned: impl IntoIterator<Item = Pinned>) -> Self {
        Self { pins: Some(pinned.into_iter().fold(Pins::default(), Pins::and)), ..self }
    }

    /// Gives the cache another program's layout. Only a platform can give it, and only to one cache by its name.
    pub fn layout(self, layout: ForeignLayout) -> Self {
        Self { layout: Some(layout), ..self }
    }

    /// These settings, and those of `earlier` that they leave out.
    pub(crate) fn or(self, earlier: Self) -> Self {
        Self {
            expire: self.expire.or(earlier.expire),
            herd: self.herd.or(earlier.herd),
            near: self.near.or(earlier.near),
            identity: self.identity.or(earlier.identity),
            serializer: self.serializer.or(earlier.serializer),
            compressor: self.compressor.or(earlier.compressor),
            reads_serializers: self.reads_serializers.or(earlier.reads_serializers),
            reads_compressors: self.reads_compressors.or(earlier.reads_compressors),
            envelope: self.envelope.or(earlier.envelope),
            jitter: self.jitter.or(earlier.jitter),
            refresh_ahead: self.refresh_ahead.or(earlier.refresh_ahead),
            stale_if_error: self.stale_if_error.or(earlier.stale_if_error),
            failures: self.failures.or(earlier.failures),
            version: self.version.or(earlier.version),
            compute_without_store: self.compute_without_store.or(earlier.compute_without_store),
            replace_unreadable: self.replace_unreadable.or(earlier.replace_unreadable),
            stale_copies: self.stale_copies.or(earlier.stale_copies),
            soft_timeout: self.soft_timeout.or(earlier.soft_timeout),
            refresh_timeout: self.refresh_timeout.or(earlier.refresh_timeout),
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

    /// What the caller that opens a cache with these settings asks for. `None` if it leaves all options to the platform.
    pub(super) fn request(&self, options: Option<CacheOptions>, platform: &CacheOptions) -> Option<CacheOptions> {
        let has_stages = self.identity.is_some() || self.serializer.is_some() || self.compressor.is_some();
        let has_formats = self.reads_serializers.is_some() || self.reads_compressors.is_some() || self.envelope.is_some();
        if !(has_stages || has_formats || self.expire.is_some() || self.herd.is_some() || self.near.is_some()) {
            return options;
        }
        // Without a tuning of its own, a cache has those parts of the platform's that suit its other options.
        Some(self.options_over(options.unwrap_or_else(|| CacheOptions { tuning: None, ..platform.clone() })))
    }

    pub(super) fn tuning_over(&self, rest: Tuning) -> Tuning {
        Tuning {
            jitter: self.jitter.unwrap_or(rest.jitter),
            refresh_ahead: self.refresh_ahead.unwrap_or(rest.refresh_ahead),
            stale_if_error: self.stale_if_error.unwrap_or(rest.stale_if_error),
            failures: self.failures.unwrap_or(rest.failures),
        }
    }

    pub(super) fn resilience_over(&self, rest: Resilience) -> Resilience {
        Resilience {
            computes: self.compute_without_store.unwrap_or(rest.computes),
            replaces_unreadable: self.replace_unreadable.unwrap_or(rest.replaces_unreadable),
            stale_copies: self.stale_copies.unwrap_or(rest.stale_copies),
            soft_timeout: self.soft_timeout.unwrap_or(rest.soft_timeout),
            refresh_timeout: self.refresh_timeout.unwrap_or(rest.refresh_timeout),
        }
    }

    fn options_over(&self, rest: CacheOptions) -> CacheOptions {
        CacheOptions {
            herd: self.herd.unwrap_or(rest.herd),
            expire: self.expire.unwrap_or(rest.expire),
            near: self.near.or(rest.near),
            identity: self.identity.clone().unwrap_or(rest.identity),
            serializer: self.serializer.clone().unwrap_or(rest.serializer),
            compressor: self.compressor.clone().unwrap_or(rest.compressor),
            reads_serializers: self.reads_serializers.clone().or(rest.reads_serializers),
            reads_compressors: self.reads_compressors.clone().or(rest.reads_compressors),
            envelope: self.envelope.unwrap_or(rest.envelope),
            tuning: rest.tuning,
        }
    }

    fn policy_over(&self, rest: CachePolicy) -> CachePolicy {
        let tuning = self.tuning_over(rest.defaults.tuning.unwrap_or_default());
        let tuning = Some(tuning).filter(|tuning| *tuning != Tuning::default());
        let defaults = CacheOptions { tuning, ..self.options_over(rest.defaults) };
        CachePolicy { defaults, pins: self.pins.unwrap_or(rest.pins), limits: self.limits.unwrap_or(rest.limits), ..rest }
    }

    /// The policy of a cache that has these settings by its name.
    fn policy_of_one(&self, all: &CachePolicy) -> CachePolicy {
        let mut inherited = all.defaults.clone();
        // A cache that gives up the envelope also gives up what needs it.
        if self.envelope == Some(EnvelopeChoice::None) {
            let tuning = inherited.tuning.map(|tuning| Tuning { jitter: tuning.jitter, ..Tuning::default() });
            inherited = CacheOptions { herd: None, reads_serializers: None, reads_compressors: None, tuning, ..inherited };
        }
        // `default` stands for the choice of all caches.
        let mut own = self.clone();
        own.envelope.take_if(|envelope| *envelope == EnvelopeChoice::Default);
        for stage in [&mut own.identity, &mut own.serializer, &mut own.compressor] {
            stage.take_if(|stage| *stage == StageChoice::Default);
        }
        own.policy_over(CachePolicy { defaults: inherited, in_metrics: Vec::new(), ..*all })
    }
}

impl Pins {
    fn and(mut self, pinned: Pinned) -> Self {
        *match pinned {
            Pinned::Herd => &mut self.herd,
            Pinned::Expire => &mut self.expire,
            Pinned::Near => &mut self.near,
            Pinned::Identity => &mut self.identity,
            Pinned::Serializer => &mut self.serializer,
            Pinned::Compressor => &mut self.compressor,
            Pinned::ReadsSerializers => &mut self.reads_serializers,
            Pinned::ReadsCompressors => &mut self.reads_compressors,
            Pinned::Envelope => &mut self.envelope,
        } = true;
        self
    }
}

impl Caches {
    /// The same caches, which all have these settings unless they have their own. Settings that are left out stay as they were.
    /// Invalid values are reported when a cache is opened.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a [layout](CacheSettings::layout).
    pub fn with_defaults(&self, mut settings: CacheSettings) -> Result<Self, Error> {
        if settings.layout.is_some() {
            let why = "have a layout, which belongs to one cache: give it to that cache by its name".to_owned();
            return Err(Invalid::Config { what: "the settings of all caches".to_owned(), why }.into());
        }
        Ok(Self {
            version: settings.version.take().map_or_else(|| Arc::clone(&self.version), Arc::from),
            policy: Arc::new(settings.policy_over(CachePolicy::clone(&self.policy))),
            resilience: settings.resilience_over(self.resilience),
            ..self.clone()
        })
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
        Ok(self.change_settings(name, |earlier| settings.or(earlier)))
    }

    /// The same caches with other limits for their [copies in this process](CacheSettings::near). They begin without copies.
    #[must_use]
    pub fn with_near_limits(&self, limits: NearLimits) -> Self {
        let policy = Arc::new(CachePolicy { near: limits, ..CachePolicy::clone(&self.policy) });
        Self { near: NearCaches::new(limits), policy, ..self.clone() }
    }

    /// The same caches, of which [metrics] name these. All others are `other` there.
    #[must_use]
    pub fn with_names_in_metrics(&self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let policy = CachePolicy { in_metrics: names.into_iter().map(Into::into).collect(), ..CachePolicy::clone(&self.policy) };
        Self { metrics: metrics::ByName::new(&policy.in_metrics), policy: Arc::new(policy), ..self.clone() }
    }

    pub(crate) fn change_settings(&self, name: &str, change: impl FnOnce(CacheSettings) -> CacheSettings) -> Self {
        let mut caches = self.clone();
        let settings = Arc::make_mut(&mut caches.settings).entry(name.to_owned()).or_default();
        *settings = change(std::mem::take(settings));
        caches
    }

    pub(super) fn policy_of(&self, name: &str) -> Cow<'_, CachePolicy> {
        match self.settings.get(name) {
            Some(own) => Cow::Owned(own.policy_of_one(&self.policy)),
            None => Cow::Borrowed(&self.policy),
        }
    }

    /// Finds caches whose own settings cannot be used. What is wrong with the settings of all caches is not reported here.
    #[cfg(any(test, feature = "component"))]
    pub(crate) fn check_own_policies(&self) -> Result<(), Error> {
        let others = Self { settings: Arc::default(), version: Arc::default(), ..self.clone() };
        for name in self.settings.keys() {
            if let Err(why) = self.cache(name).open()
                && others.cache(name).open().err().as_ref() != Some(&why)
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
