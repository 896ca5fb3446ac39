//! Notifications of granted locks, as every store must handle them.

use super::*;

pub(crate) async fn watched_lock_name_may_contain_braces(store: Shared, name: &str) {
    for name in [format!("{name}{{tag}}"), format!("{{{name}}}"), format!("{name}{{"), format!("{name} é*?[x]\\")] {
        let lock = lock(&name);
        let mut watch = store.watch(&lock).await.unwrap();
        assert!(store.is_granted(&lock, &mut watch, PATIENCE).await, "{name}");
    }
}

pub(crate) async fn grant_reaches_all_watches(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), token());
    let first = fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    let mut watches: Vec<_> = join_all((0..5).map(|_| store.watch(&lock))).await.into_iter().map(Result::unwrap).collect();
    for watch in &mut watches {
        assert!(has_no_notification(watch).await);
    }
    let waiter = store.queue(&lock).await;
    assert_eq!(store.release(&lock, Release::of(&mine)).await.unwrap(), ReleaseOutcome::Now);
    for watch in &mut watches {
        match timeout(PATIENCE, next_but_calls(watch)).await.unwrap() {
            Notification::Granted { token, fence, .. } => assert!(token == waiter && fence > first),
            other => panic!("{other:?} instead of a grant"),
        }
        assert!(has_no_notification(watch).await, "a grant should be notified once");
    }
    // Neither a repeated release nor one by another token sends a notification.
    store.release(&lock, Release::of(&mine)).await.unwrap();
    store.release(&lock, Release::of(&token())).await.unwrap();
    assert!(has_no_notification(&mut watches[0]).await);
    store.release(&lock, Release::of(&waiter)).await.unwrap();
    // The end of other watches has no effect.
    watches.truncate(1);
    assert!(store.is_granted(&lock, &mut watches[0], PATIENCE).await);
}

pub(crate) async fn watch_receives_only_grants_of_its_lock(store: Shared, name: &str) {
    let (mine, other) = (lock(name), lock(&format!("{name}-other")));
    let (mut watch, mut another) = (store.watch(&mine).await.unwrap(), store.watch(&other).await.unwrap());
    assert!(store.is_granted(&other, &mut another, PATIENCE).await);
    assert!(has_no_notification(&mut watch).await);
}

pub(crate) async fn watch_receives_grants_from_before_its_first_poll(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), token());
    fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    let waiter = store.queue(&lock).await;
    store.release(&lock, Release::of(&mine)).await.unwrap();
    assert!(
        matches!(timeout(PATIENCE, next_but_calls(&mut watch)).await.unwrap(), Notification::Granted { token, .. } if token == waiter)
    );
    store.release(&lock, Release::of(&waiter)).await.unwrap();
    // A client that takes turns drops its watch and opens another one at once.
    drop(watch);
    for _ in 0..3 {
        let mut watch = store.watch(&lock).await.unwrap();
        assert!(store.is_granted(&lock, &mut watch, PATIENCE).await);
    }
}
