//! Stages that are WebAssembly components: written in any language, sandboxed, and with limits.
//!
//! A [`StageEngine`] compiles components and caches their code on disk. A [`StageComponent`] is a compiled component with a pool of running
//! instances. It implements the same traits as every other stage.
//!
//! # What a stage can access
//! Nothing, because a stage has to be pure. The standard libraries of most languages import WASI all the same, so a stage gets an
//! implementation without files, network, arguments or environment, and with an empty standard input. Its clocks always show zero, and all
//! instances get the same random numbers, so that the same input has the same output on every machine. (Hostile input can therefore slow
//! down a stage that uses hash tables; its deadline limits that.) So a stage must not make nonces or keys from them.
//! A component with any other import is not loaded.
//!
//! The error of a trap has the end of what the stage printed through WASI 0.2. The streams of WASI 0.3 discard what is written, and a
//! read of them traps.
//!
//! # Where a stage runs
//! Inputs of up to [`INLINE`] bytes are processed on the caller's thread, because a call takes less time than switching to another thread.
//! Larger inputs run in tokio's `spawn_blocking`, so that they do not block a worker. So do all calls of a stage that once exceeded its
//! deadline or is slow repeatedly, which is judged for each tenant. A tenant's call that holds the caller's thread for some 15 ms is
//! ended, and repeated there in another instance. Outside a tokio runtime, all calls run on the caller's thread.
//!
//! # Example
//! ```no_run
//! # fn main() -> Result<(), bellwether::Error> {
//! use bellwether::stage::component::{StageEngine, StageEngineOptions, StageLimits};
//!
//! let engine = StageEngine::new(&StageEngineOptions::default())?;
//! let wasm = std::fs::read("msgpack.wasm").unwrap_or_default();
//! let stage = engine.load("msgpack", &wasm, StageLimits::default())?;
//! let serializer = stage.serializer();
//! # Ok(())
//! # }
//! ```

use std::time::Duration;

mod accepted;
mod builds;
mod caller;
mod code;
mod engine;
mod exports;
mod instance;
mod kept;
mod pool;
mod samples;
mod sandbox;
mod settings;
mod stage_component;
mod state;
mod succession;
mod tenant_pools;
mod threads;

pub use crate::engine::{CodeCache, CompileLimits};
pub(crate) use accepted::refusal;
pub(crate) use builds::{in_operation, one_build, use_present_builds};
pub use caller::INLINE;
pub use engine::{StageEngine, StageEngineOptions};
pub(crate) use settings::LoadedSettings;
pub use settings::StageSettings;
pub use stage_component::StageComponent;

/// The limits of one stage component.
#[derive(Debug, Clone, PartialEq, Eq, educe::Educe)]
#[educe(Default)]
pub struct StageLimits {
    /// The longest time for one call, and for starting an instance. At least 1 ms, and enforced within some 10 ms. 1 s by default.
    #[educe(Default = Duration::from_secs(1))]
    pub deadline: Duration,
    /// How long a call waits while all instances of its tenant are busy. 1 s by default.
    #[educe(Default = Duration::from_secs(1))]
    pub wait: Duration,
    /// The memory of one instance, in bytes. 64 MiB by default.
    #[educe(Default = 64 << 20)]
    pub memory: u64,
    /// The elements of all tables of one instance together. 100,000 by default.
    #[educe(Default = 100_000)]
    pub table: usize,
    /// The output of one call, in bytes. 17 MiB by default, because a compressor can make the largest value a little longer.
    #[educe(Default = 17 << 20)]
    pub output: u64,
    /// The largest number of instances at once for each tenant, at least 1. 8 by default.
    #[educe(Default = 8)]
    pub instances: usize,
    /// Whether each call gets a new instance, so that no data can pass from one call to the next. This takes some ten microseconds for each
    /// call. False by default.
    pub fresh: bool,
}

impl StageLimits {
    /// The default limits for caches whose values have up to this many bytes. The defaults suit 16 MiB. For larger values, `deadline`,
    /// `memory` and `output` grow in proportion.
    #[must_use]
    pub fn for_values(bytes: usize) -> Self {
        // No entry has over 4 GiB.
        let (limits, factor) = (Self::default(), u32::try_from(bytes).unwrap_or(u32::MAX).div_ceil(16 << 20).max(1));
        Self {
            deadline: limits.deadline * factor,
            memory: limits.memory * u64::from(factor),
            output: limits.output * u64::from(factor),
            ..limits
        }
    }
}
