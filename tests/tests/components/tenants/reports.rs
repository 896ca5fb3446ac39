//! What a platform learns about its tenants: usage, errors, logs and metrics.

use bellwether::runtime::Usage;
use bellwether::{GuestError, Runtime};
use metrics_exporter_prometheus::PrometheusBuilder;
use tracing_subscriber::fmt::format::FmtSpan;

use super::harness::{KINDS, Kind, Script, build, call_instance, runtime, until, wasm};
use crate::fixtures::{granted, unlisted};

#[tokio::test]
async fn tenant_usage_counts_its_own_calls_only() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        let (idle, _guest) = kind.add(&runtime, "idle", granted()).await;
        // Its load has started the guest once.
        let mut of_load = Usage::default();
        (of_load.processor_time, of_load.peak_memory) = (idle.usage().processor_time, idle.usage().peak_memory);
        guest.answers("allocate 8; fill 5000; set pages key value", "ok").await;
        guest.answers("get pages key", "value").await;
        until("the end of the instances", async || tenant.usage().memory == 0).await;
        let usage = tenant.usage();
        assert_eq!((usage.calls, usage.requests), (2, 3), "{kind:?}");
        assert!((5_000..5_500).contains(&usage.written_bytes) && (5..200).contains(&usage.read_bytes), "{kind:?}: {usage:?}");
        assert!((8 << 20..16 << 20).contains(&usage.peak_memory) && !usage.processor_time.is_zero(), "{kind:?}: {usage:?}");
        assert_eq!(idle.usage(), of_load);
    }
}

#[tokio::test]
async fn any_guest_that_panics_has_its_message_in_the_error() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (_, of_tenant) = kind.add(&runtime, "shop", granted()).await;
        for guest in [of_tenant, kind.load(&unlisted(&runtime, granted())).await.unwrap()] {
            for commands in ["panic no-such-article", "be-refused 300; panic no-such-article"] {
                let end = guest.call(commands).await;
                let has_message = matches!(&end, Err(GuestError::Trapped { message, .. }) if message.contains("no-such-article"));
                assert!(has_message, "{kind:?}: {commands}: {end:?}");
            }
        }
    }
}

#[tokio::test]
async fn plugin_instance_does_not_blame_memory_that_an_earlier_call_was_refused() {
    let runtime = runtime().await;
    let mut instance = unlisted(&runtime, granted()).load_plugin::<Script>(wasm()).await.unwrap().start().await.unwrap();
    call_instance(&mut instance, "be-refused 300").await.unwrap();
    let end = call_instance(&mut instance, "exit").await;
    assert!(matches!(end, Err(GuestError::Trapped { .. })), "{end:?}");
}

#[tokio::test]
async fn tenant_is_named_in_spans_and_logs() {
    let (runtime, file) = (runtime().await, tempfile::NamedTempFile::new().unwrap());
    // With only one subscriber, tracing lets the thread of any other test decide that a span is never wanted.
    let _second = tracing::Dispatch::new(tracing_subscriber::fmt().with_env_filter("off").finish());
    let log = tracing_subscriber::fmt().with_env_filter("bellwether=debug").with_span_events(FmtSpan::NEW).with_ansi(false);
    let _default = tracing::subscriber::set_default(log.with_writer(file.reopen().unwrap()).finish());
    for (kind, own) in [
        (Kind::Program, &["kind=\"program\"", "a guest ended"][..]),
        (Kind::Plugin, &["kind=\"plugin\""][..]),
        (Kind::Http, &["kind=\"http\"", "http{", "status=500"][..]),
    ] {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        guest.call("exit").await.ok();
        tenant.remove().await;
        let (log, field) = (std::fs::read_to_string(file.path()).unwrap(), format!("tenant={:?}", tenant.id()));
        for part in ["added a tenant", "load{", "guest{", "removed a tenant"].iter().chain(own) {
            assert!(log.lines().any(|line| line.contains(part) && line.contains(&field)), "no {part} with {field}:\n{log}");
        }
    }
}

#[tokio::test]
async fn tenant_labels_of_metrics_are_optional_and_bounded() {
    let labelled = [r#"{tenant="a-Plugin"} 1"#, r#"{tenant="b-Plugin"} 2"#, r#"{tenant="c-Plugin"} 1"#, r#"{tenant="other"} 3"#];
    for (builder, expected) in [(Runtime::builder(), &[][..]), (Runtime::builder().tenants_in_metrics(2), &labelled[..])] {
        let (runtime, recorder) = (build(builder).await, PrometheusBuilder::new().build_recorder());
        let _default = metrics::set_default_local_recorder(&recorder);
        let mut all = Vec::new();
        for name in ["a", "b", "c", "d"] {
            let (tenant, guest) = Kind::Plugin.add(&runtime, name, granted()).await;
            guest.answers("hold job; fill 10", "ok").await;
            all.push((tenant, guest));
        }
        // Its place goes to the tenant that has waited longest.
        all.remove(0).0.remove().await;
        for (_, guest) in &all {
            guest.answers("hold job; fill 10", "ok").await;
        }
        let text = recorder.handle().render();
        let mut calls: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("bellwether_tenant_calls_total")).collect();
        calls.sort_unstable();
        assert_eq!(calls, expected);
        assert!(!text.contains("d-Plugin"), "{text}");
    }
}
