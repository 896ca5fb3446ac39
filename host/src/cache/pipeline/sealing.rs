//! Puts payloads into envelopes and takes them out. Every value and failure passes here, so none escapes the cache's encryption.

use std::sync::Arc;

use bytes::Bytes;

use super::Pipeline;
use crate::cache::encryption::{KeySet, Keyring, PlainEntries};
use crate::envelope::{Digests, Envelope, Tag, key_id};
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
        let keys = self.writing_keys()?;
        envelope.seal_by(keys.as_ref().map(|keys| (keys.writing(), key)), digests, tags, payload)
    }

    /// `None` if the cache writes plain entries.
    pub(in crate::cache) fn writing_keys(&self) -> Result<Option<Arc<KeySet>>, Error> {
        self.keyring.as_ref().filter(|keyring| keyring.plain_entries != PlainEntries::Write).map(Keyring::keys).transpose()
    }

    /// The envelope of an entry, and its plain payload.
    pub(in crate::cache) fn unseal(&self, key: &str, stored: Bytes) -> Result<(Envelope, Bytes), Error> {
        let Some(id) = key_id(&stored) else {
            let (envelope, payload) = Envelope::open(key, stored)?;
            let is_refused = self.keyring.as_ref().is_some_and(|keyring| keyring.plain_entries == PlainEntries::Refuse);
            return if is_refused { Err(Corrupt::NotEncrypted { key: key.to_owned() }.into()) } else { Ok((envelope, payload)) };
        };
        let (envelope, payload) = Envelope::open(key, stored.clone())?;
        let keys =
            self.keyring.as_ref().ok_or_else(|| Corrupt::UnknownEncryptionKey { key: key.to_owned(), id })?.keys_for(id)?;
        let plain = keys.find(key, id)?.open(key, &stored, &payload);
        Ok((envelope, plain.ok_or_else(|| Corrupt::NotAuthentic { key: key.to_owned(), id })?))
    }

    /// Whether the entry is encrypted with a key that other processes may have, and this cache does not.
    pub(in crate::cache) fn lacks_key_of(&self, stored: &[u8]) -> bool {
        key_id(stored).is_some_and(|id| {
            let keys = self.keyring.as_ref().and_then(|keyring| keyring.keys_for(id).ok());
            keys.is_none_or(|keys| matches!(keys.find("", id), Err(Corrupt::UnknownEncryptionKey { .. })))
        })
    }
}
