//! Writes heads in their shortest form.

/// The major types of RFC 8949.
pub(crate) mod major {
    pub(crate) const UNSIGNED: u8 = 0;
    pub(crate) const NEGATIVE: u8 = 1;
    pub(crate) const BYTES: u8 = 2;
    pub(crate) const TEXT: u8 = 3;
    pub(crate) const ARRAY: u8 = 4;
    pub(crate) const MAP: u8 = 5;
    pub(crate) const TAG: u8 = 6;
}

/// Writes a head with its argument in the shortest form.
pub(crate) fn put_head(out: &mut Vec<u8>, major: u8, argument: u64) {
    let (head, size) = head(major, argument);
    out.extend_from_slice(head.get(..size).unwrap_or(&head));
}

/// Writes a byte string or a text.
pub(crate) fn put_string(out: &mut Vec<u8>, major: u8, string: &[u8]) {
    put_head(out, major, string.len() as u64);
    out.extend_from_slice(string);
}

/// Writes an integer of either sign.
pub(crate) fn put_integer(out: &mut Vec<u8>, value: i64) {
    // The argument of a negative integer is -1 - n, which is its complement.
    let (major, argument) = if value < 0 { (major::NEGATIVE, !value) } else { (major::UNSIGNED, value) };
    put_head(out, major, argument.unsigned_abs());
}

/// Writes the head of an array or map into the byte that [`reserve_head`] has reserved.
pub(crate) fn fill_head(out: &mut Vec<u8>, reserved: usize, major: u8, argument: u64) {
    let (head, size) = head(major, argument);
    out.splice(reserved..=reserved, head.into_iter().take(size));
}

/// Reserves a byte for the head of an array or map of unknown length. Longer heads are rare.
pub(crate) fn reserve_head(out: &mut Vec<u8>) -> usize {
    out.push(0);
    out.len() - 1
}

/// Writes a simple value. Values from 24 to 31 are not valid.
pub(crate) fn put_simple(out: &mut Vec<u8>, value: u8) {
    match value {
        0..=23 => out.push(0xe0 | value),
        _ => out.extend_from_slice(&[0xf8, value]),
    }
}

/// Writes a floating-point number in the shortest form that keeps its value. All NaNs have the same form.
pub(crate) fn put_float(out: &mut Vec<u8>, value: f64) {
    if value.is_nan() {
        out.extend_from_slice(&[0xf9, 0x7e, 0x00]);
    } else {
        // Writing a number to a vector cannot fail.
        let _ = ciborium::into_writer(&value, out);
    }
}

/// A head, and how many of its bytes are used.
fn head(major: u8, argument: u64) -> ([u8; 9], usize) {
    let [.., small] = argument.to_be_bytes();
    let (info, size) = match argument {
        0..=23 => (small, 0),
        24..=0xff => (24, 1),
        0x100..=0xffff => (25, 2),
        0x1_0000..=0xffff_ffff => (26, 4),
        _ => (27, 8),
    };
    let mut head = [0; 9];
    head[0] = major << 5 | info;
    head[1..].copy_from_slice(&argument.checked_shl(64 - 8 * size).unwrap_or(0).to_be_bytes());
    (head, 1 + size as usize)
}
