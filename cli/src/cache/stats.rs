//! `bellwether cache stats`: the totals of one cache.

use std::collections::BTreeMap;

use bellwether::cache::{EntryGroup, EntryState, Stats};
use clap::Args;
use serde_json::{Value, json};

use super::{eviction, formats};
use crate::failure::Failure;
use crate::output;
use crate::owner::CacheAccess;
use crate::settings::Settings;

/// Shows how many entries a cache has, how large they are, and which stages wrote them.
///
/// All entries are counted, but only a sample is examined. Estimates from the sample have a `~`. Sizes are those of envelopes and values,
/// without keys and the server's overhead. In the sample, values that are being computed and failures are counted separately; the rest of
/// them count as entries.
///
/// Entries are also counted for each key id and format. This is one cache of one tenant, so use `cache list` before you retire a key.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  bellwether cache stats prices\n  bellwether cache stats prices --full --json")]
pub(super) struct ShowStats {
    /// The cache's name.
    cache: String,

    /// Examines about N entries.
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    sample: u64,

    /// Examines all entries.
    #[arg(long, conflicts_with = "sample")]
    full: bool,

    /// Prints an object with `entries`, `looked_at` (the size of the sample), and for the sample `bytes`, `largest`, `expiring`,
    /// `serializers` … If entries are encrypted, it also has `key_ids` and `plain`. `groups` is as in `cache list`.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    access: CacheAccess,
}

/// Performs [`ShowStats`].
pub(super) async fn stats(settings: &Settings, command: &ShowStats) -> Result<u8, Failure> {
    let owned = command.access.cache(settings, &command.cache).await?;
    let cache = owned.open()?;
    eviction::warn(&owned.runtime).await;
    let sample = if command.full { u64::MAX } else { command.sample };
    let stats = cache.stats(sample).await?;
    let groups: Vec<_> = owned.inventory().list_sample(sample).await?.into_iter().flat_map(|cache| cache.groups).collect();
    if command.json {
        let mut object = stats_object(&stats);
        object["groups"] = groups.iter().map(formats::group_object).collect();
        output::json(&object)?;
    } else {
        output::table(&[stats_table(&stats), format_table(&stats, &groups)].concat())?;
        if stats.entries + stats.vacant + stats.failed == 0 {
            owned.note_empty();
        }
    }
    owned.note_other_tenants().await;
    Ok(0)
}

/// The rows of named formats, and of entries that are not current. `groups` come from a sample of their own.
fn format_table(stats: &Stats, groups: &[EntryGroup]) -> Vec<[String; 2]> {
    let mut counts = BTreeMap::<String, u64>::new();
    for EntryGroup { format, entries, .. } in groups {
        let writers = [&format.serializer, &format.compressor].into_iter().zip(formats::stages(format));
        let named = writers.filter(|(stage, _)| stage.as_ref().is_some_and(|stage| stage.format.is_some()));
        let fault = (format.state != EntryState::Current).then(|| formats::state(format).to_owned());
        for what in named.map(|(_, stage)| format!("format {stage}")).chain(fault) {
            *counts.entry(what).or_default() += entries;
        }
    }
    let sampled: u64 = groups.iter().map(|group| group.entries).sum();
    let all = if stats.looked_at < stats.entries { stats.entries } else { sampled };
    counts.into_iter().map(|(what, count)| [what, estimate(count, sampled, all)]).collect()
}

/// Scales a count from a sample.
fn estimate(count: u64, sampled: u64, all: u64) -> String {
    match sampled {
        _ if sampled == all => count.to_string(),
        0 => "?".to_owned(),
        // Both factors have at most 64 bits, so the product fits.
        _ => format!("~{}", u128::from(count) * u128::from(all) / u128::from(sampled)),
    }
}

fn stats_object(stats: &Stats) -> Value {
    let mut object = json!({
        "entries": stats.entries,
        "looked_at": stats.looked_at,
        "bytes": stats.bytes,
        "largest": stats.largest.as_ref().map(|(bytes, key)| json!({ "bytes": bytes, "stored_key": key })),
        "expiring": stats.expiring,
        "serializers": stats.serializers,
        "compressors": stats.compressors,
        "compressed": stats.compressed,
        "bare": stats.bare,
        "vacant": stats.vacant,
        "failed": stats.failed,
    });
    if !stats.key_ids.is_empty() {
        object["key_ids"] = stats.key_ids.iter().map(|(id, count)| (id.to_string(), *count)).collect();
        object["plain"] = plain_entries(stats).into();
    }
    object
}

fn plain_entries(stats: &Stats) -> u64 {
    stats.looked_at.saturating_sub(stats.key_ids.values().sum())
}

fn stats_table(stats: &Stats) -> Vec<[String; 2]> {
    // Entries outside the sample may have no value either.
    let [all, sampled] = [stats.entries, stats.looked_at].map(|count| count + stats.vacant + stats.failed);
    let estimate = |count| estimate(count, sampled, all);
    let mut lines = vec![("entries".to_owned(), stats.entries.to_string())];
    if stats.looked_at < stats.entries {
        lines.push(("looked at".to_owned(), stats.looked_at.to_string()));
    }
    lines.push(("bytes".to_owned(), estimate(stats.bytes)));
    if let Some((bytes, key)) = &stats.largest {
        lines.push(("largest".to_owned(), format!("{bytes} bytes: {key}")));
    }
    lines.push(("with a time to live".to_owned(), estimate(stats.expiring)));
    for (kind, counts) in [("serializer", &stats.serializers), ("compressor", &stats.compressors)] {
        lines.extend(counts.iter().map(|(name, count)| (format!("{kind} {name}"), estimate(*count))));
    }
    lines.push(("compressed".to_owned(), estimate(stats.compressed)));
    if !stats.key_ids.is_empty() {
        lines.extend(stats.key_ids.iter().map(|(id, count)| (format!("encrypted with {id}"), estimate(*count))));
        lines.push(("plain".to_owned(), estimate(plain_entries(stats))));
    }
    for (what, count) in [("without an envelope", stats.bare), ("being computed", stats.vacant), ("failures", stats.failed)] {
        if count > 0 {
            lines.push((what.to_owned(), estimate(count)));
        }
    }
    lines.into_iter().map(|(what, count)| [what, count]).collect()
}
