//! What programs, plugins and HTTP handlers have in common: a tenant, stores with its limits, and calls that end at their deadline.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tracing::{Instrument as _, Span};
use wasmtime::Store;
use wasmtime_wasi::I32Exit;

use super::code::{Code, GuestCode};
use super::compute_threads::{RecentMoves, Run};
use super::error::GuestError;
use super::limits::GuestMeter;
use super::policy::GuestPolicy;
use super::reuse::Wear;
use super::run::GuestRun;
use super::slots::Slot;
use super::state::{GuestState, Host, Outputs};
use super::std_stream::StdStream;
use super::tenant::calls::{Charged, Turn};
use super::{Tenant, metrics};
use crate::account::{Account, MemoryShare};
use crate::error::TenantClosed;

/// The name and the tenant of a compiled component. Clones share them.
#[derive(Clone)]
pub(super) struct Loaded {
    pub(super) tenant: Tenant,
    pub(super) name: Arc<str>,
    /// `program`, `plugin` or `http`, for spans.
    kind: &'static str,
    moves: Arc<RecentMoves>,
}

/// A store for one instance.
pub(super) struct Prepared {
    pub(super) store: Store<Host>,
    pub(super) outputs: Outputs,
    pub(super) wear: Wear,
    slot: Slot,
    extra_places: u64,
    /// Those places, while it waits for a call.
    extra_slots: Option<Slot>,
}

impl Prepared {
    /// Lets it wait for another call. One with several memories fills more than its own place. It takes the others too for as long
    /// as it waits, so that a call which needs them makes it give way.
    pub(super) fn suspend(&mut self) -> Result<(), &'static str> {
        GuestState::end_call(&mut self.store, &self.outputs)?;
        self.wear.check(GuestState::meter(self.store.data_mut()).room())?;
        self.extra_slots = Some(self.slot.try_take_more(self.extra_places).ok_or("too few reserved places are free")?);
        Ok(())
    }

    /// Readies an instance that has waited. Call it on the caller's tokio runtime.
    pub(super) fn resume(&mut self) {
        self.extra_slots = None;
        GuestState::resume(&mut self.store);
    }

    /// Call it between the start of the instance and its first call, if it may be used again.
    pub(super) fn started(&mut self) {
        self.wear.started(GuestState::meter(self.store.data_mut()).room());
    }

    pub(super) fn memory_share(&mut self) -> Option<&mut MemoryShare> {
        GuestState::meter(self.store.data_mut()).share()
    }
}

impl Loaded {
    pub(super) fn new(tenant: Tenant, kind: &'static str, name: &str) -> Self {
        Self { name: name.into(), kind, moves: Arc::default(), tenant }
    }

    /// The same component in another tenant, or under another policy of the same one.
    pub(super) fn in_tenant(&self, tenant: Tenant) -> Self {
        let moves = if Arc::ptr_eq(&tenant.state, &self.tenant.state) { Arc::clone(&self.moves) } else { Arc::default() };
        Self { moves, ..Self::new(tenant, self.kind, &self.name) }
    }

    pub(super) fn policy(&self) -> &GuestPolicy {
        self.tenant.policy()
    }

    pub(super) fn account(&self) -> &Arc<Account> {
        &self.tenant.state.account
    }

    pub(super) fn code(&self) -> &Code {
        &self.tenant.runtime.code
    }

    pub(super) fn deadline(&self, run: &GuestRun) -> Option<Duration> {
        run.former_deadline_or(self.policy().get_call_limits().deadline)
    }

    /// Waits until a call may begin.
    pub(super) async fn admit(&self) -> Result<Turn, GuestError> {
        self.tenant.admit(&self.name).await
    }

    /// Makes a store with the policy's limits, in which one instance can be started. Call it on the caller's tokio runtime: the
    /// guest's locks and caches work there, even if the guest moves to other threads.
    pub(super) async fn prepare(&self, run: GuestRun, code: &Arc<GuestCode>) -> Result<Prepared, GuestError> {
        let slot = self.code().slots.take().await.ok_or_else(|| GuestError::Start {
            guest: self.name.to_string(),
            why: "all reserved instances are in use: raise `reserve_instances`, or limit the `calls` and `memory` of tenants"
                .to_owned(),
        })?;
        self.prepare_in(slot, run, code)
    }

    pub(super) fn prepare_in(&self, slot: Slot, mut run: GuestRun, code: &Arc<GuestCode>) -> Result<Prepared, GuestError> {
        let policy = self.policy().of_run(&mut run);
        let (tenant, guest) = (self.account().id(), &self.name);
        let outputs = [run.stdout.open(StdStream::Stdout, tenant, guest), run.stderr.open(StdStream::Stderr, tenant, guest)];
        let wear = Wear::new(self.tenant.state.stages.changes());
        let mut store = GuestState::new_store(&self.tenant, guest, run, &outputs, policy, code)?;
        GuestMeter::admit(&mut store, GuestState::meter, code.footprint).map_err(|refusal| {
            let why = wasmtime::Error::msg("it has too many instances, memories or tables: compose it of fewer components");
            GuestError::of_trap(guest, &why, Some(refusal), "")
        })?;
        Ok(Prepared { store, outputs, wear, slot, extra_places: code.footprint.extra_places, extra_slots: None })
    }

    /// Runs guest code until it returns, or until its deadline. While it computes, it is kept away from the threads that serve everybody.
    pub(super) fn run<R: Send + 'static>(
        &self,
        turn: Turn,
        deadline: Option<Duration>,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        metrics::counted(self.run_uncounted(turn, deadline, work))
    }

    /// The same for what metrics do not count as a run, such as a start in advance.
    pub(super) fn run_uncounted<R: Send + 'static>(
        &self,
        turn: Turn,
        deadline: Option<Duration>,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        let work = Box::pin(Charged::new(&self.tenant, &self.name, turn, work).instrument(self.span()));
        let running = Run::new(work, Arc::clone(&self.moves), self.tenant.runtime.ending_guests.clone());
        until(&self.name, deadline, running)
    }

    fn span(&self) -> Span {
        let (kind, guest) = (self.kind, &*self.name);
        // A filter that lets a warning pass also has to keep the span that names its tenant.
        self.account().label().map_or_else(
            || tracing::debug_span!("guest", kind, guest),
            |tenant| tracing::warn_span!("guest", tenant, kind, guest),
        )
    }

    pub(super) fn closed(&self, why: TenantClosed) -> GuestError {
        GuestError::closed(&self.name, why)
    }

    /// Why guest code ended that did not return. `started`: whether it had begun to run.
    pub(super) fn error(&self, host: &Host, why: &wasmtime::Error, started: bool) -> GuestError {
        let state = GuestState::of(host);
        if let Some(why) = state.printed.exceeded() {
            return GuestError::Output { guest: self.name.to_string(), why };
        }
        let explained = state.meter.explain(why);
        let (why, refusal) = (explained.as_ref().unwrap_or(why), state.meter.refusal());
        let mut error = if started || refusal.is_some() || why.downcast_ref::<I32Exit>().is_some() {
            GuestError::of_trap(&self.name, why, refusal, &state.printed.last_errors())
        } else {
            GuestError::Start { guest: self.name.to_string(), why: format!("{why:#}") }
        };
        if let GuestError::Trapped { backtrace: text, .. }
        | GuestError::Memory { backtrace: text, .. }
        | GuestError::Start { why: text, .. } = &mut error
        {
            state.code.component.correct_offsets(text, why);
        }
        error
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
