//! The policy of guests that were given one of their own: what both that policy and their tenant's present one allow.

use crate::glob::Glob;
use crate::guest::{CallLimits, Directory, Grant, Names};
use crate::runtime::{AllowedHost, GuestPolicy};

/// What both policies allow. The environment and the settings are those of `given`, and the quotas are the tenant's.
pub(super) fn intersection(given: &GuestPolicy, of_tenant: &GuestPolicy) -> GuestPolicy {
    let (own, tenant) = (&given.grant, &of_tenant.grant);
    let grant = Grant {
        locks: names(&own.locks, &tenant.locks),
        lock_classes: names(&own.lock_classes, &tenant.lock_classes),
        caches: names(&own.caches, &tenant.caches),
        directories: common(&own.directories, &tenant.directories, directory, Directory::covers),
        network: own.network && tenant.network,
    };
    let hosts = match (own.network, tenant.network) {
        (_, true) => given.hosts.clone(),
        (true, false) => of_tenant.hosts.clone(),
        (false, false) => common(&given.hosts, &of_tenant.hosts, AllowedHost::intersection, AllowedHost::covers),
    };
    GuestPolicy {
        grant,
        hosts,
        call_limits: limits(&given.call_limits, &of_tenant.call_limits),
        reuse: given.reuse.min(of_tenant.reuse),
        tenant_quotas: of_tenant.tenant_quotas.clone(),
        ..given.clone()
    }
}

/// What each pair of rights has in common, without the rights that another one covers.
fn common<T>(given: &[T], of_tenant: &[T], both: fn(&T, &T) -> Option<T>, covers: fn(&T, &T) -> bool) -> Vec<T> {
    let mut rights: Vec<T> = Vec::new();
    for right in given.iter().flat_map(|own| of_tenant.iter().filter_map(move |other| both(own, other))) {
        // A directory must not be there both read-only and writable.
        if !rights.iter().any(|kept| covers(kept, &right)) {
            rights.retain(|kept| !covers(&right, kept));
            rights.push(right);
        }
    }
    rights
}

/// Of two patterns, the one that the other covers. Two that only overlap have no common pattern, and give nothing.
fn names(given: &Names, of_tenant: &Names) -> Names {
    let narrower =
        |own: &Glob, other: &Glob| if other.covers(own) { Some(own) } else { own.covers(other).then_some(other) }.cloned();
    Names::of_patterns(common(&given.patterns(), &of_tenant.patterns(), narrower, Glob::covers))
}

/// A directory that both have, under the guest's name for it. One inside the tenant's does not count: it may be a link that leads
/// out, and the tenant's guests can make it one at any time.
fn directory(given: &Directory, of_tenant: &Directory) -> Option<Directory> {
    (given.host == of_tenant.host).then(|| Directory { write: given.write && of_tenant.write, ..given.clone() })
}

fn limits(one: &CallLimits, other: &CallLimits) -> CallLimits {
    /// `None` is no limit.
    fn lower<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
        one.into_iter().chain(other).min()
    }
    CallLimits {
        memory: one.memory.min(other.memory),
        table: one.table.min(other.table),
        deadline: lower(one.deadline, other.deadline),
        spares_plugins: one.spares_plugins && other.spares_plugins,
        processor_time: lower(one.processor_time, other.processor_time),
        call_bytes: one.call_bytes.min(other.call_bytes),
        resources: one.resources.min(other.resources),
        calls: one.calls.min(other.calls),
        bytes: one.bytes.min(other.bytes),
        output: one.output.min(other.output),
        write_bytes: lower(one.write_bytes, other.write_bytes),
        lock_names: one.lock_names.min(other.lock_names),
        max_lease: one.max_lease.min(other.max_lease),
        min_retry: one.min_retry.max(other.min_retry),
        http_response: one.http_response.min(other.http_response),
        http_body: one.http_body.min(other.http_body),
        http_concurrency: one.http_concurrency.min(other.http_concurrency),
        http_wait: one.http_wait.min(other.http_wait),
        disconnect_grace: lower(one.disconnect_grace, other.disconnect_grace),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::runtime::allowed_host::Reach;

    fn caches(patterns: &[&str]) -> GuestPolicy {
        GuestPolicy::default().grant(Grant { caches: Names::matching(patterns).unwrap(), ..Grant::none() })
    }

    fn patterns() -> impl Strategy<Value = Vec<String>> {
        prop::collection::vec(r"(a|b|\*|\?|\[ab\]|\[\^a\]){1,3}", 0..3)
    }

    prop_compose! {
        fn policies()(
            names in [patterns(), patterns(), patterns()],
            hosts in prop::sample::subsequence(&HOSTS, 0..3),
            network in prop::bool::weighted(0.2),
            directories in prop::collection::btree_map(prop::sample::select(&PATHS), any::<bool>(), 0..3),
        ) -> GuestPolicy {
            let [locks, lock_classes, caches] = names.map(|patterns| Names::matching(patterns).unwrap());
            let directories = directories.into_iter().map(|(path, write)| Directory { host: path.into(), guest: path.into(), write });
            let policy = GuestPolicy::default().grant(Grant { locks, lock_classes, caches, directories: directories.collect(), network });
            hosts.iter().fold(policy, |policy, host| policy.allow(host.parse().unwrap()))
        }
    }

    const HOSTS: [&str; 7] = ["a.test:1", "a.test:2", "a.test:*", "b.test:1", "*:1", "*.test:*", "*.a.test:1"];
    const PATHS: [&str; 3] = ["/a", "/a/b", "/c"];

    /// What a policy allows, of a fixed list of attempts.
    fn allowed(policy: &GuestPolicy) -> BTreeSet<String> {
        let (Grant { locks, lock_classes, caches, directories, network }, mut all) = (&policy.grant, BTreeSet::new());
        for (kind, names) in [("lock", locks), ("class", lock_classes), ("cache", caches)] {
            let tried = ["a", "b", "c", "aa", "ab", "ba", "bb", "ca", "aab", "aba", "abc", "bab", "abab"];
            all.extend(tried.iter().filter(|name| names.contain(name)).map(|name| format!("name {kind} {name}")));
        }
        for (host, port) in ["a.test", "b.test", "b.a.test", "c.other"].into_iter().flat_map(|host| [(host, 1), (host, 2)]) {
            let of_hosts = policy.hosts.iter().filter(|one| one.has_port(port)).filter_map(|one| one.reach(host));
            let widest = of_hosts.chain(network.then_some(Reach::Anywhere)).max();
            let reaches = [Reach::Public, Reach::Anywhere].into_iter().filter(|reach| Some(*reach) <= widest);
            all.extend(reaches.map(|reach| format!("{host}:{port} {reach:?}")));
        }
        all.extend(directories.iter().flat_map(|one| [false, one.write].map(|write| format!("{} {write}", one.guest))));
        all
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn intersection_allows_only_what_both_policies_allow(given in policies(), of_tenant in policies()) {
            let (have, both) = (allowed(&intersection(&given, &of_tenant)), &allowed(&given) & &allowed(&of_tenant));
            prop_assert!(have.is_subset(&both), "{have:?}");
            // Only patterns of names can lose something.
            prop_assert!(both.difference(&have).all(|lost| lost.starts_with("name ")), "{have:?}");
        }

        #[test]
        fn intersection_with_all_rights_takes_nothing(policy in policies()) {
            let directories = PATHS.map(|path| Directory { host: path.into(), guest: path.to_owned(), write: true }).into();
            let all = GuestPolicy::default().grant(Grant { directories, network: true, ..Grant::all() });
            for (given, of_tenant) in [(&policy, &all), (&all, &policy), (&policy, &policy)] {
                prop_assert_eq!(allowed(&intersection(given, of_tenant)), allowed(&policy));
            }
        }
    }

    #[test]
    fn intersection_keeps_the_narrower_pattern() {
        let have = intersection(&caches(&["job-*", "a", "b"]), &caches(&["job-1", "a*", "c"]));
        assert_eq!(have.grant, caches(&["job-1", "a"]).grant);
    }

    #[test]
    fn intersection_has_only_the_directories_that_both_name() {
        let at = |host: &str, guest: &str, write| Directory { host: host.into(), guest: guest.to_owned(), write };
        let given = at("/srv/shop", "/data", true);
        assert_eq!(directory(&given, &at("/srv/shop/", "/", false)), Some(at("/srv/shop", "/data", false)));
        for other in ["/srv", "/srv/shop/link", "/srv/shops", "/srv/shop/../other"] {
            assert_eq!(directory(&given, &at(other, "/", true)), None, "{other}");
        }
    }

    #[test]
    fn intersection_takes_a_time_that_only_one_policy_sets() {
        let (unset, minute) = (CallLimits::default(), Duration::from_mins(1));
        let set = unset.deadline(minute).disconnect_grace(minute);
        assert_eq!([limits(&unset, &set), limits(&set, &unset)], [set; 2]);
        assert_eq!(limits(&unset.deadline(None), &unset), unset, "only both together lift the deadline of plugins");
    }

    #[test]
    fn intersection_has_the_stricter_one_of_each_limit() {
        let (short, long) = (Duration::from_secs(1), Duration::from_secs(2));
        let policy = |limits, reuse| GuestPolicy::default().call_limits(limits).reuse(reuse);
        let one = policy(CallLimits::default().memory(10).table(9).deadline(long).min_retry(short), 5);
        let other = policy(CallLimits::default().memory(20).table(8).processor_time(short).min_retry(long), 3);
        let both = policy(CallLimits::default().memory(10).table(8).deadline(long).processor_time(short).min_retry(long), 3);
        assert_eq!([intersection(&one, &other), intersection(&other, &one)], [both.clone(), both]);
    }
}
