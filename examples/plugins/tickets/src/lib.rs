//! The plugin of the README. `tests/docs` compares this file with the page, and runs it.
#![allow(missing_docs, unreachable_pub, reason = "generated code")]
#![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

use bellwether_guest::blocking::{Cache, Lock, LockOptions, Result};

wit_bindgen::generate!({
    inline: "package my:shop; world shop { export sell: func(show: string) -> result<u32, string>; }",
});

/// Sells a ticket and returns its price, which rises with each sale.
fn sell(show: &str) -> Result<u32> {
    // If the value is missing, one caller on all machines computes it. The others wait for it.
    let base: u32 = Cache::open("prices")?.get_or_insert_with(show, || 40)?;

    // One caller at a time. The host renews the lease, and releases the lock if the plugin traps.
    let guard = Lock::open(show, LockOptions::default())?.acquire()?;
    // Unlike a get and a set, an update loses no sale, even if its write arrives after the lease.
    let sold = Cache::open("sales")?.update_under(&guard, show, |sold: Option<u32>| sold.unwrap_or(0) + 1)?;
    guard.release()?;
    Ok(base + sold - 1)
}

struct Tickets;
export!(Tickets);

impl Guest for Tickets {
    fn sell(show: String) -> Result<u32, String> {
        sell(&show).map_err(|why| why.to_string())
    }
}
