//! Small components that keep the compiler busy for many minutes or take all memory: they are refused within the limits, and nothing goes on
//! afterwards.
//!
//! The compiler has limits because it runs in another process of the same program. So this test has a `main` like that of an embedder, and no
//! harness.

#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout, reason = "a test fails by panicking")]

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bellwether::error::Invalid;
use bellwether::runtime::{CodeCache, CompileLimits, StageOptions, Wasm};
use bellwether::{Error, GuestPolicy, GuestRun, Runtime};

/// The tests, by their names.
const TESTS: [(&str, fn()); 7] = [
    ("compilation_that_takes_too_long_is_ended", time_is_limited),
    ("compilation_that_takes_too_much_memory_is_ended", memory_is_limited),
    ("compilation_is_limited_in_a_program_without_compiler_process", limits_need_no_call),
    ("component_that_is_too_large_is_not_compiled", size_is_limited),
    ("component_within_the_limits_is_compiled", good_guest_runs),
    ("compilation_of_an_interpreter_is_limited", interpreter_is_limited),
    ("compilation_of_an_interpreter_is_shared_by_compilers", interpreter_is_shared),
];

/// How much longer than its limit a compilation may take on a machine that does much else.
const DELAY: Duration = Duration::from_secs(30);

/// If this variable is set, the test program does not call `compiler_process`.
const WITHOUT_CALL: &str = "BELLWETHER_TEST_WITHOUT_COMPILER_PROCESS";

fn main() -> ExitCode {
    if std::env::var_os(WITHOUT_CALL).is_some() {
        assert!(std::env::args().len() > 1, "a compiler has reached `main`");
    } else if let Some(done) = bellwether::runtime::compiler_process() {
        return done;
    }
    let args: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| args.iter().any(|arg| arg == flag);
    let (names, skipped) = filters(&args);
    let wanted = |name: &str| {
        let matches = |filter: &&str| if has("--exact") { name == *filter } else { name.contains(*filter) };
        (!has("--ignored") || why_ignored(name).is_some())
            && (names.is_empty() || names.iter().any(matches))
            && !skipped.iter().any(matches)
    };
    for (name, test) in TESTS.into_iter().filter(|(name, _)| wanted(name)) {
        if has("--list") {
            println!("{name}: test");
        } else if let Some(why) = why_ignored(name) {
            println!("test {name} ... ignored, {why}");
        } else {
            // A panic ends the program with a failure.
            test();
            println!("test {name} ... ok");
        }
    }
    ExitCode::SUCCESS
}

/// Such a test does not even run with `--ignored`, because it would take all memory.
fn why_ignored(name: &str) -> Option<&'static str> {
    if !cfg!(target_os = "linux") && name.contains("without_compiler_process") {
        return Some("only Linux starts a compiler before `main`");
    }
    (!cfg!(any(target_os = "linux", target_os = "macos")) && name.contains("too_much_memory"))
        .then_some("only Linux and macOS limit the compiler's memory")
}

/// The names to run and the names to skip, from the arguments of the standard harness.
fn filters(args: &[String]) -> (Vec<&str>, Vec<&str>) {
    let (mut names, mut skipped) = (Vec::new(), Vec::new());
    let mut args = args.iter().map(String::as_str);
    while let Some(arg) = args.next() {
        match arg {
            "--skip" => skipped.extend(args.next()),
            "--test-threads" | "--format" | "--color" | "--logfile" | "--shuffle-seed" | "-Z" => {
                args.next();
            }
            _ if arg.starts_with('-') => skipped.extend(arg.strip_prefix("--skip=")),
            _ => names.push(arg),
        }
    }
    (names, skipped)
}

/// A guest of some 10 bytes for each local of each function. Every one of the nested loops changes all locals, and the compiler
/// keeps track of each in each. Loops and locals cost time and memory. More functions cost only time.
fn hard_to_compile(functions: usize, loops: usize, locals: usize) -> Vec<u8> {
    guest(&hard_functions(functions, loops, locals))
}

fn hard_functions(functions: usize, loops: usize, locals: usize) -> String {
    let changes: Vec<String> =
        (0..locals).map(|n| format!("(local.set {n} (i32.add (local.get {n}) (local.get {})))", (n + 1) % locals)).collect();
    let body = format!("{}{}{}", "(loop ".repeat(loops), changes.concat(), "(br_if 0 (local.get 0)))".repeat(loops));
    format!("(func (local{}) {body})", " i32".repeat(locals)).repeat(functions)
}

/// A guest with these functions, whose `run` succeeds. By its names it is a stage too, so that it is compiled as one.
fn guest(functions: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (core module $m {functions} (func (export "run") (result i32) i32.const 0))
            (core instance $i (instantiate $m))
            (func $run (result (result)) (canon lift (core func $i "run")))
            (instance (export "wasi:cli/run@0.2.6") (export "run" (func $run)))
            (instance (export "bellwether:core/compressor@1.4.0") (export "compress" (func $run)))
        )"#
    );
    wat::parse_str(text).unwrap()
}

/// Loads a component as a guest and as a stage. Both have to be refused with this text and within this time.
fn refuse(kind: &str, wasm: &[u8], limits: &CompileLimits, text: &str, time: Duration) {
    let directory = tempfile::tempdir().unwrap();
    let tokio = tokio::runtime::Runtime::new().unwrap();
    let builder = || {
        let code_cache = CodeCache::Directory(directory.path().to_owned());
        Runtime::builder().code_cache(code_cache).compile_limits(limits.clone())
    };
    let component = || Wasm::named("hard", wasm.to_vec());
    let runtime = tokio.block_on(builder().build()).unwrap();
    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    let as_guest = || tokio.block_on(tenant.load(component())).map(drop);
    let as_stage = || tokio.block_on(builder().stage_with("hard", component(), StageOptions::default()).build()).map(drop);
    for (what, load) in [("guest", &as_guest as &dyn Fn() -> Result<(), Error>), ("stage", &as_stage)] {
        let began = Instant::now();
        let Err(Error::Invalid(Invalid::Component { why, .. })) = load() else { panic!("{kind}: the {what} was not refused") };
        let took = began.elapsed();
        assert!(why.contains(text), "{kind}: {why}");
        assert!(took < time + DELAY, "{kind}: the {what} was refused after {took:?}");
        println!(
            "| {kind}, as a {what} of {} bytes | `Component`: {why} | {:.2} s | +{} MiB |",
            wasm.len(),
            took.as_secs_f64(),
            memory()
        );
        assert_eq!(children(), "", "{kind}: a compiler is still running");
    }
}

fn time_is_limited() {
    // Each function takes seconds, so even a fast machine with many cores needs far longer than the limit.
    let time = Duration::from_secs(1);
    let limits = CompileLimits::default().time(time);
    refuse("long compilation", &hard_to_compile(50, 200, 2000), &limits, "cannot be compiled within 1s", time);
}

fn memory_is_limited() {
    let time = Duration::from_mins(2);
    let limits = CompileLimits::default().memory(256 << 20).time(time);
    refuse("compilation that takes gigabytes", &hard_to_compile(1, 400, 4000), &limits, "256 MiB of memory", time);
}

fn limits_need_no_call() {
    let tests = ["component_within_the_limits", "takes_too_long", "takes_too_much_memory"];
    let mut program = std::process::Command::new(std::env::current_exe().unwrap());
    assert!(program.args(tests).env(WITHOUT_CALL, "1").status().unwrap().success());
}

fn size_is_limited() {
    let limits = CompileLimits::default().size(1000);
    refuse("large component", &hard_to_compile(1, 200, 2000), &limits, "more than the 1000 that may be compiled", Duration::ZERO);
}

fn good_guest_runs() {
    let directory = tempfile::tempdir().unwrap();
    let tokio = tokio::runtime::Runtime::new().unwrap();
    tokio.block_on(async {
        let code_cache = CodeCache::Directory(directory.path().to_owned());
        let runtime = Runtime::builder().code_cache(code_cache).build().await.unwrap();
        let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
        let guest = tenant.load(Wasm::named("good", guest(""))).await.unwrap();
        assert!(guest.run(GuestRun::default()).await.unwrap().success());
    });
}

/// The items that make a module the snapshot of an interpreter, which is split from its data.
fn snapshot(program: u8) -> String {
    format!("(memory 1) {}", format!(r#"(data (i32.const 0) "{program}")"#).repeat(100))
}

fn interpreter_is_limited() {
    let time = Duration::from_secs(1);
    let wasm = guest(&(snapshot(0) + &hard_functions(50, 200, 2000)));
    refuse(
        "long compilation of an interpreter",
        &wasm,
        &CompileLimits::default().time(time),
        "cannot be compiled within 1s",
        time,
    );
}

/// A compiler waits for another that has the same part, and leaves out a part that the host has.
fn interpreter_is_shared() {
    let directory = tempfile::tempdir().unwrap();
    let tokio = tokio::runtime::Runtime::new().unwrap();
    let code_cache = CodeCache::Directory(directory.path().to_owned());
    let runtime = tokio.block_on(Runtime::builder().code_cache(code_cache).build()).unwrap();
    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    let load = |program| tokio.block_on(tenant.load(Wasm::named("program", guest(&snapshot(program))))).unwrap();
    let code = directory.path().join("bellwether-code/modules");
    let files = |is_wanted: fn(&str) -> bool| {
        let files = fs::read_dir(&code).unwrap().flat_map(|folder| fs::read_dir(folder.unwrap().path()).unwrap()).flatten();
        files.filter(|file| is_wanted(&file.file_name().to_string_lossy())).map(|file| file.path()).collect::<Vec<_>>()
    };

    drop(load(1));
    let [turn] = &files(|name| name.starts_with("turn-"))[..] else { panic!("there is not one turn for the one part") };
    let turn = fs::File::open(turn).unwrap();
    turn.lock().unwrap();
    let second = std::thread::scope(|scope| {
        let second = scope.spawn(|| load(2));
        let is_waiter = |line: &str| line.contains("->") && line.contains(&format!(":{} ", turn.metadata().unwrap().ino()));
        // Only Linux lists the waiters.
        while fs::read_to_string("/proc/locks").is_ok_and(|locks| !locks.lines().any(is_waiter)) {
            assert!(!second.is_finished(), "the compiler has not waited for its turn");
            std::thread::sleep(Duration::from_millis(10));
        }
        turn.unlock().unwrap();
        second.join().unwrap()
    });

    let is_code = |name: &str| name.starts_with("code-");
    files(is_code).iter().try_for_each(fs::remove_file).unwrap();
    let third = load(3);
    assert_eq!(files(is_code).len(), 1, "only its data is new");
    for guest in [second, third] {
        assert!(tokio.block_on(guest.run(GuestRun::default())).unwrap().success());
    }
}

/// The most resident memory of this process, in MiB. Only Linux tells it.
fn memory() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let most = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse::<u64>().ok());
    most.unwrap_or(0) / 1024
}

/// The child processes of this one. Only Linux tells them.
fn children() -> String {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    tasks.filter_map(|task| fs::read_to_string(task.path().join("children")).ok()).collect()
}
