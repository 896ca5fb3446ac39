//! More calls than a tenant's cores can serve. The scheduler's simulation has the loads, and the bench has the rates.

use std::cell::Cell;
use std::future::ready;
use std::time::{Duration, Instant};

use bellwether::runtime::CallMeter;
use bellwether::{CallLimits, GuestError};
use futures_util::future::join_all;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::time::sleep;

use super::harness::{AnyGuest, KINDS, Kind, call_instance, request, runtime, until, until_held, wasm, with_quotas};
use crate::fixtures::granted;

/// The command that computes for about this long.
async fn computing(time: Duration) -> String {
    const STEPS: u128 = 1_000_000;
    let (_tenant, guest) = Kind::Plugin.add(&runtime().await, "sample", granted()).await;
    let (end, usage) = CallMeter::default().measure(guest.call(&format!("compute {STEPS}"))).await;
    end.unwrap();
    format!("compute {}", STEPS * time.as_nanos() / usage.processor_time.as_nanos())
}

#[tokio::test]
async fn overload_serves_some_calls_refuses_others_and_ends_with_its_load() {
    let (runtime, work) = (runtime().await, computing(Duration::from_millis(20)).await);
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    // The calls need five times what the quota has until their deadline.
    let policy = with_quotas(|quotas| quotas.cores(0.02)).call_limits(CallLimits::default().deadline(Duration::from_secs(20)));
    let kinds = [Kind::Program, Kind::Plugin, Kind::InlineHttp].map(async |kind| {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        let call = async || {
            let AnyGuest::Http(handler) = &guest else { return guest.call(&work).await.err() };
            let mut response = request(handler, &work).await;
            let why = response.extensions_mut().remove::<GuestError>();
            let invites_retry = response.status() == 503 && response.headers().contains_key("retry-after");
            assert_eq!(invites_retry, matches!(why, Some(GuestError::Overloaded { .. })), "{response:?}");
            why
        };
        // Further calls find a queue that has stood for a while. The host refuses none before it has seen a call end, which takes long
        // on a busy machine. So the load goes on until a refusal comes long before its deadline.
        let was_refused_early = Cell::new(false);
        let latecomers = stream::iter(0..400)
            .then(|number| sleep(Duration::from_millis(if number == 0 { 8_000 } else { 250 })))
            .take_while(|()| ready(!was_refused_early.get()))
            .map(async |()| {
                let (began, why) = (Instant::now(), call().await);
                if matches!(why, Some(GuestError::Overloaded { .. })) && began.elapsed() < Duration::from_secs(10) {
                    was_refused_early.set(true);
                }
                why
            });
        let (burst, later) = tokio::join!(join_all((0..100).map(|_| call())), latecomers.buffer_unordered(400).collect());
        let errors = [burst, later].concat();
        let has_refused_arrivals = tenant.usage().calls < errors.len() as u64;
        let served = errors.iter().filter(|why| why.is_none()).count();
        let refused = errors.iter().filter(|why| matches!(why, Some(GuestError::Overloaded { .. }))).count();
        assert!(served > 0 && refused > 0, "{kind:?}: {served} served, {refused} refused");
        guest.answers("nothing", "ok").await;
        (refused, has_refused_arrivals)
    });
    let ends = join_all(kinds).await;
    assert!(ends.iter().all(|(_, has_refused_arrivals)| *has_refused_arrivals), "{ends:?}");
    let refused: usize = ends.iter().map(|(refused, _)| refused).sum();
    let text = recorder.handle().render();
    assert!(text.contains(&format!("bellwether_guest_runs_total{{end=\"overloaded\"}} {refused}\n")), "{refused}: {text}");
}

#[tokio::test]
async fn overload_of_one_route_spares_a_cheap_one() {
    let (runtime, work) = (runtime().await, computing(Duration::from_millis(100)).await);
    let policy = with_quotas(|quotas| quotas.cores(0.1)).call_limits(CallLimits::default().deadline(Duration::from_secs(10)));
    let kinds = [Kind::Plugin, Kind::InlineHttp].map(async |kind| {
        let (_tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        let is_shedding = Cell::new(false);
        let expensive =
            stream::iter(0..1_000).then(|_| sleep(Duration::from_millis(100))).for_each_concurrent(None, async |()| {
                let began = Instant::now();
                if matches!(guest.call(&work).await, Err(GuestError::Overloaded { .. }))
                    && began.elapsed() < Duration::from_secs(5)
                {
                    is_shedding.set(true);
                }
            });
        let cheap = async {
            until("a refusal at arrival", async || is_shedding.get()).await;
            // Nine of ten expensive calls are refused meanwhile.
            for _ in 0..5 {
                match &guest {
                    AnyGuest::Plugin(plugin) => _ = bellwether::call!(plugin, call_perform("nothing")).await.unwrap(),
                    AnyGuest::Http(handler) => {
                        let request = http::Request::get("http://shop.test/status").header("commands", "nothing");
                        assert_eq!(handler.handle(request.body(String::new()).unwrap()).await.status(), 200);
                    }
                    AnyGuest::Program(_) => unreachable!("{kind:?} has one route"),
                }
            }
        };
        tokio::select! {
            () = expensive => panic!("{kind:?}: the overload has ended first"),
            () = cheap => {}
        }
    });
    join_all(kinds).await;
}

#[tokio::test]
async fn batch_without_deadlines_completes_and_its_first_call_ends_early() {
    let (runtime, work) = (runtime().await, computing(Duration::from_millis(30)).await);
    // The default deadline of plugins must not change the order.
    let policy = with_quotas(|quotas| quotas.cores(0.1)).call_limits(CallLimits::default());
    let (tenant, guest) = Kind::Plugin.add(&runtime, "shop", policy).await;
    let calls: FuturesUnordered<_> = (0..12).map(|_| guest.answers(&work, "ok")).collect();
    let used: Vec<_> = calls.map(|()| tenant.usage().processor_time).collect().await;
    assert!(used[0] < used[11] / 2, "{used:?}");
}

#[tokio::test]
async fn endless_deadline_is_as_good_as_none() {
    let (runtime, work) = (runtime().await, computing(Duration::from_millis(20)).await);
    let (_tenant, guest) =
        Kind::Plugin.add(&runtime, "shop", granted().call_limits(CallLimits::default().deadline(Duration::MAX))).await;
    // Later calls arrive at a queue whose costs are known.
    stream::iter(0..40).for_each_concurrent(10, |_| guest.answers(&work, "ok")).await;
}

#[tokio::test]
async fn endless_loops_and_unpolled_callers_hold_up_no_call_of_their_tenant() {
    let (runtime, work) = (runtime().await, computing(Duration::from_millis(15)).await);
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.cores(0.3))).await;
        let mut loops = Box::pin(join_all([(); 3].map(|()| guest.call("repeat nothing"))));
        tokio::select! {
            ends = &mut loops => panic!("{kind:?}: {ends:?}"),
            () = until("the computing", async || tenant.usage().processor_time > Duration::from_millis(100)) => {}
        }
        guest.answers(&work, "ok").await;
    }
}

#[tokio::test]
async fn holder_of_a_lock_passes_its_tenants_other_calls() {
    let (runtime, work) = (runtime().await, computing(Duration::from_millis(60)).await);
    let tenant = runtime.tenant("shop", with_quotas(|quotas| quotas.cores(0.1))).unwrap();
    let plugin = tenant.load_plugin(wasm()).await.unwrap();
    let mut holder = plugin.start().await.unwrap();
    call_instance(&mut holder, "hold job").await.unwrap();
    until_held(&runtime, &tenant, "job").await;
    let guest = AnyGuest::Plugin(Box::new(plugin));
    let others = [(); 30].map(|()| guest.spawn(&work));
    until("the other calls", async || tenant.usage().calls == 32).await;
    let before = tenant.usage().processor_time;
    let (end, own) = CallMeter::default().measure(call_instance(&mut holder, &work)).await;
    let all = tenant.usage().processor_time.saturating_sub(before);
    assert!(end.is_ok() && all < 10 * own.processor_time, "{end:?}: {own:?} of {all:?}");
    tenant.remove().await;
    join_all(others).await;
}
