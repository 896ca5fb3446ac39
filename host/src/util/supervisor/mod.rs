//! Takes over the duty of a future that has stopped: nobody polls it, or its runtime idles or has ended.
//!
//! The future stays on its caller's runtime, so a healthy call needs no second thread and no allocation. The supervisor's own task runs
//! on a runtime that does not depend on the caller, and only looks at the [`Roster`] a few times a second.

use std::future::poll_fn;
use std::mem::DropGuard;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use tokio::runtime::{Handle, Id};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use self::roster::{Roster, Stopped};
use super::lock;

mod roster;
#[cfg(test)]
mod tests;

const TICK: Duration = Duration::from_millis(250);

/// How many ticks the task runs on without futures. Starting it for each call would slow them down.
const IDLE_TICKS: u32 = 8;

/// How long a task in the background may stay unpolled. It leaves the new owner time within the 3 s of an offer.
pub(crate) const TASK_PATIENCE: Duration = Duration::from_secs(1);

/// The longest roll call. It is longer than any offer, and matters if the supervisor's own runtime stands still.
const MAX_ROLL_CALL: Duration = Duration::from_secs(10);

/// What has to be done if a future stops.
pub(crate) trait Duty: Sized + Send + 'static {
    /// Does the duty with tasks on `runtime`. The future may still be polled later.
    fn take_over(self, runtime: &Handle);

    /// The same if the caller's runtime has dropped the future's task.
    fn outlive_task(self, runtime: &Handle) {
        self.take_over(runtime);
    }

    /// When a duty is taken over, so are those of the stopped futures in its group, even if they rest.
    fn group(&self) -> Option<&str> {
        None
    }
}

/// Clones share their futures.
#[derive(derive_more::Debug, educe::Educe)]
#[debug("Supervisor")]
#[educe(Clone(bound(false)))]
pub(crate) struct Supervisor<D>(Arc<Mutex<State<D>>>);

struct State<D> {
    roster: Roster<D>,
    /// The runtimes that have a task for ticks. Most stores have one for all callers.
    ticking: Vec<Id>,
}

/// A future's place with the supervisor. Dropping it ends the supervision, and drops the duty.
pub(crate) struct Supervised<D: Duty> {
    ticket: Ticket<D>,
    /// The runtime that would take over.
    runtime: Handle,
    has_ended: bool,
}

/// Lets others change how a future is supervised.
#[derive(derive_more::Debug, educe::Educe)]
#[debug("Ticket({number:?})")]
#[educe(Clone(bound(false)))]
pub(crate) struct Ticket<D> {
    supervisor: Supervisor<D>,
    number: u64,
}

/// What a future is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Others lose nothing while it stays unpolled.
    Resting,
    /// It waits, and may have something that others need.
    Due,
    /// It makes requests of its own. Each future begins in this phase.
    Working,
    /// Its runtime has dropped its task.
    Dropped,
}

/// The supervisor has taken over the duty of a future, which was in this phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TakenOver {
    pub(crate) phase: Phase,
}

impl<D: Duty> Supervisor<D> {
    /// Has `runtime` take over the duty if the future stays unpolled for longer than `patience`.
    pub(crate) fn supervise(&self, duty: D, patience: Duration, runtime: Handle) -> Supervised<D> {
        let patience = u32::try_from(patience.as_millis().div_ceil(TICK.as_millis())).unwrap_or(u32::MAX);
        let number = lock(&self.0).roster.add(duty, runtime.id(), patience);
        Supervised { ticket: Ticket { supervisor: self.clone(), number }, runtime, has_ended: false }
    }

    /// Waits until each future that does not rest has been polled again, has ended, or has been taken over.
    pub(crate) async fn roll_call(&self) {
        let unanswered = TaskTracker::new();
        unanswered.close();
        let wakers = lock(&self.0).roster.call_all(&unanswered.token());
        wakers.into_iter().for_each(Waker::wake);
        if !unanswered.is_empty() {
            _ = Box::pin(timeout(MAX_ROLL_CALL, unanswered.wait())).await;
        }
    }

    fn start_ticks(&self, runtime: &Handle) {
        let mut state = lock(&self.0);
        if !state.ticking.contains(&runtime.id()) {
            state.ticking.push(runtime.id());
            // A runtime that has ended drops the task at once, and that locks the mutex.
            drop(state);
            runtime.spawn(Ticks { supervisor: self.clone(), runtime: runtime.clone(), has_ended: false }.run());
        }
    }
}

impl<D: Duty> Supervised<D> {
    pub(crate) fn ticket(&self) -> Ticket<D> {
        self.ticket.clone()
    }

    /// Gives the future this many times its patience while it [works](Phase::Working).
    pub(crate) fn extend_work(&self, factor: u32) {
        if let Some(entry) = lock(&self.ticket.supervisor.0).roster.entry(self.ticket.number) {
            entry.extension = factor;
        }
    }

    /// Awaits the future. Either it ends, or its duty is taken over, but never both. The error has an output that came too late.
    pub(crate) fn run<F: Future>(
        &mut self,
        mut work: Pin<&mut F>,
    ) -> impl Future<Output = Result<F::Output, (TakenOver, Option<F::Output>)>> {
        let mut is_first = true;
        poll_fn(move |context| {
            if !is_first {
                self.polled(context.waker()).map_err(|taken| (taken, None))?;
            }
            if let Poll::Ready(output) = work.as_mut().poll(context) {
                return Poll::Ready(match self.end() {
                    Ok(()) => Ok(output),
                    Err(taken) => Err((taken, Some(output))),
                });
            }
            // Only now, so that a future which ends at once needs no waker and no task.
            if std::mem::take(&mut is_first) {
                self.polled(context.waker()).map_err(|taken| (taken, None))?;
                self.ticket.supervisor.start_ticks(&self.runtime);
            }
            Poll::Pending
        })
    }

    /// Runs the future as a task on the `caller`'s runtime. The duty is also taken over if that runtime drops the task.
    pub(crate) fn spawn(self, work: impl Future<Output = ()> + Send + 'static, caller: &Handle) {
        self.ticket.supervisor.start_ticks(&self.runtime);
        let mut supervised = DropGuard::new(self, Self::leave_to_next_tick);
        caller.spawn(async move {
            // The new owner may have done the work while the task waited for its first poll.
            if supervised.ticket.change(|_| ()).is_some() {
                _ = supervised.run(pin!(work)).await;
            }
            drop(supervised);
        });
    }

    /// Leaves the duty of an unfinished task to the next tick.
    fn leave_to_next_tick(mut self) {
        let Self { ticket, runtime, has_ended } = &mut self;
        if *has_ended {
            return;
        }
        let State { roster, ticking } = &mut *lock(&ticket.supervisor.0);
        if let Some(entry) = roster.entry(ticket.number).filter(|entry| entry.duty.is_some() && ticking.contains(&runtime.id())) {
            (entry.phase, *has_ended) = (Phase::Dropped, true);
        }
    }

    fn polled(&self, waker: &Waker) -> Result<(), TakenOver> {
        let replaced = lock(&self.ticket.supervisor.0).roster.polled(self.ticket.number, waker);
        replaced.map(drop)
    }

    /// Drops the duty, unless it was taken over.
    fn end(&mut self) -> Result<(), TakenOver> {
        if std::mem::replace(&mut self.has_ended, true) {
            return Ok(());
        }
        let entry = lock(&self.ticket.supervisor.0).roster.remove(self.ticket.number);
        entry.map_or(Ok(()), |entry| entry.check())
    }
}

impl<D: Duty> Drop for Supervised<D> {
    fn drop(&mut self) {
        _ = self.end();
    }
}

impl<D: Duty> Ticket<D> {
    /// A task that rests is taken over only if it is dropped.
    pub(crate) fn set_phase(&self, phase: Phase) {
        let mut state = lock(&self.supervisor.0);
        if let Some(entry) = state.roster.entry(self.number).filter(|entry| entry.duty.is_some()) {
            entry.phase = phase;
        }
    }

    /// Changes the duty, unless it has ended or was taken over.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut D) -> T) -> Option<T> {
        lock(&self.supervisor.0).roster.entry(self.number)?.duty.as_mut().map(change)
    }
}

/// The task that counts the ticks of one runtime.
struct Ticks<D> {
    /// Its users may be gone, and have left their duties behind.
    supervisor: Supervisor<D>,
    runtime: Handle,
    has_ended: bool,
}

impl<D: Duty> Ticks<D> {
    async fn run(mut self) {
        let (id, mut idle_ticks, mut last_number) = (self.runtime.id(), 0, 0);
        loop {
            sleep(TICK).await;
            let verdicts = {
                let State { roster, ticking } = &mut *lock(&self.supervisor.0);
                let is_used = std::mem::replace(&mut last_number, roster.next_number) != roster.next_number || roster.needs(id);
                idle_ticks = if is_used { 0 } else { idle_ticks + 1 };
                if idle_ticks == IDLE_TICKS {
                    // Under this lock, so that the next future starts a new task.
                    ticking.retain(|ticking| *ticking != id);
                    self.has_ended = true;
                    return;
                }
                roster.tick(id)
            };
            for stopped in verdicts.taken_over {
                match stopped {
                    Stopped { duty, phase: Phase::Dropped, .. } => duty.outlive_task(&self.runtime),
                    Stopped { duty, .. } => duty.take_over(&self.runtime),
                }
            }
            verdicts.to_wake.into_iter().for_each(Waker::wake);
        }
    }
}

impl<D> Drop for Ticks<D> {
    fn drop(&mut self) {
        if !self.has_ended {
            let mut state = lock(&self.supervisor.0);
            state.ticking.retain(|ticking| *ticking != self.runtime.id());
            // Their duties are dropped outside of the mutex.
            let dropped = state.roster.forget_dropped(self.runtime.id());
            drop((state, dropped));
        }
    }
}

impl<D> Default for Supervisor<D> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State { roster: Roster::default(), ticking: Vec::new() })))
    }
}
