//! Guests: compiled once, then run any number of times, also at the same time.

use std::sync::{Arc, PoisonError, RwLock};

use wasmtime_wasi::I32Exit;

use super::Inner;
use super::check::Command;
use super::code::Wasm;
use super::error::GuestError;
use super::loaded::{Loaded, Prepared};
use super::policy::GuestPolicy;
use super::run::{ExitStatus, GuestRun};
use super::state::GuestState;
use crate::error::Error;

/// A compiled guest. Clones share the code.
#[derive(Clone)]
pub struct Guest {
    loaded: Loaded,
    command: Arc<RwLock<Arc<Command>>>,
}

impl Guest {
    pub(super) fn load(runtime: Arc<Inner>, wasm: &Wasm) -> Result<Self, Error> {
        let command = runtime.code.command(wasm)?;
        Ok(Self { loaded: Loaded::new(runtime, wasm)?, command: Arc::new(RwLock::new(Arc::new(command))) })
    }

    /// Puts another build in the place of this guest, for all its clones. Runs that have begun end with the old one. The name and the policy
    /// stay.
    ///
    /// # Errors
    /// As [`Runtime::load`](super::Runtime::load). The guest is then unchanged.
    pub fn replace(&self, wasm: impl Into<Wasm>) -> Result<(), Error> {
        let command = self.loaded.runtime.code.command(&wasm.into())?;
        *self.command.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(command);
        Ok(())
    }

    /// The same guest with a policy of its own, in place of the runtime's. Both share the code.
    ///
    /// # Errors
    /// [`Error::Invalid`] or [`Error::Limit`] for a prefix that cannot be used.
    pub fn with_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        Ok(Self { loaded: self.loaded.with_policy(policy)?, command: Arc::clone(&self.command) })
    }

    /// The guest's policy.
    pub fn policy(&self) -> &GuestPolicy {
        self.loaded.policy()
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
        let Prepared { store, outputs, limits } = self.loaded.prepare(run)?;
        let command = Arc::clone(&self.command.read().unwrap_or_else(PoisonError::into_inner));
        let (loaded, memory) = (self.loaded.clone(), limits.memory);
        let running = async move {
            let _ticking = loaded.runtime.code.ticker.keep_ticking();
            // The store is dropped at the end of this call, so the guest's locks do not wait for readers of its output.
            let end = start(&loaded, &command, store, memory).await;
            for output in outputs.iter().flatten() {
                if let Err(why) = output.written().await {
                    end.as_ref().map_err(Clone::clone)?;
                    return Err(GuestError::Output { guest: loaded.name.to_string(), why: why.to_string() });
                }
            }
            end
        };
        let end = self.loaded.run(limits.deadline, Box::pin(running)).await;
        tracing::debug!(guest = self.name(), ?end, "a guest ended");
        end
    }
}

async fn start(
    loaded: &Loaded,
    command: &Command,
    mut store: wasmtime::Store<super::Host>,
    memory: u64,
) -> Result<ExitStatus, GuestError> {
    let end = match command {
        Command::P3(command) => match command.instantiate_async(&mut store).await {
            Ok(command) => {
                let running = store.run_concurrent(async |store| command.wasi_cli_run().call_run(store).await);
                Ok(running.await.flatten())
            }
            Err(why) => Err(why),
        },
        Command::P2(command) => match command.instantiate_async(&mut store).await {
            Ok(command) => Ok(command.wasi_cli_run().call_run(&mut store).await),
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
        None => Err(loaded.error(store.data(), memory, &why, started)),
    }
}

impl std::fmt::Debug for Guest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Guest").field("name", &self.name()).finish_non_exhaustive()
    }
}
