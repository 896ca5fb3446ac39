//! The bearer tokens with which clients call a guest.

use std::path::Path;

use sha2::{Digest as _, Sha256};

use super::file::GuestValue;
use crate::error::{Error, Invalid};

/// The tokens of which a client needs one. A secret can have several, each on a line, so that clients can move to a new one. A line that begins with `#` is a comment.
///
/// Only their digests are kept and compared, so the time of a comparison says nothing about a token.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("BearerTokens(…)")]
pub struct BearerTokens(#[doc(hidden)] pub Vec<[u8; 32]>);

impl BearerTokens {
    /// Reads the tokens in a file.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the file cannot be read, or has a line that is no token.
    pub fn read(file: &Path) -> Result<Self, Error> {
        let tokens = Self::of(&GuestValue::File { file: file.to_owned() }, Path::new(""));
        tokens.map_err(|why| Invalid::Config { what: "the token".to_owned(), why }.into())
    }

    /// An error continues a sentence about the setting, and has no part of the secret.
    pub(super) fn of(secret: &GuestValue, base: &Path) -> Result<Self, String> {
        Ok(Self(lines(secret, base)?.iter().map(|token| Sha256::digest(token).into()).collect()))
    }

    /// Whether this is one of them.
    #[must_use]
    pub fn contain(&self, token: &[u8]) -> bool {
        self.0.contains(&Sha256::digest(token).into())
    }
}

/// The tokens of a secret. There is at least one.
pub(super) fn lines(secret: &GuestValue, base: &Path) -> Result<Vec<String>, String> {
    let text = secret.read(base)?;
    let tokens: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    if tokens.is_empty() || !tokens.iter().all(|token| token.bytes().all(|byte| byte.is_ascii_graphic())) {
        let why = "is empty, or has spaces or other characters than ASCII: write each token on a line of its own. A line that begins \
                   with `#` is a comment";
        return Err(why.to_owned());
    }
    Ok(tokens.into_iter().map(str::to_owned).collect())
}
