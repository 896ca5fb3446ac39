//! The values, stores and servers that tests of several modules use.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::Cache;
use bellwether::clock::Millis;
use bellwether::error::{Error, Unavailable, UnavailableReason};
use bellwether::names::{LockKeys, Prefix};
use bellwether::store::{Store, StoreBuilder, Token};
use bellwether_tests::commands::Counting;
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Server, ServerOptions, until};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep};

pub(crate) fn lock(name: &str) -> LockKeys {
    LockKeys::new(&Prefix::default(), name).unwrap()
}

pub(crate) fn token() -> Token {
    Token::random().unwrap()
}

pub(crate) fn ms(millis: u64) -> Millis {
    Millis::new("time", Duration::from_millis(millis)).unwrap()
}

/// Opens a store with the default time-outs.
pub(crate) async fn open(url: &str) -> Arc<dyn Store> {
    StoreBuilder::new(url).open().await.unwrap()
}

/// Repeats a read until the store answers again, and returns how long that took.
pub(crate) async fn recovers(store: &dyn Store, key: &str, limit: Duration) -> Duration {
    let begun = Instant::now();
    while let Err(error) = store.get(key).await {
        assert!(matches!(error, Error::Unavailable(_)), "{error}");
        assert!(begun.elapsed() < limit, "after {limit:?} still: {error}");
        sleep(Duration::from_millis(10)).await;
    }
    begun.elapsed()
}

/// Waits until the near cache returns the value 1 of the entry `a` without a request.
pub(crate) async fn wait_for_copy_of_a(cache: &Cache, counting: &mut Counting, complaint: &str) {
    let end = Instant::now() + PATIENCE;
    loop {
        assert_eq!(cache.get::<u32>("a").await.unwrap(), Some(1));
        counting.restart().unwrap();
        assert_eq!(cache.get::<u32>("a").await.unwrap(), Some(1));
        if counting.so_far().unwrap().of("get") == 0 {
            return;
        }
        assert!(Instant::now() < end, "{complaint}");
        sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) fn outage<T: std::fmt::Debug>(outcome: Result<T, Error>) -> UnavailableReason {
    match outcome {
        Err(Error::Unavailable(Unavailable { why, .. })) => why,
        other => panic!("{other:?} instead of an unavailable store"),
    }
}

/// A runtime that runs only while a test blocks on it.
pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Starts a node that owns all slots of its cluster.
pub(crate) fn cluster_of_one(options: ServerOptions) -> Server {
    let node = Server::start_with(options.with(&["cluster-enabled", "yes"])).unwrap();
    let slots: Vec<_> = (0..16384).map(|slot| slot.to_string()).collect();
    node.command::<()>(&["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str)).collect::<Vec<_>>()).unwrap();
    let is_whole = || Ok(node.command::<String>(&["CLUSTER", "INFO"])?.contains("cluster_state:ok").then_some(()));
    until("the node to be a cluster", is_whole).unwrap();
    node
}

/// Makes `old` a replica that never gets the data of `new`, and so sends no invalidation messages for it.
pub(crate) fn demote(old: &Server, new: &Server) {
    new.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    old.command::<()>(&["CONFIG", "SET", "masterauth", "wrong"]).unwrap();
    old.command::<()>(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]).unwrap();
}

/// Returns the value of a key on one server, which may be a replica.
pub(crate) fn value_on(server: &Server, key: &str) -> Option<Vec<u8>> {
    let mut connection = server.connection().unwrap();
    // Replicas in a cluster need READONLY. Other servers reject it, which does not matter.
    let _ = redis::cmd("READONLY").query::<()>(&mut connection);
    redis::cmd("GET").arg(key).query(&mut connection).unwrap()
}
