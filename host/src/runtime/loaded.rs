//! What programs, plugins and HTTP handlers have in common: a tenant, stores with its limits, and calls that end at their deadline.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tracing::{Instrument as _, Span};
use wasmtime::Store;
use wasmtime_wasi::I32Exit;

use super::call::Call;
use super::code::{Code, GuestCode};
use super::compute_threads::{RecentMoves, Run, at_home};
use super::deadline::{until, wait_on_task};
use super::error::{GuestError, PlatformError};
use super::limits::GuestMeter;
use super::pool::Wear;
use super::run::GuestRun;
use super::slots::Slot;
use super::state::{GuestState, Host, Outputs};
use super::std_stream::StdStream;
use super::tenant::calls::{Charged, Turn};
use super::withdrawal::{SystemAccess, unless_withdrawn};
use super::{Tenant, metrics};
use crate::account::{Account, MemoryShare};
use crate::clock::after;
use crate::engine::Places;
use crate::engine::budget::{Amount, BUDGET, Purpose, Share};
use crate::error::TenantClosed;
use crate::guest::BellwetherView as _;
use crate::spans::{self, step_span};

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
    /// Dropped after the store.
    admission: Admission,
}

/// The room that one instance has in the process.
pub(super) struct Admission {
    places: Option<Places>,
    share: Share,
    _slot: Slot,
}

/// What guest code needs while it runs: see [`Prepared::begin_call`].
pub(super) struct CallScope<'a> {
    loaded: &'a Loaded,
    system_access: Option<Arc<SystemAccess>>,
}

impl CallScope<'_> {
    /// Awaits guest code, unless the instance loses a right that it has used.
    pub(super) async fn run<R>(self, guest_code: impl Future<Output = R>) -> Result<R, GuestError> {
        let _ticking = self.loaded.code().ticker.keep_ticking();
        let end = unless_withdrawn(self.system_access, guest_code).await;
        end.map_err(|why| GuestError::Withdrawn { guest: self.loaded.name.to_string(), why })
    }
}

impl Prepared {
    /// Begins a start or a call. Call it within the work of [`Loaded::run`], and run the guest's code in the result.
    pub(super) fn begin_call<'a>(&mut self, loaded: &'a Loaded) -> CallScope<'a> {
        let host = self.store.data_mut();
        GuestState::begin_call(host);
        if let Some(call) = Call::current() {
            self.outputs.iter().flatten().for_each(|output| output.begin_call(call.caller.call()));
            host.bellwether().ctx.set_caller(call.caller.clone());
            GuestState::meter(host).report_to(&call.meters);
        }
        CallScope { loaded, system_access: GuestState::of(host).system_access.clone() }
    }

    /// Readies a started instance for its next call. Call it on the caller's tokio runtime.
    pub(super) fn renew_limits(&mut self) {
        self.resume();
        GuestState::renew_limits(&mut self.store);
    }

    /// Whether other calls may wait for it.
    pub(super) fn holds_locks(&mut self) -> bool {
        self.store.data_mut().bellwether().holds_locks()
    }

    /// Lets it wait for another call.
    pub(super) fn suspend(&mut self) -> Result<(), &'static str> {
        GuestState::end_call(&mut self.store, &self.outputs)?;
        self.wear.check(GuestState::meter(self.store.data_mut()).room())?;
        if self.admission.share.is_wanted() { Err("a call waits for its room in the process") } else { Ok(()) }
    }

    /// Readies an instance that has waited. Call it on the caller's tokio runtime.
    pub(super) fn resume(&mut self) {
        at_home(|| GuestState::resume(&mut self.store));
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

    pub(super) fn account(&self) -> &Arc<Account> {
        &self.tenant.state.account
    }

    pub(super) fn code(&self) -> &Code {
        &self.tenant.runtime.code
    }

    /// Makes a store with the policy's limits, in which one instance can be started. Call it on the caller's tokio runtime: the
    /// guest's locks and caches work there, even if the guest moves to other threads. `places` are for code of the pool.
    pub(super) async fn prepare(
        &self,
        turn: &mut Turn,
        run: GuestRun,
        code: &Arc<GuestCode>,
        places: Option<Places>,
    ) -> Result<Prepared, GuestError> {
        let purpose = Purpose::Call { tenant: self.account().number, depth: turn.call.depth() as u64 - 1 };
        let need = need(turn, places.is_none().then_some(code));
        let free = self.tenant.runtime.slots.try_take().and_then(|slot| Some((slot, BUDGET.try_draw(purpose, need).ok()?)));
        let admission = match free {
            Some((slot, share)) => Admission { places, share, _slot: slot },
            // Boxed, so that calls that need not wait stay small.
            None => Box::pin(self.wait_for_room(turn, purpose, need, places)).await?,
        };
        self.prepare_in(admission, run, code)
    }

    /// The deadline frees the turn and the room, also if nobody polls the call.
    async fn wait_for_room(
        &self,
        turn: &mut Turn,
        purpose: Purpose,
        need: Amount,
        places: Option<Places>,
    ) -> Result<Admission, GuestError> {
        let occupied = (turn.occupied.take(), turn.http_place.take());
        let (this, end) = (self.clone(), after(Instant::now(), self.account().quotas().wait));
        let end = turn.deadline.map_or(end, |deadline| deadline.at.min(end));
        let wait = async move {
            let slot = this.tenant.runtime.slots.take().await.ok_or_else(|| GuestError::Start {
                guest: this.name.to_string(),
                why: "all reserved instances are in use: raise `reserve_instances`, or limit the `calls` and `memory` of tenants"
                    .to_owned(),
            })?;
            let share = this.account().while_open(BUDGET.wait(purpose, need, end)).await.map_err(|why| this.closed(why))?;
            let share = share.map_err(|why| GuestError::NoRoom { guest: this.name.to_string(), why })?;
            Ok::<_, GuestError>((Admission { places, share, _slot: slot }, occupied))
        };
        let (admission, occupied) = match turn.deadline {
            Some(deadline) => wait_on_task(wait, move || deadline.at).await.ok_or_else(|| deadline.error(&self.name))??,
            None => wait.await?,
        };
        (turn.occupied, turn.http_place) = occupied;
        Ok(admission)
    }

    /// Room for a start in advance, if there is plenty.
    pub(super) fn admit_warm(&self, turn: &Turn, code: &GuestCode) -> Option<Admission> {
        let slot = self.tenant.runtime.slots.try_take()?;
        let share = BUDGET.try_draw(Purpose::Warm { tenant: self.account().number }, need(turn, Some(code))).ok()?;
        Some(Admission { places: None, share, _slot: slot })
    }

    pub(super) fn prepare_in(
        &self,
        admission: Admission,
        mut run: GuestRun,
        code: &Arc<GuestCode>,
    ) -> Result<Prepared, GuestError> {
        let policy = self.tenant.current_policy().of_run(&mut run);
        let (tenant, guest) = (self.account().id(), &self.name);
        let outputs = [run.stdout.open(StdStream::Stdout, tenant, guest), run.stderr.open(StdStream::Stderr, tenant, guest)];
        let mut store = at_home(|| GuestState::new_store(&self.tenant, guest, run, &outputs, policy, code))?;
        GuestMeter::admit(&mut store, GuestState::meter, code.component.footprint).map_err(|refusal| {
            let why = wasmtime::Error::msg("it has too many instances, memories or tables: compose it of fewer components");
            GuestError::of_trap(guest, &why, Some(refusal), "")
        })?;
        metrics::count_start(admission.places.is_some());
        Ok(Prepared { store, outputs, wear: Wear::default(), admission })
    }

    /// Runs guest code until it returns, or until its deadline. While it computes, it is kept away from the threads that serve everybody.
    pub(super) fn run<R: Send + 'static>(
        &self,
        turn: Turn,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        self.run_in(self.span(), turn, work)
    }

    /// The same for a caller that has more to record in the [`Loaded::span`].
    pub(super) fn run_in<R: Send + 'static>(
        &self,
        span: Span,
        turn: Turn,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        let step = spans::RunningStep::of(&span);
        metrics::counted(self.drive(span, turn, work)).inspect(move |end| step.end(end))
    }

    /// The same for what metrics do not count as a run, such as a start in advance.
    pub(super) fn run_uncounted<R: Send + 'static>(
        &self,
        turn: Turn,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        let span = self.span();
        self.drive(span.clone(), turn, work).inspect(move |end| spans::record(&span, end))
    }

    fn drive<R: Send + 'static>(
        &self,
        span: Span,
        turn: Turn,
        work: BoxFuture<'static, Result<R, GuestError>>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        let (deadline, is_measured) = (turn.deadline, !turn.call.meters.is_empty());
        let work = Charged::new(&self.tenant, &self.name, turn, work).instrument(span);
        let running = Run::new(Box::pin(work), Arc::clone(&self.moves), self.tenant.runtime.ending_guests.clone());
        until(&self.name, deadline, is_measured, running)
    }

    pub(super) fn span(&self) -> Span {
        let (kind, guest) = (self.kind, &*self.name);
        // A filter that lets a warning pass also has to keep the span that names its tenant.
        self.account()
            .label()
            .map_or_else(|| step_span!(DEBUG, "guest", kind, guest), |tenant| step_span!(WARN, "guest", tenant, kind, guest))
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
        let mut error = if started || refusal.is_some() || why.is::<I32Exit>() || why.is::<PlatformError>() {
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

/// What an instance takes of the budget. The memories and stacks of the pool are counted already.
fn need(turn: &Turn, on_demand: Option<&GuestCode>) -> Amount {
    on_demand.map(|code| code.component.instance_need()).unwrap_or_default() + Amount::DESCRIPTOR * turn.directories
}
