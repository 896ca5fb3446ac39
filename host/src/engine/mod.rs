//! What the instances of guests and stages have in common: wasmtime's engines, the compiler, the code cache, epochs, pools of
//! memories, and the budget of the process.

pub(crate) mod budget;
mod code_cache;
mod code_eviction;
mod compile_limits;
mod compiled;
mod compiler_process;
mod config;
mod epoch_ticker;
mod footprint;
mod idle;
mod images;
mod memory_pool;
mod part;
mod part_compiler;
mod replaceable;
mod shared_code;
mod split;
mod threads;
mod trial;
mod without_async;

pub use code_cache::CodeCache;
pub(crate) use code_cache::OpenCodeCache;
pub use compile_limits::CompileLimits;
pub(crate) use compile_limits::too_large;
pub(crate) use compiled::CompiledComponent;
pub use compiler_process::{compiler_process, compiler_process_with};
pub(crate) use config::{GUEST_STACK, Target};
pub(crate) use epoch_ticker::{EpochTicker, KeepTicking, ShortWork};
pub(crate) use footprint::{Footprint, INSTANCES, MEMORIES};
pub(crate) use idle::{IdleInstances, Reusable, Revision};
pub(crate) use memory_pool::{KEPT_FOR_INTERPRETER, MAX_INTERPRETER_PLACES, MemoryPool, PoolPermit};
pub(crate) use part_compiler::PartCompiler;
pub(crate) use replaceable::Replaceable;
pub(crate) use shared_code::SharedCode;
pub(crate) use threads::check_for_thread;
pub use trial::ReadingTrial;
pub(crate) use trial::compile_within;

/// Whether wasmtime refused a copy out of an instance as too large. It has no public type for this error.
pub(crate) fn out_of_hostcall_fuel(error: &wasmtime::Error) -> bool {
    error.root_cause().to_string().contains("fuel allocated for hostcalls has been exhausted")
}
