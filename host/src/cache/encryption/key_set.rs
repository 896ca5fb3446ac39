//! Encryption keys, and their form as text. No error quotes that text.

use std::fmt::Write as _;
use std::str::FromStr;

use crate::envelope::{Cipher, KeyId, random_bytes};
use crate::error::{Corrupt, Error, Invalid};

/// A secret of 32 random bytes. `Debug` shows only its id.
#[derive(Debug, Clone)]
pub struct EncryptionKey(Cipher);

/// The key that encrypts, further keys that only decrypt, and the ids of retired keys.
///
/// As text, each key is 64 hexadecimal digits, and the first one encrypts. `retired ID` names a retired key. Line ends or commas
/// separate them, and `#` begins a comment.
#[derive(Debug, Clone)]
#[must_use]
pub struct KeySet {
    writing: Cipher,
    reading: Vec<Cipher>,
    retired: Vec<KeyId>,
}

impl EncryptionKey {
    /// A new key.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the operating system gives no random bits.
    pub fn generate() -> Result<Self, Error> {
        random_bytes().map(Self::from_bytes)
    }

    /// The key with these bytes. They have to be random: a password is not.
    #[must_use]
    pub fn from_bytes(secret: [u8; 32]) -> Self {
        Self(Cipher::new(secret))
    }

    /// Its name in entries, errors and statistics.
    #[must_use]
    pub fn id(&self) -> KeyId {
        self.0.id
    }

    /// The secret as 64 hexadecimal digits, for a key file.
    #[must_use]
    pub fn expose_secret(&self) -> String {
        self.0.secret.iter().fold(String::new(), |mut text, byte| {
            _ = write!(text, "{byte:02x}");
            text
        })
    }
}

impl KeySet {
    /// A set whose only key encrypts and decrypts.
    pub fn new(EncryptionKey(writing): EncryptionKey) -> Self {
        Self { writing, reading: Vec::new(), retired: Vec::new() }
    }

    /// Adds a key that only decrypts.
    pub fn reads(mut self, EncryptionKey(key): EncryptionKey) -> Self {
        self.reading.push(key);
        self
    }

    /// Names a key that no process has any longer. Lookups replace its entries, but leave those of unknown keys alone.
    pub fn retired(mut self, id: KeyId) -> Self {
        self.retired.push(id);
        self
    }

    /// The ids of its keys. The first one encrypts.
    pub fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.ciphers().map(|cipher| cipher.id)
    }

    pub(in crate::cache) fn writing(&self) -> &Cipher {
        &self.writing
    }

    /// The cipher of an entry. `key` is the store's, for errors.
    pub(in crate::cache) fn find(&self, key: &str, id: KeyId) -> Result<&Cipher, Corrupt> {
        match self.ciphers().find(|cipher| cipher.id == id) {
            Some(cipher) => Ok(cipher),
            None if self.retired.contains(&id) => Err(Corrupt::RetiredEncryptionKey { key: key.to_owned(), id }),
            None => Err(Corrupt::UnknownEncryptionKey { key: key.to_owned(), id }),
        }
    }

    fn ciphers(&self) -> impl Iterator<Item = &Cipher> {
        std::iter::once(&self.writing).chain(&self.reading)
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        const REMEDY: &str = "`bellwether cache new-key` creates one";
        let (mut keys, mut retired) = (Vec::new(), Vec::new());
        for (number, line) in (1_u64..).zip(text.lines().flat_map(|line| line.split('\r'))) {
            let (items, comment) = line.split_once('#').unwrap_or((line, ""));
            // That happens to a key which is appended to a file without a last line end.
            if comment.split(|c: char| !c.is_ascii_hexdigit()).any(|digits| digits.len() > 64) {
                return Err(format!("the comment in line {number} runs into a key: give that key a line of its own"));
            }
            for item in items.split(',').map(str::trim).filter(|item| !item.is_empty()) {
                let known = match item.strip_prefix("retired") {
                    Some(id) => hex(id.trim_start()).map(|id| retired.push(KeyId(id))),
                    None => hex(item).map(|secret| keys.push(Cipher::new(secret))),
                };
                known.ok_or_else(|| {
                    format!("line {number} is neither `retired ID` nor a key of 64 hexadecimal digits: {REMEDY}")
                })?;
            }
        }
        let mut keys = keys.into_iter();
        Ok(Self { writing: keys.next().ok_or_else(|| format!("there is no key: {REMEDY}"))?, reading: keys.collect(), retired })
    }
}

impl From<EncryptionKey> for KeySet {
    fn from(key: EncryptionKey) -> Self {
        Self::new(key)
    }
}

impl FromStr for KeySet {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::parse(text).map_err(|why| Invalid::Config { what: "the encryption keys".to_owned(), why }.into())
    }
}

/// Hides the keys in a message. It may repeat a setting in which a key stands in the place of a name.
pub(crate) fn without_keys(message: &str) -> String {
    let keys = message.split(|c: char| !c.is_ascii_hexdigit()).filter(|digits| digits.len() >= 64);
    keys.fold(message.to_owned(), |message, key| message.replace(key, "<a key>"))
}

fn hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let bytes = pairs.iter().map(|&[high, low]| u8::try_from(digit(high)? * 16 + digit(low)?).ok());
    bytes.collect::<Option<Vec<_>>>()?.try_into().ok()
}
