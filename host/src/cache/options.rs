//! The options and limits that the settings of a cache result in, as plain data.

use std::time::Duration;

use crate::error::Denied;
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

/// Limits of the copies that all caches of a [`super::Caches`] keep together.
///
/// # How old a value can be
/// After another process has completed a write, this process can still read the former value
/// - normally until the store's notification arrives: about half a round trip, and longer only if this process is too busy to
///   read it;
/// - if the connection for notifications breaks, until this process notices: at once if it is closed, within 1 s and
///   [`StoreOptions::response_timeout`](crate::store::StoreOptions::response_timeout) if it goes silent, and within about 1 s if
///   the server is no longer the primary, is replaced by Sentinels or by the other nodes of its cluster, or if its name leads to
///   another server;
/// - never for longer than [`NearLimits::age`].
///
/// A write by a [`super::Caches`] is visible to its own reads at once, whichever of its handles writes or reads: also handles
/// without copies, with other stages, or of [`super::Caches::with_prefix`]. Any other [`super::Caches`] in this process counts as
/// another process.
///
/// # How many caches have copies
/// At most 64 of a [`super::Caches`], over all its prefixes, and at most 32 of one tenant. A cache that is opened with several
/// serializers or compressors counts once for each. A further cache takes the place of one that was not read for a minute, whose
/// guest was dropped, or whose tenant has at least two places more than its own. Until there is one, it reads the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NearLimits {
    /// The total size of keys and values in bytes, with about 100 bytes more for each copy. Default: 64 MiB.
    pub bytes: u64,
    /// How long a copy can be served, even if the store sends no notification. Default: 10 s.
    pub age: Duration,
}

impl Default for NearLimits {
    fn default() -> Self {
        Self { bytes: 64 << 20, age: Duration::from_secs(10) }
    }
}

/// Whether entries are stored with an envelope around the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EnvelopeChoice {
    /// As the platform decides, by default [`EnvelopeChoice::Standard`].
    #[default]
    Default,
    /// The envelope of this library, which records an entry's stages, times and checksum.
    Standard,
    /// None: an entry is the bare payload, which other programs can read and write.
    ///
    /// Features that need the envelope return [`Invalid::NeedsEnvelope`](crate::error::Invalid::NeedsEnvelope): herd protection, lookups, tags, and entries of other
    /// serializers. An entry does not show whether it was compressed, so the compressor is applied to every value, however small; a
    /// compressor that leaves a value as it is fails ([`crate::error::StageFault::Declined`]). An entry does not show either
    /// which stages wrote it, or whether it is complete. If the stages of this cache cannot read it, they report the error;
    /// anything that they can read counts as a value.
    None,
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
