//! Decides by its header what a rewrite does with an entry. Does not access the store.

use super::RewriteOptions;
use super::owners::Verdict;
use super::plan::SeenEntry;
use crate::cache::Cache;
use crate::envelope::{MAGIC, Stamp};
use crate::error::{Corrupt, Error, Invalid};

/// What changes of an entry.
pub(super) struct Change<'a> {
    pub(super) writer: &'a Cache,
    pub(super) changes_key: bool,
    /// An error: they stay, although they are not the present ones.
    pub(super) changes_stages: Result<bool, Error>,
}

/// Changes only what all possible owners would change alike. `None` for an entry that needs no change, or is left out.
/// After an error the entry stays. It then needs its former key or stages, unless it [is foreign](is_foreign).
pub(super) fn decide(SeenEntry { key, cache, stamp }: &SeenEntry, options: RewriteOptions) -> Result<Option<Change<'_>>, Error> {
    let Some(Verdict { owner, outdated, rivals }) = cache.verdict(key, *stamp) else { return Ok(None) };
    let (changes_key, mut changes_stages) = (outdated.key?, if options.keys_only { Ok(false) } else { outdated.stages });
    if !changes_key && changes_stages == Ok(false) {
        return Ok(None);
    }
    let writer = owner.cache.as_ref().map_err(Clone::clone)?;
    let (own, rivals) = (&writer.inner.pipeline, || rivals.iter().flat_map(|it| &it.cache).map(|it| &it.inner.pipeline));
    // Even its key proves nothing: a tenant's own keyring can include a former key of the platform.
    if !cache.is_known && !cache.is_chosen.unwrap_or(options.unknown_tenants) {
        return Err(Invalid::UnknownOwner { prefix: cache.prefix.clone() }.into());
    }
    if changes_key && rivals().any(|rival| rival.writing_id() != own.writing_id()) {
        return Err(cache.unclear());
    }
    if changes_key && !options.decrypt && own.writing_id()?.is_none() {
        return Err(Invalid::WouldDecrypt.into());
    }
    if changes_stages == Ok(true) && rivals().any(|rival| rival.present_stages() != own.present_stages()) {
        changes_stages = Err(cache.unclear());
    }
    match changes_stages {
        Err(why) if !changes_key => Err(why),
        changes_stages => Ok(Some(Change { writer, changes_key, changes_stages })),
    }
}

/// Whether an entry that cannot be changed is another program's. `head` is its start.
pub(super) fn is_foreign(SeenEntry { cache, stamp, .. }: &SeenEntry, head: &[u8], why: &Error) -> bool {
    let is_not_chosen = cache.is_chosen == Some(false);
    match (stamp, why) {
        // The limit is that of a cache's name. Bytes that begin like an envelope are a damaged entry.
        (Stamp::Bare, Error::Corrupt(Corrupt::Foreign { .. }) | Error::Limit(_)) => {
            !head.starts_with(&MAGIC) && !MAGIC.starts_with(head)
        }
        (_, Error::Corrupt(Corrupt::UnknownEncryptionKey { .. })) => is_not_chosen,
        // It has one of our keys, so the pattern may have missed a tenant, which would lose the entry with that key.
        (Stamp::Value(Some(_), _), _) => false,
        _ => is_not_chosen,
    }
}
