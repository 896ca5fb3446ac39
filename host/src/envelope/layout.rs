//! Reads and writes all versions, byte by byte. A version never changes: changes get a new version, with a reader next to these.

use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};

use super::cipher::{AUTHENTICATOR, Cipher, NONCE};
use super::{CLAIMABLE_HEADER, Claim, ENCRYPTED, Envelope, HEADER, MAGIC, PayloadKind, StageId, digests, tags};

/// An entry before its length and checksum are checked.
pub(super) struct Opened<'a> {
    /// `None` for unknown flags.
    pub(super) envelope: Option<Envelope>,
    pub(super) flags: u8,
    pub(super) length: u32,
    pub(super) payload: &'a [u8],
    /// Whether the checksum is correct.
    pub(super) whole: bool,
}

const COMPRESSED: u8 = 1;
const VACANT: u8 = 2;
const FAILURE: u8 = 4;

/// The parts of the header that the checksum covers: not the fields that scripts change, and not the checksum itself.
const CHECKED_1: [Range<usize>; 2] = [0..22, 30..34];
const CHECKED_2: [Range<usize>; 2] = [0..22, 38..46];

/// The fields of version 5. They come before the tags, so that a scan finds the key id among the first bytes.
pub(super) const KEY_ID_AT: usize = 52;
pub(super) const DIGESTS_SIZE_AT: usize = 60;
pub(super) const ENCRYPTED_HEADER: usize = 61;

/// Writes an entry of a version up to 4. `section` is the output of [`tags::section`], and it and `digests` are empty in versions
/// without them. `None` for a payload whose length does not fit the field.
pub(super) fn seal(envelope: &Envelope, version: u8, section: &[u8], digests: &[u8], payload: &[u8]) -> Option<Bytes> {
    let (header, checked) = if version == 1 { (HEADER, &CHECKED_1) } else { (CLAIMABLE_HEADER, &CHECKED_2) };
    let (length, rest) = (u32::try_from(payload.len()).ok()?, [section, digests, payload]);
    let mut sealed = Vec::with_capacity(header + section.len() + digests.len() + payload.len());
    put_header(&mut sealed, envelope, version, length);
    sealed.put_u32_le(checksum(&sealed, checked, &rest));
    for part in rest {
        sealed.put_slice(part);
    }
    Some(sealed.into())
}

/// Writes an encrypted entry for a key of the store. `section` is the output of [`tags::section`].
pub(super) fn seal_encrypted(
    envelope: &Envelope,
    section: &[u8],
    digests: &[u8],
    plain: &[u8],
    (cipher, key): (&Cipher, &str),
    nonce: &[u8; NONCE],
) -> Option<Bytes> {
    let ((size_of_tags, tags), length) = (section.split_first_chunk::<2>()?, NONCE + plain.len() + AUTHENTICATOR);
    let mut sealed = Vec::with_capacity(ENCRYPTED_HEADER + tags.len() + digests.len() + length);
    put_header(&mut sealed, envelope, ENCRYPTED, u32::try_from(length).ok()?);
    let checksum_at = sealed.len();
    for part in [&[0; 4][..], size_of_tags, &cipher.id.0, &[u8::try_from(digests.len()).ok()?], tags, digests] {
        sealed.put_slice(part);
    }
    let (associated, text_at) = (associated_data(key, &sealed)?, sealed.len() + NONCE);
    sealed.put_slice(nonce);
    sealed.put_slice(plain);
    let authenticator = cipher.encrypt(nonce, &associated, sealed.get_mut(text_at..)?)?;
    sealed.put_slice(&authenticator);
    let sum = checksum(&sealed, &CHECKED_2, &[sealed.get(CLAIMABLE_HEADER..)?]);
    sealed.get_mut(checksum_at..CLAIMABLE_HEADER)?.copy_from_slice(&sum.to_le_bytes());
    Some(sealed.into())
}

/// What an encrypted payload is bound to. `head` has all bytes before that payload.
pub(super) fn associated_data(key: &str, head: &[u8]) -> Option<Vec<u8>> {
    let [first, second] = CHECKED_2.map(|part| head.get(part));
    Some([&(key.len() as u64).to_le_bytes(), key.as_bytes(), first?, second?, head.get(CLAIMABLE_HEADER..)?].concat())
}

/// Writes the header up to the checksum.
fn put_header(sealed: &mut Vec<u8>, envelope: &Envelope, version: u8, length: u32) {
    sealed.put_slice(&MAGIC);
    sealed.put_u8(version);
    sealed.put_u8(flags(envelope));
    sealed.put_u32_le(envelope.serializer.0);
    sealed.put_u32_le(envelope.compressor.0);
    sealed.put_u64_le(envelope.created);
    sealed.put_u64_le(envelope.expires.unwrap_or(0));
    if version > 1 {
        sealed.put_u64_le(envelope.claim.map_or(0, Claim::number));
        sealed.put_u32_le(envelope.took);
    }
    sealed.put_u32_le(length);
}

/// Reads an entry of any version. `None` if it is shorter than what comes before the payload.
pub(super) fn open(version: u8, stored: &[u8]) -> Option<Opened<'_>> {
    let mut rest = stored.get(MAGIC.len() + 1..)?;
    let flags = rest.try_get_u8().ok()?;
    let (serializer, compressor) = (rest.try_get_u32_le().ok()?, rest.try_get_u32_le().ok()?);
    let (created, expires) = (rest.try_get_u64_le().ok()?, rest.try_get_u64_le().ok()?);
    let (checked, claim, took) = match version {
        1 => (&CHECKED_1, 0, 0),
        _ => (&CHECKED_2, rest.try_get_u64_le().ok()?, rest.try_get_u32_le().ok()?),
    };
    let (length, expected) = (rest.try_get_u32_le().ok()?, rest.try_get_u32_le().ok()?);
    let payload = stored.get(payload_start(version, stored)..)?;
    let holds = match version {
        1 => (flags & !COMPRESSED == 0).then_some(PayloadKind::Value),
        _ => holds(flags),
    };
    let envelope = holds.map(|holds| Envelope {
        holds,
        compressed: flags & COMPRESSED != 0,
        serializer: StageId(serializer),
        compressor: StageId(compressor),
        created,
        expires: (expires != 0).then_some(expires),
        claim: Claim::of_number(claim),
        took,
    });
    Some(Opened { envelope, flags, length, payload, whole: checksum(stored, checked, &[rest]) == expected })
}

/// How many bytes come before the payload, as far as `stored` tells.
pub(super) fn payload_start(version: u8, stored: &[u8]) -> usize {
    match version {
        1 => HEADER,
        2 => CLAIMABLE_HEADER,
        _ => tags::header(stored) + digests::size(stored),
    }
}

/// The meaning of the payload of an entry of version 2 or later, by its flags; `None` for unknown flags.
pub(super) fn holds(flags: u8) -> Option<PayloadKind> {
    match flags & !COMPRESSED {
        0 => Some(PayloadKind::Value),
        VACANT => Some(PayloadKind::Nothing),
        FAILURE => Some(PayloadKind::Failure),
        _ => None,
    }
}

fn flags(envelope: &Envelope) -> u8 {
    let kind = match envelope.holds {
        PayloadKind::Value => 0,
        PayloadKind::Nothing => VACANT,
        PayloadKind::Failure => FAILURE,
    };
    if envelope.compressed { kind | COMPRESSED } else { kind }
}

fn checksum(head: &[u8], checked: &[Range<usize>], rest: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for part in checked {
        hasher.update(head.get(part.clone()).unwrap_or_default());
    }
    for part in rest {
        hasher.update(part);
    }
    hasher.finalize()
}
