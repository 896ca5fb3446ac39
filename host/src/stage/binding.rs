//! The account to which stages are being bound.
//!
//! The public `for_tenant` has only a name, and names are not unique. So the account travels beside the call, which also takes it
//! through an embedder's stage that wraps a component.

use std::sync::Arc;

use crate::account::Account;

tokio::task_local! {
    static ACCOUNT: Option<Arc<Account>>;
}

pub(super) fn within(account: Option<Arc<Account>>, bind: impl FnOnce()) {
    ACCOUNT.sync_scope(account.or_else(self::account), bind);
}

pub(super) fn account() -> Option<Arc<Account>> {
    ACCOUNT.try_with(Clone::clone).ok().flatten()
}
