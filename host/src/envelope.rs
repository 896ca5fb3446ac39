//! The envelope around each stored payload: how it was written, by which stages, and whether it is complete.
//!
//! All versions have these fields in this order. They have fixed widths and are little-endian, so that a script can read and patch them in
//! place. Entries without a claim, an expiry of their own or tags are written in version 1:
//!
//! | offset | bytes | field |
//! | --- | --- | --- |
//! | 0 | 4 | magic: `8B 62 77 65` (no UTF-8 text begins with the first byte) |
//! | 4 | 1 | version: 1 |
//! | 5 | 1 | flags: bit 0, the payload is compressed; the others 0 |
//! | 6 | 4 | id of the serializer |
//! | 10 | 4 | id of the compressor, even if it left the payload uncompressed |
//! | 14 | 8 | created, in milliseconds since 1970 by the writer's clock. An update writes at least 1 more than it read, so this runs ahead on a busy entry. |
//! | 22 | 8 | logical expiry, in the same format; 0: none |
//! | 30 | 4 | length of the payload |
//! | 34 | 4 | CRC-32 (ISO-HDLC) of bytes 0 to 21, bytes 30 to 33 and the payload |
//! | 38 | | payload |
//!
//! Version 2 adds a claim, which marks an entry while somebody computes its value. It is written by caches with herd protection:
//!
//! | offset | bytes | field |
//! | --- | --- | --- |
//! | 0 | 4 | magic, as above |
//! | 4 | 1 | version: 2 |
//! | 5 | 1 | flags: bit 0, the payload is compressed; bit 1, the entry is a placeholder without a payload, as no value has been computed yet; bit 2, the payload is the error text of a failed computation; the others 0 |
//! | 6 | 16 | serializer, compressor, created, as above |
//! | 22 | 8 | logical expiry, in milliseconds since 1970 by the store's clock; 0: none |
//! | 30 | 8 | claim: random; 0: nobody computes the value. An update of the stale value replaces the last 4 bytes by `void`, and a touch by `kept`. |
//! | 38 | 4 | how long it took to compute the value, in milliseconds; 0: unknown; [`DEFAULT_EXPIRY`]: unknown too |
//! | 42 | 4 | length of the payload |
//! | 46 | 4 | CRC-32 (ISO-HDLC) of bytes 0 to 21, bytes 38 to 45 and the payload |
//! | 50 | | payload |
//!
//! Version 3 adds tags, through which entries are invalidated: see [`Generation`]. It is written for entries with tags:
//!
//! | offset | bytes | field |
//! | --- | --- | --- |
//! | 0 | 4 | magic, as above |
//! | 4 | 1 | version: 3 |
//! | 5 | 41 | as in version 2 |
//! | 46 | 4 | CRC-32 (ISO-HDLC) of bytes 0 to 21, bytes 38 to 45, and everything from byte 50 on |
//! | 50 | 2 | the size of the tags in bytes, *n*, at most 2192 |
//! | 52 | *n* | 1 to 16 tags, each with its length of 1 to 128 in one byte, its UTF-8 text, and its generation in 8 bytes |
//! | 52 + *n* | | payload |
//!
//! Version 4 adds digests of what the entry was written for and by: see [`Digests`]. It is written if there are any, which is the
//! case with stages that are components, and with identities that are not built in:
//!
//! | offset | bytes | field |
//! | --- | --- | --- |
//! | 0 | 4 | magic, as above |
//! | 4 | 1 | version: 4 |
//! | 5 | 45 | as in version 3 |
//! | 50 | 2 | the size of the tags in bytes, *n*; 0: none |
//! | 52 | *n* | tags, as in version 3 |
//! | 52 + *n* | 8 | digest of the cache, key and content; 0: none, also below |
//! | 60 + *n* | 8 | digest of the serializer's format |
//! | 68 + *n* | 8 | digest of the compressor's format |
//! | 76 + *n* | | payload |
//!
//! Version 5 is written for encrypted values and failures, and for nothing else:
//!
//! | offset | bytes | field |
//! | --- | --- | --- |
//! | 0 | 4 | magic, as above |
//! | 4 | 1 | version: 5 |
//! | 5 | 47 | as in version 4, up to the size of the tags, *n* |
//! | 52 | 8 | the [`KeyId`] |
//! | 60 | 1 | the size of the digests, *d*: 0 or 24 |
//! | 61 | *n* + *d* | tags and digests, as in version 4 |
//! | 61 + *n* + *d* | | payload: a random nonce of 24 bytes, the ciphertext of XChaCha20-Poly1305, and its authenticator of 16 bytes |
//!
//! The associated data are the length of the store's key in 8 bytes, that key, bytes 0 to 21, bytes 38 to 45, and everything from
//! byte 50 up to the payload.
//!
//! Every version that was ever written stays readable. The checksum does not cover expiry and claim, so that scripts can change them.

use std::num::NonZeroU64;

use bytes::{Buf as _, Bytes};
use sha2::{Digest as _, Sha256};

use crate::error::{Corrupt, Error, Limit, Unavailable, UnavailableReason};

#[cfg_attr(not(feature = "encryption"), allow(dead_code, reason = "no key can be made"))]
mod cipher;
mod digests;
mod header;
mod layout;
mod stamp;
mod tags;

pub(crate) use cipher::Cipher;
pub use cipher::{KeyId, key_id};
pub use digests::{Digest, Digests, digests};
pub(crate) use header::ClaimMark;
pub use header::{Claim, EntryHeader, EntryOrigin, has_no_value};
pub(crate) use stamp::{Stamp, WritingStages, payload_range};
#[cfg(feature = "redis")]
pub(crate) use tags::section as tag_section;
pub use tags::{Generation, Tag, TagState, is_tagged, tags};

/// The newest version.
pub const VERSION: u8 = 5;

/// The version with tags.
pub(crate) const TAGGED: u8 = 3;

/// The version with digests, and with tags if there are any.
const WITH_DIGESTS: u8 = 4;

/// The version with an encrypted payload, and with tags and digests if there are any.
const ENCRYPTED: u8 = 5;

/// Stands for the time of a computation whose value has the default expiry, which an update removes. Such a value is never due, and
/// only the time of a value that becomes due is ever used. 0.1.4 leaves this mark when it gives a value a due time. That expiry is a
/// chosen one, so the mark then means nothing.
pub const DEFAULT_EXPIRY: u32 = u32::MAX;

/// The size of the header in version 1.
pub const HEADER: usize = 38;

/// The size of the header in version 2, and of the part before the tags in later ones.
pub(crate) const CLAIMABLE_HEADER: usize = 50;

/// The first bytes of every version.
pub const MAGIC: [u8; 4] = [0x8b, b'b', b'w', b'e'];

/// The id of a stage, unique among those of its kind. Built-in stages have small ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct StageId(pub u32);

impl StageId {
    /// No stage.
    pub const NONE: Self = Self(0);
    /// The built-in serializer `cbor`.
    pub const CBOR: Self = Self(1);
    /// The built-in serializer `json`.
    pub const JSON: Self = Self(2);
    /// The built-in serializer `postcard`.
    pub const POSTCARD: Self = Self(3);
    /// The built-in compressor `zlib`.
    pub const ZLIB: Self = Self(1);
    /// The built-in compressor `lz4`. A stage that is registered under that name has another id.
    pub const LZ4: Self = Self(2);

    /// The id of a registered stage: the highest bit, and 31 bits of the SHA-256 of its name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let [a, b, c, d, ..] = <[u8; 32]>::from(Sha256::digest(name.as_bytes()));
        Self(u32::from_be_bytes([a, b, c, d]) | 1 << 31)
    }

    /// Whether this is the id of a stage that is built into some release.
    pub(crate) fn is_built_in(self) -> bool {
        (1..1 << 31).contains(&self.0)
    }
}

/// The data that is stored with a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Envelope {
    /// What the payload is.
    pub holds: PayloadKind,
    /// Whether the payload is compressed. The compressor can leave it uncompressed.
    pub compressed: bool,
    /// The cache's serializer.
    pub serializer: StageId,
    /// The cache's compressor.
    pub compressor: StageId,
    /// When the entry was written, in milliseconds since 1970.
    pub created: u64,
    /// When the value is due to be refreshed, in milliseconds since 1970; `None`: never.
    pub expires: Option<u64>,
    /// The claim of the client that computes a new value.
    pub claim: Option<Claim>,
    /// How long it took to compute the value, in milliseconds; 0: unknown.
    pub took: u32,
}

/// The meaning of an entry's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PayloadKind {
    /// A value.
    #[default]
    Value,
    /// There is none: the entry is a placeholder while somebody computes the value.
    Nothing,
    /// The error text of a failed computation.
    Failure,
}

impl Envelope {
    /// A placeholder for a value that is computed under `claim`.
    #[must_use]
    pub fn vacant(claim: Claim) -> Self {
        Self { holds: PayloadKind::Nothing, claim: Some(claim), ..Self::default() }
    }

    /// The version in which the envelope is written if there are no tags: the oldest that has all its fields.
    #[must_use]
    pub fn version(&self) -> u8 {
        let plain = self.holds == PayloadKind::Value && self.expires.is_none() && self.claim.is_none() && self.took == 0;
        if plain { 1 } else { 2 }
    }

    /// Combines envelope and payload in one buffer.
    ///
    /// # Errors
    /// [`Limit::Size`] for a payload of 4 GiB or more.
    pub fn seal(&self, payload: &[u8]) -> Result<Bytes, Limit> {
        layout::seal(self, self.version(), &[], &[], payload).ok_or_else(|| too_large(payload))
    }

    /// Combines envelope, tags and payload, in version 3. Without tags this is [`Envelope::seal`].
    ///
    /// # Errors
    /// [`Limit::Size`] for a payload of 4 GiB or more, and for a tag that is too long, [`Limit::Count`] for too many tags,
    /// [`crate::error::Invalid::Empty`] for an empty one.
    pub fn seal_with(&self, tags: &[Tag], payload: &[u8]) -> Result<Bytes, Error> {
        self.seal_with_digests(Digests::default(), tags, payload)
    }

    /// Combines envelope, digests, tags and payload, in version 4. Without digests this is [`Envelope::seal_with`].
    ///
    /// # Errors
    /// Those of [`Envelope::seal_with`].
    pub fn seal_with_digests(&self, digests: Digests, tags: &[Tag], payload: &[u8]) -> Result<Bytes, Error> {
        self.seal_by(None, digests, tags, payload)
    }

    /// The same in version 5, if there is a cipher. It comes with the store's key, to which it binds the entry.
    pub(crate) fn seal_by(
        &self,
        cipher: Option<(&Cipher, &str)>,
        digests: Digests,
        tags: &[Tag],
        payload: &[u8],
    ) -> Result<Bytes, Error> {
        let digests = (digests != Digests::default()).then(|| digests.to_bytes());
        if tags.is_empty() && digests.is_none() && cipher.is_none() {
            return Ok(self.seal(payload)?);
        }
        crate::names::check_tags(tags.iter().map(|tag| tag.name.as_str()))?;
        let section = tags::section(tags).ok_or(Limit::Count { what: "tags of an entry", max: crate::names::MAX_TAGS as u64 })?;
        let sealed = match (cipher, &digests) {
            (Some(cipher), _) => {
                layout::seal_encrypted(self, &section, digests.as_slice().as_flattened(), payload, cipher, &random_bytes()?)
            }
            (None, Some(digests)) => layout::seal(self, WITH_DIGESTS, &section, digests, payload),
            (None, None) => layout::seal(self, TAGGED, &section, &[], payload),
        };
        Ok(sealed.ok_or_else(|| too_large(payload))?)
    }

    /// Returns the envelope and the payload, without copying the payload. `key` is used in errors. For the tags see [`tags()`], and for the
    /// digests [`digests()`]. If the entry has a [`key_id`], its payload is still encrypted.
    ///
    /// # Errors
    /// [`Corrupt`] for an entry that is foreign, truncated, too long, damaged, or of a later version.
    pub fn open(key: &str, mut stored: Bytes) -> Result<(Self, Bytes), Corrupt> {
        let key = || key.to_owned();
        let length = |expected| Corrupt::Length { key: key(), size: stored.len(), expected };
        if !stored.starts_with(&MAGIC) {
            return Err(Corrupt::Foreign { key: key() });
        }
        let version = match stored.get(MAGIC.len()) {
            None => return Err(length(HEADER)),
            Some(0) => return Err(Corrupt::Foreign { key: key() }),
            Some(&version) if version > VERSION => return Err(Corrupt::Version { key: key(), version, newest: VERSION }),
            Some(&version) => version,
        };
        let opened = layout::open(version, &stored).ok_or_else(|| length(layout::payload_start(version, &stored)))?;
        let header = stored.len() - opened.payload.len();
        let Some(envelope) = opened.envelope else {
            return Err(Corrupt::Flags { key: key(), flags: opened.flags });
        };
        if opened.payload.len() as u64 != u64::from(opened.length) {
            return Err(length(usize::try_from(opened.length).unwrap_or(usize::MAX).saturating_add(header)));
        }
        if !opened.whole {
            return Err(Corrupt::Checksum { key: key() });
        }
        if is_tagged(&stored) && tags(&stored).is_empty() {
            return Err(Corrupt::Tags { key: key() });
        }
        // Advancing the buffer avoids a second reference to the same bytes, which a slice would need.
        stored.advance(header);
        Ok((envelope, stored))
    }
}

fn too_large(payload: &[u8]) -> Limit {
    Limit::Size { what: "payload", size: payload.len() as u64, max: u64::from(u32::MAX) }
}

/// 64 random bits that are not all 0.
fn random() -> Result<NonZeroU64, Error> {
    Ok(NonZeroU64::new(u64::from_le_bytes(random_bytes()?)).unwrap_or(NonZeroU64::MIN))
}

/// Secure random bytes of the operating system.
pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|why| Unavailable {
        store: "random bits of the operating system".into(),
        why: UnavailableReason::Failed(why.to_string()),
    })?;
    Ok(bytes)
}

#[cfg(test)]
mod tests;
