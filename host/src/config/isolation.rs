//! The rules that keep the tenants of a configuration apart. Each rule needs more than one table.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::build::Refused;
use super::{ConfiguredGuest, HttpRoute};
use crate::names::CACHES;
use crate::runtime::GuestPolicy;

type Guests = BTreeMap<String, ConfiguredGuest>;

/// Refuses guests that could use each other's data, unless both ask for that. A guest without locks and caches has no data.
///
/// A missing prefix is never filled in, because the guest's entries are stored without one.
pub(super) fn check_prefixes(guests: &Guests, routes: &[HttpRoute]) -> Result<(), Refused> {
    let has_data = |guest: &&ConfiguredGuest| !guest.policy.grant.locks.is_empty() || !guest.policy.grant.caches.is_empty();
    let mut owners: Vec<_> = guests.values().filter(has_data).collect();
    owners.sort_by_key(|guest| (&guest.policy.prefix, &guest.tenant));
    owners.dedup_by_key(|guest| &guest.tenant);
    let mut rest = owners.iter().peekable();
    while let Some(first) = rest.next() {
        // In this order, a prefix is directly followed by all that begin with it.
        while let Some(other) = rest.next_if(|next| next.policy.prefix.starts_with(&first.policy.prefix)) {
            if !first.policy.shared_prefix || !other.policy.shared_prefix {
                let (name, prefix) = (&other.name, &other.policy.prefix);
                let how = if first.policy.prefix.is_empty() { "is missing".to_owned() } else { format!("overlaps {prefix:?}") };
                let why = format!(
                    "{how}, so this guest and the guest {name:?} could use each other's locks and entries: give each a `prefix` that \
                     is not the start of the other's, or set `shared_prefix = true` for both. Guests of one customer can name the same \
                     `tenant`. {STAYS}"
                );
                return Err(refuse(first, "prefix", why));
            }
        }
    }
    for guest in owners.iter().filter(|guest| !guest.policy.shared_prefix && overlaps_the_platform(&guest.policy)) {
        let is_of_another = |route: &HttpRoute| guests.get(route.guest()).is_some_and(|other| other.tenant != guest.tenant);
        if let Some(route) = routes.iter().find(|route| route.cache().is_some() && is_of_another(route)) {
            let how = if guest.policy.prefix.is_empty() { "is missing".to_owned() } else { format!("overlaps {CACHES:?}") };
            let why = format!(
                "{how}, so this guest could use the HTTP cache of the guest {:?}: give it a `prefix` of its own, or set \
                 `shared_prefix = true`. {STAYS}",
                route.guest()
            );
            return Err(refuse(guest, "prefix", why));
        }
    }
    Ok(())
}

const STAYS: &str = "Stored locks and entries do not move to a new prefix";

/// A runtime accepts an empty or overlapping prefix only if it is marked as shared. Those that [`check_prefixes`] has passed without
/// that mark expose no other guest's data.
pub(super) fn mark_shared_prefixes(guests: &mut Guests) {
    let prefixes: BTreeSet<_> = guests.values().map(|guest| (guest.policy.prefix.clone(), guest.tenant.clone())).collect();
    let (mut prefixes, mut overlapping) = (prefixes.iter().peekable(), HashSet::new());
    while let Some((first, tenant)) = prefixes.next() {
        while let Some((_, other)) = prefixes.next_if(|(next, _)| next.starts_with(first)) {
            overlapping.extend([tenant, other]);
        }
    }
    for guest in guests.values_mut() {
        guest.policy.shared_prefix |= overlaps_the_platform(&guest.policy) || overlapping.contains(&guest.tenant);
    }
}

/// The runtime's own caches include the HTTP caches of all routes.
fn overlaps_the_platform(policy: &GuestPolicy) -> bool {
    CACHES.starts_with(&policy.prefix) || policy.prefix.starts_with(CACHES)
}

/// Refuses a token that opens two tenants. A secret that cannot be read opens none.
pub(super) fn check_tokens(guests: &Guests) -> Result<(), Refused> {
    let mut owners = HashMap::new();
    for guest in guests.values() {
        for digest in guest.tokens.iter().flatten().flat_map(|tokens| &tokens.0) {
            if let Some(other) = owners.insert(digest, guest).filter(|other| other.tenant != guest.tenant) {
                let why = format!("also opens the guest {:?}: give each tenant tokens of its own", other.name);
                return Err(refuse(guest, "token", why));
            }
        }
    }
    Ok(())
}

/// Refuses a guest that would store plain values, although its file names keys in `[guest]`. Keys are secrets, so it does not inherit
/// them.
pub(super) fn check_encryption(guests: &Guests, routes: &[HttpRoute]) -> Result<(), Refused> {
    let cached: HashSet<_> = routes.iter().filter(|route| route.cache().is_some()).map(HttpRoute::guest).collect();
    let stores_values = |guest: &&ConfiguredGuest| !guest.policy.grant.caches.is_empty() || cached.contains(&*guest.name);
    let Some(guest) = guests.values().filter(|guest| !guest.states_encryption).find(stores_values) else { return Ok(()) };
    let why = "is missing, and a guest with a name does not get the keys of `[guest]`: give it keys, or write `encryption = \"none\"` to \
               store its values unencrypted. The keys of `[cache]` apply to all guests";
    Err(refuse(guest, "encryption", why.to_owned()))
}

fn refuse(guest: &ConfiguredGuest, field: &'static str, why: String) -> Refused {
    Refused::Conflict(field, why).within(&guest.table)
}
