//! `bellwether cache`: its subcommands, and those that delete many entries.

use clap::{Args, Subcommand};
use serde_json::json;

use crate::failure::{Failure, status};
use crate::owner::{CacheAccess, Owner};
use crate::settings::Settings;
use crate::stages::Stages;
use crate::{encryption, entry, http_cache, output, prompt, tune};

mod advice;
pub(crate) mod eviction;
mod formats;
mod keys;
mod list;
mod plan;
mod rewrite;
mod stats;

/// How many faults a command for all caches explains.
const MAX_NOTES: usize = 10;

const NO_ENTRIES: &str = "found no entries: check the store, the prefix and the name of the cache";

/// Shows and changes the entries of a cache.
///
/// If a custom serializer wrote the values, give its component with --serializer, or a configuration that has it.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether cache list\n  bellwether cache get prices apple\n  bellwether cache keys prices --pattern 'a*' --long\n  bellwether cache stats prices\n  bellwether cache clear prices"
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
    List(list::List),
    Keys(keys::Keys),
    Stats(stats::ShowStats),
    Tune(tune::Options),
    Invalidate(Invalidate),
    Purge(http_cache::Purge),
    Clear(Clear),
    NewKey(encryption::NewKey),
    Rewrite(rewrite::Rewrite),
    Reencrypt(rewrite::Reencrypt),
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
    access: CacheAccess,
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

/// Deletes all entries of a cache, or all data of a tenant.
///
/// Asks first. Also resets its rate limiters. Prints the number of deleted entries. The exit status is 1 if the cache was empty, or the answer was no.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  bellwether cache clear prices --yes
  bellwether cache clear --all --guest south --config bellwether.toml     after the customer has left")]
struct Clear {
    /// The cache's name.
    #[arg(required_unless_present = "all")]
    cache: Option<String>,

    /// Deletes the entries, tags and rate limiters of all caches of the tenant that --guest names, and breaks its locks that have over
    /// five minutes left. Stop serving the tenant first. Responses in HTTP caches stay. The exit status is 0 even if it had no data.
    #[arg(long, conflicts_with = "cache", requires = "guest")]
    all: bool,

    /// Does not ask.
    #[arg(short, long)]
    yes: bool,

    /// Prints an object with `deleted`, the number of entries.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    owner: Owner,
}

/// Performs [`Options`].
pub(crate) async fn cache(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    match &options.action {
        Action::Get(command) => entry::get(settings, command).await,
        Action::Set(command) => entry::set(settings, command).await,
        Action::Delete(command) => entry::delete(settings, command).await,
        Action::Ttl(command) => entry::ttl(settings, command).await,
        Action::List(command) => list::list(settings, command).await,
        Action::Keys(command) => keys::keys(settings, command).await,
        Action::Stats(command) => stats::stats(settings, command).await,
        Action::Tune(command) => tune::tune(settings, command).await,
        Action::Invalidate(command) => invalidate(settings, command).await,
        Action::Purge(command) => http_cache::purge(settings, command).await,
        Action::Clear(command) => clear(settings, command).await,
        Action::NewKey(command) => encryption::new_key(command),
        Action::Rewrite(command) => rewrite::rewrite(settings, command).await,
        Action::Reencrypt(command) => rewrite::reencrypt(settings, command).await,
    }
}

async fn invalidate(settings: &Settings, command: &Invalidate) -> Result<u8, Failure> {
    let owned = command.access.cache(settings, &command.cache).await?;
    let cache = owned.open()?;
    match &command.which {
        Which { pattern: Some(pattern), .. } => {
            let deleted = cache.delete_pattern(pattern).await?;
            owned.note_other_tenants().await;
            report_deleted(deleted, command.json)
        }
        Which { tag: Some(tag), .. } => output::yes_or_no(command.json, "invalidated", cache.invalidate_tag(tag).await?),
        Which { pattern: None, tag: None } => Err(Failure::usage("there is nothing to invalidate: give --pattern or --tag")),
    }
}

async fn clear(settings: &Settings, command: &Clear) -> Result<u8, Failure> {
    prompt::check_terminal(command.yes, "it clears a cache")?;
    let (stages, Some(name)) = (Stages::default(), &command.cache) else { return clear_tenant(settings, command).await };
    let owned = command.owner.cache(settings, name, &stages).await?;
    let cache = owned.open()?;
    let under =
        Some(owned.caches.prefix().as_str()).filter(|it| !it.is_empty()).map_or_else(String::new, |it| format!(" under {it:?}"));
    if !command.yes && !prompt::confirm(&format!("Delete all entries of the cache {name:?}{under}? [y/N] ")).await? {
        return Err(Failure::new(status::ABSENT, "left as it is"));
    }
    let (deleted, had_limiters) = cache.clear_with_limiters().await?;
    owned.note_other_tenants().await;
    report_deleted(deleted, command.json).map(|status| if had_limiters { 0 } else { status })
}

async fn clear_tenant(settings: &Settings, command: &Clear) -> Result<u8, Failure> {
    let tenant = settings.shared_tenant(command.owner.guest.as_deref().unwrap_or_default()).await?;
    let question = format!("Delete all data of the tenant {:?} under {:?}? [y/N] ", tenant.id(), tenant.prefix().as_str());
    if !command.yes && !prompt::confirm(&question).await? {
        return Err(Failure::new(status::ABSENT, "left as it is"));
    }
    // Only the deletion of a removed tenant breaks its locks.
    tenant.remove().await;
    report_deleted(tenant.delete_data().await?, command.json).map(|_| 0)
}

fn report_deleted(deleted: u64, as_json: bool) -> Result<u8, Failure> {
    if as_json { output::json(&json!({ "deleted": deleted })) } else { output::line(&deleted.to_string()) }?;
    Ok(if deleted == 0 { status::ABSENT } else { 0 })
}
