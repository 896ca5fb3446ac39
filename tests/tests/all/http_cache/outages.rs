//! The server is killed and restarted under requests.

use std::sync::atomic::AtomicBool;

use super::*;

/// The longest call during an outage. It must not wait until the store is back, or until a wait for a value ends.
const LONGEST_CALL: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_cache_serves_while_its_server_is_killed_and_restarted() {
    let mut server = Server::start().unwrap();
    let calls = Arc::default();
    let processes = [
        Process::start(&server, HttpCacheOptions::default(), &calls).await,
        Process::start(&server, HttpCacheOptions::default(), &calls).await,
    ];
    let ends = Arc::new(AtomicBool::new(false));
    let clients: Vec<_> = (0..16)
        .map(|n| {
            let (process, ends) = (processes[n % 2].clone(), ends.clone());
            tokio::spawn(async move {
                let (mut requests, mut slowest) = (0_u32, Duration::ZERO);
                while !ends.load(Ordering::Relaxed) {
                    let begun = Instant::now();
                    // Fails the test if the status is not 200.
                    process.get(&format!("/{}", n % 4)).await;
                    slowest = slowest.max(begun.elapsed());
                    requests += 1;
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                (requests, slowest)
            })
        })
        .collect();
    for _ in 0..3 {
        hits_again(&processes[0]).await;
        server.kill();
        let before = calls.load(Ordering::Relaxed);
        reaches(&calls, before + 8).await;
        server.restart().unwrap();
    }
    hits_again(&processes[1]).await;
    ends.store(true, Ordering::Relaxed);
    for client in clients {
        let (requests, slowest) = client.await.unwrap();
        assert!(requests > 0 && slowest < LONGEST_CALL, "{requests} requests, the slowest took {slowest:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_cache_replaces_a_damaged_entry() {
    let server = Server::start().unwrap();
    let process = Process::start(&server, HttpCacheOptions::default(), &Arc::default()).await;
    hits_again(&process).await;
    for key in server.command::<Vec<String>>(&["KEYS", "*hit*"]).unwrap() {
        server.command::<()>(&["SET", &key, "damaged"]).unwrap();
    }
    assert!(!process.get("/hit").await.1);
    hits_again(&process).await;
}

/// Waits until responses are stored.
async fn hits_again(process: &Process) {
    let begun = Instant::now();
    while !process.get("/hit").await.1 {
        assert!(begun.elapsed() < PATIENCE, "the cache is not used again");
    }
}

/// Waits until the handlers have got this many requests.
async fn reaches(calls: &AtomicUsize, count: usize) {
    let begun = Instant::now();
    while calls.load(Ordering::Relaxed) < count {
        assert!(begun.elapsed() < PATIENCE, "the handlers are not asked");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
