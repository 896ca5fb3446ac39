//! Guests with exceptions, with garbage collection, with proposals that need a setting, and with a deep recursion.

use std::future::poll_fn;
use std::time::{Duration, Instant};

use bellwether::runtime::{CallLimits, CallMeter, CompileLimits, Plugin};
use bellwether::{GuestError, Runtime, Tenant, call};

use crate::fixtures::{CLUSTER, granted, unlisted, within};
use crate::tenants::harness::{build, is_held, runtime, with_quotas};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:proposals; world numbers { export run: func(n: u32) -> u32; }",
        exports: { default: async },
    });
}
bellwether::plugin_world!(wit::Numbers, wit::NumbersPre);

const LIST: &str = "(local.set $last (call $kibibyte (local.get $last)))";
const CYCLE: &str = "(struct.set $node $next (local.tee $last (call $kibibyte (ref.null any))) (local.get $last))";
const CATCH: &str = "(block $caught (result i32) (try_table (catch $failure $caught) (call $fail (local.get $n))) unreachable)";

async fn load(tenant: &Tenant, code: &str) -> Plugin<wit::Numbers> {
    tenant.load_plugin(wat::parse_str(include_str!("proposals.wat").replace("CODE", code)).unwrap()).await.unwrap()
}

fn n_times(code: &str) -> String {
    format!("(loop {code} (br_if 0 (local.tee $n (i32.sub (local.get $n) (i32.const 1))))) (i32.const 0)")
}

#[tokio::test]
async fn exception_that_is_not_caught_has_its_own_error_and_releases_the_locks() {
    let runtime = build(Runtime::builder().store(CLUSTER.url()).prefix("exceptions:")).await;
    for (id, reuse) in [("fresh", 1), ("reused", 100)] {
        let tenant = runtime.tenant(id, granted().reuse(reuse)).unwrap();
        let catches = load(&tenant, &format!("(call $hold) {CATCH}")).await;
        let mut instance = catches.start().await.unwrap();
        assert_eq!(call!(instance, call_run(7)).await, Ok(7));
        assert!(is_held(&runtime, &tenant, "job").await);
        drop(instance);

        let throws = load(&tenant, "(call $hold) (call $fail (local.get $n)) unreachable").await;
        for _ in 0..500 {
            let why = call!(throws, call_run(7)).await.unwrap_err();
            assert!(matches!(why, GuestError::Exception { .. }) && why.backtrace().contains("fail"), "{why:?}");
            runtime.wait_idle().await;
            assert!(!is_held(&runtime, &tenant, "job").await);
        }
        assert_eq!(tenant.usage().memory, 0);
    }
}

#[tokio::test]
async fn exception_does_not_cross_between_the_parts_of_a_composed_component() {
    let text = r#"(component
        (component $inner (core module $m (tag $t) (func (export "fail") (throw $t))) (core instance $i (instantiate $m))
            (func (export "fail") (canon lift (core func $i "fail"))))
        (component $outer (import "fail" (func $fail)) (core func $lowered (canon lower (func $fail)))
            (core module $m (import "" "fail" (func $fail))
                (func (export "run") (param i32) (result i32) (block (try_table (catch_all 0) (call $fail))) (i32.const 1)))
            (core instance $i (instantiate $m (with "" (instance (export "fail" (func $lowered))))))
            (func (export "run") (param "n" u32) (result u32) (canon lift (core func $i "run"))))
        (instance $inner (instantiate $inner))
        (instance $outer (instantiate $outer (with "fail" (func $inner "fail"))))
        (export "run" (func $outer "run")))"#;
    let plugin = unlisted(&runtime().await, granted()).load_plugin::<wit::Numbers>(wat::parse_str(text).unwrap()).await.unwrap();
    let end = call!(plugin, call_run(0)).await;
    assert!(matches!(end, Err(GuestError::Exception { .. })), "{end:?}");
}

#[tokio::test]
async fn heap_counts_towards_the_memory_of_its_call_and_of_its_tenant() {
    let (runtime, max) = (runtime().await, 4 << 20);
    for (id, policy) in
        [("call", within(CallLimits::default().memory(max))), ("tenant", with_quotas(|quotas| quotas.memory(max)))]
    {
        let tenant = runtime.tenant(id, policy).unwrap();
        let (keeps, forgets) = (load(&tenant, &n_times(LIST)).await, load(&tenant, &n_times(CYCLE)).await);
        assert_eq!(call!(forgets, call_run(50_000)).await, Ok(0));
        assert_eq!(call!(keeps, call_run(900)).await, Ok(0));
        let why = call!(keeps, call_run(5_000)).await.unwrap_err();
        assert!(matches!((id, &why), ("call", GuestError::Memory { .. }) | ("tenant", GuestError::Quota { .. })), "{why:?}");
        let usage = tenant.usage();
        assert!(usage.memory == 0 && (1 << 20..=max).contains(&usage.peak_memory), "{usage:?}");
    }
}

#[tokio::test]
async fn heap_begins_as_large_as_its_limits_can_spare() {
    const PAGE: u64 = 64 << 10;
    let runtime = runtime().await;
    for (id, policy, heap) in [
        ("usual", granted(), 16 * PAGE),
        ("small", within(CallLimits::default().memory(8 << 20)), 4 * PAGE),
        ("tiny", within(CallLimits::default().memory(2 * PAGE)), PAGE),
        ("tenant", with_quotas(|quotas| quotas.memory(1 << 20)), PAGE),
    ] {
        let plugin = load(&runtime.tenant(id, policy).unwrap(), &n_times(CYCLE)).await;
        // Often enough to get into the pool.
        for _ in 0..100 {
            let (end, usage) = CallMeter::default().measure(call!(plugin, call_run(100))).await;
            assert_eq!((end, usage.peak_memory), (Ok(0), PAGE + heap), "{id}");
        }
    }
}

#[tokio::test]
async fn collection_gives_its_turn_away_only_when_an_epoch_ends() {
    let tenant = unlisted(&runtime().await, within(CallLimits::default().memory(1 << 20)));
    let plugin = load(&tenant, &n_times(CYCLE)).await;
    let (began, mut polls, mut call) = (Instant::now(), 0, Box::pin(call!(plugin, call_run(500))));
    let counted = poll_fn(|cx| {
        polls += 1;
        call.as_mut().poll(cx)
    });
    assert_eq!(counted.await, Ok(0));
    let epochs = began.elapsed().as_millis() / 5;
    assert!(polls <= epochs + 5, "{polls} polls in {epochs} epochs");
}

#[tokio::test]
async fn exception_handler_catches_no_deadline() {
    let tenant = unlisted(&runtime().await, within(CallLimits::default().deadline(Duration::from_millis(500))));
    let code = format!("(loop $again (try_table (catch_all $again) (loop {CYCLE} (drop {CATCH}) (br 0)))) unreachable");
    let plugin = load(&tenant, &code).await;
    let end = call!(plugin, call_run(0)).await;
    assert!(matches!(end, Err(GuestError::Deadline { .. })), "{end:?}");
}

#[tokio::test]
async fn stack_has_the_size_that_the_platform_sets() {
    let recursion = "(if (result i32) (local.get $n)
        (then (i32.add (call $run (i32.sub (local.get $n) (i32.const 1))) (i32.const 1))) (else (call $hold) (i32.const 0)))";
    for (builder, fits, overflows) in
        [(Runtime::builder(), 1_000, 50_000), (Runtime::builder().guest_stack(16 << 20), 50_000, 2_000_000)]
    {
        let plugin = load(&unlisted(&build(builder).await, granted()), recursion).await;
        // Often enough to get into the pool.
        for _ in 0..200 {
            assert_eq!(call!(plugin, call_run(fits)).await, Ok(fits));
        }
        assert!(call!(plugin, call_run(overflows)).await.unwrap_err().to_string().contains("stack exhausted"));
    }
    for bytes in [0, usize::MAX] {
        let why = Runtime::builder().guest_stack(bytes).build().await.unwrap_err();
        assert!(why.to_string().contains("from 64 KiB to 256 MiB"), "{why}");
    }
}

#[tokio::test]
async fn wide_arithmetic_runs_with_its_setting() {
    let runtime = build(Runtime::builder().compile_limits(CompileLimits::default().wide_arithmetic(true))).await;
    let upper_half = "(i64.mul_wide_u (i64.extend_i32_u (local.get $n)) (i64.const -1)) (return (i32.wrap_i64))";
    let plugin = load(&unlisted(&runtime, granted()), upper_half).await;
    // Often enough to get into the pool.
    for n in 1..200 {
        assert_eq!(call!(plugin, call_run(n)).await, Ok(n - 1));
    }
}

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod with_map {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:proposals; world labels { export same: func(labels: map<u32, u32>) -> map<u32, u32>; }",
        exports: { default: async },
    });
}
bellwether::plugin_world!(with_map::Labels, with_map::LabelsPre);

#[tokio::test]
async fn map_passes_through_a_call_with_its_setting() {
    let text = r#"(component
        (core module $m (memory (export "memory") 1)
            (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 64))
            (func (export "same") (param i32 i32) (result i32)
                (i32.store (i32.const 0) (local.get 0)) (i32.store (i32.const 4) (local.get 1)) (i32.const 0)))
        (core instance $i (instantiate $m))
        (alias core export $i "memory" (core memory $memory))
        (alias core export $i "realloc" (core func $realloc))
        (func (export "same") (param "labels" (map u32 u32)) (result (map u32 u32))
            (canon lift (core func $i "same") (memory $memory) (realloc $realloc))))"#;
    let runtime = build(Runtime::builder().compile_limits(CompileLimits::default().maps(true))).await;
    let plugin = unlisted(&runtime, granted()).load_plugin::<with_map::Labels>(wat::parse_str(text).unwrap()).await.unwrap();
    let labels = std::collections::HashMap::from([(1, 2), (3, 4)]);
    assert_eq!(call!(plugin, call_same(labels.clone())).await, Ok(labels));
}
