//! `bellwether cache tune`: finds the stages that store a cache's entries in the least memory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use bellwether::Caches;
use bellwether::cache::Cache;
use bellwether::error::StageKind;
use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
use bellwether::stage::Stages as Registry;
use clap::Args;

use self::dictionary::Dictionary;
use self::report::Report;
use self::sample::Sample;
use self::trial::{Candidate, Trial};
use crate::cache::eviction;
use crate::failure::{Failure, status};
use crate::output;
use crate::owner::Owner;
use crate::settings::Settings;
use crate::stages::Stages;

mod dictionary;
mod report;
mod sample;
mod server_memory;
mod steps;
mod trial;

/// Compares stages on a sample of a cache's entries, and trains a dictionary for Zstandard.
///
/// It changes no entry. Half of the sample trains the dictionary, and all figures come from the other half. It tries each serializer with
/// the present compressor, and each compressor with the present serializer: those that are built in, configured, or given with --try.
/// Then it prints how to switch to the stage that needs the least memory. An HTTP cache, and a cache without an envelope, can change only
/// their compressor.
///
/// A second table shows what other values of `compress_from` would cost in memory, and gain in time.
///
/// A dictionary contains pieces of the values. Protect its file as you protect the cache.
///
/// The exit status is 1 if the cache has too few entries.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache tune pages --zstd zstd.wasm\n  bellwether cache tune pages --try msgpack.wasm --json"
)]
pub(crate) struct Options {
    /// The cache's name.
    cache: String,

    /// Reads about N entries, but at most 128 MiB of values.
    #[arg(long, value_name = "N", default_value_t = 6_000, value_parser = clap::value_parser!(u32).range(i64::from(MIN_ENTRIES)..))]
    sample: u32,

    /// The Zstandard component, which gets the dictionary. Without it, the native library stands in, whose times differ.
    #[arg(long, value_name = "FILE")]
    zstd: Option<PathBuf>,

    /// Also tries the serializer or compressor of this component. Can be repeated.
    #[arg(long = "try", value_name = "FILE")]
    tried: Vec<PathBuf>,

    /// The folder for the dictionary. It is written only if it needs the least memory.
    #[arg(long, value_name = "DIR", default_value = ".")]
    output: PathBuf,

    /// Prints an object with `entries`, `trained_on`, `measured_on`, `candidates`, `thresholds`, `best`, `reason` (if there is no best), `dictionary` and `steps`.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    owner: Owner,

    #[command(flatten)]
    stages: Stages,
}

/// With fewer entries, neither a dictionary nor a mean says much.
const MIN_ENTRIES: u32 = 100;

/// Performs [`Options`].
pub(crate) async fn tune(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let zstd = match &options.zstd {
        Some(file) => Some((file.as_path(), settings.fetch(file, None).await?.bytes().clone())),
        None => None,
    };
    if !options.output.is_dir() {
        return Err(Failure::usage(format!("{} is not a folder: create it, or give another --output", options.output.display())));
    }
    let given = options.stages.with_components(options.tried.iter().cloned());
    let owned = options.owner.cache(settings, &options.cache, &given).await?;
    eviction::warn(&owned.runtime).await;
    let http = http_cache(settings, &owned.caches, &options.cache).await?;
    let is_http = http.is_some();
    let cache = http.map_or_else(|| owned.open(), Ok)?;
    let store = owned.runtime.store();
    let sample = Sample::take(&cache, &*store.untouching_store().unwrap_or(store), options.sample as usize).await?;
    check_size(&cache, &sample)?;

    let mut registry = owned.runtime.caches().stages().clone();
    let dictionary = match Dictionary::train(&registry, &cache, &sample.training).await? {
        Ok(dictionary) => {
            registry = dictionary.register(registry, &cache, zstd).await?;
            Some(dictionary)
        }
        Err(why) => {
            output::note(&format!("no dictionary could be trained on these values: {why}"));
            None
        }
    };
    let (candidates, thresholds) = (candidates(&cache, &registry, is_http), thresholds(&cache));
    let (bar, of_stages) = (output::progress_bar("trying stages", candidates.len() + thresholds.len()), candidates.len());
    let mut trials = Vec::new();
    for candidate in candidates.into_iter().chain(thresholds) {
        trials.push(Trial::run(candidate, &registry, &cache, &sample).await);
        bar.inc(1);
    }
    drop(bar);

    let thresholds = trials.split_off(of_stages);
    let mut report = Report::new(options, &cache, &sample, trials, thresholds, dictionary);
    report.plan(&given, settings.config().map(PathBuf::as_path))?;
    if let Some(dictionary) = report.chosen_dictionary() {
        dictionary.write(&options.output)?;
    }
    report.print().map(|()| 0)
}

/// The cache as `serve` opens it, if the configuration or the entries show that it has responses.
async fn http_cache(settings: &Settings, caches: &Caches, name: &str) -> Result<Option<Cache>, Failure> {
    /// Enough to find a response among the other entries of an HTTP cache.
    const PROBES: usize = 32;
    let (http, layer) = (settings.http()?, HttpCacheLayer::open(caches, name, HttpCacheOptions::default()));
    if http.caches.contains_key(name) || http.routes.iter().any(|route| route.cache() == Some(name)) {
        return Ok(Some(layer?.cache().clone()));
    }
    let Ok(layer) = layer else { return Ok(None) };
    for entry in layer.cache().list("*", PROBES).await?.entries {
        if layer.cache().peek_entry(&entry).await.ok().flatten().is_some_and(|read| HttpCacheLayer::is_response(&read.value)) {
            return Ok(Some(layer.cache().clone()));
        }
    }
    Ok(None)
}

fn check_size(cache: &Cache, sample: &Sample) -> Result<(), Failure> {
    let (name, read) = (cache.name(), sample.training.len() + sample.measured.len());
    if let Some((count, first)) = &sample.unreadable {
        output::note(&format!("entries that cannot be read are left out: {count}. The first: {first}"));
    }
    let why = match read {
        _ if sample.entries == 0 => {
            format!("the cache {name:?} is empty: check its name and the prefix, or tune it when it has {MIN_ENTRIES} entries")
        }
        read if read < MIN_ENTRIES as usize && sample.unreadable.as_ref().is_some_and(|(count, _)| *count > read) => format!(
            "most entries of the cache {name:?} cannot be read with these settings: give the --config or the stages of its writers"
        ),
        read if read < MIN_ENTRIES as usize => {
            format!("only {read} entries of the cache {name:?} could be sampled, and tuning needs {MIN_ENTRIES}: keep its stages")
        }
        _ => return Ok(()),
    };
    Err(Failure::new(status::ABSENT, why))
}

/// The present stages, and then all that differ from them in one stage.
fn candidates(cache: &Cache, registry: &Registry, is_http: bool) -> Vec<Candidate> {
    let present = Candidate::of(cache);
    let mut all = vec![present.clone()];
    // A cache without a serializer has byte strings, which every serializer makes longer. Responses have one serializer only, and
    // without an envelope no reader could tell two serializers apart.
    let can_change = present.serializer != "none" && !is_http && cache.has_envelope();
    let serializers = registry.names(StageKind::Serializer).into_iter().filter(|_| can_change);
    let serializers = serializers.map(|name| Candidate { serializer: name.to_owned(), ..present.clone() });
    let compressors = ["none"].into_iter().chain(registry.names(StageKind::Compressor));
    let compressors = compressors.map(|name| {
        // A component does not inherit the size.
        let keeps_size = name == present.compressor || Registry::builtin().compressor(&name.into()).is_ok();
        Candidate {
            compressor: name.to_owned(),
            compress_from: if keeps_size { present.compress_from } else { 0 },
            ..present.clone()
        }
    });
    for candidate in serializers.chain(compressors) {
        if !all.contains(&candidate) {
            all.push(candidate);
        }
    }
    all
}

/// The present stages with several values of `compress_from`, if that setting has an effect.
fn thresholds(cache: &Cache) -> Vec<Candidate> {
    let present = Candidate::of(cache);
    if present.compressor == "none" || !(cache.has_envelope() || cache.layout().optional_compression) {
        return Vec::new();
    }
    let sizes = BTreeSet::from([0, 1 << 10, 4 << 10, 16 << 10, present.compress_from]);
    sizes.into_iter().map(|compress_from| Candidate { compress_from, ..present.clone() }).collect()
}
