//! Decides what a change of a tenant's policy means for guests that were given another policy.
//!
//! They never get more than they were given, and they lose what the tenant loses:
//!
//! - While the tenant lacks anything of one kind that it had when the policy was given, they keep of that kind only what it has.
//! - While the tenant lacks a right that it got later, they lack that right too. Their other rights stay.
//! - A limit of the tenant applies to them while it is lower than it was then, or lower than theirs after it has reached theirs.

use std::cmp::Reverse;
use std::time::Duration;

use crate::glob::Glob;
use crate::guest::{CallLimits, Directory, Grant, Names};
use crate::runtime::{AllowedHost, GuestPolicy};

/// How many withdrawn rights of one kind are remembered one by one.
const MAX_WITHDRAWN: usize = 256;

/// The policy that some guests were given, and what matters of their tenant's policies since.
#[derive(Debug)]
pub(super) struct GivenPolicy {
    own: GuestPolicy,
    locks: History<Glob>,
    lock_classes: History<Glob>,
    caches: History<Glob>,
    directories: History<Directory>,
    hosts: History<Option<AllowedHost>>,
    /// A limit of the tenant that is below its threshold applies to the guests too.
    thresholds: CallLimits,
    reuse_threshold: u32,
}

impl GivenPolicy {
    pub(super) fn new(own: GuestPolicy, of_tenant: &GuestPolicy) -> Self {
        let Grant { locks, lock_classes, caches, directories, network: _ } = &of_tenant.grant;
        Self {
            own,
            locks: History::new(locks.patterns()),
            lock_classes: History::new(lock_classes.patterns()),
            caches: History::new(caches.patterns()),
            directories: History::new(directories.clone()),
            hosts: History::new(reach(of_tenant)),
            thresholds: of_tenant.get_call_limits(),
            reuse_threshold: of_tenant.reuse,
        }
    }

    /// Takes the tenant's next policy, and returns what the guests have from now on.
    pub(super) fn follow(&mut self, present: &GuestPolicy) -> GuestPolicy {
        let own = &self.own;
        let all_limits = [own.get_call_limits(), self.thresholds, present.get_call_limits()];
        let reuse = [own.reuse, self.reuse_threshold, present.reuse];
        (self.thresholds, self.reuse_threshold) = (limits(Limit::Threshold, &all_limits), Limit::Threshold.of(reuse));
        let names = |history: &mut History<Glob>, of: fn(&Grant) -> &Names| {
            Names::of_patterns(history.follow(&of(&own.grant).patterns(), &of(&present.grant).patterns()))
        };
        let hosts = self.hosts.follow(&reach(own), &reach(present));
        let mut policy = own.clone().call_limits(limits(Limit::OfGuests, &all_limits));
        policy.grant = Grant {
            locks: names(&mut self.locks, |grant| &grant.locks),
            lock_classes: names(&mut self.lock_classes, |grant| &grant.lock_classes),
            caches: names(&mut self.caches, |grant| &grant.caches),
            directories: self.directories.follow(&own.grant.directories, &present.grant.directories),
            network: hosts.contains(&None),
        };
        policy.hosts = hosts.into_iter().flatten().collect();
        policy.reuse = Limit::OfGuests.of(reuse);
        policy.tenant_quotas(present.tenant_quotas.clone())
    }
}

/// The tenant's rights of one kind.
#[derive(Debug)]
struct History<T> {
    /// What it had when the guests got their policy.
    first: Vec<T>,
    /// What it has had in common with the guests at any time since.
    shared: Vec<T>,
}

impl<T: Right> History<T> {
    fn new(first: Vec<T>) -> Self {
        Self { first, shared: Vec::new() }
    }

    /// What is left of the `given` rights. Of two patterns that only overlap, neither is kept.
    fn follow(&mut self, given: &[T], present: &[T]) -> Vec<T> {
        for own in given {
            for right in present.iter().filter(|right| right.overlaps(own)) {
                include(&mut self.shared, if right.covers(own) { own } else { right });
            }
        }
        let withdrawn: Vec<_> =
            self.shared.iter().filter(|right| !present.iter().any(|one| one.reaches(right))).cloned().collect();
        let is_withdrawn = |own: &T| withdrawn.iter().any(|right| right.overlaps(own));
        if withdrawn.len() > MAX_WITHDRAWN {
            // From now on, these come back only if the tenant gets them whole.
            self.shared.retain(|right| has(present, right));
            given.iter().filter(|own| is_withdrawn(own)).for_each(|own| include(&mut self.shared, own));
        }
        let has_first = self.first.iter().all(|right| has(present, right));
        if has_first && withdrawn.is_empty() {
            return given.to_vec();
        }
        let whole = given.iter().filter(|own| has(present, own) || has_first && !is_withdrawn(own));
        let mut rights = Vec::new();
        whole.chain(present.iter().filter(|right| has(given, right))).for_each(|right| include(&mut rights, right));
        rights
    }
}

trait Right: Clone {
    /// Whether this allows all that the other one does. In doubt it does not.
    fn covers(&self, other: &Self) -> bool;

    /// The same, but under any name.
    fn reaches(&self, other: &Self) -> bool {
        self.covers(other)
    }

    /// Whether both allow something in common. In doubt they do.
    fn overlaps(&self, other: &Self) -> bool;
}

impl Right for Glob {
    fn covers(&self, other: &Self) -> bool {
        Glob::covers(self, other)
    }

    fn overlaps(&self, other: &Self) -> bool {
        Glob::overlaps(self, other)
    }
}

impl Right for Directory {
    fn covers(&self, other: &Self) -> bool {
        Directory::covers(self, other)
    }

    fn reaches(&self, other: &Self) -> bool {
        (self.write || !other.write) && other.host.strip_prefix(&self.host).is_ok_and(|rest| rest.iter().all(|part| part != ".."))
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.host.starts_with(&other.host) || other.host.starts_with(&self.host)
    }
}

/// `None` stands for the whole network.
impl Right for Option<AllowedHost> {
    fn covers(&self, other: &Self) -> bool {
        self.as_ref().is_none_or(|one| other.as_ref().is_some_and(|other| one.covers(other)))
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.as_ref().zip(other.as_ref()).is_none_or(|(one, other)| one.overlaps(other))
    }
}

fn reach(policy: &GuestPolicy) -> Vec<Option<AllowedHost>> {
    policy.hosts.iter().cloned().map(Some).chain(policy.grant.network.then_some(None)).collect()
}

fn has<T: Right>(rights: &[T], right: &T) -> bool {
    rights.iter().any(|one| one.covers(right))
}

fn include<T: Right>(rights: &mut Vec<T>, right: &T) {
    if !has(rights, right) {
        // A directory must not be there both read-only and writable.
        rights.retain(|former| !right.covers(former));
        rights.push(right.clone());
    }
}

/// The two results of a change for each limit.
#[derive(Clone, Copy)]
enum Limit {
    OfGuests,
    Threshold,
}

impl Limit {
    /// For a limit that allows more if it is higher.
    fn of<T: Ord>(self, [given, threshold, present]: [T; 3]) -> T {
        match self {
            Self::OfGuests if present < threshold => given.min(present),
            Self::OfGuests => given,
            Self::Threshold if present >= given => given,
            Self::Threshold => threshold,
        }
    }

    /// For a limit that a policy can lack.
    fn of_optional<T: Ord>(self, all: [Option<T>; 3]) -> Option<T> {
        self.of(all.map(|one| (one.is_none(), one))).1
    }
}

fn limits(limit: Limit, all: &[CallLimits; 3]) -> CallLimits {
    let number = |of: fn(CallLimits) -> u64| limit.of(all.map(of));
    let time = |of: fn(CallLimits) -> Duration| limit.of(all.map(of));
    CallLimits {
        memory: number(|one| one.memory),
        table: number(|one| one.table),
        deadline: limit.of_optional(all.map(|one| one.deadline)),
        processor_time: limit.of_optional(all.map(|one| one.processor_time)),
        call_bytes: number(|one| one.call_bytes),
        resources: number(|one| one.resources),
        calls: number(|one| one.calls),
        bytes: number(|one| one.bytes),
        output: number(|one| one.output),
        write_bytes: limit.of_optional(all.map(|one| one.write_bytes)),
        lock_names: number(|one| one.lock_names),
        max_lease: time(|one| one.max_lease),
        min_retry: limit.of(all.map(|one| Reverse(one.min_retry))).0,
        http_response: time(|one| one.http_response),
        http_body: number(|one| one.http_body),
        http_concurrency: limit.of(all.map(|one| one.http_concurrency)),
        http_wait: time(|one| one.http_wait),
        disconnect_grace: time(|one| one.disconnect_grace),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn caches(patterns: &[String]) -> GuestPolicy {
        GuestPolicy::default().grant(Grant { caches: Names::matching(patterns).unwrap(), ..Grant::none() })
    }

    /// The policy of guests after each change of their tenant's.
    fn follow(given: &GuestPolicy, of_tenant: &[GuestPolicy]) -> Vec<GuestPolicy> {
        let mut given = GivenPolicy::new(given.clone(), &of_tenant[0]);
        of_tenant[1..].iter().map(|present| given.follow(present)).collect()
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
            all.extend(tried.iter().filter(|name| names.contain(name)).map(|name| format!("{kind} {name}")));
        }
        let reaches = |host: &&str| *network || policy.hosts.iter().any(|one| one.covers(&host.parse().unwrap()));
        all.extend(HOSTS.into_iter().chain(["c.test:1"]).filter(reaches).map(String::from));
        for path in PATHS {
            for directory in directories.iter().filter(|directory| path.starts_with(&directory.guest)) {
                all.extend([false, directory.write].map(|write| format!("{path} {write}")));
            }
        }
        all
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn narrowing_keeps_no_withdrawn_right_and_adds_none(given in policies(), of_tenant in prop::collection::vec(policies(), 2..7)) {
            let mut ever = allowed(&of_tenant[0]);
            for (have, present) in follow(&given, &of_tenant).iter().map(allowed).zip(of_tenant[1..].iter().map(allowed)) {
                prop_assert!(have.is_subset(&allowed(&given)) && have.is_disjoint(&(&ever - &present)), "{have:?}");
                ever.extend(present);
            }
        }

        #[test]
        fn narrowing_takes_only_the_withdrawn_names_after_a_change_is_undone(
            given in prop::collection::vec("[a-f]", 0..4),
            mut steps in prop::collection::vec(prop::collection::vec("[a-f]", 0..3), 1..6),
        ) {
            steps.push(steps[0].clone());
            let last = follow(&caches(&given), &steps.iter().map(|step| caches(step)).collect::<Vec<_>>()).pop().unwrap();
            for name in &given {
                prop_assert_eq!(last.grant.caches.contain(name), steps[0].contains(name) || !steps.concat().contains(name));
            }
        }

        #[test]
        fn narrowing_applies_a_limit_that_is_lowered_from_its_first_value_or_from_the_given_one(
            given in 1..6_u64,
            steps in prop::collection::vec(1..6_u64, 2..7),
        ) {
            let policy = |memory: &u64| GuestPolicy::default().call_limits(CallLimits::default().memory(*memory));
            for (at, have) in (1..).zip(follow(&policy(&given), &steps.iter().map(policy).collect::<Vec<_>>())) {
                let applies = steps[at] < steps[0] || steps[..at].iter().any(|earlier| *earlier >= given);
                prop_assert_eq!(have.get_call_limits().memory, if applies { given.min(steps[at]) } else { given });
            }
        }
    }

    #[test]
    fn narrowing_remembers_a_bounded_number_of_withdrawn_names() {
        let mut given = GivenPolicy::new(caches(&["job-*".to_owned(), "own".to_owned()]), &caches(&[]));
        for number in 0..3 * MAX_WITHDRAWN {
            let name = format!("job-{number}");
            let have = given.follow(&caches(std::slice::from_ref(&name))).grant.caches;
            assert!(have.contain(&name) && have.contain("own") && have.contain("job-0") == (number == 0));
            assert!(given.caches.shared.len() <= MAX_WITHDRAWN + 1);
        }
    }

    #[test]
    fn narrowing_leaves_a_directory_that_the_tenant_gets_as_part_of_a_larger_one() {
        let policy = |host: &str| {
            GuestPolicy::default().grant(Grant {
                directories: vec![Directory { host: host.into(), guest: host.to_owned(), write: true }],
                ..Grant::none()
            })
        };
        let followed = follow(&policy("/a/in"), &[caches(&[]), policy("/a/in"), policy("/a"), caches(&[])]);
        assert_eq!(followed.iter().map(|policy| policy.grant.directories.len()).collect::<Vec<_>>(), [1, 1, 0]);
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
