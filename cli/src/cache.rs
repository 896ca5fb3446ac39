//! `bellwether cache`: lists, counts, invalidates and clears the entries of a whole cache.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether::cache::{EntryForm, FoundEntry, KeyId, Lifetime, Stats};
use bellwether::clock::millis;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::failure::{Failure, status};
use crate::settings::Settings;
use crate::stages::Stages;
use crate::{encryption, entry, http_cache, output, prompt, time, tune};

/// Shows and changes the entries of a cache.
///
/// If a custom serializer wrote the values, give its component with --serializer, or a configuration that has it.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache get prices apple\n  bellwether cache keys prices --pattern 'a*' --long\n  bellwether cache stats prices\n  bellwether cache clear prices"
)]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Get(entry::Get),
    Set(entry::Set),
    Delete(entry::Delete),
    Ttl(entry::Ttl),
    Keys(Keys),
    Stats(ShowStats),
    Tune(tune::Options),
    Invalidate(Invalidate),
    Purge(http_cache::Purge),
    Clear(Clear),
    NewKey(encryption::NewKey),
    Reencrypt(encryption::Reencrypt),
}

/// Lists the keys of a cache's entries.
///
/// Scans the keys of every server in small batches, and reads no values. With a custom identity stage, the keys are the texts that the stage
/// returned. Entries without a value, because it is being computed or its computation failed, are shown only with --long and --json.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache keys prices\n  bellwether cache keys prices --pattern 'a*' --long\n  bellwether cache keys prices --json | jq -r '.entries[] | select(.ttl_ms == null).key'"
)]
struct Keys {
    /// The cache's name.
    cache: String,

    /// Lists only keys that match. `*` stands for any characters, `?` for one, `[a-z]` for one of a set.
    #[arg(long, value_name = "GLOB", default_value = "*")]
    pattern: String,

    /// Lists at most N keys. If there are more, a note on stderr says so.
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    limit: usize,

    /// Shows also the digest of the content, the size, the time to live, and the stages that wrote the entry. With herd protection, TIME TO
    /// LIVE is the time until the value is stale, and KEPT the time until the entry is deleted.
    #[arg(short, long)]
    long: bool,

    /// Prints an object with `entries`, a list of objects, and `more`. `ttl_ms` is null for an entry that does not expire. `fresh_ms` is the
    /// time until the value is stale, and is missing if it does not become stale. `serializer` and `compressor` are null for an entry without an
    /// envelope, and for stages that are not registered here. An entry that was invalidated by one of its `tags` can still be listed. An entry
    /// with `vacant` or `failed` has no value.
    #[arg(long, conflicts_with = "long")]
    json: bool,

    #[command(flatten)]
    stages: Stages,
}

/// Shows how many entries a cache has, how large they are, and which stages wrote them.
///
/// All entries are counted, but only a sample is examined. Estimates from the sample have a `~`. Sizes are those of envelopes and values,
/// without keys and the server's overhead. In the sample, values that are being computed and failures are counted separately; the rest of
/// them count as entries.
///
/// Encrypted entries are counted for each key id. Before you retire a key, check with --full that no entry has it.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  bellwether cache stats prices\n  bellwether cache stats prices --full --json")]
struct ShowStats {
    /// The cache's name.
    cache: String,

    /// Examines about N entries.
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    sample: u64,

    /// Examines all entries.
    #[arg(long, conflicts_with = "sample")]
    full: bool,

    /// Prints an object with `entries`, `looked_at` (the size of the sample), and for the sample `bytes`, `largest`, `expiring`,
    /// `serializers` … If entries are encrypted, it also has `key_ids` and `plain`.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    stages: Stages,
}

/// Invalidates the entries that have a tag, or whose keys match a pattern.
///
/// With --pattern, the entries are deleted and their number is printed. With --tag, nothing is printed, as the number is not known. The exit
/// status is 1 if there were none.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache invalidate prices --pattern 'fruit/*'\n  bellwether cache invalidate prices --tag supplier:7"
)]
struct Invalidate {
    /// The cache's name.
    cache: String,

    #[command(flatten)]
    which: Which,

    /// Prints an object with `deleted`, the number of entries. With --tag, it has `invalidated`, which is false if no entry can have the tag.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    stages: Stages,
}

/// The entries to invalidate.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Which {
    /// Invalidates all entries whose key matches, with any content. `*` stands for any characters, `?` for one, `[a-z]` for one of a set.
    #[arg(long, value_name = "GLOB")]
    pattern: Option<String>,

    /// Invalidates all entries that were set with this tag, in one request for any number of entries.
    #[arg(long, value_name = "TAG")]
    tag: Option<String>,
}

/// Deletes all entries of a cache.
///
/// Asks first. Also resets its rate limiters. Prints the number of deleted entries. The exit status is 1 if the cache was empty, or the answer was no.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bellwether cache clear prices --yes")]
struct Clear {
    /// The cache's name.
    cache: String,

    /// Does not ask.
    #[arg(short, long)]
    yes: bool,

    /// Prints an object with `deleted`, the number of entries.
    #[arg(long)]
    json: bool,
}

/// Performs [`Options`].
pub(crate) async fn cache(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    match &options.action {
        Action::Get(command) => entry::get(settings, command).await,
        Action::Set(command) => entry::set(settings, command).await,
        Action::Delete(command) => entry::delete(settings, command).await,
        Action::Ttl(command) => entry::ttl(settings, command).await,
        Action::Keys(command) => keys(settings, command).await,
        Action::Stats(command) => stats(settings, command).await,
        Action::Tune(command) => tune::tune(settings, command).await,
        Action::Invalidate(command) => invalidate(settings, command).await,
        Action::Purge(command) => http_cache::purge(settings, command).await,
        Action::Clear(command) => clear(settings, command).await,
        Action::NewKey(command) => encryption::new_key(command),
        Action::Reencrypt(command) => encryption::reencrypt(settings, command).await,
    }
}

async fn keys(settings: &Settings, command: &Keys) -> Result<u8, Failure> {
    let cache = entry::open(settings, &command.cache, &command.stages).await?;
    let (found, lifetimes) = cache.list_with_lifetimes(&command.pattern, command.limit).await?;
    let with_lifetimes = found.entries.iter().zip(lifetimes);
    if command.json {
        let entries: Vec<_> = with_lifetimes.map(|(entry, lifetime)| object(entry, lifetime)).collect();
        output::json(&json!({ "entries": entries, "more": found.more }))?;
    } else if command.long {
        let titles = ["KEY", "CONTENT", "BYTES", "TIME TO LIVE", "SERIALIZER", "COMPRESSOR", "KEPT"].map(str::to_owned);
        let rows = with_lifetimes.map(|(entry, lifetime)| row(entry, lifetime));
        output::table(&std::iter::once(titles).chain(rows).collect::<Vec<_>>())?;
    } else {
        // Several entries can have the same key with different content.
        let mut keys: Vec<[String; 1]> =
            found.entries.into_iter().filter(FoundEntry::has_value).map(|entry| [entry.key]).collect();
        keys.dedup();
        output::table(&keys)?;
    }
    if found.more && !command.json {
        output::note(&format!("there are more than {} entries: give --limit or --pattern", command.limit));
    }
    Ok(0)
}

async fn stats(settings: &Settings, command: &ShowStats) -> Result<u8, Failure> {
    let cache = entry::open(settings, &command.cache, &command.stages).await?;
    let (stats, key_ids) = cache.stats_with_key_ids(if command.full { u64::MAX } else { command.sample }).await?;
    if command.json { output::json(&stats_object(&stats, &key_ids)) } else { output::table(&stats_table(&stats, &key_ids)) }
        .map(|()| 0)
}

async fn invalidate(settings: &Settings, command: &Invalidate) -> Result<u8, Failure> {
    let cache = entry::open(settings, &command.cache, &command.stages).await?;
    match &command.which {
        Which { pattern: Some(pattern), .. } => report_deleted(cache.delete_pattern(pattern).await?, command.json),
        Which { tag: Some(tag), .. } => {
            let invalidated = cache.invalidate_tag(tag).await?;
            if command.json {
                output::json(&json!({ "invalidated": invalidated }))?;
            }
            Ok(if invalidated { 0 } else { status::ABSENT })
        }
        Which { pattern: None, tag: None } => Err(Failure::usage("there is nothing to invalidate: give --pattern or --tag")),
    }
}

async fn clear(settings: &Settings, command: &Clear) -> Result<u8, Failure> {
    prompt::check_terminal(command.yes, "it clears a cache")?;
    let cache = entry::open(settings, &command.cache, &Stages::default()).await?;
    if !command.yes && !prompt::confirm(&format!("Delete all entries of the cache {:?}? [y/N] ", command.cache)).await? {
        return Err(Failure::new(status::ABSENT, "left as it is"));
    }
    let (deleted, had_limiters) = cache.clear_with_limiters().await?;
    report_deleted(deleted, command.json).map(|status| if had_limiters { 0 } else { status })
}

fn report_deleted(deleted: u64, as_json: bool) -> Result<u8, Failure> {
    if as_json { output::json(&json!({ "deleted": deleted })) } else { output::line(&deleted.to_string()) }?;
    Ok(if deleted == 0 { status::ABSENT } else { 0 })
}

fn object(entry: &FoundEntry, lifetime: Option<Lifetime>) -> Value {
    let mut object = json!({ "key": entry.key, "content": entry.content, "stored_key": entry.stored });
    if let Some(about) = &entry.about {
        object["bytes"] = about.bytes.into();
        object["ttl_ms"] = lifetime.map_or(about.expires, |lifetime| lifetime.kept).map(millis).into();
        if let Some(fresh) = lifetime.and_then(|lifetime| lifetime.fresh) {
            object["fresh_ms"] = millis(fresh).into();
        }
        match &about.form {
            EntryForm::Enveloped { serializer, compressor, compressed, created, tags } => {
                object["serializer"] = serializer.clone().into();
                object["compressor"] = compressor.clone().into();
                object["compressed"] = (*compressed).into();
                object["created_ms"] = (*created).into();
                object["tags"] = tags.clone().into();
            }
            form => {
                object["vacant"] = (*form == EntryForm::Vacant).into();
                object["failed"] = (*form == EntryForm::Failed).into();
                object["serializer"] = Value::Null;
                object["compressor"] = Value::Null;
            }
        }
    }
    object
}

fn row(entry: &FoundEntry, lifetime: Option<Lifetime>) -> [String; 7] {
    let dash = || "-".to_owned();
    let content = entry.content.clone().unwrap_or_else(dash);
    let Some(about) = &entry.about else { return [entry.key.clone(), content, dash(), dash(), dash(), dash(), dash()] };
    let (serializer, compressor) = match &about.form {
        EntryForm::Enveloped { serializer, compressor, compressed, .. } => {
            let name = |name: &Option<String>| name.clone().unwrap_or_else(|| "unknown".to_owned());
            let left = if *compressed || compressor.as_deref() == Some("none") { "" } else { " (left as it was)" };
            (name(serializer), name(compressor) + left)
        }
        EntryForm::Vacant => ("(being computed)".to_owned(), dash()),
        EntryForm::Failed => ("(failure)".to_owned(), dash()),
        EntryForm::Bare => ("(no envelope)".to_owned(), dash()),
    };
    let kept = lifetime.map_or(about.expires, |lifetime| lifetime.kept);
    let kept = kept.map_or_else(|| "persistent".to_owned(), time::show);
    let lives = match lifetime.and_then(|lifetime| lifetime.fresh) {
        None => kept.clone(),
        Some(Duration::ZERO) => "stale".to_owned(),
        Some(fresh) => time::show(fresh),
    };
    [entry.key.clone(), content, about.bytes.to_string(), lives, serializer, compressor, kept]
}

fn stats_object(stats: &Stats, key_ids: &BTreeMap<KeyId, u64>) -> Value {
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
    if !key_ids.is_empty() {
        object["key_ids"] = key_ids.iter().map(|(id, count)| (id.to_string(), *count)).collect();
        object["plain"] = plain_entries(stats, key_ids).into();
    }
    object
}

fn plain_entries(stats: &Stats, key_ids: &BTreeMap<KeyId, u64>) -> u64 {
    stats.looked_at.saturating_sub(key_ids.values().sum())
}

fn stats_table(stats: &Stats, key_ids: &BTreeMap<KeyId, u64>) -> Vec<[String; 2]> {
    // Entries outside the sample may have no value either.
    let [all, sampled] = [stats.entries, stats.looked_at].map(|count| u128::from(count + stats.vacant + stats.failed));
    let estimate = |count: u64| match sampled {
        sampled if sampled == all => count.to_string(),
        0 => "?".to_owned(),
        // Both factors have at most 64 bits, so the product fits.
        sampled => format!("~{}", u128::from(count) * all / sampled),
    };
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
    if !key_ids.is_empty() {
        lines.extend(key_ids.iter().map(|(id, count)| (format!("encrypted with {id}"), estimate(*count))));
        lines.push(("plain".to_owned(), estimate(plain_entries(stats, key_ids))));
    }
    for (what, count) in [("without an envelope", stats.bare), ("being computed", stats.vacant), ("failures", stats.failed)] {
        if count > 0 {
            lines.push((what.to_owned(), estimate(count)));
        }
    }
    lines.into_iter().map(|(what, count)| [what, count]).collect()
}
