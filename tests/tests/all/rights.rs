//! The ACL rule in docs/operating.md is sufficient for all features of locks and caches.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{Cache, CacheSettings, Caches, Found, Herd};
use bellwether::error::Error;
use bellwether::lock::{LockHandle, Locks, Quorum};
use bellwether::names::Prefix;
use bellwether::store::{Counter, IncrementRequest, Replacement, Store, StoreBuilder, SwapRequest};
use bellwether_tests::commands::Counting;
use bellwether_tests::{Cluster, Server};

use crate::fixtures::wait_for_copy_of_a;

const DOCUMENT: &str = include_str!("../../../docs/operating.md");
const SECOND: Duration = Duration::from_secs(1);

/// Permissions for commands that servers before 7.0 do not have.
const SHARDED: [&str; 3] = ["+spublish", "+ssubscribe", "+sunsubscribe"];

/// Returns the ACL rule for this server, with a password.
fn rule(server: &Server) -> Vec<String> {
    let has_sharded = server.version().unwrap() >= (7, 0);
    let (_, rest) = DOCUMENT.split_once("ACL SETUSER").unwrap();
    let (rule, _) = rest.split_once("```").unwrap();
    let words = rule.split_whitespace().filter(|word| has_sharded || !SHARDED.contains(word));
    // Before 7.0, `-@dangerous` takes away all of `CLIENT`.
    let words = words.chain((!has_sharded).then_some("+client|setinfo"));
    ["ACL", "SETUSER"].into_iter().chain(words).map(|word| word.replace("PASSWORD", "secret")).collect()
}

fn allow(server: &Server) {
    let rule = rule(server);
    server.command::<()>(&rule.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
}

/// Fails if the server has refused anything to the user.
fn assert_no_refusal(server: &Server) {
    assert_eq!(server.command::<redis::Value>(&["ACL", "LOG"]).unwrap(), redis::Value::Array(Vec::new()));
}

async fn store(url: &str) -> Arc<dyn Store> {
    let url = url.replace("://", "://bellwether:secret@");
    StoreBuilder::new(&url).open().await.unwrap()
}

fn prefix() -> Prefix {
    Prefix::new("shop:").unwrap()
}

async fn take_turns(lock: &LockHandle, other: &LockHandle) {
    let guard = lock.try_acquire().await.unwrap().unwrap();
    guard.extend(SECOND).await.unwrap();
    guard.renew().await.unwrap();
    assert!(guard.held().await.unwrap());
    let (waited, released) = tokio::join!(other.acquire_within(10 * SECOND), guard.release());
    released.unwrap();
    let guard = waited.unwrap().unwrap();
    let adopted = lock.adopt(&guard.hand_over().await.unwrap()).await.unwrap();
    adopted.release().await.unwrap();
}

async fn lock(one: &Locks, other: &Locks) {
    for fair in [false, true] {
        take_turns(&one.lock("a").fair(fair), &other.lock("a").fair(fair)).await;
    }
    let reading = one.read_lock("b").try_acquire().await.unwrap().unwrap();
    let writing = other.write_lock("b");
    assert!(writing.acquire_within(Duration::from_millis(1)).await.unwrap().is_none());
    reading.release().await.unwrap();
    let permits = one.permit("c", 2);
    let permit = permits.try_acquire().await.unwrap().unwrap();
    assert_eq!(one.available_permits("c", 2).await.unwrap(), 1);
    let several = other.multi_lock(["{d}1", "{d}2"]);
    let several = several.try_acquire().await.unwrap().unwrap();
    let held = one.held_locks().await.unwrap();
    assert_eq!(held.len(), 3, "{held:?}");
    one.break_lock(&held[0], &held[0].holders()[0]).await.unwrap();
    drop((permit, several));
}

async fn cache(one: &Cache, other: &Cache) {
    one.set("a", &1, None).await.unwrap();
    assert_eq!(other.get::<u32>("a").await.unwrap(), Some(1));
    one.set_many([("b", &2), ("c", &3)], None).await.unwrap();
    assert_eq!(other.get_many::<u32, _>(["b", "c", "d"]).await.unwrap(), [Some(2), Some(3), None]);
    one.ttl("a").await.unwrap();
    let Found::Vacant(vacancy) = one.lookup::<u32>("e", SECOND).await.unwrap() else { unreachable!() };
    let (found, filled) = tokio::join!(other.lookup::<u32>("e", 10 * SECOND), vacancy.fill(&5, None));
    assert!(filled.unwrap());
    assert!(matches!(found.unwrap(), Found::Hit(5)));
    assert!(one.delete("a").await.unwrap());
    assert_eq!(one.delete_pattern("b*").await.unwrap(), 1);
    one.with_tags(["t"]).unwrap().set("f", &6, None).await.unwrap();
    assert_eq!(other.get::<u32>("f").await.unwrap(), Some(6));
    assert!(other.invalidate_tag("t").await.unwrap());
    assert_eq!(one.get_many::<u32, _>(["f"]).await.unwrap(), [None]);
    one.with_tags(["t"]).unwrap().set("c", &3, None).await.unwrap();
    assert_eq!(one.clear().await.unwrap(), 2);
}

async fn all(url: &str) {
    let (one, other) = (store(url).await, store(url).await);
    lock(&Locks::new(one.clone()).with_prefix(prefix()), &Locks::new(other.clone()).with_prefix(prefix())).await;
    let caches = |store| Caches::new(store).with_prefix(prefix());
    let herd = Herd { herd_timeout: 10 * SECOND, extend_timeout: SECOND };
    for settings in
        [CacheSettings::default(), CacheSettings::default().herd(herd).expire(10 * SECOND), CacheSettings::default().near(true)]
    {
        let open = |store| caches(store).cache("pages").settings(settings.clone()).open().unwrap();
        cache(&open(one.clone()), &open(other.clone())).await;
    }
    let key = "shop:cache:numbers:a";
    assert_eq!(one.increment(&IncrementRequest { key, by: 1, counter: Counter::Bare, kept: None }).await.unwrap(), Some(1));
    let new = Replacement::NewExpiry { bytes: &"2".into(), due: None, kept: None };
    let swap = SwapRequest { key, seen: Some(&"1".into()), is_exact: true, new, if_held: None };
    assert!(other.swap(&[swap]).await.unwrap().is_empty());
}

#[tokio::test]
async fn documented_rights_suffice_on_a_server() {
    let server = Server::start().unwrap();
    allow(&server);
    all(&server.url()).await;
    all(&format!("redis://127.0.0.1:{}/1", server.port())).await;
    assert_no_refusal(&server);
    let outside = Locks::new(store(&server.url()).await).lock("elsewhere");
    assert!(matches!(outside.try_acquire().await, Err(Error::Unavailable(_))));
}

#[tokio::test]
async fn documented_rights_suffice_on_a_cluster_with_a_quorum() {
    let cluster = Cluster::start().unwrap();
    cluster.nodes().iter().for_each(allow);
    all(&cluster.url()).await;
    let locks = Locks::new(store(&cluster.url()).await).with_prefix(prefix());
    let guard = locks.lock("f").quorum(Quorum::Majority).lease(10 * SECOND).acquire_within(10 * SECOND).await.unwrap().unwrap();
    guard.release().await.unwrap();
    cluster.nodes().iter().for_each(assert_no_refusal);
}

#[tokio::test]
async fn scan_works_without_the_right_to_ask_for_moving_slots() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let rule = rule(&cluster.nodes()[0]);
    let words: Vec<_> = rule.iter().map(String::as_str).filter(|word| *word != "+cluster|nodes").collect();
    assert_eq!(words.len() + 1, rule.len());
    cluster.nodes().iter().for_each(|node| node.command(&words).unwrap());
    let cache = Caches::new(store(&cluster.url()).await).with_prefix(prefix()).cache("pages").open().unwrap();
    cache.set_many((0..1_000).map(|n| (n.to_string(), n)), None).await.unwrap();
    assert_eq!(cache.stats(0).await.unwrap().entries, 1_000);
    assert_eq!(cache.clear().await.unwrap(), 1_000);
}

#[tokio::test]
async fn near_cache_works_with_these_rights_and_without_some_of_them() {
    let server = Server::start().unwrap();
    allow(&server);
    let mut counting = Counting::on(&server).unwrap();
    for forbidden in ["-readonly", "-role", "-info"] {
        server.command::<()>(&["ACL", "SETUSER", "bellwether", forbidden]).unwrap();
        let caches = Caches::new(store(&server.url()).await).with_prefix(prefix());
        let cache = caches.cache("pages").near(true).open().unwrap();
        cache.set("a", &1, None).await.unwrap();
        wait_for_copy_of_a(&cache, &mut counting, &format!("the near cache keeps no copies with {forbidden}")).await;
    }
}
