//! Which keyring each cache has.

use std::sync::Arc;

use super::Keyring;
use crate::cache::{CacheSettings, Caches};

impl Caches {
    /// The same caches with the keys of one tenant. These take the place of the platform's keys, also of those for a single cache.
    /// Only a cache whose own settings turn [encryption](CacheSettings::encryption) off stays plain.
    #[cfg_attr(not(feature = "encryption"), doc(hidden))]
    #[must_use]
    pub fn with_keyring(&self, keyring: &Keyring) -> Self {
        let mut caches = self.clone();
        let named = Arc::make_mut(&mut caches.settings).values_mut().filter(|named| matches!(named.encryption, Some(Some(_))));
        for CacheSettings { encryption, .. } in named.chain([Arc::make_mut(&mut caches.defaults)]) {
            *encryption = Some(Some(keyring.clone()));
        }
        caches
    }

    /// Whether both write the entries of a cache with the same key, or both without one.
    #[doc(hidden)]
    #[must_use]
    pub fn encrypts_like(&self, other: &Self, cache: &str) -> bool {
        let [own, others] = [self, other].map(|caches| caches.keyring_of(cache));
        let id = |keyring: Option<&Keyring>| keyring.map_or(Ok(None), Keyring::writing_id);
        own == others || id(own) == id(others)
    }

    pub(in crate::cache) fn keyring_of(&self, cache: &str) -> Option<&Keyring> {
        self.policy_of(cache).platform_keyring()
    }
}

#[cfg(feature = "component")]
impl Caches {
    /// The keyring of all caches, and those of single ones with their names.
    pub(crate) fn keyrings(&self) -> impl Iterator<Item = (Option<&str>, &Keyring)> {
        let named = self.settings.iter().map(|(name, settings)| (Some(name.as_str()), settings));
        let all = std::iter::once((None, &*self.defaults)).chain(named);
        all.filter_map(|(name, settings)| Some((name, settings.encryption.as_ref()?.as_ref()?)))
    }

    /// Warns if a tenant cannot read what it wrote before it, or one of its caches, got keys of its own.
    pub(crate) fn warn_of_replaced_keys(&self, tenant: &str, own: Option<&Keyring>, is_granted: impl Fn(&str) -> bool) {
        let of_all = self.defaults.encryption.as_ref().and_then(Option::as_ref);
        for (cache, keyring) in self.keyrings().filter(|(cache, _)| cache.is_none_or(&is_granted)) {
            let (owner, new, replaced) = match (own, cache.zip(of_all)) {
                (Some(own), _) => (format!("the tenant {tenant:?}"), own, keyring),
                (None, Some((cache, of_all))) => (format!("the cache {cache:?}"), keyring, of_all),
                (None, None) => continue,
            };
            if let (Ok(new), Ok(replaced)) = (new.keys(), replaced.keys())
                && let Some(id) = new.forgotten_of(&replaced)
                && self.warnings.replaced_keys.is_first(&format!("{owner}{id}"))
            {
                tracing::warn!(
                    "{owner} has encryption keys of its own, so it cannot read entries with the platform's key {id}: append that key to \
                     its keys, and run `bellwether cache rewrite --keys-only`. If it has no such entries, append `retired {id}`"
                );
            }
        }
    }
}
