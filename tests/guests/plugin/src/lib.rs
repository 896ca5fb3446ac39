//! A plugin with synchronous exports, which waits for locks and caches all the same.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test guest fails by trapping")]

use std::cell::{Cell, RefCell};

use bellwether::sync::cache::{Cache, Outcome};
use bellwether::sync::lock::{Guard as Held, Kind, Lock, Options, Wait};

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({
        inline: "package test:guest; world guest { include test:plugin/rule@0.1.0; include bellwether:sync/imports@0.2.1; }",
        path: ["../../../wit/previous/0.2.1/sync", "wit"],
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
        let totals = Cache::open("totals", None).map_err(|why| format!("{why:?}"))?;
        match totals.lookup_or_failure(&articles.join(" "), None, 60_000).map_err(|why| format!("{why:?}"))? {
            Outcome::Hit(cbor) => Ok(decode(&cbor)),
            Outcome::Vacant(vacancy) => {
                let total = articles.iter().map(|article| price(article)).sum();
                vacancy.fill(&encode(total), None).map_err(|why| format!("{why:?}"))?;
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
        match how.split(' ').collect::<Vec<_>>()[..] {
            ["hold", name] => HELD.with_borrow_mut(|held| held.push(acquire(name, Wait::None).unwrap())),
            ["wait", name] => drop(acquire(name, Wait::Forever)),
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
    let options = Options { kind: Kind::Simple, lease: Some(30_000), renew: true, fair: false, retry: 1_000 };
    Lock::open(name, options).unwrap().acquire(wait).unwrap()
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
