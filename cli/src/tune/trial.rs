//! Stores the sample with one choice of stages, in a cache in memory.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bellwether::cache::{Cache, CacheLimits, CacheSettings, Caches};
use bellwether::cbor::canonical;
use bellwether::error::StageKind;
use bellwether::stage::Stages;
use bellwether::store::memory::MemoryStore;

use super::sample::Sample;
use super::server_memory;

/// The stages of a cache by their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) serializer: String,
    pub(super) compressor: String,
}

impl Candidate {
    pub(super) fn of(cache: &Cache) -> Self {
        let name = |kind| cache.stage(kind).to_owned();
        Self { serializer: name(StageKind::Serializer), compressor: name(StageKind::Compressor) }
    }
}

pub(super) struct Trial {
    pub(super) candidate: Candidate,
    /// An error says why the stages cannot be used for these values.
    pub(super) figures: Result<Figures, String>,
}

#[derive(Clone, Copy)]
pub(super) struct Figures {
    /// The mean size of an entry, with its envelope.
    pub(super) bytes: u64,
    /// The mean times in this process, without a request to the server.
    pub(super) write: Duration,
    pub(super) read: Duration,
    /// What all entries of the cache would take in the server.
    pub(super) memory: u64,
}

impl Trial {
    pub(super) async fn run(candidate: Candidate, stages: &Stages, limits: CacheLimits, sample: &Sample) -> Self {
        let caches = Caches::new(Arc::new(MemoryStore::new())).with_stages(stages.clone());
        let cache = caches
            .cache("trial")
            .settings(CacheSettings::default().limits(limits))
            .serializer(&*candidate.serializer)
            .compressor(&*candidate.compressor);
        let figures = async { measure(&cache.open()?, sample).await }.await.map_err(|why| why.to_string());
        Self { candidate, figures }
    }
}

async fn measure(cache: &Cache, sample: &Sample) -> anyhow::Result<Figures> {
    let (mut write, mut read) = (Duration::ZERO, Duration::ZERO);
    let entries: HashMap<String, _> = sample.measured.iter().enumerate().map(|(at, entry)| (at.to_string(), entry)).collect();
    // The first call of a component starts an instance, which is no part of a usual call.
    if let Some(first) = sample.measured.first() {
        cache.set_cbor("0", first.value.clone(), None, None).await?;
    }
    for (key, entry) in &entries {
        let tagged = if entry.tags().is_empty() { cache.clone() } else { cache.with_tags(entry.tags())? };
        let began = Instant::now();
        tagged.set_cbor(key, entry.value.clone(), None, None).await?;
        write += began.elapsed();
    }
    for (key, entry) in &entries {
        let began = Instant::now();
        let value = cache.get_cbor(key, None).await?.unwrap_or_default();
        read += began.elapsed();
        let is_same = value == entry.value || canonical(&value).ok().is_some_and(|read| canonical(&entry.value) == Ok(read));
        anyhow::ensure!(is_same, "it changes the value of {:?}", entry.found.key);
    }

    let (mut bytes, mut memory) = (0, 0);
    for stored in cache.list("*", entries.len()).await?.entries {
        let (Some(entry), Some(about)) = (entries.get(&stored.key), stored.about) else { continue };
        bytes += about.bytes;
        memory += server_memory::of_entry(entry.found.stored.len() as u64, about.bytes, entry.expires());
    }
    let count = u32::try_from(entries.len())?.max(1);
    let mean = |total: u64| (total + u64::from(count / 2)) / u64::from(count);
    Ok(Figures {
        bytes: mean(bytes),
        write: write / count,
        read: read / count,
        memory: mean(memory).saturating_mul(sample.entries),
    })
}
