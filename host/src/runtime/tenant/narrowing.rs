//! Decides what a change of a tenant's policy means for guests that were given another policy.
//!
//! They never get more than they were given. If the tenant loses anything of one kind, such as a cache, they keep of that kind only
//! what the tenant still has. They get it back when the tenant does.

use std::cmp::Reverse;
use std::time::Duration;

use crate::glob::Glob;
use crate::guest::{CallLimits, Directory, Grant, Names};
use crate::runtime::{AllowedHost, GuestPolicy};

/// A change of a tenant's own policy.
pub(super) struct Change<'a> {
    pub(super) before: &'a GuestPolicy,
    pub(super) after: &'a GuestPolicy,
}

impl Change<'_> {
    /// The new policy of guests that were `given` one, and `have` another by now.
    pub(super) fn apply(&self, given: &GuestPolicy, have: &GuestPolicy) -> GuestPolicy {
        let all = [given, have, self.before, self.after];
        let names =
            |of: fn(&Grant) -> &Names| Names::of_patterns(rights(&all.map(|one| of(&one.grant).patterns()), Glob::covers));
        let hosts = rights(&all.map(reach), |one, other| match (one, other) {
            (Some(one), Some(other)) => one.covers(other),
            (one, _) => one.is_none(),
        });
        let mut policy = given.clone().call_limits(limits(&all.map(GuestPolicy::get_call_limits)));
        policy.grant = Grant {
            locks: names(|grant| &grant.locks),
            lock_classes: names(|grant| &grant.lock_classes),
            caches: names(|grant| &grant.caches),
            directories: rights(&all.map(|one| one.grant.directories.clone()), Directory::covers),
            network: hosts.contains(&None),
        };
        policy.hosts = hosts.into_iter().flatten().collect();
        policy.reuse = limit(all.map(|one| one.reuse));
        policy.tenant_quotas(self.after.tenant_quotas.clone())
    }
}

/// The hosts of a policy. `None` stands for the whole network.
fn reach(policy: &GuestPolicy) -> Vec<Option<AllowedHost>> {
    policy.hosts.iter().cloned().map(Some).chain(policy.grant.network.then_some(None)).collect()
}

/// The rights of one kind. Of two patterns that only overlap, neither is kept.
fn rights<T: Clone>([given, have, before, after]: &[Vec<T>; 4], covers: impl Fn(&T, &T) -> bool) -> Vec<T> {
    let has = |all: &[T], right: &T| all.iter().any(|one| covers(one, right));
    let nothing_is_lost = before.iter().all(|right| has(after, right));
    let common = given.iter().filter(|right| has(after, right)).chain(after.iter().filter(|right| has(given, right)));
    let mut rights = if nothing_is_lost { have.clone() } else { Vec::new() };
    for right in common {
        if !has(&rights, right) {
            // A directory that becomes writable again must not be there twice.
            rights.retain(|former| !covers(right, former));
            rights.push(right.clone());
        }
    }
    rights
}

/// The same for a limit that allows more if it is higher.
fn limit<T: Ord>([given, have, before, after]: [T; 4]) -> T {
    given.min(if after < before { after } else { have.max(after) })
}

/// The same for a limit that a policy can lack.
fn optional_limit<T: Ord>(all: [Option<T>; 4]) -> Option<T> {
    limit(all.map(|one| (one.is_none(), one))).1
}

fn limits(all: &[CallLimits; 4]) -> CallLimits {
    let number = |of: fn(CallLimits) -> u64| limit(all.map(of));
    let time = |of: fn(CallLimits) -> Duration| limit(all.map(of));
    CallLimits {
        memory: number(|one| one.memory),
        table: number(|one| one.table),
        deadline: optional_limit(all.map(|one| one.deadline)),
        processor_time: optional_limit(all.map(|one| one.processor_time)),
        call_bytes: number(|one| one.call_bytes),
        resources: number(|one| one.resources),
        calls: number(|one| one.calls),
        bytes: number(|one| one.bytes),
        output: number(|one| one.output),
        write_bytes: optional_limit(all.map(|one| one.write_bytes)),
        lock_names: number(|one| one.lock_names),
        max_lease: time(|one| one.max_lease),
        min_retry: limit(all.map(|one| Reverse(one.min_retry))).0,
        http_response: time(|one| one.http_response),
        http_body: number(|one| one.http_body),
        http_concurrency: limit(all.map(|one| one.http_concurrency)),
        http_wait: time(|one| one.http_wait),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::prelude::*;

    use super::*;

    fn caches(patterns: &[String]) -> GuestPolicy {
        GuestPolicy::default().grant(Grant { caches: Names::matching(patterns).unwrap(), ..Grant::none() })
    }

    /// The policy of guests after each change of their tenant's.
    fn follow(given: &GuestPolicy, of_tenant: &[GuestPolicy]) -> Vec<GuestPolicy> {
        let mut have = given.clone();
        let mut next = |pair: &[GuestPolicy]| {
            have = Change { before: &pair[0], after: &pair[1] }.apply(given, &have);
            have.clone()
        };
        of_tenant.windows(2).map(&mut next).collect()
    }

    fn patterns() -> impl Strategy<Value = Vec<String>> {
        prop::collection::vec(r"(a|b|\*|\?|\[ab\]|\[\^a\]){1,3}", 0..3)
    }

    proptest! {
        #[test]
        fn narrowing_keeps_no_withdrawn_name_and_adds_none(given in patterns(), steps in prop::collection::vec(patterns(), 2..5)) {
            let (given, of_tenant) = (caches(&given), steps.iter().map(|step| caches(step)).collect::<Vec<_>>());
            let followed = follow(&given, &of_tenant);
            for name in ["a", "b", "c", "aa", "ab", "ba", "bb", "ca", "aab", "aba", "abc", "bab", "abab"] {
                let has = |policy: &GuestPolicy| policy.grant.caches.contain(name);
                for (step, have) in followed.iter().enumerate() {
                    let is_withdrawn = of_tenant[..=step].iter().any(has) && !has(&of_tenant[step + 1]);
                    prop_assert!(!has(have) || (has(&given) && !is_withdrawn), "{name} after change {step}");
                }
            }
        }
    }

    #[test]
    fn narrowing_leaves_what_the_change_does_not_concern() {
        let given =
            caches(&["own".to_owned()]).allow("a.test:1".parse().unwrap()).call_limits(CallLimits::default().table(u64::MAX));
        let before = GuestPolicy::default().grant(Grant { locks: Names::All, ..Grant::none() });
        let after = caches(&["other".to_owned()]).allow("b.test:1".parse().unwrap());
        assert_eq!(format!("{:?}", follow(&given, &[before, after])[0]), format!("{given:?}"));
    }

    #[test]
    fn narrowing_ends_when_the_tenant_gets_its_rights_back() {
        let policy = |write, network, memory, deadline: Option<Duration>| {
            let directories = vec![Directory { host: "/srv".into(), guest: "/".to_owned(), write }];
            let limits = CallLimits::default().memory(memory).deadline(deadline);
            GuestPolicy::default().grant(Grant { directories, network, ..Grant::all() }).call_limits(limits)
        };
        let (given, wide) = (policy(true, true, 50, None), policy(true, true, 100, None));
        let narrow = policy(false, false, 10, Some(Duration::from_secs(1))).allow("a.test:1".parse().unwrap());
        let followed = follow(&given, &[wide.clone(), narrow.clone(), wide]);
        assert_eq!(format!("{followed:#?}"), format!("{:#?}", [narrow, given]));
    }
}
