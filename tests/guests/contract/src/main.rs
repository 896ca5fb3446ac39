//! A guest that uses `bellwether:sync` without an SDK. Its argument names a scenario, and it traps if a result is unexpected.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a trap is how a test guest fails")]

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "../../../wit/sync", world: "imports" });
}
mod caches;
mod defaults;
mod locks;
mod updates;

use bindings::bellwether::sync::types::{Error, ErrorKind};

fn main() {
    match std::env::args().nth(1).unwrap().as_str() {
        "lock-options" => locks::options(),
        "default-lease" => locks::default_lease(),
        "targets" => locks::targets(),
        "outage" => locks::outage(),
        "cache-options" => caches::options(),
        "hidden-meanings" => caches::hidden_meanings(),
        "results" => caches::results(),
        "many-ttls" => caches::many_ttls(),
        "herd" => caches::herd(),
        "joined" => caches::joined(),
        "lookups" => caches::lookups(),
        "revisions" => updates::revisions(),
        "operations" => updates::operations(),
        "rates" => updates::rates(),
        other => panic!("there is no scenario {other}"),
    }
    println!("works");
}

fn kind<T>(result: Result<T, Error>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind)
}
