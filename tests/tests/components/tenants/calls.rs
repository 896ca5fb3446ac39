//! Calls that wait for each other, and what single calls use.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether::guest::{Directory, Grant};
use bellwether::runtime::{CallLimits, CallMeter, Caller, Plugin, StageOptions, TenantQuotas};
use bellwether::{GuestError, Runtime, Tenant};
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;
use tokio::sync::Barrier;
use tracing::Instrument as _;
use tracing_subscriber::fmt::format::FmtSpan;

use super::harness::{DAY, KINDS, Script, call_instance, call_plugin, is_held, runtime, until, wasm, with_quotas};
use crate::compiled::compiled;
use crate::fixtures::{granted, within};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:relay; world relay { import ask: async func(n: u32) -> u32; export run: async func(n: u32) -> u32; }",
    });
}
bellwether::plugin_world!(wit::Relay, wit::RelayPre);

/// A plugin that passes its argument to an `async func` of the platform.
const RELAY: &str = r#"(component
    (import "ask" (func $ask async (param "n" u32) (result u32)))
    (core func $lowered (canon lower (func $ask)))
    (core module $m
        (import "" "ask" (func $ask (param i32) (result i32)))
        (func (export "run") (param i32) (result i32) (call $ask (local.get 0))))
    (core instance $i (instantiate $m (with "" (instance (export "ask" (func $lowered))))))
    (func (export "run") async (param "n" u32) (result u32) (canon lift (core func $i "run"))))"#;

type Relay = Plugin<wit::Relay>;

async fn relay<F>(runtime: &Runtime, tenant: &Tenant, ask: impl Fn(u32) -> F + Send + Sync + 'static) -> Relay
where
    F: Future<Output = Result<u32, GuestError>> + Send + 'static,
{
    let ask = Arc::new(ask);
    let plugins = runtime.platform_functions(|linker| {
        linker.root().func_wrap_concurrent("ask", move |_, (n,): (u32,)| {
            let answer = ask(n);
            Box::pin(async { Ok((answer.await?,)) })
        })
    });
    tenant.load_plugin_with(&plugins.unwrap(), wat::parse_str(RELAY).unwrap()).await.unwrap()
}

async fn run(relay: &Relay, n: u32) -> Result<u32, GuestError> {
    relay.call_concurrent(move |relay, store| Box::pin(relay.call_run(store, n))).await
}

/// A plugin for each tenant, which calls that of the next one until its number is 0. The first `together` calls wait for each other.
async fn ring(runtime: &Runtime, tenants: &[Tenant], together: usize) -> Vec<Relay> {
    let (all, start) = (Arc::new(OnceLock::<Vec<Relay>>::new()), Arc::new((Barrier::new(together), OnceLock::new())));
    let mut relays = Vec::new();
    for (at, tenant) in tenants.iter().enumerate() {
        let (all, start) = (Arc::clone(&all), Arc::clone(&start));
        let ask = move |n: u32| {
            let (next, start) = (all.get().unwrap().iter().cycle().nth(at + 1).unwrap().clone(), Arc::clone(&start));
            async move {
                if start.1.get().is_none() {
                    start.0.wait().await;
                    start.1.get_or_init(|| ());
                }
                Ok(if n == 0 { 0 } else { 1 + run(&next, n - 1).await? })
            }
        };
        relays.push(relay(runtime, tenant, ask).await);
    }
    all.get_or_init(|| relays).clone()
}

fn few_calls(runtime: &Runtime, id: &str, calls: usize, wait: Duration) -> Tenant {
    runtime.tenant(id, with_quotas(|quotas| quotas.calls(calls).wait(wait))).unwrap()
}

#[tokio::test]
async fn inner_call_reaches_any_guest_from_an_async_function_on_the_only_turn() {
    let runtime = runtime().await;
    let tenant = few_calls(&runtime, "shop", 1, Duration::ZERO);
    for kind in KINDS {
        let inner = kind.load(&tenant).await.unwrap();
        let ask = move |n| {
            let inner = inner.clone();
            async move {
                let outer = Caller::current();
                let answer = inner.call("set pages key 7; get pages key").await?;
                assert!(outer.is_some() && Caller::current() == outer);
                Ok(n + answer.parse::<u32>().unwrap())
            }
        };
        let outer = relay(&runtime, &tenant, ask).await;
        assert_eq!(run(&outer, 1).await, Ok(8), "{kind:?}");
        // A handler may go on after its response.
        tenant.set_policy(with_quotas(|quotas| quotas.calls(1).wait(DAY))).unwrap();
    }
}

#[tokio::test]
async fn inner_call_is_in_the_span_of_its_own_request() {
    let (runtime, file) = (runtime().await, tempfile::NamedTempFile::new().unwrap());
    // With only one subscriber, tracing lets the thread of any other test decide that a span is never wanted.
    let _second = tracing::Dispatch::new(tracing_subscriber::fmt().with_env_filter("off").finish());
    let log = tracing_subscriber::fmt().with_env_filter("bellwether=debug,components=info").with_span_events(FmtSpan::NEW);
    let _default = tracing::subscriber::set_default(log.with_ansi(false).with_writer(file.reopen().unwrap()).finish());
    let tenant = runtime.tenant("shop", granted().reuse(100)).unwrap();
    let inner = tenant.load_plugin::<Script>(wasm()).await.unwrap();
    let ask = move |n| {
        let inner = inner.clone();
        async move { call_plugin(&inner, &format!("set cache-{n} key 7")).await.map(|_| n) }
    };
    let outer = relay(&runtime, &tenant, ask).await;
    // A guest that is slow moves to a thread without this subscriber, so a busy machine may need several rounds.
    until("each request has its spans", async || {
        join_all((0..4).map(|n| run(&outer, n).instrument(tracing::info_span!("request", n)))).await;
        let log = std::fs::read_to_string(file.path()).unwrap();
        (0..4).all(|n| {
            let lines: Vec<_> = log.lines().filter(|line| line.contains(&format!("cache{{cache=\"cache-{n}\""))).collect();
            let is_within = |line: &&str| line.contains(&format!("request{{n={n}}}:guest{{"));
            assert!(lines.iter().all(|line| is_within(line) || !line.contains("request{")), "{lines:#?}");
            lines.iter().any(|line| is_within(line) && line.matches("guest{").count() == 2)
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inner_calls_pass_when_outer_calls_have_all_turns_of_two_tenants() {
    let runtime = runtime().await;
    let tenants = ["a", "b"].map(|id| few_calls(&runtime, id, 4, PATIENCE));
    let relays = ring(&runtime, &tenants, 8).await;
    let ends = join_all(relays.iter().cycle().take(1_000).map(|relay| run(relay, 3))).await;
    assert!(ends.iter().all(|end| *end == Ok(3)), "{:?}", ends.iter().find(|end| end.is_err()));
}

#[tokio::test]
async fn inner_calls_pass_in_a_ring_of_three_tenants_with_one_turn_each() {
    let runtime = runtime().await;
    let relays = ring(&runtime, &["a", "b", "c"].map(|id| few_calls(&runtime, id, 1, PATIENCE)), 3).await;
    assert_eq!(join_all(relays.iter().map(|relay| run(relay, 2))).await, [Ok(2), Ok(2), Ok(2)]);
}

#[tokio::test]
async fn inner_call_that_nobody_polls_keeps_no_turn_of_another_tenant() {
    let runtime = runtime().await;
    let (shop, library) = (runtime.tenant("shop", granted()).unwrap(), few_calls(&runtime, "library", 1, DAY));
    let inner = library.load_plugin::<Script>(wasm()).await.unwrap();
    let mut busy = Box::pin(call_plugin(&inner, "sleep"));
    assert!(futures_util::poll!(busy.as_mut()).is_pending());
    let (theirs, (queued, mut is_queued)) = (inner.clone(), tokio::sync::mpsc::unbounded_channel());
    let ask = move |n| {
        let (inner, queued) = (theirs.clone(), queued.clone());
        async move {
            let mut forgotten = Box::pin(async move { call_plugin(&inner, "nothing").await });
            assert!(futures_util::poll!(forgotten.as_mut()).is_pending());
            queued.send(forgotten).unwrap();
            Ok(n)
        }
    };
    assert_eq!(run(&relay(&runtime, &shop, ask).await, 0).await, Ok(0));
    let forgotten = is_queued.recv().await.unwrap();
    drop(busy);
    assert_eq!(tokio::time::timeout(PATIENCE, call_plugin(&inner, "nothing")).await.unwrap().as_deref(), Ok("ok"));
    assert!(matches!(forgotten.await, Err(GuestError::Quota { .. })));
}

#[tokio::test]
async fn inner_calls_that_recur_are_refused_by_the_quota_and_give_their_turns_back() {
    let runtime = runtime().await;
    let relays = ring(&runtime, &[few_calls(&runtime, "shop", 1, Duration::ZERO)], 1).await;
    for _ in 0..2 {
        let why = run(&relays[0], 9).await.unwrap_err().to_string();
        assert!(why.contains("`calls`"), "{why}");
        let (end, usage) = CallMeter::default().measure(run(&relays[0], 8)).await;
        assert_eq!((end, usage.calls), (Ok(8), 9));
    }
}

#[tokio::test]
async fn inner_calls_that_recur_end_without_quotas_too() {
    let runtime = runtime().await;
    let relays = ring(&runtime, &[runtime.tenant("shop", granted()).unwrap()], 1).await;
    assert_eq!(run(&relays[0], 64).await, Ok(64));
    let why = run(&relays[0], u32::MAX).await.unwrap_err().to_string();
    assert!(why.contains("inside more than 64 other calls"), "{why}");
}

#[tokio::test]
async fn inner_calls_of_a_holder_pass_although_those_of_others_wait_for_its_lock() {
    let runtime = runtime().await;
    let tenant = few_calls(&runtime, "shop", 2, DAY);
    let (inner, shop) = (tenant.load_plugin::<Script>(wasm()).await.unwrap(), tenant.clone());
    let ask = move |n| {
        let (inner, shop) = (inner.clone(), shop.clone());
        async move {
            if n == 0 {
                let guard = shop.locks().lock("stock").acquire().await.unwrap();
                // Until the other call and its first inner one have begun.
                while shop.usage().calls < 3 {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                for _ in 0..3 {
                    call_plugin(&inner, "nothing").await?;
                }
                guard.release().await.unwrap();
            }
            join_all((0..n).map(|_| call_plugin(&inner, "pass stock")))
                .await
                .into_iter()
                .try_fold(0, |sum, end| end.map(|_| sum + 1))
        }
    };
    let outer = relay(&runtime, &tenant, ask).await;
    let waiter = async {
        until("the lock", async || is_held(&runtime, &tenant, "stock").await).await;
        run(&outer, 3).await
    };
    let ends = tokio::time::timeout(PATIENCE, async { tokio::join!(run(&outer, 0), waiter) }).await;
    assert_eq!(ends.unwrap(), (Ok(0), Ok(3)));
}

#[tokio::test]
async fn inner_calls_of_another_tenant_stay_within_its_quota() {
    let runtime = runtime().await;
    let (shop, library) = (runtime.tenant("shop", granted()).unwrap(), few_calls(&runtime, "library", 1, Duration::ZERO));
    let inner = library.load_plugin::<Script>(wasm()).await.unwrap();
    let ask = move |n| {
        let inner = inner.clone();
        async move { call_plugin(&inner, "hold job; sleep").await.map(|_| n) }
    };
    let outer = relay(&runtime, &shop, ask).await;
    let second = async {
        until("the lock", async || is_held(&runtime, &library, "job").await).await;
        run(&outer, 0).await.unwrap_err().to_string()
    };
    tokio::select! {
        end = run(&outer, 0) => panic!("{end:?}"),
        why = second => assert!(why.contains("library") && why.contains("`calls`"), "{why}"),
    }
}

#[tokio::test]
async fn inner_call_counts_for_the_processor_time_of_the_call_around_it() {
    let runtime = runtime().await;
    let shop = runtime.tenant("shop", within(CallLimits::default().processor_time(Duration::from_millis(100))));
    let inner = runtime.tenant("library", granted()).unwrap().load_plugin::<Script>(wasm()).await.unwrap();
    let ask = move |n| {
        let inner = inner.clone();
        async move { CallMeter::default().measure(call_plugin(&inner, "repeat nothing")).await.0.map(|_| n) }
    };
    let outer = relay(&runtime, &shop.unwrap(), ask).await;
    let (end, usage) = tokio::time::timeout(PATIENCE, CallMeter::default().measure(run(&outer, 0))).await.unwrap();
    assert!(matches!(end, Err(GuestError::ProcessorTime { .. })) && usage.calls == 2, "{end:?}, {usage:?}");
}

#[tokio::test]
async fn inner_call_ends_with_the_call_around_it() {
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", granted()).unwrap();
    let inner = tenant.load_plugin::<Script>(wasm()).await.unwrap();
    let ask = move |n| {
        let inner = inner.clone();
        async move { call_plugin(&inner, "hold job; sleep").await.map(|_| n) }
    };
    let outer = relay(&runtime, &tenant, ask).await;
    tokio::select! {
        end = run(&outer, 0) => panic!("{end:?}"),
        () = until("the lock", async || is_held(&runtime, &tenant, "job").await) => {}
    }
    until("its release", async || !is_held(&runtime, &tenant, "job").await).await;
}

#[tokio::test]
async fn holder_is_called_although_its_waiters_have_all_turns() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.calls(2).wait(Duration::ZERO))).await;
        let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap();
        let (mut holder, mut other) = (plugin.start().await.unwrap(), plugin.start().await.unwrap());
        assert_eq!(call_instance(&mut holder, "keep pages stock; kept acquire").await.as_deref(), Ok("ok"));
        let waiters = [(); 2].map(|()| guest.spawn("pass stock"));
        until("the waiters", async || tenant.usage().calls == 5).await;
        assert!(matches!(call_instance(&mut other, "nothing").await, Err(GuestError::Quota { .. })));
        assert_eq!(call_instance(&mut holder, "kept release").await.as_deref(), Ok("ok"));
        for waiter in waiters {
            assert_eq!(waiter.await.unwrap().as_deref(), Ok("ok"));
        }
    }
}

#[tokio::test]
async fn holder_that_can_no_longer_be_called_gives_up_its_locks() {
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", granted()).unwrap();
    let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap();
    let (mut holder, mut other) = (plugin.start().await.unwrap(), plugin.start().await.unwrap());
    call_instance(&mut holder, "hold stock").await.unwrap();
    tenant.set_policy(granted().tenant_quotas(TenantQuotas::default().processor_time(Duration::ZERO, DAY))).unwrap();
    for instance in [&mut holder, &mut other] {
        assert!(matches!(call_instance(instance, "nothing").await, Err(GuestError::Quota { .. })));
    }
    runtime.wait_idle().await;
    assert!(holder.has_ended() && !other.has_ended() && !is_held(&runtime, &tenant, "stock").await);
}

#[tokio::test]
async fn holder_whose_directory_is_withdrawn_gives_up_its_locks_between_its_calls() {
    let (runtime, directory) = (runtime().await, tempfile::tempdir().unwrap());
    let directories = vec![Directory { host: directory.path().to_owned(), guest: "/data".to_owned(), write: false }];
    let tenant = runtime.tenant("shop", granted().grant(Grant { directories, ..Grant::all() })).unwrap();
    let mut holder = tenant.load_plugin::<Script>(wasm()).await.unwrap().start().await.unwrap();
    call_instance(&mut holder, "hold stock").await.unwrap();
    tenant.set_policy(granted()).unwrap();
    runtime.wait_idle().await;
    assert!(holder.has_ended() && !is_held(&runtime, &tenant, "stock").await);
    assert!(matches!(call_instance(&mut holder, "nothing").await, Err(GuestError::Withdrawn { .. })));
}

#[tokio::test]
async fn any_guest_ends_at_the_processor_time_of_its_call_and_tells_its_usage() {
    let (runtime, max) = (runtime().await, Duration::from_millis(100));
    let is_spent = |end: &_| matches!(end, Err(GuestError::ProcessorTime { max: spent, .. }) if *spent == max);
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        let (end, usage) = CallMeter::with_processor_time(max).measure(guest.call("repeat nothing")).await;
        assert!(is_spent(&end) && usage.calls == 1 && usage.processor_time >= max, "{kind:?}: {end:?}, {usage:?}");

        let meter = CallMeter::default();
        meter.measure(guest.answers("allocate 20", "ok")).await;
        until("the memory of the call", async || (20 << 20..30 << 20).contains(&meter.usage().peak_memory)).await;

        tenant.set_policy(within(CallLimits::default().processor_time(max))).unwrap();
        let end = guest.call("repeat nothing").await;
        assert!(is_spent(&end), "{kind:?}: {end:?}");
    }
}

#[tokio::test]
async fn warm_instances_end_with_a_change_of_their_build_their_stages_or_their_policy() {
    let tenant = runtime().await.tenant("shop", granted()).unwrap();
    let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap().keep_warm(1);
    let is_warm = async || until("a warm instance", async || tenant.usage().memory > 0).await;

    is_warm().await;
    plugin.replace_async(wasm()).await.unwrap();
    assert_eq!(tenant.usage().memory, 0);

    call_plugin(&plugin, "nothing").await.unwrap();
    is_warm().await;
    tenant.set_policy(granted().env("NEW", "1")).unwrap();
    assert!(call_plugin(&plugin, "env").await.unwrap().contains("NEW"));

    is_warm().await;
    let serializer = compiled("example-msgpack");
    tenant.add_stage("own", serializer, StageOptions::default().by_default(true)).await.unwrap();
    call_plugin(&plugin, "set pages key value").await.unwrap();
    let read = tenant.caches().cache("pages").open().unwrap().get::<String>("key").await;
    assert_eq!(read.unwrap().as_deref(), Some("value"));
}
