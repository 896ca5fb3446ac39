//! The process that reads and compiles a new component, and can be ended.
//!
//! That process is this program again. It becomes a compiler in [`compiler_process`], if its `main` begins with that call. On Linux, any
//! other program becomes one before its `main`.

use std::fmt::Display;
use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use wasmparser::WasmFeatures;

use super::code_cache::{CodeCache, OpenCodeCache};
use super::compile_limits::{too_much_memory, too_slow};
use super::config::{ExtraProposals, GUEST_STACK};
use super::part_compiler::{PartCompiler, try_out};
use super::shared_code::CodeDigest;
use super::split::has_valid_structure;
use super::trial::{LONG, create_mark, mention, splitting};
use super::{CompileLimits, Target};
use crate::clock::millis;
use crate::component_info::ComponentDigest;
use crate::system::limits::{limit_memory, used_memory};
use crate::system::processor::process_time;
use crate::system::{priority, program};

/// The most CPU time for reading a component, and the most memory besides three times its size. The host reads it again, so these are
/// far lower than the limits for compiling. An interpreter takes a fraction of a second.
const READING_TIME: Duration = Duration::from_secs(10);
const READING_MEMORY: u64 = 256 << 20;

/// The stack for that. The threads of the host have more.
const READING_STACK: usize = 3 << 19;

/// Allocators reserve memory that they do not use. The system counts that too, so its limit is higher by this much.
const RESERVED_MEMORY: u64 = 2 << 30;

/// The value of [`TARGET`] for a process that only reads.
const READER: &str = "reader";

/// The memory that the process may use while it reads. 0 once it compiles.
static READS_WITHIN: AtomicU64 = AtomicU64::new(READING_MEMORY);

/// Whether this program becomes a compiler in its `main`.
static COMPILES_IN_MAIN: AtomicBool = AtomicBool::new(false);

/// Whether it can become one before its `main`.
static COMPILES_BEFORE_MAIN: AtomicBool = AtomicBool::new(false);

// Linux calls the functions of this section before `main`. It is not marked as used, so that a program that loads no components can
// be linked without the compiler.
// SAFETY: the section is an array of pointers to such functions.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
static INITIALIZER: extern "C" fn() = before_main;

extern "C" fn before_main() {
    if std::env::var_os(BEFORE_MAIN).is_some() && program::starts_with(before_main) {
        // Whatever is wrong with the variables, the program itself must not run a second time.
        program::exit_at_once(i32::from(run_compiler(|_| ()) != Some(ExitCode::SUCCESS)));
    }
    COMPILES_BEFORE_MAIN.store(true, Relaxed);
}

/// The variables that make a compiler of this program.
const TARGET: &str = "BELLWETHER_COMPILE_FOR";
const BEFORE_MAIN: &str = "BELLWETHER_COMPILE_BEFORE_MAIN";
/// The directory of the code cache. Empty without one.
const CACHE: &str = "BELLWETHER_COMPILE_INTO";
const MEMORY: &str = "BELLWETHER_COMPILE_MEMORY";
const MILLISECONDS: &str = "BELLWETHER_COMPILE_MILLISECONDS";
const SHARING: &str = "BELLWETHER_COMPILE_SHARING";
const LOW_PRIORITY: &str = "BELLWETHER_COMPILE_LOW_PRIORITY";
/// The number of digests in its input before the component. They are those of the parts that need no trial.
const PARTS_IN_USE: &str = "BELLWETHER_COMPILE_PARTS_IN_USE";

/// Has another process read a component, and compile it for a `target`. False if this program cannot be a compiler.
pub(super) fn try_in_process(
    name: &str,
    wasm: &[u8],
    target: Option<Target>,
    code_cache: Option<&OpenCodeCache>,
    limits: &CompileLimits,
    parts_in_use: &[CodeDigest],
) -> Result<bool, String> {
    let is_in_main = COMPILES_IN_MAIN.load(Relaxed);
    if !is_in_main && !can_compile_before_main() {
        return Ok(false);
    }
    // A program that has not asked for a process may run where it cannot start one.
    let not_started = |why: &dyn Display| {
        if is_in_main {
            return Err(format!("cannot be compiled, as the compiler does not start: {why}"));
        }
        tracing::warn!(component = name, "it is compiled without a limit on memory, as no process starts for that: {why}");
        Ok(false)
    };
    let (_compiler, receiver) = match start_compiler(wasm, target, code_cache, limits, parts_in_use, is_in_main) {
        Ok(started) => started,
        Err(why) => return not_started(&why),
    };
    // The compiler ends by itself when its time is spent.
    let ended = receiver.recv_timeout(LONG).or_else(|_| {
        target.inspect(|_| mention(name));
        receiver.recv_timeout(limits.time.saturating_mul(PATIENCE).saturating_add(Duration::from_mins(10)))
    });
    let Ok(text) = ended else {
        return Err(
            "cannot be compiled, as the compiler does not get on: check the machine's load and the cache's disk".to_owned()
        );
    };
    match text.split_once(VERDICT).and_then(|(_, verdict)| verdict.split('\0').next()) {
        Some("") => Ok(true),
        Some(why) => Err(why.trim_end().to_owned()),
        None if !is_in_main && !text.contains(STARTED) => not_started(&"it has ended at once"),
        None if text.contains("overflowed its stack") => Err("has types that are nested too deeply: use fewer levels".to_owned()),
        None => Err(too_much_memory(limits.memory)),
    }
}

fn can_compile_before_main() -> bool {
    // This use of the initializer makes the linker keep it.
    let initializer = *std::hint::black_box(&INITIALIZER);
    COMPILES_BEFORE_MAIN.load(Relaxed) && program::starts_with(initializer)
}

/// The receiver gets what the compiler has printed, when it ends.
fn start_compiler(
    wasm: &[u8],
    target: Option<Target>,
    code_cache: Option<&OpenCodeCache>,
    limits: &CompileLimits,
    parts_in_use: &[CodeDigest],
    is_in_main: bool,
) -> std::io::Result<(Compiler, mpsc::Receiver<String>)> {
    let mut command = Command::new(program::running_version()?);
    command.envs((!is_in_main).then_some((BEFORE_MAIN, "true")));
    command.env(TARGET, target.map_or_else(|| READER.to_owned(), Target::to_text)).env(MEMORY, limits.memory.to_string());
    // In a program that has not asked for a process, loads must not starve on a busy machine.
    let is_low = is_in_main && target.is_some() && priority::is_wanted_low();
    command.env(MILLISECONDS, millis(limits.time).to_string()).env(LOW_PRIORITY, is_low.to_string());
    command.env(SHARING, limits.share_interpreters.to_string()).env(PARTS_IN_USE, parts_in_use.len().to_string());
    command.env(CACHE, code_cache.map_or_default(|cache| cache.directory().as_os_str()));
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut compiler = Compiler(command.spawn()?);
    let (input, errors) = (compiler.0.stdin.take(), compiler.0.stderr.take());
    let (sender, receiver) = mpsc::channel();
    let order = [parts_in_use.as_flattened(), wasm].concat();
    // The compiler reads everything before it compiles, and closes its standard error when it ends.
    let talk = move || {
        // A compiler that has not read everything says why, or has ended.
        let _ = input.map(|mut input| input.write_all(&order));
        let mut text = Vec::new();
        if let Some(errors) = errors {
            // What can be read of the error is enough.
            let _ = errors.take(MAX_ERROR).read_to_end(&mut text);
        }
        // Without a receiver, the compiler was ended.
        let _ = sender.send(String::from_utf8_lossy(&text).into_owned());
    };
    std::thread::Builder::new().name("bellwether-compiler".to_owned()).spawn(talk)?;
    Ok((compiler, receiver))
}

/// A compiler that is blocked spends no processor time. It is ended after this many times its limit, and ten minutes.
const PATIENCE: u32 = 10;

/// The most bytes of an error text.
const MAX_ERROR: u64 = 64 << 10;

/// The compiler prints this first.
const STARTED: &str = "\0started\0";

/// The compiler prints this, and then its reason if it refuses the component. An exit status is lost in a service that ignores SIGCHLD.
const VERDICT: &str = "\0verdict:";

/// Only the first verdict counts. The last byte ends it, in case the program prints more as it exits.
fn print_verdict(refusal: &str) {
    // Without a reader, nobody waits for the result.
    let _ = std::io::stderr().write_all(format!("{VERDICT}{refusal}\0").as_bytes());
}

/// Ends the compiler when it is no longer needed.
struct Compiler(Child);

impl Drop for Compiler {
    fn drop(&mut self) {
        // If the system has reaped it, its id may be that of another process.
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }
}

/// Lets new components be compiled by another process, in which the compiler has [limits](CompileLimits). Call this first in `main`, also under
/// `#[tokio::main]`, and never in a test. That process is this program again, and there the result is its exit code.
///
/// ```
/// use std::process::ExitCode;
///
/// fn main() -> ExitCode {
///     if let Some(done) = bellwether::runtime::compiler_process() {
///         return done;
///     }
///     // The program begins here.
///     ExitCode::SUCCESS
/// }
/// ```
///
/// On Linux, a program without this call gets such a process too, which compiles before `main`, at the normal priority. That is not
/// possible on other systems, or from a shared library. Components are then compiled on a thread, whose memory has no limit. If that takes
/// too long, loading fails, but the thread goes on.
#[must_use]
pub fn compiler_process() -> Option<ExitCode> {
    compiler_process_with(|_| ())
}

/// The same for a program that reads components itself. A [`ReadingTrial`](super::ReadingTrial) calls `reader`. This is public for the
/// command line only.
#[doc(hidden)]
#[must_use]
pub fn compiler_process_with(reader: fn(&[u8])) -> Option<ExitCode> {
    COMPILES_IN_MAIN.store(true, Relaxed);
    // The service may change its directory later. A failure is reported when the compiler is needed.
    let _ = program::path();
    run_compiler(reader)
}

/// `None` unless the variables make a compiler of this process.
fn run_compiler(reader: fn(&[u8])) -> Option<ExitCode> {
    let target = match std::env::var(TARGET).ok()?.as_str() {
        READER => None,
        text => Some(Target::of_text(text)?),
    };
    // Without a reader, nobody waits for the result.
    let _ = std::io::stderr().write_all(STARTED.as_bytes());
    let directory = std::env::var_os(CACHE).filter(|directory| !directory.is_empty());
    let code_cache = directory.map_or(CodeCache::Off, |directory| CodeCache::Directory(directory.into()));
    let memory: u64 = std::env::var(MEMORY).ok()?.parse().ok()?;
    let is_low = std::env::var(LOW_PRIORITY).as_deref() != Ok("false");
    let limited = limit_memory(memory.saturating_add(RESERVED_MEMORY));
    if let Err(why) = limited.and(if is_low { priority::lower_for_process() } else { Ok(()) }) {
        tracing::debug!("the system does not restrain the compiler: {why}");
    }
    let time = Duration::from_millis(std::env::var(MILLISECONDS).ok()?.parse().ok()?);
    let splitting = splitting(std::env::var(SHARING).ok()?.parse().ok()?);
    let mut parts_in_use = vec![CodeDigest::default(); std::env::var(PARTS_IN_USE).ok()?.parse().ok()?];
    let mut compile = || {
        let (mut input, mut wasm) = (std::io::stdin(), Vec::new());
        let unreadable = |why| format!("cannot be read: {why}");
        input.read_exact(parts_in_use.as_flattened_mut()).and_then(|()| input.read_to_end(&mut wasm)).map_err(unreadable)?;
        READS_WITHIN.fetch_add(3 * wasm.len() as u64, Relaxed);
        watch_limits(time, memory).map_err(unreadable)?;
        // The compiler says what is wrong with an invalid component.
        let read = || if target.is_some() { _ = has_valid_structure(&wasm, WasmFeatures::all()) } else { reader(&wasm) };
        let thread = std::thread::Builder::new().stack_size(READING_STACK);
        let has_read = std::thread::scope(|scope| thread.spawn_scoped(scope, read).map(|thread| thread.join().is_ok()));
        if !has_read.map_err(unreadable)? {
            return Err("has imports or exports that cannot be read: build it with the usual tools".to_owned());
        }
        let Some(target) = target else { return Ok(()) };
        READS_WITHIN.store(0, Relaxed);
        let cache = code_cache.open().map_err(|why| why.to_string())?;
        let parts = PartCompiler::new(target, cache.clone()).map_err(|why| why.to_string())?;
        try_out(&parts, &wasm, splitting, &parts_in_use, |part| wait_for_turn(cache.as_ref()?, target, part))
            .map_err(|why| target.refusal(&why))
    };
    let refusal = compile().err();
    print_verdict(refusal.as_deref().unwrap_or_default());
    Some(refusal.map_or(ExitCode::SUCCESS, |_| ExitCode::FAILURE))
}

/// Ends this process when it has computed for this time, or has more memory. A busy machine makes the compiler slower, but does not
/// make it fail.
fn watch_limits(time: Duration, memory: u64) -> std::io::Result<()> {
    let began = Instant::now();
    let excess = move || {
        let (spent, used, reads_within) =
            (process_time().unwrap_or_else(|| began.elapsed()), used_memory(), READS_WITHIN.load(Relaxed));
        if spent >= time {
            Some(too_slow(time))
        } else if used > memory {
            Some(too_much_memory(memory))
        } else {
            let limits = format_args!("{READING_TIME:?} and {} MiB", reads_within >> 20);
            (reads_within > 0 && (spent >= READING_TIME || used > reads_within))
                .then(|| format!("has types that cannot be read within {limits}: use fewer, or smaller ones"))
        }
    };
    let watch = move || {
        loop {
            if let Some(why) = excess() {
                print_verdict(&why);
                program::exit_at_once(1)
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    std::thread::Builder::new().spawn(watch).map(drop)
}

impl Target {
    fn to_text(self) -> String {
        let kind = match self {
            Self::Guest { .. } => "guest".to_owned(),
            Self::Stage { has_images, .. } => format!("stage {has_images}"),
        };
        self.proposals().settings().fold(kind, |text, setting| text + " " + setting)
    }

    fn of_text(text: &str) -> Option<Self> {
        let words: Vec<_> = text.split(' ').collect();
        let proposals = ExtraProposals::of_settings(&words);
        match words[..] {
            ["guest", ..] => Some(Self::Guest { stack: GUEST_STACK, proposals }),
            ["stage", images, ..] => images.parse().ok().map(|has_images| Self::Stage { has_images, proposals }),
            _ => None,
        }
    }
}

/// Waits until no other compiler has the turn for a part. That one has then put the code into the cache, or has ended. So components
/// that are loaded at the same time compile their interpreter once. Without a turn, a part may be compiled twice.
fn wait_for_turn(code_cache: &OpenCodeCache, target: Target, part: ComponentDigest) -> Option<File> {
    let mark = code_cache.mark(&format!("turn-{}", target.mark(part)));
    // It fails if the mark exists.
    let _ = create_mark(&mark);
    File::open(mark).ok().filter(|file| file.lock().is_ok())
}
