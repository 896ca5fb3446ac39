//! The settings of wasmtime's engines.

use wasmtime::{Config, Engine};

use crate::error::{Error, Invalid};

/// What a component is compiled for. Each has its own settings of the engine, and so its own code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Guest,
    /// Code without copy-on-write images copies its data into each instance.
    Stage {
        has_images: bool,
    },
}

impl Target {
    pub(super) fn config(self) -> Config {
        let mut config = Config::new();
        config.epoch_interruption(true);
        match self {
            Self::Guest => config.wasm_component_model_async(true),
            // Floating-point results are deterministic, so that an entry has the same name on all machines.
            Self::Stage { has_images } => config
                .concurrency_support(false)
                .cranelift_nan_canonicalization(true)
                .relaxed_simd_deterministic(true)
                .memory_init_cow(has_images),
        };
        config
    }

    /// An engine whose instances get their address space when they start.
    pub(super) fn engine(self) -> Result<Engine, Error> {
        Engine::new(&self.config()).map_err(|why| self.unusable(format!("{why:#}")))
    }

    /// The error for an engine that cannot be set up.
    pub(crate) fn unusable(self, why: String) -> Error {
        let what = if self == Self::Guest { "the engine for guests" } else { "the stage engine" };
        Invalid::Config { what: what.to_owned(), why }.into()
    }
}
