//! Plugins that are called with JSON, and return what no toolchain would.

use std::time::Duration;

use bellwether::runtime::{AnyWorld, CallLimits, DynamicCallError, GuestPolicy, Plugin, TenantQuotas};
use bellwether::{GuestError, Runtime, Tenant};

const QUOTA: u64 = 16 << 20;

/// The guest's memory, in bytes.
const END: u32 = 1 << 20;

/// Most functions return the address and the length that they get. At 8 and after it, memory is filled with that same pair, so a list of
/// lists at 8 has itself as each item.
const PLUGIN: &str = r#"(component
    (core module $m
        (memory (export "memory") 16)
        (func (export "realloc") (param $old i32) (param i32 i32 i32) (result i32) i32.const 0xffffe)
        (func (export "first") (param i32 i32) (result i32) local.get 0)
        (func (export "spin") (param i32) (loop br 0))
        (func (export "pairs") (param $address i32) (param $length i32) (result i32) (local $at i32)
            (loop
                (i32.store (local.get $at) (local.get $address))
                (i32.store offset=4 (local.get $at) (local.get $length))
                (br_if 0 (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (i32.const 0x100000))))
            i32.const 0))
    (core instance $i (instantiate $m))
    (alias core export $i "memory" (core memory $memory))
    (func (export "bytes") PAIR (result (list u8)) (canon lift (core func $i "pairs") (memory $memory)))
    (func (export "numbers") PAIR (result (list u64)) (canon lift (core func $i "pairs") (memory $memory)))
    (func (export "text") PAIR (result string) (canon lift (core func $i "pairs") (memory $memory)))
    (func (export "utf16") PAIR (result string) (canon lift (core func $i "pairs") (memory $memory) string-encoding=utf16))
    (func (export "option") PAIR (result (option u32)) (canon lift (core func $i "pairs") (memory $memory)))
    (func (export "tuple") PAIR (result (tuple u32 u32)) (canon lift (core func $i "first") (memory $memory)))
    (func (export "letter") PAIR (result char) (canon lift (core func $i "first")))
    (func (export "case") PAIR (result (result)) (canon lift (core func $i "first")))
    (func (export "buffers") PAIR (result (list (list u8))) (canon lift (core func $i "pairs") (memory $memory)))
    (func (export "texts") PAIR (result (list string)) (canon lift (core func $i "pairs") (memory $memory)))
    (func (export "nest") PAIR (result (list (list (list (list (list u8)))))) (canon lift (core func $i "pairs") (memory $memory)))
    (func (export "linger") PAIR (result (list (list u8)))
        (canon lift (core func $i "pairs") (memory $memory) (post-return (core func $i "spin"))))
    (func (export "take") (param "it" (list u8)) (result u32)
        (canon lift (core func $i "first") (memory $memory) (realloc (core func $i "realloc")))))"#;

async fn load(runtime: &Runtime, policy: GuestPolicy) -> (Tenant, Plugin<AnyWorld>) {
    let tenant = runtime.tenant("a", policy).unwrap();
    let build = wat::parse_str(PLUGIN.replace("PAIR", r#"(param "address" u32) (param "length" u32)"#)).unwrap();
    let plugin = tenant.load_plugin(build).await.unwrap();
    (tenant, plugin)
}

fn with_quota() -> GuestPolicy {
    GuestPolicy::default().tenant_quotas(TenantQuotas::default().memory(QUOTA))
}

async fn call(plugin: &Plugin<AnyWorld>, function: &str, address: u32, length: u32) -> Result<String, DynamicCallError> {
    plugin.call_json(function, format!(r#"{{"address": {address}, "length": {length}}}"#)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_result_that_breaks_the_canonical_abi_is_a_trap() {
    let runtime = Runtime::builder().build().await.unwrap();
    let (_tenant, plugin) = load(&runtime, with_quota()).await;
    let is_trap = |end: &Result<_, _>| matches!(end, Err(DynamicCallError::Guest(GuestError::Trapped { .. })));
    for (function, right, wrong) in [
        ("bytes", (END - 3, 3), (END - 3, 4)),
        ("bytes", (END, 0), (END + 1, 0)),
        ("bytes", (1, 1), (u32::MAX, u32::MAX)),
        ("numbers", (8, 1), (4, 1)),
        ("numbers", (8, 2), (8, 1 << 29)),
        ("text", (0, 0x7f), (0, 0x80)),
        ("text", (END, 0), (END, 1)),
        ("utf16", (2, 1), (1, 1)),
        ("utf16", (0, 0xd7ff), (0, 0xd800)),
        ("option", (1, 7), (2, 7)),
        ("tuple", (END - 8, 0), (END - 4, 0)),
        ("tuple", (4, 0), (2, 0)),
        ("tuple", (0, 0), (u32::MAX - 3, 0)),
        ("letter", (0xd7ff, 0), (0xd800, 0)),
        ("case", (1, 0), (256, 0)),
    ] {
        let ends = (call(&plugin, function, right.0, right.1).await, call(&plugin, function, wrong.0, wrong.1).await);
        assert!(ends.0.is_ok() && is_trap(&ends.1), "{function} {wrong:?}: {:.300}", format!("{ends:?}"));
    }
    // It offers the last two bytes of its memory for any argument.
    plugin.call_json("take", r#"{"it": [1, 2]}"#).await.unwrap();
    assert!(is_trap(&plugin.call_json("take", r#"{"it": [1, 2, 3]}"#).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_result_that_repeats_one_buffer_ends_at_its_limit() {
    let runtime = Runtime::builder().build().await.unwrap();
    let (tenant, plugin) = load(&runtime, with_quota()).await;
    assert!(call(&plugin, "buffers", 8, 3000).await.unwrap().len() > 12_000_000);
    for (function, length) in [("buffers", 100_000), ("texts", 0x7f7f), ("nest", 100_000), ("nest", 40)] {
        let end = call(&plugin, function, 8, length).await.map(|json| json.len());
        assert!(matches!(end, Err(DynamicCallError::ResultTooLarge(limit)) if limit.max == QUOTA), "{function}: {end:?}");
        assert_eq!(tenant.usage().memory, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_result_is_not_written_beyond_the_deadline() {
    let runtime = Runtime::builder().build().await.unwrap();
    let (tenant, plugin) = load(&runtime, GuestPolicy::default()).await;
    let limits = CallLimits::default().deadline(Duration::from_millis(50)).call_bytes(1 << 30);
    tenant.set_policy(GuestPolicy::default().call_limits(limits)).unwrap();
    let began = std::time::Instant::now();
    let end = call(&plugin, "nest", 8, 100).await.map(|json| json.len());
    assert!(matches!(end, Err(DynamicCallError::Guest(GuestError::Deadline { .. }))), "{end:?}");
    assert!(began.elapsed() < Duration::from_secs(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_result_counts_while_its_guest_does_not_end_its_cleanup() {
    let runtime = Runtime::builder().build().await.unwrap();
    let (tenant, plugin) = load(&runtime, with_quota()).await;
    let counted = async {
        while tenant.usage().memory < 12_000_000 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        call(&plugin, "buffers", 8, 3000).await.map(|json| json.len())
    };
    tokio::select! {
        end = call(&plugin, "linger", 8, 3000) => panic!("{:?}", end.map(|json| json.len())),
        end = counted => assert!(matches!(end, Err(DynamicCallError::Guest(GuestError::Quota { .. }))), "{end:?}"),
    }
}
