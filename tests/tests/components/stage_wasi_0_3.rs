//! Stages whose standard library is built for WASI 0.3.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Error;
use bellwether::stage::Serializer;
use bellwether::stage::component::{CodeCache, StageEngine, StageEngineOptions, StageLimits};

use crate::compiled::{code_cache, compiled};

/// Its inner component takes a module from the outer one, and keeps the input's length in its task's context. `deserialize` traps.
const COMPOSED: &str = r#"(component
    (import "wasi:clocks/monotonic-clock@0.3.0" (instance $clock (export "wait-for" (func async (param "how-long" u64)))))
    (core module $m
        (import "" "get" (func $get (result i32))) (import "" "set" (func $set (param i32))) (import "" "wait" (func $wait (param i64)))
        (memory (export "memory") 1)
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))
        (func (export "same") (param i32 i32) (result i32)
            (call $set (local.get 1)) (call $wait (i64.const -1))
            (i32.store (i32.const 20) (local.get 0)) (i32.store (i32.const 24) (call $get)) (i32.const 16))
        (func (export "trap") (param i32 i32) (result i32) (i32.div_u (i32.const 7) (i32.load (i32.const 0)))))
    (component $inner
        (import "wait" (func $wait async (param "how-long" u64)))
        (core func $get (canon context.get i32 0))
        (core func $lowered (canon lower (func $wait)))
        (core func (canon lower (func $wait) async))
        (core func $set (canon context.set i32 0))
        (core instance $i (instantiate $m (with "" (instance
            (export "get" (func $get)) (export "set" (func $set)) (export "wait" (func $lowered))))))
        (alias core export $i "memory" (core memory $memory))
        (alias core export $i "realloc" (core func $realloc))
        (type $call (func (param "bytes" (list u8)) (result (result (list u8) (error string)))))
        (func (export "serialize") (type $call) (canon lift (core func $i "same") (memory $memory) (realloc $realloc)))
        (func (export "deserialize") (type $call) (canon lift (core func $i "trap") (memory $memory) (realloc $realloc)))
        (core func (canon waitable-set.new)))
    (instance $stage (instantiate $inner (with "wait" (func $clock "wait-for"))))
    (export "bellwether:core/serializer@1.4.0" (instance $stage)))"#;

fn engine(code_cache: CodeCache) -> StageEngine {
    StageEngine::new(&StageEngineOptions { code_cache, reserved: 4 }).unwrap()
}

fn load(wasm: &[u8], fresh: bool) -> Arc<dyn Serializer> {
    let limits = StageLimits { deadline: Duration::from_secs(10), fresh, ..StageLimits::default() };
    engine(code_cache()).load("stage", wasm, limits).unwrap().serializer().unwrap()
}

fn of_bindings(fresh: bool) -> Arc<dyn Serializer> {
    load(&std::fs::read(compiled("test-stage-wasi-0-3")).unwrap(), fresh)
}

#[tokio::test]
async fn stage_with_wasi_0_3_sees_nothing_of_its_machine() {
    let (kept, fresh) = (of_bindings(false), of_bindings(true));
    assert_eq!(kept.serialize("random".into()).await.unwrap(), fresh.serialize("random".into()).await.unwrap());
    let answers = [
        ("a value", "a value"),
        ("environment", "[]"),
        ("directories", "0"),
        ("clocks", "0 0"),
        ("resolutions", "1 1"),
        ("socket", "Err(ErrorCode::AccessDenied)"),
        ("print", "0 left"),
    ];
    for (command, answer) in answers.into_iter().cycle().take(1_000) {
        for stage in [&kept, &fresh] {
            assert_eq!(stage.serialize(command.into()).await.unwrap(), answer);
        }
    }
}

#[tokio::test]
async fn stage_with_wasi_0_3_traps_when_it_waits_and_works_afterwards() {
    let stage = of_bindings(false);
    for command in ["sleep", "read"] {
        let why = stage.serialize(command.into()).await.unwrap_err().to_string();
        assert!(why.contains("an asynchronous function, which is not available to stages"), "{why}");
        assert_eq!(stage.serialize("print".into()).await.unwrap(), "0 left");
    }
}

#[tokio::test]
async fn stage_with_wasi_0_3_can_be_composed_and_has_the_offsets_of_its_file() {
    let wasm = wat::parse_str(COMPOSED).unwrap();
    let stage = load(&wasm, false);
    assert_eq!(stage.serialize("a value".into()).await.unwrap(), "a value");
    let load_and_divide = [0x28, 0x02, 0x00, 0x6e];
    let trap = wasm.windows(4).position(|code| code == load_and_divide).unwrap() + 3;
    let why = stage.deserialize("a value".into()).await.unwrap_err().to_string();
    assert!(why.contains(&format!(" {trap:#x} - ")), "{trap:#x}: {why}");
}

#[test]
fn stage_with_wasi_0_3_is_refused_if_damage_makes_it_invalid() {
    let (engine, whole) = (engine(CodeCache::Off), wat::parse_str(COMPOSED).unwrap());
    let is_invalid =
        |wasm: &[u8]| wasmparser::Validator::new_with_features(wasmparser::WasmFeatures::all()).validate_all(wasm).is_err();
    let flipped = (0..whole.len()).map(|at| [&whole[..at], &[whole[at] ^ 1], &whole[at + 1..]].concat());
    for wasm in flipped.filter(|wasm| is_invalid(wasm)) {
        let why = engine.load("damaged", &wasm, StageLimits::default()).unwrap_err();
        // A panic on the compiler's thread would look like a missed time limit.
        assert!(matches!(why, Error::Invalid(_)) && !why.to_string().contains("compile_time"), "{why}");
    }
}
