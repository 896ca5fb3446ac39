//! Values that end with their tenant, even while the platform still has a handle of them.

use std::sync::{Arc, Mutex};

use crate::account::{Account, Holding};
use crate::error::TenantClosed;
use crate::util::lock;

/// The place of a tenant's value, such as a started instance.
pub(crate) struct Held<T> {
    account: Arc<Account>,
    value: Mutex<Option<T>>,
}

impl<T: Send + 'static> Held<T> {
    pub(crate) fn new(account: &Arc<Account>, value: T) -> Arc<Self> {
        let held = Arc::new(Self { account: Arc::clone(account), value: Mutex::new(Some(value)) });
        account.hold(&held);
        held
    }

    /// Replaces the value, unless the tenant is gone.
    pub(crate) fn put(&self, value: T) -> Result<(), TenantClosed> {
        let mut place = lock(&self.value);
        self.account.check_open()?;
        let _former = place.replace(value);
        // The former value can take a while to end.
        drop(place);
        Ok(())
    }

    /// Takes the value until it is put back.
    pub(crate) fn take(&self) -> Result<T, TenantClosed> {
        lock(&self.value).take().ok_or_else(|| self.account.why_closed())
    }

    /// Looks at the value, unless it is taken or gone.
    pub(crate) fn with<R>(&self, look: impl FnOnce(&mut T) -> R) -> Option<R> {
        lock(&self.value).as_mut().map(look)
    }
}

impl<T: Send + 'static> Holding for Held<T> {
    fn close(&self) {
        drop(self.take());
    }
}
