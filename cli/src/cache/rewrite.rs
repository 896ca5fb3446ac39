//! `bellwether cache rewrite` and `reencrypt`: move entries to the present key and stages.

use std::collections::HashMap;

use bellwether::Error;
use bellwether::cache::{Glob, Inventory, LeftEntries, RewriteAction, RewriteGroup, RewriteOptions, RewriteReport};
use clap::Args;
use serde_json::{Value, json};

use super::advice::{self, Advice};
use super::{eviction, plan};
use crate::failure::{Failure, status};
use crate::output;
use crate::owner::CacheAccess;
use crate::settings::Settings;

/// Moves entries to the present key, serializer and compressor, for all tenants.
///
/// The caches can be in use. Values, expiries, staleness and tags stay, and no concurrent write is lost. The command can be interrupted
/// and repeated. Give it the configuration that all processes run with.
///
/// An entry that cannot be converted exactly stays, and the exit status is 65. With -v, the log names each of them. The status is 1 if
/// there is no entry at all. The keys of other programs are skipped.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache rewrite --keys-only --config bellwether.toml\n  bellwether cache rewrite sessions --dry-run --config bellwether.toml\n  bellwether cache rewrite --unknown-tenants='tenant:*' --config bellwether.toml"
)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Rewrite {
    /// Rewrites only the caches with this name. By default it rewrites all.
    cache: Option<String>,

    /// Converts the entries, but stores nothing. Prints a plan for each prefix and cache: the key, serializer and compressor before and after,
    /// the number of entries, and the path of the first difference.
    #[arg(long)]
    dry_run: bool,

    /// Changes only the encryption. That works whichever stages wrote an entry.
    #[arg(long)]
    keys_only: bool,

    /// Gives the keys and stages of [cache] and [caches] also to tenants that the configuration does not have. Otherwise their entries are left.
    ///
    /// GLOB chooses them by their whole prefix, and can be repeated. Other prefixes are then skipped, unless their entries have one of these
    /// keys. Without GLOB it means every prefix that begins with the store's, also that of another deployment.
    #[arg(long, value_name = "GLOB", num_args = 0..=1, require_equals = true)]
    unknown_tenants: Option<Vec<String>>,

    /// Also moves entries that the new serializer reads back with further fields, such as the defaults of a schema. An entry with a lost or
    /// changed field is always left.
    #[arg(long)]
    accept_added_fields: bool,

    /// Stores encrypted entries plain where `plain_entries` is "write". Otherwise they are left.
    #[arg(long)]
    decrypt: bool,

    /// Prints an object with `examined`, `rewritten`, `skipped`, `dry_run`, `left` and `plan`. Both lists have objects with `prefix`,
    /// `cache`, `entries`, `first_key` and `error`. Those of `plan` also have `tenants`, `known_owner`, `from`, `to`, `action` and `difference`.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    access: CacheAccess,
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
    access: CacheAccess,
}

/// Performs [`Rewrite`].
pub(super) async fn rewrite(settings: &Settings, command: &Rewrite) -> Result<u8, Failure> {
    let &Rewrite { dry_run, keys_only, decrypt, accept_added_fields, .. } = command;
    let patterns = command.unknown_tenants.iter().flatten().map(|pattern| Glob::new(pattern)).collect::<Result<Vec<_>, _>>()?;
    let has_patterns = !patterns.is_empty();
    let (runtime, inventory) = command.access.inventory(settings).await?;
    let inventory = command.cache.as_deref().into_iter().fold(inventory, Inventory::only_cache);
    let inventory = patterns.into_iter().fold(inventory, Inventory::with_unknown_tenants);
    let options = RewriteOptions::default().dry_run(dry_run).keys_only(keys_only).decrypt(decrypt);
    let options = options.unknown_tenants(command.unknown_tenants.is_some()).accept_added_fields(accept_added_fields);
    eviction::warn(&runtime).await;
    let report = with_progress_bar(&inventory, options).await?;
    if command.json {
        output::json(&object(&report, dry_run, has_patterns))?;
    } else {
        print(&report, dry_run, has_patterns)?;
    }
    for advice in advice::for_callers(&report.plan, true) {
        output::warn(&advice);
    }
    if report.examined == 0 {
        // After a space, a pattern is the name of a cache.
        let lacks_sign = command.unknown_tenants.is_some() && !has_patterns && command.cache.is_some();
        let hint = if lacks_sign { ". A pattern is written --unknown-tenants=GLOB" } else { "" };
        return Err(Failure::new(status::ABSENT, format!("{}{hint}", super::NO_ENTRIES)));
    }
    if !report.left.is_empty() {
        return Err(Failure::new(status::CORRUPT, "entries are left: keep their former keys and stages, and see `cache list`"));
    }
    Ok(0)
}

fn print(report: &RewriteReport, dry_run: bool, has_patterns: bool) -> Result<(), Failure> {
    let RewriteReport { examined, rewritten, left, plan, .. } = report;
    let (remaining, done) = (left.iter().map(|left| left.entries).sum::<u64>(), if dry_run { "to rewrite" } else { "rewritten" });
    let skipped = Some(skipped(plan)).filter(|count| *count > 0).map_or_default(|count| format!(", {count} skipped"));
    output::line(&format!("{examined} examined, {rewritten} {done}, {remaining} left{skipped}"))?;
    if dry_run && !plan.is_empty() {
        plan::print(plan)?;
        advice::for_callers(plan, false).iter().try_for_each(|advice| output::line(advice))?;
    }
    let groups = |is_skipped| plan.iter().filter(move |group| (group.action == RewriteAction::Skip) == is_skipped);
    for note in advice::notes(groups(true), has_patterns) {
        output::note(&note);
    }
    for note in advice::notes(groups(false), has_patterns) {
        output::warn(&note);
    }
    Ok(())
}

fn object(RewriteReport { examined, rewritten, left, plan, .. }: &RewriteReport, dry_run: bool, has_patterns: bool) -> Value {
    // The plan has each reason without the words of a stage.
    let reasons: HashMap<_, _> = plan.iter().filter_map(|group| Some((&group.first_key, group.why.as_ref()?))).collect();
    let left = left.iter().map(|LeftEntries { prefix, cache, entries, first_key, .. }| {
        let error = reasons.get(first_key).map(ToString::to_string);
        json!({ "prefix": prefix, "cache": cache, "entries": entries, "first_key": first_key, "error": error })
    });
    let groups = plan.iter().map(|group| plan::object(group, Advice::of(group, has_patterns).map(|it| it.text()).as_deref()));
    json!({
        "examined": examined,
        "rewritten": rewritten,
        "skipped": skipped(plan),
        "dry_run": dry_run,
        "left": left.collect::<Vec<_>>(),
        "plan": groups.collect::<Vec<_>>(),
    })
}

fn skipped(plan: &[RewriteGroup]) -> u64 {
    plan.iter().filter(|group| group.action == RewriteAction::Skip).map(|group| group.entries).sum()
}

async fn with_progress_bar(inventory: &Inventory, options: RewriteOptions) -> Result<RewriteReport, Error> {
    let bar = output::progress_bar("counting entries", 0);
    if !bar.is_hidden() {
        bar.set_length(inventory.count().await?.values().sum());
        bar.set_message("rewriting");
    }
    inventory.rewrite_with_progress(options, &|examined| bar.set_position(examined)).await
}

/// Performs [`Reencrypt`].
pub(super) async fn reencrypt(settings: &Settings, command: &Reencrypt) -> Result<u8, Failure> {
    let owned = command.access.cache(settings, &command.cache).await?;
    let cache = owned.open_to_write()?;
    eviction::warn(&owned.runtime).await;
    let count = cache.reencrypt().await;
    if count == Ok(0) && cache.list("*", 1).await?.entries.is_empty() {
        owned.note_empty();
    }
    owned.note_other_tenants().await;
    output::line(&count?.to_string()).map(|()| 0)
}
