//! `bellwether cache list`: all caches of all tenants.

use std::collections::BTreeSet;

use bellwether::cache::{EntryGroup, EntryState, Inventory, StoredCache};
use clap::Args;
use serde_json::{Value, json};

use super::{MAX_NOTES, eviction, formats};
use crate::failure::Failure;
use crate::output;
use crate::owner::CacheAccess;
use crate::settings::Settings;

/// Lists all caches of all tenants, with the keys and formats of their entries.
///
/// It reads the header of every entry under the store's prefix, and needs no keys. A cache has one row for each version, key and format.
/// STATE is `current`, `outdated` if `cache rewrite` would change the entries, or `unreadable` with this configuration. A `?` marks a
/// tenant that the configuration does not have.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache list --config bellwether.toml\n  bellwether cache list sessions --json | jq '[.caches[].groups[].key_id] | unique'"
)]
pub(super) struct List {
    /// Lists only the caches with this name.
    cache: Option<String>,

    /// Prints an object with `caches`. Each has `prefix`, `cache`, `tenants`, `known_owner`, `http`, `entries`, `bytes` and `groups`. A group
    /// has `version`, `entries`, `bytes`, `key_id`, `serializer`, `serializer_format`, the same for the compressor, `state` and any `error`.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    access: CacheAccess,
}

/// Performs [`List`].
pub(super) async fn list(settings: &Settings, command: &List) -> Result<u8, Failure> {
    let (runtime, inventory) = command.access.inventory(settings).await?;
    eviction::warn(&runtime).await;
    let caches = command.cache.as_deref().into_iter().fold(inventory, Inventory::only_cache).list().await?;
    if command.json {
        return output::json(&json!({ "caches": caches.iter().map(object).collect::<Vec<_>>() })).map(|()| 0);
    }
    if caches.is_empty() {
        output::note(super::NO_ENTRIES);
        return Ok(0);
    }
    let titles = ["PREFIX", "TENANT", "CACHE", "VERSION", "ENTRIES", "BYTES", "KEY ID", "SERIALIZER", "COMPRESSOR", "STATE"];
    let rows = caches.iter().flat_map(|cache| cache.groups.iter().map(|group| row(cache, group)));
    output::table(&std::iter::once(titles.map(str::to_owned)).chain(rows).collect::<Vec<_>>())?;
    let mut explained = BTreeSet::new();
    for EntryGroup { format, .. } in caches.iter().flat_map(|cache| &cache.groups) {
        if let EntryState::Unreadable(why) = &format.state
            && explained.len() < MAX_NOTES
            && explained.insert((format.key_id, formats::stages(format)))
        {
            output::note(&format!("unreadable: {why}"));
        }
    }
    Ok(0)
}

fn row(cache: &StoredCache, group: &EntryGroup) -> [String; 10] {
    let [serializer, compressor] = formats::stages(&group.format);
    let cells = [
        cache.prefix.clone(),
        cache.tenants.join(",") + if cache.has_known_owner { "" } else { "?" },
        cache.name.clone() + if cache.is_http { " (HTTP)" } else { "" },
        group.version.clone(),
        group.entries.to_string(),
        group.bytes.to_string(),
        formats::key_id(&group.format),
        serializer,
        compressor,
        formats::state(&group.format).to_owned(),
    ];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell })
}

fn object(cache: &StoredCache) -> Value {
    json!({
        "prefix": cache.prefix,
        "cache": cache.name,
        "tenants": cache.tenants,
        "known_owner": cache.has_known_owner,
        "http": cache.is_http,
        "entries": cache.entries(),
        "bytes": cache.groups.iter().map(|group| group.bytes).sum::<u64>(),
        "groups": cache.groups.iter().map(formats::group_object).collect::<Vec<_>>(),
    })
}
