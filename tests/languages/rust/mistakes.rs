//! A plugin that makes the mistake that its argument names. `test_mistakes.py` finds each line by its comment.

use std::hint::black_box;

use bellwether_guest::blocking::{Cache, Lock, LockOptions, Result};

wit_bindgen::generate!({ path: "wit" });

fn make(mistake: &str) -> Result<String> {
    let mut hoard = Vec::new();
    match mistake {
        "exception" => panic!("no total"), // here: exception
        "loop" => spin(),
        "own-lock" => {
            let lock = Lock::open("stock", LockOptions::default())?;
            let _guards = (lock.acquire()?, lock.acquire()?); // here: own-lock
        }
        "cache-grant" => drop(Cache::open("secrets")?.increment("key", 1)?), // here: cache-grant
        "lock-grant" => drop(Lock::open("secrets", LockOptions::default())?.acquire()?), // here: lock-grant
        "memory" => loop {
            hoard.push(black_box(vec![0_u8; 1 << 20])); // here: memory
        },
        _ => {}
    }
    Ok("fine".to_owned())
}

fn spin() {
    while black_box(true) {} // here: loop
}

struct Plugin;
export!(Plugin);

#[rustfmt::skip]
impl Guest for Plugin { // here: export
    fn greet(name: String) -> Result<String, String> {
        make(&name).map_err(|why| why.to_string())
    }

    fn count(name: String) -> u32 {
        make(&name).is_ok().into()
    }
}
