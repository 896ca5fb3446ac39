//! The former ways to choose a store, rights and limits.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::Config;
use bellwether::error::Invalid;
use bellwether::guest::{Grant, Quotas};
use bellwether::runtime::{CodeCache, GuestMeter, HttpLimits};
use bellwether::store::memory::MemoryStore;
use bellwether::store::{self, StoreBuilder, StoreOptions};
use bellwether::{CallLimits, Error, GuestLimits, GuestPolicy, Locks, Runtime, RuntimeBuilder};
use wasmtime::ResourceLimiter as _;

const SECOND: Duration = Duration::from_secs(1);

fn builder() -> RuntimeBuilder {
    Runtime::builder().code_cache(CodeCache::Off)
}

/// Limits that are below the defaults. They all differ, so that a test notices if two are swapped.
fn low_guest_limits() -> GuestLimits {
    let quotas = Quotas { resources: 4, calls: 5, bytes: 6 };
    GuestLimits { memory: 100, table: 2, deadline: Some(SECOND), call_bytes: 3, quotas }
}

/// The same limits as [`low_guest_limits`].
fn low_call_limits() -> CallLimits {
    CallLimits::default().memory(100).table(2).deadline(SECOND).call_bytes(3).resources(4).calls(5).bytes(6)
}

#[tokio::test]
async fn store_is_opened_with_the_given_options() {
    assert_eq!(store::open("memory:", &StoreOptions::default()).await.unwrap().address(), "memory:");
    let options = StoreOptions { response_timeout: Duration::ZERO, ..StoreOptions::default() };
    let refusal = Error::from(Invalid::TooShort { what: "response timeout" });
    assert_eq!(store::open("memory:", &options).await.unwrap_err(), refusal);
    for builder in [
        builder().store("memory:").store_options(options.clone()),
        builder().store_options(options.clone()).store("memory:"),
        builder().store_options(options).lazy_store(true),
        builder().open_store_by(|store| store.response_timeout(Duration::ZERO)),
    ] {
        assert_eq!(builder.build().await.unwrap_err(), refusal);
    }
}

#[tokio::test]
async fn lazy_store_lets_a_runtime_start_while_the_server_is_silent() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", silent.local_addr().unwrap());
    let store = StoreBuilder::new(url).connect_timeout(SECOND / 20).response_timeout(SECOND / 20);
    builder().store(store.clone()).lazy_store(true).build().await.unwrap();
    assert!(matches!(builder().store(store.lazy(true)).lazy_store(false).build().await, Err(Error::Unavailable(_))));
}

#[tokio::test]
async fn opened_store_replaces_the_address() {
    let store = Arc::new(MemoryStore::new());
    let builder = builder().store("unknown:");
    assert_eq!(builder.store_url(), "unknown:");
    let builder = builder.opened_store(store.clone());
    assert_eq!(builder.store_url(), "memory:");
    let runtime = builder.build().await.unwrap();
    let _guard = runtime.locks().lock("stock").acquire().await.unwrap();
    assert!(Locks::new(store).lock("stock").is_locked().await.unwrap());
}

#[tokio::test]
async fn grant_and_limits_of_the_builder_win_over_its_policy_in_any_order() {
    let policy = || GuestPolicy::default().env("MODE", "test").call_limits(CallLimits::default().memory(999).output(7));
    assert_eq!(builder().guest_policy(policy()).build().await.unwrap().guest_policy(), &policy());
    for builder in [
        builder().guest_policy(policy()).grant(Grant::all()).guest_limits(low_guest_limits()),
        builder().grant(Grant::all()).guest_limits(low_guest_limits()).guest_policy(policy()),
    ] {
        let runtime = builder.build().await.unwrap();
        assert_eq!((runtime.grant(), runtime.guest_limits()), (&Grant::all(), &low_guest_limits()));
        assert_eq!(runtime.guest_policy().env, policy().env);
        assert_eq!(runtime.guest_policy().get_call_limits(), low_call_limits().output(7));
    }
}

#[tokio::test]
async fn guest_policy_of_a_runtime_is_that_of_its_configuration() {
    let config = Config::parse("version = 1\n[guest]\nlocks = [\"*\"]\ndeadline = \"1s\"").unwrap();
    let policy = config.guest_policy().clone();
    let runtime = config.into_builder().unwrap().code_cache(CodeCache::Off).build().await.unwrap();
    assert_eq!((runtime.guest_policy(), runtime.guest_limits().deadline), (&policy, Some(SECOND)));
}

#[tokio::test]
async fn rights_of_the_builder_never_reach_tenants() {
    let wide = GuestPolicy::default().grant(Grant::all()).allow("example.com:443".parse().unwrap()).env("SECRET", "1");
    let runtime = builder().guest_policy(wide.call_limits(low_call_limits())).grant(Grant::all()).build().await.unwrap();
    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    assert_eq!(tenant.policy(), &GuestPolicy::default().prefix("tenant:shop:"));
}

#[tokio::test]
async fn limits_of_the_builder_only_lower_what_a_tenant_leaves_at_its_default() {
    let default = CallLimits::default();
    let higher_table = GuestLimits { table: 2 * default.table, ..low_guest_limits() };
    for (limits, expected) in [(low_guest_limits(), low_call_limits()), (higher_table, low_call_limits().table(default.table))] {
        let runtime = builder().guest_limits(limits).build().await.unwrap();
        let plain = runtime.tenant("plain", GuestPolicy::default()).unwrap();
        let unlisted = runtime.unlisted_tenant("unlisted", GuestPolicy::default()).unwrap();
        for tenant in [&plain, &plain.with_policy(GuestPolicy::default()).unwrap(), &unlisted] {
            assert_eq!(tenant.policy().get_call_limits(), expected);
        }
        let own = GuestPolicy::default().call_limits(default.deadline(9 * SECOND).memory(200));
        plain.set_policy(own.clone()).unwrap();
        for tenant in [plain, runtime.tenant("own", own).unwrap()] {
            assert_eq!(tenant.current_policy().get_call_limits(), expected.deadline(9 * SECOND).memory(200));
        }
    }
}

#[tokio::test]
async fn policy_of_a_tenant_handle_lacks_later_changes() {
    let runtime = builder().build().await.unwrap();
    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    tenant.set_policy(GuestPolicy::default().grant(Grant::all())).unwrap();
    assert_eq!(tenant.policy().grant, Grant::none());
    assert_eq!(runtime.find_tenant("shop").unwrap().policy().grant, Grant::all());
}

#[test]
fn setters_and_fields_of_a_policy_are_parts_of_its_call_limits() {
    let all = low_call_limits().output(7).write_bytes(8).lock_names(9).max_lease(3 * SECOND).min_retry(2 * SECOND).http_body(10);
    let policy = GuestPolicy::default().call_limits(CallLimits::default().http_body(10)).limits(low_guest_limits());
    let policy = policy.output(7).write_bytes(8).lock_names(9).max_lease(3 * SECOND).min_retry(2 * SECOND);
    assert_eq!(policy.get_call_limits(), all);
    assert_eq!(policy.call_limits(CallLimits::default()), GuestPolicy::default(), "the later call wins");

    let mut policy = GuestPolicy::default().call_limits(all);
    assert_eq!((&policy.limits, policy.output, policy.write_bytes), (&low_guest_limits(), 7, Some(8)));
    assert_eq!((policy.lock_names, policy.max_lease, policy.min_retry), (9, 3 * SECOND, 2 * SECOND));
    (policy.limits.quotas.calls, policy.write_bytes) = (11, None);
    assert_eq!(policy.get_call_limits(), all.calls(11).write_bytes(None));
}

#[test]
fn guest_limits_have_the_defaults_of_call_limits() {
    assert_eq!(GuestPolicy::default().limits(GuestLimits::default()).get_call_limits(), CallLimits::default());
    assert_eq!(Quotas::default(), GuestLimits::default().quotas);
}

#[test]
fn http_limits_have_the_defaults_of_call_limits_and_a_setter_each() {
    let parts = |limits: HttpLimits| (limits.response, limits.request_body, limits.concurrency, limits.wait);
    let CallLimits { http_response, http_body, http_concurrency, http_wait, .. } = CallLimits::default();
    assert_eq!(parts(HttpLimits::default()), (http_response, http_body, http_concurrency, http_wait));
    let changed = HttpLimits::default().response(2 * SECOND).request_body(3).concurrency(4).wait(5 * SECOND);
    assert_eq!(parts(changed), (2 * SECOND, 3, 4, 5 * SECOND));
}

#[test]
fn guest_meter_applies_guest_limits() {
    let mut meter = GuestMeter::new(low_guest_limits());
    assert_eq!(meter.limits(), &low_guest_limits());
    assert!(meter.memory_growing(0, 100, None).unwrap() && !meter.memory_growing(100, 101, None).unwrap());
    assert!(meter.table_growing(0, 2, None).unwrap() && !meter.table_growing(2, 3, None).unwrap());
}
