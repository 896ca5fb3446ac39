//! Decides which futures have stopped. These rules count ticks, and use no clock or task.
//!
//! A future that waits for a slow server looks like one that nobody polls. So a future is first *called*: it is woken, and has only to
//! be polled. Ticks are counted instead of time, so that a process that was suspended as a whole loses nothing.

use std::task::Waker;

use foldhash::{HashMap, HashSet};
use tokio::runtime::Id;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{Duty, Phase, TakenOver};

/// After how many ticks a call counts as unanswered.
const ANSWER_TICKS: u32 = 2;

/// How many late polls in one tick show a busy process. With fewer, a caller has resumed the futures that it had parked.
const BUSY_POLLS: u32 = 64;

/// The most duties that one tick takes over. Their requests must not delay the renewals that share their thread, and the other
/// futures keep their work if they resume meanwhile.
const TAKE_OVERS: usize = 256;

/// For how many futures the roster keeps room after a burst.
const ROOM: usize = 1024;

/// The supervised futures, by their numbers.
#[derive(educe::Educe)]
#[educe(Default(bound(false)))]
pub(super) struct Roster<D> {
    entries: HashMap<u64, Entry<D>>,
    pub(super) next_number: u64,
    /// The polls since the last tick.
    late_polls: u32,
    prompt_polls: u32,
}

pub(super) struct Entry<D> {
    /// `None` once it is taken over.
    pub(super) duty: Option<D>,
    /// The runtime whose ticks count for it.
    runtime: Id,
    /// For how many ticks it may stay unpolled.
    patience: u32,
    /// How many times as long it may take in [`Phase::Working`].
    pub(super) extension: u32,
    pub(super) phase: Phase,
    waker: Option<Waker>,
    silence: Silence,
    /// Callers that wait until it is polled, ends or is taken over.
    roll_calls: Vec<TaskTrackerToken>,
}

/// The ticks since a future's last poll.
#[derive(Default)]
struct Silence {
    ticks: u32,
    /// Those in which the process was busy.
    excused: u32,
    called_at: Option<u32>,
}

/// The duty of a future that has stopped.
pub(super) struct Stopped<D> {
    pub(super) duty: D,
    pub(super) phase: Phase,
    _roll_calls: Vec<TaskTrackerToken>,
}

/// What a tick has decided, in the order of the futures' ages. It is performed outside of the mutex.
pub(super) struct Verdicts<D> {
    pub(super) to_wake: Vec<Waker>,
    pub(super) taken_over: Vec<Stopped<D>>,
}

impl<D: Duty> Roster<D> {
    pub(super) fn add(&mut self, duty: D, runtime: Id, patience: u32) -> u64 {
        let (number, silence, roll_calls, duty) = (self.next_number, Silence::default(), Vec::new(), Some(duty));
        self.next_number += 1;
        let entry = Entry { duty, runtime, patience, extension: 1, phase: Phase::Working, waker: None, silence, roll_calls };
        self.entries.insert(number, entry);
        number
    }

    pub(super) fn entry(&mut self, number: u64) -> Option<&mut Entry<D>> {
        self.entries.get_mut(&number)
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Entry<D>> {
        self.entries.remove(&number)
    }

    /// Records a poll. Returns the waker that it has replaced, whose drop can drop a task.
    pub(super) fn polled(&mut self, number: u64, waker: &Waker) -> Result<Option<Waker>, TakenOver> {
        let Some(entry) = self.entries.get_mut(&number) else { return Ok(None) };
        entry.check()?;
        let is_late = std::mem::take(&mut entry.silence).is_unanswered();
        let polls = if is_late { &mut self.late_polls } else { &mut self.prompt_polls };
        *polls = polls.saturating_add(1);
        entry.roll_calls.clear();
        let is_known = entry.waker.as_ref().is_some_and(|known| known.will_wake(waker));
        Ok(if is_known { None } else { entry.waker.replace(waker.clone()) })
    }

    /// Calls the futures that do not rest. Each keeps a clone of `token` until it answers.
    pub(super) fn call_all(&mut self, token: &TaskTrackerToken) -> Vec<Waker> {
        let active = self.entries.values_mut().filter(|entry| entry.duty.is_some() && entry.phase != Phase::Resting);
        let call = |entry: &mut Entry<D>| {
            entry.roll_calls.push(token.clone());
            entry.call()
        };
        active.filter_map(call).collect()
    }

    /// Whether a runtime has futures to count ticks for.
    pub(super) fn needs(&self, runtime: Id) -> bool {
        self.entries.values().any(|entry| entry.is_of(runtime))
    }

    pub(super) fn tick(&mut self, runtime: Id) -> Verdicts<D> {
        // A busy process is late, but it keeps its work.
        let (late, prompt) = (std::mem::take(&mut self.late_polls), std::mem::take(&mut self.prompt_polls));
        let is_busy = late > BUSY_POLLS.saturating_add(prompt.saturating_mul(4));
        let (mut silent_groups, mut stopped_groups) = (HashSet::default(), HashSet::default());
        for entry in self.entries.values_mut().filter(|entry| entry.is_of(runtime) && entry.is_watched()) {
            entry.silence.ticks = entry.silence.ticks.saturating_add(1);
            entry.silence.excused = entry.silence.excused.saturating_add(is_busy.into());
            if entry.phase != Phase::Resting && !is_busy && entry.silence.is_unanswered() {
                silent_groups.extend(entry.group().map(str::to_owned));
                stopped_groups.extend(entry.group().filter(|_| entry.is_overdue()).map(str::to_owned));
            }
        }
        let (mut to_wake, mut stopped) = (Vec::new(), Vec::new());
        for (&number, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.is_of(runtime)) {
            let is_in = |groups: &HashSet<_>| !groups.is_empty() && entry.group().is_some_and(|group| groups.contains(group));
            // A future that works has a patience of its own.
            if entry.is_overdue() || entry.phase != Phase::Working && entry.silence.is_unanswered() && is_in(&stopped_groups) {
                stopped.push((entry.phase == Phase::Resting, number));
            } else if is_in(&silent_groups) || entry.is_watched() && entry.silence.ticks >= entry.patience / 3 {
                to_wake.extend(entry.call().map(|waker| (number, waker)));
            }
        }
        // Those that hold up others come first.
        stopped.sort_unstable();
        let taken_over = stopped.into_iter().take(TAKE_OVERS).filter_map(|(_, number)| {
            let (stopped, waker) = self.take_over(number)?;
            to_wake.extend(waker.map(|waker| (number, waker)));
            Some(stopped)
        });
        let taken_over = taken_over.collect();
        // Waiters that begin again then keep their order.
        to_wake.sort_unstable_by_key(|(number, _)| *number);
        self.entries.shrink_to(ROOM.max(4 * self.entries.len()));
        Verdicts { to_wake: to_wake.into_iter().map(|(_, waker)| waker).collect(), taken_over }
    }

    fn take_over(&mut self, number: u64) -> Option<(Stopped<D>, Option<Waker>)> {
        let entry = self.entries.get_mut(&number)?;
        let stopped =
            Stopped { duty: entry.duty.take()?, phase: entry.phase, _roll_calls: std::mem::take(&mut entry.roll_calls) };
        let waker = entry.waker.take();
        if entry.phase == Phase::Dropped {
            self.entries.remove(&number);
        }
        Some((stopped, waker))
    }
}

impl<D> Roster<D> {
    /// Removes the futures that were dropped, and that only this runtime would have taken over.
    pub(super) fn forget_dropped(&mut self, runtime: Id) -> Vec<Entry<D>> {
        let dropped = self.entries.extract_if(|_, entry| entry.runtime == runtime && entry.phase == Phase::Dropped);
        dropped.map(|(_, entry)| entry).collect()
    }
}

impl<D: Duty> Entry<D> {
    pub(super) fn check(&self) -> Result<(), TakenOver> {
        if self.duty.is_some() { Ok(()) } else { Err(TakenOver { phase: self.phase }) }
    }

    fn is_of(&self, runtime: Id) -> bool {
        self.runtime == runtime && self.duty.is_some()
    }

    fn group(&self) -> Option<&str> {
        self.duty.as_ref()?.group()
    }

    fn is_overdue(&self) -> bool {
        let ticks = self.silence.ticks - self.silence.excused;
        match self.phase {
            Phase::Resting => false,
            Phase::Due => ticks > self.patience,
            Phase::Working => ticks > self.patience.saturating_mul(self.extension),
            Phase::Dropped => true,
        }
    }

    /// Whether its ticks are counted.
    fn is_watched(&self) -> bool {
        self.phase != Phase::Resting || self.silence.called_at.is_some()
    }

    /// Returns the waker, unless the future was called before.
    fn call(&mut self) -> Option<Waker> {
        let is_new = self.silence.called_at.is_none();
        self.silence.called_at.get_or_insert(self.silence.ticks);
        self.waker.as_ref().filter(|_| is_new).cloned()
    }
}

impl Silence {
    fn is_unanswered(&self) -> bool {
        self.called_at.is_some_and(|called_at| self.ticks - called_at >= ANSWER_TICKS)
    }
}
