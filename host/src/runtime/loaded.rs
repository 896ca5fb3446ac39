//! What programs and plugins have in common: a policy, stores with its limits, and calls that end at their deadline.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use wasmtime::Store;
use wasmtime_wasi::I32Exit;

use super::code::Wasm;
use super::compute_threads::{RecentMoves, Run};
use super::error::GuestError;
use super::metrics;
use super::policy::{AppliedPolicy, GuestPolicy};
use super::run::GuestRun;
use super::state::{GuestState, Host, Outputs};
use super::std_stream::StdStream;
use super::{GuestLimits, GuestMeter, Inner};
use crate::error::Error;

/// The name and the policy of a compiled component. Clones share them.
#[derive(Clone)]
pub(super) struct Loaded {
    pub(super) runtime: Arc<Inner>,
    pub(super) name: Arc<str>,
    moves: Arc<RecentMoves>,
    policy: Arc<AppliedPolicy>,
}

/// A store for one instance.
pub(super) struct Prepared {
    pub(super) store: Store<Host>,
    pub(super) outputs: Outputs,
    pub(super) limits: GuestLimits,
}

impl Loaded {
    pub(super) fn new(runtime: Arc<Inner>, wasm: &Wasm) -> Result<Self, Error> {
        let name: Arc<str> = wasm.name().into();
        let policy = Arc::new(AppliedPolicy::new(&runtime, &name, runtime.defaults.clone())?);
        Ok(Self { name, moves: Arc::default(), policy, runtime })
    }

    pub(super) fn with_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        Ok(Self { policy: Arc::new(AppliedPolicy::new(&self.runtime, &self.name, policy)?), ..self.clone() })
    }

    pub(super) fn policy(&self) -> &GuestPolicy {
        &self.policy.policy
    }

    /// Makes a store with the policy's limits, in which one instance can be started.
    pub(super) fn prepare(&self, mut run: GuestRun) -> Result<Prepared, GuestError> {
        let AppliedPolicy { policy, locks, caches } = &*self.policy;
        let policy = policy.of_run(&mut run);
        let limits = policy.limits.clone();
        let caches = caches.with_guest_memory(limits.memory);
        let outputs = [run.stdout.open(StdStream::Stdout), run.stderr.open(StdStream::Stderr)];
        let host = GuestState::new_host(
            locks.clone(),
            caches,
            &self.name,
            run,
            &outputs,
            policy,
            #[cfg(feature = "http")]
            Arc::clone(&self.runtime.http),
        )?;
        let mut store = Store::new(self.runtime.code.engine(), host);
        GuestMeter::attach(&mut store, GuestState::meter);
        Ok(Prepared { store, outputs, limits })
    }

    /// Runs guest code until it returns, or until its deadline. While it computes, it is kept away from the threads that serve everybody.
    pub(super) async fn run<R: Send + 'static>(
        &self,
        deadline: Option<Duration>,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> Result<R, GuestError> {
        metrics::counted(self.run_uncounted(deadline, work)).await
    }

    /// The same for what metrics do not count as a run, such as a start in advance.
    pub(super) async fn run_uncounted<R: Send + 'static>(
        &self,
        deadline: Option<Duration>,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> Result<R, GuestError> {
        let running = Run::new(work, Arc::clone(&self.moves), self.runtime.ending_guests.clone());
        until(&self.name, deadline, running).await
    }

    /// Why guest code ended that did not return. `started`: whether it had begun to run.
    pub(super) fn error(&self, host: &Host, memory: u64, why: &wasmtime::Error, started: bool) -> GuestError {
        let state = GuestState::of(host);
        if let Some(why) = state.printed.exceeded() {
            GuestError::Output { guest: self.name.to_string(), why }
        } else if state.meter.was_refused_memory() {
            GuestError::memory(&self.name, memory, why)
        } else if started || why.downcast_ref::<I32Exit>().is_some() {
            GuestError::trapped(&self.name, why)
        } else {
            GuestError::Start { guest: self.name.to_string(), why: format!("{why:#}") }
        }
    }
}

/// Waits until guest code ends, or until its deadline.
pub(super) async fn until<R: Send + 'static>(
    guest: &str,
    deadline: Option<Duration>,
    running: Run<Result<R, GuestError>>,
) -> Result<R, GuestError> {
    match deadline {
        None => running.await,
        // The timeout is around the whole run: wasmtime may not poll futures inside `run_concurrent` while the guest computes.
        Some(deadline) => match tokio::time::timeout(deadline, running).await {
            Ok(end) => end,
            Err(_) => Err(GuestError::Deadline { guest: guest.to_owned(), deadline }),
        },
    }
}
