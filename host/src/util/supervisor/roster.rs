//! Decides which futures have stopped. These rules count ticks, and use no clock or task.
//!
//! A future that waits for a slow server looks like one that nobody polls. So a future is first *called*: it is woken, and has only to
//! be polled. Ticks are counted instead of time, so that a process that was suspended as a whole loses nothing.

use std::task::Waker;

use foldhash::{HashMap, HashSet};
use tokio::runtime::Id;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{Duty, TakenOver};

/// After how many ticks a call counts as unanswered.
const ANSWER_TICKS: u32 = 2;

/// How many late polls in one tick show a busy process. With fewer, a caller has resumed the futures that it had parked.
const BUSY_POLLS: u32 = 64;

/// The supervised futures, by their numbers.
pub(super) struct Roster<D> {
    entries: HashMap<u64, Entry<D>>,
    pub(super) next_number: u64,
    /// The polls since the last tick. A future's first poll counts as late, because it shows nothing about the earlier futures.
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
    /// Whether others lose nothing while it stays unpolled.
    pub(super) is_resting: bool,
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

/// What a tick has decided. It is performed outside of the mutex.
pub(super) struct Verdicts<D> {
    pub(super) to_wake: Vec<Waker>,
    /// The oldest first, each with the roll calls that wait for it.
    pub(super) taken_over: Vec<(D, Vec<TaskTrackerToken>)>,
}

impl<D: Duty> Roster<D> {
    pub(super) fn add(&mut self, duty: D, runtime: Id, patience: u32) -> u64 {
        let (number, silence, roll_calls) = (self.next_number, Silence::default(), Vec::new());
        self.next_number += 1;
        self.entries
            .insert(number, Entry { duty: Some(duty), runtime, patience, is_resting: false, waker: None, silence, roll_calls });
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
        let is_late = std::mem::take(&mut entry.silence).is_unanswered() || entry.waker.is_none();
        let polls = if is_late { &mut self.late_polls } else { &mut self.prompt_polls };
        *polls = polls.saturating_add(1);
        entry.roll_calls.clear();
        let is_known = entry.waker.as_ref().is_some_and(|known| known.will_wake(waker));
        Ok(if is_known { None } else { entry.waker.replace(waker.clone()) })
    }

    /// Calls the futures that do not rest. Each keeps a clone of `token` until it answers.
    pub(super) fn call_all(&mut self, token: &TaskTrackerToken) -> Vec<Waker> {
        let active = self.entries.values_mut().filter(|entry| entry.duty.is_some() && !entry.is_resting);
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

    /// Frees the room of a burst.
    pub(super) fn shrink(&mut self) {
        self.entries.shrink_to(2 * self.entries.len());
    }

    pub(super) fn tick(&mut self, runtime: Id) -> Verdicts<D> {
        // A busy process is late, but it keeps its work.
        let (late, prompt) = (std::mem::take(&mut self.late_polls), std::mem::take(&mut self.prompt_polls));
        let is_busy = late > BUSY_POLLS.saturating_add(prompt.saturating_mul(4));
        let (mut to_wake, mut silent_groups, mut stopped_groups) = (Vec::new(), HashSet::default(), HashSet::default());
        let is_counted = |entry: &&mut Entry<D>| entry.is_of(runtime) && (!entry.is_resting || entry.silence.called_at.is_some());
        for entry in self.entries.values_mut().filter(is_counted) {
            entry.silence.ticks = entry.silence.ticks.saturating_add(1);
            entry.silence.excused = entry.silence.excused.saturating_add(is_busy.into());
            if entry.silence.ticks >= entry.patience / 3 {
                to_wake.extend(entry.call());
            }
            if !entry.is_resting && !is_busy && entry.silence.is_unanswered() {
                silent_groups.extend(entry.group().map(str::to_owned));
                stopped_groups.extend(entry.group().filter(|_| entry.is_overdue()).map(str::to_owned));
            }
        }
        let mut taken_over = Vec::new();
        for (number, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.is_of(runtime)) {
            let is_in =
                |groups: &HashSet<String>| !groups.is_empty() && entry.group().is_some_and(|group| groups.contains(group));
            if entry.is_overdue() || entry.silence.is_unanswered() && is_in(&stopped_groups) {
                taken_over.extend(entry.duty.take().map(|duty| (*number, duty, std::mem::take(&mut entry.roll_calls))));
                to_wake.extend(entry.waker.take());
            } else if is_in(&silent_groups) {
                to_wake.extend(entry.call());
            }
        }
        taken_over.sort_unstable_by_key(|(number, ..)| *number);
        Verdicts { to_wake, taken_over: taken_over.into_iter().map(|(_, duty, roll_calls)| (duty, roll_calls)).collect() }
    }
}

impl<D> Default for Roster<D> {
    fn default() -> Self {
        Self { entries: HashMap::default(), next_number: 0, late_polls: 0, prompt_polls: 0 }
    }
}

impl<D: Duty> Entry<D> {
    pub(super) fn check(&self) -> Result<(), TakenOver> {
        if self.duty.is_some() { Ok(()) } else { Err(TakenOver { was_resting: self.is_resting }) }
    }

    fn is_of(&self, runtime: Id) -> bool {
        self.runtime == runtime && self.duty.is_some()
    }

    fn group(&self) -> Option<&str> {
        self.duty.as_ref()?.group()
    }

    fn is_overdue(&self) -> bool {
        !self.is_resting && self.silence.ticks - self.silence.excused > self.patience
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
