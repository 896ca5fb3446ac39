//! The tenant that a lock is used for.
//!
//! A call counts as one request for each name, however long it waits. Wait queues and the watchdog serve all tenants together, so
//! they charge nothing. Releases, renewals and extensions are free.

use std::pin::Pin;
use std::sync::Arc;

use tokio_util::task::task_tracker::TaskTrackerToken;

use super::Locks;
use crate::account::Account;
use crate::error::Error;

/// The account of a metered tenant, or nobody.
#[derive(Debug, Clone, Default)]
pub(super) struct Owner(Option<Arc<Account>>);

impl Locks {
    /// The same locks on a tenant's account.
    #[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only a runtime has tenants"))]
    pub(crate) fn with_account(&self, account: &Arc<Account>) -> Self {
        Self { owner: Owner(account.is_metered().then(|| Arc::clone(account))), ..self.clone() }
    }
}

impl Owner {
    /// The field `tenant` of logs and spans.
    pub(super) fn label(&self) -> Option<&str> {
        self.0.as_ref()?.label()
    }

    pub(super) fn charge(&self, requests: usize) -> Result<(), Error> {
        self.0.as_ref().map_or(Ok(()), |account| account.charge_requests(requests as u64))
    }

    /// Charges a question about a held lock. Its guard stays valid when the tenant is gone.
    pub(super) fn charge_holder(&self) -> Result<(), Error> {
        match self.charge(1) {
            Err(Error::Denied(_)) => Ok(()),
            charged => charged,
        }
    }

    /// Awaits `work`, unless the tenant is closed before. It is pinned by the caller, so that its room is not reserved twice.
    pub(super) async fn while_open<T>(&self, work: Pin<&mut impl Future<Output = Result<T, Error>>>) -> Result<T, Error> {
        match &self.0 {
            Some(account) => account.while_open(work).await?,
            None => work.await,
        }
    }

    pub(super) fn cleanup_token(&self) -> Option<TaskTrackerToken> {
        self.0.as_deref().map(Account::cleanup_token)
    }
}
