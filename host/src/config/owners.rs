//! The owners of caches that a configuration names, for tools that run none of its guests.

use super::Config;
use crate::cache::{Caches, Inventory};
use crate::error::{Error, Invalid};
use crate::names::Prefix;
use crate::runtime::GuestPolicy;

/// The name of the guests that have no table of their own.
const OTHER_GUESTS: &str = "[guest]";

/// The guests and routes of a configuration. It needs neither their components nor their secrets.
#[doc(hidden)]
#[derive(Debug)]
pub struct ConfiguredOwners {
    store_prefix: String,
    guests: Vec<(String, GuestPolicy)>,
    #[cfg(feature = "http-cache")]
    http: super::HttpConfig,
}

impl Config {
    #[doc(hidden)]
    #[must_use]
    pub fn owners(&self) -> ConfiguredOwners {
        let named = self.guests().map(|guest| (guest.name().to_owned(), guest.policy().clone()));
        ConfiguredOwners {
            store_prefix: self.runtime.prefix.clone(),
            guests: named.chain([(OTHER_GUESTS.to_owned(), self.guest_policy.clone())]).collect(),
            #[cfg(feature = "http-cache")]
            http: self.http.clone(),
        }
    }
}

impl ConfiguredOwners {
    /// The caches that a command means. The prefix of `caches` is either that of the store, or the whole prefix of a guest. `inherited`
    /// is the prefix of the store in the command's environment.
    ///
    /// # Errors
    /// [`Invalid::UnknownTenant`] for a guest that the configuration lacks, and those of a prefix that is too long.
    pub fn inventory(&self, caches: &Caches, inherited: Option<&str>, guest: Option<&str>) -> Result<Inventory, Error> {
        let given = caches.prefix().as_str();
        let (base, own) = match guest {
            Some(name) => self.split_for_guest(given, inherited, self.policy(name)?),
            None => self.split(given, inherited),
        };
        let platform = caches.with_prefix(Prefix::new(base)?);
        let mut inventory = platform.inventory();
        inventory.doubts_prefix = guest.is_none() && own.is_empty() && base != self.store_prefix;
        for (name, policy) in &self.guests {
            let caches = policy.own_caches(&platform, Prefix::new(&format!("{base}{}", policy.prefix))?);
            inventory = inventory.with_granted(name, caches.with_tenant(name), policy.grant.caches.patterns());
        }
        #[cfg(feature = "http-cache")]
        {
            let routes = || self.http.routes.iter().filter_map(|route| Some((route.guest(), route.cache()?)));
            for (guest, cache) in routes() {
                inventory = inventory.with_http_cache(Some(guest), self.policy(guest)?.route_caches(&platform), cache);
            }
            // `serve COMPONENT --http-cache NAME` uses these.
            for cache in self.http.caches.keys().filter(|cache| routes().all(|(_, routed)| routed != *cache)) {
                inventory = inventory.with_http_cache(None, self.policy(OTHER_GUESTS)?.route_caches(&platform), cache);
            }
        }
        if !own.is_empty() {
            inventory = inventory.under_prefix(&format!("{base}{own}"));
        }
        Ok(guest.into_iter().fold(inventory, Inventory::only_tenant))
    }

    /// Whether a guest has this name.
    #[must_use]
    pub fn has(&self, guest: &str) -> bool {
        self.policy(guest).is_ok()
    }

    /// Splits a prefix into that of the store and that of a guest, if both are known.
    fn split<'a>(&'a self, given: &'a str, inherited: Option<&'a str>) -> (&'a str, &'a str) {
        let bases = inherited.into_iter().chain([self.store_prefix.as_str()]);
        let mut splits = bases.filter_map(|base| Some((base, given.strip_prefix(base)?)));
        splits.find(|(_, own)| !own.is_empty() && self.guests.iter().any(|(_, it)| it.prefix == *own)).unwrap_or((given, ""))
    }

    /// The same if the guest is known. Its prefix is not added to one that ends with it.
    fn split_for_guest<'a>(&'a self, given: &'a str, inherited: Option<&'a str>, guest: &'a GuestPolicy) -> (&'a str, &'a str) {
        let of_store = inherited.filter(|inherited| *inherited != given).unwrap_or(&self.store_prefix);
        match given.strip_suffix(&guest.prefix).filter(|_| !guest.prefix.is_empty() && given != of_store) {
            Some("") => (of_store, &guest.prefix),
            Some(base) if base == of_store => (base, &guest.prefix),
            // `webshop:` is not the prefix of the guest `shop:`.
            Some(base) if inherited != Some(given) && !base.ends_with(char::is_alphanumeric) => (base, &guest.prefix),
            _ => (given, ""),
        }
    }

    fn policy(&self, guest: &str) -> Result<&GuestPolicy, Invalid> {
        let found = self.guests.iter().find(|(name, _)| name == guest);
        found.map(|(_, policy)| policy).ok_or_else(|| Invalid::UnknownTenant { tenant: guest.to_owned() })
    }
}
