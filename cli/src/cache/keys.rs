//! `bellwether cache keys`: the entries of one cache.

use std::time::Duration;

use bellwether::cache::{EntryForm, FoundEntry, StoredFormat};
use bellwether::clock::millis;
use clap::Args;
use serde_json::{Value, json};

use super::{eviction, formats};
use crate::failure::Failure;
use crate::owner::CacheAccess;
use crate::settings::Settings;
use crate::{output, time};

/// Lists the keys of a cache's entries.
///
/// Scans the keys of every server in small batches, and reads no values. With a custom identity stage, the keys are the texts that the stage
/// returned. Entries without a value, because it is being computed or its computation failed, are shown only with --long and --json.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache keys prices\n  bellwether cache keys prices --pattern 'a*' --long\n  bellwether cache keys prices --json | jq -r '.entries[] | select(.ttl_ms == null).key'"
)]
pub(super) struct Keys {
    /// The cache's name.
    cache: String,

    /// Lists only keys that match. `*` stands for any characters, `?` for one, `[a-z]` for one of a set.
    #[arg(long, value_name = "GLOB", default_value = "*")]
    pattern: String,

    /// Lists at most N keys. If there are more, a note on stderr says so.
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    limit: usize,

    /// Shows also the digest of the content, the size, the time to live, and the stages that wrote the entry. With herd protection, TIME TO
    /// LIVE is the time until the value is stale, and KEPT the time until the entry is deleted. STATE is as in `cache list`.
    #[arg(short, long)]
    long: bool,

    /// Prints an object with `entries`, a list of objects, and `more`. `ttl_ms` is null for an entry that does not expire. `fresh_ms` is the
    /// time until the value is stale, and is missing if it does not become stale. `serializer` and `compressor` are null for an entry without an
    /// envelope, and for stages that are not registered here. An entry that was invalidated by one of its `tags` can still be listed. An entry
    /// with `vacant` or `failed` has no value. `key_id`, `state` and the formats are as in `cache list`.
    #[arg(long, conflicts_with = "long")]
    json: bool,

    #[command(flatten)]
    access: CacheAccess,
}

/// Performs [`Keys`].
pub(super) async fn keys(settings: &Settings, command: &Keys) -> Result<u8, Failure> {
    let owned = command.access.cache(settings, &command.cache).await?;
    let cache = owned.open()?;
    eviction::warn(&owned.runtime).await;
    let found = cache.list(&command.pattern, command.limit).await?;
    let described = found.entries.iter().filter(|_| command.json || command.long).map(|entry| entry.stored.clone());
    let formats = owned.inventory().formats_of(&described.collect::<Vec<_>>()).await?;
    let described = found.entries.iter().zip(formats.iter().map(Option::as_ref));
    if found.entries.is_empty() && !found.more && !command.json {
        owned.note_empty();
    }
    if command.json {
        let entries: Vec<_> = described.map(|(entry, format)| object(entry, format)).collect();
        output::json(&json!({ "entries": entries, "more": found.more }))?;
    } else if command.long {
        let titles = ["KEY", "CONTENT", "BYTES", "TIME TO LIVE", "SERIALIZER", "COMPRESSOR", "KEPT", "KEY ID", "FORMAT", "STATE"]
            .map(str::to_owned);
        let rows = described.map(|(entry, format)| row(entry, format));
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
    // A list that ends early spares the store a whole scan.
    if !found.more {
        owned.note_other_tenants().await;
    }
    Ok(0)
}

fn object(entry: &FoundEntry, format: Option<&StoredFormat>) -> Value {
    let mut object = json!({ "key": entry.key, "content": entry.content, "stored_key": entry.stored });
    if let Some(format) = format {
        formats::add_fields(&mut object, format);
    }
    if let Some(about) = &entry.about {
        object["bytes"] = about.bytes.into();
        object["ttl_ms"] = entry.lifetime.map_or(about.expires, |lifetime| lifetime.kept).map(millis).into();
        if let Some(fresh) = entry.lifetime.and_then(|lifetime| lifetime.fresh) {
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

fn row(entry: &FoundEntry, format: Option<&StoredFormat>) -> [String; 10] {
    let dash = || "-".to_owned();
    let content = entry.content.clone().unwrap_or_else(dash);
    let Some(about) = &entry.about else {
        return [entry.key.clone(), content, dash(), dash(), dash(), dash(), dash(), dash(), dash(), dash()];
    };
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
    let kept = entry.lifetime.map_or(about.expires, |lifetime| lifetime.kept);
    let kept = kept.map_or_else(|| "persistent".to_owned(), time::show);
    let lives = match entry.lifetime.and_then(|lifetime| lifetime.fresh) {
        None => kept.clone(),
        Some(Duration::ZERO) => "stale".to_owned(),
        Some(fresh) => time::show(fresh),
    };
    let stages = format.into_iter().flat_map(|format| [&format.serializer, &format.compressor]).flatten();
    let digests: Vec<_> = stages.filter_map(|stage| Some(stage.format?.to_string())).collect();
    let digests = if digests.is_empty() { dash() } else { digests.join(",") };
    let (key_id, state) = (format.map_or_else(dash, formats::key_id), format.map_or("-", formats::state).to_owned());
    [entry.key.clone(), content, about.bytes.to_string(), lives, serializer, compressor, kept, key_id, digests, state]
}
