//! Reads the entries of many gets of a guest with one request, while each get keeps its own result.
//!
//! A burst answers only the usual cases, and never waits for memory. The other gets go on alone: those with an invalid key, a large
//! entry or one that is due, and all of them after an error of the store.

use std::time::Instant;

use bytes::Bytes;
use tracing::Instrument as _;

use super::UndeliveredRead;
use crate::account::Account;
use crate::cache::freshness::Freshness;
use crate::cache::metrics::Operation;
use crate::cache::{Cache, Key};
use crate::error::Error;
use crate::stage::one_build;

/// The most gets of a burst. Their replies have at most 1 MiB together.
pub(crate) const BURST_GETS: usize = 64;

/// `None` for a get that has to go on alone.
type Answer = Option<Result<UndeliveredRead<Option<Bytes>>, Error>>;

impl Cache {
    /// Whether its gets can be read in bursts. A burst is one request, so a tenant with a quota of requests has none.
    pub(crate) fn reads_bursts(&self) -> bool {
        // Without an envelope an entry can be empty, which a read of limited size cannot tell from a missing one.
        self.has_envelope() && !self.has_near_cache() && !self.inner.store.account().is_some_and(Account::limits_requests)
    }

    /// [`Cache::get_undelivered`] for each key and content.
    pub(crate) async fn get_burst_undelivered(&self, keys: &[(&str, Option<&[u8]>)]) -> Vec<Answer> {
        let (began, mut answers) = (Instant::now(), Vec::with_capacity(keys.len()));
        let stopped = one_build(self.read_burst(keys, &mut answers)).instrument(self.span(Operation::Get)).await;
        if let Err(error) = stopped {
            tracing::trace!(%error, "the gets of a burst go on alone");
        }
        let took = began.elapsed();
        answers.iter().flatten().for_each(|answer| self.inner.metrics.record(Operation::Get, took, answer.as_ref().err()));
        answers.resize_with(keys.len(), || None);
        answers
    }

    async fn read_burst(&self, given: &[(&str, Option<&[u8]>)], answers: &mut Vec<Answer>) -> Result<(), Error> {
        let mut reserved = self.reservation();
        let Some(size) = reserved.try_reserve_short(given.len()) else { return Ok(()) };
        let mut keys = Vec::with_capacity(given.len());
        for (key, content) in given {
            keys.push(self.stored_key(Key::new(*key, self.parse_content(*content)?).parts()).await?);
        }
        let found = self.inner.store.get_within(&keys, &vec![size; keys.len()]).await?;
        let are_whole: Vec<_> = found.iter().map(Result::is_ok).collect();
        let stored = self.validate_many(&keys, found.into_iter().map(Result::unwrap_or_default).collect()).await?;
        for ((key, stored), is_whole) in keys.iter().zip(stored).zip(are_whole) {
            answers.push(if is_whole { self.answer_in_burst(key, stored).await } else { None });
        }
        Ok(())
    }

    async fn answer_in_burst(&self, key: &str, stored: Option<Bytes>) -> Answer {
        let mut reserved = self.reservation();
        let served = match self.freshness_for_get(stored.as_deref()) {
            Freshness::Due { .. } => return None,
            Freshness::Fresh => stored,
            Freshness::Absent | Freshness::Failed => None,
        };
        if served.as_deref().is_some_and(|served| self.missing_memory(served, &mut reserved).is_some()) {
            return None;
        }
        let value = match self.count_read(served) {
            Some(served) => self.inner.pipeline.decode(key, served).await.map(Some),
            None => Ok(None),
        };
        Some(value.map(|value| {
            reserved.shrink(value.as_ref().map_or(0, Bytes::len));
            UndeliveredRead::new(value, self, Vec::new(), reserved)
        }))
    }
}
