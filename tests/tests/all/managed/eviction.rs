//! Servers that evict locks when their memory is full.

use super::*;

fn full(policy: &str, most: &str, without: &[&str]) -> Server {
    let options = ServerOptions::default().with(&["maxmemory", most]).with(&["maxmemory-policy", policy]);
    let renamed = |options: ServerOptions, command: &&str| options.with(&["rename-command", command, "\"\""]);
    Server::start_with(without.iter().fold(options, renamed)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_policy_that_may_delete_locks_is_reported() {
    for (policy, most, without, expected) in [
        ("allkeys-lru", "100mb", &[][..], Some("allkeys-lru")),
        ("volatile-lru", "100mb", &["CONFIG"], Some("volatile-lru")),
        ("volatile-ttl", "100mb", &["INFO"], Some("volatile-ttl")),
        ("allkeys-lfu", "100mb", &["CONFIG", "INFO"], None),
        ("noeviction", "100mb", &[], None),
        ("allkeys-lru", "0", &[], None),
    ] {
        let server = full(policy, most, without);
        let store = open(&server.url()).await;
        assert_eq!(store.eviction_of_locks().await.unwrap().as_deref(), expected, "{policy} {most} without {without:?}");
    }
    assert_eq!(open("memory:").await.eviction_of_locks().await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_policy_is_requested_once_per_store_after_a_lock_is_acquired() {
    let server = full("allkeys-lru", "100mb", &[]);
    let info_calls = || {
        let info: String = server.command(&["INFO", "commandstats"]).unwrap();
        let calls = info.lines().find_map(|line| line.strip_prefix("cmdstat_info:calls=")).map(str::to_owned);
        calls.map_or(0, |calls| calls.split(',').next().unwrap().parse::<u64>().unwrap())
    };
    let stores = [open(&server.url()).await, open(&server.url()).await];
    // Each of these requests counts too, from the next one on.
    let before = info_calls();
    let mut own = 1;
    for _ in 0..3 {
        for store in &stores {
            let lock = Locks::new(store.clone()).lock("lock");
            lock.try_acquire().await.unwrap().unwrap().release().await.unwrap();
        }
    }
    until("the request for the eviction policy", || {
        own += 1;
        Ok((info_calls() == before + own + 1).then_some(()))
    })
    .unwrap();
    sleep(Duration::from_millis(100)).await;
    assert_eq!(info_calls(), before + own + 2);
}
