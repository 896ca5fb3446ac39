//! A server has to be told its store. With a store in memory that nobody has asked for, each of its processes would have its own
//! locks and entries.

use std::collections::BTreeMap;

use bellwether::config::HttpConfig;

use super::guest::Guest;
use super::listener::Address;
use crate::failure::{Failure, status};
use crate::settings::NamedStores;

/// Refuses guests that would use a store that is not named.
pub(super) fn check(
    named: NamedStores,
    guests: &BTreeMap<String, Guest>,
    http: &HttpConfig,
    listen: &Address,
) -> Result<(), Failure> {
    // A file that is served only to this machine is being tried out.
    for (name, guest) in guests.iter().filter(|(_, guest)| !named.of_caches && (guest.is_configured() || !listen.is_local())) {
        let grant = &guest.planned_policy().grant;
        let what = if guest.may_use_store() && !named.of_locks && !grant.locks.is_empty() {
            "locks"
        } else if guest.may_use_store() && !grant.caches.is_empty() {
            "caches"
        } else if http.routes.iter().any(|route| route.cache().is_some() && route.guest() == name) {
            "HTTP cache"
        } else {
            continue;
        };
        let why = format!(
            "no store is named, so each process would have its own {what} for the guest {name}: give --store, BELLWETHER_STORE, or \
             `url` under [store]. For a single process, the store can be `memory:`"
        );
        return Err(Failure::new(status::CONFIG, why));
    }
    Ok(())
}
