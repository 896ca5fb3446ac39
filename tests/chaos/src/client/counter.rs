//! A task that increments counters and takes from rate limiters, again and again.

use std::time::Duration;

use anyhow::Result;
use bellwether::cache::CacheSettings;
use bellwether::{Caches, Locks, Prefix};
use tokio::sync::watch;
use tokio::time::sleep;

use super::event_log::record;
use crate::clock::now;
use crate::counters;
use crate::history::{EntryEvent, EntryEventKind, Record, Span};
use crate::lock_kind::TAGS;

/// Counts until `stop` is true.
pub(super) async fn run(caches: Caches, locks: Locks, mut random: fastrand::Rng, stop: watch::Receiver<bool>) -> Result<()> {
    let second = Duration::from_secs(1);
    while !*stop.borrow() {
        let (tag, call, from) = (random.choice(TAGS).unwrap_or_default(), random.u8(..3), now());
        let caches = caches.with_prefix(Prefix::new(tag)?);
        let cache = caches.cache("counters").settings(CacheSettings::default().update_timeout(second)).open()?;
        let name = format!("{} {tag}", if call == 0 { "rate limiter" } else { "counter" });
        let event = |kind| record([Record::Count(name.clone(), EntryEvent { span: Span { from, to: now() }, kind })]);
        event(EntryEventKind::Incrementing);
        event(match call {
            0 => counters::take(&caches).await,
            1 => counters::add_under_lock(&cache, "one", &locks, second).await,
            _ => counters::outcome(&cache.increment("one", 1, None).await),
        });
        // A touch that fails, or is late, must not change the count either.
        if random.u8(..4) == 0 {
            _ = cache.touch("one", Some(Duration::from_hours(24))).await;
        }
        sleep(Duration::from_millis(random.u64(..120))).await;
    }
    Ok(())
}
