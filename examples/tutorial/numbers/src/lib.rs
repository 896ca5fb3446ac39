//! The plugin of `docs/tutorial.md`. `tests/docs` compares this file with the page.
#![allow(missing_docs, unreachable_pub, reason = "generated code")]
#![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

use std::{error::Error, time::Duration};

use bellwether_guest::blocking::{Cache, Kind, Lock, LockOptions};

wit_bindgen::generate!({ path: "wit", generate_all });

fn hours() -> Result<String, Box<dyn Error>> {
    // The closure stands for a slow query. One caller runs it, and the others wait for its value.
    Ok(Cache::open("info")?.get_or_insert_with("hours", || "9 to 5".to_owned())?)
}

fn take(queue: &str) -> Result<u32, Box<dyn Error>> {
    // A quorum lock counts as acquired only when a majority of Redis's replicas have it too.
    let lock = Lock::open(queue, LockOptions::default().kind(Kind::Quorum))?;
    let guard = lock.acquire_within(Duration::from_secs(2))?.ok_or("no lock within 2 s")?;
    // It writes only if the lock is still held, and the number is still the one that it has read.
    let number = Cache::open("last")?.update_under(&guard, queue, |last: Option<u32>| last.unwrap_or(0) + 1)?;
    guard.release()?;
    Ok(number)
}

struct Plugin;
export!(Plugin);

impl Guest for Plugin {
    fn hours() -> Result<String, String> {
        hours().map_err(|why| why.to_string())
    }

    fn take(queue: String) -> Result<u32, String> {
        take(&queue).map_err(|why| why.to_string())
    }
}
