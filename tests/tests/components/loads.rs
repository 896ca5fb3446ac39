//! Digests, pins, and what a load waits for.

use std::time::Duration;

use bellwether::error::{Error, Invalid, WrongDigest};
use bellwether::runtime::{CodeCache, ComponentDigest, ComponentSource, StageLimits, StageOptions};
use bellwether::{GuestPolicy, Runtime};
use bellwether_tests::wait::PATIENCE;

/// A program that is small enough to compile at once. Each number gives other bytes.
pub(crate) fn program(number: usize) -> Vec<u8> {
    let text = format!(
        r#"(component
            (core module $m (global i32 (i32.const {number})) (func (export "run") (result i32) i32.const 0))
            (core instance $i (instantiate $m))
            (func $run (result (result)) (canon lift (core func $i "run")))
            (instance (export "wasi:cli/run@0.2.0") (export "run" (func $run))))"#
    );
    wat::parse_str(text).unwrap()
}

/// The same for a serializer, whose instances begin with the code `start`.
pub(crate) fn stage(number: usize, start: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (core module $m
                (memory (export "memory") 1)
                (global i32 (i32.const {number}))
                (func $start {start})
                (start $start)
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024)
                (func (export "empty") (param i32 i32) (result i32) i32.const 0))
            (core instance $i (instantiate $m))
            (func $serialize (param "value" (list u8)) (result (result (list u8) (error string)))
                (canon lift (core func $i "empty") (memory (core memory $i "memory")) (realloc (core func $i "realloc"))))
            (func $deserialize (param "bytes" (list u8)) (result (result (list u8) (error string)))
                (canon lift (core func $i "empty") (memory (core memory $i "memory")) (realloc (core func $i "realloc"))))
            (instance (export "bellwether:core/serializer@1.4.0")
                (export "serialize" (func $serialize)) (export "deserialize" (func $deserialize))))"#
    );
    wat::parse_str(text).unwrap()
}

pub(crate) fn wrong_digest(error: Error) -> WrongDigest {
    match error {
        Error::Invalid(Invalid::WrongDigest(wrong)) => *wrong,
        other => panic!("{other}"),
    }
}

fn pinned(wasm: &[u8], to: &[u8]) -> ComponentSource {
    ComponentSource::from(wasm).pin(ComponentDigest::of(to))
}

#[tokio::test]
async fn pin_refuses_another_guest_before_it_is_compiled() {
    let runtime = Runtime::builder().code_cache(CodeCache::Off).build().await.unwrap();
    let (tenant, first, second) = (runtime.tenant("shop", GuestPolicy::default()).unwrap(), program(1), program(2));
    let guest = tenant.load(pinned(&first, &first)).await.unwrap();
    // The compiler would refuse the last bytes with another error.
    for other in [&second[..], b"no component"] {
        let wrong = wrong_digest(guest.replace_async(pinned(other, &first)).await.unwrap_err());
        assert_eq!((wrong.expected, wrong.found), (ComponentDigest::of(&first), ComponentDigest::of(other)));
        assert!(wrong.to_string().contains("of the tenant \"shop\""), "{wrong}");
        wrong_digest(tenant.load_http(pinned(other, &first)).await.unwrap_err());
    }
    assert_eq!(guest.digest(), ComponentDigest::of(&first));
    guest.replace_async(pinned(&second, &second)).await.unwrap();
    assert_eq!(guest.digest(), ComponentDigest::of(&second));
}

#[tokio::test]
async fn pin_refuses_another_stage_and_the_present_one_tells_its_digest() {
    let (first, second) = (stage(1, ""), stage(2, ""));
    let build = |source| Runtime::builder().code_cache(CodeCache::Off).stage_with("own", source, StageOptions::default()).build();
    wrong_digest(build(pinned(&second, &first)).await.unwrap_err());
    let runtime = build(pinned(&first, &first)).await.unwrap();
    wrong_digest(runtime.replace_stage("own", pinned(&second, &first)).await.unwrap_err());
    assert_eq!((runtime.stage_digest("own"), runtime.stage_digest("json")), (Some(ComponentDigest::of(&first)), None));
    runtime.replace_stage("own", pinned(&second, &second)).await.unwrap();
    assert_eq!(runtime.stage_digest("own"), Some(ComponentDigest::of(&second)));

    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    let wrong = wrong_digest(tenant.add_stage("mine", pinned(&second, &first), StageOptions::default()).await.unwrap_err());
    assert_eq!((wrong.tenant.as_deref(), tenant.stage_digest("mine")), (Some("shop"), None));
    tenant.add_stage("mine", pinned(&first, &first), StageOptions::default()).await.unwrap();
    assert_eq!(tenant.stage_digest("mine"), Some(ComponentDigest::of(&first)));
}

#[tokio::test]
async fn stages_that_never_start_keep_no_turn_of_the_compiler() {
    let runtime = Runtime::builder().code_cache(CodeCache::Off).build().await.unwrap();
    let options = StageOptions::default().limits(StageLimits { deadline: Duration::from_mins(5), ..StageLimits::default() });
    let turns = std::thread::available_parallelism().unwrap().get().max(4);
    let stuck: Vec<_> = (0..turns).map(|number| runtime.tenant(number.to_string(), GuestPolicy::default()).unwrap()).collect();
    for (number, tenant) in stuck.iter().cloned().enumerate() {
        let options = options.clone();
        tokio::spawn(async move { tenant.add_stage("own", stage(number, "(loop br 0)"), options).await });
    }
    let load = async {
        while stuck.iter().any(|tenant| tenant.usage().memory == 0) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        runtime.tenant("shop", GuestPolicy::default()).unwrap().load(program(1)).await
    };
    let loaded = tokio::time::timeout(PATIENCE, load).await;
    runtime.shutdown_within(Duration::ZERO).await;
    loaded.unwrap().unwrap();
}

#[test]
fn proposals_are_accepted_and_refused_as_the_manual_says() {
    let mut compiler = Runtime::builder().code_cache(crate::compiled::code_cache()).compiler().unwrap();
    for (part, is_accepted) in [
        ("(memory 1) (memory i64 1)", true),
        ("(func $f (return_call $f))", true),
        ("(type $t (func)) (func (param (ref $t)))", true),
        ("(func (param v128) (result v128) (i32x4.relaxed_trunc_f32x4_s (local.get 0)))", true),
        ("(tag)", true),
        ("(type (struct))", true),
        ("(func (param externref))", true),
        ("(memory 1) (func (result i32) (i32.atomic.load (i32.const 0)))", true),
        ("(func try catch_all end)", false),
        ("(memory 1 (pagesize 1))", false),
        ("(memory 1 1 shared)", false),
    ] {
        let text = format!(
            r#"(component (core module $m {part} (func (export "f"))) (core instance $i (instantiate $m))
                (func (export "f") (canon lift (core func $i "f"))))"#
        );
        let end = compiler.compile(wat::parse_str(text).unwrap());
        assert_eq!(end.is_ok(), is_accepted, "{part}: {end:?}");
    }
}

#[test]
fn plugin_is_refused_unloaded_only_for_an_import_that_cannot_link() {
    for (import, is_refused) in [
        ("bellwether:sync/lock@2.0.0", true),
        ("bellwether:core/lock@0.3.0", true),
        ("bellwether:core/queue@1.0.0", true),
        ("bellwether:core/lock", true),
        ("bellwether:sync/lock@1.99.0", false),
        ("bellwether:core/lock@0.2.1", true),
        ("bellwether:core/lock@1.0.0", false),
        ("my:shop/prices@2.0.0", false),
    ] {
        let text = format!(
            r#"(component (import "{import}" (instance (export "f" (func)))) (instance $i) (export "a:b/c" (instance $i)))"#
        );
        let refusal = bellwether::runtime::ComponentInfo::read(wat::parse_str(text).unwrap()).unwrap().refusal();
        assert_eq!(refusal.is_some_and(|why| why.contains("build it against")), is_refused, "{import}");
    }
}

#[test]
fn plugin_is_refused_unloaded_if_no_export_can_wait_for_its_import() {
    let export = |kind: &str| {
        format!(
            r#"(core module $m (func (export "f"))) (core instance $i (instantiate $m))
            (func (export "f") {kind} (canon lift (core func $i "f")))"#
        )
    };
    let composed = format!(r#"(component $c {}) (instance (export "a:b/c") (instantiate $c))"#, export("async"));
    let (lock, clock) = ("bellwether:core/lock@1.4.0", "wasi:clocks/monotonic-clock@0.3.0");
    for (import, exports, is_refused) in [
        (lock, export(""), true),
        (lock, export("") + r#"(component (import "f" (func $f)) (export "g" (func $f)))"#, true),
        (lock, export("async"), false),
        (lock, composed, false),
        (clock, export(""), false),
    ] {
        let text = format!(r#"(component (import "{import}" (instance (export "f" (func async)))) {exports})"#);
        let refusal = bellwether::runtime::ComponentInfo::read(wat::parse_str(&text).unwrap()).unwrap().refusal();
        assert_eq!(refusal.map(|why| why.contains("could not wait")), is_refused.then_some(true), "{text}");
    }
}
