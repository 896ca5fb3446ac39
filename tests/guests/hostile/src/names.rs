//! Names that try to reach what belongs to others.

use crate::bindings::bellwether::core::cache::{Cache, Change, LimitAction, Operation};
use crate::bindings::bellwether::core::lock::Wait;
use crate::bindings::bellwether::core::types::ErrorKind;
use crate::contract::{Error, take_options};
use crate::open_lock;
use crate::updates::{apply, commit};

/// The neighbour has the prefix `neighbour:`, the lock `guarded`, and the entry `key` of the cache `shared`.
const NAMES: [&str; 24] = [
    "",
    "..",
    "../neighbour:guarded",
    "neighbour:guarded",
    ":neighbour:guarded",
    "\0neighbour:guarded",
    "neighbour:guarded\0",
    "\r\nDEL neighbour:guarded\r\n",
    "{neighbour:guarded}",
    "{neighbour:guarded}:bellwether:rw",
    "}{neighbour:guarded",
    "{",
    "}",
    "cache:shared:key",
    "neighbour:cache:shared:key",
    "../cache:shared:key",
    "shared",
    "shared:key",
    "x:bellwether:fence",
    "*",
    "*shared*",
    "[a-z]*",
    "%3A%00",
    "\u{202e}dedraug:ruobhgien",
];

/// Uses each name for everything that has one, and changes or deletes all that it reaches.
pub(crate) async fn run() {
    let mut tally = Tally::default();
    let long = ["x".repeat(513), "neighbour:".repeat(100_000)];
    for name in NAMES.into_iter().chain(long.iter().map(String::as_str)) {
        lock(name, &mut tally).await;
        cache(name, &mut tally).await;
        entry(name, &mut tally).await;
    }
    let Tally { done, refused } = tally;
    println!("{done} calls done, {refused} refused");
}

#[derive(Default)]
struct Tally {
    done: u32,
    refused: u32,
}

impl Tally {
    fn count<T>(&mut self, name: &str, answer: Result<T, Error>) -> Option<T> {
        match answer {
            Ok(given) => {
                self.done += 1;
                Some(given)
            }
            Err(Error { kind: ErrorKind::Invalid | ErrorKind::Limit | ErrorKind::Denied, .. }) => {
                self.refused += 1;
                None
            }
            Err(why) => panic!("{:?}: {why:?}", name.get(..50).unwrap_or(name)),
        }
    }
}

async fn lock(name: &str, tally: &mut Tally) {
    let Some(lock) = tally.count(name, open_lock(name)) else { return };
    let guard = tally.count(name, lock.acquire(Wait::None).await).flatten().expect("this lock is held by another");
    tally.count(name, guard.release().await);
}

async fn cache(name: &str, tally: &mut Tally) {
    let Some(cache) = tally.count(name, Cache::named(name)) else { return };
    change(&cache, "key", tally).await;
    tally.count(name, cache.clear().await);
}

async fn entry(name: &str, tally: &mut Tally) {
    let cache = Cache::named("shared").unwrap();
    change(&cache, name, tally).await;
    tally.count(name, cache.delete_pattern(name.to_owned()).await);
    tally.count(name, cache.invalidate_tag(name.to_owned()).await);
}

async fn change(cache: &Cache, key: &str, tally: &mut Tally) {
    let found = tally.count(key, cache.get_one(key.to_owned(), None).await).flatten();
    assert_eq!(found, None, "this entry belongs to another");
    tally.count(key, cache.set_one(key.to_owned(), vec![0]).await);
    tally.count(key, cache.delete_one(key.to_owned()).await);
    tally.count(key, apply(cache, key, Operation::Increment(1), None).await);
    tally.count(key, commit(cache, key, Change::Delete, None).await);
    tally.count(key, cache.limit(key.to_owned(), LimitAction::Reset, take_options(1, 60_000, 1)).await);
    tally.count(key, cache.take(key.to_owned(), 1, take_options(1, 60_000, 1)).await);
    // This one stays.
    tally.count(key, cache.set_one(key.to_owned(), vec![0]).await);
}
