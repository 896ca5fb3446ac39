//! Commands for what only version 0.2.1 of the contract has: `get-queue`, a `lookup` that returns a failure as an error,
//! `computation-failed`, which consumes its vacancy, and its own forms of errors and lock options.

use std::pin::pin;
use std::task::Poll;

use bindings::bellwether::core::cache::{Cache, Found, GetQueue, Outcome, Started, Vacancy};
use bindings::bellwether::core::lock::{Kind, Lock, Options};
use futures_util::FutureExt as _;

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "../../../wit/previous/0.2.1", world: "imports" });
}

pub(crate) async fn run(args: &[&str]) {
    match args {
        ["open", name] => println!("{:?}", Cache::open(name, None).map(drop)),
        ["options", kind, lease, renew, fair, retry] => {
            let kind = if *kind == "quorum" { Kind::Quorum } else { Kind::Simple };
            let (lease, retry) = (lease.parse().ok(), retry.parse().unwrap());
            let options = Options { kind, lease, renew: *renew == "renew", fair: *fair == "fair", retry };
            println!("{:?}", Lock::open("options", options).map(drop));
        }
        ["look", name, wait] => {
            println!("{:?}", open(name).lookup("key".to_owned(), None, wait.parse().unwrap()).await.unwrap_err());
        }
        ["failed", name, size] => failed(name, "x".repeat(size.parse().unwrap())).await,
        ["failed-often", name, count] => failed_often(name, count.parse().unwrap()).await,
        ["failed-cancelled", name] => failed_cancelled(name).await,
        other => panic!("the probe cannot do {other:?} with version 0.2.1"),
    }
}

/// Needs a store that does not answer.
pub(crate) async fn queue() {
    let cache = open("batches");
    let queue = GetQueue::open().unwrap();
    println!("empty {:?}", queue.answers().await.map(|answers| answers.len()));
    let Ok(Started::Waiting(ticket)) = queue.start(&cache, "key", None) else { panic!("the get does not wait") };
    let mut first = pin!(queue.answers());
    assert!(std::future::poll_fn(|cx| Poll::Ready(first.as_mut().poll(cx).is_pending())).await);
    println!("second {:?}", queue.answers().await.map(|answers| answers.len()));
    queue.cancel(ticket + 1);
    queue.cancel(ticket);
    println!("cancelled {:?}", first.await.map(|answers| answers.len()));
}

fn open(name: &str) -> Cache {
    Cache::open(name, None).unwrap()
}

async fn vacancy(cache: &Cache, key: &str) -> Vacancy {
    match cache.lookup(key.to_owned(), None, 60_000).await.unwrap() {
        Found::Vacant(vacancy) => vacancy,
        Found::Hit(_) | Found::Busy => panic!("there is nothing to compute"),
    }
}

/// Reports a failed computation, and then a successful one if the platform does not remember failures.
async fn failed(name: &str, why: String) {
    let cache = open(name);
    let size = why.len();
    println!("failed {:?}", Vacancy::computation_failed(vacancy(&cache, "key").await, why).await);
    match cache.lookup_or_failure("key".to_owned(), None, 60_000).await.unwrap() {
        Outcome::Failed(why) => println!("kept {} of {size}", why.len()),
        Outcome::Vacant(vacancy) => {
            println!("fill {:?}", vacancy.fill(vec![1], None).await);
            println!("failed {:?}", Vacancy::computation_failed(vacancy, String::new()).await);
            println!("get {:?}", cache.get("key".to_owned(), None).await);
        }
        Outcome::Hit(_) | Outcome::Busy => println!("something else"),
    }
}

/// Reports many failures, and keeps no vacancy.
async fn failed_often(name: &str, count: usize) {
    let cache = open(name);
    for n in 0..count {
        let failed = Vacancy::computation_failed(vacancy(&cache, &n.to_string()).await, "no luck".to_owned()).await;
        assert_eq!(failed.unwrap(), None);
    }
    println!("failed {count} times");
}

/// Cancels the call that reports a failure.
async fn failed_cancelled(name: &str) {
    let cache = open(name);
    let answered = Vacancy::computation_failed(vacancy(&cache, "key").await, "no luck".to_owned()).now_or_never().is_some();
    match cache.lookup_or_failure("key".to_owned(), None, 60_000).await.unwrap() {
        Outcome::Failed(_) => println!("noted"),
        Outcome::Vacant(_) if !answered => println!("given up"),
        Outcome::Vacant(_) | Outcome::Hit(_) | Outcome::Busy => println!("something else"),
    }
}
