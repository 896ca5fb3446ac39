//! Components that are split, so that their interpreter is compiled once, behave as if they were compiled whole.
//!
//! The components here have the form of Python's in small. `tests/languages` has real ones.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use bellwether::runtime::{GuestError, GuestPolicy, GuestRun, Runtime, Wasm};
use bellwether::stage::component::{CodeCache, CompileLimits, StageComponent, StageEngine, StageEngineOptions, StageLimits};
use bytes::Bytes;
use futures_util::FutureExt as _;
use proptest::prelude::*;

/// What the first byte of a value makes the stage do.
const ANSWER: u8 = 0;
const TRAP_IN_LIBRARY: u8 = 1;
const TRAP_IN_SNAPSHOT: u8 = 2;
const GROW: u8 = 3;

/// A serializer of three modules: a snapshot, a library that counts calls in the snapshot's memory, and a small adapter.
#[derive(Debug, Clone)]
struct Interpreter {
    /// The first byte of the snapshot. The stage answers with it, the count of its calls, and `variable`.
    program: u8,
    variable: u8,
    pages: u8,
    segments: u32,
    /// The bytes of code in the library.
    library: usize,
    /// More items of the snapshot's module, and of the component.
    in_snapshot: &'static str,
    in_component: &'static str,
}

impl Interpreter {
    fn new(program: u8) -> Self {
        let (in_snapshot, in_component) = ("", "");
        Self { program, variable: program, pages: program % 4 + 1, segments: 100, library: 64 << 10, in_snapshot, in_component }
    }

    fn wasm(&self) -> Vec<u8> {
        let Self { program, variable, pages, segments, library, in_snapshot, in_component } = self;
        let data = (0..*segments).fold(String::new(), |mut data, at| {
            write!(data, r#"(data (i32.const {}) "\{program:02x}")"#, 16 + at * 4).unwrap();
            data
        });
        let padding = "(drop (v128.const i64x2 0 0))".repeat(library / 19);
        let lift = r#"(result (result (list u8) (error string)))
            (canon lift (core func $library "answer") (memory (core memory $snapshot "memory")) (realloc (core func $snapshot "realloc")))"#;
        let text = format!(
            r#"(component
                (core module $snapshot
                    (memory (export "memory") {pages})
                    (table (export "table") 1 funcref)
                    (elem (i32.const 0) $in_snapshot)
                    {data}
                    (func $in_snapshot (param i32) (if (i32.eq (local.get 0) (i32.const {TRAP_IN_SNAPSHOT})) (then unreachable)))
                    (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024)
                    {in_snapshot})
                (core instance $snapshot (instantiate $snapshot))
                (core module $adapter
                    (import "env" "memory" (memory 1))
                    (global $variable (mut i32) (i32.const {variable}))
                    (func (export "note") (i32.store8 (i32.const 18) (global.get $variable))))
                (core module $library
                    (import "env" "memory" (memory 1))
                    (import "env" "table" (table 1 funcref))
                    (import "adapter" "note" (func $note))
                    (func $padding {padding})
                    (func $in_library (param $command i32)
                        (if (i32.eq (local.get $command) (i32.const {TRAP_IN_LIBRARY})) (then unreachable))
                        (if (i32.eq (local.get $command) (i32.const {GROW}))
                            (then (if (i32.eq (memory.grow (i32.const 2000)) (i32.const -1)) (then unreachable))))
                        (call_indirect (param i32) (local.get $command) (i32.const 0)))
                    (func (export "answer") (param $at i32) (param i32) (result i32)
                        (call $in_library (i32.load8_u (local.get $at)))
                        (call $note)
                        (i32.store8 (i32.const 17) (i32.add (i32.load8_u (i32.const 17)) (i32.const 1)))
                        (i64.store (i32.const 4) (i64.const 0x3_0000_0010))
                        (i32.const 0))
                    (func (export "run") (result i32) (call $in_library (i32.const {TRAP_IN_SNAPSHOT})) (i32.const 0)))
                (core instance $adapter (instantiate $adapter (with "env" (instance $snapshot))))
                (core instance $renamed (export "note" (func $adapter "note")))
                (core instance $library
                    (instantiate $library (with "env" (instance $snapshot)) (with "adapter" (instance $renamed))))
                (func $serialize (param "value" (list u8)) {lift})
                (func $deserialize (param "bytes" (list u8)) {lift})
                (instance (export "bellwether:core/serializer@1.4.0")
                    (export "serialize" (func $serialize)) (export "deserialize" (func $deserialize)))
                {in_component})"#
        );
        wat::parse_str(text).unwrap()
    }
}

/// Makes a program of the component. It traps.
const RUN: &str = r#"(func $run (result (result)) (canon lift (core func $library "run")))
    (instance (export "wasi:cli/run@0.2.0") (export "run" (func $run)))"#;

/// Forms of a snapshot that are rare, or cannot be split.
const IN_SNAPSHOT: [&str; 11] = [
    "",
    r#"(data "passive")"#,
    "(func (data.drop 0))",
    r#"(data (i32.const 0x7000_0000) "outside")"#,
    r#"(data (offset (i32.add (i32.const 8) (i32.const 8))) "c")"#,
    "(memory 1)",
    "(func $start (i32.store8 (i32.const 17) (i32.load8_u (i32.const 16)))) (start $start)",
    "(func $start (call $in_snapshot (i32.const 2))) (start $start)",
    "(func (result i32) i64.const 0)",
    "(elem (i32.const 1) $in_snapshot)",
    r#"(elem (i32.const 1) $in_snapshot) (data (i32.const 0x7000_0000) "both are outside")"#,
];

/// The same for the component.
const IN_COMPONENT: [&str; 14] = [
    "",
    "(core instance (instantiate $snapshot))",
    r#"(export "library" (core module $library))"#,
    r#"(instance (export "all") (export "library" (core module $library)))"#,
    "(component $inner (core instance (instantiate $snapshot))) (instance (instantiate $inner))",
    "(component $inner (core module $m (memory 1)) (core instance (instantiate $m))) (instance (instantiate $inner))",
    "(component $inner) (instance (instantiate $inner))",
    r#"(import "bellwether-module-n0" (core module))"#,
    r#"(import "bellwether-module-n0" (instance))"#,
    // Each of these names what only the split adds.
    "(core instance (instantiate 3))",
    r#"(alias core export 4 "answer" (core func))"#,
    "(type (instance (alias outer 1 0 (core type))))",
    r#"(core module $m (type $t (func)) (global (export "g") (mut (ref null $t)) (ref.null $t))) (core instance (instantiate $m))"#,
    r#"(core module $m (import "bellwether-data" "memory" (memory 1)) (global (mut i32) (i32.const 0)))
        (core instance (instantiate $m (with "bellwether-data" (instance $snapshot))))"#,
];

fn engine(code_cache: CodeCache, share: bool) -> StageEngine {
    let engine = StageEngine::new(&StageEngineOptions { code_cache, reserved: 2 }).unwrap();
    engine.with_compile_limits(CompileLimits::default().share_interpreters(share))
}

fn caching_in(directory: &Path) -> StageEngine {
    engine(CodeCache::Directory(directory.to_owned()), true)
}

fn load(engine: &StageEngine, interpreter: &Interpreter) -> StageComponent {
    engine.load("stage", &interpreter.wasm(), StageLimits::default()).unwrap()
}

fn call(stage: &StageComponent, command: u8) -> Result<Bytes, String> {
    let serializer = stage.serializer().ok_or("no serializer")?;
    serializer.serialize(Bytes::from(vec![command])).now_or_never().unwrap().map_err(|why| why.to_string())
}

/// All that can be seen of a stage.
fn behaviour(engine: &StageEngine, wasm: &[u8], fresh: bool) -> Result<[Result<Bytes, String>; 6], String> {
    let stage = engine.load("stage", wasm, StageLimits { fresh, ..StageLimits::default() }).map_err(|why| why.to_string())?;
    Ok([ANSWER, ANSWER, TRAP_IN_LIBRARY, TRAP_IN_SNAPSHOT, GROW, ANSWER].map(|command| call(&stage, command)))
}

fn assert_same_both_ways(wasm: &[u8], fresh: bool) {
    static ENGINES: LazyLock<[StageEngine; 2]> = LazyLock::new(|| [true, false].map(|share| engine(CodeCache::Off, share)));
    let [split, whole] = ENGINES.each_ref().map(|engine| behaviour(engine, wasm, fresh));
    assert_eq!(split, whole);
}

/// The number of pieces of code in a code cache.
fn pieces(folder: &Path) -> usize {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_code = |file: &Path| file.file_name().unwrap().to_string_lossy().starts_with("code-");
    paths.map(|path| if path.is_dir() { pieces(&path) } else { is_code(&path).into() }).sum()
}

#[test]
fn interpreter_is_compiled_once_also_across_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let engine = caching_in(directory.path());
    let _first = load(&engine, &Interpreter::new(1));
    // The rest, the library, the data and the adapter.
    assert_eq!(pieces(directory.path()), 4);
    let _second = load(&engine, &Interpreter::new(2));
    assert_eq!(pieces(directory.path()), 6);

    let restarted = caching_in(directory.path());
    let other_world = Interpreter { in_component: RUN, ..Interpreter::new(3) };
    load(&restarted, &other_world);
    assert_eq!((pieces(directory.path()), restarted.code_cache_hits()), (9, 0));
    load(&restarted, &Interpreter::new(1));
    assert_eq!((pieces(directory.path()), restarted.code_cache_hits()), (9, 1));
}

#[test]
fn interpreter_is_kept_until_its_last_user_ends() {
    let directory = tempfile::tempdir().unwrap();
    let engine = caching_in(directory.path());
    let compiled_for = |program| {
        // Code that is not in memory has to be compiled, and shows here.
        let _ = fs::remove_dir_all(directory.path().join("bellwether-code/modules"));
        (load(&engine, &Interpreter::new(program)), pieces(directory.path()))
    };
    let (first, _) = compiled_for(1);
    let (second, pieces) = compiled_for(2);
    assert_eq!(pieces, 2);
    drop(first);
    assert_eq!(compiled_for(3).1, 2);
    drop(second);
    assert_eq!(compiled_for(4).1, 4);
}

#[test]
fn interpreter_that_differs_in_one_byte_is_not_shared() {
    let engine = engine(CodeCache::Off, true);
    let _first = load(&engine, &Interpreter::new(1));
    let mut wasm = Interpreter::new(1).wasm();
    // The library's `i32.const 1, i32.add`.
    let step = wasm.windows(3).position(|bytes| bytes == [0x41, 1, 0x6a]).unwrap();
    wasm[step + 1] = 5;
    assert_eq!(call(&engine.load("other", &wasm, StageLimits::default()).unwrap(), ANSWER).unwrap(), [1, 5, 1][..]);
}

#[test]
fn interpreter_shares_no_state_between_instances() {
    let engine = engine(CodeCache::Off, true);
    let [first, twin, other] = [1, 1, 2].map(|program| load(&engine, &Interpreter::new(program)));
    let answers = [&first, &first, &other, &twin, &first].map(|stage| call(stage, ANSWER).unwrap().to_vec());
    assert_eq!(answers, [[1, 1, 1], [1, 2, 1], [2, 1, 2], [1, 1, 1], [1, 3, 1]]);
}

#[test]
fn interpreter_is_not_split_on_request_and_other_components_never() {
    let ordinary = Interpreter { segments: 3, library: 1000, ..Interpreter::new(1) };
    for (interpreter, share) in [(Interpreter::new(1), false), (ordinary, true)] {
        let directory = tempfile::tempdir().unwrap();
        load(&engine(CodeCache::Directory(directory.path().to_owned()), share), &interpreter);
        assert_eq!(pieces(directory.path()), 1);
    }
}

#[test]
fn interpreter_with_many_modules_is_compiled_whole() {
    let modules = (0..20).map(|value| format!("(core module (global (mut i32) (i32.const {value})))"));
    let interpreter = Interpreter { in_component: modules.collect::<Vec<_>>().concat().leak(), ..Interpreter::new(1) };
    let directory = tempfile::tempdir().unwrap();
    load(&caching_in(directory.path()), &interpreter);
    assert_eq!(pieces(directory.path()), 1);
}

#[test]
fn interpreter_that_fits_no_reserved_slot_is_not_compiled_again() {
    let wasm = Interpreter { in_snapshot: "(table 30000 funcref)", ..Interpreter::new(1) }.wasm();
    let directory = tempfile::tempdir().unwrap();
    let answers = behaviour(&caching_in(directory.path()), &wasm, true).unwrap();
    assert_eq!((answers[0].as_deref(), pieces(directory.path())), (Ok(&[1, 1, 1][..]), 4));
}

#[test]
fn interpreter_of_any_form_behaves_as_if_it_were_whole() {
    let directory = tempfile::tempdir().unwrap();
    let small = Interpreter { library: 0, ..Interpreter::new(1) };
    let trapped = behaviour(&caching_in(directory.path()), &small.wasm(), false).unwrap();
    assert_eq!(pieces(directory.path()), 3, "the forms have to be split, or this compares nothing");
    assert!(trapped[3].as_ref().is_err_and(|why| why.contains("snapshot!in_snapshot") && why.contains("library!in_library")));
    let forms = IN_SNAPSHOT.map(|form| (form, "")).into_iter().chain(IN_COMPONENT.map(|form| ("", form)));
    for (in_snapshot, in_component) in forms {
        for fresh in [false, true] {
            assert_same_both_ways(&Interpreter { in_snapshot, in_component, ..small }.wasm(), fresh);
        }
        assert_same_both_ways(&Interpreter { in_snapshot, in_component, ..Interpreter::new(1) }.wasm(), false);
    }
}

proptest! {
    /// `PROPTEST_CASES` makes it try more.
    #[test]
    fn interpreter_with_changed_bytes_behaves_as_if_it_were_whole(
        in_snapshot in prop::sample::select(&IN_SNAPSHOT[..]),
        in_component in prop::sample::select(&IN_COMPONENT[..]),
        is_plain: bool,
        changes in prop::collection::vec((any::<prop::sample::Index>(), 0..8_u8), 1..3),
    ) {
        let (in_snapshot, in_component) = if is_plain { ("", "") } else { (in_snapshot, in_component) };
        let mut wasm = Interpreter { in_snapshot, in_component, library: 0, ..Interpreter::new(1) }.wasm();
        for (at, bit) in changes {
            *at.get_mut(&mut wasm) ^= 1 << bit;
        }
        assert_same_both_ways(&wasm, false);
    }
}

async fn runtime(code_cache: CodeCache, share: bool) -> Runtime {
    let limits = CompileLimits::default().share_interpreters(share);
    Runtime::builder().code_cache(code_cache).compile_limits(limits).build().await.unwrap()
}

fn program(number: u8) -> Wasm {
    Wasm::named("program", Interpreter { in_component: RUN, ..Interpreter::new(number) }.wasm())
}

#[tokio::test]
async fn interpreter_of_a_guest_is_shared_by_tenants_and_keeps_its_backtraces() {
    let directory = tempfile::tempdir().unwrap();
    let split = runtime(CodeCache::Directory(directory.path().to_owned()), true).await;
    let whole = runtime(CodeCache::Off, false).await;
    for number in 1..=2 {
        let mut backtraces = Vec::new();
        for runtime in [&split, &whole] {
            let guest = runtime.tenant(number.to_string(), GuestPolicy::default()).unwrap().load(program(number)).await.unwrap();
            let Err(GuestError::Trapped { backtrace, .. }) = guest.run(GuestRun::default()).await else { panic!("no trap") };
            backtraces.push(backtrace);
        }
        assert!(backtraces[0].contains("library!in_library"), "{}", backtraces[0]);
        assert_eq!(backtraces[0], backtraces[1]);
    }
    assert_eq!(pieces(directory.path()), 6);
}

#[tokio::test]
async fn interpreter_that_traps_at_its_start_keeps_its_backtrace() {
    let in_snapshot = "(func $start (call $in_snapshot (i32.const 2))) (start $start)";
    let wasm = Interpreter { in_snapshot, in_component: RUN, ..Interpreter::new(1) }.wasm();
    let mut errors = Vec::new();
    for share in [true, false] {
        let tenant = runtime(CodeCache::Off, share).await.tenant("shop", GuestPolicy::default()).unwrap();
        errors.push(tenant.load(wasm.clone()).await.unwrap_err().to_string());
    }
    assert!(errors[0].contains("snapshot!start") && errors[0] == errors[1], "{errors:?}");
}

#[tokio::test]
async fn interpreter_of_one_guest_cannot_be_imported_by_another() {
    let tenant = runtime(CodeCache::Off, true).await.tenant("shop", GuestPolicy::default()).unwrap();
    let _first = tenant.load(program(1)).await.unwrap();
    let in_component = format!(r#"(import "bellwether-module-n0" (core module)) {RUN}"#).leak();
    let why = tenant.load(Interpreter { in_component, ..Interpreter::new(1) }.wasm()).await.unwrap_err().to_string();
    assert!(why.contains("bellwether-module-n0"), "{why}");
}
