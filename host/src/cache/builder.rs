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
#[derive(derive_more::Debug)]
#[must_use = "a cache is opened by `open`"]
#[debug("CacheBuilder(name: {name:?}, settings: {settings:?})")]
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

/// Passes each method on to that of [`CacheSettings`].
macro_rules! settings {
    ($($(#[$attribute:meta])* $name:ident $(<$item:ident: $bound:path>)?: $value:ty,)+) => {$(
        #[doc = concat!("Sets [`CacheSettings::", stringify!($name), "`].")]
        $(#[$attribute])*
        pub fn $name$(<$item: $bound>)?(self, $name: $value) -> Self {
            Self { settings: self.settings.$name($name), ..self }
        }
    )+};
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

    settings! {
        #[doc(alias = "TTL")]
        expire: impl Into<Option<Duration>>,
        herd: impl Into<Option<Herd>>,
        #[doc(alias = "client-side caching")]
        near: bool,
        identity: impl Into<StageChoice>,
        serializer: impl Into<StageChoice>,
        compressor: impl Into<StageChoice>,
        envelope: EnvelopeChoice,
        expiry_jitter: u8,
        refresh_ahead: u16,
        stale_if_error: impl Into<Option<Duration>>,
        cache_failures: impl Into<Option<Duration>>,
        version: impl fmt::Display,
        reads_serializers<S: Into<StageChoice>>: impl IntoIterator<Item = S>,
        reads_compressors<S: Into<StageChoice>>: impl IntoIterator<Item = S>,
    }
}
