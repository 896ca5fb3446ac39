//! Scans do not count as uses of entries where the server has `CLIENT NO-TOUCH`, and ordinary reads beside them do.

use bellwether::cache::{CacheSettings, RewriteOptions};
use bellwether::store::Entry;
use bellwether_tests::{Cluster, Failovers, Sentinel};

use super::*;

/// The server counts each use of a key.
fn counting_uses() -> ServerOptions {
    let lines = [["maxmemory", "100mb"], ["maxmemory-policy", "allkeys-lfu"], ["lfu-log-factor", "0"], ["lfu-decay-time", "0"]];
    lines.iter().fold(ServerOptions::default(), |options, line| options.with(line))
}

/// The sum for the keys that match.
fn uses(servers: &[&Server], pattern: &str) -> u64 {
    let of = |server: &&Server| -> u64 {
        let keys: Vec<String> = server.command(&["KEYS", pattern]).unwrap();
        keys.iter().map(|key| server.command::<u64>(&["OBJECT", "FREQ", key]).unwrap()).sum()
    };
    servers.iter().map(of).sum()
}

/// Small, large and tagged entries, and a large one without an envelope.
async fn fill(store: &Arc<dyn Store>) -> Caches {
    let caches = Caches::new(store.clone());
    let cold = caches.cache("cold").compressor("none").open().unwrap();
    cold.set_many((0..30).map(|number| (number.to_string(), "x".repeat(number * 300))), None).await.unwrap();
    cold.with_tags(["t"]).unwrap().set("tagged", &1, None).await.unwrap();
    store.set(&[Entry { key: "cache:cold-bare:k".to_owned(), bytes: vec![1; 9_000].into() }], None).await.unwrap();
    caches
}

/// Looks at all entries in each way, and moves them to this compressor.
async fn scan(caches: &Caches, compressor: &str) {
    let settings = CacheSettings::default().compressor(compressor).reads_compressors(["none", "lz4", "zlib"]);
    let caches = caches.with_defaults(settings).unwrap();
    let (cold, inventory) = (caches.cache("cold").open().unwrap(), caches.inventory());
    assert_eq!(inventory.list().await.unwrap().len(), 2);
    assert_eq!(cold.stats(u64::MAX).await.unwrap().entries, 31);
    for entry in cold.list("*", 100).await.unwrap().entries {
        assert!(cold.peek_entry(&entry).await.unwrap().is_some());
    }
    for dry_run in [true, false] {
        assert_eq!(inventory.rewrite(RewriteOptions::default().dry_run(dry_run)).await.unwrap().rewritten, 31);
    }
}

async fn scans_use_nothing(url: &str, primaries: &[&Server]) {
    let (store, has_no_touch) = (open(url).await, primaries[0].version().unwrap() >= (7, 2));
    let caches = fill(&store).await;
    store.set(&[Entry { key: "hot".to_owned(), bytes: "1".into() }], None).await.unwrap();
    assert_eq!(store.eviction_by_scans().await.unwrap().as_deref(), (!has_no_touch).then_some("allkeys-lfu"));
    for compressor in ["lz4", "zlib"] {
        let [cold, hot] = ["cache:cold*", "hot"].map(|keys| uses(primaries, keys));
        let read = async {
            for _ in 0..100 {
                store.get("hot").await.unwrap();
            }
        };
        tokio::join!(scan(&caches, compressor), read);
        assert_eq!((uses(primaries, "cache:cold*") == cold, uses(primaries, "hot")), (has_no_touch, hot + 100));
        // The second round has new connections.
        for primary in primaries {
            primary.command::<u64>(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_use_no_entry_of_a_server() {
    let server = Server::start_with(counting_uses()).unwrap();
    scans_use_nothing(&server.url(), &[&server]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_use_no_entry_of_a_cluster() {
    let cluster = Cluster::start_with(&counting_uses()).unwrap();
    scans_use_nothing(&cluster.url(), &cluster.primaries().unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_use_no_entry_behind_sentinels() {
    let set = Sentinel::start_each(vec![counting_uses(); 3], &ServerOptions::default(), Failovers::Manual).unwrap();
    scans_use_nothing(&set.url(), &[set.primary().unwrap()]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_work_without_the_right_to_no_touch_and_report_the_policy() {
    let server = Server::start_with(counting_uses()).unwrap();
    server.command::<()>(&["ACL", "SETUSER", "u", "on", ">p", "allkeys", "+@all", "-client"]).unwrap();
    let store = open(&server.url().replace("://", "://u:p@")).await;
    scan(&fill(&store).await, "lz4").await;
    assert_eq!(store.eviction_by_scans().await.unwrap().as_deref(), Some("allkeys-lfu"));
    server.command::<()>(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"]).unwrap();
    assert_eq!(store.eviction_by_scans().await.unwrap(), None);
}
