//! A server has to be told its store. With a store in memory that nobody has asked for, each of its processes would have its own
//! locks and entries. It also says at its start if the store refuses locks.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::config::HttpConfig;

use super::guest::Guest;
use super::listener::Address;
use crate::failure::{Failure, status};
use crate::held_locks::warn_of_refusals;
use crate::settings::NamedStores;

/// How long the start waits for the answer of the store. The warning follows later if the store is slow.
const ANSWER_TIME: Duration = Duration::from_millis(200);

/// Warns if guests may use locks, and the store refuses them. The server starts anyway, because caches work.
pub(super) async fn warn_of_refused_locks(runtime: &Runtime, guests: &BTreeMap<String, Guest>) {
    if guests.values().any(may_use_locks) {
        let _ = tokio::time::timeout(ANSWER_TIME, tokio::spawn(warn_of_refusals(runtime.lock_store()))).await;
    }
}

fn may_use_locks(guest: &Guest) -> bool {
    guest.may_use_store() && !guest.planned_policy().grant.locks.is_empty()
}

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
        let what = if may_use_locks(guest) && !named.of_locks {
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
