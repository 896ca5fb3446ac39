//! Keeps the compiler within limits.
//!
//! A component of a few KiB can keep the compiler busy for hours or take all memory, and nothing stops a compiler that runs on a thread. So a
//! component that is new to this machine is first compiled by another process, which can be ended. That process puts the code into the code
//! cache, where this one finds it.
//!
//! The other process is this program again. It becomes a compiler in [`crate::runtime::compiler_process`], if its `main` begins with that
//! call. On Linux, any other program becomes one before its `main`. Where neither is possible, a thread compiles: it gets the same time,
//! but goes on afterwards.

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::budget::{Amount, BUDGET, Purpose};
use super::code_cache::{CodeCache, OpenCodeCache};
use super::compiled::CompiledComponent;
use super::config::{ExtraProposals, GUEST_STACK};
use super::part_compiler::{PartCompiler, try_out};
use super::shared_code::CodeDigest;
use super::split::Splitting;
use super::{Target, images};
use crate::clock::millis;
use crate::component_info::ComponentDigest;
use crate::error::{Error, Invalid, Limit, NoRoom, SystemResource};
use crate::files::own_files::{self, FileError, Replace};
use crate::system::limits::{limit_memory, unlimited_memory};
use crate::system::processor::process_time;
use crate::system::{priority, program};

/// The limits of the compiler for one component, and of the code that is kept of all.
///
/// ```
/// use std::time::Duration;
///
/// use bellwether::runtime::CompileLimits;
///
/// let limits = CompileLimits::default().time(Duration::from_secs(10)).memory(512 << 20);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompileLimits {
    /// The size of the component, in bytes. 64 MiB by default.
    pub size: u64,
    /// The processor time of the compiler, on all cores together. 2 minutes by default: the first interpreter of Python takes
    /// some 20 s. Without a [process of its own](crate::runtime::compiler_process), or on Windows, this is elapsed time.
    /// A [shared interpreter](field@Self::share_interpreters) counts only for the component that brings it.
    pub time: Duration,
    /// The memory of the compiler, in bytes. 4 GiB by default.
    pub memory: u64,
    /// The size of the [code cache](CodeCache), in bytes. 512 MiB by default. Whenever code is added, that which was not used for the
    /// longest time is deleted until the rest fits. Components that were pulled from registries can take as much again.
    pub cache_size: u64,
    /// Whether components with an equal interpreter, such as that of Python, share its code. True by default. The
    /// [`Component`](wasmtime::component::Component) then imports some of its own modules.
    pub share_interpreters: bool,
    /// Whether components can have the type `map<K, V>`. False by default, because wasmtime does not yet call it fit for untrusted code.
    pub maps: bool,
    /// Whether components can use the instructions for 128-bit integers. False by default, for the same reason.
    pub wide_arithmetic: bool,
}

impl Default for CompileLimits {
    fn default() -> Self {
        Self {
            size: 64 << 20,
            time: Duration::from_mins(2),
            memory: 4 << 30,
            cache_size: 512 << 20,
            share_interpreters: true,
            maps: false,
            wide_arithmetic: false,
        }
    }
}

impl CompileLimits {
    /// Sets the largest size of a component, in bytes.
    #[must_use]
    pub fn size(mut self, size: u64) -> Self {
        self.size = size;
        self
    }

    /// Sets the processor time of the compiler.
    #[must_use]
    pub fn time(mut self, time: Duration) -> Self {
        self.time = time;
        self
    }

    /// Sets the memory of the compiler, in bytes.
    #[must_use]
    pub fn memory(mut self, memory: u64) -> Self {
        self.memory = memory;
        self
    }

    /// Sets the size of the code cache, in bytes.
    #[must_use]
    pub fn cache_size(mut self, size: u64) -> Self {
        self.cache_size = size;
        self
    }

    /// Sets whether components share the code of equal interpreters. If not, each is compiled whole.
    #[must_use]
    pub fn share_interpreters(mut self, share: bool) -> Self {
        self.share_interpreters = share;
        self
    }

    /// Sets whether components can have the type `map<K, V>`.
    #[must_use]
    pub fn maps(mut self, accept: bool) -> Self {
        self.maps = accept;
        self
    }

    /// Sets whether components can use the instructions for 128-bit integers.
    #[must_use]
    pub fn wide_arithmetic(mut self, accept: bool) -> Self {
        self.wide_arithmetic = accept;
        self
    }

    pub(crate) fn proposals(&self) -> ExtraProposals {
        ExtraProposals { maps: self.maps, wide_arithmetic: self.wide_arithmetic }
    }
}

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
        program::exit_at_once(i32::from(run_compiler() != Some(ExitCode::SUCCESS)));
    }
    COMPILES_BEFORE_MAIN.store(true, Relaxed);
}

/// The variables that make a compiler of this program.
const TARGET: &str = "BELLWETHER_COMPILE_FOR";
const BEFORE_MAIN: &str = "BELLWETHER_COMPILE_BEFORE_MAIN";
const CACHE: &str = "BELLWETHER_COMPILE_INTO";
const MEMORY: &str = "BELLWETHER_COMPILE_MEMORY";
const MILLISECONDS: &str = "BELLWETHER_COMPILE_MILLISECONDS";
const SHARING: &str = "BELLWETHER_COMPILE_SHARING";
const LOW_PRIORITY: &str = "BELLWETHER_COMPILE_LOW_PRIORITY";
/// The number of digests in its input before the component. They are those of the parts that need no trial.
const PARTS_IN_USE: &str = "BELLWETHER_COMPILE_PARTS_IN_USE";

/// With this variable, tests split components that have no interpreter too.
const SPLIT_EVERYTHING: &str = "BELLWETHER_TEST_SPLIT_EVERYTHING";

/// How long a component is compiled before the log mentions it.
const LONG: Duration = Duration::from_secs(1);

/// Compiles a component elsewhere if it is new to this machine, and then here, where the code is found in the cache.
/// `tenant` is the number of the account that loads it.
///
/// # Errors
/// If the component exceeds a limit or cannot be compiled, or if the budget has no room for its code.
pub(crate) fn compile_within(
    limits: &CompileLimits,
    name: &str,
    wasm: &[u8],
    digest: ComponentDigest,
    compiler: &PartCompiler,
    tenant: Option<u64>,
) -> Result<CompiledComponent, Error> {
    let (unusable, purpose) = (|why| Error::from(Invalid::Component { name: name.to_owned(), why }), Purpose::Code { tenant });
    if wasm.len() as u64 > limits.size {
        return Err(unusable(too_large(Some(wasm.len() as u64), limits.size)));
    }
    let load = |wasm, digest| {
        Ok(compile(limits, name, wasm, digest, compiler).map_err(unusable)?.admit(|need| BUDGET.draw(purpose, need))?)
    };
    if !compiler.engine().get_memory_init_cow() || BUDGET.try_draw(purpose, Amount::DESCRIPTOR * images::count(wasm)).is_ok() {
        match load(wasm, digest) {
            // Others have taken the descriptors during the compilation.
            Err(Error::Limit(Limit::NoRoom(NoRoom { resource: SystemResource::Descriptors, .. }))) => {}
            loaded => return loaded,
        }
    }
    let Some(changed) = images::turn_off(wasm) else { return load(wasm, digest) };
    tracing::info!(component = name, "file descriptors are scarce, so its instances copy their data: raise `ulimit -n`");
    Ok(load(&changed, ComponentDigest::of(&changed))?.after_moves(images::moves(wasm, &changed)))
}

/// Continues a sentence about a component. The size of a pipe is not known.
pub(crate) fn too_large(size: Option<u64>, max: u64) -> String {
    let has = size.map_or_else(|| "more bytes".to_owned(), |size| format!("{size} bytes, more"));
    format!("has {has} than the {max} that may be compiled: {}, or make it smaller", raise("max_size", "size"))
}

/// An error continues a sentence about the component.
fn compile(
    limits: &CompileLimits,
    name: &str,
    wasm: &[u8],
    digest: ComponentDigest,
    compiler: &PartCompiler,
) -> Result<CompiledComponent, String> {
    let (target, code_cache) = (compiler.target, compiler.cache());
    let known = KnownComponent::of(digest, target, code_cache);
    let is_known = known.as_ref().is_some_and(KnownComponent::is_known);
    let has_trial = !is_known && try_in_process(name, wasm, target, code_cache, limits, &compiler.parts_in_use())?;
    if has_trial {
        known.iter().for_each(KnownComponent::record);
    }
    let (compiler, splitting) = (compiler.clone(), splitting(limits.share_interpreters));
    let compile = move |wasm: &[u8]| compiler.compile(wasm, digest, splitting).map_err(|why| target.refusal(&why));
    let compile_here = || {
        if !is_known && !has_trial {
            return compile_on_thread(name, wasm, limits, compile)?;
        }
        // The code of a known component may no longer be in the cache.
        let _mention = is_known.then(|| MentionIfLong::start(name));
        compile(wasm)
    };
    let Some(cache) = code_cache else { return compile_here() };
    let (component, has_added) = cache.observe(has_trial, compile_here);
    if has_trial || has_added {
        cache.shrink_to(limits.cache_size);
    }
    component
}

fn splitting(share_interpreters: bool) -> Splitting {
    match (share_interpreters, std::env::var_os(SPLIT_EVERYTHING)) {
        (false, _) => Splitting::Off,
        (true, None) => Splitting::Interpreters,
        (true, Some(_)) => Splitting::Everything,
    }
}

fn too_slow(time: Duration) -> String {
    format!("cannot be compiled within {time:?}: {}, or simplify its largest functions", raise("compile_time", "time"))
}

/// The remedy for a limit, by its names in the configuration and in Rust.
fn raise(setting: &str, field: &str) -> String {
    format!("raise `{setting}` under [code] or `CompileLimits::{field}`")
}

fn compile_on_thread<T: Send + 'static>(
    name: &str,
    wasm: &[u8],
    limits: &CompileLimits,
    compile: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, String> {
    let (sender, receiver) = mpsc::channel();
    let (wasm, dispatch) = (wasm.to_vec(), tracing::dispatcher::get_default(Clone::clone));
    let thread = std::thread::Builder::new().name("bellwether-compiler".to_owned());
    thread
        .spawn(move || sender.send(tracing::dispatcher::with_default(&dispatch, || compile(&wasm))))
        .map_err(|why| format!("cannot be compiled, as no thread starts: {why}"))?;
    let compiled = receiver.recv_timeout(LONG.min(limits.time)).or_else(|_| {
        mention(name);
        receiver.recv_timeout(limits.time.saturating_sub(LONG))
    });
    compiled.map_err(|_| too_slow(limits.time))
}

/// Tells the user why nothing happens. Each compilation is mentioned once at most.
fn mention(name: &str) {
    tracing::warn!(component = name, "compiling it, which takes a while");
}

/// Mentions a compilation on this thread if it takes long, until this is dropped.
struct MentionIfLong {
    _end: Option<mpsc::Sender<()>>,
}

impl MentionIfLong {
    fn start(name: &str) -> Self {
        let (end, ended) = mpsc::channel::<()>();
        let (name, dispatch) = (name.to_owned(), tracing::dispatcher::get_default(Clone::clone));
        let wait = move || {
            if ended.recv_timeout(LONG) == Err(mpsc::RecvTimeoutError::Timeout) {
                tracing::dispatcher::with_default(&dispatch, || mention(&name));
            }
        };
        // Without a thread, nothing is mentioned.
        let thread = std::thread::Builder::new().name("bellwether-compiler".to_owned()).spawn(wait);
        Self { _end: thread.is_ok().then_some(end) }
    }
}

/// Has another process compile a component. False if this program cannot be a compiler.
fn try_in_process(
    name: &str,
    wasm: &[u8],
    target: Target,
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
        mention(name);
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
        None => Err(format!(
            "cannot be compiled with {} MiB of memory: {}, or simplify its largest functions",
            limits.memory >> 20,
            raise("compile_memory", "memory")
        )),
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
    target: Target,
    code_cache: Option<&OpenCodeCache>,
    limits: &CompileLimits,
    parts_in_use: &[CodeDigest],
    is_in_main: bool,
) -> std::io::Result<(Compiler, mpsc::Receiver<String>)> {
    let mut command = Command::new(program::running_version()?);
    command.envs((!is_in_main).then_some((BEFORE_MAIN, "true")));
    command.env(TARGET, target.to_text()).env(MEMORY, limits.memory.to_string());
    // In a program that has not asked for a process, loads must not starve on a busy machine.
    let is_low = is_in_main && priority::is_wanted_low();
    command.env(MILLISECONDS, millis(limits.time).to_string()).env(LOW_PRIORITY, is_low.to_string());
    command.env(SHARING, limits.share_interpreters.to_string()).env(PARTS_IN_USE, parts_in_use.len().to_string());
    command.env(CACHE, code_cache.map(|cache| cache.directory().as_os_str()).unwrap_or_default());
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
    COMPILES_IN_MAIN.store(true, Relaxed);
    // The service may change its directory later. A failure is reported when the compiler is needed.
    let _ = program::path();
    run_compiler()
}

/// `None` unless the variables make a compiler of this process.
fn run_compiler() -> Option<ExitCode> {
    let target = Target::of_text(&std::env::var(TARGET).ok()?)?;
    // Without a reader, nobody waits for the result.
    let _ = std::io::stderr().write_all(STARTED.as_bytes());
    let code_cache = cache_of_variable(std::env::var_os(CACHE));
    let memory = std::env::var(MEMORY).ok()?.parse().ok()?;
    let is_low = std::env::var(LOW_PRIORITY).as_deref() != Ok("false");
    if let Err(why) = limit_memory(memory).and(if is_low { priority::lower_for_process() } else { Ok(()) }) {
        tracing::debug!("the system does not restrain the compiler: {why}");
    }
    let time = Duration::from_millis(std::env::var(MILLISECONDS).ok()?.parse().ok()?);
    let splitting = splitting(std::env::var(SHARING).ok()?.parse().ok()?);
    let mut parts_in_use = vec![CodeDigest::default(); std::env::var(PARTS_IN_USE).ok()?.parse().ok()?];
    let mut compile = || {
        let (mut input, mut wasm) = (std::io::stdin(), Vec::new());
        watch_limits(time, memory)
            .and_then(|()| input.read_exact(parts_in_use.as_flattened_mut()))
            .and_then(|()| input.read_to_end(&mut wasm))
            .map_err(|why| format!("cannot be read: {why}"))?;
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
    let watch = move || {
        while process_time().unwrap_or_else(|| began.elapsed()) < time {
            if unlimited_memory() > memory {
                // An end without a verdict stands for a lack of memory.
                program::exit_at_once(1)
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        print_verdict(&too_slow(time));
        program::exit_at_once(1)
    };
    std::thread::Builder::new().spawn(watch).map(drop)
}

impl Target {
    /// Continues a sentence about a component that wasmtime has refused.
    fn refusal(self, why: &wasmtime::Error) -> String {
        let why = format!("{why:#}");
        match (ExtraProposals::missing_setting(&why), self) {
            (Some(setting), _) => format!(
                "uses {}, which wasmtime does not yet call fit for untrusted code: if you trust all your components, set \
                 `{setting} = true` under [code] or `CompileLimits::{setting}`",
                setting.replace('_', " ")
            ),
            (None, Self::Guest { .. }) => format!("cannot be compiled: {why}"),
            (None, Self::Stage { .. }) => format!("is not a component that this version can run: {why}"),
        }
    }

    /// The name of a mark in the code cache.
    fn mark(self, digest: ComponentDigest) -> String {
        let kind = match self {
            Self::Guest { .. } => "guest-",
            Self::Stage { has_images: false, .. } => "copying-stage-",
            Self::Stage { has_images: true, .. } => "stage-",
        };
        let settings: String = self.proposals().settings().flat_map(|setting| [setting, "-"]).collect();
        format!("{settings}{kind}{digest}")
    }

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

/// The variable has the directory, or is empty without a cache.
fn cache_of_variable(variable: Option<OsString>) -> CodeCache {
    variable.filter(|directory| !directory.is_empty()).map_or(CodeCache::Off, |directory| CodeCache::Directory(directory.into()))
}

/// The mark of a component that was compiled within the limits on this machine. Even if its code is no longer in the cache, it can be compiled
/// again without a trial.
struct KnownComponent(PathBuf);

impl KnownComponent {
    /// `None` without a directory for marks.
    fn of(digest: ComponentDigest, target: Target, code_cache: Option<&OpenCodeCache>) -> Option<Self> {
        Some(Self(code_cache?.mark(&target.mark(digest))))
    }

    fn is_known(&self) -> bool {
        self.0.exists()
    }

    fn record(&self) {
        if let Err(why) = create_mark(&self.0) {
            tracing::debug!("the next start compiles the component twice: {why}");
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

fn create_mark(mark: &Path) -> Result<(), FileError> {
    mark.parent().map_or(Ok(()), own_files::create_folders)?;
    own_files::write(mark, b"", Replace::Nothing)
}
