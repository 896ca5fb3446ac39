//! Redis stores during failovers and slot moves.

use super::all_operations::run_all_operations_during;
use super::*;
use crate::entry_calls::EntryCalls as _;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_follows_a_new_primary_behind_sentinels() {
    let mut set = Sentinel::start_with_failovers().unwrap();
    let store = open(&set.url()).await;
    let lock = lock("sentinel");
    let mut watch = store.watch(&lock).await.unwrap();
    set.failover().unwrap();
    recovers(&*store, "key", PATIENCE).await;
    let first = token();
    assert!(acquired(&store.acquire(&lock, &first, Some(ms(60_000))).await.unwrap()));
    assert_eq!(set.primary().unwrap().command::<String>(&["GET", lock.key()]).unwrap(), first.as_str());
    store.release(&lock, Release::of(&first)).await.unwrap();
    assert_eq!(
        timeout(PATIENCE, next_but_calls(&mut watch)).await.expect("the watch was not moved to the new primary"),
        Notification::Doubt
    );
    assert!(store.is_granted(&lock, &mut watch, PATIENCE).await);

    let set = Arc::new(std::sync::Mutex::new(set));
    let theirs = set.clone();
    run_all_operations_during(&store, move || theirs.lock().unwrap().kill_primary().unwrap()).await;
    let mut set = Arc::into_inner(set).unwrap().into_inner().unwrap();
    // Clients find the primary although one Sentinel is dead and another one is paused.
    let url = set.url();
    let [first, second, third] = set.sentinels() else { panic!("there are three Sentinels") };
    first.kill();
    second.pause().unwrap();
    open(&url).await.check().await.unwrap();
    let unknown = refused(&format!("redis+sentinel://127.0.0.1:{}/nobody", third.port())).await;
    assert!(unknown.to_string().contains("nobody"), "{unknown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_soon_leaves_a_primary_that_was_replaced_while_it_worked() {
    // The Sentinels would reconfigure the old primary only after about 10 s.
    const LEAVES_WITHIN: Duration = Duration::from_secs(5);
    let set = tokio::task::spawn_blocking(|| Sentinel::start().unwrap()).await.unwrap();
    let store = open(&set.url()).await;
    let mut watch = store.watch(&lock("left")).await.unwrap();
    let old = set.replace_primary().unwrap();
    let new = set.primary().unwrap();
    let moved = async {
        for number in 0.. {
            let entry = entry(&format!("key-{number}"), 10);
            // A request that was sent just before the connection closed may fail.
            let stored = store.set(std::slice::from_ref(&entry), None).await;
            if stored.is_ok() && new.command::<bool>(&["EXISTS", &entry.key]).unwrap() {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LEAVES_WITHIN, moved).await.expect("writes still go to the replaced primary");
    assert_eq!(
        timeout(LEAVES_WITHIN, next_but_calls(&mut watch)).await.expect("the watch still uses the replaced primary"),
        Notification::Doubt
    );
    let replicas = set.replicas().unwrap();
    let old = replicas.iter().find(|server| server.announced() == old).unwrap();
    let info: String = old.command(&["INFO", "replication"]).unwrap();
    assert!(info.contains("role:master"), "the Sentinels reconfigured the old primary early, so this test shows nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_follows_moved_slots_and_new_primaries_of_a_cluster() {
    let cluster = Cluster::start_with_failovers().unwrap();
    let store = open(&cluster.url()).await;
    let lock = lock("cluster");
    let mut watch = store.watch(&lock).await.unwrap();

    // While a slot is moving, its keys are on two nodes.
    let keys: Vec<_> = (0..20).map(|number| format!("{{{}}}-{number}", lock.key())).collect();
    let entries: Vec<_> = keys.iter().map(|key| entry(key, 10)).collect();
    store.set(&entries[..10], None).await.unwrap();
    let moving = cluster.begin_move(lock.key()).unwrap();
    store.set(&entries[10..], None).await.unwrap();
    assert!(store.get_whole(&keys).await.unwrap().iter().all(Option::is_some));
    // Redis rejects scripts with several keys of a moving slot, so this attempt waits for the end of the move.
    let mover = token();
    let attempt = tokio::spawn({
        let (store, lock, mover) = (store.clone(), lock.clone(), mover.clone());
        async move { store.acquire(&lock, &mover, Some(ms(60_000))).await }
    });
    moving.finish().unwrap();
    assert!(acquired(&attempt.await.unwrap().unwrap()));
    assert!(store.get_whole(&keys).await.unwrap().iter().all(Option::is_some));
    assert_eq!(
        timeout(PATIENCE, next_but_calls(&mut watch)).await.expect("the watch did not move with the slot"),
        Notification::Doubt
    );
    assert_eq!(store.release(&lock, Release::of(&mover)).await.unwrap(), ReleaseOutcome::Now);
    assert!(store.is_granted(&lock, &mut watch, PATIENCE).await, "a grant from the slot's new node was missed");
    assert_eq!(store.delete_matching(&format!("{{{}}}-", lock.key()), &Glob::any(), &|_| true).await.unwrap(), 20);

    // A failover replaces the primary.
    cluster.failover(lock.key()).unwrap();
    let holder = token();
    assert!(acquired(&store.acquire(&lock, &holder, Some(ms(60_000))).await.unwrap()));
    assert_eq!(store.release(&lock, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(timeout(PATIENCE, next_but_calls(&mut watch)).await.expect("the watch is lost"), Notification::Doubt);
    assert!(store.is_granted(&lock, &mut watch, PATIENCE).await, "the watch is lost");

    // A primary dies.
    let cluster = {
        let cluster = Arc::new(std::sync::Mutex::new(cluster));
        let theirs = cluster.clone();
        run_all_operations_during(&store, move || theirs.lock().unwrap().kill_primary_of("cluster").unwrap()).await;
        cluster
    };
    recovers(&*store, lock.key(), PATIENCE).await;
    let holder = token();
    assert!(acquired(&store.acquire(&lock, &holder, Some(ms(60_000))).await.unwrap()));
    let mut another = store.watch(&lock).await.unwrap();
    assert_eq!(store.release(&lock, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Now);
    assert!(store.is_granted(&lock, &mut another, PATIENCE).await);
    cluster.lock().unwrap().revive().unwrap();
    store.check().await.unwrap();
}
