//! Replicas confirm only requests that went through the current connection to their primary.

use bellwether::names::{LockKeys, Prefix};
use bellwether::store::{AcquireRequest, Attempt, Demand, QueueMode, ReplicaAcks, Route, Store, Token};

use super::*;

const MAJORITY: Demand = Demand { quorum: Quorum::Majority, is_strict: true };

/// Asks the replicas about the token of a request, until they have the lock or the route is outdated.
async fn survey(store: &dyn Store, lock: &LockKeys, token: &Token, route: Route) -> ReplicaAcks {
    let mut survey = store.replicas().unwrap().start_poll(lock, token, None, route, MAJORITY);
    let begun = Instant::now();
    while begun.elapsed() < PATIENCE {
        survey.ask(false);
        let update = tokio::time::timeout(20 * MS, survey.news()).await;
        if let Ok(copies @ Ok(ReplicaAcks::Moved | ReplicaAcks::Counted { holding: 2, .. })) = update {
            return copies.unwrap();
        }
    }
    panic!("the replicas neither have the lock nor report another route");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_through_an_earlier_connection_is_not_confirmed() {
    let (primary, _replicas) = primary_with(2);
    let store = StoreBuilder::new(primary.url()).open().await.unwrap();
    let (lock, token) = (LockKeys::new(&Prefix::default(), "lock").unwrap(), Token::random().unwrap());
    let request =
        AcquireRequest { token: token.clone(), lease: None, kept: bellwether::clock::Millis::new("kept", SECOND).unwrap() };
    let route = || store.replicas().unwrap().route(&lock, MAJORITY);
    let before = route();
    let attempt = store.attempt(&lock, &request, QueueMode::NONE).await.unwrap();
    assert!(matches!(attempt, Attempt::Acquired { .. }));
    assert!(matches!(survey(&*store, &lock, &token, before).await, ReplicaAcks::Counted { holding: 2, .. }));
    primary.command::<u64>(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
    until("the connection to end", || Ok((route() != before).then_some(()))).unwrap();
    // The connection is closed, and the next request opens another one.
    let next = route();
    assert!(store.count_holders(&lock, 1).await == Ok(1));
    assert_eq!(route(), next);
    assert_eq!(
        survey(&*store, &lock, &token, before).await,
        ReplicaAcks::Moved,
        "a request through an old connection should not be confirmed"
    );
    assert!(matches!(survey(&*store, &lock, &token, next).await, ReplicaAcks::Counted { holding: 2, .. }));
}
