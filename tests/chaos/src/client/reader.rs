//! A task that reads cached values again and again, and records how many of them it had to compute.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use bellwether::Error;
use bellwether::cache::{Cache, Caches};
use futures_util::future::try_join_all;
use tokio::sync::watch;
use tokio::time::sleep;

use super::event_log::record;
use crate::clock::now;
use crate::history::{Read, Record, Span};
use crate::lock_kind::TAGS;
use crate::values;

/// Reads until `stop` is true.
pub(super) async fn run(caches: Caches, process: u32, mut random: fastrand::Rng, stop: watch::Receiver<bool>) -> Result<()> {
    let mut keys = values::keys();
    while !*stop.borrow() {
        let tag = random.choice(TAGS).unwrap_or_default();
        let cache = values::open(&caches, tag)?;
        random.shuffle(&mut keys);
        // Most reads are small, so that the locks still get processor time.
        let keys: Vec<_> = keys.iter().take(if random.u8(..5) == 0 { values::COUNT } else { 1 }).map(String::as_str).collect();
        let (from, computed) = (now(), AtomicUsize::new(0));
        let found = read(&cache, &keys, random.bool(), &computed).await;
        let span = Span { from, to: now() };
        let error = match found {
            Ok(found) if found.iter().cloned().eq(keys.iter().map(|key| values::value(key))) => None,
            Ok(_) => Some("the values are not those that were stored".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        let (tag, asked, computed) = (tag.to_owned(), keys.len(), computed.into_inner());
        record([Record::Read(Read { process, tag, span, asked, computed, error })]);
        sleep(Duration::from_millis(random.u64(50..250))).await;
    }
    Ok(())
}

/// Reads values in one batch, or in single calls at once.
async fn read(cache: &Cache, keys: &[&str], in_batch: bool, computed: &AtomicUsize) -> Result<Vec<String>, Error> {
    let compute = |key: &str| {
        computed.fetch_add(1, Ordering::Relaxed);
        values::value(key)
    };
    if in_batch {
        let compute_all = |missing: Vec<&str>| std::future::ready(missing.into_iter().map(compute).collect());
        cache.get_or_insert_many_with(keys.iter().copied(), compute_all).await
    } else {
        let mut calls = Vec::new();
        for key in keys {
            calls.push(cache.get_or_insert_with(*key, move || std::future::ready(compute(key))));
        }
        try_join_all(calls).await
    }
}
