//! Former calls of a configuration.

use crate::config::Config;
use crate::runtime::GuestPolicy;

impl Config {
    /// The keys of the guest to which a cache belongs, for a tool that uses its entries. `prefix` replaces that of the store.
    #[deprecated(since = "0.1.2", note = "it can miss the owner: use `Tenant::caches` or `Runtime::inventory`")]
    #[doc(hidden)]
    #[must_use]
    pub fn guest_keyring(&self, prefix: Option<&str>, cache: &str) -> Option<&crate::cache::Keyring> {
        let prefix = prefix.map_or(Some(""), |whole| whole.strip_prefix(&self.runtime.prefix))?;
        // Without a prefix of its own, a guest has only the caches that it is granted.
        let owners = self.policies().filter(|it| it.prefix == prefix && (!prefix.is_empty() || it.grant.caches.contain(cache)));
        let routes = self.http().routes.iter().filter(|route| prefix.is_empty() && route.cache() == Some(cache));
        let handlers = routes.filter_map(|route| Some(self.guest(route.guest())?.policy()));
        handlers.chain(owners).find_map(GuestPolicy::get_encryption)
    }
}
