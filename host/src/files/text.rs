//! Decodes text files as editors, shells and other programs save them.

/// Bytes that are not a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is not UTF-8, nor UTF-16 with a byte order mark: save the text as UTF-8")]
pub struct NotText;

/// The text of a file: UTF-8 with or without a byte order mark, or UTF-16 with one, as Windows PowerShell writes it. The mark is removed.
///
/// # Errors
/// [`NotText`], which names the remedy.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed { Err(NotText) } else { Ok(text.into_owned()) }
}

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
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
        // Only the first mark is removed.
        assert_eq!(decode("\u{feff}\u{feff}".as_bytes()).as_deref(), Ok("\u{feff}"));
    }

    #[test]
    fn invalid_text_is_refused() {
        for bytes in [&b"1\r\ngr\xf6\xdfe"[..], b"\xff\xfea", b"\xff\xfe\x3d\xd8", b"\xfe\xff\xd8\x3da"] {
            assert_eq!(decode(bytes), Err(NotText));
        }
    }
}
