//! A plugin that asks its platform for values of every type.
#![cfg(target_family = "wasm")]
#![allow(missing_docs, clippy::unwrap_used, clippy::panic, reason = "a guest of tests fails by trapping")]

use std::hint::black_box;

use bellwether_guest::blocking::{Cache, Lock, LockOptions};
use futures_util::future::join_all;
use test::asking::ledger;
use test::json::echo;

wit_bindgen::generate!({ path: ["../json/wit", "wit"], world: "test:asking/asking", generate_all });

struct Asking;
export!(Asking);

impl Guest for Asking {
    fn locked(article: String) -> u32 {
        let _guard = Lock::open(&article, LockOptions::default()).unwrap().acquire().unwrap();
        stock(&article)
    }

    fn cached(article: String) -> u32 {
        Cache::open("stock").unwrap().with_tags([&article]).get_or_insert_with(&article, || stock(&article)).unwrap()
    }

    fn relay(value: All) -> All {
        echo::value(&value)
    }

    fn post(entry: Entry, times: u8) -> Vec<Entry> {
        ledger::book(&entry, times)
    }

    fn send_bytes(count: u32) -> u32 {
        echo::bytes(&vec![0; count as usize]).len().try_into().unwrap()
    }

    async fn sum(count: u32) -> u32 {
        join_all((0..count).map(later)).await.into_iter().sum()
    }

    fn misbehave(how: String) {
        let _guard = Lock::open("held", LockOptions::default()).unwrap().acquire().unwrap();
        loop {
            match how.as_str() {
                "loop" => black_box(()),
                "ask" => _ = stock("tea"),
                "grow" => std::mem::forget(black_box(vec![1_u8; 1 << 20])),
                "recurse" => _ = recurse(0),
                "exit" => std::process::exit(7),
                _ => panic!("on request"),
            }
        }
    }
}

#[allow(unconditional_recursion, reason = "it is meant to overflow the stack")]
fn recurse(depth: u32) -> u32 {
    black_box(recurse(depth + 1))
}
