//! Counts the round trips, allocations and stored bytes of a call, so that a busy machine gives the same figures as an idle one.
//!
//! Calls run in batches of a fixed number, because timers and the first use of a script disturb only some batches.
//! A program with this module has its allocator.

mod allocations;

use std::collections::HashSet;

use anyhow::{Context as _, Result};
use redis::Commands as _;

use crate::counts::Counts;

pub(crate) const BATCHES: usize = 200;

/// The calls of each caller in a batch.
pub(crate) const BATCH_CALLS: u32 = 16;

/// Counts the calls of one side. Nothing else may use the server or this process meanwhile.
pub(crate) struct Counter {
    server: redis::Connection,
    stored: u32,
    batches: Vec<Counts>,
}

impl Counter {
    /// Runs the first call, and measures the keys that it adds to the server.
    pub(crate) async fn start<T>(url: &str, first_call: impl Future<Output = Result<T>>) -> Result<Self> {
        let mut server = redis::Client::open(url)?.get_connection()?;
        let before: HashSet<Vec<u8>> = server.keys("*")?;
        first_call.await?;
        let (after, mut stored): (HashSet<Vec<u8>>, _) = (server.keys("*")?, 0);
        for key in after.difference(&before) {
            // MEMORY USAGE would depend on the server's version and allocator.
            let is_string = redis::cmd("TYPE").arg(key).query::<String>(&mut server)? == "string";
            let value: Vec<u8> = redis::cmd(if is_string { "GET" } else { "DUMP" }).arg(key).query(&mut server)?;
            stored += u32::try_from(key.len() + value.len())?;
        }
        Ok(Self { server, stored, batches: Vec::new() })
    }

    /// Runs a batch, which returns the number of its calls.
    pub(crate) async fn add(&mut self, batch: impl Future<Output = Result<u32>>) -> Result<()> {
        let before = self.reads()?;
        let (calls, counted) = allocations::count(batch).await;
        let calls = f64::from(calls?);
        // The second INFO is a read too.
        let round_trips = (self.reads()? - before - 1.0) / calls;
        #[allow(clippy::cast_precision_loss, reason = "the counts of one batch")]
        let [allocations, allocated, large_allocations] = counted.map(|count| count as f64 / calls);
        self.batches.push(Counts { round_trips, allocations, allocated, large_allocations, stored: self.stored.into() });
        Ok(())
    }

    /// The counts of a call in each batch.
    pub(crate) fn finish(self) -> Vec<Counts> {
        self.batches
    }

    fn reads(&mut self) -> Result<f64> {
        let stats: redis::InfoDict = redis::cmd("INFO").arg("stats").query(&mut self.server)?;
        stats.get("total_reads_processed").context("INFO has no total_reads_processed: use a later Redis")
    }
}
