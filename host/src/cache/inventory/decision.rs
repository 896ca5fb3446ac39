//! Decides by its header what a rewrite does with an entry. Does not access the store.

use super::RewriteOptions;
use super::owners::{OwnedCache, Verdict};
use super::plan::SeenEntry;
use crate::cache::Cache;
use crate::envelope::{MAGIC, Stamp};
use crate::error::{Corrupt, Error, Invalid};

pub(super) enum Decision<'a> {
    /// It needs no change, or is left out.
    Nothing,
    Change(Change<'a>),
    /// It stays, and needs its former key or stages.
    Leave(Error),
    /// It stays, because it is another program's.
    Skip(Error),
}

/// What changes of an entry.
pub(super) struct Change<'a> {
    pub(super) writer: &'a Cache,
    pub(super) changes_key: bool,
    /// An error: they stay, although they are not the present ones.
    pub(super) changes_stages: Result<bool, Error>,
}

/// `head` is the start of the entry.
pub(super) fn decide<'a>(entry: &'a SeenEntry, head: &[u8], options: RewriteOptions) -> Decision<'a> {
    let Some(verdict) = entry.cache.verdict(&entry.key, entry.stamp) else { return Decision::Nothing };
    match change(&entry.cache, verdict, options) {
        Ok(change) => change.map_or(Decision::Nothing, Decision::Change),
        Err(why) if is_foreign(entry, head, &why) => Decision::Skip(why),
        Err(why) => Decision::Leave(why),
    }
}

/// Changes only what all possible owners would change alike. `None` for an entry that needs no change.
fn change<'a>(cache: &OwnedCache, verdict: Verdict<'a>, options: RewriteOptions) -> Result<Option<Change<'a>>, Error> {
    let Verdict { owner, outdated, rivals } = verdict;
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

/// Whether an entry that cannot be changed is another program's.
fn is_foreign(SeenEntry { cache, stamp, .. }: &SeenEntry, head: &[u8], why: &Error) -> bool {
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
