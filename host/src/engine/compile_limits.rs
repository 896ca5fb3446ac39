//! The limits of the compiler, and the texts for a component that exceeds them.

use std::time::Duration;

use super::config::ExtraProposals;
use crate::util::setters;

/// The limits of the compiler for one component, and of the code that is kept of all.
///
/// ```
/// use std::time::Duration;
///
/// use bellwether::runtime::CompileLimits;
///
/// let limits = CompileLimits::default().time(Duration::from_secs(10)).memory(512 << 20);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, educe::Educe)]
#[non_exhaustive]
#[educe(Default)]
pub struct CompileLimits {
    /// The size of the component, in bytes. 64 MiB by default.
    #[educe(Default = 64 << 20)]
    pub size: u64,
    /// The processor time of the compiler, on all cores together. 2 minutes by default: the first interpreter of Python takes
    /// some 20 s. Without a [process of its own](crate::runtime::compiler_process), or on Windows, this is elapsed time.
    /// A [shared interpreter](field@Self::share_interpreters) counts only for the component that brings it.
    #[educe(Default = Duration::from_mins(2))]
    pub time: Duration,
    /// The memory of the compiler, in bytes. 4 GiB by default.
    #[educe(Default = 4 << 30)]
    pub memory: u64,
    /// The size of the [code cache](super::CodeCache), in bytes. 512 MiB by default. Whenever code is added, that which was not used for the
    /// longest time is deleted until the rest fits. Components that were pulled from registries can take as much again.
    #[educe(Default = 512 << 20)]
    pub cache_size: u64,
    /// Whether components with an equal interpreter, such as that of Python, share its code. True by default. The
    /// [`Component`](wasmtime::component::Component) then imports some of its own modules.
    #[educe(Default = true)]
    pub share_interpreters: bool,
    /// Whether components can have the type `map<K, V>`. False by default, because wasmtime does not yet call it fit for untrusted code.
    pub maps: bool,
    /// Whether components can use the instructions for 128-bit integers. False by default, for the same reason.
    pub wide_arithmetic: bool,
}

impl CompileLimits {
    setters! {
        size: u64,
        time: Duration,
        memory: u64,
        cache_size: u64,
        share_interpreters: bool,
        maps: bool,
        wide_arithmetic: bool,
    }

    pub(crate) fn proposals(&self) -> ExtraProposals {
        ExtraProposals { maps: self.maps, wide_arithmetic: self.wide_arithmetic }
    }
}

/// Continues a sentence about a component. The size of a pipe is not known.
pub(crate) fn too_large(size: Option<u64>, max: u64) -> String {
    let has = size.map_or_else(|| "more bytes".to_owned(), |size| format!("{size} bytes, more"));
    format!("has {has} than the {max} that may be compiled: {}, or make it smaller", raise("max_size", "size"))
}

pub(super) fn too_slow(time: Duration) -> String {
    format!("cannot be compiled within {time:?}: {}, or simplify its largest functions", raise("compile_time", "time"))
}

pub(super) fn too_much_memory(memory: u64) -> String {
    let remedy = raise("compile_memory", "memory");
    format!("cannot be compiled with {} MiB of memory: {remedy}, or simplify its largest functions", memory >> 20)
}

/// The remedy for a limit, by its names in the configuration and in Rust.
fn raise(setting: &str, field: &str) -> String {
    format!("raise `{setting}` under [code] or `CompileLimits::{field}`")
}
