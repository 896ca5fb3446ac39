//! Redis stores whose server dies, is paused, restarts, or has many clients.

use super::all_operations::run_all_operations_during;
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_server_causes_timeouts_and_works_when_resumed() {
    let server = Server::start().unwrap();
    let store = open(&server.url()).await;
    let (lock, first, token, keys) = (lock("paused"), token(), token(), ["key".to_owned()]);
    // The first use of the lock loads the scripts.
    assert!(acquired(&store.acquire(&lock, &first, None).await.unwrap()));
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::Now);
    let mut watch = store.watch(&lock).await.unwrap();
    server.pause().unwrap();
    let begin = Instant::now();
    let (got, attempt, deleted) = tokio::join!(store.get("key"), store.acquire(&lock, &token, None), store.delete(&keys));
    assert_eq!(outage(got), UnavailableReason::TimedOut(LIMIT));
    assert_eq!(outage(attempt), UnavailableReason::TimedOut(LIMIT));
    assert_eq!(outage(deleted), UnavailableReason::TimedOut(LIMIT));
    // The kernel accepts new connections to a paused server, but they get no reply.
    outage(store.get("key").await);
    assert!(begin.elapsed() < 2 * (LIMIT + SLACK), "{:?}", begin.elapsed());
    server.resume().unwrap();
    recovers(&*store, "key", PATIENCE).await;
    // A release with the same token undoes the attempt, whether or not it arrived.
    store.release(&lock, Release::of(&token)).await.unwrap();
    assert!(!store.is_locked(&lock).await.unwrap());
    assert!(store.is_granted(&lock, &mut watch, PATIENCE).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_that_dies_repeatedly_blocks_no_call() {
    let mut server = Server::start().unwrap();
    let store = open(&server.url()).await;
    run_all_operations_during(&store, move || {
        for _ in 0..5 {
            std::thread::sleep(Duration::from_millis(150));
            server.kill();
            std::thread::sleep(Duration::from_millis(50));
            server.restart().unwrap();
        }
        // The server must keep running after this closure.
        std::mem::forget(server);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_of_an_idle_server_fails_no_call() {
    let mut server = Server::start().unwrap();
    let store = open(&server.url()).await;
    store.get("key").await.unwrap();
    for _ in 0..3 {
        server.restart().unwrap();
        let (lock, token) = (lock("idle"), token());
        assert!(acquired(&store.acquire(&lock, &token, Some(ms(60_000))).await.unwrap()));
        server.restart().unwrap();
        assert_eq!(store.extend(&lock, &token, ms(1)).await.unwrap(), LeaseStatus::No);
        server.restart().unwrap();
        assert_eq!(store.delete(&["key".into()]).await.unwrap(), 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_survives_its_connection() {
    let mut server = Server::start().unwrap();
    let store = open(&server.url()).await;
    let lock = lock("watched");
    let mut watch = store.watch(&lock).await.unwrap();
    server.restart().unwrap();
    let notification =
        timeout(PATIENCE, next_but_calls(&mut watch)).await.expect("the watch should report that it may have missed a grant");
    assert_eq!(notification, Notification::Doubt);
    assert!(store.is_granted(&lock, &mut watch, PATIENCE).await, "the watch should be subscribed again");
    server.kill();
    // The first watch keeps trying to reconnect, and the second one fails without waiting for it.
    let begin = Instant::now();
    let error = loop {
        if let Err(error) = store.watch(&lock).await {
            break error;
        }
        assert!(begin.elapsed() < PATIENCE, "the watch does not notice that the server is dead");
    };
    assert!(matches!(&error, Error::Unavailable(Unavailable { why: UnavailableReason::Unreachable(_), .. })), "{error}");
    server.restart().unwrap();
    let begin = Instant::now();
    while store.watch(&lock).await.is_err() {
        assert!(begin.elapsed() < PATIENCE);
    }
    assert_eq!(timeout(PATIENCE, next_but_calls(&mut watch)).await.unwrap(), Notification::Doubt);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_value_replaces_an_error_even_if_the_store_is_unavailable() {
    let server = Server::start().unwrap();
    let herd = Herd { herd_timeout: PATIENCE, extend_timeout: PATIENCE };
    let caches = Caches::new(open(&server.url()).await);
    let cache =
        caches.cache("pages").herd(herd).expire(Duration::from_millis(1)).stale_if_error(Duration::from_hours(1)).open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    let vacancy = loop {
        if let Found::Vacant(vacancy) = cache.lookup::<u8>("a", Duration::ZERO).await.unwrap() {
            break vacancy;
        }
    };
    server.pause().unwrap();
    assert_eq!(vacancy.computation_failed::<u8>("no luck").await, Ok(Some(1)));
    server.resume().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_that_were_flushed_are_loaded_again() {
    let server = Server::start().unwrap();
    let store = open_patiently(&server.url()).await;
    let flush = || server.command::<()>(&["SCRIPT", "FLUSH"]).unwrap();
    let (lock, token) = (lock("flushed"), token());
    flush();
    assert!(acquired(&store.acquire(&lock, &token, Some(ms(60_000))).await.unwrap()));
    flush();
    let (old, token) = (token, self::token());
    assert!(store.adopt(&lock, &old, &token).await.unwrap().is_some());
    flush();
    assert!(matches!(store.extend(&lock, &token, ms(1)).await.unwrap(), LeaseStatus::Left(_)));
    flush();
    let renewals = vec![Renewal { lock: lock.clone(), token: token.clone(), lease: Some(ms(60_000)), may_shorten: true }; 10];
    assert!(store.renew(&renewals).await.into_iter().all(|outcome| matches!(outcome, Ok(LeaseStatus::Left(_)))));
    flush();
    assert!(matches!(store.holding(&lock, &token).await.unwrap(), LeaseStatus::Left(_)));
    flush();
    assert_eq!(store.release(&lock, Release::of(&token)).await.unwrap(), ReleaseOutcome::Now);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_uses_three_connections_for_any_number_of_calls() {
    let server = Server::start().unwrap();
    let store = open_patiently(&server.url()).await;
    let locks: Vec<_> = (0..100).map(|number| lock(&format!("many-{number}"))).collect();
    let watches = join_all(locks.iter().map(|lock| store.watch(lock))).await;
    // A request for a lock beside one for an entry opens the connection for locks.
    for _ in 0..10 {
        tokio::try_join!(store.get("key"), store.is_locked(&locks[0])).unwrap();
    }
    let calls = (0..1000).map(|number| {
        let (store, lock) = (store.clone(), locks[number % locks.len()].clone());
        tokio::spawn(async move {
            let token = token();
            store.acquire(&lock, &token, Some(ms(60_000))).await.unwrap();
            store.get("key").await.unwrap();
            store.release(&lock, Release::of(&token)).await.unwrap();
        })
    });
    // The same connection is used for all counts, so that it counts as one.
    let mut eye = server.connection().unwrap();
    let mut count = |name: &str| {
        let info: String = redis::cmd("INFO").query(&mut eye).unwrap();
        let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap();
        value.trim().parse::<u64>().unwrap()
    };
    let made = count("total_connections_received");
    let calls: Vec<_> = calls.collect();
    while calls.iter().any(|call| !call.is_finished()) {
        assert_eq!(
            count("connected_clients"),
            4,
            "the store should have one connection each for entries, locks and subscriptions, and the fourth is this test's"
        );
        sleep(Duration::from_millis(5)).await;
    }
    for call in calls {
        call.await.unwrap();
    }
    assert_eq!(count("total_connections_received"), made, "connections were made and closed");
    drop(watches);
}
