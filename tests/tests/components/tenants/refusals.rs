//! Each limit refuses with its error and its status, and counts its reason.

use std::time::Duration;

use bellwether::runtime::CallMeter;
use bellwether::{CallLimits, GuestError, Runtime};
use futures_util::future::join_all;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};

use super::harness::{DAY, KINDS, Kind, build, call_instance, request, runtime, until, until_held, wasm, with_quotas};
use crate::fixtures::{granted, unlisted, within};

const MOMENT: Duration = Duration::from_millis(10);

/// The reasons that were counted, and how often.
fn reasons(recorder: &PrometheusRecorder) -> Vec<String> {
    let text = recorder.handle().render();
    let counts = text.lines().filter_map(|line| line.strip_prefix("bellwether_guest_refusals_total{reason=\""));
    let mut counts: Vec<_> = counts.filter(|line| !line.ends_with(" 0")).map(|line| line.replace("\"}", "")).collect();
    counts.sort();
    counts
}

#[tokio::test]
async fn refusal_counts_its_reason_for_every_kind_of_guest_of_an_unlisted_tenant() {
    for kind in KINDS {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _recording = metrics::set_default_local_recorder(&recorder);
        let runtime = build(Runtime::builder().reserve_instances(1)).await;
        let tenant = unlisted(&runtime, with_quotas(|quotas| quotas.calls(1).wait(MOMENT)));
        let (guest, other) = (kind.load(&tenant).await.unwrap(), kind.load(&unlisted(&runtime, granted())).await.unwrap());
        let mut instance = tenant.load_plugin(wasm()).await.unwrap().start().await.unwrap();
        let sleeping = call_instance(&mut instance, "hold job; sleep");
        let refused = async {
            until_held(&runtime, &tenant, "job").await;
            [guest.call("nothing").await, other.call("nothing").await]
        };
        let ends = tokio::select! {
            end = sleeping => panic!("{end:?}"),
            ends = refused => ends,
        };
        assert!(matches!(ends, [Err(GuestError::Quota { .. }), Err(GuestError::Start { .. })]), "{kind:?}: {ends:?}");
        let ends = ends.map(Result::unwrap_err);
        assert_eq!(ends.each_ref().map(|why| why.http_status().as_u16()), [429, 503]);
        for why in ends {
            assert!(why.is_safe_to_retry() && why.retry_after().is_some() && !why.to_string().contains("stopped"), "{why}");
        }
        assert_eq!(reasons(&recorder), ["calls 1", "reserve_instances 1"], "{kind:?}");
    }
}

#[tokio::test]
async fn quota_that_ends_a_call_is_not_safe_to_retry_and_its_next_refusal_is() {
    let runtime = runtime().await;
    for kind in KINDS {
        let policy = with_quotas(|quotas| quotas.processor_time(Duration::from_millis(300), DAY));
        let guest = kind.load(&unlisted(&runtime, policy)).await.unwrap();
        let ended = guest.call(&format!("compute {}", u64::MAX)).await.unwrap_err();
        let refused = guest.call("nothing").await.unwrap_err();
        assert!(!ended.is_safe_to_retry() && ended.to_string().contains("was stopped"), "{kind:?}: {ended}");
        assert!(refused.is_safe_to_retry() && refused.to_string().contains("could not be started"), "{kind:?}: {refused}");
        assert!(refused.http_status() == 429 && refused.retry_after() > Some(DAY / 2), "{kind:?}: {refused}");
    }
}

#[tokio::test]
async fn refusal_by_http_concurrency_has_no_error_and_that_of_a_removed_tenant_has_one() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", within(CallLimits::default().http_concurrency(1).http_wait(MOMENT))).unwrap();
    let handler = tenant.load_http(wasm()).await.unwrap();
    let response = tokio::select! {
        response = request(&handler, "hold job; sleep") => panic!("{response:?}"),
        response = async { until_held(&runtime, &tenant, "job").await; request(&handler, "nothing").await } => response,
    };
    assert!(response.status() == 503 && response.extensions().get::<GuestError>().is_none(), "{response:?}");
    tenant.remove().await;
    let response = request(&handler, "nothing").await;
    assert!(response.status() == 503 && matches!(response.extensions().get(), Some(GuestError::Closed { .. })), "{response:?}");
    assert_eq!(reasons(&recorder), ["closed 1", "http_concurrency 1"]);
}

#[tokio::test]
async fn refusal_for_overload_follows_http_response_if_that_is_the_earlier_limit() {
    const STEPS: u128 = 1_000_000;
    let runtime = runtime().await;
    let (_tenant, sample) = Kind::Plugin.add(&runtime, "sample", granted()).await;
    let ((), usage) = CallMeter::default().measure(sample.answers(&format!("compute {STEPS}"), "ok")).await;
    let work = format!("compute {}", STEPS * MOMENT.as_nanos() / usage.processor_time.as_nanos());
    let limits = CallLimits::default().http_response(Duration::from_secs(4));
    let bursts = [limits, limits.deadline(DAY)].map(async |limits| {
        let tenant = unlisted(&runtime, with_quotas(|quotas| quotas.cores(0.05)).call_limits(limits));
        let handler = tenant.load_http(wasm()).await.unwrap();
        // A burst needs five times what the quota has in that time. The host may have to see calls end before it refuses any.
        until("a refusal", async || {
            let responses = join_all((0..100).map(|_| request(&handler, &work))).await;
            let Some(refused) = responses.iter().find(|response| response.status() == 503) else { return false };
            let why = refused.extensions().get::<GuestError>().unwrap();
            assert!(matches!(why, GuestError::Overloaded { .. }) && why.to_string().contains("`http_response`"), "{why}");
            true
        })
        .await;
    });
    join_all(bursts).await;
}
