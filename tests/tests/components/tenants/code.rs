//! Tenants with equal components share the compiled code, and nothing else.

use std::time::Duration;

use bellwether::runtime::{AnyWorld, Plugin};
use bellwether::{CallLimits, GuestError, Runtime};
use bellwether_tests::wait::PATIENCE;
use bytes::Bytes;
use futures_util::poll;

use super::harness::{DAY, KINDS, Script, build, call_plugin, next_build, request, runtime, until, wasm, with_quotas};
use crate::fixtures::{granted, unlisted};

#[tokio::test]
async fn tenant_has_its_own_version_of_shared_code() {
    let (runtime, next) = (runtime().await, next_build());
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "shop", granted()).await;
        let (_, neighbour) = kind.add(&runtime, "neighbour", granted()).await;
        guest.replace(next.clone()).await.unwrap();
        guest.replace(Bytes::from_static(b"no component")).await.unwrap_err();
        guest.answers("build", "build 2").await;
        neighbour.answers("build", "build 1").await;
    }
}

#[tokio::test]
async fn tenant_has_its_own_turns_for_http_requests() {
    let runtime = runtime().await;
    let [tenant, other] =
        ["shop", "neighbour"].map(|id| runtime.tenant(id, with_quotas(|quotas| quotas.calls(1).wait(DAY))).unwrap());
    let (handler, neighbour) = (tenant.load_http(wasm()).await.unwrap(), other.load_http(wasm()).await.unwrap());
    // Each has a turn of the handler. All but one wait for that of the tenant, so they need no instance.
    let mut requests: Vec<_> =
        (0..CallLimits::default().http_concurrency).map(|_| Box::pin(request(&handler, "sleep"))).collect();
    for waiting in &mut requests {
        assert!(poll!(tokio::task::unconstrained(waiting)).is_pending());
    }
    assert_eq!(tokio::time::timeout(PATIENCE, request(&handler, "nothing")).await.unwrap().status(), 503);
    assert_eq!(request(&neighbour, "nothing").await.status(), 200);
}

/// The component comes through a pipe, and a task of the only worker lets it come. A load on that worker would never end.
#[cfg(unix)]
#[tokio::test]
async fn tenant_load_lets_other_tasks_run() {
    use super::harness::Kind;

    let (runtime, directory) = (runtime().await, tempfile::tempdir().unwrap());
    let (tenant, pipe) = (runtime.tenant("shop", granted()).unwrap(), directory.path().join("guest.wasm"));
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    for kind in KINDS {
        let (path, worker) = (pipe.clone(), tokio::runtime::Handle::current());
        let writer = std::thread::spawn(move || {
            // Returns when the load has begun to read.
            let mut file = std::fs::File::options().write(true).open(path).unwrap();
            let (sender, ran) = std::sync::mpsc::channel();
            worker.spawn(async move { sender.send(()) });
            ran.recv_timeout(PATIENCE).expect("the load blocks the worker");
            std::io::Write::write_all(&mut file, &wasm()).unwrap();
        });
        match kind {
            Kind::Program => drop(tenant.load(&pipe).await.unwrap()),
            Kind::Plugin => drop(tenant.load_plugin::<Script>(&pipe).await.unwrap()),
            Kind::Served => drop(tenant.load_plugin::<AnyWorld>(&pipe).await.unwrap()),
            Kind::Http | Kind::InlineHttp => drop(tenant.load_http(&pipe).await.unwrap()),
        }
        writer.join().unwrap();
    }
}

#[tokio::test]
async fn warm_instances_give_their_places_to_calls_of_other_tenants() {
    let runtime = build(Runtime::builder().reserve_instances(2)).await;
    let idle = runtime.tenant("idle", granted()).unwrap();
    let plugin = idle.load_plugin::<Script>(wasm()).await.unwrap();
    let started = (plugin.start().await.unwrap(), plugin.start().await.unwrap());
    let (end, memory) = (call_plugin(&plugin, "nothing").await, idle.usage().memory);
    assert!(matches!(&end, Err(GuestError::Start { why, .. }) if why.contains("`reserve_instances`")), "{end:?}");
    drop(started);
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        let _warm = plugin.keep_warm(2);
        until("the warm instances", async || idle.usage().memory == memory).await;
        guest.answers("nothing", "ok").await;
        tenant.remove().await;
        until("their end", async || idle.usage().memory == 0).await;
    }
}

#[tokio::test]
async fn warm_instances_give_their_memory_to_calls_of_their_tenant() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.memory(64 << 20))).await;
        let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap();
        // Each has a stack of 1 MiB. They start one by one, because only those that have started give way at once.
        let mut warm = Vec::new();
        for count in 1..=20 {
            warm.push(plugin.keep_warm(1));
            until("a warm instance", async || tenant.usage().memory > count << 20).await;
        }
        guest.answers("allocate 45", "ok").await;
    }
}

/// Whether a call runs on the threads with a low priority.
pub(crate) async fn has_moved(plugin: &Plugin<Script>) -> bool {
    plugin.call(|_, _| Box::pin(async { Ok(std::thread::current().name() == Some("bellwether-guest")) })).await.unwrap()
}

#[tokio::test]
async fn tenant_that_computes_does_not_lower_the_priority_of_another() {
    let runtime = runtime().await;
    let load = async |id: &str| runtime.tenant(id, granted()).unwrap().load_plugin::<Script>(wasm()).await.unwrap();
    let load_unlisted = async || unlisted(&runtime, granted()).load_plugin::<Script>(wasm()).await.unwrap();
    for [noisy, neighbour] in [[load("noisy").await, load("neighbour").await], [load_unlisted().await, load_unlisted().await]] {
        until("the move", async || {
            tokio::time::timeout(Duration::from_millis(300), call_plugin(&noisy, "repeat nothing")).await.unwrap_err();
            has_moved(&noisy).await
        })
        .await;
        assert!(!has_moved(&neighbour).await);
    }
}
