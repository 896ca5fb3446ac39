//! Changes of a tenant's policy while its guests run.

use std::time::Duration;

use bellwether::error::Denied;
use bellwether::guest::{Directory, Grant, Names};
use bellwether::{CallLimits, Error, GuestError, GuestPolicy, GuestRun, Runtime, Tenant, TenantQuotas};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::harness::{AnyGuest, DAY, End, KINDS, Script, call_instance, is_held, runtime, until, until_held, wasm, with_quotas};
use super::promises::http_server;
use super::settings::assert_invalid;
use crate::fixtures::{granted, within};

/// Grants only the locks of [`around_change`].
fn only_gates() -> GuestPolicy {
    GuestPolicy::default().grant(Grant { locks: Names::matching(["gate", "arrived"]).unwrap(), ..Grant::none() })
}

/// Makes one call, and sets a policy between its commands `before` and `after`.
async fn around_change(
    runtime: &Runtime,
    (tenant, guest): &(Tenant, AnyGuest),
    before: &str,
    new: GuestPolicy,
    after: &str,
) -> End {
    let locks = runtime.locks().with_prefix(tenant.prefix().clone());
    // An earlier call may not have released it yet.
    locks.lock("arrived").acquire().await.unwrap().release().await.unwrap();
    let gate = locks.lock("gate").acquire().await.unwrap();
    let call = guest.spawn(&format!("{before}; hold arrived; pass gate; {after}"));
    until_held(runtime, tenant, "arrived").await;
    tenant.set_policy(new).unwrap();
    gate.release().await.unwrap();
    call.await.unwrap()
}

#[track_caller]
fn assert_has(end: &End, part: &str) {
    assert!(end.as_ref().is_ok_and(|answer| answer.contains(part)), "{end:?} lacks {part:?}");
}

#[tokio::test]
async fn changed_quota_applies_to_running_calls_and_keeps_what_is_spent() {
    let (runtime, written) = (runtime().await, |bytes| with_quotas(|quotas| quotas.write_bytes(bytes, DAY)));
    for kind in KINDS {
        let shop = kind.add(&runtime, "shop", written(3_000)).await;
        assert_has(&around_change(&runtime, &shop, "fill 2000", written(5_000), "fill 2000").await, "ok");
        shop.1.is_refused("fill 2000", &["Limit(", "5000", "`write_bytes`"]).await;
        assert_eq!(runtime.find_tenant(shop.0.id()).unwrap().current_policy().tenant_quotas, written(5_000).tenant_quotas);
    }
}

#[tokio::test]
async fn changed_quota_below_the_use_ends_no_call() {
    let runtime = runtime().await;
    for kind in KINDS {
        let shop = kind.add(&runtime, "shop", granted()).await;
        let tight = with_quotas(|quotas| quotas.memory(1).calls(1).requests_at_once(1));
        let end = around_change(&runtime, &shop, "set pages key value", tight, "be-refused 8; get pages key").await;
        // The response of a handler needs memory of its own.
        if !matches!(shop.1, AnyGuest::Http(_)) {
            assert_has(&end, "value");
        }
        shop.0.set_policy(granted()).unwrap();
        shop.1.answers("allocate 8", "ok").await;
    }
}

#[tokio::test]
async fn changed_limits_apply_to_running_calls() {
    let runtime = runtime().await;
    for kind in KINDS {
        let shop = kind.add(&runtime, "shop", within(CallLimits::default().memory(8 << 20))).await;
        assert_has(&around_change(&runtime, &shop, "be-refused 16", granted(), "allocate 16").await, "ok");
        let new = within(CallLimits::default().write_bytes(10));
        assert_has(&around_change(&runtime, &shop, "keep pages job", new, "kept set").await, "`write_bytes`");
    }
}

#[tokio::test]
async fn withdrawn_grant_ends_for_open_handles() {
    let runtime = runtime().await;
    for kind in KINDS {
        for (before, after) in [("nothing", "get"), ("nothing", "set"), ("nothing", "acquire"), ("kept acquire", "renew")] {
            let shop = kind.add(&runtime, after, granted()).await;
            let (before, after) = (format!("keep pages job; {before}"), format!("kept {after}"));
            assert_has(&around_change(&runtime, &shop, &before, only_gates(), &after).await, "not granted");
        }
    }
}

#[tokio::test]
async fn withdrawn_lock_can_be_released_and_granted_again() {
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", granted()).unwrap();
    let mut instance = tenant.load_plugin::<Script>(wasm()).await.unwrap().start().await.unwrap();
    assert_has(&call_instance(&mut instance, "keep pages job; kept acquire").await, "ok");
    tenant.set_policy(GuestPolicy::default()).unwrap();
    assert!(is_held(&runtime, &tenant, "job").await);
    assert_has(&call_instance(&mut instance, "kept release").await, "ok");
    assert!(!is_held(&runtime, &tenant, "job").await);
    assert_has(&call_instance(&mut instance, "kept acquire").await, "not granted");
    tenant.set_policy(granted()).unwrap();
    assert_has(&call_instance(&mut instance, "kept acquire; kept get").await, "ok");
}

#[tokio::test]
async fn withdrawn_grant_ends_the_wait_for_a_lock() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        let job = tenant.locks().lock("job");
        let _guard = job.acquire().await.unwrap();
        let call = guest.spawn("hold job");
        until("the wait", async || job.waiting_for().is_some()).await;
        tenant.set_policy(only_gates()).unwrap();
        assert_has(&call.await.unwrap(), "not granted");
    }
}

#[tokio::test]
async fn changed_hosts_apply_to_running_calls() {
    let (runtime, first, second) = (runtime().await, http_server().await, http_server().await);
    let allowing = |host: &str| granted().allow(host.parse().unwrap());
    for kind in KINDS {
        for (command, answer) in [("fetch", "204"), ("connect", "ok")] {
            let (shop, to_second) = (kind.add(&runtime, command, allowing(&first)).await, format!("{command} {second}"));
            assert_has(&around_change(&runtime, &shop, "nothing", allowing(&second), &to_second).await, answer);
            assert_has(&around_change(&runtime, &shop, "nothing", allowing(&first), &to_second).await, "Denied");
        }
    }
}

#[tokio::test]
async fn withdrawn_host_ends_an_open_request() {
    let (runtime, silent) = (runtime().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let address = silent.local_addr().unwrap().to_string();
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted().allow(address.parse().unwrap())).await;
        let call = guest.spawn(&format!("fetch {address}"));
        let _connection = silent.accept().await.unwrap();
        tenant.set_policy(granted()).unwrap();
        assert_has(&call.await.unwrap(), "HttpRequestDenied");
    }
}

#[tokio::test]
async fn withdrawn_host_ends_the_wait_for_a_body() {
    let (runtime, server) = (runtime().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let address = server.local_addr().unwrap().to_string();
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted().allow(address.parse().unwrap())).await;
        let call = guest.spawn(&format!("download {address} begun"));
        let mut connection = server.accept().await.unwrap().0;
        connection.read_u8().await.unwrap();
        connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n").await.unwrap();
        until_held(&runtime, &tenant, "begun").await;
        tenant.set_policy(granted()).unwrap();
        assert_has(&call.await.unwrap(), "LastOperationFailed");
    }
}

#[track_caller]
fn assert_withdrawn(end: &End, right: &str) {
    assert!(matches!(end, Err(GuestError::Withdrawn { why, .. }) if why.to_string().contains(right)), "{end:?} lacks {right:?}");
}

#[tokio::test]
async fn withdrawn_host_ends_an_instance_that_has_connected_to_it() {
    let (runtime, server) = (runtime().await, http_server().await);
    let whole = granted().grant(Grant { network: true, ..Grant::all() });
    for kind in KINDS {
        for (id, policy, right) in
            [("host", granted().allow(server.parse().unwrap()), &*server), ("all", whole.clone(), "network")]
        {
            let shop = kind.add(&runtime, id, policy.clone()).await;
            assert_has(&around_change(&runtime, &shop, "nothing", granted(), "nothing").await, "ok");
            shop.0.set_policy(policy).unwrap();
            assert_withdrawn(&around_change(&runtime, &shop, &format!("connect {server}"), granted(), "nothing").await, right);
        }
    }
}

#[tokio::test]
async fn withdrawn_directory_ends_the_instances_that_have_it() {
    let (runtime, data) = (runtime().await, tempfile::tempdir().unwrap());
    let policy = |write| {
        let directories = vec![Directory { host: data.path().to_owned(), guest: "/data".to_owned(), write }];
        granted().grant(Grant { directories, ..Grant::all() })
    };
    for kind in KINDS {
        let shop = kind.add(&runtime, "shop", policy(true)).await;
        let mut idle = shop.0.load_plugin::<Script>(wasm()).await.unwrap().start().await.unwrap();
        assert_has(&around_change(&runtime, &shop, "nothing", policy(true), "write /data/file first").await, "ok");
        assert_withdrawn(&around_change(&runtime, &shop, "nothing", policy(false), "write /data/file second").await, "/data");
        assert_withdrawn(&call_instance(&mut idle, "write /data/file third").await, "/data");
        shop.1.answers("read /data/file", "first").await;
    }
}

#[tokio::test]
async fn changed_quota_of_calls_lets_a_waiting_call_in() {
    let (runtime, calls) = (runtime().await, |calls| with_quotas(|quotas| quotas.calls(calls).wait(DAY)));
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", calls(1)).await;
        let first = guest.spawn("hold job; sleep");
        until_held(&runtime, &tenant, "job").await;
        let mut second = Box::pin(guest.call("nothing"));
        assert!(futures_util::poll!(&mut second).is_pending());
        tenant.set_policy(calls(2)).unwrap();
        assert_has(&second.await, "ok");
        assert!(!first.is_finished());
        tenant.remove().await;
    }
}

#[tokio::test]
async fn changed_policy_reaches_the_next_call_of_a_guest_with_reuse() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted().reuse(100).env("PLAN", "free")).await;
        assert_has(&guest.call("env").await, "free");
        tenant.set_policy(granted().reuse(100).env("PLAN", "paid")).unwrap();
        assert_has(&guest.call("env").await, "paid");
        tenant.set_policy(within(CallLimits::default().deadline(Duration::from_millis(50)))).unwrap();
        let end = guest.call("sleep").await;
        assert!(matches!(end, Err(GuestError::Deadline { .. })), "{kind:?}: {end:?}");
    }
}

#[tokio::test]
async fn changed_policy_narrows_guests_with_another_one_and_never_widens_them() {
    let runtime = runtime().await;
    let caches =
        |names: &[&str]| GuestPolicy::default().grant(Grant { caches: Names::matching(names).unwrap(), ..Grant::none() });
    for kind in KINDS {
        let tenant = runtime.tenant(format!("{kind:?}"), caches(&["a", "b"])).unwrap();
        let narrow = tenant.with_policy(caches(&["a"])).unwrap();
        let guest = kind.load(&narrow).await.unwrap();
        tenant.set_policy(caches(&["b", "c"])).unwrap();
        for name in ["a", "b", "c"] {
            guest.is_refused(&format!("get {name} key"), &["not granted"]).await;
        }
        tenant.set_policy(granted()).unwrap();
        guest.answers("get a key", "missing").await;
        guest.is_refused("get b key", &["not granted"]).await;

        narrow.set_policy(caches(&["b"])).unwrap();
        guest.answers("get b key", "missing").await;
        assert!(tenant.current_policy().grant.caches.contain("c"));
    }
}

#[tokio::test]
async fn changed_policy_that_cannot_work_is_refused_whole() {
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    let before = format!("{:?}", tenant.current_policy());
    let empty = tempfile::tempdir().unwrap();
    let directories = vec![Directory { host: empty.path().join("missing"), guest: "/data".to_owned(), write: false }];
    for (setting, policy) in [
        ("prefix", granted().prefix("other:")),
        ("shared_prefix", granted().shared_prefix(true)),
        ("calls", with_quotas(|quotas| quotas.calls(0))),
        ("directories", GuestPolicy::default().grant(Grant { directories, ..Grant::all() })),
    ] {
        assert_invalid(tenant.set_policy(policy), "shop", setting);
    }
    let quotas = granted().tenant_quotas(TenantQuotas::default().calls(1));
    assert_invalid(tenant.with_policy(granted()).unwrap().set_policy(quotas.clone()), "shop", "tenant_quotas");
    assert_invalid(runtime.unlisted_tenant("own", granted()).unwrap().set_policy(quotas), "own", "tenant_quotas");
    tenant.remove().await;
    assert!(matches!(tenant.set_policy(granted()), Err(Error::Denied(Denied::Closed(_)))));
    assert_eq!(format!("{:?}", tenant.current_policy()), before);
}

#[tokio::test]
async fn debug_output_has_no_values_of_the_configuration_or_the_environment() {
    let policy = granted().config("token", "s3cret").env("PASSWORD", "s3cret");
    let tenant = runtime().await.tenant("shop", policy.clone()).unwrap();
    let shown = format!("{policy:?} {tenant:?} {:?}", GuestRun::default().env("KEY", "s3cret"));
    assert!(!shown.contains("s3cret") && ["token", "PASSWORD", "KEY"].iter().all(|name| shown.contains(name)), "{shown}");
}
