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
