//! The account to which stages are being bound, or for which they work.
//!
//! The public `for_tenant` has only a name, and names are not unique. So the account travels beside the call, which also takes it
//! through an embedder's stage that wraps a component or a built-in stage.

use std::sync::Arc;

use crate::account::Account;
use crate::error::StageFault;

tokio::task_local! {
    static ACCOUNT: Option<Arc<Account>>;
}

pub(super) fn within(account: Option<Arc<Account>>, bind: impl FnOnce()) {
    ACCOUNT.sync_scope(account.or_else(self::account), bind);
}

/// The same for work that moves to other threads.
pub(super) fn working_for<F: Future>(account: &Arc<Account>, work: F) -> impl Future<Output = F::Output> + use<F> {
    ACCOUNT.scope(Some(Arc::clone(account)), work)
}

pub(super) fn account() -> Option<Arc<Account>> {
    ACCOUNT.try_with(Clone::clone).ok().flatten()
}

/// Refuses work for an account that is closed, or has spent its processor time.
#[inline]
pub(super) fn check(account: Option<&Account>) -> Result<(), StageFault> {
    let Some(account) = account else { return Ok(()) };
    account.check_open().map_err(StageFault::Closed)?;
    account.check_processor_time().map_err(StageFault::Quota)
}
