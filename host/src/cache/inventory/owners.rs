//! Says whose an entry is, and so which keys and stages it has. Does not access the store.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::Inventory;
use crate::cache::pipeline::conversion::Outdated;
use crate::cache::{Cache, Caches};
use crate::envelope::Stamp;
use crate::error::{Error, Invalid};
use crate::glob::Glob;
use crate::names::{CACHES, COMPANION, Prefix, is_entry, tenant_of_prefix, unescape};

/// A user of caches.
#[derive(Debug, Clone)]
pub(super) struct Owner {
    /// `None` for the platform.
    pub(super) tenant: Option<String>,
    pub(super) caches: Caches,
    pub(super) granted: Vec<Glob>,
    /// The name of its only cache, if that has responses.
    pub(super) http_cache: Option<String>,
}

/// One cache under one prefix, as each of its possible owners opens it.
#[derive(Default)]
pub(super) struct OwnedCache {
    pub(super) prefix: String,
    pub(super) name: String,
    /// `None` stands for the platform.
    pub(super) tenants: BTreeSet<Option<String>>,
    pub(super) handles: Vec<Handle>,
    /// False if no tenant of the inventory has the prefix. The owners are then guesses.
    pub(super) is_known: bool,
    /// Whether a pattern of unknown tenants matches the prefix. `None` without patterns, and for a known prefix.
    pub(super) is_chosen: Option<bool>,
}

pub(super) struct Handle {
    /// False for a tenant that is left out.
    is_wanted: bool,
    pub(super) is_http: bool,
    pub(super) cache: Result<Cache, Error>,
}

/// The owner of one entry.
pub(super) struct Verdict<'a> {
    pub(super) owner: &'a Handle,
    pub(super) outdated: Outdated,
    /// The other owners that can read the entry just as well.
    pub(super) rivals: Vec<&'a Handle>,
}

impl Inventory {
    /// The caches of the owner of a cache, for a tool that uses single entries. The error is for a tool that wants to write a value:
    /// the cache may also belong to an owner with another key.
    ///
    /// # Errors
    /// For a malformed prefix.
    #[doc(hidden)]
    pub fn owner_of(&self, cache: &str) -> Result<(Caches, Option<Error>), Error> {
        let has_http_cache = |it: &Owner| it.http_cache.as_deref() == Some(cache);
        let of_tenant = self.owners.values().flatten().filter(|it| it.tenant.is_some() && it.tenant == self.only_tenant);
        let of_tenant = of_tenant.filter(|it| it.http_cache.is_none() || has_http_cache(it));
        let of_tenant = of_tenant.filter(|it| self.only_prefix.as_deref().is_none_or(|only| only == it.caches.prefix.as_str()));
        if let Some(owner) = of_tenant.max_by_key(|it| has_http_cache(it)) {
            return Ok((owner.caches.clone(), None));
        }
        let prefix = self.only_prefix.as_deref().unwrap_or(self.platform.prefix.as_str());
        let owners = self.owners_of(&Prefix::new(prefix)?, cache);
        // A reader has the best chance with keys that somebody has set for this owner.
        let with_own_keys =
            owners.iter().find(|it| it.tenant.is_some() && it.caches.keyring_of(cache) != self.platform.keyring_of(cache));
        let chosen = with_own_keys.filter(|_| !self.doubts_prefix).or(owners.first()).map_or(&self.platform, |it| &it.caches);
        let is_unclear = owners.iter().any(|other| !other.caches.encrypts_like(chosen, cache));
        Ok((chosen.clone(), is_unclear.then(|| unclear(prefix, cache, &tenants(&owners)))))
    }

    /// The possible owners of a cache. There is at least one.
    fn owners_of(&self, prefix: &Prefix, cache: &str) -> Vec<Owner> {
        let (whole, base) = (prefix.as_str(), self.platform.prefix.as_str());
        let uses = |it: &&Owner| it.http_cache.as_deref() == Some(cache) || it.granted.iter().any(|glob| glob.matches(cache));
        let with_prefix = || self.owners.get(whole).into_iter().flatten();
        let mut owners: Vec<_> = with_prefix().filter(uses).cloned().collect();
        // What is under a tenant's own prefix is its data, also without a grant.
        if owners.is_empty() && whole != base {
            owners.extend(with_prefix().filter(|it| it.http_cache.is_none()).cloned());
        }
        if owners.is_empty() {
            let caches = if whole == base { self.platform.clone() } else { self.platform.with_tenant(whole) };
            let tenant = whole.strip_prefix(base).and_then(tenant_of_prefix).map(Cow::into_owned);
            owners.push(Owner { tenant, caches: caches.with_prefix(prefix.clone()), granted: Vec::new(), http_cache: None });
        }
        owners.extend(self.similar_owners(whole).map(|it| Owner { caches: it.caches.with_prefix(prefix.clone()), ..it.clone() }));
        owners
    }

    /// The tenants that would have this prefix in a process with another prefix for the store.
    fn similar_owners(&self, whole: &str) -> impl Iterator<Item = &Owner> {
        let base = self.platform.prefix.as_str();
        let is_doubtful = !self.is_known(whole) || self.doubts_prefix && whole == base;
        let is_ending = move |known: &str| known.strip_prefix(base).is_some_and(|own| !own.is_empty() && whole.ends_with(own));
        let similar = self.owners.iter().take_while(move |_| is_doubtful).filter(move |(known, _)| is_ending(known));
        similar.flat_map(|(_, owners)| owners).filter(|it| it.http_cache.is_none())
    }

    fn is_known(&self, prefix: &str) -> bool {
        prefix == self.platform.prefix.as_str() || self.owners.contains_key(prefix)
    }

    /// Splits the key of an entry into its prefix, the name of its cache, and the rest. `None` for any other key.
    pub(super) fn locate<'a>(&'a self, key: &'a str) -> Option<(&'a str, Cow<'a, str>, &'a str)> {
        let base = self.platform.prefix.as_str().len();
        for (name, layout) in self.platform.layouts().filter(|(_, layout)| !layout.key_prefixes.is_empty()) {
            let mut splits = (base..key.len()).filter_map(|at| key.split_at_checked(at));
            let is_owned = |prefix: &str| self.is_known(prefix) || prefix.get(base..).and_then(tenant_of_prefix).is_some();
            if let Some((prefix, rest)) = splits.find(|(prefix, rest)| layout.key_prefixes.contains(rest) && is_owned(prefix)) {
                return Some((prefix, name.into(), rest));
            }
        }
        let splits = key.get(base..)?.match_indices(CACHES).filter_map(|(at, _)| {
            let (prefix, rest) = key.split_at_checked(base + at)?;
            let (name, rest) = rest.get(CACHES.len()..)?.split_once(':')?;
            Some((prefix, name, rest))
        });
        // A prefix can contain `cache:` too, and so can the rest. Of the known prefixes the longest counts, and of others the shortest.
        let rank = |prefix: &str| {
            let is_of_tenant = prefix.get(base..).and_then(tenant_of_prefix).is_some();
            (self.is_known(prefix).then_some(prefix.len()), is_of_tenant, !prefix.ends_with(char::is_alphanumeric))
        };
        let (prefix, name, rest) = splits.reduce(|best, next| if rank(next.0) > rank(best.0) { next } else { best })?;
        let is_of_lock = prefix.contains('{') && key.contains(COMPANION) && !self.is_known(prefix);
        (is_entry(rest) && !name.is_empty() && !is_of_lock).then_some((prefix, unescape(name)?, rest))
    }

    /// Whether a cache is not left out.
    pub(super) fn covers(&self, prefix: &str, name: &str) -> bool {
        let is = |only: &Option<String>, found: &str| only.as_deref().is_none_or(|only| only == found);
        let has_tenant = |prefix| self.owners_of(&prefix, name).iter().any(|it| it.tenant == self.only_tenant);
        (self.has_longer_prefixes || is(&self.only_prefix, prefix))
            && is(&self.only_cache, name)
            && (self.only_tenant.is_none() || Prefix::new(prefix).is_ok_and(has_tenant))
    }

    /// `None` for a cache that is left out.
    pub(super) fn open(&self, prefix: &str, name: &str) -> Option<OwnedCache> {
        let mut owners = self.owners_of(&Prefix::new(prefix).ok().filter(|_| self.covers(prefix, name))?, name);
        let (tenants, is_known) = (tenants(&owners), self.is_known(prefix));
        // The platform's settings would call the plain values of that tenant current.
        let is_unclear = is_known && self.similar_owners(prefix).any(|it| !it.caches.encrypts_like(&self.platform, name));
        // Routes that share a cache have separate responses. Tenants that share one have to read all its entries.
        owners.retain(|it| self.only_tenant.is_none() || it.tenant == self.only_tenant || it.http_cache.is_some());
        let mut handles = Vec::<Handle>::new();
        for Owner { tenant, caches, http_cache, .. } in owners {
            let cache = match http_cache {
                _ if is_unclear => Err(unclear(prefix, name, &tenants)),
                #[cfg(feature = "http-cache")]
                Some(_) => caches.responses(name).open(),
                _ => caches.cache(name).open(),
            };
            let is_wanted = self.only_tenant.is_none() || tenant == self.only_tenant;
            let handle = Handle { is_wanted, is_http: http_cache.is_some(), cache };
            // A thousand routes can share a cache, and each entry is judged for each handle.
            if !handles.iter().any(|known| known.is_like(&handle)) {
                handles.push(handle);
            }
        }
        let patterns = Some(&self.unknown_tenants).filter(|patterns| !is_known && !patterns.is_empty());
        let is_chosen = patterns.map(|patterns| patterns.iter().any(|pattern| pattern.matches(prefix)));
        Some(OwnedCache { prefix: prefix.to_owned(), name: name.to_owned(), tenants, handles, is_known, is_chosen })
    }
}

impl Handle {
    fn is_like(&self, other: &Self) -> bool {
        (self.is_wanted, self.is_http) == (other.is_wanted, other.is_http)
            && matches!((&self.cache, &other.cache), (Ok(one), Ok(other)) if one.inner.pipeline.decodes_like(&other.inner.pipeline))
    }
}

impl OwnedCache {
    /// A cache whose caller is its owner.
    pub(super) fn of(cache: &Cache) -> Self {
        let handles = vec![Handle { is_wanted: true, is_http: false, cache: Ok(cache.clone()) }];
        Self { name: cache.name().to_owned(), handles, is_known: true, ..Self::default() }
    }

    /// An entry belongs to the owners that can read most of it. `None` for an entry that is left out.
    pub(super) fn verdict(&self, key: &str, stamp: Stamp) -> Option<Verdict<'_>> {
        let outdated = |handle: &Handle| match &handle.cache {
            // Any program may have written it.
            _ if stamp == Stamp::Bare && !self.is_known => Outdated::NOTHING,
            Ok(cache) => cache.inner.pipeline.outdated(key, stamp),
            Err(why) => Outdated::unreadable(why.clone()),
        };
        if let [owner] = &self.handles[..] {
            return Some(Verdict { owner, outdated: outdated(owner), rivals: Vec::new() });
        }
        let rank = |(owner, it): &(&Handle, Outdated)| (it.key.is_ok(), it.stages.is_ok(), it.stages.is_ok() && owner.is_http);
        let mut readers: Vec<_> = self.handles.iter().map(|owner| (owner, outdated(owner))).collect();
        let best = readers.iter().map(rank).max()?;
        readers.retain(|reader| rank(reader) == best && reader.0.is_wanted);
        // The entry is current only if it is so for all of them.
        readers.sort_by_key(|(_, it)| (it.key == Ok(true), it.stages == Ok(true)));
        let (owner, outdated) = readers.pop()?;
        Some(Verdict { owner, outdated, rivals: readers.into_iter().map(|(rival, _)| rival).collect() })
    }

    pub(super) fn unclear(&self) -> Error {
        unclear(&self.prefix, &self.name, &self.tenants)
    }
}

fn tenants(owners: &[Owner]) -> BTreeSet<Option<String>> {
    owners.iter().map(|it| it.tenant.clone()).collect()
}

fn unclear(prefix: &str, cache: &str, tenants: &BTreeSet<Option<String>>) -> Error {
    let owners: Vec<_> =
        tenants.iter().map(|it| it.as_ref().map_or_else(|| "the platform".to_owned(), |it| format!("{it:?}"))).collect();
    Invalid::UnclearOwner { prefix: prefix.to_owned(), cache: cache.to_owned(), owners: owners.join(" or ") }.into()
}
