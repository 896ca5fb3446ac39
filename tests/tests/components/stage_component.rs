//! Stages that are components: their results, their limits, and their isolation from each other.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bellwether::cache::Caches;
use bellwether::envelope::{Envelope, StageId};
use bellwether::error::{Error, Invalid, StageFault, StageKind};
use bellwether::stage::component::{CodeCache, INLINE, StageComponent, StageEngine, StageEngineOptions, StageLimits};
use bellwether::stage::{Serializer, Stages};
use bellwether::store::memory::MemoryStore;
use bellwether::store::{Entry, EntryStore};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;

use crate::cbor_calls::CborCalls as _;
use crate::compiled::{code_cache, compiled};

static ENGINE: LazyLock<StageEngine> = LazyLock::new(|| engine(256));

static WASM: LazyLock<Vec<u8>> = LazyLock::new(|| std::fs::read(compiled("test-misbehaving")).unwrap());

fn engine(reserved: u32) -> StageEngine {
    StageEngine::new(&StageEngineOptions { code_cache: code_cache(), reserved }).unwrap()
}

fn limits() -> StageLimits {
    StageLimits { deadline: Duration::from_secs(10), wait: Duration::from_secs(30), ..StageLimits::default() }
}

fn load(limits: StageLimits) -> StageComponent {
    ENGINE.load("misbehaving", &WASM, limits).unwrap()
}

fn serializer(limits: StageLimits) -> Arc<dyn Serializer> {
    load(limits).serializer().unwrap()
}

/// Returns a command with so much input that the call runs on another thread.
fn large(command: &str) -> Bytes {
    let mut bytes = format!("{command} ").into_bytes();
    bytes.resize(bytes.len() + INLINE, b' ');
    bytes.into()
}

/// Makes a call that can be spawned as a task.
async fn owned(stage: Arc<dyn Serializer>, value: Bytes) -> Result<Bytes, StageFault> {
    stage.serialize(value).await
}

/// Returns the stage's result for a command as text.
async fn ask(stage: &Arc<dyn Serializer>, command: &str) -> String {
    let bytes = stage.serialize(Bytes::copy_from_slice(command.as_bytes())).await.unwrap();
    String::from_utf8(bytes.into()).unwrap()
}

async fn fault(stage: &Arc<dyn Serializer>, command: &str) -> StageFault {
    stage.serialize(Bytes::copy_from_slice(command.as_bytes())).await.unwrap_err()
}

#[tokio::test]
async fn stages_of_all_types_return_results() {
    let stage = load(limits());
    let (identity, serializer, compressor) =
        (stage.identity().unwrap(), stage.serializer().unwrap(), stage.compressor().unwrap());
    assert_eq!(serializer.serialize(Bytes::from_static(b"echo hello")).await.unwrap(), "hello");
    assert_eq!(serializer.deserialize(Bytes::from_static(b"echo \xff")).await.unwrap(), &b"\xff"[..]);
    assert!(!serializer.trusted(), "the output of a component should be checked");
    assert_eq!(compressor.compress(Bytes::from_static(b"none")).await.unwrap(), None);
    assert_eq!(compressor.compress(Bytes::from_static(b"echo x")).await.unwrap().unwrap(), "x");
    assert_eq!(compressor.decompress(Bytes::from_static(b"max-size"), 77).await.unwrap(), "77");
    assert_eq!(compressor.decompress(Bytes::from_static(b"max-size"), u64::MAX).await.unwrap(), (17 << 20).to_string());
    assert_eq!(identity.generate("c", "args", None).await.unwrap(), "c/args/None");
    assert_eq!(identity.generate("c", "args", Some(&[1, 2])).await.unwrap(), "c/args/Some([1, 2])");
}

#[tokio::test]
async fn stage_input_can_have_any_size() {
    let stage = serializer(limits());
    for size in [0, 1, INLINE - 5, INLINE - 4, INLINE, 1 << 20, 8 << 20] {
        let mut input = b"size ".to_vec();
        input.resize(5 + size, b'x');
        assert_eq!(stage.serialize(input.into()).await.unwrap(), size.to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stage_trap_is_reported_and_the_next_call_works() {
    let stage = serializer(limits());
    tokio::spawn(async move {
        for (command, expected) in [
            ("panic xyzzy", "panic on request: xyzzy"),
            ("overflow", "call stack exhausted"),
            ("exit", "it called exit with failure"),
        ] {
            let StageFault::Trapped(message) = fault(&stage, command).await else { panic!("{command} did not trap") };
            assert!(message.contains(expected), "{command}: {message}");
            assert!(message.contains("backtrace") && message.contains("test_misbehaving::"), "{command}: {message}");
            assert!(message.len() < 5000, "{command}: {} bytes", message.len());
            assert_eq!(ask(&stage, "echo next").await, "next", "after {command}");
        }
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn stage_that_loops_is_stopped_and_then_runs_on_another_thread() {
    let deadline = Duration::from_secs(1);
    let stage = serializer(StageLimits { deadline, ..limits() });
    assert!(
        stage.serialize(Bytes::from_static(b"echo x")).now_or_never().is_some(),
        "a fast stage should run on the caller's thread"
    );
    assert_eq!(fault(&stage, "loop").await, StageFault::Deadline(deadline));
    assert_eq!(ask(&stage, "echo next").await, "next");
    // From now on, loops run on another thread. This test has only one, so other tasks show that.
    let looping = tokio::spawn(owned(Arc::clone(&stage), Bytes::from_static(b"loop")));
    for _ in 0..3 {
        tokio::task::yield_now().await;
    }
    assert!(!looping.is_finished(), "the loop blocked the other tasks");
    assert_eq!(looping.await.unwrap(), Err(StageFault::Deadline(deadline)));
    assert_eq!(ask(&stage, "echo next").await, "next");
}

#[tokio::test]
async fn stage_that_is_slow_runs_on_another_thread() {
    let stage = serializer(limits());
    // Each call is twice as long as the last, because it depends on the machine what is slow.
    let mut calls = 0;
    while let Some(spun) = stage.serialize(Bytes::from(format!("spin {}", 1_000_000_u64 << calls))).now_or_never() {
        spun.expect("a slow stage should move to another thread before a call reaches its deadline");
        calls += 1;
    }
    assert!(calls >= 3, "a few slow calls should still run on the caller's thread, but only {calls} did");
    assert_eq!(ask(&stage, "echo next").await, "next");
}

#[tokio::test]
async fn stage_call_within_its_deadline_is_not_stopped() {
    let stage = serializer(limits());
    assert_eq!(stage.serialize(Bytes::from_static(b"spin 3000000")).await.unwrap().len(), 8);
}

#[tokio::test]
async fn stage_memory_is_limited() {
    let stage = serializer(limits());
    let max = limits().memory;
    for command in ["hoard", "zeros 1073741824"] {
        assert_eq!(fault(&stage, command).await, StageFault::Memory { max }, "{command}");
        assert_eq!(ask(&stage, "echo next").await, "next", "after {command}");
    }
    // An input that does not fit into the memory causes the same fault.
    let stage = serializer(StageLimits { memory: 4 << 20, ..limits() });
    let fault = stage.serialize(Bytes::from(vec![b'x'; 8 << 20])).await.unwrap_err();
    assert_eq!(fault, StageFault::Memory { max: 4 << 20 });
    assert_eq!(ask(&stage, "echo next").await, "next");
}

#[tokio::test]
async fn stage_can_have_objects_and_exceptions_within_its_limits() {
    // It throws for an empty input. Otherwise it allocates 64 KiB for each byte, and returns no bytes.
    let text = r#"(component
        (core module $m (type $bytes (array i8)) (tag $empty) (memory (export "memory") 1) (global $last (mut anyref) (ref.null any))
            (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 64))
            (func (export "run") (param i32 i32) (result i32)
                (if (i32.eqz (local.get 1)) (then (throw $empty)))
                (global.set $last (array.new_default $bytes (i32.shl (local.get 1) (i32.const 16))))
                (i32.const 0)))
        (core instance $i (instantiate $m))
        (alias core export $i "memory" (core memory $memory)) (alias core export $i "realloc" (core func $realloc))
        (func $run (param "value" (list u8)) (result (result (list u8) (error string)))
            (canon lift (core func $i "run") (memory $memory) (realloc $realloc)))
        (instance $stage (export "serialize" (func $run)) (export "deserialize" (func $run)))
        (export "bellwether:core/serializer@1.4.0" (instance $stage)))"#;
    for fresh in [false, true] {
        let limits = StageLimits { memory: 4 << 20, fresh, ..limits() };
        let stage = ENGINE.load("objects", &wat::parse_str(text).unwrap(), limits).unwrap().serializer().unwrap();
        assert!(matches!(fault(&stage, "").await, StageFault::Trapped(why) if why.contains("exception")));
        assert_eq!(fault(&stage, &"x".repeat(100)).await, StageFault::Memory { max: 4 << 20 });
        for _ in 0..1_000 {
            assert_eq!(ask(&stage, "x").await, "");
        }
    }
}

#[tokio::test]
async fn stage_output_is_limited_before_it_is_copied() {
    // A virtual machine can take many seconds for a gigabyte that it has never touched.
    let stage = serializer(StageLimits { memory: 3 << 30, deadline: Duration::from_mins(3), ..limits() });
    let max = limits().output;
    assert_eq!(fault(&stage, "zeros 1073741824").await, StageFault::Output { size: max + 1, max });
    assert_eq!(ask(&stage, "echo next").await, "next");
    let exact = format!("zeros {max}");
    assert_eq!(stage.serialize(exact.into()).await.unwrap().len() as u64, max);

    let stage = load(StageLimits { output: 100, ..limits() });
    let (identity, compressor) = (stage.identity().unwrap(), stage.compressor().unwrap());
    assert_eq!(identity.generate("c", "zeros 101", None).await, Err(StageFault::Output { size: 101, max: 100 }));
    assert_eq!(identity.generate("c", "zeros 100", None).await.unwrap().len(), 100);
    let decompress = |command: &'static str, max| compressor.decompress(Bytes::from_static(command.as_bytes()), max);
    assert_eq!(decompress("zeros 51", 50).await, Err(StageFault::Output { size: 51, max: 50 }));
    assert_eq!(decompress("zeros 50", 50).await.unwrap().len(), 50);
    let fault = compressor.compress(Bytes::from_static(b"zeros 101")).await.unwrap_err();
    assert_eq!(fault, StageFault::Output { size: 101, max: 100 });
}

#[tokio::test]
async fn stage_output_for_a_name_is_limited() {
    let identity = load(limits()).identity().unwrap();
    let fault = identity.generate("c", "zeros 1000000", None).await.unwrap_err();
    assert_eq!(fault, StageFault::Output { size: (64 << 10) + 1, max: 64 << 10 });
    assert_eq!(identity.generate("c", "echo next", None).await.unwrap(), "next");
}

#[tokio::test]
async fn stage_error_keeps_its_text_and_the_instance() {
    let stage = serializer(limits());
    assert_eq!(fault(&stage, "refuse not today").await, StageFault::Refused("not today".to_owned()));
    assert_eq!(ask(&stage, "calls").await, "2");
    let StageFault::Refused(words) = fault(&stage, "refuse-long 1000000").await else { panic!("not refused") };
    assert!(words.starts_with("long long") && words.len() < 5000, "{} bytes", words.len());
}

#[tokio::test]
async fn stage_instances_are_reused_until_they_trap() {
    let stage = serializer(limits());
    assert_eq!(ask(&stage, "calls").await, "1");
    assert_eq!(ask(&stage, "calls").await, "2");
    fault(&stage, "panic now").await;
    assert_eq!(ask(&stage, "calls").await, "1", "an instance that trapped should not be used again");
    assert_eq!(ask(&stage, "calls").await, "2");
}

#[tokio::test]
async fn fresh_stage_has_a_new_instance_for_each_call() {
    let stage = serializer(StageLimits { fresh: true, ..limits() });
    for _ in 0..50 {
        assert_eq!(ask(&stage, "calls").await, "1");
    }
}

/// Two tenants store a value through a compressor that returns its previous input. Returns whether the entry of the second has the value
/// of the first.
async fn is_leaked(component: &StageComponent) -> bool {
    let stages = Stages::builtin().with_compressor("odd", component.compressor().unwrap()).unwrap();
    let store = Arc::new(MemoryStore::new());
    let caches = Caches::new(store.clone()).with_stages(stages);
    for (tenant, value) in [("one", "last the secret of one"), ("two", "last a text that is longer than the secret")] {
        let cache = caches.with_tenant(tenant).cache("pages").serializer("none").compressor("odd").open().unwrap();
        cache.set_bytes(tenant, value.as_bytes(), None).await.unwrap();
    }
    store.get("cache:pages:two").await.unwrap().unwrap().ends_with(b"the secret of one")
}

#[tokio::test]
async fn stage_instance_never_serves_two_tenants() {
    assert!(!is_leaked(&load(limits())).await);
    assert!(!is_leaked(&load(StageLimits { instances: 1, ..limits() })).await, "with one instance each");
    assert!(is_leaked(&load(limits()).shared(true)).await, "that is why a shared stage has to be trusted");
}

#[tokio::test]
async fn stage_keeps_an_instance_for_each_tenant() {
    let expected = [("one", "1"), ("two", "1"), ("", "1"), ("one", "2"), ("two", "2"), ("", "2")];
    for instances in [3, 2, 1] {
        let native = serializer(StageLimits { instances, ..limits() });
        for (tenant, calls) in expected {
            let stage = if tenant.is_empty() { native.clone() } else { native.for_tenant(tenant).unwrap() };
            assert_eq!(ask(&stage, "calls").await, calls, "of {tenant:?} with {instances} instances");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn stage_calls_of_many_tenants_at_once_are_kept_apart() {
    let native = serializer(StageLimits { instances: 3, ..limits() });
    let tasks = (0..32).map(|task| {
        let tenant = format!("tenant {}", task % 8);
        let stage = native.for_tenant(&tenant).unwrap();
        tokio::spawn(async move {
            for call in 0..50 {
                let mut value = format!("last {tenant}").into_bytes();
                if call % 10 == 7 {
                    // So much input that the call runs on another thread.
                    value.resize(value.len() + INLINE, b' ');
                }
                let last = stage.serialize(value.into()).await.unwrap();
                assert!(last.is_empty() || last.trim_ascii() == tenant.as_bytes(), "{last:?} for {tenant}");
            }
        })
    });
    for task in join_all(tasks).await {
        task.unwrap();
    }
}

#[tokio::test]
async fn stage_instance_that_has_grown_is_replaced_in_time() {
    let stage = serializer(limits());
    let mut most = 0;
    for _ in 0..60 {
        most = most.max(ask(&stage, "keep 4000000").await.parse::<u64>().unwrap());
    }
    assert!((8_000_000..32_000_000).contains(&most), "{most} bytes were kept");
}

#[tokio::test]
async fn stage_sees_no_environment_and_a_fixed_clock() {
    let stage = serializer(StageLimits { fresh: true, ..limits() });
    assert_eq!(ask(&stage, "look").await, "files false net false args 0 clock 0 stdin 0");
    assert_eq!(ask(&stage, "sleep").await, "slept");
    assert_eq!(ask(&stage, "print 1000").await, "printed");
    let hash = || stage.serialize(Bytes::from_static(b"hash"));
    assert_eq!(hash().await.unwrap(), hash().await.unwrap(), "the order of a set should be the same in all instances");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn stage_instances_are_shared_by_many_tasks() {
    let stage = serializer(StageLimits { instances: 3, ..limits() });
    let tasks = (0..64).map(|task| {
        let stage = Arc::clone(&stage);
        tokio::spawn(async move {
            for call in 0..50 {
                let word = format!("{task}.{call}");
                match call % 10 {
                    3 => assert!(matches!(fault(&stage, "panic now").await, StageFault::Trapped(_))),
                    7 => assert!(stage.serialize(large("calls")).await.is_ok()),
                    _ => assert_eq!(ask(&stage, &format!("echo {word}")).await, word),
                }
            }
        })
    });
    for task in join_all(tasks).await {
        task.unwrap();
    }
}

/// Starts a call that occupies the only instance of a stage until its deadline.
async fn hold(stage: &Arc<dyn Serializer>) -> tokio::task::JoinHandle<Result<Bytes, StageFault>> {
    let holding = tokio::spawn(owned(Arc::clone(stage), large("loop")));
    while stage.serialize(Bytes::from_static(b"echo x")).now_or_never().is_some() {
        tokio::task::yield_now().await;
    }
    holding
}

#[tokio::test]
async fn stage_call_waits_for_an_instance_for_a_limited_time() {
    let (deadline, wait) = (Duration::from_secs(2), Duration::from_millis(20));
    let stage = serializer(StageLimits { instances: 1, deadline, wait, ..limits() });
    let holding = hold(&stage).await;
    assert_eq!(fault(&stage, "echo x").await, StageFault::Busy { max: 1 });
    assert_eq!(holding.await.unwrap(), Err(StageFault::Deadline(deadline)));
    assert_eq!(ask(&stage, "echo next").await, "next");
}

#[tokio::test]
async fn cancelled_stage_call_frees_its_place() {
    let stage = serializer(StageLimits { instances: 1, deadline: Duration::from_secs(1), ..limits() });
    for _ in 0..3 {
        let holding = hold(&stage).await;
        // One caller gives up during its call, one gives up while it waits, and one gets its result.
        let waiting = tokio::spawn(owned(Arc::clone(&stage), Bytes::from_static(b"echo x")));
        let patient = tokio::spawn(owned(Arc::clone(&stage), Bytes::from_static(b"echo patient")));
        tokio::task::yield_now().await;
        holding.abort();
        waiting.abort();
        assert_eq!(patient.await.unwrap().unwrap(), "patient");
    }
    assert_eq!(ask(&stage, "echo next").await, "next");
}

#[test]
fn stage_call_outside_a_runtime_runs_on_the_callers_thread() {
    let stage = serializer(limits());
    assert_eq!(stage.serialize(large("calls")).now_or_never().unwrap().unwrap(), "1");
    assert!(matches!(stage.serialize(Bytes::from_static(b"panic x")).now_or_never().unwrap(), Err(StageFault::Trapped(_))));
    assert_eq!(stage.serialize(large("calls")).now_or_never().unwrap().unwrap(), "1");
}

#[tokio::test]
async fn stages_run_without_reserved_memory() {
    for reserved in [0, 2] {
        let stage = engine(reserved).load("misbehaving", &WASM, limits()).unwrap().serializer().unwrap();
        assert_eq!(ask(&stage, "echo x").await, "x");
        assert!(matches!(fault(&stage, "panic now").await, StageFault::Trapped(_)));
        assert_eq!(fault(&stage, "hoard").await, StageFault::Memory { max: limits().memory });
        assert_eq!(ask(&stage, "echo next").await, "next");
    }
}

#[tokio::test]
async fn dropped_stage_frees_its_places() {
    let engine = engine(8);
    for _ in 0..4 {
        let stages = [(); 3].map(|()| engine.load("misbehaving", &WASM, limits()).unwrap().serializer().unwrap());
        for stage in &stages {
            assert_eq!(ask(stage, "echo x").await, "x");
        }
    }
}

#[tokio::test]
async fn cache_rejects_stage_output_that_is_not_cbor() {
    let stages = Stages::builtin().with_compressor("odd", load(limits()).compressor().unwrap()).unwrap();
    let store = Arc::new(MemoryStore::new());
    let cache = Caches::new(store.clone()).with_stages(stages).cache("pages").compressor("odd").open().unwrap();
    let envelope =
        Envelope { compressed: true, serializer: StageId::CBOR, compressor: StageId::named("odd"), ..Envelope::default() };
    let put = async |payload: &[u8]| {
        let entry = Entry { key: "cache:pages:a".to_owned(), bytes: envelope.seal(payload).unwrap() };
        store.set(std::slice::from_ref(&entry), None).await.unwrap();
    };
    put(b"echo \x07").await;
    assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(7));
    for not_cbor in [&b"echo \xff"[..], b"echo \x07\x07", b"echo"] {
        put(not_cbor).await;
        let Err(Error::Stage(failed)) = cache.get_cbor("a", None).await else { panic!("{not_cbor:?} was accepted") };
        assert!(matches!(failed.why, StageFault::NotCbor(_)), "{failed}");
        assert_eq!((failed.kind, &*failed.name), (StageKind::Compressor, "odd"));
    }
}

/// Returns a component with only these imports. Each is an interface with one function (component model, binary format).
fn importing(names: &[&str]) -> Vec<u8> {
    let mut imports = vec![u8::try_from(names.len()).unwrap()];
    for name in names {
        imports.extend([0, u8::try_from(name.len()).unwrap()]);
        imports.extend(name.as_bytes());
        imports.extend([5, 0]);
    }
    let mut bytes = b"\0asm\x0d\0\x01\0\x07\x0e\x01\x42\x02\x01\x40\0\x01\0\x04\0\x01f\x01\0\x0a".to_vec();
    bytes.push(u8::try_from(imports.len()).unwrap());
    bytes.extend(imports);
    bytes
}

/// Returns a component that exports an empty instance with this name.
fn exporting(name: &str) -> Vec<u8> {
    let mut export = vec![1, 0, u8::try_from(name.len()).unwrap()];
    export.extend(name.as_bytes());
    export.extend([5, 0, 0]);
    let mut bytes = b"\0asm\x0d\0\x01\0\x05\x03\x01\x01\0\x0b".to_vec();
    bytes.push(u8::try_from(export.len()).unwrap());
    bytes.extend(export);
    bytes
}

#[test]
fn component_that_is_no_stage_is_rejected_with_a_reason() {
    let truncated = &WASM[..WASM.len() / 2];
    for (what, wasm, expected) in [
        ("nothing", Vec::new(), vec!["is empty", "wasm32-wasip2"]),
        ("text", b"#!/bin/sh\n".to_vec(), vec!["is not WebAssembly"]),
        ("a core module", b"\0asm\x01\0\0\0".to_vec(), vec!["core WebAssembly module", "wasm-tools component new"]),
        ("half a component", truncated.to_vec(), vec!["is damaged or cut off"]),
        ("an empty component", b"\0asm\x0d\0\x01\0".to_vec(), vec!["exports no stage", "bellwether:core/serializer@1.4.0"]),
        (
            "another export",
            exporting("wasi:cli/run@0.3.0"),
            vec!["exports no stage", "bellwether:core/identity@1.4.0", "bellwether:core/compressor@1.4.0"],
        ),
        ("a stage with no functions", exporting("bellwether:core/serializer@1.4.0"), vec!["differs from the WIT", "serialize"]),
        (
            "imports",
            importing(&["bellwether:core/lock@1.4.0", "wasi:random/random@0.2.3", "wasi:http/types@0.2.3"]),
            vec!["imports bellwether:core/lock@1.4.0, wasi:http/types@0.2.3, which stages cannot import"],
        ),
    ] {
        let error = ENGINE.load("the-stage", &wasm, limits()).unwrap_err();
        assert!(matches!(&error, Error::Invalid(Invalid::Component { name, .. }) if name == "the-stage"), "{what}: {error}");
        for part in expected {
            assert!(error.to_string().contains(part), "{what}: {error}");
        }
    }
}

#[test]
fn stage_limits_that_cannot_work_are_rejected() {
    for wrong in [
        StageLimits { instances: 0, ..limits() },
        StageLimits { deadline: Duration::ZERO, ..limits() },
        StageLimits { deadline: Duration::MAX, ..limits() },
    ] {
        let error = ENGINE.load("misbehaving", &WASM, wrong.clone()).unwrap_err();
        assert!(matches!(error, Error::Invalid(Invalid::Config { .. })), "{wrong:?}: {error}");
    }
    let error = ENGINE.load("misbehaving", &WASM, StageLimits { memory: 64 << 10, ..limits() }).unwrap_err();
    assert!(error.to_string().contains("does not start: it wanted more than its 65536 bytes of memory"), "{error}");
}

#[test]
fn code_cache_is_used_for_a_known_component() {
    let directory = tempfile::tempdir().unwrap();
    let code_cache = CodeCache::Directory(directory.path().join("made/if/need/be"));
    let options = StageEngineOptions { code_cache, ..StageEngineOptions::default() };
    // The smallest component that has all three stages.
    let wasm = std::fs::read(bellwether_tests::component("test-stages-v0-1").unwrap()).unwrap();
    let first = StageEngine::new(&options).unwrap();
    first.load("small", &wasm, limits()).unwrap();
    assert_eq!(first.code_cache_hits(), 0);
    drop(first);
    let second = StageEngine::new(&options).unwrap();
    let stage = second.load("small", &wasm, limits()).unwrap();
    assert_eq!(second.code_cache_hits(), 1);
    assert!(stage.identity().is_some() && stage.serializer().is_some() && stage.compressor().is_some());
}

#[test]
fn code_cache_in_an_invalid_directory_is_rejected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let code_cache = CodeCache::Directory(file.path().join("under-a-file"));
    let error = StageEngine::new(&StageEngineOptions { code_cache, ..StageEngineOptions::default() }).unwrap_err();
    assert!(matches!(error, Error::Invalid(Invalid::Config { .. })), "{error}");
    assert!(error.to_string().contains("under-a-file"), "{error}");
    let off = StageEngineOptions { code_cache: CodeCache::Off, ..StageEngineOptions::default() };
    assert_eq!(StageEngine::new(&off).unwrap().code_cache_hits(), 0);
}
