//! The values of settings that have a type of their own, as plain data.

use std::time::Duration;

/// Keeps many readers from computing one entry at the same time. The first reader after the expiry finds nothing and computes a
/// fresh value; the others still get the stale one. Does not concern counters, markers, and entries without an expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(alias("thundering herd", "stale-while-revalidate"))]
pub struct Herd {
    /// How long after its expiry an entry can still be served while one reader computes it, from 1 ms.
    pub herd_timeout: Duration,
    /// How long that reader has before another one is asked to compute the value, from 1 ms.
    pub extend_timeout: Duration,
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, educe::Educe)]
#[educe(Default)]
pub struct NearLimits {
    /// The total size of keys and values in bytes, with about 100 bytes more for each copy. Default: 64 MiB.
    #[educe(Default = 64 << 20)]
    pub bytes: u64,
    /// How long a copy can be served, even if the store sends no notification. Default: 10 s.
    #[educe(Default = Duration::from_secs(10))]
    pub age: Duration,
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
