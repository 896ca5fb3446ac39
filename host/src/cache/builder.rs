//! Opens a cache, setting by setting.

use std::fmt;
use std::time::Duration;

use super::{Cache, CacheSettings, Caches, EnvelopeChoice, Herd};
use crate::error::{Error, Invalid};
use crate::stage::StageChoice;

/// Opens a cache: see [`Caches::cache`].
///
/// Its methods are short for the most common [`CacheSettings`]. What is not set here is the platform's. The order of the calls does
/// not matter; if one setting is given twice, the last value counts.
#[must_use = "a cache is opened by `open`"]
pub struct CacheBuilder {
    caches: Caches,
    name: String,
    settings: CacheSettings,
}

impl Caches {
    /// Begins to open a cache. It has the platform's settings, apart from those that are set on the builder.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(caches: &bellwether::Caches) -> Result<(), bellwether::Error> {
    /// let prices = caches.cache("prices").expire(Duration::from_secs(600)).compressor("none").open()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn cache(&self, name: &str) -> CacheBuilder {
        CacheBuilder { caches: self.clone(), name: name.to_owned(), settings: CacheSettings::default() }
    }
}

impl CacheBuilder {
    /// Opens the cache. Does not access the store.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name or setting, and for pins or a layout. [`Error::Limit`] for a name that is too long.
    /// [`Error::Denied`] for a setting that the platform pins to another value.
    pub fn open(self) -> Result<Cache, Error> {
        let Self { caches, name, settings } = self;
        if settings.pins.is_some() || settings.layout.is_some() {
            let why = "have pins or a layout, which hold for every caller: give them to `Caches::with_settings`".to_owned();
            return Err(Invalid::Config { what: format!("the settings with which the cache {name:?} is opened"), why }.into());
        }
        if settings.rate.is_some() {
            return Err(Invalid::Rate { why: "has no use for an opened cache: give it to `Caches::rate_limiter`" }.into());
        }
        caches.open_with(&name, &settings)
    }

    /// Adds settings that are a value.
    pub fn settings(self, settings: CacheSettings) -> Self {
        Self { settings: settings.or(self.settings), ..self }
    }

    /// Sets [`CacheSettings::expire`].
    #[doc(alias = "TTL")]
    pub fn expire(self, expire: impl Into<Option<Duration>>) -> Self {
        Self { settings: self.settings.expire(expire), ..self }
    }

    /// Sets [`CacheSettings::herd`].
    pub fn herd(self, herd: impl Into<Option<Herd>>) -> Self {
        Self { settings: self.settings.herd(herd), ..self }
    }

    /// Sets [`CacheSettings::near`].
    #[doc(alias = "client-side caching")]
    pub fn near(self, near: bool) -> Self {
        Self { settings: self.settings.near(near), ..self }
    }

    /// Sets [`CacheSettings::identity`].
    pub fn identity(self, stage: impl Into<StageChoice>) -> Self {
        Self { settings: self.settings.identity(stage), ..self }
    }

    /// Sets [`CacheSettings::serializer`].
    pub fn serializer(self, stage: impl Into<StageChoice>) -> Self {
        Self { settings: self.settings.serializer(stage), ..self }
    }

    /// Sets [`CacheSettings::compressor`].
    pub fn compressor(self, stage: impl Into<StageChoice>) -> Self {
        Self { settings: self.settings.compressor(stage), ..self }
    }

    /// Sets [`CacheSettings::reads_serializers`].
    pub fn reads_serializers<S: Into<StageChoice>>(self, stages: impl IntoIterator<Item = S>) -> Self {
        Self { settings: self.settings.reads_serializers(stages), ..self }
    }

    /// Sets [`CacheSettings::reads_compressors`].
    pub fn reads_compressors<S: Into<StageChoice>>(self, stages: impl IntoIterator<Item = S>) -> Self {
        Self { settings: self.settings.reads_compressors(stages), ..self }
    }

    /// Sets [`CacheSettings::envelope`].
    pub fn envelope(self, envelope: EnvelopeChoice) -> Self {
        Self { settings: self.settings.envelope(envelope), ..self }
    }

    /// Sets [`CacheSettings::expiry_jitter`].
    pub fn expiry_jitter(self, percent: u8) -> Self {
        Self { settings: self.settings.expiry_jitter(percent), ..self }
    }

    /// Sets [`CacheSettings::refresh_ahead`].
    pub fn refresh_ahead(self, percent: u16) -> Self {
        Self { settings: self.settings.refresh_ahead(percent), ..self }
    }

    /// Sets [`CacheSettings::stale_if_error`].
    pub fn stale_if_error(self, time: impl Into<Option<Duration>>) -> Self {
        Self { settings: self.settings.stale_if_error(time), ..self }
    }

    /// Sets [`CacheSettings::cache_failures`].
    pub fn cache_failures(self, time: impl Into<Option<Duration>>) -> Self {
        Self { settings: self.settings.cache_failures(time), ..self }
    }

    /// Sets [`CacheSettings::version`].
    pub fn version(self, version: impl fmt::Display) -> Self {
        Self { settings: self.settings.version(version), ..self }
    }
}

impl fmt::Debug for CacheBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CacheBuilder").field("name", &self.name).field("settings", &self.settings).finish_non_exhaustive()
    }
}
