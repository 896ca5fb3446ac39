//! Commands for read-write locks, semaphores and multi-locks.

use futures_util::future::join_all;

use crate::bindings::bellwether::core::lock::{Lock, Options, Semaphore, Target, Wait};
use crate::bindings::bellwether::core::types::ErrorKind;
use crate::contract::{Error, lock_options};

pub(crate) async fn run(args: &[&str]) {
    match args {
        ["open", name] => {
            println!("{:?}", reading(name).map(|_| ()));
            println!("{:?}", writing(name).map(|_| ()));
            println!("{:?}", permit(name, 1).map(|_| ()));
            println!("{:?}", many(&["granted", name]).map(|_| ()));
        }
        ["wrong"] => wrong(),
        ["open-many", count] => open_many(count.parse().unwrap()),
        ["read-write", name] => read_write(name).await,
        ["semaphore", name] => semaphore(name).await,
        ["multi", names @ ..] => multi(names).await,
        ["hold-and-trap", name] => hold_and_trap(name).await,
        other => panic!("the probe cannot do {other:?} with locks of other types"),
    }
}

fn reading(name: &str) -> Result<Lock, Error> {
    Lock::open(&Target::Read(name.to_owned()), &lock_options())
}

fn writing(name: &str) -> Result<Lock, Error> {
    Lock::open(&Target::Write(name.to_owned()), &lock_options())
}

fn permit(name: &str, permits: u32) -> Result<Lock, Error> {
    Lock::open(&Target::Permit(Semaphore { name: name.to_owned(), permits }), &lock_options())
}

fn many(names: &[&str]) -> Result<Lock, Error> {
    Lock::open(&Target::All(names.iter().map(|&name| name.to_owned()).collect()), &lock_options())
}

fn wrong() {
    println!("{:?}", permit("a", 0).map(|_| ()));
    println!("{:?}", many(&[]).map(|_| ()));
    println!("{:?}", many(&["a", ""]).map(|_| ()));
    println!("{:?}", Lock::open(&Target::Read("a".to_owned()), &Options { retry: Some(0), ..lock_options() }).map(|_| ()));
}

/// Opens locks of each type until one is rejected.
fn open_many(count: usize) {
    let opened = |mut open: Box<dyn FnMut(usize) -> Result<(), Error>>| {
        let refused = (0..count).find_map(|n| open(n).err().map(|why| (n, why)));
        println!("{refused:?}");
    };
    let (mut locks, mut semaphores, mut many_locks) = (Vec::new(), Vec::new(), Vec::new());
    opened(Box::new(move |n| reading(&format!("rw-{n}")).map(|lock| locks.push(lock))));
    opened(Box::new(move |n| permit(&format!("s-{n}"), 9).map(|lock| semaphores.push(lock))));
    opened(Box::new(move |n| many(&[&format!("a-{n}"), &format!("b-{n}")]).map(|lock| many_locks.push(lock))));
}

async fn read_write(name: &str) {
    let (lock, exclusive) = (reading(name).unwrap(), writing(name).unwrap());
    let write = async || exclusive.acquire(Wait::None).await.map(|guard| guard.is_some());
    let (one, other) = (lock.acquire(Wait::None).await.unwrap().unwrap(), lock.acquire(Wait::None).await.unwrap().unwrap());
    println!("readers differ {}", one.fence() < other.fence());
    println!("write {:?}", write().await);
    println!("hand over {}", matches!(one.hand_over().await, Err(Error { kind: ErrorKind::Invalid, .. })));
    println!("release {:?} {:?}", one.release().await, other.release().await);
    println!("locked {:?}", lock.is_locked().await);
    let writer = exclusive.acquire(Wait::UpTo(60_000)).await.unwrap().unwrap();
    println!("read {:?}", lock.acquire(Wait::UpTo(5)).await.map(|guard| guard.is_some()));
    println!("locked {:?}", lock.is_locked().await);
    println!("renew {:?}", writer.renew().await);
    drop(writer);
    println!("read after {:?}", lock.acquire(Wait::UpTo(60_000)).await.map(|guard| guard.is_some()));
}

async fn semaphore(name: &str) {
    let semaphore = permit(name, 3).unwrap();
    let permits: Vec<_> = join_all((0..3).map(|_| semaphore.acquire(Wait::Forever))).await;
    println!("available {:?}", semaphore.available().await);
    // A waiter would withdraw its place in the background, and until then a released permit may be granted to it.
    println!("a fourth {:?}", semaphore.acquire(Wait::None).await.map(|guard| guard.is_some()));
    for permit in &permits[..2] {
        println!("release {:?}", permit.as_ref().unwrap().as_ref().unwrap().release().await);
    }
    println!("available {:?}", semaphore.available().await);
    drop(permits);
    println!("all {:?}", join_all((0..3).map(|_| semaphore.acquire(Wait::UpTo(60_000)))).await.iter().all(Result::is_ok));
}

async fn multi(names: &[&str]) {
    let lock = many(names).unwrap();
    let Some(guard) = lock.acquire(Wait::None).await.unwrap() else { return println!("busy") };
    println!("again {:?}", lock.acquire(Wait::UpTo(5)).await.map(|guard| guard.is_some()));
    println!("held {:?}", guard.held().await);
    println!("extend {:?}", guard.extend(60_000).await);
    println!("over a lease {:?}", guard.remaining().await.map(|left| left > Some(30_000)));
    println!("renew {:?}", guard.renew().await);
    let fence = guard.fence();
    println!("release {:?}", guard.release().await);
    guard.lost().await.unwrap();
    println!("release {:?}", guard.release().await);
    let next = lock.acquire(Wait::Forever).await.unwrap().unwrap();
    println!("fence rises {}", next.fence() > fence);
}

async fn hold_and_trap(name: &str) {
    let _reader = reading(name).unwrap().acquire(Wait::None).await.unwrap().unwrap();
    let _permit = permit("pool", 1).unwrap().acquire(Wait::None).await.unwrap().unwrap();
    let _both = many(&["one", "other"]).unwrap().acquire(Wait::None).await.unwrap().unwrap();
    panic!("trapped while holding locks of all types");
}
