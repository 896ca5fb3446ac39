//! Runs guests: a store, its locks and caches, their stages, and an engine for WebAssembly components.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use bellwether::guest::Grant;
//! use bellwether::runtime::{Capture, GuestPolicy, GuestRun, Output, Runtime};
//!
//! let runtime = Runtime::builder().store("redis://localhost:6379").build().await?;
//! let tenant = runtime.tenant("shop", GuestPolicy::default().grant(Grant::all()))?;
//! let guest = tenant.load("guest.wasm").await?;
//! let stdout = Capture::default();
//! let status = guest.run(GuestRun::default().args(["--verbose"]).stdout(Output::Capture(stdout.clone()))).await?;
//! println!("{} ended with {status}: {}", guest.name(), stdout.text());
//! runtime.wait_idle().await;
//! # Ok(())
//! # }
//! ```

use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use tokio_util::task::TaskTracker;

use crate::cache::Caches;
use crate::guest::observer::Observers;
use crate::lock::Locks;
use crate::names::Prefix;
use crate::store::Store;

mod allowed_host;
mod builder;
mod cache_owners;
mod call;
mod cpu;
mod dynamic;
mod error;
mod guest;
#[cfg(feature = "http")]
mod http;
mod instance;
mod key_report;
mod limiter;
mod load;
mod loaded;
pub mod metrics;
mod plugin;
mod policy;
mod public_address;
mod run;
mod stages;
mod tenant;
mod wasi;

pub use crate::account::{Budget, TenantQuotas, Usage};
pub use crate::component_info::{ComponentDigest, ComponentInfo, ComponentKind, Language, Need};
pub use crate::engine::compiler_process;
#[doc(hidden)]
pub use crate::engine::{ReadingTrial, compiler_process_with};
pub use crate::guest::{CallLimits, Caller};
pub use crate::stage::component::{CodeCache, CompileLimits, StageLimits, StageSettings};
pub use crate::system::priority::{GuestPriority, set_guest_priority};
pub use allowed_host::AllowedHost;
pub(crate) use builder::INTERPRETER_POOL;
pub use builder::{RuntimeBuilder, StoreChoice};
#[doc(hidden)]
pub use call::call_macro;
pub use call::meter::{CallMeter, CallUsage};
pub use dynamic::{AnyWorld, AnyWorldPre, DynamicCallError, PluginFunction, ValueLimit};
#[cfg(feature = "http")]
#[doc(hidden)]
pub use dynamic::{JsonPlatform, PlatformFailure};
#[doc(hidden)]
pub use dynamic::{Labels, ValueType};
pub use error::{GuestError, PlatformError};
pub use guest::Guest;
#[cfg(feature = "http")]
#[doc(hidden)]
pub use http::{HeadLimits, PluginErr, problem_response};
#[cfg(feature = "http")]
pub use http::{HttpGuest, OutgoingBody, OutgoingError, OutgoingHttp, ResponseBody};
pub use instance::limits::GuestMeter;
pub use instance::state::Host;
pub use limiter::GuestLimiter;
pub use load::compile::{Compiled, Compiler};
pub use load::platform_imports::Plugins;
pub use load::source::{ComponentSource, FetchedComponent, Wasm};
pub use plugin::{Plugin, PluginInstance, PluginWorld};
pub use policy::GuestPolicy;
pub use run::{ExitStatus, GuestRun, Input};
pub use stages::{PreparedStages, StageOptions};
pub use tenant::{Shutdown, Tenant};
pub use wasi::output::{Capture, Output, OutputLine};

/// A store, the locks and caches on it, and an engine for guests. Clones share all of it.
#[derive(Clone, derive_more::Debug)]
#[debug("Runtime({:?})", self.inner.store.address())]
pub struct Runtime {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    store: Arc<dyn Store>,
    lock_store: Arc<dyn Store>,
    locks: Locks,
    /// Replaced when stages are added.
    caches: RwLock<Caches>,
    stages: stages::LoadedStages,
    prefix: Prefix,
    code: load::code::Code,
    slots: call::capacity::Slots,
    loader: load::loader::Loader,
    #[cfg(feature = "http")]
    http: Arc<http::HttpClient>,
    allows_sockets: bool,
    tenants: tenant::Registry,
    /// Guests whose run was dropped while they were computing.
    ending_guests: TaskTracker,
    observers: OnceLock<Arc<dyn Observers>>,
}

impl Inner {
    fn caches(&self) -> RwLockReadGuard<'_, Caches> {
        self.caches.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Runtime {
    /// The settings of a new runtime. By default it has the memory store, no prefix and the built-in stages.
    pub fn builder() -> RuntimeBuilder {
        RuntimeBuilder::default()
    }

    /// The locks under the runtime's prefix, for use without a guest.
    #[must_use]
    pub fn locks(&self) -> Locks {
        self.inner.locks.clone()
    }

    /// The caches under the runtime's prefix, with its stages and its settings, for use without a guest.
    #[must_use]
    pub fn caches(&self) -> Caches {
        self.inner.caches().clone()
    }

    /// The store.
    #[must_use]
    pub fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.inner.store)
    }

    /// The store of its locks. It is [`Runtime::store`], unless locks [have their own](RuntimeBuilder::lock_store).
    #[must_use]
    pub fn lock_store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.inner.lock_store)
    }

    /// Waits until all locks and vacancies that were dropped so far are released in the store, whether a guest or the host dropped them.
    /// It also waits for the other background work of [`Locks::wait_idle`] and [`Caches::wait_idle`].
    /// Call it after the last guest has ended and before the process exits. It stops nothing: see [`Runtime::shutdown_within`].
    ///
    /// It also waits until what guests have printed to the streams of this process is written, unless that makes no progress for 2 s.
    pub async fn wait_idle(&self) {
        self.inner.ending_guests.wait().await;
        let caches = self.caches();
        tokio::join!(self.inner.locks.wait_idle(), caches.wait_idle(), wasi::std_stream::BACKLOG.drain());
    }

    /// Observes the instances that start from now on. Only the first call counts. This is public for the command line only.
    #[doc(hidden)]
    pub fn observe(&self, observers: Arc<dyn Observers>) {
        self.inner.observers.get_or_init(|| observers);
    }
}
