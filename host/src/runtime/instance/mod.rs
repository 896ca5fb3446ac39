//! One instance of a guest: its store, its limits, and the capacity that it takes. With reuse, it outlives its call.

use std::pin::{Pin, pin};
use std::sync::Arc;

use futures_util::future::Either;
use wasmtime::Store;
use wasmtime_wasi::I32Exit;

use self::limits::GuestMeter;
use self::pool::Wear;
use self::state::{CloneState, GuestState, Host, Outputs};
use self::withdrawal::{SystemAccess, unless_withdrawn};
use super::call::capacity::Capacity;
use super::call::context::CallContext;
use super::cpu::threads::at_home;
use super::loaded::{GuestCode, Loaded};
use super::wasi::std_stream::StdStream;
use super::{GuestError, GuestRun, PlatformError, metrics};
use crate::account::MemoryShare;
use crate::guest::observer::Observer;
use crate::guest::{BellwetherView as _, CallLimits};
use crate::printable;

pub(super) mod heap;
pub(super) mod limits;
pub(super) mod pool;
pub(super) mod state;
pub(super) mod withdrawal;

/// A store for one instance.
pub(crate) struct Sandbox {
    pub(super) store: Store<Host>,
    pub(super) outputs: Outputs,
    pub(super) wear: Wear,
    /// Dropped after the store.
    capacity: Capacity,
}

/// What guest code needs while it runs: see [`Sandbox::begin_call`].
pub(crate) struct CallScope<'a> {
    loaded: &'a Loaded,
    has_heap: bool,
    system_access: Option<Arc<SystemAccess>>,
    observer: Option<Arc<dyn Observer>>,
}

/// Tells an observer that guest code is dropped before its end.
struct InterruptOnDrop(Option<Arc<dyn Observer>>);

impl Drop for InterruptOnDrop {
    fn drop(&mut self) {
        self.0.iter().for_each(|observer| observer.interrupted());
    }
}

impl CallScope<'_> {
    /// Awaits guest code, unless the instance loses a right that it has used. The caller pins the code, so that no function on
    /// the way keeps room for a copy of it.
    pub(super) async fn run<R>(self, guest_code: Pin<&mut impl Future<Output = R>>) -> Result<R, GuestError> {
        let ticker = &self.loaded.tenant.runtime.code.ticker;
        let _ticking = ticker.keep_ticking();
        let mut unfinished = InterruptOnDrop(self.observer);
        let end = {
            let guest_code = if self.has_heap {
                Either::Left(heap::keeping_turns(guest_code, ticker, unfinished.0.as_deref()))
            } else {
                Either::Right(guest_code)
            };
            unless_withdrawn(self.system_access, pin!(guest_code)).await
        };
        unfinished.0.take();
        end.map_err(|why| GuestError::Withdrawn { guest: self.loaded.name.to_string(), why })
    }
}

impl Sandbox {
    /// Begins a start or a call. Call it within the work of [`Loaded::run`], and run the guest's code in the result.
    pub(super) fn begin_call<'a>(&mut self, loaded: &'a Loaded) -> CallScope<'a> {
        let (state, _) = GuestState::split(self.store.data_mut());
        // Forgets what could be mistaken for the cause of a trap in this call.
        state.meter.begin_call();
        state.printed.begin_call();
        if let Some(call) = CallContext::current() {
            self.outputs.iter().flatten().for_each(|output| output.begin_call(call.caller.call()));
            state.bellwether.caller = Some(call.caller.clone());
            state.meter.report_to(&call.meters);
        }
        CallScope {
            loaded,
            has_heap: state.code.component.footprint.has_heap,
            system_access: state.system_access.clone(),
            observer: state.bellwether.observer.clone(),
        }
    }

    /// Begins the counts of a started instance again, for its next call. It keeps its locks and its data. Call it on the caller's
    /// tokio runtime.
    pub(super) fn renew_limits(&mut self) {
        self.resume();
        let state = GuestState::of(self.store.data());
        let CallLimits { output, call_bytes, .. } = state.meter.current_limits();
        state.printed.renew(output);
        self.store.set_hostcall_fuel(usize::try_from(call_bytes).unwrap_or(usize::MAX));
        self.store.data_mut().bellwether().reset_counts();
    }

    /// Whether other calls may wait for it.
    pub(super) fn holds_locks(&mut self) -> bool {
        self.store.data_mut().bellwether().holds_locks()
    }

    /// Lets it wait for another call.
    pub(super) fn suspend(&mut self) -> Result<(), &'static str> {
        GuestState::end_call(&mut self.store, &self.outputs)?;
        self.wear.check(GuestState::meter(self.store.data_mut()).room())?;
        if self.capacity.share.is_wanted() { Err("a call waits for its room in the process") } else { Ok(()) }
    }

    /// Readies an instance that has waited. Call it on the caller's tokio runtime.
    pub(super) fn resume(&mut self) {
        // Otherwise it would yield at once, for the epochs that have passed meanwhile.
        self.store.set_epoch_deadline(1);
        at_home(|| self.store.data_mut().bellwether().ctx.move_here());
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
    /// Makes a store with the policy's limits. Call it on the caller's tokio runtime: the guest's locks and caches work there, even
    /// if the guest moves to other threads.
    pub(super) fn sandbox(
        &self,
        capacity: Capacity,
        mut run: GuestRun,
        code: &Arc<GuestCode>,
        platform_state: Option<&CloneState>,
    ) -> Result<Sandbox, GuestError> {
        let policy = self.tenant.current_policy().of_run(&mut run);
        let (tenant, guest) = (self.account().id(), &self.name);
        let outputs = [run.stdout.open(StdStream::Stdout, tenant, guest), run.stderr.open(StdStream::Stderr, tenant, guest)];
        let mut store = at_home(|| GuestState::new_store(&self.tenant, guest, run, &outputs, policy, code))?;
        if let Some(clone) = platform_state {
            bellwether_wasi::set_platform_state(store.data_mut(), clone());
        }
        GuestMeter::admit(&mut store, GuestState::meter, code.component.footprint).map_err(|refusal| {
            let why = wasmtime::Error::msg("it has too many instances, memories or tables: compose it of fewer components");
            GuestError::of_trap(guest, &why, Some(refusal), "").with_call_begun(false)
        })?;
        if code.component.footprint.has_objects {
            let spare = GuestState::meter(store.data_mut()).spare_memory(self.account().usage().memory);
            if let Err(why) = heap::enlarge(&mut store, spare) {
                tracing::debug!(guest = &**guest, "an instance begins with a small heap, so it collects more often: {why:#}");
            }
        }
        metrics::count_start(capacity.pooled.is_some());
        Ok(Sandbox { store, outputs, wear: Wear::default(), capacity })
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
            GuestError::of_trap(&self.name, why, refusal, &state.printed.last_errors()).with_call_begun(started)
        } else {
            let stack = why.downcast_ref::<wasmtime::WasmBacktrace>();
            let text = stack.iter().fold(format!("{why:#}"), |text, it| text.replace(&it.to_string(), &printable::backtrace(it)));
            GuestError::start(&self.name, printable::lines(&text))
        };
        if let GuestError::Trapped { backtrace: text, .. }
        | GuestError::Exception { backtrace: text, .. }
        | GuestError::Memory { backtrace: text, .. }
        | GuestError::Start { why: text, .. } = &mut error
        {
            state.code.component.correct_offsets(text, why);
        }
        error
    }
}
