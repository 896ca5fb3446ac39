//! Scans over all keys during a failover.

use std::collections::HashSet;
use std::sync::{Mutex, Once};

use bellwether_tests::Failovers;

use super::*;

/// A primary, its replica, and an address that leads to the current primary. They have enough entries for many pages of a scan.
struct Pair {
    old: Server,
    new: Server,
    name: Proxy,
    store: Arc<dyn Store>,
}

const PAIR_ENTRIES: u64 = 5_000;

impl Pair {
    async fn start() -> Self {
        let old = Server::start().unwrap();
        let new = Server::start_with(ServerOptions::following(old.port())).unwrap();
        let name = Proxy::start(old.port()).unwrap();
        let address = name.url();
        let store = StoreBuilder::new(&address).open().await.unwrap();
        let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
        cache.set_many((0..PAIR_ENTRIES).map(|n| (n.to_string(), n)), None).await.unwrap();
        until("the replica to have all entries", || Ok((new.command::<u64>(&["DBSIZE"])? == PAIR_ENTRIES).then_some(())))
            .unwrap();
        Self { old, new, name, store }
    }

    /// Makes the two change roles. The old primary keeps its connections open.
    fn fail_over(&self) {
        self.new.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
        // Without this, the old primary would soon have the same data as the new one.
        self.old.command::<()>(&["CONFIG", "SET", "masterauth", "wrong"]).unwrap();
        self.old.command::<()>(&["REPLICAOF", "127.0.0.1", &self.new.port().to_string()]).unwrap();
        self.name.lead_to(self.new.port());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sweep_deletes_entries_on_the_new_primary_too() {
    for last_page in [false, true] {
        let pair = Pair::start().await;
        let (once, seen) = (Once::new(), AtomicU64::new(0));
        // After the failover the old primary rejects deletes, so requests go to the new one.
        let chosen = |_: &str| {
            if !last_page || seen.fetch_add(1, Ordering::Relaxed) + 1 == PAIR_ENTRIES {
                once.call_once(|| pair.fail_over());
            }
            !last_page || once.is_completed()
        };
        let deleted = pair.store.delete_matching("cache:pages:", &Glob::any(), &chosen).await.unwrap();
        assert!(once.is_completed());
        assert_eq!(pair.new.command::<u64>(&["DBSIZE"]).unwrap(), 0, "keys were missed, {deleted} were deleted");
        assert_eq!(deleted, PAIR_ENTRIES);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listing_restarts_on_the_new_primary() {
    let pair = Pair::start().await;
    let (runtime, mut scanned) = (tokio::runtime::Handle::current(), HashSet::new());
    let browse = Browse { prefix: "cache:pages:", hint: &Glob::any(), chosen: &|_| true, closely: 0 };
    let mut collect = |batch: Vec<ScannedEntry>| {
        if scanned.is_empty() {
            pair.fail_over();
            pair.old.command::<u64>(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
            // This request returns only after the store has connected to the new primary.
            let get = pair.store.get("cache:pages:0");
            std::thread::scope(|scope| scope.spawn(|| runtime.block_on(get)).join()).unwrap().unwrap();
        }
        scanned.extend(batch.into_iter().map(|seen| seen.key));
        ControlFlow::Continue(())
    };
    pair.store.browse(browse, &mut collect).await.unwrap();
    assert_eq!(scanned.len() as u64, PAIR_ENTRIES);
}

const KEYS: u64 = 3_000;

/// Keys that are all in one slot.
fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|n| format!("sweep:{{a}}{n}"))
}

/// Scans all keys and then deletes them, each time with a failover after the first page. `left` returns how many keys are stored.
async fn expect_complete_scans(store: &dyn Store, fail_over: impl Fn() + Send + Sync, left: impl Fn() -> u64) {
    write_keys(store, keys()).await;
    let (once, fail_over) = (Mutex::new(Once::new()), &fail_over);
    let meanwhile = |_: &str| once.lock().unwrap().call_once(fail_over);
    let scanned = scan(store, meanwhile).await.unwrap();
    assert_eq!(scanned.len() as u64, KEYS);
    assert!(left() > 0);

    *once.lock().unwrap() = Once::new();
    let chosen = |_: &str| {
        once.lock().unwrap().call_once(fail_over);
        true
    };
    let deleted = store.delete_matching("sweep:", &Glob::any(), &chosen).await.unwrap();
    assert_eq!(left(), 0, "keys were missed, {deleted} were deleted");
}

/// Returns how many keys the primaries have.
fn left_in(cluster: &Cluster) -> u64 {
    let count = |primary: &&Server| primary.command::<u64>(&["DBSIZE"]).unwrap();
    cluster.primaries().unwrap().iter().map(count).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_continues_after_a_cluster_node_has_died() {
    let cluster = Mutex::new(Cluster::start_with_failovers().unwrap());
    let url = cluster.lock().unwrap().url();
    let store = store_with_long_timeout(&url).await;
    let fail_over = || {
        let mut cluster = cluster.lock().unwrap();
        cluster.revive().unwrap();
        cluster.kill_primary_of("{a}").unwrap();
    };
    expect_complete_scans(&*store, fail_over, || left_in(&cluster.lock().unwrap())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_does_not_continue_on_an_emptied_former_primary() {
    // The former primary cannot replicate the data of the new one.
    let options = vec![ServerOptions::default().with(&["masterauth", "wrong"]); 3].into_iter();
    let cluster = Mutex::new(
        Cluster::start_each(options.chain(vec![ServerOptions::default(); 6]).collect(), Failovers::Automatic).unwrap(),
    );
    let url = cluster.lock().unwrap().url();
    let store = store_with_long_timeout(&url).await;
    write_keys(&*store, keys()).await;
    let once = Once::new();
    let fail_over = || {
        let mut cluster = cluster.lock().unwrap();
        let place = cluster.shard_of("{a}").unwrap()[0];
        cluster.kill_primary_of("{a}").unwrap();
        let old = &mut cluster.nodes_mut()[place];
        old.restart().unwrap();
        until("the former primary to become a replica", || {
            Ok(old.command::<String>(&["INFO", "replication"])?.contains("role:slave").then_some(()))
        })
        .unwrap();
        assert_eq!(old.command::<u64>(&["DBSIZE"]).unwrap(), 0);
    };
    let chosen = |_: &str| {
        once.call_once(fail_over);
        true
    };
    let deleted = store.delete_matching("sweep:", &Glob::any(), &chosen).await.unwrap();
    assert!(once.is_completed());
    assert_eq!(left_in(&cluster.lock().unwrap()), 0, "keys were missed, {deleted} were deleted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_continues_on_the_primary_that_sentinels_promote() {
    let set = Mutex::new(Sentinel::start_with_failovers().unwrap());
    let url = set.lock().unwrap().url();
    let store = store_with_long_timeout(&url).await;
    let fail_over = || {
        let mut set = set.lock().unwrap();
        set.revive().unwrap();
        let port = set.primary().unwrap().announced();
        // All Sentinels still name the dead primary, so the scan has to wait for the new one.
        set.servers().iter_mut().filter(|server| server.announced() == port).for_each(Server::kill);
    };
    let left = || {
        let set = set.lock().unwrap();
        // One Sentinel may have named the new primary to the scan before the others know it.
        set.agree().unwrap();
        set.primary().unwrap().command(&["DBSIZE"]).unwrap()
    };
    expect_complete_scans(&*store, fail_over, left).await;
}
