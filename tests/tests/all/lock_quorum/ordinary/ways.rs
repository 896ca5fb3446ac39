//! How replicas confirm a lock under each set of permissions, and what that costs.

use bellwether::cache::Caches;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_confirms_in_any_way_that_is_permitted() {
    let lacks_user = ["requirepass", "another"];
    let visible = ["replica-priority", "100"];
    for (line, denied, way) in [
        (HIDDEN, None, Confirmation::Wait),
        (lacks_user, None, Confirmation::Wait),
        (visible, Some("wait"), Confirmation::Direct),
        (HIDDEN, Some("wait"), Confirmation::Impossible),
        (lacks_user, Some("wait"), Confirmation::Impossible),
        (visible, Some("info"), Confirmation::Impossible),
    ] {
        let primary = Server::start().unwrap();
        let replica = replica_with(&primary, if line == lacks_user { &visible } else { &line });
        replica.command::<()>(&["CONFIG", "SET", line[0], line[1]]).unwrap();
        if let Some(command) = denied {
            deny(&primary, command);
        }
        let (locks, case) = (locks(&primary.url()).await, format!("{line:?} without {denied:?}"));
        for outcome in cycle_each_type(&locks).await {
            outcome.unwrap_or_else(|error| panic!("{case}: {error}"));
        }
        for process in [&locks, &super::locks(&primary.url()).await] {
            assert_eq!(confirmation(process).await, way, "{case}");
        }
        replica.pause().unwrap();
        // A new process cannot know that a silent replica would refuse it.
        if way != Confirmation::Impossible {
            let outcome = cycle(&super::locks(&primary.url()).await, "lock").await;
            assert!(is_unconfirmed(&outcome), "a new process, {case}: {outcome:?}");
        }
        let outcome = cycle(&locks, "lock").await;
        assert!(if way == Confirmation::Impossible { outcome.is_ok() } else { is_unconfirmed(&outcome) }, "{case}: {outcome:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_without_replicas_is_asked_about_them_once_a_second_and_a_new_one_is_noticed() {
    let primary = Server::start().unwrap();
    let address = Proxy::start(primary.port()).unwrap();
    let locks = locks(&address.url()).await;
    let (before, began) = (calls(&primary, "info"), Instant::now());
    for _ in 0..200 {
        cycle(&locks.with_quorum(Quorum::All), "lock").await.unwrap();
    }
    let questions = calls(&primary, "info") - before;
    assert!(questions <= 3 + 3 * began.elapsed().as_secs(), "{questions} in {:?}", began.elapsed());
    assert_eq!((calls(&primary, "wait"), address.connections().len()), (0, 1));
    assert_eq!(confirmation(&locks).await, Confirmation::NoReplica);
    let too_few = cycle(&locks.with_quorum(at_least(1)), "lock").await;
    assert!(matches!(too_few, Err(Error::Invalid(Invalid::TooFewReplicas { wanted: 1, replicas: 0, .. }))), "{too_few:?}");

    let replica = replica_with(&primary, &HIDDEN);
    replica.pause().unwrap();
    tokio::time::sleep(SECOND).await;
    assert!(is_unconfirmed(&cycle(&locks, "lock").await));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_locks_share_a_wait_that_delays_no_cache() {
    let primary = Server::start().unwrap();
    let replica = replica_with(&primary, &HIDDEN);
    let store = StoreBuilder::new(primary.url()).response_timeout(5 * SECOND).open().await.unwrap();
    let (locks, cache) = (Locks::new(store.clone()), Caches::new(store).cache("cache").open().unwrap());
    cycle(&locks, "lock").await.unwrap();
    let before = calls(&primary, "wait");
    let names: Vec<_> = (0..256).map(|number| number.to_string()).collect();
    futures_util::future::try_join_all(names.iter().map(|name| cycle(&locks, name))).await.unwrap();
    let waits = calls(&primary, "wait") - before;
    assert!(waits <= 64, "{waits} for 256 locks");

    replica.pause().unwrap();
    let (lock, before) = (locks.lock("lock"), calls(&primary, "wait"));
    let reads = async {
        while calls(&primary, "wait") == before {
            tokio::time::sleep(MS).await;
        }
        for _ in 0..200 {
            assert_eq!(cache.get::<u8>("key").await.unwrap(), None);
        }
    };
    tokio::select! {
        outcome = lock.acquire() => panic!("{outcome:?}"),
        () = reads => assert!(calls(&primary, "wait") - before < 100, "each read has waited behind a WAIT"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_lock_is_read_on_a_replica_and_needs_a_wait_only_if_that_shows_nothing() {
    let primary = Server::start().unwrap();
    let (replica, address) = replica_behind_proxy(&primary);
    let locks = locks(&primary.url()).await;
    let needs_wait = async || {
        let before = calls(&primary, "wait");
        let guard = locks.lock("lock").try_acquire().await.unwrap().unwrap();
        assert_eq!(holder(&replica), holder(&primary));
        guard.release().await.unwrap();
        calls(&primary, "wait") > before
    };
    let began = Instant::now();
    while needs_wait().await {
        assert!(began.elapsed() < PATIENCE, "every lock needs a WAIT");
    }
    // The replica still follows the primary, and is silent only towards this client.
    address.lose_replies();
    for _ in 0..10 {
        assert!(needs_wait().await);
    }
}
