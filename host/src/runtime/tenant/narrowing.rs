//! Decides what a change of a tenant's policy means for guests that were given another policy.
//!
//! They never get more than they were given. While the tenant lacks anything of one kind that it had at that time, such as a cache,
//! they keep of that kind only what the tenant has. The policies in between do not count, so a change that is undone leaves no trace.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use crate::glob::Glob;
use crate::guest::{CallLimits, Directory, Grant, Names};
use crate::runtime::{AllowedHost, GuestPolicy};

/// The policy that some guests were given.
#[derive(Debug)]
pub(super) struct GivenPolicy {
    pub(super) own: GuestPolicy,
    /// What the tenant had at that time.
    pub(super) of_tenant: Arc<GuestPolicy>,
}

impl GivenPolicy {
    /// What the guests have while their tenant has the policy `present`.
    pub(super) fn under(&self, present: &GuestPolicy) -> GuestPolicy {
        let all @ [given, ..] = [&self.own, &*self.of_tenant, present];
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
        policy.tenant_quotas(present.tenant_quotas.clone())
    }
}

/// The hosts of a policy. `None` stands for the whole network.
fn reach(policy: &GuestPolicy) -> Vec<Option<AllowedHost>> {
    policy.hosts.iter().cloned().map(Some).chain(policy.grant.network.then_some(None)).collect()
}

/// The rights of one kind. Of two patterns that only overlap, neither is kept.
fn rights<T: Clone>([given, before, after]: &[Vec<T>; 3], covers: impl Fn(&T, &T) -> bool) -> Vec<T> {
    let has = |all: &[T], right: &T| all.iter().any(|one| covers(one, right));
    if before.iter().all(|right| has(after, right)) {
        return given.clone();
    }
    let common = given.iter().filter(|right| has(after, right)).chain(after.iter().filter(|right| has(given, right)));
    let mut rights = Vec::new();
    for right in common {
        if !has(&rights, right) {
            // A directory must not be there both read-only and writable.
            rights.retain(|former| !covers(right, former));
            rights.push(right.clone());
        }
    }
    rights
}

/// The same for a limit that allows more if it is higher.
fn limit<T: Ord>([given, before, after]: [T; 3]) -> T {
    if after < before { given.min(after) } else { given }
}

/// The same for a limit that a policy can lack.
fn optional_limit<T: Ord>(all: [Option<T>; 3]) -> Option<T> {
    limit(all.map(|one| (one.is_none(), one))).1
}

fn limits(all: &[CallLimits; 3]) -> CallLimits {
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
        let given = GivenPolicy { own: given.clone(), of_tenant: Arc::new(of_tenant[0].clone()) };
        of_tenant[1..].iter().map(|present| given.under(present)).collect()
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
                    let is_withdrawn = has(&of_tenant[0]) && !has(&of_tenant[step + 1]);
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
