//! The removal of tenants, the deletion of their data, and the shutdown of a runtime.

use std::time::Duration;

use bellwether::error::{Denied, TenantClosed};
use bellwether::{Error, GuestError, Runtime, Tenant};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use futures_util::poll;

use super::harness::{
    DAY, End, KINDS, Kind, Script, build, call_instance, call_plugin, is_held, runtime, until, until_held, wasm, with_quotas,
};
use super::settings::assert_invalid;
use crate::fixtures::{CLUSTER, granted, is_locked, unlisted};

#[track_caller]
fn assert_removed(end: End, removed: &Tenant) {
    let why = end.expect_err(removed.id());
    let is_typed = matches!(&why, GuestError::Closed { why: TenantClosed::Removed { tenant }, .. } if tenant == removed.id());
    assert!(is_typed, "{removed:?}: {why:?}");
}

#[track_caller]
fn assert_shut_down(end: End) {
    let why = end.unwrap_err();
    assert!(matches!(why, GuestError::Closed { why: TenantClosed::ShutDown { .. }, .. }), "{why:?}");
}

#[track_caller]
fn assert_closed<T>(result: Result<T, Error>, id: &str) {
    let why = result.err().expect("it was accepted");
    assert!(matches!(why, Error::Denied(Denied::Closed(_))) && why.to_string().contains(id), "{why:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_removal_ends_its_calls_and_releases_their_locks() {
    let server = Server::start().unwrap();
    let runtime = build(Runtime::builder().store(server.url())).await;
    for kind in KINDS {
        let (other, neighbour) = kind.add(&runtime, "neighbour", granted()).await;
        let _staying = neighbour.spawn("hold a; sleep");
        until_held(&runtime, &other, "a").await;

        let (tenant, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.calls(4).wait(DAY))).await;
        let native = tenant.locks().lock("busy").try_acquire().await.unwrap().unwrap();
        let mut unpolled = Box::pin(guest.call("hold a; sleep"));
        tokio::select! {
            end = &mut unpolled => panic!("{kind:?}: {end:?}"),
            () = until_held(&runtime, &tenant, "a") => {}
        }
        let calls = ["hold b; sleep", "hold c; hold busy; sleep", "hold d; repeat nothing"].map(|commands| guest.spawn(commands));
        for name in ["b", "c", "d"] {
            until_held(&runtime, &tenant, name).await;
        }
        let mut without_turn = Box::pin(guest.call("nothing"));
        assert!(poll!(without_turn.as_mut()).is_pending());

        let usage = tenant.remove().await;
        assert_eq!((usage.calls, usage.memory), (4, 0), "{kind:?}");
        for name in ["a", "b", "c", "d"] {
            assert!(!is_held(&runtime, &tenant, name).await, "{kind:?}: {name}");
        }
        assert_removed(unpolled.await, &tenant);
        assert_removed(without_turn.await, &tenant);
        for call in calls {
            assert_removed(call.await.unwrap(), &tenant);
        }
        native.release().await.expect("a guard of native code stays valid");
        assert!(is_held(&runtime, &other, "a").await, "{kind:?}");
        neighbour.answers("fill 10", "ok").await;
    }
}

#[tokio::test]
async fn tenant_removal_ends_its_started_and_warm_instances() {
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", granted()).unwrap();
    let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap().keep_warm(2);
    let mut instance = plugin.start().await.unwrap();
    call_instance(&mut instance, "hold job").await.unwrap();
    until("three instances", async || tenant.usage().memory > 3 << 20).await;
    assert!(is_held(&runtime, &tenant, "job").await);
    let _still_starting = plugin.keep_warm(2);

    assert_eq!(tenant.remove().await.memory, 0);
    assert!(instance.has_ended() && !is_held(&runtime, &tenant, "job").await);
    assert_removed(call_instance(&mut instance, "nothing").await, &tenant);
    assert_removed(call_plugin(&plugin, "nothing").await, &tenant);
}

#[tokio::test]
async fn tenant_that_was_removed_cannot_touch_its_successor() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (stale, guest) = kind.add(&runtime, "shop", granted()).await;
        let pages = stale.caches().cache("pages").open().unwrap();
        guest.answers("set pages key value", "ok").await;
        stale.remove().await;
        runtime.find_tenant(stale.id()).unwrap_err();

        let (successor, next) = kind.add(&runtime, "shop", granted()).await;
        assert_removed(guest.call("clear pages").await, &stale);
        assert_closed(kind.load(&stale.with_policy(granted()).unwrap()).await, stale.id());
        assert_closed(kind.load(&stale).await, stale.id());
        assert_closed(guest.replace(wasm()).await, stale.id());
        assert_closed(pages.set("key", "stale", None).await, stale.id());
        assert_closed(stale.locks().lock("job").try_acquire().await, stale.id());
        assert_eq!(stale.remove().await.calls, 1);
        assert_invalid(stale.delete_data().await, stale.id(), "prefix");

        assert_eq!(runtime.find_tenant(stale.id()).unwrap().usage().calls, 0);
        next.answers("get pages key", "value").await;
        assert_eq!(successor.delete_data().await.unwrap(), 1);
        next.answers("get pages key", "missing").await;
    }
}

#[tokio::test]
async fn tenant_is_removed_and_deleted_on_a_cluster() {
    let runtime = build(Runtime::builder().store(CLUSTER.url())).await;
    let writes = (0..30).map(|n| format!("set cache-{} key-{n} value", n % 3)).collect::<Vec<_>>().join(";");
    for kind in KINDS {
        // As a pattern, this id would match the neighbour's.
        let (tenant, guest) = kind.add(&runtime, "shop*", granted()).await;
        let (other, neighbour) = kind.add(&runtime, "shop2", granted()).await;
        neighbour.answers(&writes, "ok").await;
        let call = guest.spawn(&format!("{writes}; hold job; sleep"));
        until_held(&runtime, &tenant, "job").await;
        tenant.remove().await;
        assert!(!is_held(&runtime, &tenant, "job").await, "{kind:?}");
        assert_removed(call.await.unwrap(), &tenant);
        for (owner, entries) in [(&tenant, 30), (&tenant, 0), (&other, 30)] {
            assert_eq!(owner.delete_data().await.unwrap(), entries, "{owner:?}");
        }
    }
}

#[tokio::test]
async fn shutdown_refuses_new_calls_and_lets_running_ones_finish() {
    let (runtime, mut running) = (runtime().await, Vec::new());
    for kind in KINDS {
        let (tenant, of_tenant) = kind.add(&runtime, "shop", granted()).await;
        let of_runtime = kind.load(&unlisted(&runtime, granted())).await.unwrap();
        for (prefix, guest) in [(tenant.prefix().as_str(), of_tenant), ("", of_runtime)] {
            let (job, gate) = (format!("{prefix}job-{kind:?}"), format!("{prefix}gate-{kind:?}"));
            let gate = runtime.locks().lock(gate.as_str()).try_acquire().await.unwrap().unwrap();
            let call = guest.spawn(&format!("hold job-{kind:?}; hold gate-{kind:?}; fill 10"));
            until(&job, async || is_locked(&runtime, &job).await).await;
            running.push((guest, gate, call));
        }
    }
    let mut shutdown = Box::pin(runtime.shutdown_within(DAY));
    for (guest, gate, call) in running {
        assert!(poll!(shutdown.as_mut()).is_pending());
        assert_shut_down(guest.call("nothing").await);
        gate.release().await.unwrap();
        assert_eq!(call.await.unwrap().as_deref(), Ok("ok"));
    }
    let done = tokio::time::timeout(PATIENCE, shutdown).await.unwrap();
    assert_eq!((done.ended_calls, done.is_complete), (0, true));
    assert!(runtime.tenants().iter().all(|tenant| tenant.usage().calls == 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_ends_calls_after_the_grace_and_releases_their_locks() {
    let server = Server::start().unwrap();
    let runtime = build(Runtime::builder().store(server.url())).await;
    let mut instance = unlisted(&runtime, granted()).load_plugin::<Script>(wasm()).await.unwrap().start().await.unwrap();
    call_instance(&mut instance, "hold started").await.unwrap();
    let (mut calls, mut locks) = (Vec::new(), vec!["started".to_owned()]);
    for kind in KINDS {
        let (tenant, of_tenant) = kind.add(&runtime, "shop", granted()).await;
        let of_runtime = kind.load(&unlisted(&runtime, granted())).await.unwrap();
        for (prefix, guest) in [(tenant.prefix().as_str(), of_tenant), ("", of_runtime)] {
            for doing in ["sleep", "repeat nothing"] {
                let name = format!("job-{}", calls.len());
                calls.push(guest.spawn(&format!("hold {name}; {doing}")));
                locks.push(format!("{prefix}{name}"));
            }
        }
    }
    for name in &locks {
        until(name, async || is_locked(&runtime, name).await).await;
    }
    let done = runtime.shutdown_within(Duration::from_millis(20)).await;
    assert_eq!((done.ended_calls, done.is_complete), (4 * KINDS.len(), true));
    for name in &locks {
        assert!(!is_locked(&runtime, name).await, "{name}");
    }
    for call in calls {
        assert_shut_down(call.await.unwrap());
    }
    assert_shut_down(call_instance(&mut instance, "nothing").await);
    assert_closed(runtime.tenant("late", granted()), "late");
    assert_eq!(runtime.shutdown_within(Duration::ZERO).await.ended_calls, 0);
}

mod long_runs {
    use super::*;

    #[tokio::test]
    async fn tenants_come_and_go_a_thousand_times() {
        // A place that a tenant kept would soon be missed.
        let runtime = build(Runtime::builder().reserve_instances(4)).await;
        let _keeps_the_code = Kind::Plugin.add(&runtime, "staying", granted()).await;
        for round in 0..1_000 {
            // Plugins load fastest.
            let kind = KINDS.get(round % 50).unwrap_or(&Kind::Plugin);
            let (tenant, guest) = kind.add(&runtime, &format!("shop-{}", round % 7), granted()).await;
            guest.answers(&format!("hold job; set pages {round} value"), "ok").await;
            let usage = tenant.remove().await;
            assert_eq!((usage.calls, usage.memory, tenant.delete_data().await.unwrap()), (1, 0, 1), "round {round}");
        }
        assert_eq!(runtime.tenants().len(), 1);
    }
}
