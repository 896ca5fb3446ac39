//! Encryption keys, and the roles that they have in a rotation.

use std::fmt::Write as _;
use std::str::FromStr;

use super::key_text;
use crate::envelope::{Cipher, KeyId, random_bytes};
use crate::error::{Corrupt, Error, Invalid};

/// A secret of 32 random bytes. `Debug` shows only its id.
#[derive(Debug, Clone)]
pub struct EncryptionKey(Cipher);

/// The key that encrypts, further keys that only decrypt, and the ids of retired keys.
///
/// As text, each key is 64 hexadecimal digits, and the first one encrypts. `retired ID` names a retired key. Line ends or commas
/// separate them, and `#` begins a comment. The comment after a key ends at a comma that another key follows.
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
        if id == self.writing.id {
            tracing::warn!("the encryption key {id} is retired, but still encrypts: begin the set with the new key");
        }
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

    #[cfg(feature = "component")]
    pub(crate) fn retired_ids(&self) -> impl Iterator<Item = KeyId> {
        self.retired.iter().copied()
    }

    /// A key of the set that this one replaces, and that it lacks. To retire any id of that set says that the move is over.
    #[cfg(feature = "component")]
    pub(super) fn forgotten_of(&self, replaced: &Self) -> Option<KeyId> {
        let has_moved = replaced.ids().chain(replaced.retired_ids()).any(|id| self.retired.contains(&id));
        replaced.ids().find(|id| !has_moved && self.ids().all(|own| own != *id))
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
        let (keys, doubtful_line) =
            key_text::parse(text).map_err(|why| Invalid::Config { what: "the encryption keys".to_owned(), why })?;
        if let Some(line) = doubtful_line {
            tracing::warn!(line, "{}", key_text::DOUBTFUL_COMMENT);
        }
        Ok(keys)
    }
}
