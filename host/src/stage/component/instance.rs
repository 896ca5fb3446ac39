//! One running instance of a stage: its start, its calls, its limits, and the errors it can end with.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::runtime::Handle;
use wasmtime::{Engine, Store, Trap, UpdateDeadline, WasmBacktrace};

use super::StageLimits;
use super::code::Code;
use super::engine::Shared;
use super::exports::{Answer, Functions};
use super::kept::Ticket;
use super::samples::Samples;
use super::settings::LoadedSettings;
use super::state::InstanceState;
use super::threads::SLOW_TICKS;
use crate::account::Account;
use crate::engine::budget::{BUDGET, Purpose, Share};
use crate::engine::{EpochTicker, KeepTicking, PoolPermit, Reusable, Revision, out_of_hostcall_fuel};
use crate::error::StageFault;
use crate::printable;
use crate::stage::binding;

/// How much an instance's memory may grow before the instance is replaced, in bytes. Large enough to reuse a stage that works on megabytes,
/// small enough that idle instances use little memory.
const MAX_GROWTH: usize = 16 << 20;

/// How many bytes one host call can always copy out of an instance, whatever its output limit: enough for what it prints.
const MIN_HOSTCALL_BYTES: usize = 64 * 1024;

/// The longest text of an error, in bytes.
const MAX_ERROR_TEXT: usize = 4096;

/// The most resource handles that an instance can hold. Standard libraries need a few, for their streams.
const MAX_HANDLES: usize = 4096;

/// The time in the [`StageFault::Deadline`] of a call that has to be repeated on a blocking thread. No stage has this deadline.
pub(super) const MOVED: Duration = Duration::ZERO;

/// Everything that is needed to start instances of one component. Its idle instances end with it.
#[derive(Debug)]
pub(super) struct Blueprint {
    /// No other blueprint has it.
    pub(super) revision: Revision,
    /// The stage's name, for the log.
    pub(super) name: String,
    pub(super) code: Arc<Code>,
    /// The same code for reserved slots.
    pooled: Option<Arc<Code>>,
    pub(super) limits: StageLimits,
    /// `None` for a stage that is only compiled, and never called.
    pub(super) settings: Option<LoadedSettings>,
    /// The deadline in epochs.
    ticks: u64,
    pub(super) shared: Arc<Shared>,
    /// The most memory that an instance has had, in bytes.
    pub(super) peak: AtomicUsize,
    /// Whether an instance has asked for secure random numbers while it wrote a value.
    pub(super) draws_random: AtomicBool,
    pub(super) samples: Samples,
}

/// One instance.
pub(super) struct Instance {
    /// That of its blueprint.
    revision: Revision,
    store: Store<InstanceState>,
    functions: Functions,
    /// The size of its memory above which it is replaced.
    replace_at: usize,
    /// Whether it can be called again after its last call.
    pub(super) is_usable: bool,
    /// `None` until it is kept for another call.
    pub(super) ticket: Option<Ticket>,
    /// One of the two, which is dropped after the store.
    _admission: (Option<PoolPermit>, Option<Share>),
}

/// Decides at each epoch whether a call goes on.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// The tick of its deadline.
    ends: u64,
    /// In how many epochs it has computed. A wait for a processor counts as one, however long it is.
    epochs: u64,
    /// Whether a long call ends with [`MOVED`].
    pub(super) may_move: bool,
    /// Without this, the ticker could fall asleep while the thread is suspended just before it sets its next epoch.
    ticking: Option<KeepTicking>,
}

impl Watch {
    fn at_epoch(&mut self, ticker: &EpochTicker, owner: Option<&Account>) -> Result<UpdateDeadline, StageFault> {
        self.ticking.get_or_insert_with(|| ticker.keep_ticking());
        self.epochs += 1;
        binding::check(owner)?;
        if ticker.now() >= self.ends {
            Ok(UpdateDeadline::Interrupt)
        } else if self.may_move && self.epochs >= SLOW_TICKS && Handle::try_current().is_ok() {
            Err(StageFault::Deadline(MOVED))
        } else {
            Ok(UpdateDeadline::Continue(1))
        }
    }
}

impl Blueprint {
    pub(super) fn new(
        name: &str,
        code: Arc<Code>,
        pooled: Option<Arc<Code>>,
        limits: StageLimits,
        settings: Option<LoadedSettings>,
        shared: &Arc<Shared>,
    ) -> Self {
        static REVISIONS: AtomicU64 = AtomicU64::new(0);
        let (revision, ticks) = (Revision(REVISIONS.fetch_add(1, Relaxed)), shared.ticker.ticks(limits.deadline));
        Self {
            revision,
            name: name.to_owned(),
            code,
            pooled,
            limits,
            settings,
            ticks,
            shared: Arc::clone(shared),
            peak: AtomicUsize::default(),
            draws_random: AtomicBool::default(),
            samples: Samples::default(),
        }
    }

    /// Starts an instance, in a reserved slot if it can have one. It is boxed, because it moves between the pool and calls.
    pub(super) fn start(&self, owner: Option<&Arc<Account>>, may_move: bool) -> Result<Box<Instance>, StageFault> {
        let pooled =
            self.pooled.as_ref().and_then(|code| Some((code, self.shared.pooling.get()?.as_ref()?.take(&code.component)?)));
        let (code, admission) = if let Some((code, places)) = pooled {
            (code, (Some(places), None))
        } else {
            let share = BUDGET.draw(Purpose::Stage, self.code.component.instance_need()).map_err(StageFault::NoRoom)?;
            (&self.code, (None, Some(share)))
        };
        let memory_share = owner.filter(|owner| owner.is_metered()).map(Account::memory_share);
        let mut store = Store::new(code.pre.engine(), InstanceState::new(self.limits.memory, self.limits.table, memory_share));
        store.limiter(|state| state);
        store.set_max_component_handles(MAX_HANDLES);
        let (shared, owner) = (Arc::clone(&self.shared), owner.cloned());
        store.epoch_deadline_callback(move |mut store| Ok(store.data_mut().watch.at_epoch(&shared.ticker, owner.as_deref())?));
        store.data_mut().watch.may_move = may_move;
        self.arm(&mut store, self.limits.output);
        let started = code.pre.instantiate(&mut store).and_then(|instance| {
            if let Some(settings) = &self.settings {
                let refused = |why| StageFault::Start(format!("it refuses its settings: {}", bounded(why, MAX_ERROR_TEXT)));
                code.exports.configure(&mut store, &instance, settings)?.map_err(refused)?;
            }
            code.exports.load(&mut store, &instance)
        });
        let functions = started.map_err(|error| match self.fault(&error, &mut store, self.limits.output) {
            StageFault::Trapped(text) => StageFault::Start(text),
            fault => fault,
        })?;
        let start = store.data().memory();
        // An instance with a low memory limit is replaced before it reaches the limit.
        let room = usize::try_from(self.limits.memory).unwrap_or(usize::MAX).saturating_sub(start);
        let replace_at = start.saturating_add(MAX_GROWTH.min(room / 2));
        Ok(Box::new(Instance {
            revision: self.revision,
            store,
            functions,
            replace_at,
            is_usable: true,
            ticket: None,
            _admission: admission,
        }))
    }

    /// Sets the deadline and the output limit of the next call. The deadline first: see [`EpochTicker::begin`].
    fn arm(&self, store: &mut Store<InstanceState>, output: u64) {
        store.set_hostcall_fuel(usize::try_from(output).unwrap_or(usize::MAX).max(MIN_HOSTCALL_BYTES));
        let watch = &mut store.data_mut().watch;
        (watch.ends, watch.epochs) = (self.shared.ticker.now() + self.ticks, 0);
        store.set_epoch_deadline(1);
        self.shared.ticker.begin();
    }

    /// Calls an instance. `output` is the largest output in bytes, and `size` measures the actual one.
    pub(super) fn call<T>(
        &self,
        instance: &mut Instance,
        output: u64,
        size: impl FnOnce(&T) -> usize,
        call: impl FnOnce(&Functions, &mut Store<InstanceState>) -> wasmtime::Result<Answer<T>>,
    ) -> Result<T, StageFault> {
        instance.state().begin();
        self.arm(&mut instance.store, output);
        let called = call(&instance.functions, &mut instance.store);
        instance.state().watch.ticking = None;
        let memory = instance.store.data().memory();
        // Reading is cheaper, and the peak seldom changes.
        if memory > self.peak.load(Relaxed) {
            self.peak.fetch_max(memory, Relaxed);
        }
        instance.is_usable = called.is_ok() && memory <= instance.replace_at;
        let answer = called.map_err(|error| self.fault(&error, &mut instance.store, output))?;
        // A refusal says that the input is wrong. After a denial of memory, nobody knows that.
        let refused = |why| instance.store.data().denied().unwrap_or_else(|| StageFault::Refused(bounded(why, MAX_ERROR_TEXT)));
        let value = answer.map_err(refused)?;
        let size = size(&value) as u64;
        if size > output { Err(StageFault::Output { size, max: output }) } else { Ok(value) }
    }

    /// Follows a call that has written a value. It warns once for each build.
    pub(super) fn check_random(&self, instance: &Instance) {
        if instance.store.data().drew_secure() && !self.draws_random.swap(true, Relaxed) {
            tracing::warn!(
                "the stage {:?} draws secure random numbers while it writes a value, but those of a stage are fixed. A cipher would \
                 repeat its nonces in every process: use the cache's setting `encryption` instead",
                self.name
            );
        }
    }

    fn fault(&self, error: &wasmtime::Error, store: &mut Store<InstanceState>, output: u64) -> StageFault {
        let code = self.pooled.as_ref().filter(|code| Engine::same(code.pre.engine(), store.engine())).unwrap_or(&self.code);
        let state = store.data_mut();
        let printed = state.take_printed().unwrap_or_default();
        if let Some(fault) = error.downcast_ref::<StageFault>() {
            return fault.clone();
        }
        let trap = error.downcast_ref::<Trap>();
        if trap == Some(&Trap::Interrupt) {
            return StageFault::Deadline(self.limits.deadline);
        }
        // A stage that is denied memory can fail in any way. Whatever the error is, this is the cause.
        if let Some(fault) = state.denied() {
            return fault;
        }
        if trap.is_none() && out_of_hostcall_fuel(error) {
            return StageFault::Output { size: output.saturating_add(1), max: output };
        }
        let mut text = error.root_cause().to_string();
        if !printed.is_empty() {
            text = format!("{text}; it printed: {}", printable::line(&printed));
        }
        if let Some(backtrace) = error.downcast_ref::<WasmBacktrace>() {
            text = format!("{text}\n{}", printable::backtrace(backtrace));
            code.component.correct_offsets(&mut text, error);
        }
        StageFault::Trapped(bounded(text, MAX_ERROR_TEXT))
    }
}

impl Drop for Blueprint {
    fn drop(&mut self) {
        self.shared.kept.release_all_of(self.revision);
    }
}

impl Reusable for Instance {
    #[inline]
    fn revision(&self) -> Revision {
        self.revision
    }
}

impl Instance {
    #[inline]
    pub(super) fn state(&mut self) -> &mut InstanceState {
        self.store.data_mut()
    }
}

/// Shortens a text to `max` bytes.
fn bounded(mut text: String, max: usize) -> String {
    if text.len() > max {
        text.truncate(text.floor_char_boundary(max));
        text.push_str(" …");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_text_is_shortened_between_characters() {
        assert_eq!(bounded("aä".to_owned(), 2), "a …");
        assert_eq!(bounded("aä".to_owned(), 3), "aä");
    }
}
