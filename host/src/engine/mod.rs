//! What the instances of guests and stages have in common: wasmtime's engines, the compiler, the code cache, and epochs.

use std::sync::{Mutex, MutexGuard, PoisonError};

mod code_cache;
mod code_eviction;
mod compiled;
mod epoch_ticker;
mod footprint;
mod idle;
mod part_compiler;
mod replaceable;
mod shared_code;
mod split;
mod trial;

pub use code_cache::CodeCache;
pub(crate) use code_cache::OpenCodeCache;
pub(crate) use compiled::CompiledComponent;
pub(crate) use epoch_ticker::{EpochTicker, KeepTicking, ShortWork};
pub(crate) use footprint::{Footprint, INSTANCES};
pub(crate) use idle::{IdleInstances, Reusable, Revision};
pub(crate) use part_compiler::PartCompiler;
pub(crate) use replaceable::Replaceable;
pub(crate) use shared_code::SharedCode;
pub use trial::CompileLimits;
pub(crate) use trial::{Target, compile_within, compiler_process, needs_trial};

/// Whether wasmtime refused to copy so many bytes out of an instance. It has no public type for this error.
pub(crate) fn out_of_hostcall_fuel(error: &wasmtime::Error) -> bool {
    error.root_cause().to_string().contains("fuel allocated for hostcalls has been exhausted")
}

/// Ignores poisoning: no code that can panic runs under the locks of engines, stages and their pools.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
