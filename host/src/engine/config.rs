//! The settings of wasmtime's engines.

use wasmtime::{Collector, Config, Engine, WasmFeatures};

use crate::error::{Error, Invalid};

/// All of WebAssembly 3.0. Wasmtime's defaults follow its Cargo features, which any crate of a service can turn on.
const PROPOSALS: WasmFeatures = WasmFeatures::WASM3.union(WasmFeatures::COMPONENT_MODEL);

/// The bytes of a guest's stack by default.
pub(crate) const GUEST_STACK: usize = 512 << 10;

/// What the functions of the host have when a guest has used all of its stack.
const HOST_STACK: usize = 1536 << 10;

/// The proposals that a user can add. Wasmtime 48 does not yet call them fit for untrusted code.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ExtraProposals {
    pub(super) maps: bool,
    pub(super) wide_arithmetic: bool,
}

impl ExtraProposals {
    const MAPS: &str = "maps";
    const WIDE_ARITHMETIC: &str = "wide_arithmetic";

    pub(super) fn of_settings(names: &[&str]) -> Self {
        Self { maps: names.contains(&Self::MAPS), wide_arithmetic: names.contains(&Self::WIDE_ARITHMETIC) }
    }

    /// The names of those that are on.
    pub(super) fn settings(self) -> impl Iterator<Item = &'static str> {
        self.maps.then_some(Self::MAPS).into_iter().chain(self.wide_arithmetic.then_some(Self::WIDE_ARITHMETIC))
    }

    /// The setting that a refused component lacks. The validator tells that only by its message.
    pub(super) fn missing_setting(refusal: &str) -> Option<&'static str> {
        let settings =
            [("component model map feature", Self::MAPS), ("wide arithmetic support is not enabled", Self::WIDE_ARITHMETIC)];
        settings.into_iter().find_map(|(message, setting)| refusal.contains(message).then_some(setting))
    }
}

/// What a component is compiled for. Each has its own settings of the engine, and so its own code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// The size of the stack has no effect on the code.
    Guest { stack: usize, proposals: ExtraProposals },
    /// Code without copy-on-write images copies its data into each instance.
    Stage { has_images: bool, proposals: ExtraProposals },
}

impl Target {
    /// For guests whose stack has this many bytes.
    pub(crate) fn guest(stack: usize, proposals: ExtraProposals) -> Result<Self, Error> {
        if (64 << 10..=256 << 20).contains(&stack) {
            return Ok(Self::Guest { stack, proposals });
        }
        Err(Invalid::Config {
            what: "`guest_stack`".to_owned(),
            why: format!("is {stack} bytes: give a size from 64 KiB to 256 MiB"),
        }
        .into())
    }

    /// The bytes that are mapped for each stack. Stages run on the stack of their caller.
    pub(super) fn mapped_stack(self) -> usize {
        if let Self::Guest { stack, .. } = self { stack + HOST_STACK } else { 0 }
    }

    pub(super) fn proposals(self) -> ExtraProposals {
        let (Self::Guest { proposals, .. } | Self::Stage { proposals, .. }) = self;
        proposals
    }

    pub(super) fn config(self) -> Config {
        let mut config = Config::new();
        config.epoch_interruption(true).wasm_features(!PROPOSALS, false).wasm_features(PROPOSALS, true);
        let proposals = self.proposals();
        config.wasm_component_model_map(proposals.maps).wasm_wide_arithmetic(proposals.wide_arithmetic);
        // This collector also frees cycles.
        config.collector(Collector::Copying).shared_memory(false);
        match self {
            Self::Guest { stack, .. } => {
                config.wasm_component_model_async(true).max_wasm_stack(stack).async_stack_size(self.mapped_stack())
            }
            // Floating-point results are deterministic, so that an entry has the same name on all machines.
            Self::Stage { has_images, .. } => config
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
        let what = if matches!(self, Self::Guest { .. }) { "the engine for guests" } else { "the stage engine" };
        Invalid::Config { what: what.to_owned(), why }.into()
    }
}
