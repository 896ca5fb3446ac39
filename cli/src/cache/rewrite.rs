//! `bellwether cache rewrite` and `reencrypt`: move entries to the present key and stages.

use bellwether::cache::{Inventory, LeftEntries, RewriteOptions, RewriteReport};
use bellwether::error::{Corrupt, Error, Invalid};
use clap::Args;
use serde_json::json;

use super::MAX_NOTES;
use crate::failure::{Failure, status};
use crate::output;
use crate::owner::Owner;
use crate::settings::Settings;
use crate::stages::Stages;

/// Moves entries to the present key, serializer and compressor, for all tenants.
///
/// The caches can be in use. Values, expiries, staleness and tags stay, and no concurrent write is lost. The command can be interrupted
/// and repeated. Give it the configuration that all processes run with.
///
/// An entry that cannot be converted exactly stays, and the exit status is 65. With -v, the log names each of them. The status is 1 if
/// there is no entry at all.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache rewrite --keys-only --config bellwether.toml\n  bellwether cache rewrite sessions --dry-run --config bellwether.toml"
)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Rewrite {
    /// Rewrites only the caches with this name. By default it rewrites all.
    cache: Option<String>,

    /// Converts the entries and reports on them, but stores nothing.
    #[arg(long)]
    dry_run: bool,

    /// Changes only the encryption. That works whichever stages wrote an entry.
    #[arg(long)]
    keys_only: bool,

    /// Gives the keys and stages of [cache] and [caches] also to tenants that the configuration does not have. Otherwise their entries are left.
    #[arg(long)]
    unknown_tenants: bool,

    /// Stores encrypted entries plain where `plain_entries` is "write". Otherwise they are left.
    #[arg(long)]
    decrypt: bool,

    /// Prints an object with `examined`, `rewritten`, `dry_run` and `left`, a list of objects with `prefix`, `cache`, `entries`, `first_key`
    /// and `error`.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    owner: Owner,

    #[command(flatten)]
    stages: Stages,
}

/// Encrypts the entries of one cache of one tenant with its present key.
///
/// It rewrites the entries that have an older key, or none, and prints their number. Values, expiries and tags stay, and the cache can be
/// in use meanwhile. `cache rewrite --keys-only` does that for all tenants.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bellwether cache reencrypt sessions --key-file cache.keys --plain-entries read")]
pub(super) struct Reencrypt {
    /// The cache's name.
    cache: String,

    #[command(flatten)]
    owner: Owner,

    #[command(flatten)]
    stages: Stages,
}

/// Performs [`Rewrite`].
pub(super) async fn rewrite(settings: &Settings, command: &Rewrite) -> Result<u8, Failure> {
    let &Rewrite { dry_run, keys_only, unknown_tenants, decrypt, .. } = command;
    let (_runtime, inventory) = command.owner.inventory(settings, &command.stages).await?;
    let inventory = command.cache.as_deref().into_iter().fold(inventory, Inventory::only_cache);
    let options =
        RewriteOptions::default().dry_run(dry_run).keys_only(keys_only).unknown_tenants(unknown_tenants).decrypt(decrypt);
    let RewriteReport { examined, rewritten, left, .. } = with_progress_bar(&inventory, options).await?;
    let remaining: u64 = left.iter().map(|left| left.entries).sum();
    if command.json {
        let left = left.iter().map(|LeftEntries { prefix, cache, entries, first_key, why, .. }| {
            json!({ "prefix": prefix, "cache": cache, "entries": entries, "first_key": first_key, "error": why.to_string() })
        });
        output::json(
            &json!({ "examined": examined, "rewritten": rewritten, "dry_run": dry_run, "left": left.collect::<Vec<_>>() }),
        )?;
    } else {
        let done = if dry_run { "to rewrite" } else { "rewritten" };
        output::line(&format!("{examined} examined, {rewritten} {done}, {remaining} left"))?;
        for LeftEntries { prefix, cache, entries, first_key, why, .. } in left.iter().take(MAX_NOTES) {
            output::warn(&format!("{entries} left in {cache:?} under {prefix:?}, such as {first_key:?}: {why}{}", remedy(why)));
        }
    }
    if examined == 0 {
        return Err(Failure::new(status::ABSENT, super::NO_ENTRIES));
    }
    if remaining > 0 {
        return Err(Failure::new(status::CORRUPT, "entries are left: keep their former keys and stages, and see `cache list`"));
    }
    Ok(0)
}

async fn with_progress_bar(inventory: &Inventory, options: RewriteOptions) -> Result<RewriteReport, Error> {
    let bar = output::progress_bar("counting entries", 0);
    if !bar.is_hidden() {
        bar.set_length(inventory.count().await?.values().sum());
        bar.set_message("rewriting");
    }
    inventory.rewrite_with_progress(options, &|examined| bar.set_position(examined)).await
}

fn remedy(why: &Error) -> &'static str {
    match why {
        Error::Invalid(Invalid::UnclearOwner { .. }) => {
            " with --guest NAME. The others then need that guest's key to read the entries"
        }
        Error::Invalid(Invalid::WouldDecrypt) => " with --decrypt",
        Error::Invalid(Invalid::UnknownOwner { .. }) => ", or give --unknown-tenants if it has these",
        Error::Corrupt(Corrupt::OtherStage { .. }) => ". If its callers choose that stage themselves, give --keys-only",
        _ => "",
    }
}

/// Performs [`Reencrypt`].
pub(super) async fn reencrypt(settings: &Settings, command: &Reencrypt) -> Result<u8, Failure> {
    let owned = command.owner.cache(settings, &command.cache, &command.stages).await?;
    let cache = owned.open_to_write()?;
    let count = cache.reencrypt().await;
    if count == Ok(0) && cache.list("*", 1).await?.entries.is_empty() {
        owned.note_empty();
    }
    owned.note_other_tenants().await;
    output::line(&count?.to_string()).map(|()| 0)
}
