//! Runs guests: a store, its locks and caches, their stages, and an engine for WebAssembly components.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use bellwether::guest::Grant;
//! use bellwether::runtime::{Capture, GuestRun, Output, Runtime};
//!
//! let runtime = Runtime::builder()
//!     .store("redis://localhost:6379")
//!     .prefix("tenant-a:")
//!     .stage("msgpack", "stages/msgpack.wasm")
//!     .grant(Grant::all())
//!     .build()
//!     .await?;
//! let guest = runtime.load("guest.wasm")?;
//! let stdout = Capture::default();
//! let status = guest.run(GuestRun::default().args(["--verbose"]).stdout(Output::Capture(stdout.clone()))).await?;
//! println!("{} ended with {status}: {}", guest.name(), stdout.text());
//! runtime.wait_idle().await;
//! # Ok(())
//! # }
//! ```

use std::sync::Arc;

use tokio_util::task::TaskTracker;

use crate::cache::Caches;
use crate::error::Error;
use crate::guest::Grant;
use crate::lock::Locks;
use crate::names::Prefix;
use crate::store::Store;

mod accepted;
mod builder;
mod check;
mod code;
mod compile;
mod compute_threads;
mod error;
mod footprint;
mod guest;
#[cfg(feature = "http")]
mod http;
mod limiter;
mod limits;
mod loaded;
pub mod metrics;
mod network;
mod output;
mod output_quota;
mod plugin;
mod policy;
mod reuse;
mod run;
mod slots;
mod stages;
mod state;
mod std_stream;
mod tenant;
mod unknown_imports;
mod warm;
mod wasi_config;
mod wasi_logging;

pub use crate::account::{Budget, TenantQuotas, Usage};
pub use crate::component_info::{ComponentInfo, ComponentKind, Language, Need};
pub use crate::stage::component::{CodeCache, CompileLimits, StageLimits, StageSettings};
pub use builder::RuntimeBuilder;
pub use code::{Wasm, compiler_process};
pub use compile::{Compiled, Compiler};
pub use error::GuestError;
pub use guest::Guest;
#[cfg(feature = "http")]
pub use http::{HttpGuest, HttpLimits, ResponseBody};
pub use limiter::GuestLimiter;
pub use limits::{GuestLimits, GuestMeter};
pub use network::AllowedHost;
pub use output::{Capture, Output, OutputLine};
pub use plugin::{Plugin, PluginInstance, PluginWorld, Plugins};
pub use policy::GuestPolicy;
pub use run::{ExitStatus, GuestRun, Input};
pub use stages::StageOptions;
pub use state::Host;
pub use tenant::{Shutdown, Tenant};

/// A store, the locks and caches on it, and an engine for guests. Clones share all of it.
#[derive(Clone)]
pub struct Runtime {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    store: Arc<dyn Store>,
    locks: Locks,
    caches: Caches,
    stages: stages::LoadedStages,
    prefix: Prefix,
    code: code::Code,
    #[cfg(feature = "http")]
    http: Arc<http::HttpClient>,
    defaults: GuestPolicy,
    tenants: tenant::Registry,
    /// Guests whose run was dropped while they were computing.
    ending_guests: TaskTracker,
}

impl Runtime {
    /// A runtime to be. As it is, it has the memory store, no prefix, the built-in stages, and guests that may do nothing.
    pub fn builder() -> RuntimeBuilder {
        RuntimeBuilder::default()
    }

    /// Compiles a guest, or takes its code from the code cache, and checks that it can run here. `wasm` is a path or bytes.
    ///
    /// Compiling a large component blocks this thread for seconds. [`Tenant::load`] does not.
    ///
    /// # Errors
    /// [`crate::error::Invalid::Component`] if the bytes are not a component, or it cannot be run, or it imports what the host does not
    /// provide. The text names the problem and the remedy.
    pub fn load(&self, wasm: impl Into<Wasm>) -> Result<Guest, Error> {
        let wasm = wasm.into();
        Guest::load(loaded::Loaded::own_tenant(&self.inner, &wasm)?, &wasm)
    }

    /// The locks under the runtime's prefix, for use without a guest.
    #[must_use]
    pub fn locks(&self) -> Locks {
        self.inner.locks.clone()
    }

    /// The caches under the runtime's prefix, with its stages and its policy, for use without a guest.
    #[must_use]
    pub fn caches(&self) -> Caches {
        self.inner.caches.clone()
    }

    /// The policy of guests that have none of their own.
    pub fn guest_policy(&self) -> &GuestPolicy {
        &self.inner.defaults
    }

    /// What guests may do, unless a run or the guest's policy has its own grant.
    #[must_use]
    pub fn grant(&self) -> &Grant {
        &self.inner.defaults.grant
    }

    /// How much guests may use, unless a run or the guest's policy has its own limits.
    #[must_use]
    pub fn guest_limits(&self) -> &GuestLimits {
        &self.inner.defaults.limits
    }

    /// The store.
    #[must_use]
    pub fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.inner.store)
    }

    /// Waits until all locks and vacancies that were dropped so far are released in the store, whether a guest or the host dropped them.
    /// Call it after the last guest has ended and before the process exits. It stops nothing: see [`Runtime::shutdown_within`].
    ///
    /// It also waits until what guests have printed to the streams of this process is written, unless that makes no progress for 2 s.
    pub async fn wait_idle(&self) {
        self.inner.ending_guests.wait().await;
        tokio::join!(self.inner.locks.wait_idle(), self.inner.caches.wait_idle(), std_stream::BACKLOG.drain());
    }
}

impl std::fmt::Debug for Runtime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Runtime").field("store", &self.inner.store.address()).finish_non_exhaustive()
    }
}
