//! The contract, as a guest without an SDK sees it.

use bellwether::config::Config;
use bellwether::lock::{BoxFuture, Guard, LockClass, Request};
use bellwether_tests::Server;

use super::*;

#[derive(Debug)]
struct PlainClass;

impl LockClass for PlainClass {
    fn acquire<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<Guard>, bellwether::Error>> {
        Box::pin(request.lock.acquire(request.wait))
    }
}

/// Loads the guest into a runtime with these lines of configuration.
async fn load_contract(store: &str, settings: &str) -> (Runtime, Guest) {
    let config = Config::parse(&format!("version = 1\n{settings}")).unwrap().with_store(store);
    let policy = config.guest_policy().clone().grant(Grant::all());
    let builder = config.into_builder().unwrap().code_cache(code_cache());
    let runtime = builder.lock_class("audited", std::sync::Arc::new(PlainClass)).build().await.unwrap();
    let guest = unlisted(&runtime, policy).load(compiled("test-contract")).await.unwrap();
    (runtime, guest)
}

/// Runs a scenario in memory and on a server.
async fn assert_works(scenario: &str, settings: &str) {
    let server = Server::start().unwrap();
    for store in ["memory:", &server.url()] {
        let (_runtime, guest) = load_contract(store, settings).await;
        assert_eq!(run(&guest, scenario).await.lines(), ["works"], "on {store}");
    }
}

#[tokio::test]
async fn contract_lock_option_works_without_the_others() {
    assert_works("lock-options", "").await;
}

#[tokio::test]
async fn contract_default_lease_is_one_that_the_guest_may_have() {
    assert_works("default-lease", "[guest]\nmax_lease = '20s'").await;
}

#[tokio::test]
async fn contract_ttl_counts_a_request_for_each_key() {
    assert_works("many-ttls", "[guest]\nbytes = '64KiB'").await;
}

#[tokio::test]
async fn contract_lock_serves_all_targets() {
    assert_works("targets", "").await;
}

#[tokio::test]
async fn contract_cache_option_leaves_the_others_to_the_platform() {
    assert_works("cache-options", "[cache]\nexpire = '1h'\nserializer = 'json'").await;
}

#[tokio::test]
async fn contract_hides_nothing_in_names_and_tags() {
    assert_works("hidden-meanings", "").await;
}

#[tokio::test]
async fn contract_get_fails_as_a_whole_unless_it_is_joined() {
    assert_works("results", "").await;
}

#[tokio::test]
async fn contract_get_of_a_stale_entry_is_completed_by_a_set() {
    assert_works("herd", "").await;
}

#[tokio::test]
async fn contract_joined_gets_count_as_calls_and_claim_nothing() {
    assert_works("joined", "[guest]\ncalls = 4").await;
}

#[tokio::test]
async fn contract_lookup_is_ended_by_a_fill_or_a_failure() {
    assert_works("lookups", "").await;
}

#[tokio::test]
async fn contract_commit_makes_each_change() {
    assert_works("revisions", "").await;
}

#[tokio::test]
async fn contract_apply_performs_each_operation() {
    assert_works("operations", "").await;
}

#[tokio::test]
async fn contract_take_and_limit_decide_by_the_rate() {
    assert_works("rates", "").await;
}

#[tokio::test]
async fn contract_error_says_whether_the_call_may_have_happened() {
    let server = Server::start().unwrap();
    let (_runtime, guest) = load_contract(&server.url(), "").await;
    server.command::<()>(&["ACL", "SETUSER", "default", "resetkeys"]).unwrap();
    assert_eq!(run(&guest, "outage").await.lines()[0], "transient false, may have happened false");
    server.pause().unwrap();
    assert_eq!(run(&guest, "outage").await.lines()[0], "transient true, may have happened true");
    server.resume().unwrap();
}

#[tokio::test]
async fn contract_of_an_own_world_works_beside_that_of_the_sdk() {
    let runtime = Runtime::builder().code_cache(code_cache()).build().await.unwrap();
    let guest = unlisted(&runtime, crate::fixtures::granted()).load(compiled("test-contract-with-sdk")).await.unwrap();
    assert_eq!(run(&guest, "").await.lines(), ["works"]);
}

#[tokio::test]
async fn contract_serves_a_guest_of_1_0_0() {
    let (runtime, file) = (builder().build().await.unwrap(), compiled("test-contract-first"));
    assert_eq!(bellwether::runtime::ComponentInfo::read(&file).unwrap().contracts(), ["bellwether:sync@1.0.0"]);
    runtime.caches().cache("pages").open().unwrap().set("home", &1, None).await.unwrap();
    let _guard = runtime.locks().lock("held").acquire().await.unwrap();
    let guest = unlisted(&runtime, granted()).load(&file).await.unwrap();
    assert_eq!(run(&guest, "").await.lines(), ["free true", "held false", "deleted 1"]);
    let refused = run(&unlisted(&runtime, GuestPolicy::default()).load(&file).await.unwrap(), "").await;
    assert!(refused.stdout.is_empty() && refused.stderr.contains("ErrorKind::Denied"), "{refused:?}");
}

#[tokio::test]
async fn contract_withstands_a_hostile_guest() {
    let server = Server::start().unwrap();
    let policy = granted().call_limits(CallLimits::default().write_bytes(5_000));
    let runtime = builder().store(server.url()).build().await.unwrap();
    let guest = unlisted(&runtime, policy).load(compiled("test-contract-hostile")).await.unwrap();
    assert_eq!(run(&guest, "").await.lines(), ["works"]);
}
