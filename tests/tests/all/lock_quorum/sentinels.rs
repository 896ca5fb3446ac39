//! Quorum locks while a Sentinel is paused or has outdated information.

use bellwether_tests::sentinel::SERVICE;

use super::*;

/// The connections that Sentinels, replicas and this test make in the meantime.
const MOST_CONNECTIONS: u64 = 12;

/// The most commands a Sentinel may receive in two seconds, including those of the other Sentinels.
const MOST_COMMANDS: u64 = 60;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_sentinel_does_not_prevent_acquire_or_renewal() {
    let mut set = Sentinel::start().unwrap();
    // An acquire without a wait has a second too, so it fails if it waits for the paused Sentinel.
    let locks = Locks::new(StoreBuilder::new(set.url()).connect_timeout(SECOND).response_timeout(SECOND).open().await.unwrap());
    set.sentinels()[0].pause().unwrap();
    let before = set.servers()[0].info("total_connections_received").unwrap();
    let lock = locks.lock("lock").quorum(Quorum::Majority).lease(3 * SECOND);
    let guard = lock.try_acquire().await.unwrap().expect("two of three Sentinels answer");
    // In this time, the client asks again for the replicas.
    assert!(tokio::time::timeout(7 * SECOND, guard.lost()).await.is_err());
    guard.release().await.unwrap();
    let connections = set.servers()[0].info("total_connections_received").unwrap() - before;
    assert!(connections <= MOST_CONNECTIONS, "{connections} new connections were made instead of using the open one");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn primary_restarted_unnoticed_regains_its_quorum_with_the_sentinels() {
    let mut set = Sentinel::start().unwrap();
    let locks = locks(&set.url()).await;
    lock(&locks, Kind::Quorum).acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
    set.servers()[0].restart().unwrap();
    lock(&locks, Kind::Simple).acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
    let before = set.servers()[0].info("total_connections_received").unwrap();
    let asked = set.sentinels()[0].info("total_commands_processed").unwrap();
    let early = lock(&locks, Kind::Quorum).acquire_within(2 * SECOND).await.unwrap();
    let connections = set.servers()[0].info("total_connections_received").unwrap() - before;
    assert!(connections <= MOST_CONNECTIONS, "{connections} new connections were made instead of using the open one");
    let asked = set.sentinels()[0].info("total_commands_processed").unwrap() - asked;
    assert!(asked <= MOST_COMMANDS, "a Sentinel received {asked} commands in two seconds");
    drop(early);
    locks.wait_idle().await;
    // Sentinels ask every server for its role every 10 s.
    let guard = lock(&locks, Kind::Quorum)
        .acquire_within(LONG)
        .await
        .unwrap()
        .expect("the Sentinels should have noticed the restart by now");
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_keeps_its_lock_without_any_sentinel_while_all_replicas_confirm() {
    let mut set = Sentinel::start().unwrap();
    let locks = locks(&set.url()).await;
    let guard = locks.lock("lock").lease(4 * SECOND).quorum(Quorum::Majority).acquire().await.unwrap();
    guard.renew().await.unwrap();
    set.sentinels().iter_mut().for_each(Server::kill);
    guard.while_held(tokio::time::sleep(6 * SECOND)).await.unwrap();
    set.servers()[1].cut_off().unwrap();
    assert!(guard.renew().await.is_err(), "nobody can say that the replica is down");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_came_and_went_while_the_process_was_idle_counts_behind_sentinels() {
    let mut set = Sentinel::start_with_failovers().unwrap();
    let locks = locks(&set.url()).await;
    let lock = lock(&locks, Kind::Quorum);
    set.servers()[1].kill();
    lock.acquire_within(LONG).await.unwrap().expect("the other replica is the majority").release().await.unwrap();
    let idle = tokio::time::sleep(SECOND + 100 * MS);
    set.revive().unwrap();
    for sentinel in set.sentinels() {
        until("the Sentinels to see it again", || {
            let replicas: redis::Value = sentinel.command(&["SENTINEL", "REPLICAS", SERVICE])?;
            Ok((!format!("{replicas:?}").contains("s_down")).then_some(()))
        })
        .unwrap();
    }
    set.servers()[1].cut_off().unwrap();
    idle.await;
    assert!(lock.try_acquire().await.unwrap().is_none(), "one of two is no majority");
}
