//! The owners of caches that a configuration names, for tools that run none of its guests.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Config, ConfiguredStage, tenants};
use crate::cache::{Caches, Inventory};
use crate::error::{Error, Invalid};
use crate::names::Prefix;
use crate::runtime::{GuestPolicy, Runtime};

/// The name of the guests that have no table of their own.
const OTHER_GUESTS: &str = "[guest]";

/// The tenants and routes of a configuration. It needs neither the components of guests nor their secrets.
#[doc(hidden)]
#[derive(Debug)]
pub struct ConfiguredOwners {
    store_prefix: String,
    tenants: Vec<(String, GuestPolicy, Arc<[ConfiguredStage]>)>,
    /// The place in `tenants` for each name of a guest or a tenant.
    places: BTreeMap<String, usize>,
    #[cfg(feature = "http-cache")]
    http: super::HttpConfig,
}

impl Config {
    #[doc(hidden)]
    #[must_use]
    pub fn owners(&self) -> ConfiguredOwners {
        let (mut tenants, mut places) = (Vec::new(), BTreeMap::new());
        for (tenant, names) in tenants::members(&self.guests) {
            let guests = || names.iter().filter_map(|name| self.guest(name));
            places.extend(names.iter().chain([&tenant]).map(|name| (name.clone(), tenants.len())));
            let stages = guests().next().map_or_default(|guest| Arc::clone(&guest.stages));
            tenants.push((tenant, GuestPolicy::of_tenant(guests().map(|guest| &guest.policy)), stages));
        }
        places.insert(OTHER_GUESTS.to_owned(), tenants.len());
        tenants.push((OTHER_GUESTS.to_owned(), self.guest_policy.clone(), Arc::default()));
        ConfiguredOwners {
            store_prefix: self.runtime.prefix.clone(),
            tenants,
            places,
            #[cfg(feature = "http-cache")]
            http: self.http.clone(),
        }
    }
}

impl ConfiguredOwners {
    /// The caches that a command means. The prefix of the runtime is either that of the store, or the whole prefix of a guest.
    /// `inherited` is the prefix of the store in the command's environment. A command that `is_for_all` tenants loads the stages of
    /// all, and does without those that fail.
    ///
    /// # Errors
    /// [`Invalid::UnknownTenant`] for a guest that the configuration lacks, those of a prefix that is too long, and those of a stage.
    pub async fn inventory(
        &self,
        runtime: &Runtime,
        inherited: Option<&str>,
        guest: Option<&str>,
        is_for_all: bool,
    ) -> Result<Inventory, Error> {
        let (caches, tenant) = (runtime.caches(), guest.map(|guest| self.tenant(guest)).transpose()?);
        let given = caches.prefix().as_str();
        let (base, own) = match tenant {
            Some((_, policy)) => self.split_for_guest(given, inherited, policy),
            None => self.split(given, inherited),
        };
        let platform = caches.with_prefix(Prefix::new(base)?);
        let mut inventory = platform.inventory();
        inventory.doubts_prefix = guest.is_none() && own.is_empty() && base != self.store_prefix;
        for (name, policy, stages) in &self.tenants {
            let is_meant = tenant.map_or(policy.prefix == own, |(meant, _)| meant == name);
            let is_needed = !stages.is_empty() && (is_meant || is_for_all && tenant.is_none() && own.is_empty());
            let with_stages = match if is_needed { Some(caches_with(runtime, name, stages).await) } else { None } {
                Some(Err(why)) if !is_meant => {
                    tracing::warn!(tenant = name, "the entries of a tenant's own stages cannot be read: {why}");
                    None
                }
                loaded => loaded.transpose()?,
            };
            let prefix = Prefix::new(&format!("{base}{}", policy.prefix))?;
            let caches = policy.own_caches(with_stages.as_ref().unwrap_or(&platform), prefix);
            inventory = inventory.with_granted(name, caches.with_tenant(name), policy.grant.caches.patterns());
        }
        #[cfg(feature = "http-cache")]
        {
            let routes = || self.http.routes.iter().filter_map(|route| Some((route.guest(), route.cache()?)));
            for (guest, cache) in routes() {
                let (tenant, policy) = self.tenant(guest)?;
                inventory = inventory.with_http_cache(Some(tenant), policy.route_caches(&platform), cache);
            }
            // `serve COMPONENT --http-cache NAME` uses these.
            for cache in self.http.caches.keys().filter(|cache| routes().all(|(_, routed)| routed != *cache)) {
                inventory = inventory.with_http_cache(None, self.tenant(OTHER_GUESTS)?.1.route_caches(&platform), cache);
            }
        }
        if !own.is_empty() {
            inventory = inventory.under_prefix(&format!("{base}{own}"));
        }
        Ok(tenant.into_iter().fold(inventory, |inventory, (name, _)| inventory.only_tenant(name)))
    }

    /// Whether a guest or a tenant has this name.
    #[must_use]
    pub fn has(&self, guest: &str) -> bool {
        self.places.contains_key(guest)
    }

    /// The prefix of the store, and the id and the policy of a guest's tenant. The policy has no keys. `given` is the prefix of the
    /// command, if it has one.
    ///
    /// # Errors
    /// [`Invalid::UnknownTenant`].
    pub fn locate(
        &self,
        given: Option<&str>,
        inherited: Option<&str>,
        guest: &str,
    ) -> Result<(String, &str, GuestPolicy), Error> {
        let (tenant, policy) = self.tenant(guest)?;
        let (base, _) = self.split_for_guest(given.unwrap_or(&self.store_prefix), inherited, policy);
        Ok((base.to_owned(), tenant, policy.clone().without_keys()))
    }

    /// Splits a prefix into that of the store and that of a guest, if both are known.
    fn split<'a>(&'a self, given: &'a str, inherited: Option<&'a str>) -> (&'a str, &'a str) {
        let bases = inherited.into_iter().chain([self.store_prefix.as_str()]);
        let mut splits = bases.filter_map(|base| Some((base, given.strip_prefix(base)?)));
        splits.find(|(_, own)| !own.is_empty() && self.tenants.iter().any(|(_, it, _)| it.prefix == *own)).unwrap_or((given, ""))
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

    fn tenant(&self, guest: &str) -> Result<(&str, &GuestPolicy), Invalid> {
        let found = self.places.get(guest).and_then(|at| self.tenants.get(*at));
        found.map(|(name, policy, _)| (name.as_str(), policy)).ok_or_else(|| Invalid::UnknownTenant { tenant: guest.to_owned() })
    }
}

/// The runtime's caches with the stages of a tenant.
async fn caches_with(runtime: &Runtime, tenant: &str, stages: &[ConfiguredStage]) -> Result<Caches, Error> {
    let tenant = runtime.unlisted_tenant(tenant, GuestPolicy::default())?;
    for stage in stages {
        stage.load(&tenant).await?;
    }
    Ok(tenant.caches())
}
