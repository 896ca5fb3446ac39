//! Keeps the reader and the compiler of a component within limits.
//!
//! A component of a few KiB can keep them busy for hours, or take all memory or the whole stack, and nothing stops a thread. So a component
//! that is new to this machine is first read and compiled by [another process](super::compiler_process), which can be ended. That process
//! puts the code into the code cache, where this one finds it. Without such a process, a thread compiles: it gets the same time, but goes
//! on afterwards.

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use super::budget::{Amount, BUDGET, Purpose};
use super::code_cache::OpenCodeCache;
use super::compile_limits::{too_large, too_slow};
use super::compiled::CompiledComponent;
use super::compiler_process::try_in_process;
use super::config::ExtraProposals;
use super::part_compiler::PartCompiler;
use super::split::Splitting;
use super::{CompileLimits, Target, images};
use crate::component_info::ComponentDigest;
use crate::error::{Error, Invalid, Limit, NoRoom, SystemResource};
use crate::files::own_files::{self, FileError, Replace};
use crate::printable;

/// With this variable, tests split components that have no interpreter too.
const SPLIT_EVERYTHING: &str = "BELLWETHER_TEST_SPLIT_EVERYTHING";

/// How long a component is compiled before the log mentions it.
pub(super) const LONG: Duration = Duration::from_secs(1);

/// Tries the reader of [`compiler_process_with`](super::compiler_process_with) in another process, before the program uses it in its own.
/// This is public for the command line only.
#[derive(Debug, Clone, Default)]
pub struct ReadingTrial {
    pub(crate) limits: CompileLimits,
    pub(crate) cache: Option<OpenCodeCache>,
}

impl ReadingTrial {
    /// It has no code cache, so it remembers no input.
    #[must_use]
    pub fn within(limits: CompileLimits) -> Self {
        Self { limits, cache: None }
    }

    /// Tries an input with this digest, unless it has passed on this machine. This blocks the thread.
    ///
    /// # Errors
    /// A text that continues a sentence about the input.
    pub fn run(&self, name: &str, input: &[u8], digest: ComponentDigest) -> Result<(), String> {
        let mark = self.cache.as_ref().map(|cache| cache.mark(&format!("reader-{digest}")));
        if !mark.as_deref().is_some_and(Path::exists) && try_in_process(name, input, None, None, &self.limits, &[])? {
            record_trial(mark.as_deref());
        }
        Ok(())
    }
}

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
    Ok(load(&changed, ComponentDigest::of(&changed))?.after_moves(images::moves(wasm, images::code_sections(&changed))))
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
    let mark = code_cache.map(|cache| cache.mark(&target.mark(digest)));
    let is_known = mark.as_deref().is_some_and(Path::exists);
    let has_trial = !is_known && try_in_process(name, wasm, Some(target), code_cache, limits, &compiler.parts_in_use())?;
    if has_trial {
        record_trial(mark.as_deref());
    }
    let (compiler, splitting) = (compiler.clone(), splitting(limits.share_interpreters));
    let compile = move |wasm: &[u8]| compiler.compile(wasm, digest, splitting).map_err(|why| target.refusal(&why));
    let compile_here = || {
        if !is_known && !has_trial {
            return compile_on_thread(name, wasm, limits, compile)?;
        }
        // The code of a known component may no longer be in the cache.
        let _mention = is_known.then(|| mention_if_long(name));
        compile(wasm)
    };
    let Some(cache) = code_cache else { return compile_here() };
    let (component, has_added) = cache.observe(has_trial, compile_here);
    if has_trial || has_added {
        cache.shrink_to(limits.cache_size);
    }
    component
}

pub(super) fn splitting(share_interpreters: bool) -> Splitting {
    match (share_interpreters, std::env::var_os(SPLIT_EVERYTHING)) {
        (false, _) => Splitting::Off,
        (true, None) => Splitting::Interpreters,
        (true, Some(_)) => Splitting::Everything,
    }
}

fn compile_on_thread<T: Send + 'static>(
    name: &str,
    wasm: &[u8],
    limits: &CompileLimits,
    compile: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, String> {
    let (sender, receiver) = mpsc::channel();
    let (wasm, dispatch) = (wasm.to_vec(), tracing::dispatcher::get_default(Clone::clone));
    std::thread::Builder::new()
        .name("bellwether-compiler".to_owned())
        .spawn(move || sender.send(tracing::dispatcher::with_default(&dispatch, || compile(&wasm))))
        .map_err(|why| format!("cannot be compiled, as no thread starts: {why}"))?;
    let compiled = receiver.recv_timeout(LONG.min(limits.time)).or_else(|_| {
        mention(name);
        receiver.recv_timeout(limits.time.saturating_sub(LONG))
    });
    compiled.map_err(|_| too_slow(limits.time))
}

/// Tells the user why nothing happens. Each compilation is mentioned once at most.
pub(super) fn mention(name: &str) {
    tracing::warn!(component = name, "compiling it, which takes a while");
}

/// Mentions a compilation on this thread if it takes long, until the result is dropped.
fn mention_if_long(name: &str) -> mpsc::Sender<()> {
    let (end, ended) = mpsc::channel();
    let (name, dispatch) = (name.to_owned(), tracing::dispatcher::get_default(Clone::clone));
    let wait = move || {
        if ended.recv_timeout(LONG) == Err(mpsc::RecvTimeoutError::Timeout) {
            tracing::dispatcher::with_default(&dispatch, || mention(&name));
        }
    };
    // Without a thread, nothing is mentioned.
    let _ = std::thread::Builder::new().name("bellwether-compiler".to_owned()).spawn(wait);
    end
}

impl Target {
    /// Continues a sentence about a component that wasmtime has refused.
    pub(super) fn refusal(self, why: &wasmtime::Error) -> String {
        let why = printable::short_line(&format!("{why:#}"), printable::MAX_TEXT);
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
    pub(super) fn mark(self, digest: ComponentDigest) -> String {
        let kind = match self {
            Self::Guest { .. } => "guest-",
            Self::Stage { has_images: false, .. } => "copying-stage-",
            Self::Stage { has_images: true, .. } => "stage-",
        };
        let settings: String = self.proposals().settings().flat_map(|setting| [setting, "-"]).collect();
        format!("{settings}{kind}{digest}")
    }
}

/// Marks a component that was compiled within the limits on this machine. Even if its code is no longer in the cache, it can be compiled
/// again without a trial.
fn record_trial(mark: Option<&Path>) {
    if let Some(Err(why)) = mark.map(create_mark) {
        tracing::debug!("the next start compiles the component twice: {why}");
    }
}

pub(super) fn create_mark(mark: &Path) -> Result<(), FileError> {
    mark.parent().map_or(Ok(()), own_files::create_folders)?;
    own_files::write(mark, b"", Replace::Nothing)
}
