//! `cache-encrypted-*`: a text of 1 KiB with default settings, against the same cache without encryption. The server and the client
//! have a core each.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use bellwether::cache::{Cache, CacheSettings, Caches, EncryptionKey, Keyring};
use bellwether::store::StoreBuilder;
use redis::AsyncCommands as _;

use super::compute::{CALLS, TURNS, turn};
use super::{TASKS, document_text};
use crate::cost::Meter;
use crate::measure::{Figure, median};
use crate::pinned;
use crate::report::Report;
use crate::route::Route;

#[derive(Clone, Copy)]
enum Call {
    Hit,
    Set,
}

struct Case {
    name: &'static str,
    call: Call,
    tasks: usize,
    keys: usize,
    goal: &'static str,
}

const CASES: [Case; 4] = [
    Case { name: "cache-encrypted-hit", call: Call::Hit, tasks: 1, keys: 1, goal: "≤ 1.1 ×" },
    Case { name: "cache-encrypted-set", call: Call::Set, tasks: 1, keys: 1, goal: "≤ 1.1 ×" },
    Case { name: "cache-encrypted-hit-64", call: Call::Hit, tasks: TASKS, keys: 1, goal: "≤ 1.35 ×" },
    Case { name: "cache-encrypted-hit-64-keys", call: Call::Hit, tasks: TASKS, keys: 1_000, goal: "≤ 1.35 ×" },
];
const SIZE: &str = "cache-encrypted-size";
const AGAINST: &str = "the same without encryption";

/// Measures the selected cases.
pub(super) fn run(url: &str, rounds: usize, report: &mut Report) -> Result<()> {
    for case in &CASES {
        if report.wants(case.name) {
            report.print(&pinned::run(url, async || time(url, case, rounds).await)?.against(AGAINST).goal(case.goal))?;
        }
    }
    if report.wants(SIZE) {
        report.print(&pinned::run(url, async || size(url).await)?.against(AGAINST).goal("≤ 72 bytes more"))?;
    }
    Ok(())
}

async fn time(url: &str, case: &Case, rounds: usize) -> Result<Figure> {
    let Case { name, call, tasks, keys, .. } = *case;
    let route = Route::of(name, url).await?;
    let (sides, calls) = (Side::both(&route.url, name, keys).await?, if tasks == 1 { CALLS.0 } else { CALLS.1 });
    let (mut times, mut meters) = ([Vec::new(), Vec::new()], [Meter::connect(url)?, Meter::connect(url)?]);
    for number in [0, 1].repeat(TURNS * rounds) {
        let side = Arc::clone(&sides[number]);
        times[number].extend(meters[number].count(turn(tasks, calls, move |_| Arc::clone(&side).call(call))).await?);
    }
    for side in sides {
        side.cache.clear().await?;
    }
    let all = TURNS * rounds * tasks * calls;
    let figure = Figure::of_times(name, times.map(|mut times| median(&mut times)).into(), all);
    Ok(figure.costs(meters.map(|meter| meter.per_call(all)), &route))
}

async fn size(url: &str) -> Result<Figure> {
    let (mut raw, mut sizes) = (redis::Client::open(url)?.get_multiplexed_async_connection().await?, [0.0; 2]);
    for (side, size) in Side::both(url, SIZE, 1).await?.iter().zip(&mut sizes) {
        *size = raw.strlen(side.cache.entry_key(&side.keys[0]).await?).await?;
        side.cache.clear().await?;
    }
    Ok(Figure::new(SIZE, "bytes", sizes.into(), 1))
}

/// A cache with its entries. Calls take the keys one after the other.
struct Side {
    cache: Cache,
    keys: Vec<String>,
    text: String,
    calls: AtomicUsize,
}

impl Side {
    /// The side with encryption, and that without. Their names have the same length.
    async fn both(url: &str, case: &str, keys: usize) -> Result<[Arc<Self>; 2]> {
        let caches = Caches::new(StoreBuilder::new(url).open().await?);
        let settings = CacheSettings::default().encryption(Keyring::new(EncryptionKey::generate()?));
        let encrypted = caches.cache(&format!("{case}-1")).settings(settings).open()?;
        let plain = caches.cache(&format!("{case}-0")).open()?;
        Ok([Self::filled(encrypted, keys).await?, Self::filled(plain, keys).await?])
    }

    async fn filled(cache: Cache, keys: usize) -> Result<Arc<Self>> {
        let (keys, text): (Vec<_>, _) = ((0..keys).map(|number| number.to_string()).collect(), document_text()?);
        for key in &keys {
            cache.set(key, &text, None).await?;
        }
        Ok(Arc::new(Self { cache, keys, text, calls: AtomicUsize::new(0) }))
    }

    async fn call(self: Arc<Self>, call: Call) -> Result<()> {
        let key = &self.keys[self.calls.fetch_add(1, Ordering::Relaxed) % self.keys.len()];
        match call {
            Call::Hit => ensure!(self.cache.get::<String>(key).await?.as_ref() == Some(&self.text), "the value has changed"),
            Call::Set => self.cache.set(key, &self.text, None).await?,
        }
        Ok(())
    }
}
