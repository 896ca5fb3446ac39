//! Tags of entries, and their generations.
//!
//! There is no list of the entries with a tag. Instead each tag has a generation, which is a random number in a key of its own
//! ([`crate::names::tag_key`]). The envelope of an entry contains the generation of each of its tags, and the entry is valid as long as all
//! of them are current. Invalidating a tag ends its generation: that is one write, for any number of entries. If a generation is lost, for
//! example by eviction, its entries become invalid, and no entry ever becomes valid again.
//!
//! The value of a tag's key has 16 bytes:
//!
//! | offset | bytes | field |
//! | --- | --- | --- |
//! | 0 | 8 | generation: random; 0: none, until the next entry with the tag is written |
//! | 8 | 8 | the time of the last invalidation, in microseconds since 1970 by the clock of the server that has the key; 0: not recently |

use std::num::NonZeroU64;

use super::{CLAIMABLE_HEADER, ENCRYPTED, EntryHeader, MAGIC, TAGGED, WITH_DIGESTS, layout, random};
use crate::error::Error;
use crate::names::{MAX_TAG, MAX_TAGS};

/// The generation of a tag: 64 random bits, never 0. Each invalidation ends one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, derive_more::Debug)]
#[debug("Generation({:016x})", self.0)]
pub struct Generation(NonZeroU64);

/// A tag of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tag {
    /// The tag, of 1 to 128 bytes.
    pub name: String,
    /// The generation that the tag has to have for the entry to be valid.
    pub generation: Generation,
}

/// The value of a tag's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TagState {
    /// The current generation, if there is one.
    pub generation: Option<Generation>,
    /// The time of the last invalidation, in microseconds since 1970; 0: not recently.
    pub invalidated: u64,
}

/// The width of the field with the size of all tags.
const SIZE: usize = 2;

impl Generation {
    /// A new generation.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the operating system gives no random bits.
    pub fn random() -> Result<Self, Error> {
        random().map(Self)
    }

    /// The generation as it is stored.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 8] {
        self.0.get().to_le_bytes()
    }

    /// Reads a stored generation.
    #[must_use]
    pub fn of_bytes(bytes: [u8; 8]) -> Option<Self> {
        NonZeroU64::new(u64::from_le_bytes(bytes)).map(Self)
    }
}

impl TagState {
    /// Reads the value of a tag's key. Anything else gives the state of an unknown tag.
    #[must_use]
    pub fn read(stored: &[u8]) -> Self {
        let ([generation, invalidated], []) = stored.as_chunks() else { return Self::default() };
        Self { generation: Generation::of_bytes(*generation), invalidated: u64::from_le_bytes(*invalidated) }
    }

    /// The state as it is stored.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        let (generation, invalidated) = bytes.split_at_mut(8);
        generation.copy_from_slice(&self.generation.map_or([0; 8], Generation::to_bytes));
        invalidated.copy_from_slice(&self.invalidated.to_le_bytes());
        bytes
    }
}

/// Whether an entry has tags, according to its first 52 bytes.
#[must_use]
pub fn is_tagged(stored: &[u8]) -> bool {
    let tagged = match stored.get(MAGIC.len()) {
        Some(&TAGGED) => true,
        Some(&(WITH_DIGESTS | ENCRYPTED)) => header(stored) > start(stored),
        _ => false,
    };
    tagged && EntryHeader::read(stored).is_some()
}

/// The tags of an entry. The payload is not needed. Empty for an entry without tags, and for one with malformed tags, which
/// [`super::Envelope::open`] reports. The checksum is not verified.
#[must_use]
pub fn tags(stored: &[u8]) -> Vec<Tag> {
    if !is_tagged(stored) {
        return Vec::new();
    }
    split(stored).and_then(|(tags, _)| parse(tags)).unwrap_or_default()
}

/// Encodes tags, with their size in front. `None` for too many tags, and for a tag of an invalid length.
pub(crate) fn section(tags: &[Tag]) -> Option<Vec<u8>> {
    if tags.len() > MAX_TAGS {
        return None;
    }
    let mut section = vec![0; SIZE];
    for Tag { name, generation } in tags {
        section.push(u8::try_from(name.len()).ok().filter(|&size| size > 0 && usize::from(size) <= MAX_TAG)?);
        section.extend_from_slice(name.as_bytes());
        section.extend_from_slice(&generation.to_bytes());
    }
    let size = u16::try_from(section.len() - SIZE).ok()?.to_le_bytes();
    section.first_chunk_mut::<SIZE>()?.copy_from_slice(&size);
    Some(section)
}

/// Splits what follows the header of version 3 or later into the encoded tags and the rest. `None` if the entry is too short.
pub(super) fn split(stored: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head, rest) = stored.split_at_checked(header(stored))?;
    Some((head.get(start(stored)..)?, rest))
}

/// Where the first tag begins.
fn start(stored: &[u8]) -> usize {
    if stored.get(MAGIC.len()) == Some(&ENCRYPTED) { layout::ENCRYPTED_HEADER } else { CLAIMABLE_HEADER + SIZE }
}

/// The size of the header and the tags of version 3 or later, as far as it can be read.
pub(super) fn header(stored: &[u8]) -> usize {
    let size = stored.get(CLAIMABLE_HEADER..).and_then(|rest| rest.first_chunk());
    start(stored) + size.map_or(0, |size| usize::from(u16::from_le_bytes(*size)))
}

/// Decodes tags. `None` for anything that [`section`] does not write.
pub(super) fn parse(mut bytes: &[u8]) -> Option<Vec<Tag>> {
    let mut tags = Vec::new();
    while let Some((&size, rest)) = bytes.split_first() {
        let (name, rest) = rest.split_at_checked(usize::from(size))?;
        let (generation, rest) = rest.split_first_chunk()?;
        if name.is_empty() || name.len() > MAX_TAG || tags.len() == MAX_TAGS {
            return None;
        }
        let name = String::from_utf8(name.to_vec()).ok()?;
        tags.push(Tag { name, generation: Generation::of_bytes(*generation)? });
        bytes = rest;
    }
    (!tags.is_empty()).then_some(tags)
}
