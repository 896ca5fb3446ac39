//! `bellwether get`, `set`, `increment`, `touch`, `delete` and `ttl`: one entry of a cache.

mod input;

use std::io::{IsTerminal, stdout};
use std::time::Duration;

use bellwether::cache::contract::{self, Applied, CborOperation, WriteOptions};
use bellwether::cache::{Key, Lifetime, Peeked};
use bellwether::clock::millis;
use clap::Args;
use serde_json::json;

pub(crate) use self::input::read_stdin;
use self::input::{Form, Input};
use crate::failure::{Failure, status};
use crate::owner::{CacheAccess, OwnedCache};
use crate::settings::Settings;
use crate::value::Json;
use crate::{output, time, value};

/// The entry that a command is for.
#[derive(Debug, Args)]
struct Entry {
    /// The cache's name.
    cache: String,

    /// The entry's key.
    key: String,

    /// The input that the value was computed from. The same key with other content is another entry.
    #[arg(long, value_name = "JSON", allow_negative_numbers = true)]
    content: Option<String>,

    #[command(flatten)]
    access: CacheAccess,
}

impl Entry {
    async fn cache(&self, settings: &Settings) -> Result<OwnedCache<'_>, Failure> {
        self.access.cache(settings, &self.cache).await
    }
}

/// Prints the value of an entry.
///
/// The value is printed as JSON. Values that JSON cannot represent are printed in the diagnostic notation of CBOR, for example bytes as
/// h'00ff' and a date as 0("2026-01-02T03:04:00Z"). If there is no such entry, nothing is printed and the exit status is 1.
///
/// Read-only: prints a stale value if one is still served, and does not block its refresh.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether get prices apple\n  bellwether get --content '{\"v\": 2}' reports 2026-11\n  bellwether get --raw thumbnails cat.png > cat.png"
)]
pub(crate) struct Get {
    #[command(flatten)]
    entry: Entry,

    /// Prints bytes or text unchanged, without a newline at the end.
    #[arg(long, group = "form")]
    raw: bool,

    /// Prints the value's CBOR.
    #[arg(long, group = "form")]
    cbor: bool,

    /// Prints an object with `found`, `value` (or `diagnostic`, if JSON cannot represent the value) and `due`, which is true for a stale
    /// value that is to be computed again.
    #[arg(long, group = "form")]
    json: bool,
}

/// Stores a value.
///
/// The value is JSON, unless --text, --raw or --cbor says otherwise. Objects keep the order of their keys. A byte order mark, which Windows
/// writes before text, is removed, except with --raw.
///
/// Reading stops with the exit status 73 once the value, as CBOR, is over the cache's `max_value` (16 MiB by default), or standard input
/// is over 512 MiB.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether set prices apple '{\"eur\": 1.20}' --expire 10m\n  bellwether set greetings en --text hello\n  curl -s https://example.com/rates.json | bellwether set rates today -\n  bellwether set --raw thumbnails cat.png < cat.png\n  bellwether set pages home '\"<h1>\"' --tag user:42 --tag news"
)]
pub(crate) struct Set {
    #[command(flatten)]
    entry: Entry,

    /// The value, as JSON. Without it, or with `-`, it is read from standard input. With --text and --raw, `-` is the value itself.
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,

    #[command(flatten)]
    form: Form,

    /// How long until the entry expires: 250ms, 10s, 5m, 1h30m, 2d. The default is that of the configuration.
    #[arg(long, value_name = "TIME", value_parser = time::parse_with_unit, allow_hyphen_values = true)]
    expire: Option<Duration>,

    /// A tag, by which `bellwether cache invalidate` finds the entry. Can be given up to 16 times.
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,

    /// Stores the value only if there is no entry. Otherwise the exit status is 1.
    #[arg(long)]
    if_absent: bool,

    /// Prints an object with `stored`.
    #[arg(long)]
    json: bool,
}

/// Adds to a counter, and prints the sum.
///
/// A counter is an entry whose value is a whole number of 64 bits. A missing one begins at 0. Concurrent increments all count. After the
/// exit status 69, the message says if the increment may have been carried out.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  bellwether increment builds main\n  bellwether increment stock apple -3")]
pub(crate) struct Increment {
    #[command(flatten)]
    entry: Entry,

    /// What to add.
    #[arg(allow_negative_numbers = true, default_value_t = 1)]
    by: i64,

    /// How long until a new counter expires. One that exists keeps its expiry. The default is that of the configuration.
    #[arg(long, value_name = "TIME", value_parser = time::parse_with_unit, allow_hyphen_values = true)]
    expire: Option<Duration>,

    /// A tag for the counter. Can be given up to 16 times. Without any, the counter keeps its tags.
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,

    /// Prints an object with `sum`.
    #[arg(long)]
    json: bool,
}

/// Restarts the expiry of an entry.
///
/// The value and the tags stay, and a stale value becomes fresh. If there is no such entry, the exit status is 1.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bellwether touch sessions user:42 --expire 30m")]
pub(crate) struct Touch {
    #[command(flatten)]
    entry: Entry,

    /// How long until the entry expires. It can be left out if the configuration gives the cache an expiry.
    #[arg(long, value_name = "TIME", value_parser = time::parse_with_unit, allow_hyphen_values = true)]
    expire: Option<Duration>,

    /// Prints an object with `found`.
    #[arg(long)]
    json: bool,
}

/// Deletes an entry, or all entries whose keys match a pattern.
///
/// With --pattern, the number of deleted entries is printed. The exit status is 1 if there were none.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  bellwether delete prices apple\n  bellwether delete prices --pattern 'a*'")]
pub(crate) struct Delete {
    /// The cache's name.
    cache: String,

    /// The entry's key.
    key: Option<String>,

    /// The input that the value was computed from. The same key with other content is another entry.
    #[arg(long, value_name = "JSON", allow_negative_numbers = true)]
    content: Option<String>,

    /// Deletes all entries whose key matches, with any content. `*` stands for any characters, `?` for one, `[a-z]` for one of a set.
    #[arg(long, value_name = "GLOB", conflicts_with_all = ["key", "content"])]
    pattern: Option<String>,

    /// Prints an object with `deleted`, the number of entries.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    access: CacheAccess,
}

/// Prints the time until an entry expires, or `persistent`.
///
/// With herd protection, a value becomes stale before its entry is deleted. Then both times are printed. If there is no such entry,
/// nothing is printed and the exit status is 1.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bellwether ttl prices apple")]
pub(crate) struct Ttl {
    #[command(flatten)]
    entry: Entry,

    /// Prints an object with `found`, `fresh_ms`, the time until the value is stale, and `ttl_ms`, the time until the entry is deleted.
    /// `ttl_ms` is null for an entry that does not expire. `fresh_ms` is missing for a value that does not become stale.
    #[arg(long)]
    json: bool,
}

/// Performs [`Get`].
pub(crate) async fn get(settings: &Settings, command: &Get) -> Result<u8, Failure> {
    let content = content(command.entry.content.as_deref())?;
    let cache = command.entry.cache(settings).await?.open()?;
    let Some(Peeked { value: bytes, due }) = cache.peek_cbor(&command.entry.key, content.as_deref()).await? else {
        return output::yes_or_no(command.json, "found", false);
    };
    if command.cbor {
        return output::bytes(&bytes).map(|()| 0);
    }
    let value = value::of_entry(&bytes)
        .map_err(|why| Failure::new(status::CORRUPT, format!("the value cannot be shown ({why}): try --cbor")))?;
    if command.raw {
        return match &value {
            ciborium::Value::Bytes(bytes) => output::bytes(bytes).map(|()| 0),
            ciborium::Value::Text(text) => output::bytes(text.as_bytes()).map(|()| 0),
            _ => Err(Failure::usage("the value is neither bytes nor text: leave out --raw")),
        };
    }
    match Json::new(value) {
        Ok(plain) if command.json => print(&Json::object([("due", due.into()), ("found", true.into()), ("value", plain)])),
        Ok(plain) => print(&plain),
        Err(other) if command.json => {
            output::json(&json!({ "found": true, "diagnostic": value::diagnostic(&other), "due": due }))
        }
        // Its texts are strings of JSON.
        Err(other) => output::json_text(value::diagnostic(&other)),
    }?;
    Ok(0)
}

/// Prints a value like [`output::json`], but keeps the order of its keys.
fn print(value: &Json) -> Result<(), Failure> {
    output::json_text(value.text(stdout().is_terminal()))
}

/// Performs [`Set`].
pub(crate) async fn set(settings: &Settings, command: &Set) -> Result<u8, Failure> {
    let content = content(command.entry.content.as_deref())?;
    let input = Input::begin(command.form, command.value.as_deref()).await?;
    let cache = command.entry.cache(settings).await?.open_to_write()?;
    let cache = cache.with_tags(&command.tags)?;
    let value = input.finish(cache.limits().value_bytes).await?;
    let (key, content, options) = (&command.entry.key, content.as_deref(), WriteOptions::expiring(command.expire));
    let stored = if command.if_absent {
        contract::apply(&cache, key, content, CborOperation::SetIfAbsent(value.into()), options).await? == Applied::Done
    } else {
        contract::set(&cache, [(key, value.into())], content, options).await.map(|_| true)?
    };
    output::yes_or_no(command.json, "stored", stored)
}

/// Performs [`Increment`].
pub(crate) async fn increment(settings: &Settings, command: &Increment) -> Result<u8, Failure> {
    let key = named(&command.entry.key, content(command.entry.content.as_deref())?.as_deref())?;
    let cache = command.entry.cache(settings).await?.open_to_write()?.with_tags(&command.tags)?;
    let sum = cache.increment(key, command.by, command.expire).await?;
    output::json(&if command.json { json!({ "sum": sum }) } else { sum.into() }).map(|()| 0)
}

/// Performs [`Touch`].
pub(crate) async fn touch(settings: &Settings, command: &Touch) -> Result<u8, Failure> {
    let key = named(&command.entry.key, content(command.entry.content.as_deref())?.as_deref())?;
    let cache = command.entry.cache(settings).await?.open_to_write()?;
    // A shell seldom has the settings of the service that wrote the entry.
    if command.expire.or(cache.expire()).is_none() {
        return Err(Failure::usage("the cache has no expiry, so there is no time to restart with: give --expire"));
    }
    let found = cache.touch(key, command.expire).await?;
    output::yes_or_no(command.json, "found", found)
}

/// Performs [`Delete`].
pub(crate) async fn delete(settings: &Settings, command: &Delete) -> Result<u8, Failure> {
    let content = content(command.content.as_deref())?;
    if command.pattern.is_none() && command.key.is_none() {
        return Err(Failure::usage("there is nothing to delete: give KEY or --pattern"));
    }
    let cache = command.access.cache(settings, &command.cache).await?.open()?;
    let mut deleted = 0;
    if let Some(pattern) = &command.pattern {
        deleted += cache.delete_pattern(pattern).await?;
    }
    if let Some(key) = &command.key {
        deleted += u64::from(cache.delete(named(key, content.as_deref())?).await?);
    }
    if command.json {
        output::json(&json!({ "deleted": deleted }))?;
    } else if command.pattern.is_some() {
        output::line(&deleted.to_string())?;
    }
    Ok(if deleted == 0 { status::ABSENT } else { 0 })
}

/// Performs [`Ttl`].
pub(crate) async fn ttl(settings: &Settings, command: &Ttl) -> Result<u8, Failure> {
    let content = content(command.entry.content.as_deref())?;
    let cache = command.entry.cache(settings).await?.open()?;
    let Some(lifetime) = cache.lifetime(named(&command.entry.key, content.as_deref())?).await? else {
        return output::yes_or_no(command.json, "found", false);
    };
    if command.json {
        let mut object = json!({ "found": true, "ttl_ms": lifetime.kept.map(millis) });
        if let Some(fresh) = lifetime.fresh {
            object["fresh_ms"] = millis(fresh).into();
        }
        output::json(&object)?;
    } else {
        output::line(&describe(&lifetime))?;
    }
    Ok(0)
}

fn describe(lifetime: &Lifetime) -> String {
    let gone =
        lifetime.kept.map_or_else(|| "kept until it is deleted".to_owned(), |kept| format!("{} until gone", time::show(kept)));
    match lifetime.fresh {
        None => "persistent".to_owned(),
        Some(Duration::ZERO) => format!("stale, {gone}"),
        Some(fresh) if lifetime.kept == Some(fresh) => time::show(fresh),
        Some(fresh) => format!("{} until stale, {gone}", time::show(fresh)),
    }
}

fn content(json: Option<&str>) -> Result<Option<Vec<u8>>, Failure> {
    let Some(json) = json else { return Ok(None) };
    let content = value::cbor_of_json(json.as_bytes())
        .map_err(|why| Failure::usage(format!("--content cannot be used as JSON ({why}): quote text twice, as '\"text\"'")))?;
    Ok(Some(content))
}

fn named<'a>(key: &'a str, content: Option<&[u8]>) -> Result<Key<'a>, Failure> {
    Ok(match content {
        Some(content) => Key::with_cbor_content(key, content)?,
        None => Key::from(key),
    })
}
