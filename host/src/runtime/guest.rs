//! Guests: compiled once, then run any number of times, also at the same time.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use wasmtime::Store;
use wasmtime::component::Linker;
use wasmtime_wasi::I32Exit;

use super::call::ranking::Origin;
use super::cpu::route::Route;
use super::error::GuestError;
use super::instance::Sandbox;
use super::instance::state::{GuestState, Host};
use super::load::builds::{Builds, Exports};
use super::load::check::Command;
use super::load::unknown_imports::UnknownImports;
use super::load::{accepted, check};
use super::loaded::Loaded;
use super::run::{ExitStatus, GuestRun};
use super::{ComponentDigest, ComponentInfo, ComponentSource, Plugins, Tenant};
use crate::engine::CompiledComponent;
use crate::error::Error;
use crate::spans;

/// A compiled guest. Clones share the code.
#[derive(Clone, derive_more::Debug)]
#[debug("Guest({:?})", self.name())]
pub struct Guest {
    loaded: Loaded,
    builds: Arc<Builds<Command>>,
}

impl Tenant {
    /// Loads a program, and checks that it can run here. `wasm` is a path or bytes.
    ///
    /// It is compiled on another thread, unless the code cache has it. Equal components share their compiled code, and each load can be
    /// replaced by itself.
    ///
    /// The load starts the component once within the tenant's limits, and calls none of its exports.
    ///
    /// # Errors
    /// [`Invalid::Component`](crate::error::Invalid::Component) if the bytes are not a component, or it cannot be run, or it imports what
    /// the host does not provide, or it does not start. The text names the problem and the remedy. [`Error::Limit`] if the tenant's
    /// quotas have no room for that start, and [`Error::Denied`] if the tenant was removed.
    pub async fn load(&self, wasm: impl Into<ComponentSource>) -> Result<Guest, Error> {
        Builds::load(self, None, wasm.into()).await.map(Guest::new)
    }

    /// [`Tenant::load`] for a program that can import the functions of [`Runtime::platform_functions`](super::Runtime::platform_functions).
    ///
    /// # Errors
    /// As [`Tenant::load`].
    pub async fn load_with(&self, plugins: &Plugins, wasm: impl Into<ComponentSource>) -> Result<Guest, Error> {
        Builds::load(self, Some(plugins.linker_for(self)?), wasm.into()).await.map(Guest::new)
    }
}

impl Exports for Command {
    const KIND: &'static str = "program";

    fn examine(wasm: &[u8], unknown: UnknownImports) -> Result<(), String> {
        accepted::of_program(&ComponentInfo::parse(wasm)?, unknown).map_or(Ok(()), Err)
    }

    fn link(component: &CompiledComponent, linker: &Linker<Host>, unknown: UnknownImports) -> Result<Self, String> {
        check::command(component, linker, unknown)
    }

    fn try_start<'a>(&'a self, store: &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<()>> {
        let started = match self {
            Self::P3(command) => command.instantiate_async(store).map_ok(drop).boxed(),
            Self::P2(command) => command.instantiate_async(store).map_ok(drop).boxed(),
        };
        // A program may exit at any time.
        started.map(|end| end.or_else(|why| if why.is::<I32Exit>() { Ok(()) } else { Err(why) })).boxed()
    }
}

impl Guest {
    fn new((loaded, builds): (Loaded, Arc<Builds<Command>>)) -> Self {
        Self { loaded, builds }
    }

    /// The digest of the build that new runs get.
    #[must_use]
    pub fn digest(&self) -> ComponentDigest {
        self.builds.digest()
    }

    /// Puts another build in the place of this guest, for all its clones. Runs that have begun end with the old one. The name and the
    /// policy stay. If the future is dropped, the former build stays.
    ///
    /// # Errors
    /// As [`Tenant::load`]. The guest is then unchanged.
    #[doc(alias = "hot reload")]
    pub async fn replace_async(&self, wasm: impl Into<ComponentSource>) -> Result<(), Error> {
        self.builds.replace(&self.loaded, &GuestRun::default(), wasm.into()).await
    }

    /// The name in errors: the path of its file, or the name that was given with its bytes.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.loaded.name
    }

    /// Runs the guest in a new instance until its `run` returns or it exits.
    ///
    /// Dropping the future kills the guest. However a run ends, the locks that the guest still holds are released in the background;
    /// [`super::Runtime::wait_idle`] waits for that.
    ///
    /// # Errors
    /// [`GuestError`] if the guest trapped, exceeded a limit, or could not be started.
    pub async fn run(&self, run: GuestRun) -> Result<ExitStatus, GuestError> {
        let mut call = self.loaded.admit(Origin::Run, Route::default()).await?;
        let (build, mut sandbox) = self.builds.prepare(&self.loaded, &mut call, run, false).await?;
        let (loaded, outputs) = (self.loaded.clone(), sandbox.outputs.clone());
        let running = async move {
            let scope = sandbox.begin_call(&loaded);
            // The store is dropped at the end of this call, so the guest's locks do not wait for readers of its output.
            let end = scope.run(pin!(start(&loaded, &build.exports, sandbox))).await.flatten();
            for output in outputs.iter().flatten() {
                if let Err(why) = output.written().await {
                    end.as_ref().map_err(Clone::clone)?;
                    return Err(GuestError::Output { guest: loaded.name.to_string(), why: why.to_string() });
                }
            }
            end
        };
        let span = self.loaded.span();
        let end = self.loaded.run_in(span.clone(), call, Box::pin(running)).await;
        if end.as_ref().is_ok_and(|status| !status.success()) {
            spans::fail(&span, "exit_status");
        }
        tracing::debug!(tenant = self.loaded.account().label(), guest = self.name(), ?end, "a guest ended");
        end
    }
}

async fn start(loaded: &Loaded, command: &Command, mut sandbox: Sandbox) -> Result<ExitStatus, GuestError> {
    let store = &mut sandbox.store;
    let end = match command {
        Command::P3(command) => match command.instantiate_async(&mut *store).await {
            Ok(command) => {
                let running = store.run_concurrent(async |store| command.wasi_cli_run().call_run(store).await);
                Ok(running.await.flatten())
            }
            Err(why) => Err(why),
        },
        Command::P2(command) => match command.instantiate_async(&mut *store).await {
            Ok(command) => Ok(command.wasi_cli_run().call_run(&mut *store).await),
            Err(why) => Err(why),
        },
    };
    // A guest can go on after a write that failed.
    let state = GuestState::of(store.data());
    if let Some(why) = state.printed.exceeded() {
        return Err(GuestError::Output { guest: loaded.name.to_string(), why });
    }
    let (why, started) = match end {
        Ok(Ok(Ok(()))) => return Ok(ExitStatus::SUCCESS),
        Ok(Ok(Err(()))) => {
            // Not all languages print an error that nobody catches.
            if let Some(why) = state.last_error().filter(|_| !state.printed.has_errors()) {
                tracing::warn!(
                    guest = &*loaded.name,
                    "a guest failed. The last error that it got from a lock or cache is: {why}"
                );
            }
            return Ok(ExitStatus::FAILURE);
        }
        Ok(Err(trap)) => (trap, true),
        Err(why) => (why, false),
    };
    match why.downcast_ref() {
        Some(I32Exit(code)) => Ok(ExitStatus::of(*code)),
        None => Err(loaded.error(store.data(), &why, started)),
    }
}
