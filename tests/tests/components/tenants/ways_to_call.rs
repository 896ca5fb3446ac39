//! Limits and policies hold however a guest is called: without being polled, on a started instance, or after a change.

use std::pin::pin;
use std::time::Duration;

use bellwether::guest::Grant;
use bellwether::runtime::{CallLimits, CallMeter, TenantQuotas};
use bellwether::{GuestError, GuestPolicy, GuestRun, Runtime};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use tokio::time::timeout;

use super::harness::{DAY, KINDS, Kind, Script, build, call_instance, is_held, request, runtime, until, until_held, wasm};
use crate::fixtures::granted;

const DEADLINE: Duration = Duration::from_secs(2);

fn with_deadline() -> GuestPolicy {
    granted().call_limits(CallLimits::default().deadline(DEADLINE).http_concurrency(1))
}

#[tokio::test]
async fn deadline_ends_a_call_that_nobody_polls() {
    let runtime = runtime().await;
    let mut calls = Vec::new();
    for (kind, (name, rest)) in
        KINDS.into_iter().flat_map(|kind| [("waits", "sleep"), ("computes", "repeat nothing")].map(|it| (kind, it)))
    {
        let (tenant, guest) = kind.add(&runtime, name, with_deadline()).await;
        let theirs = guest.clone();
        let mut call = Box::pin(async move { theirs.call(&format!("hold job; {rest}")).await });
        while !is_held(&runtime, &tenant, "job").await {
            assert!(timeout(DEADLINE / 20, &mut call).await.is_err());
        }
        calls.push((tenant, guest, call));
    }
    for (tenant, guest, call) in calls {
        until(tenant.id(), async || !is_held(&runtime, &tenant, "job").await && tenant.usage().memory == 0).await;
        guest.answers("nothing", "ok").await;
        assert!(matches!(call.await, Err(GuestError::Deadline { deadline: DEADLINE, .. })));
    }
}

#[tokio::test]
async fn deadline_frees_the_turn_of_a_waiting_call_that_nobody_polls() {
    let (runtime, quotas) = (runtime().await, TenantQuotas::default().calls(1).wait(DAY));
    let (tenant, guest) = Kind::Plugin.add(&runtime, "shop", with_deadline().tenant_quotas(quotas)).await;
    let (first, mut unpolled) = (guest.spawn("hold job; sleep"), pin!(guest.call("nothing")));
    until_held(&runtime, &tenant, "job").await;
    assert!(futures_util::poll!(&mut unpolled).is_pending());
    first.abort();
    guest.answers("nothing", "ok").await;
    assert!(matches!(unpolled.await, Err(GuestError::Deadline { .. })));
}

#[tokio::test]
async fn deadline_frees_the_http_place_of_a_waiting_request_that_nobody_polls() {
    let (runtime, quotas) = (runtime().await, TenantQuotas::default().calls(1).wait(DAY));
    let (tenant, handler) = Kind::Http.add(&runtime, "shop", with_deadline().tenant_quotas(quotas)).await;
    let (first, mut unpolled) =
        (Kind::Plugin.load(&tenant).await.unwrap().spawn("hold job; sleep"), pin!(handler.call("nothing")));
    until_held(&runtime, &tenant, "job").await;
    assert!(futures_util::poll!(&mut unpolled).is_pending());
    first.abort();
    tokio::time::sleep(2 * DEADLINE).await;
    handler.answers("nothing", "ok").await;
}

#[tokio::test]
async fn removal_frees_the_permits_of_a_waiting_request_that_nobody_polls() {
    let (runtime, quotas) = (runtime().await, TenantQuotas::default().calls(1).wait(DAY));
    let tenant = runtime.tenant("shop", granted().tenant_quotas(quotas)).unwrap();
    let handler = tenant.load_http(wasm()).await.unwrap();
    let _first = Kind::Plugin.load(&tenant).await.unwrap().spawn("hold job; sleep");
    until_held(&runtime, &tenant, "job").await;
    let mut unpolled = pin!(request(&handler, "nothing"));
    assert!(futures_util::poll!(&mut unpolled).is_pending());
    tenant.remove().await;
    timeout(PATIENCE, handler.wait_idle()).await.unwrap();
    assert!(matches!(unpolled.await.extensions().get(), Some(GuestError::Closed { .. })));
}

#[tokio::test]
async fn acquire_goes_on_while_nobody_polls_its_guest() {
    let server = Server::start().unwrap();
    let runtime = build(Runtime::builder().store(server.url())).await;
    let (tenant, guest) = Kind::Plugin.add(&runtime, "shop", granted()).await;
    let guard = tenant.locks().lock("job").acquire().await.unwrap();
    let (mut call, before) = (pin!(guest.call("hold job")), tenant.usage().requests);
    until("the acquire", async || futures_util::poll!(&mut call).is_pending() && tenant.usage().requests > before).await;
    guard.release().await.unwrap();
    until_held(&runtime, &tenant, "job").await;
    assert_eq!(call.await.as_deref(), Ok("ok"));
}

#[tokio::test]
async fn call_meter_has_all_usage_after_a_deadline() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "shop", with_deadline()).await;
        let (end, usage) = CallMeter::default().measure(guest.call("allocate 20; repeat nothing")).await;
        assert!(matches!(end, Err(GuestError::Deadline { .. })), "{end:?}");
        assert!(usage.peak_memory > 20 << 20 && !usage.processor_time.is_zero(), "{kind:?}: {usage:?}");
    }
}

#[tokio::test]
async fn started_instance_has_the_present_limits_for_each_call() {
    let limits = CallLimits::default().write_bytes(1_500).lock_names(1).output(1_500);
    let tenant = runtime().await.tenant("shop", granted().call_limits(limits)).unwrap();
    let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap().with_settings(GuestRun::default().output_lines(|_| ()));
    let mut instance = plugin.start().await.unwrap();
    for commands in ["pass a; fill 1000; print", "pass b; fill 1000; print"].repeat(500) {
        assert_eq!(call_instance(&mut instance, commands).await.as_deref(), Ok("ok"));
    }
    for (commands, limit) in [("pass c; pass d", "lock_names"), ("fill 1000; fill 1000", "write_bytes")] {
        assert!(call_instance(&mut instance, commands).await.unwrap().contains(limit));
    }
    tenant.set_policy(granted().call_limits(limits.output(500))).unwrap();
    assert!(matches!(call_instance(&mut instance, "print").await, Err(GuestError::Output { .. })));
}

#[test]
fn started_instance_outlives_the_tokio_runtimes_of_its_calls() {
    let (server, tokio) = (Server::start().unwrap(), || tokio::runtime::Runtime::new().unwrap());
    let mut instance = tokio().block_on(async {
        let tenant = build(Runtime::builder().store(server.url())).await.tenant("shop", granted()).unwrap();
        tenant.load_plugin::<Script>(wasm()).await.unwrap().start().await.unwrap()
    });
    for commands in ["keep pages job; kept set", "kept acquire", "kept get; kept renew", "kept release"] {
        assert_eq!(tokio().block_on(call_instance(&mut instance, commands)).as_deref(), Ok("ok"), "{commands}");
    }
}

#[tokio::test]
async fn variable_has_only_the_value_that_was_set_last() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted().env("KEY", "old")).await;
        tenant.set_policy(GuestPolicy::clone(&tenant.current_policy()).env("KEY", "new")).unwrap();
        guest.answers("env", r#"[("KEY", "new")]"#).await;
        assert_eq!(tenant.current_policy().env.len(), 1, "the old secret is kept");
        let mut run = GuestRun::default().env("KEY", "first");
        run.env.push(("KEY".to_owned(), "last".to_owned()));
        assert_eq!(guest.call_with("env", run).await.as_deref(), Ok(r#"[("KEY", "last")]"#));
    }
}

#[tokio::test]
async fn guest_with_its_own_policy_has_only_what_its_tenant_has_now() {
    let policy = |caches: &[&str], mib: u64| {
        let grant = Grant { caches: bellwether::guest::Names::matching(caches).unwrap(), ..Grant::none() };
        GuestPolicy::default().grant(grant).call_limits(CallLimits::default().memory(mib << 20))
    };
    let (narrow, wide) = (policy(&["pages", "exports"], 16), policy(&["*"], 128));
    let tenant = runtime().await.tenant("shop", narrow.clone()).unwrap();
    let own = tenant.with_policy(policy(&["export*", "billing"], 64)).unwrap();
    let guest = Kind::Plugin.load(&own).await.unwrap();
    for _ in 0..2 {
        guest.answers("set exports key value", "ok").await;
        guest.is_refused("set billing key value", &["not granted"]).await;
        assert!(matches!(guest.call("allocate 32").await, Err(GuestError::Memory { max, .. }) if max == 16 << 20));
        tenant.set_policy(wide.clone()).unwrap();
        guest.answers("set billing key value; allocate 32", "ok").await;
        guest.is_refused("set pages key value", &["not granted"]).await;
        assert!(matches!(guest.call("allocate 96").await, Err(GuestError::Memory { max, .. }) if max == 64 << 20));
        tenant.set_policy(narrow.clone()).unwrap();
    }
    // The guest's own handle cannot bring back what the tenant has lost.
    own.set_policy(wide).unwrap();
    guest.answers("set pages key value", "ok").await;
    guest.is_refused("set billing key value", &["not granted"]).await;
}
