//! The tenant that a lock is used for.
//!
//! A call counts as one request for each name, however long it waits. The polls of a wait, releases, renewals and extensions count
//! as none, because a refusal would cost a lock. The processor time of those in the background is charged.

use std::pin::Pin;
use std::sync::Arc;

use tokio_util::task::task_tracker::TaskTrackerToken;

use super::Locks;
use crate::account::{Account, charged};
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

    /// Charges what stays in the store when nobody holds it.
    pub(super) fn charge_write(&self, bytes: usize) -> Result<(), Error> {
        self.0.as_ref().map_or(Ok(()), |account| Ok(account.charge_write(bytes as u64)?))
    }

    /// See [`Account::measure`].
    pub(super) fn measure(&self) -> Option<impl Drop> {
        self.0.as_deref().and_then(Account::measure)
    }

    /// Charges the processor time of work in the background.
    pub(super) fn charged<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        charged(self.0.clone(), work)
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
