//! Quotas that count across the calls of a tenant. Each neighbour has the same quotas, and is not affected.

use std::time::{Duration, Instant};

use bellwether::error::Limit;
use bellwether::{Error, GuestError, Tenant};
use futures_util::future::join_all;

use super::harness::{DAY, End, KINDS, Kind, call_instance, is_held, request, runtime, until, until_held, wasm, with_quotas};

#[track_caller]
fn assert_spent(end: End, tenant: &Tenant, setting: &str) {
    let why = end.expect_err(tenant.id());
    let is_typed = matches!(&why, GuestError::Quota { quota, .. } if quota.tenant == tenant.id() && quota.setting == setting);
    assert!(is_typed && why.to_string().contains(tenant.id()) && why.to_string().contains(setting), "{tenant:?}: {why:?}");
}

#[tokio::test]
async fn tenant_quota_of_written_bytes_counts_all_calls_of_all_guests() {
    let (runtime, policy) = (runtime().await, with_quotas(|quotas| quotas.write_bytes(10_000, DAY)));
    let tenant = runtime.tenant("shop", policy.clone()).unwrap();
    for kind in KINDS {
        kind.load(&tenant).await.unwrap().answers("fill 1800", "ok").await;
    }
    for kind in KINDS {
        let guest = kind.load(&tenant).await.unwrap();
        guest.is_refused("fill 1800", &["Limit(", "shop", "`write_bytes`"]).await;
        guest.answers("get pages key", "missing").await;
        kind.add(&runtime, "neighbour", policy.clone()).await.1.answers("fill 9000", "ok").await;
    }
    assert!((9_000..=10_000).contains(&tenant.usage().written_bytes), "{:?}", tenant.usage());
}

#[tokio::test]
async fn tenant_quota_of_requests_counts_across_calls_and_lets_releases_pass() {
    let (runtime, policy) = (runtime().await, with_quotas(|quotas| quotas.requests(10, DAY)));
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        for commands in ["hold job; repeat get pages key", "get pages key", "hold other"] {
            guest.is_refused(commands, &["Limit(", tenant.id(), "`requests`"]).await;
        }
        let why = tenant.caches().cache("pages").open().unwrap().exists("key").await.unwrap_err();
        assert!(matches!(&why, Error::Limit(Limit::Quota(quota)) if quota.setting == "requests"), "{why:?}");
        until("the release", async || !is_held(&runtime, &tenant, "job").await).await;
        kind.add(&runtime, "neighbour", policy.clone()).await.1.answers("get pages key", "missing").await;
    }
}

#[tokio::test]
async fn tenant_quota_begins_anew_with_its_next_period() {
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", with_quotas(|quotas| quotas.requests(1, DAY))).unwrap();
    let pages = tenant.caches().cache("pages").open().unwrap();
    tokio::time::pause();
    for _ in 0..2 {
        pages.exists("key").await.unwrap();
        pages.exists("key").await.unwrap_err();
        tokio::time::advance(DAY).await;
    }
}

#[tokio::test]
async fn tenant_quota_of_processor_time_ends_a_call_and_refuses_the_next() {
    let (runtime, allowed) = (runtime().await, Duration::from_millis(400));
    let policy = with_quotas(|quotas| quotas.processor_time(allowed, DAY));
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        assert_spent(guest.call("hold job; repeat nothing").await, &tenant, "processor_time");
        assert_spent(guest.call("nothing").await, &tenant, "processor_time");
        let usage = tenant.usage();
        assert!(usage.calls == 1 && usage.processor_time >= allowed, "{kind:?}: {usage:?}");
        until("the release", async || !is_held(&runtime, &tenant, "job").await).await;
        kind.add(&runtime, "neighbour", policy.clone()).await.1.answers("nothing", "ok").await;
    }
}

#[tokio::test]
async fn tenant_quota_of_cores_slows_all_its_calls_down_together() {
    let (runtime, policy) = (runtime().await, with_quotas(|quotas| quotas.cores(0.1)));
    let kinds = KINDS.map(async |kind| {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        let (_, neighbour) = kind.add(&runtime, "neighbour", policy.clone()).await;
        let began = Instant::now();
        let loops = [(); 3].map(|()| guest.spawn("repeat nothing"));
        until("the computing", async || tenant.usage().processor_time > Duration::from_millis(500)).await;
        // It takes 5 s. The margin is for the last stretches, whose pause is still to come.
        assert!(began.elapsed() > Duration::from_millis(2_500), "{kind:?}: {:?}", began.elapsed());
        neighbour.answers("nothing", "ok").await;
        guest.answers("nothing", "ok").await;
        tenant.remove().await;
        for end in join_all(loops).await {
            assert!(matches!(end, Ok(Err(GuestError::Closed { .. }))), "{kind:?}: {end:?}");
        }
    });
    join_all(kinds).await;
}

#[tokio::test]
async fn tenant_quota_of_memory_counts_all_its_instances() {
    let (runtime, policy) = (runtime().await, with_quotas(|quotas| quotas.memory(64 << 20)));
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        let first = guest.spawn("allocate 40; hold job; sleep");
        until_held(&runtime, &tenant, "job").await;
        assert_spent(guest.call("allocate 40").await, &tenant, "memory");
        kind.add(&runtime, "neighbour", policy.clone()).await.1.answers("allocate 40", "ok").await;
        first.abort();
        until("free memory", async || tenant.usage().memory == 0).await;
        guest.answers("allocate 40", "ok").await;
        assert!((40 << 20..=64 << 20).contains(&tenant.usage().peak_memory), "{kind:?}: {:?}", tenant.usage());

        let (tiny, guest) = kind.add(&runtime, "tiny", with_quotas(|quotas| quotas)).await;
        tiny.set_policy(with_quotas(|quotas| quotas.memory(1_000))).unwrap();
        assert!(matches!(kind.load(&tiny).await, Err(Error::Limit(Limit::Quota(quota))) if quota.setting == "memory"));
        assert_spent(guest.call("nothing").await, &tiny, "memory");
    }
}

#[tokio::test]
async fn tenant_quota_of_calls_counts_all_its_guests() {
    let (runtime, policy) = (runtime().await, with_quotas(|quotas| quotas.calls(1).wait(Duration::from_millis(10))));
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        let mut instance = tenant.load_plugin(wasm()).await.unwrap().start().await.unwrap();
        let first = guest.spawn("hold job; sleep");
        until_held(&runtime, &tenant, "job").await;
        for other in KINDS {
            assert_spent(other.load(&tenant).await.unwrap().call("nothing").await, &tenant, "calls");
        }
        assert_spent(call_instance(&mut instance, "nothing").await, &tenant, "calls");
        assert!(!instance.has_ended());
        kind.add(&runtime, "neighbour", policy.clone()).await.1.answers("nothing", "ok").await;
        first.abort();
        until("a free turn", async || call_instance(&mut instance, "nothing").await.is_ok()).await;
    }
}

#[tokio::test]
async fn tenant_calls_wait_for_their_turn() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.calls(1).wait(DAY))).await;
        let first = guest.spawn("hold job; sleep");
        until_held(&runtime, &tenant, "job").await;
        let mut second = Box::pin(guest.answers("nothing", "ok"));
        assert!(futures_util::poll!(second.as_mut()).is_pending());
        assert_eq!(tenant.usage().calls, 1, "{kind:?}");
        first.abort();
        second.await;
    }
}

#[tokio::test]
async fn tenant_handler_answers_429_for_a_quota_and_503_after_removal() {
    let runtime = runtime().await;
    let spent = runtime.tenant("spent", with_quotas(|quotas| quotas.processor_time(Duration::ZERO, DAY))).unwrap();
    let (busy, guest) = Kind::Program.add(&runtime, "busy", with_quotas(|quotas| quotas.calls(1).wait(Duration::ZERO))).await;
    let _call = guest.spawn("hold job; sleep");
    until_held(&runtime, &busy, "job").await;
    for (tenant, seconds) in [(spent, 80_000..=86_401), (busy, 1..=1)] {
        let handler = tenant.load_http(wasm()).await.unwrap();
        let response = request(&handler, "nothing").await;
        assert_eq!(response.status(), 429);
        assert!(seconds.contains(&response.headers()["retry-after"].to_str().unwrap().parse::<u64>().unwrap()), "{response:?}");
        tenant.remove().await;
        assert_eq!(request(&handler, "nothing").await.status(), 503);
    }
}
