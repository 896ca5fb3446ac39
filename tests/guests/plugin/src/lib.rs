//! A plugin with synchronous exports, which waits for locks and caches all the same.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test guest fails by trapping")]

use std::cell::{Cell, RefCell};

use bellwether::sync::cache::{self, Cache, FillOptions, Herd, LookupOptions, Outcome, Stage, Vacancy};
use bellwether::sync::lock::{Expiry, Guard as Held, Lock, Options, Target, Wait};

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({
        inline: "package test:guest; world guest { include test:plugin/rule@0.1.0; include bellwether:sync/imports@1.4.0; }",
        path: ["../../../wit/sync", "wit"],
        world: "test:guest/guest",
        generate_all,
    });
}
use bindings::{bellwether, price};

struct Plugin;

thread_local! {
    static CALLS: Cell<u32> = const { Cell::new(0) };
    static HELD: RefCell<Vec<Held>> = const { RefCell::new(Vec::new()) };
}

impl bindings::Guest for Plugin {
    fn total(articles: Vec<String>) -> Result<u32, String> {
        count();
        let totals = Cache::open("totals", &cache_options()).map_err(|why| format!("{why:?}"))?;
        match totals.lookup(&[articles.join(" ")], &lookup_options()).map_err(|why| format!("{why:?}"))?.remove(0) {
            Outcome::Hit(cbor) => Ok(decode(&cbor)),
            Outcome::Vacant(vacancy) => {
                let total = articles.iter().map(|article| price(article)).sum();
                let options = FillOptions { expire: None, tags: Vec::new(), extension: None };
                let filled = Vacancy::fill(&[(&vacancy, encode(total))], &options);
                filled.and_then(|mut results| results.remove(0)).map_err(|why| format!("{why:?}"))?;
                Ok(total)
            }
            Outcome::Busy => Err("nobody computed the total".to_owned()),
            Outcome::Failed(why) => Err(why),
        }
    }

    fn calls() -> u32 {
        count();
        CALLS.get()
    }

    fn build() -> String {
        "build 1".to_owned()
    }

    fn misbehave(how: String) {
        if let Some((first, rest)) = how.split_once("; ") {
            Self::misbehave(first.to_owned());
            return Self::misbehave(rest.to_owned());
        }
        match how.split(' ').collect::<Vec<_>>()[..] {
            ["hold", name] => HELD.with_borrow_mut(|held| held.push(acquire(name, Wait::None).unwrap())),
            ["wait", name] => drop(acquire(name, Wait::Forever)),
            ["claim", key] => {
                let totals = Cache::open("totals", &cache_options()).unwrap();
                std::mem::forget(totals.lookup(&[key.to_owned()], &lookup_options()).unwrap());
            }
            ["sleep"] => std::thread::sleep(std::time::Duration::from_mins(1)),
            ["loop"] => loop {
                std::hint::black_box(());
            },
            ["trap"] => panic!("on purpose"),
            ["exit"] => std::process::exit(1),
            _ => panic!("the plugin cannot {how:?}"),
        }
    }
}

fn count() {
    CALLS.set(CALLS.get() + 1);
}

fn acquire(name: &str, wait: Wait) -> Option<Held> {
    open_lock(name).acquire(wait).unwrap()
}

fn open_lock(name: &str) -> Lock {
    let (lease, renew, fair, quorum) = (Expiry::After(30_000), Some(true), Some(false), Some(false));
    let options = Options { lease, renew, fair, quorum, retry: Some(1_000), lock_class: None, extension: None };
    Lock::open(&Target::One(name.to_owned()), &options).unwrap()
}

fn lookup_options() -> LookupOptions<'static> {
    LookupOptions { content: None, wait: Wait::UpTo(60_000), tags: Vec::new(), unreadable: Vec::new(), extension: None }
}

fn cache_options() -> cache::Options<'static> {
    let (identity, serializer, compressor) = (Stage::Default, Stage::Default, Stage::Default);
    let (expire, herd) = (Expiry::Default, Herd::Default);
    cache::Options { version: None, expire, herd, identity, serializer, compressor, extension: None }
}

/// A number as CBOR, always with four bytes.
fn encode(number: u32) -> Vec<u8> {
    [&[0x1a][..], &number.to_be_bytes()].concat()
}

/// The canonical form of a number, which the host returns, can be shorter.
fn decode(cbor: &[u8]) -> u32 {
    let (head, rest) = cbor.split_first().unwrap();
    if *head < 24 { u32::from(*head) } else { rest.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)) }
}

bindings::export!(Plugin with_types_in bindings);
