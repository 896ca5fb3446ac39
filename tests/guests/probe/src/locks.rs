//! Commands for locks.

use futures_util::future::join_all;

use crate::bindings::bellwether::core::lock::{Expiry, Guard, Lock, Options, Target, Wait};
use crate::contract::{Error, lock_options};

/// Enough for a hand-off on a busy machine, and too short for the lease to end instead.
const HAND_OFF: Wait = Wait::UpTo(5_000);

pub(crate) async fn run(args: &[&str]) {
    match args {
        ["open", name] => println!("{:?}", open(name).map(|_| ())),
        ["options", kind, lease, renew, fair, retry] => options(kind, lease, renew, fair, retry),
        ["life", name] => life(name).await,
        ["try", name] => println!("{:?}", open(name).unwrap().acquire(Wait::None).await.map(|guard| guard.is_some())),
        ["wait", name, time] => wait(name, time).await,
        ["locked", name] => println!("{:?}", open(name).unwrap().is_locked().await),
        ["hold-and", how, name] => hold_and(how, name).await,
        ["hand-over", name] => hand_over(name).await,
        ["hand-out", name] => println!("{}", acquire(name).await.hand_over().await.unwrap()),
        ["adopt", name, token] => adopt(name, token).await,
        ["queue", name, count] => queue(name, count.parse().unwrap()).await,
        ["lost", name] => lost(name, false).await,
        ["broken", name] => lost(name, true).await,
        ["cancel", name] => cancel(name).await,
        other => panic!("the probe cannot do {other:?} with locks"),
    }
}

pub(crate) fn open(name: &str) -> Result<Lock, Error> {
    Lock::named(name)
}

pub(crate) async fn acquire(name: &str) -> Guard {
    open(name).unwrap().acquire(Wait::Forever).await.unwrap().unwrap()
}

fn options(kind: &str, lease: &str, renew: &str, fair: &str, retry: &str) {
    let options = Options {
        lease: lease.parse().map_or(Expiry::Never, Expiry::After),
        renew: Some(renew == "renew"),
        fair: Some(fair == "fair"),
        quorum: Some(kind == "quorum"),
        retry: Some(retry.parse().unwrap()),
        ..lock_options()
    };
    println!("{:?}", Lock::open(&Target::One("options".to_owned()), &options).map(|_| ()));
}

/// Calls every method of a guard.
async fn life(name: &str) {
    let lock = open(name).unwrap();
    println!("locked {:?}", lock.is_locked().await);
    let guard = lock.acquire(Wait::None).await.unwrap().unwrap();
    let fence = guard.fence();
    println!("locked {:?}", lock.is_locked().await);
    println!("again {:?}", lock.acquire(Wait::None).await.map(|guard| guard.is_some()));
    println!("held {:?}", guard.held().await);
    println!("extend {:?}", guard.extend(60_000).await);
    println!("over a lease {:?}", guard.remaining().await.map(|left| left > Some(30_000)));
    println!("renew {:?}", guard.renew().await);
    println!("a lease {:?}", guard.remaining().await.map(|left| left <= Some(30_000)));
    println!("release {:?}", guard.release().await);
    guard.lost().await.unwrap();
    println!("release {:?}", guard.release().await);
    println!("held {:?}", guard.held().await);
    let next = lock.acquire(Wait::None).await.unwrap().expect("a released lock is free at once");
    println!("fence rises {}", next.fence() > fence);
    // This comes after the release, because the store may still hand the lock to a wait that has just ended.
    assert!(lock.acquire(Wait::UpTo(5)).await.unwrap().is_none(), "the lock was granted twice");
    drop(next);
    // A dropped guard is released in the background, which notifies the waiter.
    println!("after drop {:?}", lock.acquire(HAND_OFF).await.map(|guard| guard.is_some()));
}

async fn wait(name: &str, time: &str) {
    let wait = if time == "forever" { Wait::Forever } else { Wait::UpTo(time.parse().unwrap()) };
    println!("{:?}", open(name).unwrap().acquire(wait).await.map(|guard| guard.is_some()));
}

async fn hold_and(how: &str, name: &str) {
    let guard = acquire(name).await;
    println!("held");
    match how {
        "return" => std::mem::forget(guard),
        "exit" => std::process::exit(7),
        "trap" => panic!("trapped while holding a lock"),
        "hang" => open(name).unwrap().acquire(Wait::Forever).await.map(|_| ()).unwrap(),
        "loop" => crate::misbehave::run(&["loop"]).await,
        other => panic!("unknown action {other} for a held lock"),
    }
}

async fn hand_over(name: &str) {
    let lock = open(name).unwrap();
    let guard = lock.acquire(Wait::None).await.unwrap().unwrap();
    let fence = guard.fence();
    let token = guard.hand_over().await.unwrap();
    println!("held by the old guard {:?}", guard.held().await);
    drop(guard);
    let adopted = lock.adopt(token).await.unwrap();
    println!("fence rises {}", adopted.fence() > fence);
    println!("release {:?}", adopted.release().await);
}

async fn adopt(name: &str, token: &str) {
    match open(name).unwrap().adopt(token.to_owned()).await {
        Ok(guard) => println!("adopted, released {:?}", guard.release().await),
        Err(why) => println!("{why:?}"),
    }
}

/// Lets many tasks of one guest take turns.
async fn queue(name: &str, count: usize) {
    let turns = (0..count).map(async |_| {
        let guard = acquire(name).await;
        let fence = guard.fence();
        guard.release().await.unwrap();
        fence
    });
    let mut fences = join_all(turns).await;
    fences.sort_unstable();
    fences.dedup();
    println!("{} different fences", fences.len());
}

/// Holds a lock, and prints when the guard reports its loss: at the end of the lease, or when another client breaks the lock.
async fn lost(name: &str, renew: bool) {
    let options = Options { lease: Expiry::After(300), renew: Some(renew), retry: Some(100), ..lock_options() };
    let guard = Lock::open(&Target::One(name.to_owned()), &options).unwrap().acquire(Wait::None).await.unwrap().unwrap();
    println!("held");
    guard.lost().await.unwrap();
    println!("lost, release {:?}", guard.release().await);
}

/// Cancels an acquire that waits, and another one that may just have been granted the lock.
async fn cancel(name: &str) {
    use futures_util::future::{Either, select};
    let lock = open(name).unwrap();
    let guard = lock.acquire(Wait::None).await.unwrap().unwrap();
    let waiting = Box::pin(lock.acquire(Wait::Forever));
    let up = Box::pin(lock.acquire(Wait::UpTo(20)));
    match select(waiting, up).await {
        Either::Left(_) => println!("granted twice"),
        Either::Right((up, waiting)) => {
            println!("time is up {:?}", up.map(|guard| guard.is_none()));
            drop(waiting);
        }
    }
    drop(guard);
    println!("free for others {:?}", lock.acquire(HAND_OFF).await.map(|guard| guard.is_some()));
}
