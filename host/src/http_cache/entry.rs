//! How entries are stored: as a CBOR array that begins with the version of the format and the kind of the entry.
//!
//! | kind | content |
//! | --- | --- |
//! | 0, a response | status, times, headers as an array of names and values, body |
//! | 1, a list of headers | random bits, names |
//! | 2, a mark that requests go to the handler | |
//!
//! A program that finds another version asks the handler, and leaves the entry to those that can read it.

use bytes::Bytes;
use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};

use super::freshness::StoredHead;
use crate::cbor::{Head, Reader, major, put_head, put_string};

/// The version of the format that is written.
const VERSION: u64 = 1;

const RESPONSE: u64 = 0;
const VARIES: u64 = 1;
const PASS: u64 = 2;

/// A stored response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredResponse {
    pub(super) head: StoredHead,
    pub(super) body: Bytes,
}

/// What an entry says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Entry {
    Response(StoredResponse),
    /// The response depends on these request headers: see [`super::vary`].
    Varies {
        random: Bytes,
        names: Vec<HeaderName>,
    },
    /// Responses cannot be shared, so nobody waits for another's.
    Pass,
    /// It is not in a format that this program knows.
    Unknown,
}

impl Entry {
    /// Reads an entry without copying values or the body.
    pub(super) fn read(bytes: &Bytes) -> Self {
        read(bytes).unwrap_or(Self::Unknown)
    }
}

fn read(bytes: &Bytes) -> Option<Entry> {
    let mut items = Items { bytes, reader: Reader::new(bytes) };
    items.array()?;
    if items.number()? != VERSION {
        return None;
    }
    Some(match items.number()? {
        RESPONSE => {
            let status = StatusCode::from_u16(items.number()?.try_into().ok()?).ok()?;
            let [received, initial_age, retry_at] = [items.number()?, items.number()?, items.number()?];
            let lines = items.array()? / 2;
            // Each line takes at least two bytes, so a wrong number cannot reserve more than the entry has.
            let lines_to_reserve = usize::try_from(lines).ok()?.min(bytes.len() / 2).min(64);
            // An answer adds `Age`, `Content-Length` and `Cache-Status`.
            let mut headers = HeaderMap::with_capacity(lines_to_reserve + 3);
            for _ in 0..lines {
                let name = HeaderName::from_bytes(&items.string()?).ok()?;
                headers.try_append(name, HeaderValue::from_maybe_shared(items.string()?).ok()?).ok()?;
            }
            let head = StoredHead { status, headers, received, initial_age, retry_at };
            Entry::Response(StoredResponse { head, body: items.string()? })
        }
        VARIES => {
            let random = items.string()?;
            let count = items.array()?;
            let names = (0..count).map_while(|_| HeaderName::from_bytes(&items.string()?).ok()).collect::<Vec<_>>();
            (names.len() as u64 == count).then_some(Entry::Varies { random, names })?
        }
        PASS => Entry::Pass,
        _ => return None,
    })
}

/// Writes a response whose body is in parts.
pub(super) fn write_response(head: &StoredHead, body: &[Bytes]) -> Bytes {
    let size: usize = body.iter().map(Bytes::len).sum();
    let lines = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 10);
    let mut out = Vec::with_capacity(size + 64 + lines.sum::<usize>());
    begin(&mut out, 8, RESPONSE);
    for number in [u64::from(head.status.as_u16()), head.received, head.initial_age, head.retry_at] {
        put_head(&mut out, major::UNSIGNED, number);
    }
    put_head(&mut out, major::ARRAY, 2 * head.headers.len() as u64);
    for (name, value) in &head.headers {
        put_string(&mut out, major::BYTES, name.as_str().as_bytes());
        put_string(&mut out, major::BYTES, value.as_bytes());
    }
    put_head(&mut out, major::BYTES, size as u64);
    for part in body {
        out.extend_from_slice(part);
    }
    out.into()
}

pub(super) fn write_varies(random: &[u8], names: &[HeaderName]) -> Bytes {
    let mut out = Vec::new();
    begin(&mut out, 4, VARIES);
    put_string(&mut out, major::BYTES, random);
    put_head(&mut out, major::ARRAY, names.len() as u64);
    for name in names {
        put_string(&mut out, major::BYTES, name.as_str().as_bytes());
    }
    out.into()
}

pub(super) fn write_pass() -> Bytes {
    let mut out = Vec::new();
    begin(&mut out, 2, PASS);
    out.into()
}

fn begin(out: &mut Vec<u8>, items: u64, kind: u64) {
    put_head(out, major::ARRAY, items);
    put_head(out, major::UNSIGNED, VERSION);
    put_head(out, major::UNSIGNED, kind);
}

/// The items of an entry, one by one.
struct Items<'a> {
    bytes: &'a Bytes,
    reader: Reader<'a>,
}

impl Items<'_> {
    fn array(&mut self) -> Option<u64> {
        if let Head::Array(count) = self.reader.next().ok()? { count } else { None }
    }

    fn number(&mut self) -> Option<u64> {
        if let Head::Unsigned(number) = self.reader.next().ok()? { Some(number) } else { None }
    }

    fn string(&mut self) -> Option<Bytes> {
        if let Head::Bytes(string) = self.reader.next().ok()? { Some(self.bytes.slice_ref(string)) } else { None }
    }
}
