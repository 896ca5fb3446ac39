//! A server has to be told its store. With a store in memory that nobody has asked for, each of its processes would have its own
//! locks and entries. A store that refuses locks gets a warning at the start, and fails `config check --serve`.

use std::time::Duration;

use bellwether::Runtime;
use bellwether::config::HttpConfig;
use bellwether::store::StoreBuilder;
use tokio::time::timeout;

use super::listener::Address;
use super::plan::{Plan, PlannedGuest};
use crate::failure::{Failure, status};
use crate::held_locks::{refusal_of_locks, warn_of_refusals};
use crate::output;
use crate::settings::NamedStores;

/// How long the start waits for the answer of the store. The warning follows later if the store is slow.
const ANSWER_TIME: Duration = Duration::from_millis(200);

/// Warns if the store refuses locks. The server starts anyway, because caches work.
pub(super) async fn warn_of_refused_locks(runtime: &Runtime) {
    let _ = timeout(ANSWER_TIME, tokio::spawn(warn_of_refusals(runtime.lock_store()))).await;
}

/// Fails if this store says that it refuses locks. A store that cannot be asked within its own timeouts is no fault of the
/// configuration, which may be checked on another machine.
pub(super) async fn check_locks(store: Result<StoreBuilder, Failure>) -> Result<(), Failure> {
    let answer = async { Ok::<_, Failure>(refusal_of_locks(&*store?.lazy(false).open().await?).await?) };
    match Box::pin(answer).await {
        Ok(Some(refusal)) => return Err(Failure::new(status::CONFIG, refusal.to_string())),
        Ok(None) => {}
        Err(why) => output::note(&format!("this check cannot tell whether the store grants locks: {why}")),
    }
    Ok(())
}

/// Refuses guests that would use a store that is not named.
pub(super) fn check<'a>(
    named: NamedStores,
    guests: impl IntoIterator<Item = (&'a String, &'a PlannedGuest)>,
    http: &HttpConfig,
    listen: &Address,
) -> Result<(), Failure> {
    let refusal = |(name, guest): (&String, &PlannedGuest)| refusal(named, name, guest, guest.configured.is_some(), http, listen);
    guests.into_iter().find_map(refusal).map_or(Ok(()), Err)
}

/// The same for the plans of the admin API.
pub(super) fn check_plans(named: NamedStores, plan: &Plan, listen: &Address) -> Result<(), Failure> {
    check(named, plan.admin.iter().flat_map(|(_, plans)| plans), &HttpConfig::default(), listen)
}

/// A component of the command line gets locks and caches without asking, so only its imports say whether it needs a store.
pub(super) fn mark_component(named: NamedStores, plan: &mut Plan, listen: &Address) {
    for (name, guest) in plan.guests.iter_mut().filter(|(_, guest)| guest.configured.is_none()) {
        guest.missing_store = refusal(named, name, guest, true, &plan.http, listen);
    }
}

fn refusal(
    named: NamedStores,
    name: &str,
    guest: &PlannedGuest,
    uses_grant: bool,
    http: &HttpConfig,
    listen: &Address,
) -> Option<Failure> {
    let grant = &guest.policy.grant;
    // A file that is served only to this machine is being tried out.
    let what = if named.of_caches || guest.configured.is_none() && listen.is_local() {
        return None;
    } else if uses_grant && !grant.locks.is_empty() && !named.of_locks {
        "locks"
    } else if uses_grant && !grant.caches.is_empty() {
        "caches"
    } else if http.routes.iter().any(|route| route.cache().is_some() && route.guest() == name) {
        "HTTP cache"
    } else {
        return None;
    };
    let why = format!(
        "no store is named, so each process would have its own {what} for the guest {name}: give --store, BELLWETHER_STORE, or \
         `url` under [store]. For a single process, the store can be `memory:`"
    );
    Some(Failure::new(status::CONFIG, why))
}
