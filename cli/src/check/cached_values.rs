//! Takes values for a check from the entries of a cache.

use bellwether::Error;
use ciborium::Value;
use clap::Args;

use crate::failure::Failure;
use crate::output;
use crate::owner::Owner;
use crate::settings::Settings;
use crate::stages::Stages;
use crate::value::of_entry;

/// The most entries that are read, and the most bytes of their values.
const ENTRIES: usize = 100;
const BYTES: usize = 16 << 20;

#[derive(Debug, Args)]
pub(super) struct CachedValues {
    /// Also uses up to 100 entries of this cache as values. The stages of the configuration read them, and nothing is written.
    #[arg(long, value_name = "CACHE", help_heading = "Stages")]
    values_from: Option<String>,

    /// The guest of the configuration that has that cache.
    #[arg(long, value_name = "NAME", requires = "values_from", help_heading = "Stages")]
    guest: Option<String>,
}

impl CachedValues {
    pub(super) async fn read(&self, settings: &Settings) -> Result<Vec<Value>, Failure> {
        let Some(name) = &self.values_from else { return Ok(Vec::new()) };
        let stages = Stages::default();
        let cache = Owner::of(self.guest.clone()).cache(settings, name, &stages).await?.open()?;
        let (mut values, mut bytes, mut unreadable) = (Vec::new(), 0, None);
        for entry in cache.list("*", ENTRIES).await?.entries.iter().filter(|entry| entry.has_value()).take(ENTRIES) {
            match cache.peek_entry(entry).await {
                Ok(read) if bytes < BYTES => {
                    bytes += read.as_ref().map_or(0, |read| read.value.len());
                    values.extend(read.and_then(|read| of_entry(&read.value).ok()));
                }
                Ok(_) => break,
                Err(why @ (Error::Unavailable(_) | Error::Denied(_))) => return Err(why.into()),
                Err(why) => _ = unreadable.get_or_insert(why),
            }
        }
        match unreadable {
            Some(why) if values.is_empty() => return Err(why.into()),
            Some(why) => output::note(&format!("entries that cannot be read are left out. The first: {why}")),
            None if values.is_empty() => {
                return Err(Failure::usage(format!("the cache {name:?} has no entries: `cache list` shows all caches")));
            }
            None => {}
        }
        Ok(values)
    }
}
