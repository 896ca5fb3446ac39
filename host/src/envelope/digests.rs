//! Digests of what an entry was written for and by. A reader compares them with its own, and so never takes the value of another key, or
//! bytes in another format, for what it asked for.

use std::num::NonZeroU64;

use sha2::{Digest as _, Sha256};

use super::{ENCRYPTED, MAGIC, WITH_DIGESTS, layout, tags};

/// The first 64 bits of a SHA-256, never 0. Equal for equal things on all machines.
#[derive(Clone, Copy, PartialEq, Eq, Hash, derive_more::Display, derive_more::Debug)]
#[display("{BUILD}{:016x}", self.0)]
#[debug("Digest({:016x})", self.0)]
pub struct Digest(NonZeroU64);

/// The digests in an entry's envelope, as far as its writer knew any.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Digests {
    /// The cache, key and content. Recorded if the identity is not built in.
    pub key: Option<Digest>,
    /// The format of the serializer.
    pub serializer: Option<Digest>,
    /// The format of the compressor, if the payload is compressed.
    pub compressor: Option<Digest>,
}

/// The size of all digests of an entry, in bytes.
pub(super) const SIZE: usize = 24;

/// How the text of a digest begins.
const BUILD: &str = "build:";

impl Digest {
    /// The digest of an entry's key. `content` is canonical CBOR.
    #[must_use]
    pub fn of_key(cache: &str, key: &str, content: Option<&[u8]>) -> Self {
        Self::of([b"key", cache.as_bytes(), key.as_bytes()].into_iter().chain(content))
    }

    /// The digest of a format that nobody has named: that of the code which writes it.
    #[must_use]
    pub fn of_code(code: &[u8]) -> Self {
        Self::of([b"code", code])
    }

    /// The digest of a format with this name, such as a version. The text of a digest, as errors show it, stands for itself: so a
    /// new build of a stage can keep the format of an earlier one, even if that one had no name for it.
    #[must_use]
    pub fn of_format(name: &str) -> Self {
        Self::from_text(name).unwrap_or_else(|| Self::of([b"format", name.as_bytes()]))
    }

    /// The digest that errors show as this text.
    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(BUILD).filter(|digits| digits.len() == 16)?;
        NonZeroU64::new(u64::from_str_radix(digits, 16).ok()?).map(Self)
    }

    /// The digest of this format with one more setting.
    #[cfg(feature = "component")]
    pub(crate) fn with_setting(self, name: &str, value: &[u8]) -> Self {
        Self::of([b"setting", &self.0.get().to_be_bytes()[..], name.as_bytes(), value])
    }

    /// The length of each part is included, so that the same bytes in other parts differ.
    fn of<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut digest = Sha256::new();
        for part in parts {
            digest.update((part.len() as u64).to_le_bytes());
            digest.update(part);
        }
        let digest = <[u8; 32]>::from(digest.finalize());
        let beginning = digest.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        Self(NonZeroU64::new(beginning).unwrap_or(NonZeroU64::MIN))
    }
}

impl Digests {
    pub(super) fn to_bytes(self) -> [u8; SIZE] {
        let numbers = [self.key, self.serializer, self.compressor].map(|digest| digest.map_or(0, |digest| digest.0.get()));
        let mut bytes = [0; SIZE];
        bytes.copy_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        bytes
    }

    fn of_bytes(bytes: &[u8; SIZE]) -> Self {
        let ([key, serializer, compressor], _) = bytes.as_chunks() else { return Self::default() };
        let [key, serializer, compressor] =
            [key, serializer, compressor].map(|bytes| NonZeroU64::new(u64::from_le_bytes(*bytes)).map(Digest));
        Self { key, serializer, compressor }
    }
}

/// The digests of an entry. All are `None` for an entry of a version without them. The checksum is not verified.
#[must_use]
pub fn digests(stored: &[u8]) -> Digests {
    if size(stored) != SIZE || !stored.starts_with(&MAGIC) {
        return Digests::default();
    }
    let bytes = tags::split(stored).and_then(|(_, rest)| rest.first_chunk());
    bytes.map_or_default(Digests::of_bytes)
}

/// How many bytes of an entry are digests.
pub(super) fn size(stored: &[u8]) -> usize {
    match stored.get(MAGIC.len()) {
        Some(&WITH_DIGESTS) => SIZE,
        Some(&ENCRYPTED) => stored.get(layout::DIGESTS_SIZE_AT).map_or(0, |size| usize::from(*size)),
        _ => 0,
    }
}
