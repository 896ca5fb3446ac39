//! The digest that tells one build of a component from all others.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest as _, Sha256};

use crate::error::{Error, Invalid};

/// The SHA-256 of a component's bytes. Its text is what `sha256sum` prints.
///
/// ```
/// use bellwether::runtime::ComponentDigest;
///
/// let digest: ComponentDigest = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855".parse()?;
/// assert_eq!(digest, ComponentDigest::of(b""));
/// # Ok::<_, bellwether::Error>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, derive_more::Debug)]
#[debug("ComponentDigest({self})")]
pub struct ComponentDigest([u8; 32]);

impl ComponentDigest {
    /// Continues a sentence about a text that is no digest.
    pub(crate) const MALFORMED: &str = "is not a SHA-256 digest: write the 64 hexadecimal digits that `sha256sum` prints";

    /// The digest of these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// Its 32 bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Reads 64 hexadecimal digits.
    pub(crate) fn from_hex(text: &str) -> Option<Self> {
        let mut digest = [0; 32];
        let (pairs, rest) = text.as_bytes().as_chunks::<2>();
        if pairs.len() != digest.len() || !rest.is_empty() {
            return None;
        }
        let digit = |of: u8| u8::try_from(char::from(of).to_digit(16)?).ok();
        for (byte, [high, low]) in digest.iter_mut().zip(pairs) {
            *byte = digit(*high)? << 4 | digit(*low)?;
        }
        Some(Self(digest))
    }
}

/// Reads 64 hexadecimal digits, with or without `sha256:` before them.
impl FromStr for ComponentDigest {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::from_hex(text.strip_prefix("sha256:").unwrap_or(text))
            .ok_or_else(|| Invalid::Digest { text: text.to_owned(), why: Self::MALFORMED }.into())
    }
}

impl fmt::Display for ComponentDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_is_read_as_sha256sum_and_registries_write_it() {
        let text = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(ComponentDigest::of(b"abc").to_string(), text);
        for good in [text.to_owned(), text.to_uppercase(), format!("sha256:{text}")] {
            assert_eq!(good.parse(), Ok(ComponentDigest::of(b"abc")));
        }
        for bad in [String::new(), format!("{text}0"), format!("sha512:{text}"), text.replace("ba", "+a"), "é".repeat(32)] {
            assert!(matches!(bad.parse::<ComponentDigest>(), Err(Error::Invalid(Invalid::Digest { .. }))), "{bad}");
        }
    }
}
