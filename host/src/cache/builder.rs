//! Opens a cache, option by option.

use std::fmt;
use std::time::Duration;

use super::{Cache, CacheOptions, Caches, EnvelopeChoice, Herd, Tuning};
use crate::error::Error;
use crate::stage::StageChoice;

/// Opens a cache with the options that are set here: see [`Caches::cache`].
///
/// Options that are not set are those of [`CacheBuilder::options`], or else the platform's. The order of the calls does not
/// matter; if one option is set twice, the last value counts.
#[must_use = "a cache is opened by `open`"]
pub struct CacheBuilder {
    caches: Caches,
    name: String,
    options: Option<CacheOptions>,
    /// Applied by [`CacheBuilder::open`], so that they override `options` in whatever order both were given.
    option_changes: Vec<Change<CacheOptions>>,
    tuning_changes: Vec<Change<Tuning>>,
}

type Change<T> = Box<dyn FnOnce(&mut T) + Send + Sync>;

impl Caches {
    /// Begins to open a cache. It has the platform's options, apart from those that are set on the builder.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(caches: &bellwether::Caches) -> Result<(), bellwether::Error> {
    /// let prices = caches.cache("prices").expire(Duration::from_secs(600)).compressor("none").open()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn cache(&self, name: &str) -> CacheBuilder {
        let (caches, name) = (self.clone(), name.to_owned());
        CacheBuilder { caches, name, options: None, option_changes: Vec::new(), tuning_changes: Vec::new() }
    }
}

impl CacheBuilder {
    /// Opens the cache. Does not access the store.
    ///
    /// # Errors
    /// Those of [`Caches::open`].
    pub fn open(self) -> Result<Cache, Error> {
        let Self { caches, name, mut options, option_changes, tuning_changes } = self;
        if !option_changes.is_empty() {
            // Without a tuning of its own, a cache has those parts of the platform's that suit its other options.
            let defaults = || CacheOptions { tuning: None, ..caches.policy_of(&name).defaults.clone() };
            let options = options.get_or_insert_with(defaults);
            for change in option_changes {
                change(options);
            }
        }
        caches.open_tuned(&name, options, |tuning| tuning_changes.into_iter().for_each(|change| change(tuning)))
    }

    /// Uses these options in place of the platform's, for example from a configuration. The other methods override them.
    pub fn options(mut self, options: CacheOptions) -> Self {
        self.options = Some(options);
        self
    }

    /// Keeps this cache's entries apart from those of its other versions, so that two releases with different types or stages do
    /// not replace each other's entries. A version follows the rules for names; an empty text is no version.
    ///
    /// Calls with a key, including [`Cache::delete`], reach this version only. [`Cache::invalidate_tag`],
    /// [`Cache::delete_pattern`] and [`Cache::clear`] reach all versions.
    pub fn version(mut self, version: impl fmt::Display) -> Self {
        self.caches = self.caches.with_version_of(&self.name, &version.to_string());
        self
    }

    /// How long entries live that are set without an expiry of their own, from 1 ms to 100 years; `None`: until they are deleted.
    pub fn expire(self, expire: impl Into<Option<Duration>>) -> Self {
        let expire = expire.into();
        self.change(move |options| options.expire = expire)
    }

    /// Serves a stale value for a while after its expiry, while one reader computes a fresh one; `None`: no herd protection.
    pub fn herd(self, herd: impl Into<Option<Herd>>) -> Self {
        let herd = herd.into();
        self.change(move |options| options.herd = herd)
    }

    /// Whether this process keeps copies of the values it reads: see [`CacheOptions::near`].
    pub fn near(self, near: bool) -> Self {
        self.change(move |options| options.near = Some(near))
    }

    /// The stage that derives an entry's name in the store from its key and content.
    pub fn identity(self, stage: impl Into<StageChoice>) -> Self {
        let stage = stage.into();
        self.change(move |options| options.identity = stage)
    }

    /// The stage that turns values into bytes.
    pub fn serializer(self, stage: impl Into<StageChoice>) -> Self {
        let stage = stage.into();
        self.change(move |options| options.serializer = stage)
    }

    /// The stage that compresses the bytes.
    pub fn compressor(self, stage: impl Into<StageChoice>) -> Self {
        let stage = stage.into();
        self.change(move |options| options.compressor = stage)
    }

    /// Further serializers of entries that can be read, for example those that the cache used before.
    pub fn reads_serializers<S: Into<StageChoice>>(self, stages: impl IntoIterator<Item = S>) -> Self {
        let stages = stages.into_iter().map(Into::into).collect();
        self.change(move |options| options.reads_serializers = Some(stages))
    }

    /// Further compressors, likewise.
    pub fn reads_compressors<S: Into<StageChoice>>(self, stages: impl IntoIterator<Item = S>) -> Self {
        let stages = stages.into_iter().map(Into::into).collect();
        self.change(move |options| options.reads_compressors = Some(stages))
    }

    /// Whether entries are stored with an envelope around the payload.
    pub fn envelope(self, envelope: EnvelopeChoice) -> Self {
        self.change(move |options| options.envelope = envelope)
    }

    /// Lets each entry expire early by a random part of its time to live, up to this many percent (0 to 99), so that entries
    /// which were set together do not expire together: see [`Tuning::jitter`].
    pub fn expiry_jitter(self, percent: u8) -> Self {
        self.tune(move |tuning| tuning.jitter = percent)
    }

    /// Lets a reader compute a fresh value before the present one expires, while the others get the present one. 100 percent
    /// suits most caches, 0 turns it off: see [`Tuning::refresh_ahead`]. Needs herd protection.
    pub fn refresh_ahead(self, percent: u16) -> Self {
        self.tune(move |tuning| tuning.refresh_ahead = percent)
    }

    /// Returns a stale value in place of a computation's error, for this long after the value's expiry: see
    /// [`Tuning::stale_if_error`]. Needs herd protection.
    pub fn stale_if_error(self, time: impl Into<Option<Duration>>) -> Self {
        let time = time.into();
        self.tune(move |tuning| tuning.stale_if_error = time)
    }

    /// Keeps the error of a failed computation for this long; meanwhile, callers get that error and do not try again: see
    /// [`Tuning::failures`].
    pub fn cache_failures(self, time: impl Into<Option<Duration>>) -> Self {
        let time = time.into();
        self.tune(move |tuning| tuning.failures = time)
    }

    fn change(mut self, change: impl FnOnce(&mut CacheOptions) + Send + Sync + 'static) -> Self {
        self.option_changes.push(Box::new(change));
        self
    }

    fn tune(mut self, change: impl FnOnce(&mut Tuning) + Send + Sync + 'static) -> Self {
        self.tuning_changes.push(Box::new(change));
        self
    }
}

impl fmt::Debug for CacheBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CacheBuilder").field("name", &self.name).field("options", &self.options).finish_non_exhaustive()
    }
}
