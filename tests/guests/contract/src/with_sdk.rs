//! A program whose own world names `bellwether:sync@1.0.0`, and that also uses the SDK with its later version.

use bellwether_guest::blocking::{Cache, Rate, RateLimiter};
use bindings::bellwether::sync::cache::{self, EntryOptions};

use crate::defaults::defaults;

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "first.wit" });
}
mod defaults;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (own, of_sdk) = (cache::Cache::open("mixed", &defaults())?, Cache::open("mixed")?);
    assert_eq!(of_sdk.increment("k", 2)?, 2);
    assert_eq!(own.delete(&["k".to_owned()], &EntryOptions { content: None, extension: None })?, 1);
    assert_eq!(RateLimiter::open("mixed", Rate::per_minute(3))?.take("k", 1)?.remaining, 2);
    println!("works");
    Ok(())
}
