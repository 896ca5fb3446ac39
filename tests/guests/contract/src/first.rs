//! A program that imports `bellwether:sync@1.0.0`, the first version that hosts serve.

use bindings::bellwether::sync::cache::{Cache, EntryOptions, Expiry};
use bindings::bellwether::sync::lock::{self, Lock, Target, Wait};

use crate::defaults::defaults;

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "first.wit" });
}
mod defaults;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let options = lock::Options {
        lease: Expiry::Default,
        renew: None,
        fair: None,
        quorum: None,
        retry: None,
        lock_class: None,
        extension: None,
    };
    for name in ["free", "held"] {
        println!("{name} {}", Lock::open(&Target::One(name.to_owned()), &options)?.acquire(Wait::None)?.is_some());
    }
    let deleted =
        Cache::open("pages", &defaults())?.delete(&["home".to_owned()], &EntryOptions { content: None, extension: None })?;
    println!("deleted {deleted}");
    Ok(())
}
