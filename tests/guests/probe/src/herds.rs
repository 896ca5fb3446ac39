//! Commands for claims to compute an entry.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;

use crate::bindings::bellwether::core::cache::{Cache, Expiry, Herd, HerdTimeouts, Options, Outcome, Vacancy};
use crate::contract::{Error, cache_options, set_options};
use crate::misbehave;

pub(crate) async fn run(args: &[&str]) {
    match args {
        ["once", name, count] => compute_once(name, count.parse().unwrap()).await,
        ["hold-and", end, name] => {
            let _kept = vacancy(&open(name), "key").await;
            misbehave::run(&[end]).await;
        }
        ["drop", name] => drop(vacancy(&open(name), "key").await),
        ["look", name, wait] => println!("{}", look(name, wait.parse().unwrap()).await),
        ["fail", name] => {
            let kept = vacancy(&open(name), "key").await;
            println!("fail {:?}", kept.fail("no luck".to_owned(), Some(3_600_000)).await.map(|failure| failure.recorded));
            println!("fail {:?}", kept.fail("again".to_owned(), Some(3_600_000)).await.map(|failure| failure.recorded));
            match open(name).lookup_one("key".to_owned(), 0).await {
                Ok(Outcome::Failed(why)) => println!("failed {why}"),
                other => println!("{:?}", other.map(|_| "something else")),
            }
        }
        ["failed", name, size] => failed(name, "x".repeat(size.parse().unwrap())).await,
        ["failed-often", name, count] => failed_often(name, count.parse().unwrap()).await,
        ["failed-cancelled", name] => failed_cancelled(name).await,
        ["void", name] => void(name).await,
        ["stale", name] => stale(name).await,
        ["leave", name] => leave(name).await,
        ["options", herd, extend] => options(herd.parse().unwrap(), extend.parse().unwrap()),
        ["many", name, count] => many(name, count.parse().unwrap()).await,
        other => panic!("the probe cannot do {other:?} with herds"),
    }
}

fn open(name: &str) -> Cache {
    Cache::named(name).unwrap()
}

async fn vacancy(cache: &Cache, key: &str) -> Vacancy {
    match cache.lookup_one(key.to_owned(), 60_000).await.unwrap() {
        Outcome::Vacant(vacancy) => vacancy,
        Outcome::Hit(_) | Outcome::Busy | Outcome::Failed(_) => panic!("there is nothing to compute"),
    }
}

async fn look(name: &str, wait: u64) -> String {
    match open(name).lookup_one("key".to_owned(), wait).await {
        Ok(Outcome::Hit(value)) => format!("hit {value:?}"),
        Ok(Outcome::Vacant(vacancy)) => format!("fill {:?}", vacancy.fill_one(vec![1], None).await),
        Ok(Outcome::Busy) => "busy".to_owned(),
        Ok(Outcome::Failed(why)) => format!("failed {why}"),
        Err(why) => format!("{why:?}"),
    }
}

/// Reads the entry with several callers at once. One of them gets the claim, checks that others have to wait, and fills the
/// entry.
async fn compute_once(name: &str, count: usize) {
    let cache = open(name);
    let one = async || match cache.lookup_one("key".to_owned(), 60_000).await.unwrap() {
        Outcome::Hit(value) => (0, value),
        Outcome::Vacant(vacancy) => {
            assert!(matches!(cache.lookup_one("key".to_owned(), 20).await, Ok(Outcome::Busy)));
            assert!(vacancy.fill_one(vec![7], None).await.unwrap());
            (1, vec![7])
        }
        Outcome::Busy | Outcome::Failed(_) => panic!("no computation should take a minute"),
    };
    let answers = join_all((0..count).map(|_| one())).await;
    let right = answers.iter().filter(|(_, value)| *value == [7]).count();
    println!("{} computed, {right} have it", answers.iter().map(|(computed, _)| computed).sum::<usize>());
}

async fn fail_and_drop(vacancy: Vacancy, why: String) -> Result<Option<Vec<u8>>, Error> {
    Ok(vacancy.fail(why, None).await?.value)
}

/// Reports a failed computation, and then a successful one if the platform does not remember failures.
async fn failed(name: &str, why: String) {
    let cache = open(name);
    let size = why.len();
    println!("failed {:?}", fail_and_drop(vacancy(&cache, "key").await, why).await);
    match cache.lookup_one("key".to_owned(), 60_000).await.unwrap() {
        Outcome::Failed(why) => println!("kept {} of {size}", why.len()),
        Outcome::Vacant(vacancy) => {
            println!("fill {:?}", vacancy.fill_one(vec![1], None).await);
            println!("failed {:?}", fail_and_drop(vacancy, String::new()).await);
            println!("get {:?}", cache.get_one("key".to_owned(), None).await);
        }
        Outcome::Hit(_) | Outcome::Busy => println!("something else"),
    }
}

/// Reports many failures, and keeps no vacancy.
async fn failed_often(name: &str, count: usize) {
    let cache = open(name);
    for n in 0..count {
        let failed = fail_and_drop(vacancy(&cache, &n.to_string()).await, "no luck".to_owned()).await;
        assert_eq!(failed.unwrap(), None);
    }
    println!("failed {count} times");
}

/// Cancels the call that reports a failure.
async fn failed_cancelled(name: &str) {
    let cache = open(name);
    let answered = fail_and_drop(vacancy(&cache, "key").await, "no luck".to_owned()).now_or_never().is_some();
    match cache.lookup_one("key".to_owned(), 60_000).await.unwrap() {
        Outcome::Failed(_) => println!("noted"),
        Outcome::Vacant(_) if !answered => println!("given up"),
        Outcome::Vacant(_) | Outcome::Hit(_) | Outcome::Busy => println!("something else"),
    }
}

async fn void(name: &str) {
    let cache = open(name);
    let first = vacancy(&cache, "key").await;
    println!("delete {:?}", cache.delete_one("key".to_owned()).await);
    let second = vacancy(&cache, "key").await;
    println!("fill {:?}", first.fill_one(vec![1], None).await);
    println!("get {:?}", cache.get_one("key".to_owned(), None).await);
    println!("exists {:?}", cache.exists("key".to_owned(), None).await);
    println!("fill {:?}", second.fill_one(vec![0xff], None).await.is_err());
    println!("fill {:?}", second.fill_one(vec![2], Some(3_600_000)).await);
    println!("fill {:?}", second.fill_one(vec![3], None).await);
    println!("get {:?}", cache.get_one("key".to_owned(), None).await);
}

fn herded(herd_timeout: u64, extend_timeout: u64) -> Options<'static> {
    let herd = Herd::On(HerdTimeouts { herd_timeout, extend_timeout });
    Options { herd, expire: Expiry::After(30), ..cache_options() }
}

/// Reads stale entries, computes until a call has returned a vacancy, and never takes that result.
async fn leave(name: &str) {
    let cache = Cache::open(name, &herded(3_600_000, 3_600_000)).unwrap();
    // Sometimes the result is there before the call has returned.
    for key in 0.. {
        cache.set_one(key.to_string(), vec![1]).await.unwrap();
        misbehave::compute_for(Duration::from_millis(40));
        let mut reading = Box::pin(cache.get_one(key.to_string(), None));
        if (&mut reading).now_or_never().is_none() {
            misbehave::compute_for(Duration::from_millis(300));
            drop(reading);
            println!("{key}");
            return;
        }
    }
}

/// After the expiry, the first reader gets nothing, and the others get the stale value.
async fn stale(name: &str) {
    let cache = Cache::open(name, &herded(60_000, 60_000)).unwrap();
    let get = async || cache.get_one("key".to_owned(), None).await.unwrap();
    let mut hits = 0;
    // On a busy machine, the value can expire before its first read.
    for _ in 0..100 {
        cache.set_one("key".to_owned(), vec![1]).await.unwrap();
        while get().await.is_some() {
            hits += 1;
        }
        if hits > 0 {
            break;
        }
    }
    println!("{}, then none", if hits > 0 { "the value" } else { "nothing" });
    println!("others {:?}", get().await);
    println!("many {:?}", cache.get_many(vec!["key".to_owned(), "none".to_owned()], None).await);
    println!("set {:?}", cache.set_many(vec![("key".to_owned(), vec![2])], set_options(Some(60_000), Vec::new())).await);
    println!("get {:?}", get().await);
}

fn options(herd: u64, extend: u64) {
    println!("{:?}", Cache::open("herd", &herded(herd, extend)).map(|_| ()));
}

/// Claims many entries, and keeps the vacancies.
async fn many(name: &str, count: usize) {
    let cache = open(name);
    let mut kept = Vec::new();
    for n in 0..count {
        match cache.lookup_one(format!("key-{n}"), 0).await {
            Ok(Outcome::Vacant(vacancy)) => kept.push(vacancy),
            Ok(Outcome::Hit(_) | Outcome::Busy | Outcome::Failed(_)) => panic!("the entry should be missing"),
            Err(why) => return println!("{n} taken, then {why:?}"),
        }
    }
    println!("{} taken", kept.len());
}
