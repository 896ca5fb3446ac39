//! The tokens of lock holders.

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::names::Holder;

/// How many hexadecimal digits the secret part of our tokens has.
const SECRET: usize = 32;

/// The secret value of a lock's key. Its owner holds the lock.
///
/// Our tokens are 128 random bits in 32 hexadecimal digits, followed by `@` and the holder's label if there is one. Only the digits are
/// secret; they are never shown.
#[derive(Clone, derive_more::Debug)]
#[debug("Token(…)")]
pub struct Token(Arc<Inner>);

struct Inner {
    text: String,
    /// It is here, and not in a store's answers, so that it passes through stores that wrap another.
    has_stray_request: AtomicBool,
}

impl Token {
    /// A new token without a label.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the operating system gives no random bits.
    pub fn random() -> Result<Self, Error> {
        Ok(Self::new(secret(0)?))
    }

    /// A new token with the label of its holder.
    ///
    /// # Errors
    /// As [`Token::random`].
    pub fn of(holder: &Holder) -> Result<Self, Error> {
        let label = holder.as_str();
        Ok(Self::new(secret(1 + label.len())? + "@" + label))
    }

    /// A token from a hand-over. Other programs use other forms of tokens, so any printable text of 8 to 256 bytes is accepted.
    ///
    /// # Errors
    /// [`Invalid::Token`] for anything else.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let fits = (8..=256).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
        if fits { Ok(Self::new(text.into())) } else { Err(Invalid::Token) }
    }

    /// The token's text, which is a secret.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// The holder's label. Tokens of other programs have none.
    #[must_use]
    pub fn holder(&self) -> Option<Holder> {
        let (secret, label) = self.as_str().split_once('@')?;
        let ours = secret.len() == SECRET && secret.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        ours.then(|| Holder::new(label).ok())?
    }

    fn new(text: String) -> Self {
        Self(Arc::new(Inner { text, has_stray_request: AtomicBool::new(false) }))
    }

    /// Whether an attempt or a release with this token has had no reply. It may have been carried out, or may still arrive.
    pub(crate) fn has_stray_request(&self) -> bool {
        self.0.has_stray_request.load(Ordering::Acquire)
    }

    pub(crate) fn mark_stray_request(&self) {
        self.0.has_stray_request.store(true, Ordering::Release);
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Token {}

impl Hash for Token {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

/// Random digits, with room for `more` bytes.
fn secret(more: usize) -> Result<String, Error> {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    let mut bits = [0; SECRET / 2];
    getrandom::fill(&mut bits).map_err(|why| Unavailable {
        store: "random bits of the operating system".into(),
        why: UnavailableReason::Failed(why.to_string()),
    })?;
    let mut digits = String::with_capacity(SECRET + more);
    for byte in bits {
        digits.push(HEX[usize::from(byte >> 4)].into());
        digits.push(HEX[usize::from(byte & 15)].into());
    }
    Ok(digits)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn token_shows_its_holder_and_never_its_secret() {
        let holder = Holder::new("web-1:17").unwrap();
        let token = Token::of(&holder).unwrap();
        assert_eq!(token.holder(), Some(holder));
        assert_eq!((token.as_str().find('@'), token.as_str().len()), (Some(32), 41));
        assert_eq!(format!("{token:?}"), "Token(…)");
        assert_ne!(Token::random().unwrap(), Token::random().unwrap());
        assert_eq!(Token::random().unwrap().holder(), None);
    }

    #[test]
    fn foreign_tokens_have_no_holder() {
        let digits = "0123456789abcdef0123456789abcdef";
        for foreign in [
            "somebody@somewhere".to_owned(),
            "550e8400-e29b-41d4-a716-446655440000".to_owned(),
            digits.to_uppercase() + "@a",
            format!("{digits}@"),
            format!("{digits}@a@b"),
            format!("{digits}@{}", "a".repeat(65)),
        ] {
            assert_eq!(Token::parse(&foreign).unwrap().holder(), None, "{foreign}");
        }
    }
}
