//! Encrypts and decrypts the payloads of version 5.

use bytes::Bytes;
#[cfg(feature = "encryption")]
use chacha20poly1305::{AeadInOut as _, KeyInit as _, XChaCha20Poly1305};
use sha2::{Digest as _, Sha256};

use super::{ENCRYPTED, MAGIC, layout};

pub(super) const NONCE: usize = 24;
pub(super) const AUTHENTICATOR: usize = 16;

/// Names an encryption key without revealing it: the first 8 bytes of the SHA-256 of the text `bellwether key id` and the key.
///
/// Nobody chooses an id, so a wrong key is never mistaken for the one that wrote an entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display, derive_more::Debug)]
#[display("{:016x}", u64::from_be_bytes(self.0))]
#[debug("KeyId({self})")]
pub struct KeyId(pub(crate) [u8; 8]);

/// The id of the key that has encrypted an entry, from its first 60 bytes. `None` for a plain entry.
#[must_use]
pub fn key_id(stored: &[u8]) -> Option<KeyId> {
    let is_encrypted = stored.get(MAGIC.len()) == Some(&ENCRYPTED) && stored.starts_with(&MAGIC);
    stored.get(layout::KEY_ID_AT..).filter(|_| is_encrypted)?.first_chunk().copied().map(KeyId)
}

/// XChaCha20-Poly1305 with one key.
#[derive(Clone, derive_more::Debug)]
#[debug("{id:?}")] // The key is a secret.
pub(crate) struct Cipher {
    pub(crate) id: KeyId,
    pub(crate) secret: [u8; 32],
}

impl Cipher {
    pub(crate) fn new(secret: [u8; 32]) -> Self {
        let digest = Sha256::new().chain_update("bellwether key id").chain_update(secret).finalize();
        Self { id: KeyId(std::array::from_fn(|at| digest[at])), secret }
    }

    /// The plain form of the `payload` with which `stored` ends. `None` unless this cipher wrote that entry for this key of the store.
    pub(crate) fn open(&self, key: &str, stored: &[u8], payload: &[u8]) -> Option<Bytes> {
        let associated = layout::associated_data(key, stored.get(..stored.len().checked_sub(payload.len())?)?)?;
        let (nonce, rest) = payload.split_first_chunk()?;
        let (text, authenticator) = rest.split_last_chunk()?;
        let mut text = text.to_vec();
        self.decrypt(nonce, &associated, &mut text, authenticator).then(|| text.into())
    }
}

#[cfg(feature = "encryption")]
impl Cipher {
    pub(super) fn encrypt(&self, nonce: &[u8; NONCE], associated: &[u8], text: &mut [u8]) -> Option<[u8; AUTHENTICATOR]> {
        let cipher = XChaCha20Poly1305::new((&self.secret).into());
        cipher.encrypt_inout_detached(nonce.into(), associated, text.into()).ok().map(Into::into)
    }

    fn decrypt(&self, nonce: &[u8; NONCE], associated: &[u8], text: &mut [u8], authenticator: &[u8; AUTHENTICATOR]) -> bool {
        let cipher = XChaCha20Poly1305::new((&self.secret).into());
        cipher.decrypt_inout_detached(nonce.into(), associated, text.into(), authenticator.into()).is_ok()
    }
}

#[cfg(not(feature = "encryption"))]
#[allow(clippy::unused_self, reason = "without the feature, no cache can get a cipher")]
impl Cipher {
    pub(super) fn encrypt(&self, _: &[u8; NONCE], _: &[u8], _: &mut [u8]) -> Option<[u8; AUTHENTICATOR]> {
        None
    }

    fn decrypt(&self, _: &[u8; NONCE], _: &[u8], _: &mut [u8], _: &[u8; AUTHENTICATOR]) -> bool {
        false
    }
}
