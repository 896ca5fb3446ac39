//! Decodes text files as editors, shells and other programs save them.

use thiserror::Error as ThisError;

/// Why bytes are not a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum TextFault {
    /// They have no UTF-16 byte order mark and are not UTF-8.
    #[error("byte {at}, on line {line}, is not UTF-8: save the text as UTF-8")]
    Utf8 {
        /// The line of the first invalid byte, counted from 1.
        line: usize,
        /// The position of the first invalid byte.
        at: usize,
    },
    /// They have a UTF-16 byte order mark and are not UTF-16.
    #[error("the text begins as UTF-16 and is not UTF-16 throughout: save it as UTF-8")]
    Utf16,
}

/// The text of a file: UTF-8 with or without a byte order mark, or UTF-16 with one, as Windows PowerShell writes it. The mark is removed.
///
/// # Errors
/// [`TextFault`], which names the remedy.
pub fn decode(mut bytes: Vec<u8>) -> Result<String, TextFault> {
    let marked = match bytes.as_slice() {
        [0xff, 0xfe, units @ ..] => Some((units, u16::from_le_bytes as fn([u8; 2]) -> u16)),
        [0xfe, 0xff, units @ ..] => Some((units, u16::from_be_bytes as fn([u8; 2]) -> u16)),
        _ => None,
    };
    if let Some((units, number)) = marked {
        let (units, rest) = units.as_chunks();
        let text: Result<String, _> = char::decode_utf16(units.iter().map(|unit| number(*unit))).collect();
        return text.ok().filter(|_| rest.is_empty()).ok_or(TextFault::Utf16);
    }
    if bytes.starts_with(UTF8_MARK) {
        bytes.drain(..UTF8_MARK.len());
    }
    String::from_utf8(bytes).map_err(|why| {
        let at = why.utf8_error().valid_up_to();
        let line = 1 + why.as_bytes().iter().take(at).filter(|&&byte| byte == b'\n').count();
        TextFault::Utf8 { line, at }
    })
}

const UTF8_MARK: &[u8] = "\u{feff}".as_bytes();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_the_encoding_and_is_removed() {
        let text = "{\"größe\": \"😀\"}\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(bytes).collect();
        for bytes in
            [text.as_bytes().to_vec(), format!("\u{feff}{text}").into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            assert_eq!(decode(bytes.clone()).as_deref(), Ok(text), "{bytes:x?}");
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
        // Only the first mark is removed.
        assert_eq!(decode("\u{feff}\u{feff}".into()).as_deref(), Ok("\u{feff}"));
    }

    #[test]
    fn invalid_text_is_refused_with_its_position() {
        assert_eq!(decode(b"1\r\ngr\xf6\xdfe".to_vec()), Err(TextFault::Utf8 { line: 2, at: 5 }));
        for bytes in [&b"\xff\xfea"[..], b"\xff\xfe\x3d\xd8", b"\xfe\xff\xd8\x3da"] {
            assert_eq!(decode(bytes.to_vec()), Err(TextFault::Utf16));
        }
    }
}
