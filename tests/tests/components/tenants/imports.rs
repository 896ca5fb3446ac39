//! Every function of the interfaces `lock` and `cache`: after a withdrawn grant, beyond a quota, and before a trap.
//!
//! The guest `probe` opens a lock and a cache, and gets a guard, a vacancy and a revision. It then waits for the lock `gate` while its
//! policy changes, and makes one call. A new function needs a line in [`IMPORTS`], and one in `tests/guests/probe/src/imports.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::cache::{Change, Found};
use bellwether::guest::{Grant, Names};
use bellwether::runtime::{Capture, Output};
use bellwether::store::StoreBuilder;
use bellwether::{Cache, CallLimits, GuestError, GuestPolicy, GuestRun, Runtime, Tenant};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use tokio::time::timeout;

use self::Need::{Calls, Granted, Requests, Resources, WriteBytes};
use super::harness::{DAY, build, is_held, until, with_quotas};
use crate::compiled::compiled;
use crate::fixtures::{granted, within};

/// What a call is refused without.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Need {
    Granted,
    Calls,
    Requests,
    WriteBytes,
    Resources,
}

/// The needs are those of `docs/tenants.md` and `docs/reference/tenants.md`. A call has to succeed without any of the others.
const IMPORTS: [(&str, &[Need]); 30] = [
    ("lock.open", &[Granted, Resources]),
    ("lock.acquire", &[Granted, Calls, Requests, Resources]),
    ("lock.available", &[Granted, Calls, Requests]),
    ("lock.adopt", &[Granted, Calls, Requests, Resources]),
    ("guard.fence", &[]),
    ("guard.extend", &[Granted, Calls, Requests]),
    ("guard.renew", &[Granted, Calls, Requests]),
    ("guard.remaining", &[Calls, Requests]),
    ("guard.lost", &[Calls]),
    ("guard.release", &[Calls]),
    // The lock stays in the store as it is.
    ("guard.hand-over", &[Granted, Calls, WriteBytes]),
    // The lookup has paid for the request that ends its claim.
    ("vacancy.fill", &[Granted, Calls, WriteBytes]),
    ("vacancy.fail", &[Granted, Calls, WriteBytes]),
    ("revision.commit", &[Granted, Calls, Requests, WriteBytes]),
    ("revision.require-held", &[]),
    ("cache.open", &[Granted, Resources]),
    ("cache.value-form", &[]),
    ("cache.use-json", &[]),
    ("cache.get", &[Granted, Calls, Requests]),
    ("cache.lookup", &[Granted, Calls, Requests, Resources]),
    ("cache.set", &[Granted, Calls, Requests, WriteBytes]),
    ("cache.ttl", &[Granted, Calls, Requests]),
    ("cache.delete", &[Granted, Calls, Requests]),
    ("cache.delete-pattern", &[Granted, Calls, Requests]),
    ("cache.clear", &[Granted, Calls, Requests]),
    // It writes the key of the tag.
    // The tag exists. A new one would need `write_bytes`.
    ("cache.invalidate-tag", &[Granted, Calls, Requests]),
    ("cache.revise", &[Granted, Calls, Requests, Resources]),
    ("cache.take", &[Granted, Calls, Requests, WriteBytes]),
    ("cache.apply", &[Granted, Calls, Requests, WriteBytes]),
    ("cache.limit", &[Granted, Calls, Requests, WriteBytes]),
];

const SUCCESS: &str = "Ok(())\n";

#[test]
fn imports_of_the_wit_are_all_in_the_table() {
    let (mut declared, mut owner) = (BTreeSet::new(), "");
    let wit = [include_str!("../../../../wit/lock.wit"), include_str!("../../../../wit/cache.wit")];
    for line in wit.into_iter().flat_map(str::lines).map(str::trim).filter(|line| !line.starts_with("//")) {
        if let Some(resource) = line.strip_prefix("resource ") {
            owner = resource.trim_end_matches([' ', '{', ';']);
        } else if line.contains("func(") || line.starts_with("constructor(") {
            declared.insert(format!("{owner}.{}", line.split([':', '(']).next().unwrap()));
        }
    }
    assert_eq!(declared, BTreeSet::from(IMPORTS.map(|(function, _)| function.to_owned())));
}

#[tokio::test]
async fn imports_succeed_under_a_policy_that_allows_them() {
    let platform = Platform::start().await;
    for (function, _) in IMPORTS {
        assert_eq!(platform.call(function, granted(), "return").await.1, SUCCESS, "{function}");
    }
}

#[tokio::test]
async fn imports_are_denied_on_open_handles_after_a_withdrawn_grant() {
    let only_gate = Grant { locks: Names::matching(["gate"]).unwrap(), ..Grant::none() };
    try_without(Granted, GuestPolicy::default().grant(only_gate), ["Denied(", "not granted"]).await;
}

#[tokio::test]
async fn imports_are_refused_beyond_the_quota_of_requests() {
    try_without(Requests, with_quotas(|quotas| quotas.requests(0, DAY)), ["Limit(", "`requests`"]).await;
}

#[tokio::test]
async fn imports_are_refused_beyond_the_quota_of_written_bytes() {
    try_without(WriteBytes, with_quotas(|quotas| quotas.write_bytes(0, DAY)), ["Limit(", "`write_bytes`"]).await;
}

#[tokio::test]
async fn imports_are_refused_beyond_the_limit_of_calls() {
    try_without(Calls, within(CallLimits::default().calls(0)), ["Limit(", "`calls`"]).await;
}

#[tokio::test]
async fn imports_are_refused_beyond_the_limit_of_resources() {
    try_without(Resources, within(CallLimits::default().resources(1)), ["Limit(", "`resources`"]).await;
}

#[tokio::test]
async fn imports_leave_nothing_held_after_a_trap() {
    let platform = Platform::start().await;
    for (function, _) in IMPORTS {
        assert_eq!(platform.call(function, granted(), "trap").await.1, SUCCESS, "{function}");
    }
}

#[tokio::test]
async fn imports_leave_nothing_held_after_a_trap_in_the_call() {
    let platform = Platform::start().await;
    for (function, _) in IMPORTS {
        platform.call(function, granted(), "trap-in-the-call").await;
    }
}

/// Tries each function under a policy that lacks one need. A refusal has to have these parts, and to leave the entries as they were.
async fn try_without(need: Need, policy: GuestPolicy, refusal: [&str; 2]) {
    let (platform, mut wrong) = (Platform::start().await, Vec::new());
    for (function, needs) in IMPORTS {
        let (pages, answer) = platform.call(function, policy.clone(), "return").await;
        let values = pages.get_many::<u8, _>(["stored", "claimed", "revised", "new"]).await.unwrap();
        let is_refused = refusal.iter().all(|part| answer.contains(part)) && values == [Some(1), None, None, None];
        let is_expected = if needs.contains(&need) { is_refused } else { answer == SUCCESS };
        if !is_expected {
            wrong.push(format!("{function} leaves {values:?}, and returns {answer}"));
        }
    }
    assert!(wrong.is_empty(), "without {need:?}:\n{}", wrong.concat());
}

/// A runtime on a server, so that a call can still be under way when its guest traps.
struct Platform {
    runtime: Runtime,
    _keeps_the_code: bellwether::Guest,
    _server: Server,
}

impl Platform {
    async fn start() -> Self {
        let (file, server) = (compiled("test-probe"), Server::start().unwrap());
        let store = StoreBuilder::new(server.url()).response_timeout(Duration::from_secs(10));
        let runtime = build(Runtime::builder().store(store)).await;
        let guest = runtime.tenant("first", granted()).unwrap().load(file).await.unwrap();
        Self { runtime, _keeps_the_code: guest, _server: server }
    }

    /// Lets a new tenant call the function under this policy, and checks that nothing stays held. Returns its cache and its answer.
    async fn call(&self, function: &str, policy: GuestPolicy, end: &str) -> (Cache, String) {
        let tenant = self.runtime.tenant(function.replace('.', "-"), granted()).unwrap();
        let guest = tenant.load(compiled("test-probe")).await.unwrap();
        let (pages, gate) = (tenant.caches().cache("pages").open().unwrap(), tenant.locks().lock("gate"));
        let closed = gate.acquire().await.unwrap();
        let change = async {
            until("the guest's wait", async || gate.waiting_for().is_some()).await;
            // The checks after the end can see what a guest holds.
            assert!(is_held(&self.runtime, &tenant, "held").await && is_claimed(&pages, "claimed").await, "{function}");
            assert!(!gets_turn(&pages, "revised", Duration::from_millis(20)).await, "{function}");
            tenant.set_policy(policy).unwrap();
            closed.release().await.unwrap();
        };
        let (stdout, stderr) = (Capture::default(), Capture::default());
        let run = GuestRun::default().args(["import", function, end]);
        let run = run.stdout(Output::Capture(stdout.clone())).stderr(Output::Capture(stderr.clone()));
        let running = async {
            match timeout(PATIENCE, Box::pin(guest.run(run))).await {
                Ok(Ok(status)) if status.success() && end == "return" => {}
                Ok(Err(GuestError::Trapped { .. })) if stderr.text().contains("trapped on request") => {}
                other => panic!("{function}: {other:?}: {}", stderr.text()),
            }
        };
        tokio::join!(Box::pin(running), Box::pin(change));
        self.runtime.wait_idle().await;
        tenant.set_policy(granted()).unwrap();
        Box::pin(self.assert_nothing_held(&tenant, &pages, function, &stdout.text())).await;
        (pages, stdout.text())
    }

    async fn assert_nothing_held(&self, tenant: &Tenant, pages: &Cache, function: &str, answer: &str) {
        for name in ["gate", "held", "opened"] {
            // A lock that is handed over stays until it is adopted. Without an answer, either call may have happened.
            let is_handed_over = match (function, name) {
                ("guard.hand-over", "held") | ("lock.adopt", "opened") if answer.is_empty() => continue,
                ("guard.hand-over", "held") => answer == SUCCESS,
                ("lock.adopt", "opened") => answer != SUCCESS,
                _ => false,
            };
            assert_eq!(is_held(&self.runtime, tenant, name).await, is_handed_over, "{function}: the lock {name}, after {answer}");
        }
        for key in ["claimed", "revised", "new"] {
            assert!(!is_claimed(pages, key).await, "{function}: the claim of {key}, after {answer}");
            until(&format!("the turn on {key} after {function}"), async || {
                gets_turn(pages, key, Duration::from_millis(300)).await
            })
            .await;
        }
    }
}

async fn is_claimed(pages: &Cache, key: &str) -> bool {
    matches!(pages.lookup::<u8>(key, Duration::ZERO).await.unwrap(), Found::Busy)
}

/// `wait` has to be under a second. After that, an update overtakes a caller that keeps its turn.
async fn gets_turn(pages: &Cache, key: &str, wait: Duration) -> bool {
    timeout(wait, pages.update(key, |_: Option<u8>| Change::<u8>::Keep)).await.map(Result::unwrap).is_ok()
}
