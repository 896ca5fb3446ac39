//! The encryption of `[cache]` and `[caches]` changes only with a restart. Until then, no reload may give those caches a new writer.

use std::collections::BTreeMap;

use bellwether::Caches;
use bellwether::config::{HttpConfig, HttpRoute};
use bellwether::guest::Names;

use super::guest::Guest;
use super::plan::Plan;
use crate::failure::{Failure, status};

/// No cache can have this name, so it has the settings of all caches.
const ANY_CACHE: &str = "";

/// Refuses a new guest, grant or route whose values would not get the key that the edited file gives them, and holds back the new
/// builds of the other guests that write there. `caches` are those of this process, and those after a restart.
pub(super) fn check(
    unapplied: &[String],
    [running, edited]: &[Caches; 2],
    guests: &BTreeMap<String, Guest>,
    http: &HttpConfig,
    plan: &mut Plan,
) -> Result<(), Failure> {
    for (setting, cache) in unapplied.iter().filter_map(|setting| Some((setting, cache_of(setting)?))) {
        // Its tenants can have any cache.
        for planned in plan.admin.iter_mut().flat_map(|(_, plans)| plans.values_mut()) {
            let why = format!("`{setting}` needs a restart: until then, a new plugin or right would store values without it");
            planned.hold = Some(Failure::new(status::CONFIG, why));
        }
        for (name, guest) in &mut plan.guests {
            let policy = &guest.policy;
            let differs = |cache: &str| !policy.route_caches(running).encrypts_like(&policy.route_caches(edited), cache);
            let routes = plan.http.routes.iter().filter(|it| it.guest() == name);
            let new_routes = routes.clone().filter(|it| !http.routes.contains(it));
            let unchanged = guests.get(name).filter(|it| it.can_follow(guest) && new_routes.clone().next().is_none());
            let gains_cache = |former| gains(former, &policy.grant.caches, cache) && differs(cache);
            let has_http_cache =
                |route: &HttpRoute| route.cache().is_some_and(|it| [ANY_CACHE, it].contains(&cache) && differs(it));
            let why = format!("`{setting}` needs a restart: until then, the guest {name} would store values without it");
            let former = unchanged.map_or(&Names::None, |it| &it.plan.policy.grant.caches);
            if gains_cache(former) || new_routes.into_iter().any(has_http_cache) {
                return Err(Failure::new(status::CONFIG, why));
            }
            if gains_cache(&Names::None) || routes.into_iter().any(has_http_cache) {
                guest.hold = Some(Failure::new(status::CONFIG, why));
            }
        }
    }
    Ok(())
}

/// The cache whose encryption a setting belongs to.
fn cache_of(setting: &str) -> Option<&str> {
    match setting.rsplit_once(".encryption")?.0 {
        "cache" => Some(ANY_CACHE),
        table => table.strip_prefix("caches."),
    }
}

fn gains(former: &Names, edited: &Names, cache: &str) -> bool {
    if cache == ANY_CACHE { !former.covers(edited) } else { edited.contain(cache) && !former.contain(cache) }
}
