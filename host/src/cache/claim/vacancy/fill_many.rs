//! Fills many vacancies with few requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join};
use serde::Serialize;

use super::Vacancy;
use crate::cache::claim::lease::ClaimLease;
use crate::cache::metrics::Operation;
use crate::cache::ordered_futures::OrderedFutures;
use crate::cache::tags::{TagSnapshot, TagStates};
use crate::cache::{CHUNK_CLAIMS, Cache};
use crate::error::Error;
use crate::names::check_tags;
use crate::store::FillRequest;

/// A vacancy with a claim, its value, and where the result goes.
struct Fill<'a> {
    vacancy: &'a Vacancy,
    lease: &'a ClaimLease,
    value: &'a Bytes,
    result: &'a mut Result<bool, Error>,
}

impl Vacancy {
    /// [`Vacancy::fill`] for many vacancies, in one pipeline for each server. Returns the result of each, in their order: one value
    /// that cannot be stored does not keep the others from it.
    pub async fn fill_many<T: Serialize>(
        fills: impl IntoIterator<Item = (Self, T)>,
        expire: Option<Duration>,
    ) -> Vec<Result<bool, Error>> {
        let encoded: Vec<_> = fills.into_iter().map(|(vacancy, value)| (vacancy.encode(&value), vacancy)).collect();
        let fills = encoded.iter().filter_map(|(value, vacancy)| Some((vacancy, value.clone().ok()?))).collect();
        let mut results = Self::fill_many_cbor(fills, expire, &[]).await.into_iter();
        encoded.into_iter().map(|(value, _)| value.and_then(|_| results.next().unwrap_or(Ok(false)))).collect()
    }

    /// [`Vacancy::fill_many`] with values that are CBOR, and with further tags for all of them as for [`Vacancy::fill_tagged`]. A
    /// fill can be repeated after an error; after an answer it returns false.
    #[doc(hidden)]
    pub async fn fill_many_cbor(
        fills: Vec<(&Self, Bytes)>,
        expire: Option<Duration>,
        tags: &[String],
    ) -> Vec<Result<bool, Error>> {
        let mut results = vec![Ok(false); fills.len()];
        let (mut rest, mut open) = (&fills[..], &mut results[..]);
        while let Some((first, _)) = rest.first() {
            let cache = &first.cache;
            let is_alike = |other: &Cache| Arc::ptr_eq(&cache.inner, &other.inner) && cache.tags == other.tags;
            let count = rest.iter().take_while(|(vacancy, _)| is_alike(&vacancy.cache)).count();
            let (Some(fills), Some(results)) = (rest.split_off(..count), open.split_off_mut(..count)) else { break };
            match check_tags(cache.tags.iter().chain(tags)) {
                Ok(tags) => cache.fill_vacancies(fills, results, expire, &tags).await,
                Err(error) => {
                    cache.count_not_stored(&error);
                    results.fill(Err(error));
                }
            }
        }
        results
    }
}

impl Cache {
    /// Fills vacancies of this handle.
    async fn fill_vacancies(
        &self,
        fills: &[(&Vacancy, Bytes)],
        results: &mut [Result<bool, Error>],
        expire: Option<Duration>,
        tags: &[String],
    ) {
        let mut claimed = Vec::with_capacity(fills.len());
        for ((vacancy, value), result) in fills.iter().zip(results) {
            match vacancy.lease.as_ref() {
                Some(lease) if lease.has_ended() => {}
                Some(lease) => match vacancy.share_with_waiters(value).await {
                    Ok(()) => claimed.push(Fill { vacancy, lease, value, result }),
                    Err(error) => *result = Err(error),
                },
                None => *result = vacancy.fill_with_tags(value.clone(), expire, tags).await,
            }
        }
        if claimed.is_empty() {
            return;
        }
        if let Err(error) = self.timed(Operation::FillMany, self.store_fills(&mut claimed, expire, tags)).await {
            for fill in &mut claimed {
                *fill.result = Err(error.clone());
            }
        }
        let mut unstored = Vec::new();
        for Fill { vacancy, value, result, .. } in claimed {
            if let Err(error) = result {
                unstored.push(vacancy.not_stored(value.clone(), tags, error.clone()));
            }
        }
        join_all(unstored).await;
    }

    /// Sets the result of each fill, or fails before the first is sent.
    async fn store_fills(&self, fills: &mut [Fill<'_>], expire: Option<Duration>, tags: &[String]) -> Result<(), Error> {
        // The claims have paid for one attempt, so that computed values are not lost to the quota of requests.
        let unpaid = fills.iter().filter(|fill| !fill.lease.is_prepaid.swap(false, Ordering::Relaxed)).count();
        let payer = if unpaid == 0 { self.inner.store.prepaid() } else { self.inner.store.clone() };
        let mut other_tags = Vec::new();
        for Fill { vacancy, .. } in &*fills {
            other_tags.extend(Vacancy::other_tags(vacancy, tags));
        }
        let snapshot = self.tag_snapshot_at(&payer, tags, self.inner.expiry.longest(expire)?);
        let (snapshot, states) = try_join(snapshot, self.tag_states_at(&payer, other_tags)).await?;
        let (mut requests, mut releases) = (OrderedFutures::default(), Vec::new());
        for chunk in fills.chunks_mut(CHUNK_CLAIMS) {
            let (mut sent, mut entries) = (Vec::with_capacity(chunk.len()), Vec::with_capacity(chunk.len()));
            for fill in chunk {
                if !fill.has_current_tags(tags, &snapshot, &states) {
                    releases.push(async move { *fill.result = fill.vacancy.discard_value(fill.lease).await });
                    continue;
                }
                // Each entry gets a lifetime of its own, so that jitter spreads the expiries.
                let entry = match self.inner.expiry.lifetime(expire) {
                    Ok(lifetime) => {
                        fill.vacancy.fill_request(fill.lease, fill.value.clone(), lifetime, snapshot.tags.clone()).await
                    }
                    Err(error) => Err(error),
                };
                match entry {
                    Ok(entry) => {
                        entries.push(entry);
                        sent.push(fill);
                    }
                    Err(error) => *fill.result = Err(error),
                }
            }
            requests.send(self.send_fills(sent, entries)).await;
        }
        while requests.next().await.is_some() {}
        join_all(releases).await;
        Ok(())
    }

    async fn send_fills(&self, fills: Vec<&mut Fill<'_>>, requests: Vec<FillRequest>) {
        if requests.is_empty() {
            return;
        }
        let _invalidation = self.invalidate_local(&requests);
        let outcomes = self.inner.store.fill(&requests).await;
        let mut releases = Vec::new();
        for (fill, outcome) in fills.iter().zip(&outcomes) {
            if *outcome == Ok(false) {
                releases.push(fill.lease.release_if_voided());
            }
        }
        join_all(releases).await;
        for ((fill, request), outcome) in fills.into_iter().zip(&requests).zip(outcomes) {
            *fill.result = outcome.inspect(|filled| fill.vacancy.filled(fill.lease, *filled, request.entry.bytes.len()));
        }
    }
}

impl Fill<'_> {
    /// Whether no tag was invalidated during the computation. `snapshot` has those with these names, and `states` the others.
    fn has_current_tags(&self, names: &[String], snapshot: &TagSnapshot, states: &TagStates<'_>) -> bool {
        snapshot.satisfies(&self.vacancy.preconditions) && self.vacancy.other_tags(names).all(|tag| states.is_current(tag))
    }
}
