//! Restarts the expiry of an entry, without its value and without a turn.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::Instant;

use super::revision::{CborChange, Revision, contended};
use crate::cache::freshness::EntryLifetime;
use crate::cache::metrics::Operation;
use crate::cache::tags::TagPreconditions;
use crate::cache::{Cache, Key};
use crate::clock::Millis;
use crate::envelope::Tag;
use crate::error::Error;
use crate::store::{Reply, TouchOutcome, TouchRequest, Ttl};

impl Cache {
    /// See [`Cache::touch`].
    pub(in crate::cache) fn restart_expiry<'a>(&'a self, key: &'a Key<'_>, expire: Option<Duration>) -> Reply<'a, bool> {
        let touch = async move {
            let (deadline, EntryLifetime { due, kept, .. }) = (self.update_deadline(), self.inner.expiry.full_lifetime(expire)?);
            // There is no time to restart with, and the entry must not lose its own.
            let Some(kept) = kept else { return Ok(self.read_ttl(key).await.map_err(Error::not_written)? != Ttl::Absent) };
            let key = self.stored_key(key.parts()).await?;
            let _invalidation = self.invalidate_local(std::slice::from_ref(&key), String::as_str);
            let (mut request, mut are_valid) = (TouchRequest { due, kept, tags: self.has_envelope().then(Vec::new) }, true);
            let mut checked = Vec::new();
            loop {
                match self.inner.store.touch(&key, &request).await? {
                    TouchOutcome::Done => break,
                    TouchOutcome::Absent => return Ok(false),
                    // The second look shows that nobody has replaced the invalidated entry meanwhile.
                    TouchOutcome::Tagged(tags) if !are_valid && tags == checked => return Ok(false),
                    TouchOutcome::Tagged(_) if !checked.is_empty() && deadline <= Instant::now() => {
                        return Err(contended(self, &key));
                    }
                    TouchOutcome::Tagged(tags) if !tags.is_empty() => {
                        are_valid = Box::pin(self.prolong_tags(&tags, kept)).await.map_err(Error::not_written)?;
                        request.tags = Some(if are_valid { tags.clone() } else { Vec::new() });
                        checked = tags;
                    }
                    _ => return Box::pin(self.touch_by_swap(&key, expire, deadline)).await,
                }
            }
            self.forget_lost_claim(&key).await;
            Ok(true)
        };
        self.timed(Operation::Touch, touch).boxed()
    }

    /// Has the store keep the tags for as long as their entry. Returns false if one of them was invalidated.
    async fn prolong_tags(&self, tags: &[Tag], kept: Millis) -> Result<bool, Error> {
        // An invalidated tag would get a new generation, which a full server refuses.
        if self.any_invalidated(&self.inner.store, tags).await? {
            return Ok(false);
        }
        let names: Vec<_> = tags.iter().map(|tag| tag.name.clone()).collect();
        Ok(self.tag_snapshot(&names, Some(kept)).await?.satisfies(&TagPreconditions { began: None, known: tags.to_vec() }))
    }

    /// For an entry that needs another envelope.
    async fn touch_by_swap(&self, key: &str, expire: Option<Duration>, deadline: Instant) -> Result<bool, Error> {
        let (_, mut revision) = Revision::read_in_turn(self, key, deadline).await?;
        revision.is_prepaid = true;
        while revision.attempt(None, CborChange::Touch, expire, &[]).await?.is_none() {
            revision.read_again().await?;
        }
        Ok(revision.has_value())
    }
}
