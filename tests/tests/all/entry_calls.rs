//! Short forms of store operations on entries.

use std::future::ready;
use std::ops::ControlFlow;

use bellwether::Error;
use bellwether::store::browse::{Browse, ScannedEntry};
use bellwether::store::{ClaimOutcome, ClaimRequest, ReadLimit, ReadOutcome, Store, Ttl};
use bytes::Bytes;

pub(crate) trait EntryCalls {
    async fn get_whole(&self, keys: &[String]) -> Result<Vec<Option<Bytes>>, Error>;

    async fn ttl(&self, key: &str) -> Result<Ttl, Error>;

    async fn exists(&self, key: &str) -> Result<bool, Error>;

    async fn claim_one(&self, key: &str, request: &ClaimRequest) -> Result<ClaimOutcome, Error>;

    /// A scan whose caller handles each batch at once.
    async fn browse(
        &self,
        which: Browse<'_>,
        report: &mut (dyn FnMut(Vec<ScannedEntry>) -> ControlFlow<()> + Send),
    ) -> Result<(), Error>;
}

impl EntryCalls for dyn Store {
    async fn get_whole(&self, keys: &[String]) -> Result<Vec<Option<Bytes>>, Error> {
        Ok(self.get_many(keys, ReadLimit::Whole).await?.into_iter().map(ReadOutcome::into_bytes).collect())
    }

    async fn ttl(&self, key: &str) -> Result<Ttl, Error> {
        Ok(self.ttl_and_tags(key).await?.0)
    }

    async fn exists(&self, key: &str) -> Result<bool, Error> {
        Ok(self.ttl(key).await? != Ttl::Absent)
    }

    async fn claim_one(&self, key: &str, request: &ClaimRequest) -> Result<ClaimOutcome, Error> {
        self.claim(&[key], request).await.remove(0)
    }

    async fn browse(
        &self,
        which: Browse<'_>,
        report: &mut (dyn FnMut(Vec<ScannedEntry>) -> ControlFlow<()> + Send),
    ) -> Result<(), Error> {
        self.scan(which, &mut |batch| Box::pin(ready(report(batch)))).await
    }
}
