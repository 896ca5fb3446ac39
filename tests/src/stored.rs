//! The fixtures of `tests/stored/`, which hold the keys that releases wrote. The README of that folder has the format.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use redis::Commands as _;

use crate::Server;

/// What one release wrote.
#[derive(Debug)]
pub struct Fixture {
    /// The name of its file.
    pub name: String,
    /// When it was written, since 1970.
    pub written: Duration,
    /// The keys of each sample.
    pub samples: BTreeMap<String, Keys>,
}

/// The keys of a server.
pub type Keys = BTreeMap<String, Value>;

/// What a key holds.
#[derive(Debug)]
pub struct Value {
    /// The remaining seconds; `None` for a key without an expiry.
    pub ttl: Option<u64>,
    /// The string.
    pub bytes: Vec<u8>,
}

/// The path of a file or folder in `tests/stored/`.
#[must_use]
pub fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("stored").join(name)
}

/// The fixtures in a folder, the oldest first.
///
/// # Errors
/// If there is none, or one cannot be read.
pub fn fixtures(folder: &str) -> Result<Vec<Fixture>> {
    let mut files = fs::read_dir(path(folder))?.map(|file| Ok(file?.path())).collect::<Result<Vec<_>>>()?;
    ensure!(!files.is_empty(), "{folder} has no fixtures");
    files.sort();
    files.iter().map(|file| parse(file).with_context(|| file.display().to_string())).collect()
}

fn parse(file: &Path) -> Result<Fixture> {
    let text = fs::read_to_string(file)?;
    let mut paragraphs = text.split("\n\n");
    let written = paragraphs.next().and_then(|line| line.strip_prefix("written ")).context("the time is missing")?.parse()?;
    let samples = paragraphs.map(|paragraph| {
        let mut lines = paragraph.lines();
        let name = lines.next().context("a sample has no name")?;
        Ok((name.to_owned(), lines.map(parse_key).collect::<Result<_>>()?))
    });
    let name = file.file_name().unwrap_or_default().display().to_string();
    Ok(Fixture { name, written: Duration::from_secs(written), samples: samples.collect::<Result<_>>()? })
}

fn parse_key(line: &str) -> Result<(String, Value)> {
    let (rest, hex) = line.rsplit_once(' ').context("a key has no bytes")?;
    let (key, ttl) = rest.rsplit_once(' ').context("a key has no TTL")?;
    let ttl = if ttl == "-" { None } else { Some(ttl.parse()?) };
    let bytes = hex.as_bytes().chunks(2).map(|digits| Ok(u8::from_str_radix(str::from_utf8(digits)?, 16)?));
    Ok((key.to_owned(), Value { ttl, bytes: bytes.collect::<Result<_>>()? }))
}

/// Replaces all keys of the server. Each lives for at least an hour, so that none ends during a slow test.
///
/// # Errors
/// If the server fails.
pub fn load(server: &Server, keys: &Keys) -> Result<()> {
    let mut commands = redis::pipe();
    commands.cmd("FLUSHALL");
    for (key, Value { ttl, bytes }) in keys {
        match *ttl {
            Some(ttl) => commands.set_ex(key, bytes, ttl.max(3600)),
            None => commands.set(key, bytes),
        };
    }
    Ok(commands.exec(&mut server.connection()?)?)
}

/// All keys of the server.
///
/// # Errors
/// If the server fails, or a key is not a string.
pub fn dump(server: &Server) -> Result<Keys> {
    let mut connection = server.connection()?;
    let keys: Vec<String> = connection.keys("*")?;
    let read = |key: String| {
        let value = Value { ttl: connection.ttl::<_, i64>(&key)?.try_into().ok(), bytes: connection.get(&key)? };
        Ok((key, value))
    };
    keys.into_iter().map(read).collect()
}

/// Adds a fixture to the folder, if the variable `FREEZE_AS` has a name for it.
///
/// # Errors
/// If the file exists, or cannot be written.
pub fn freeze_on_request(folder: &str, samples: &BTreeMap<String, Keys>) -> Result<()> {
    let Ok(name) = std::env::var("FREEZE_AS") else { return Ok(()) };
    let mut text = format!("written {}\n", UNIX_EPOCH.elapsed()?.as_secs());
    for (sample, keys) in samples {
        writeln!(text, "\n{sample}")?;
        for (key, Value { ttl, bytes }) in keys {
            write!(text, "{key} {} ", ttl.map_or("-".to_owned(), |ttl| ttl.to_string()))?;
            bytes.iter().try_for_each(|byte| write!(text, "{byte:02x}"))?;
            text.push('\n');
        }
    }
    Ok(fs::File::create_new(path(folder).join(format!("{name}.txt")))?.write_all(text.as_bytes())?)
}
