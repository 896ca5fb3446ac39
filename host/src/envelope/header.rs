//! The fields at the start of an entry that can be read, and partly changed, without its payload. The Lua scripts use them too.

use std::num::NonZeroU64;

use super::{CLAIMABLE_HEADER, MAGIC, PayloadKind, StageId, VERSION, layout, random};
use crate::error::Error;

/// Identifies a client that computes the value of an entry: 64 random bits, never 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, derive_more::Debug)]
#[debug("Claim({:016x})", self.0)]
pub struct Claim(NonZeroU64);

/// What has happened to a stale value during its refresh. The mark replaces the second half of the claim in the entry, so a release
/// that knows no marks sees the claim of somebody else.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClaimMark {
    /// The value was updated, so the result is discarded. The claim is still renewed and released. That keeps other callers from
    /// computing at the same time, and ends the value with its herd time.
    Voided,
    /// The value is fresh again. The result is stored, but renewals and the release leave the entry's times alone.
    Touched,
}

impl Claim {
    /// A new claim.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the operating system gives no random bits.
    pub fn random() -> Result<Self, Error> {
        random().map(Self)
    }

    /// The claim as it is stored.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 8] {
        self.number().to_le_bytes()
    }

    /// The claim with a mark. If it has the other mark already, nothing is left of it.
    pub(crate) fn marked(self, mark: ClaimMark) -> Option<Self> {
        let mut bytes = self.to_bytes();
        bytes[4..].copy_from_slice(if mark == ClaimMark::Voided { b"void" } else { b"kept" });
        Self::of_number(u64::from_le_bytes(bytes)).filter(|_| self.mark().is_none_or(|former| former == mark))
    }

    fn mark(self) -> Option<ClaimMark> {
        match &self.to_bytes()[4..] {
            b"void" => Some(ClaimMark::Voided),
            b"kept" => Some(ClaimMark::Touched),
            _ => None,
        }
    }

    pub(super) fn number(self) -> u64 {
        self.0.get()
    }

    pub(super) fn of_number(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }
}

/// The fields that matter for computing an entry's value, from the header of versions 2 to 5.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryHeader {
    /// The meaning of the payload.
    pub holds: PayloadKind,
    /// When the value is due to be refreshed, in milliseconds since 1970 by the store's clock; `None`: never.
    pub expires: Option<u64>,
    /// The claim of the client that computes a new value.
    pub claim: Option<Claim>,
    /// How long it took to compute the value, in milliseconds; 0: unknown.
    pub took: u32,
}

impl EntryHeader {
    /// Reads the header of an entry. `None` for version 1, a later version, unknown flags, foreign data, and an entry that is too short.
    #[must_use]
    pub fn read(stored: &[u8]) -> Option<Self> {
        let head: &[u8; CLAIMABLE_HEADER] = stored.first_chunk()?;
        if !head.starts_with(&MAGIC) || !(2..=VERSION).contains(&head[4]) {
            return None;
        }
        let expires = u64::from_le_bytes(*head[22..].first_chunk()?);
        Some(Self {
            holds: layout::holds(head[5])?,
            expires: (expires != 0).then_some(expires),
            claim: Claim::of_number(u64::from_le_bytes(*head[30..].first_chunk()?)),
            took: u32::from_le_bytes(*head[38..].first_chunk()?),
        })
    }

    /// Whether the entry has this claim with this mark.
    pub(crate) fn has_mark(&self, claim: Claim, mark: ClaimMark) -> bool {
        self.claim.is_some() && self.claim == claim.marked(mark)
    }

    /// Whether the value is stale, and `expires` is the end of a claim's lease.
    pub(crate) fn is_leased(&self) -> bool {
        self.claim.is_some_and(|claim| claim.mark() != Some(ClaimMark::Touched))
    }

    /// Writes expiry and claim into an entry. Does nothing if [`EntryHeader::read`] cannot read it.
    pub fn patch(&self, stored: &mut [u8]) {
        if Self::read(stored).is_none() {
            return;
        }
        let moved = [self.expires.unwrap_or(0), self.claim.map_or(0, Claim::number)].map(u64::to_le_bytes);
        if let Some(fields) = stored.get_mut(22..38) {
            fields.copy_from_slice(moved.as_flattened());
        }
    }

    /// Bytes that identify an entry. They stay the same while its expiry and claim change, and differ between entries: the fields before
    /// these two, and the length and checksum of what follows.
    #[must_use]
    pub fn identity(stored: &[u8]) -> Option<[u8; 30]> {
        Self::read(stored)?;
        let mut identity = [0; 30];
        identity[..22].copy_from_slice(stored.get(..22)?);
        identity[22..].copy_from_slice(stored.get(42..50)?);
        Some(identity)
    }
}

/// Whether an entry is a placeholder or a failure, and so does not exist for readers.
#[must_use]
pub fn has_no_value(stored: &[u8]) -> bool {
    EntryHeader::read(stored).is_some_and(|head| head.holds != PayloadKind::Value)
}

/// What the first bytes of an entry tell about its origin. They are not verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryOrigin {
    /// The envelope's version.
    pub version: u8,
    /// Whether the payload is compressed.
    pub compressed: bool,
    /// Whether it is a placeholder while somebody computes the value.
    pub vacant: bool,
    /// Whether it is the error text of a failed computation.
    pub failed: bool,
    /// The serializer of the cache that wrote it.
    pub serializer: StageId,
    /// The compressor of that cache.
    pub compressor: StageId,
    /// When it was written, in milliseconds since 1970 by the writer's clock.
    pub created: u64,
}

impl EntryOrigin {
    /// Reads the first bytes of an entry; 22 are enough. `None` for an entry without an envelope, or with one of an unknown version.
    #[must_use]
    pub fn at(head: &[u8]) -> Option<Self> {
        let (magic, rest) = head.split_first_chunk()?;
        let (&[version, flags], rest) = rest.split_first_chunk()?;
        let (serializer, rest) = rest.split_first_chunk()?;
        let (compressor, rest) = rest.split_first_chunk()?;
        let (created, _) = rest.split_first_chunk()?;
        // All versions so far begin in the same way.
        (*magic == MAGIC && (1..=VERSION).contains(&version)).then(|| Self {
            version,
            compressed: flags & 1 != 0,
            vacant: flags & 2 != 0,
            failed: flags & 4 != 0,
            serializer: StageId(u32::from_le_bytes(*serializer)),
            compressor: StageId(u32::from_le_bytes(*compressor)),
            created: u64::from_le_bytes(*created),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::super::Envelope;
    use super::*;

    #[test]
    fn entry_origin_reads_the_first_22_bytes() {
        let (serializer, compressor) = (StageId::named("a"), StageId::ZLIB);
        let envelope = Envelope { compressed: true, serializer, compressor, created: 1_234_567_890_123, ..Envelope::default() };
        let stored = envelope.seal(b"payload").unwrap();
        let seen = EntryOrigin::at(&stored).unwrap();
        let (vacant, failed, created) = (false, false, envelope.created);
        let expected = EntryOrigin { version: 1, compressed: true, vacant, failed, serializer, compressor, created };
        assert_eq!(seen, expected);
        assert_eq!(EntryOrigin::at(&stored[..22]), Some(expected));
        assert_eq!(EntryOrigin::at(&stored[..21]), None);
        assert_eq!(EntryOrigin::at(b"{\"plain\": \"JSON, and long enough\"}"), None);
    }
}
