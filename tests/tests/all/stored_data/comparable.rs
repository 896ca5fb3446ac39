//! Removes what differs between two writes of one sample: times, random bits, and the choices of a zlib library.
//!
//! The offsets are those of `docs/formats.md` and `host/src/envelope.rs`. The library's reader is not used, because it would follow a
//! change of the writer.

/// The stored bytes as text, with zeros for the fields that differ.
pub(super) fn comparable(key: &str, stored: &[u8]) -> String {
    let mut bytes = stored.to_vec();
    if bytes.starts_with(b"\x8bbwe") {
        clear_entry(&mut bytes);
    } else if key.contains(":{}tag:") {
        bytes.chunks_mut(8).for_each(keep_presence);
    } else if key.contains(":{}rate:") {
        keep_presence(&mut bytes[..8]);
    } else if key.contains("report") {
        // The token and the fence of a lock. The label follows the token.
        bytes.iter_mut().take_while(|byte| byte.is_ascii_hexdigit()).for_each(|digit| *digit = 0);
    } else if key.contains("zlib") {
        bytes = inflate(&bytes);
    }
    bytes.escape_ascii().to_string()
}

fn clear_entry(bytes: &mut Vec<u8>) {
    let (version, is_zlib) = (bytes[4], bytes[5] & 1 == 1 && bytes[10..14] == [1, 0, 0, 0]);
    // The times of the write and of the expiry.
    bytes[14..30].chunks_mut(8).for_each(keep_presence);
    let mut at = if version == 1 { 38 } else { 50 };
    // The length and the checksum of the payload.
    bytes[at - 8..at].fill(0);
    if version >= 2 {
        // The claim, and how long the computation took.
        keep_presence(&mut bytes[30..38]);
        bytes[38..42].fill(0);
    }
    if version >= 3 {
        at = if version == 5 { 61 } else { 52 };
        let end_of_tags = at + usize::from(u16::from_le_bytes([bytes[50], bytes[51]]));
        while at < end_of_tags {
            at += 1 + usize::from(bytes[at]) + 8;
            keep_presence(&mut bytes[at - 8..at]);
        }
    }
    at += match version {
        4 => 24,
        5 => usize::from(bytes[60]),
        _ => 0,
    };
    let mut payload = bytes.split_off(at);
    if version == 5 {
        payload = vec![0; if is_zlib { 0 } else { payload.len() }];
    } else if is_zlib {
        payload = inflate(&payload);
    }
    // When an HTTP response with the status 200 was received, and its age then.
    if payload.starts_with(b"\x88\x01\x00\x18\xc8") {
        payload[5..23].chunks_mut(9).for_each(|time| keep_presence(&mut time[1..]));
    }
    bytes.extend(payload);
}

/// Keeps only whether a field is zero.
fn keep_presence(field: &mut [u8]) {
    let is_present = field.iter().any(|byte| *byte != 0);
    field.fill(is_present.into());
}

fn inflate(bytes: &[u8]) -> Vec<u8> {
    miniz_oxide::inflate::decompress_to_vec_zlib(bytes).unwrap()
}
