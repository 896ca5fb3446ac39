//! The encryption of `[cache]` and `[caches]` changes only with a restart. Until then, no reload may give those caches a new writer.

use std::collections::BTreeMap;

use bellwether::Caches;
use bellwether::config::HttpConfig;
use bellwether::guest::Names;

use super::guest::Guest;
use crate::failure::{Failure, status};

/// No cache can have this name, so it has the settings of all caches.
const ANY_CACHE: &str = "";

/// What is served, or would be after a restart.
#[derive(Clone, Copy)]
pub(super) struct Served<'a> {
    pub(super) caches: &'a Caches,
    pub(super) guests: &'a BTreeMap<String, Guest>,
    pub(super) http: &'a HttpConfig,
}

/// Refuses a new guest, build, grant or route whose values would not get the key that the edited file gives them.
pub(super) fn check(unapplied: &[String], running: Served<'_>, edited: Served<'_>) -> Result<(), Failure> {
    for (setting, cache) in unapplied.iter().filter_map(|setting| Some((setting, cache_of(setting)?))) {
        for (name, guest) in edited.guests {
            let policy = guest.planned_policy();
            let differs =
                |cache: &str| !policy.route_caches(running.caches).encrypts_like(&policy.route_caches(edited.caches), cache);
            let same_build = running.guests.get(name).filter(|it| it.handler().digest() == guest.handler().digest());
            let new_routes = edited.http.routes.iter().filter(|it| it.guest() == name && !running.http.routes.contains(it));
            let unchanged = same_build.filter(|_| new_routes.clone().next().is_none());
            let gains_cache =
                gains(unchanged.map_or(&Names::None, |it| &it.planned_policy().grant.caches), &policy.grant.caches, cache);
            let mut http_caches = new_routes.filter_map(|route| route.cache()).filter(|it| [ANY_CACHE, it].contains(&cache));
            if gains_cache && differs(cache) || http_caches.any(differs) {
                let why = format!("`{setting}` needs a restart: until then, the guest {name} would store values without it");
                return Err(Failure::new(status::CONFIG, why));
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
