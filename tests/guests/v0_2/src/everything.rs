//! Calls every function that guests can import from version 0.2.0, and traps if one has an unexpected result.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a trap is how a test guest fails")]

use crate::contract::cache::{self, Cache, Found, Outcome, TimeToLive, Vacancy};
use crate::contract::lock::{Error, Kind, Lock, Options, Wait};
use crate::contract::multi_lock::MultiLock;
use crate::contract::read_write_lock::ReadWriteLock;
use crate::contract::semaphore::Semaphore;

const OPTIONS: Options = Options { kind: Kind::Simple, lease: Some(30_000), renew: true, fair: false, retry: 200 };

pub(crate) async fn try_out() {
    locks().await;
    other_locks().await;
    entries().await;
    lookups().await;
    println!("works");
}

async fn locks() {
    let lock = Lock::open("old", OPTIONS).unwrap();
    assert!(matches!(Lock::open_as("unknown", "old", None, OPTIONS), Err(Error::Invalid(_) | Error::Denied(_))));
    let guard = wait!(lock.acquire(Wait::None)).unwrap().unwrap();
    assert!(wait!(lock.is_locked()).unwrap() && wait!(guard.held()).unwrap());
    assert!(wait!(lock.acquire(Wait::UpTo(5))).unwrap().is_none());
    wait!(guard.extend(60_000)).unwrap();
    assert!(wait!(guard.remaining()).unwrap() > Some(30_000));
    wait!(guard.renew()).unwrap();
    let (fence, token) = (guard.fence(), wait!(guard.hand_over()).unwrap());
    let adopted = wait!(lock.adopt(arg!(token.as_str()))).unwrap();
    assert!(adopted.fence() > fence);
    wait!(adopted.release()).unwrap();
    wait!(adopted.lost());
}

async fn other_locks() {
    let shared = ReadWriteLock::open("shared", OPTIONS).unwrap();
    let reader = wait!(shared.read(Wait::Forever)).unwrap().unwrap();
    assert!(wait!(shared.is_locked()).unwrap() && wait!(shared.write(Wait::None)).unwrap().is_none());
    wait!(reader.release()).unwrap();

    let semaphore = Semaphore::open("permits", 2, OPTIONS).unwrap();
    let _permit = wait!(semaphore.acquire(Wait::None)).unwrap().unwrap();
    assert_eq!(wait!(semaphore.available()).unwrap(), 1);

    let both = MultiLock::open(&["a".to_owned(), "b".to_owned()], OPTIONS).unwrap();
    let guard = wait!(both.acquire(Wait::None)).unwrap().unwrap();
    assert!(guard.fence() > 0 && wait!(guard.held()).unwrap());
    wait!(guard.extend(60_000)).unwrap();
    assert!(wait!(guard.remaining()).unwrap() > Some(30_000));
    wait!(guard.renew()).unwrap();
    wait!(guard.release()).unwrap();
    wait!(guard.lost());
}

async fn entries() {
    let options = cache::Options {
        herd: Some(cache::Herd { herd_timeout: 1_000, extend_timeout: 1_000 }),
        expire: Some(60_000),
        identity: cache::Stage::Default,
        serializer: cache::Stage::Named("json".to_owned()),
        compressor: cache::Stage::None,
    };
    let cache = Cache::open("entries", Some(&options)).unwrap();
    wait!(cache.set(arg!("one"), arg!([1]), None, None)).unwrap();
    assert_eq!(wait!(cache.get(arg!("one"), None)).unwrap(), Some(vec![1]));
    assert!(matches!(wait!(cache.ttl(arg!("one"), None)), Ok(TimeToLive::Remaining(_))));
    let versioned = Cache::open("entries\u{1f}version=2", Some(&options)).unwrap();
    assert!(!wait!(versioned.exists(arg!("one"), None)).unwrap());
    assert!(wait!(cache.delete(arg!("one"), None)).unwrap());

    wait!(cache.set_many(arg!([("two".to_owned(), vec![2])]), Some(arg!([0])), None)).unwrap();
    assert_eq!(wait!(cache.get_many(arg!(["two".to_owned()]), Some(arg!([0])))).unwrap(), [Some(vec![2])]);
    assert_eq!(wait!(cache.delete_many(arg!(["two".to_owned()]), Some(arg!([0])))).unwrap(), 1);

    wait!(cache.set_tagged(arg!("three"), arg!([3]), None, None, arg!(["tag".to_owned()]))).unwrap();
    wait!(cache.set_many_tagged(arg!([("four".to_owned(), vec![4])]), None, None, arg!(["other".to_owned()]))).unwrap();
    assert!(wait!(cache.invalidate_tag(arg!("tag"))).unwrap());
    assert_eq!(wait!(cache.get(arg!("three"), None)).unwrap(), None);
    assert_eq!(wait!(cache.delete_pattern(arg!("f*"))).unwrap(), 1);
    wait!(cache.clear()).unwrap();
}

async fn lookups() {
    let cache = Cache::open("lookups", None).unwrap();
    let vacant = |outcome| match outcome {
        Ok(Outcome::Vacant(vacancy)) => vacancy,
        other => panic!("{other:?}"),
    };
    let Ok(Found::Vacant(vacancy)) = wait!(cache.lookup(arg!("one"), None, 0)) else { panic!("there is no vacancy") };
    assert!(matches!(wait!(cache.lookup_or_failure(arg!("one"), None, 0)), Ok(Outcome::Busy)));
    assert!(wait!(vacancy.fill(arg!([1]), None)).unwrap());

    // The number is the CRC-32 of the value.
    let unreadable = [String::new(), "unreadable=2768625435".to_owned()];
    let vacancy = vacant(wait!(cache.lookup_tagged(arg!("one"), None, 0, arg!(unreadable))));
    assert!(wait!(vacancy.fill_tagged(arg!([2]), None, arg!(["tag".to_owned()]))).unwrap());
    assert!(matches!(wait!(cache.lookup(arg!("one"), None, 0)), Ok(Found::Hit(value)) if value == [2]));

    let vacancy = vacant(wait!(cache.lookup_or_failure(arg!("two"), None, 0)));
    assert!(wait!(vacancy.fail(arg!("no source"), 60_000)).unwrap());
    assert!(matches!(wait!(cache.lookup_or_failure(arg!("two"), None, 0)), Ok(Outcome::Failed(why)) if why == "no source"));

    let vacancy = vacant(wait!(cache.lookup_or_failure(arg!("three"), None, 0)));
    assert_eq!(wait!(Vacancy::computation_failed(vacancy, arg!("no source"))).unwrap(), None);
}
