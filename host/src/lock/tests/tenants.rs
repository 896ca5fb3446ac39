//! Locks on a tenant's account.

use futures_util::FutureExt as _;

use super::*;
use crate::account::{Account, TenantQuotas};
use crate::error::{Limit, TenantClosed};

#[tokio::test(start_paused = true)]
async fn tenant_without_requests_keeps_its_lock_and_its_cleanup_awaits_the_release() {
    let (store, locks) = setup();
    let account = Account::new("a", TenantQuotas::default().requests(1, 3_600 * SECOND), true, None);
    let lock = locks.with_account(&account).lock("a").lease(3 * SECOND);
    let guard = lock.acquire().await.unwrap();
    assert!(matches!(lock.try_acquire().await, Err(Error::Limit(Limit::Quota(_)))));
    tokio::time::sleep(60 * SECOND).await;
    guard.renew().await.unwrap();
    account.close(TenantClosed::Removed { tenant: "a".to_owned() });
    assert!(guard.held().await.unwrap());
    store.fail(Op::Release, Fault::RequestLost, 2);
    drop(guard);
    assert!(account.cleaned_up().now_or_never().is_none());
    account.cleaned_up().await;
    assert!(!locks.lock("a").is_locked().await.unwrap());
    assert_eq!(account.usage().requests, 1);
}

const DAY: Duration = Duration::from_hours(24);

#[tokio::test]
async fn tenant_pays_for_a_hand_over_and_keeps_its_guard_if_it_cannot() {
    let account = Account::new("a", TenantQuotas::default().write_bytes(1_500, DAY), true, None);
    let locks = setup().1.with_account(&account);
    let first = locks.lock(&"a".repeat(500)).acquire().await.unwrap();
    first.hand_over().await.unwrap();
    assert!(account.usage().written_bytes > 1_000, "the name is in the keys of the lock and of its fence");
    let second = locks.lock(&"b".repeat(500)).acquire().await.unwrap();
    assert!(matches!(second.hand_over().await, Err(Error::Limit(Limit::Quota(quota))) if quota.setting == "write_bytes"));
    second.release().await.unwrap();
}

#[tokio::test]
async fn tenant_leftovers_are_long_locks_without_a_guard() {
    let platform = setup().1;
    let under = |prefix| platform.with_prefix(crate::Prefix::new(prefix).unwrap());
    let locks = under("a:").with_account(&Account::new("a", TenantQuotas::default(), true, None));
    let handed = [
        locks.lock("long").lease(DAY),
        locks.lock("endless").no_lease(),
        locks.lock("short"),
        under("b:").lock("long").lease(DAY),
    ];
    let mut ended = Vec::new();
    for lock in &handed {
        let guard = lock.acquire().await.unwrap();
        guard.hand_over().await.unwrap();
        ended.push(guard);
    }
    let held = [locks.lock("held").lease(DAY), locks.write_lock("written").lease(DAY), locks.lock("extended")];
    let guards = futures_util::future::try_join_all(held.iter().map(|lock| Box::pin(lock.acquire()))).await.unwrap();
    guards[2].extend(DAY).await.unwrap();

    under("a:").break_leftovers().await.unwrap();
    let left = platform.held_locks().await.unwrap();
    let left: Vec<_> = left.iter().map(crate::lock::HeldLock::name).collect();
    assert_eq!(left, ["a:extended", "a:held", "a:short", "a:written", "b:long"]);
}
