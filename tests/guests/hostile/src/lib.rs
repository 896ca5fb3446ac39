//! A guest with one command for each way to misbehave, and one for a neighbour that behaves. The tests of containment run it
//! (`tests/tests/components/hostile`).

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a trap shows what went wrong in a test guest"
)]

mod computing;
#[path = "../../probe/src/contract.rs"]
mod contract;
mod ends;
mod floods;
mod json;
mod names;
mod neighbour;
mod updates;

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({
        path: "../../../wit",
        world: "guest",
        with: { "bellwether:core/types@1.4.0/error": crate::contract::Error },
    });
    // Linkers for native targets reject the names of these exports.
    #[cfg(target_family = "wasm")]
    export!(Hostile with_types_in self);
    #[cfg(target_family = "wasm")]
    use super::Hostile;
}

use std::time::SystemTime;

use crate::contract::Error;
use bindings::bellwether::core::cache::Cache;
use bindings::bellwether::core::lock::{Guard, Lock, Wait};

struct Hostile;

impl bindings::exports::wasi::cli::run::Guest for Hostile {
    async fn run() -> Result<(), ()> {
        let started = SystemTime::now();
        let args: Vec<String> = std::env::args().skip(1).collect();
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        match args.as_slice() {
            ["loop"] => computing::endless(),
            ["loop-and-call"] => computing::calling().await,
            ["loop-and-print"] => computing::printing(),
            ["recurse"] => println!("{}", computing::recurse(0)),
            ["grow"] => computing::grow(),
            ["grow-on"] => computing::grow_on(),
            ["open", count] => floods::open(count.parse().unwrap()),
            ["call", count] => floods::call(count.parse().unwrap()).await,
            ["repeat-one-argument"] => floods::repeat_one_argument().await,
            ["leak-revisions", count] => updates::leak(count.parse().unwrap()).await,
            ["queue-and-trap", count] => updates::queue_and_trap(count.parse().unwrap()).await,
            ["flood-updates"] => updates::flood().await,
            ["commit-often", count] => updates::commit_often(count.parse().unwrap()).await,
            ["commit-without-guard"] => updates::commit_without_guard().await,
            ["huge-updates"] => updates::huge_values().await,
            ["json"] => json::run().await,
            ["extreme-counters"] => updates::extreme_counters().await,
            ["extreme-rates"] => updates::extreme_rates().await,
            ["names"] => names::run().await,
            ["wait"] => ends::wait().await,
            ["panic"] => panic!("on request"),
            ["trap"] => ends::trap(),
            ["trap-in-a-call"] => ends::in_a_call(ends::trap).await,
            ["exit-in-a-call"] => ends::in_a_call(|| std::process::exit(7)).await,
            ["hold", count, then] => ends::hold(count.parse().unwrap(), then).await,
            ["hold-and-print", stream] => ends::hold_and_print(stream).await,
            ["all-limits"] => floods::reach_all_limits().await,
            ["start"] => println!("{}", started.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_nanos()),
            ["fail", words @ ..] => {
                for word in words {
                    eprintln!("{word}");
                }
                return Cache::named("").map(drop).map_err(drop);
            }
            ["hit", count, pause] => neighbour::hit(count.parse().unwrap(), pause.parse().unwrap()).await,
            other => panic!("there is no command {other:?}"),
        }
        Ok(())
    }
}

fn open_cache(name: &str) -> Cache {
    Cache::named(name).unwrap()
}

fn open_lock(name: &str) -> Result<Lock, Error> {
    Lock::named(name)
}

async fn acquire(name: &str) -> Guard {
    open_lock(name).unwrap().acquire(Wait::None).await.unwrap().expect("the lock is free")
}
