//! Notices that end the wait for a value whose computation keeps failing.
//!
//! After a failed computation, one of its waiters tries. If that one fails too, it leaves a notice in the entry. All callers that
//! wait already get its text. A later caller removes the notice and tries again, which is the difference from a cached failure.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use crate::cache::Cache;
use crate::envelope::{EntryHeader, Envelope, PayloadKind};
use crate::error::Error;
use crate::store::DiscardRequest;

/// How long a notice is kept. This is short, because releases that do not know notices take one for a cached failure.
pub(in crate::cache) const NOTICE_TIME: Duration = Duration::from_millis(250);

/// How long a later caller leaves a notice to the waiters in other processes.
const READING_TIME: Duration = Duration::from_millis(20);

/// The envelope of a notice: that of a failure, with the time of its computation. A cached failure has none.
pub(in crate::cache) fn notice(created: u64, took: u32) -> Envelope {
    Envelope { holds: PayloadKind::Failure, created, took: took.max(1), ..Envelope::default() }
}

pub(in crate::cache) fn is_notice(stored: &[u8]) -> bool {
    EntryHeader::read(stored).is_some_and(|header| header.holds == PayloadKind::Failure && header.took > 0)
}

impl Cache {
    /// Removes a notice that was there before this caller came.
    pub(in crate::cache) async fn remove_notice(&self, key: &str, notice: Bytes) -> Result<(), Error> {
        sleep(READING_TIME).await;
        self.inner.store.discard(DiscardRequest::of(key, &notice)).await
    }
}
