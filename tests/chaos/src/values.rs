//! The cached values that clients read. They are stored before the first fault, and nothing deletes them.

use anyhow::Result;
use bellwether::Prefix;
use bellwether::cache::{Cache, Caches};
use bellwether::store::StoreBuilder;

use crate::lock_kind::TAGS;

/// How many values share the slot of each tag.
pub(crate) const COUNT: usize = 32;

/// The size of a value. On a slow link, all values of a tag take longer than the time limit of a request.
const BYTES: usize = 16_000;

/// Opens the cache whose keys are in the slot of a tag, so that they meet the same faults as its locks.
pub(crate) fn open(caches: &Caches, tag: &str) -> Result<Cache> {
    Ok(caches.with_prefix(Prefix::new(tag)?).cache("values").compressor("none").expire(None).open()?)
}

/// The keys of the values in each cache.
pub(crate) fn keys() -> Vec<String> {
    (0..COUNT).map(|number| format!("key-{number}")).collect()
}

/// The value of a key.
pub(crate) fn value(key: &str) -> String {
    key.repeat(BYTES / key.len().max(1))
}

/// Stores all values.
pub(crate) async fn store_all(url: &str) -> Result<()> {
    let patience = bellwether_tests::wait::PATIENCE;
    let caches = Caches::new(StoreBuilder::new(url).connect_timeout(patience).response_timeout(patience).open().await?);
    for tag in TAGS {
        open(&caches, tag)?.set_many(keys().iter().map(|key| (key.as_str(), value(key))), None).await?;
    }
    Ok(())
}
