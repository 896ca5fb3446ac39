//! The caches that a guest gets. Tenants, routes and inventories all take them from here, so they agree on each entry's key.

use super::{GuestPolicy, Runtime};
use crate::cache::{Caches, Inventory};
use crate::names::Prefix;

impl Runtime {
    /// All caches under its prefix, to list or rewrite them. It has the tenants that the runtime has now, with their keys and stages.
    /// Its requests count for no tenant's quota.
    pub fn inventory(&self) -> Inventory {
        let open = self.inner.tenants.all().into_iter().filter(|tenant| tenant.account.check_open().is_ok());
        open.fold(self.caches().inventory(), |inventory, tenant| {
            inventory.with_granted(tenant.account.id(), tenant.stages.caches(), tenant.policy().grant.caches.patterns())
        })
    }
}

impl GuestPolicy {
    /// The platform's caches with this policy's keys. The HTTP cache of a route is among them.
    #[doc(hidden)]
    #[must_use]
    pub fn route_caches(&self, platform: &Caches) -> Caches {
        self.keyring.as_ref().map_or_else(|| platform.clone(), |keyring| platform.with_keyring(keyring))
    }

    /// The caches that the guest opens. `prefix` is its whole prefix.
    pub(crate) fn own_caches(&self, platform: &Caches, prefix: Prefix) -> Caches {
        self.route_caches(platform).with_prefix(prefix)
    }
}
