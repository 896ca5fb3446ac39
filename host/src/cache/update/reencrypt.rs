//! Moves entries to the present encryption key, without their stages.

use std::ops::ControlFlow;

use futures_util::future::join_all;

use super::revision::timestamps;
use crate::cache::{Cache, KeyId};
use crate::envelope::{has_no_value, key_id, tags};
use crate::error::{Error, Invalid};
use crate::glob::Glob;
use crate::names::is_entry;
use crate::store::Replacement;
use crate::store::browse::{Browse, ScannedEntry};

/// How many entries are in memory at a time.
const AT_ONCE: usize = 16;

impl Cache {
    /// Writes the entries again that do not have the key with which this cache encrypts now, and returns their number. Values,
    /// expiries and tags stay. An entry that another caller changes meanwhile is left to that caller.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a cache without keys, and those of [`Cache::update`].
    /// An entry that cannot be decrypted stays, and its error is returned when all others are done.
    pub async fn reencrypt(&self) -> Result<u64, Error> {
        if self.inner.pipeline.keyring.is_none() {
            let why = "has no encryption keys: open it with the keys that its entries are to have".to_owned();
            return Err(Invalid::Config { what: format!("the cache {:?}", self.name()), why }.into());
        }
        let (pipeline, mut keys) = (&self.inner.pipeline, Vec::new());
        let wanted = pipeline.writing_keys()?.map(|keys| keys.writing().id);
        let which = Browse { prefix: &pipeline.key_prefix, hint: &Glob::any(), chosen: &is_entry, closely: u64::MAX };
        let mut collect = |batch: Vec<ScannedEntry>| {
            let outdated = batch.into_iter().filter(|it| it.about.as_ref().is_none_or(|about| is_outdated(&about.head, wanted)));
            keys.extend(outdated.map(|it| it.key));
            ControlFlow::Continue(())
        };
        self.inner.store.browse(which, &mut collect).await?;
        let (mut count, mut unreadable) = (0, None);
        for keys in keys.chunks(AT_ONCE) {
            let entries: Vec<_> = keys.iter().map(|key| self.reencrypt_entry(key, wanted)).collect();
            for result in join_all(entries).await {
                match result {
                    Err(error @ Error::Corrupt(_)) => unreadable = Some(error),
                    result => count += u64::from(result?),
                }
            }
        }
        unreadable.map_or(Ok(count), Err)
    }

    async fn reencrypt_entry(&self, key: &str, wanted: Option<KeyId>) -> Result<bool, Error> {
        let store = &self.inner.store;
        let Some(stored) = store.get(key).await?.filter(|stored| is_outdated(stored, wanted)) else { return Ok(false) };
        let bytes =
            self.inner.pipeline.wrap_again(key, stored.clone(), timestamps(&stored, None, store.now()), &tags(&stored))?;
        self.swap(key, Some(&stored), Replacement::SameExpiry(&bytes)).await
    }
}

fn is_outdated(stored: &[u8], wanted: Option<KeyId>) -> bool {
    !has_no_value(stored) && key_id(stored) != wanted
}
