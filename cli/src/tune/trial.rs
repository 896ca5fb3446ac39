//! Stores the sample with one choice of stages, in a cache in memory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bellwether::Error;
use bellwether::cache::contract::{self, GetOptions, WriteOptions};
use bellwether::cache::{Cache, CacheSettings, Caches, EnvelopeChoice, ForeignLayout};
use bellwether::cbor::difference;
use bellwether::error::StageKind;
use bellwether::stage::Stages;
use bellwether::store::Store;
use bellwether::store::memory::MemoryStore;

use super::sample::{Entry, Sample};
use super::server_memory;

/// The stages of a cache by their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) serializer: String,
    pub(super) compressor: String,
    pub(super) compress_from: usize,
}

impl Candidate {
    pub(super) fn of(cache: &Cache) -> Self {
        let name = |kind| cache.stage(kind).to_owned();
        Self {
            serializer: name(StageKind::Serializer),
            compressor: name(StageKind::Compressor),
            compress_from: cache.compress_from(),
        }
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
    /// Tries the candidate in the place of the stages of `real`.
    pub(super) async fn run(candidate: Candidate, stages: &Stages, real: &Cache, sample: &Sample) -> Self {
        let figures = async {
            let model = Model::of(real, stages)?;
            let figures = model.measure(&candidate, sample).await?;
            if !real.has_envelope() {
                model.check_change(&Candidate::of(real), &candidate, sample).await?;
            }
            anyhow::Ok(figures)
        };
        let figures = figures.await.map_err(|why| why.to_string());
        Self { candidate, figures }
    }
}

/// The name of the cache in memory.
const MODEL: &str = "trial";

/// A cache in memory that has the limits and the kind of entries of the real one.
struct Model {
    store: Arc<dyn Store>,
    caches: Caches,
}

impl Model {
    fn of(real: &Cache, stages: &Stages) -> Result<Self, Error> {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let settings = CacheSettings::default()
            .limits(real.limits())
            .envelope(if real.has_envelope() { EnvelopeChoice::Standard } else { EnvelopeChoice::None })
            .layout(ForeignLayout::default().optional_compression(real.layout().optional_compression));
        let caches = Caches::new(Arc::clone(&store)).with_stages(stages.clone()).with_settings(MODEL, settings)?;
        Ok(Self { store, caches })
    }

    fn open(&self, writes: &Candidate, reads: Option<&Candidate>) -> Result<Cache, Error> {
        let cache = self.caches.cache(MODEL).serializer(&*writes.serializer).compressor(&*writes.compressor);
        let cache = cache.settings(CacheSettings::default().compress_from(writes.compress_from));
        cache.reads_compressors(reads.map(|other| &*other.compressor)).open()
    }

    async fn measure(&self, candidate: &Candidate, sample: &Sample) -> anyhow::Result<Figures> {
        let cache = self.open(candidate, None)?;
        // The first call of a component starts an instance, which is no part of a usual call.
        if let Some(first) = sample.measured.first() {
            contract::set(&cache, [(KEY, first.value.clone())], None, WriteOptions::default()).await?;
        }
        let (key, mut write, mut read) = (cache.entry_key(KEY).await?, Duration::ZERO, Duration::ZERO);
        let (mut bytes, mut memory) = (0, 0);
        for entry in &sample.measured {
            let (writing, reading) = write_and_read(&cache, &cache, entry).await?;
            (write, read) = (write + writing, read + reading);
            let size = entry.size_as(self.store.get(&key).await?.unwrap_or_default())?;
            bytes += size;
            memory += server_memory::of_entry(entry.found.stored.len() as u64, size, entry.expires());
        }
        let count = u32::try_from(sample.measured.len())?.max(1);
        let mean = |total: u64| (total + u64::from(count / 2)) / u64::from(count);
        Ok(Figures {
            bytes: mean(bytes),
            write: write / count,
            read: read / count,
            memory: mean(memory).saturating_mul(sample.entries),
        })
    }

    /// Without an envelope, the two compressors have to tell their entries apart while a fleet changes from one to the other.
    async fn check_change(&self, from: &Candidate, to: &Candidate, sample: &Sample) -> anyhow::Result<()> {
        let (older, newer) = (self.open(from, Some(to))?, self.open(to, Some(from))?);
        for entry in &sample.measured {
            write_and_read(&older, &newer, entry).await?;
            write_and_read(&newer, &older, entry).await?;
        }
        Ok(())
    }
}

/// The key of the one entry that a model has at a time.
const KEY: &str = "entry";

/// Returns how long the write and the read took.
async fn write_and_read(writer: &Cache, reader: &Cache, entry: &Entry) -> anyhow::Result<(Duration, Duration)> {
    let began = Instant::now();
    contract::set(writer, [(KEY, entry.value.clone())], None, WriteOptions::default()).await?;
    let written = Instant::now();
    let value = contract::only_value(contract::get(reader, &[KEY], GetOptions::default()).await?)?.unwrap_or_default();
    let times = (written - began, written.elapsed());
    if let Some(found) = difference(&entry.value, &value) {
        anyhow::bail!("it changes the value of {:?}: {found}", entry.found.key);
    }
    Ok(times)
}
