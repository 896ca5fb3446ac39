//! Scans over all keys while slots move between nodes.

use super::*;

const KEYS: u64 = 3_000;
const OTHERS: u64 = 10;

/// A cluster with two shards in use: the slot of `{a}` has many pages of keys, and the slot of `{b}` has less than one page.
struct TwoShards {
    cluster: Cluster,
    store: Arc<dyn Store>,
}

impl TwoShards {
    async fn start() -> Self {
        let cluster = Cluster::start_without_replicas().unwrap();
        let store = store_with_long_timeout(&cluster.url()).await;
        let shards = Self { cluster, store };
        shards.fill().await;
        shards
    }

    async fn fill(&self) {
        // `{a}` is in the last third of the slots and `{b}` in the first, so they have different primaries.
        let keys = (0..KEYS).map(|n| format!("sweep:{{a}}{n}")).chain((0..OTHERS).map(|n| format!("sweep:{{b}}{n}")));
        write_keys(&*self.store, keys).await;
    }

    /// Returns how many keys the primaries have.
    fn left(&self) -> u64 {
        let is_primary = |node: &&Server| node.command::<String>(&["INFO", "replication"]).unwrap().contains("role:master");
        let nodes = self.cluster.nodes().iter().filter(is_primary);
        nodes.map(|node| node.command::<u64>(&["DBSIZE"]).unwrap()).sum()
    }
}

/// Runs an action in the middle of a scan: after all keys of `{b}`, and so its whole node, and at least one key of `{a}`.
struct MidScan<F> {
    scanned: [AtomicU64; 2],
    done: AtomicBool,
    what: F,
}

impl<F: Fn()> MidScan<F> {
    fn new(what: F) -> Self {
        Self { scanned: Default::default(), done: AtomicBool::new(false), what }
    }

    fn on_key(&self, rest: &str) {
        let [many, few] = &self.scanned;
        let scanned = if rest.starts_with("{a}") { many } else { few };
        scanned.fetch_add(1, Ordering::Relaxed);
        let now = few.load(Ordering::Relaxed) >= OTHERS && many.load(Ordering::Relaxed) > 0;
        if now && !self.done.swap(true, Ordering::Relaxed) {
            (self.what)();
        }
    }
}

async fn scan_finds_all_keys(shards: &TwoShards, mid_scan: MidScan<impl Fn() + Sync>) {
    let scanned = scan(&*shards.store, |rest| mid_scan.on_key(rest)).await.unwrap();
    assert!(mid_scan.done.into_inner());
    assert_eq!(scanned.len() as u64, KEYS + OTHERS);
    assert!(
        scanned.iter().all(|(key, times)| *times == 1 || !key.contains("{b}")),
        "keys of slots that did not move should appear once"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_finds_keys_of_a_slot_that_moved_to_a_scanned_node() {
    let shards = TwoShards::start().await;
    let to = |key: &str| shards.cluster.primary_of(key).unwrap();
    // The slot moves to the node of `{b}`.
    let mid_scan = MidScan::new(|| shards.cluster.begin_move_to("{a}", to("{b}")).unwrap().finish().unwrap());
    scan_finds_all_keys(&shards, mid_scan).await;

    // The slot moves on to a node without keys, which the scan has finished at once.
    let free = shards.cluster.primaries().unwrap().into_iter().find(|node| node.port() != to("{a}").port()).unwrap();
    let mid_scan = MidScan::new(|| shards.cluster.begin_move_to("{a}", free).unwrap().finish().unwrap());
    let chosen = |rest: &str| {
        mid_scan.on_key(rest);
        true
    };
    let deleted = shards.store.delete_matching("sweep:", &Glob::any(), &chosen).await.unwrap();
    assert!(mid_scan.done.into_inner());
    assert_eq!((shards.left(), deleted), (0, KEYS + OTHERS));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_finds_keys_of_a_slot_that_is_moving_to_a_scanned_node() {
    let shards = TwoShards::start().await;
    let moving = shards.cluster.begin_move_to("{a}", shards.cluster.primary_of("{b}").unwrap()).unwrap();
    let mid_scan = MidScan::new(|| moving.move_keys().unwrap());
    scan_finds_all_keys(&shards, mid_scan).await;
    let deleted = shards.store.delete_matching("sweep:", &Glob::any(), &|_| true).await.unwrap();
    assert_eq!((shards.left(), deleted), (0, KEYS + OTHERS));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_finds_keys_moving_to_a_node_without_slots() {
    let mut shards = TwoShards::start().await;
    shards.cluster.join().unwrap();
    let nodes = shards.cluster.nodes();
    let moving = shards.cluster.begin_move_to("{a}", &nodes[nodes.len() - 1]).unwrap();
    let mid_scan = MidScan::new(|| moving.move_keys().unwrap());
    let chosen = |rest: &str| {
        mid_scan.on_key(rest);
        true
    };
    let deleted = shards.store.delete_matching("sweep:", &Glob::any(), &chosen).await.unwrap();
    assert!(mid_scan.done.into_inner());
    assert_eq!((shards.left(), deleted), (0, KEYS + OTHERS));

    // A client that connects now finds the keys too.
    shards.fill().await;
    let another = store_with_long_timeout(&shards.cluster.url()).await;
    assert_eq!(scan(&*another, |_| {}).await.unwrap().len() as u64, KEYS + OTHERS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_reports_slots_on_which_nodes_disagree() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let store = StoreBuilder::new(cluster.url()).response_timeout(Duration::from_millis(500)).open().await.unwrap();
    assert_eq!(scan(&*store, |_| {}).await.unwrap(), HashMap::new());
    // This is half of what ends a slot move, as if the move had been interrupted.
    let other: String = cluster.primary_of("{b}").unwrap().command(&["CLUSTER", "MYID"]).unwrap();
    cluster.primary_of("{a}").unwrap().command::<()>(&["CLUSTER", "SETSLOT", "15495", "NODE", &other]).unwrap();
    let error = scan(&*store, |_| {}).await.unwrap_err().to_string();
    assert!(error.contains("1 slots (such as 15495)"), "{error}");
}
