//! The options of caches.

use std::time::Duration;

/// The options of a cache. The platform can fix any of them; opening a cache with another value is then denied.
///
/// Whatever you do not set is the platform's.
///
/// ```
/// # use {bellwether_guest::CacheOptions, std::time::Duration};
/// let options = CacheOptions::default().expire(Duration::from_secs(600)).serializer("msgpack").compressor("lz4");
/// let readable = CacheOptions::default().serializer("json");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use = "options have no effect until a cache is opened with them"]
pub struct CacheOptions {
    pub(crate) herd: Setting<Herd>,
    pub(crate) expire: Setting<Duration>,
    pub(crate) identity: StageChoice,
    pub(crate) serializer: StageChoice,
    pub(crate) compressor: StageChoice,
}

/// An option that can be off.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Setting<T> {
    #[default]
    Platform,
    Off,
    On(T),
}

/// Herd protection: when an entry expires, only one reader recomputes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(alias("thundering herd", "stale-while-revalidate"))]
pub struct Herd {
    /// How long after its expiry an entry is still served while one reader recomputes it.
    pub herd_timeout: Duration,
    /// How long that reader may take before another one is asked to recompute the entry.
    pub extend_timeout: Duration,
}

/// Which stage a cache uses.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum StageChoice {
    /// The platform's default.
    #[default]
    Default,
    /// No stage. Without an identity, the key is used unchanged, and content is invalid. Without a serializer, values must be bytes (see
    /// [`Cache::set_bytes`](crate::Cache::set_bytes)), and are stored unchanged. Without a compressor, nothing is compressed.
    None,
    /// The stage that is registered under this name.
    Named(String),
}

impl CacheOptions {
    /// The options of [`Cache::open`](crate::Cache::open): all are the platform's.
    pub fn platform() -> Self {
        Self::default()
    }

    /// Sets the herd protection.
    pub fn herd(mut self, herd: Herd) -> Self {
        self.herd = Setting::On(herd);
        self
    }

    /// Turns the herd protection off, also that of the platform. Use it for values that must not be served after their expiry, such as tokens.
    pub fn without_herd(mut self) -> Self {
        self.herd = Setting::Off;
        self
    }

    /// Sets the expiry of entries that are stored without their own, at least 1 ms.
    #[doc(alias = "TTL")]
    pub fn expire(mut self, expire: Duration) -> Self {
        self.expire = Setting::On(expire);
        self
    }

    /// Keeps entries that are stored without their own expiry until they are deleted, also computed values.
    pub fn without_expiry(mut self) -> Self {
        self.expire = Setting::Off;
        self
    }

    /// Sets the stage that derives entry names from keys.
    pub fn identity(mut self, stage: impl Into<StageChoice>) -> Self {
        self.identity = stage.into();
        self
    }

    /// Sets the stage that converts values to bytes.
    pub fn serializer(mut self, stage: impl Into<StageChoice>) -> Self {
        self.serializer = stage.into();
        self
    }

    /// Sets the stage that compresses the bytes.
    pub fn compressor(mut self, stage: impl Into<StageChoice>) -> Self {
        self.compressor = stage.into();
        self
    }
}

impl From<&str> for StageChoice {
    fn from(name: &str) -> Self {
        Self::Named(name.to_owned())
    }
}

impl From<String> for StageChoice {
    fn from(name: String) -> Self {
        Self::Named(name)
    }
}
