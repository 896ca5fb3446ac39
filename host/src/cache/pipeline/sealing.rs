//! Puts payloads into envelopes and takes them out. Every value and failure passes here, so none escapes the cache's encryption.

use bytes::Bytes;

use super::Pipeline;
use crate::cache::encryption::{Keyring, PlainEntries};
use crate::cache::metrics::count_undecryptable;
use crate::envelope::{Cipher, Digests, Envelope, KeyId, Tag, key_id};
use crate::error::{Corrupt, Error};

impl Pipeline {
    /// The bytes of an entry. `key` is the store's.
    pub(in crate::cache) fn seal(
        &self,
        key: &str,
        envelope: Envelope,
        digests: Digests,
        tags: &[Tag],
        payload: &[u8],
    ) -> Result<Bytes, Error> {
        let keys = self.keyring.as_ref().map_or(Ok(None), Keyring::writing_keys)?;
        envelope.seal_by(keys.as_ref().map(|keys| (keys.writing(), key)), digests, tags, payload)
    }

    /// `None` if the cache writes plain entries.
    pub(in crate::cache) fn writing_id(&self) -> Result<Option<KeyId>, Error> {
        self.keyring.as_ref().map_or(Ok(None), Keyring::writing_id)
    }

    /// The envelope of an entry, and its plain payload.
    pub(in crate::cache) fn unseal(&self, key: &str, stored: Bytes) -> Result<(Envelope, Bytes), Error> {
        let id = key_id(&stored);
        let whole = if id.is_some() { stored.clone() } else { Bytes::new() };
        let (envelope, payload) = Envelope::open(key, stored)?;
        let decrypt = |cipher: &Cipher| {
            cipher.open(key, &whole, &payload).ok_or_else(|| Corrupt::NotAuthentic { key: key.to_owned(), id: cipher.id }.into())
        };
        let plain = self.with_cipher(key, id, decrypt).and_then(Option::transpose).inspect_err(count_undecryptable)?;
        Ok((envelope, plain.unwrap_or(payload)))
    }

    /// Uses the cipher of an entry with this key id. `None` for a plain entry that the cache accepts.
    pub(super) fn with_cipher<T>(
        &self,
        key: &str,
        id: Option<KeyId>,
        work: impl FnOnce(&Cipher) -> T,
    ) -> Result<Option<T>, Error> {
        match (id, &self.keyring) {
            (None, Some(keyring)) if keyring.plain_entries == PlainEntries::Refuse => {
                Err(Corrupt::NotEncrypted { key: key.to_owned() }.into())
            }
            (None, _) => Ok(None),
            (Some(id), None) => Err(Corrupt::UnknownEncryptionKey { key: key.to_owned(), id }.into()),
            (Some(id), Some(keyring)) => Ok(Some(work(keyring.keys_for(id)?.find(key, id)?))),
        }
    }

    /// Whether the entry is encrypted with a key that other processes may have, and this cache does not.
    pub(in crate::cache) fn lacks_key_of(&self, stored: &[u8]) -> bool {
        key_id(stored).is_some_and(|id| {
            let keys = self.keyring.as_ref().and_then(|keyring| keyring.keys_for(id).ok());
            keys.is_none_or(|keys| matches!(keys.find("", id), Err(Corrupt::UnknownEncryptionKey { .. })))
        })
    }
}
