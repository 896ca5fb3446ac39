//! Keeps guests that compute away from the threads that serve everybody.
//!
//! A guest begins on its caller's task: most guests wait nearly all the time, and there an answer of the store needs no second thread to reach
//! them. A guest that computes moves to threads of its own, which have a lower priority, and stays there until it ends. Otherwise as many
//! looping guests as tokio has workers would delay every other task of the process by an epoch for each of them.
//!
//! A guest also moves when its tenant has used more than its cores. So the [`scheduler`] knows all calls that wait for a CPU.
//! So does a guest whose short calls let another tenant [starve](super::starvation).

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::Instrument as _;

use super::route::Route;
use super::scheduler::{self, GuestQueue, Limit, TimeLimits, Treatment};
use super::starvation;
use super::time_slice::{Clock, SHORT, TimeSlice};
use crate::account::{Account, machine_cores, short_pauses};
use crate::engine::check_for_thread;
use crate::store::home::GUEST_THREADS;
use crate::system::priority;
use crate::util::lock;

/// Filters of the log name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "bellwether::runtime::call::compute_threads";

/// How long a guest can compute on its caller's thread at a stretch. Somewhat less than an epoch, after which it yields.
const BURST: Duration = Duration::from_millis(4);

/// The part of a second that it can compute there all the time: one in this many.
const SHARE: u32 = 20;

/// A [`SHORT`] slice counts for one part in this many. A guest that makes many calls to the host computes a little for each, and would
/// otherwise wait behind guests that compute all the time.
const PART_OF_SHORT: u32 = 8;

/// The threads, which all runtimes of the process share. `None` while the system has none left: guests stay where they are.
fn threads() -> Option<&'static Runtime> {
    static THREADS: OnceLock<Runtime> = OnceLock::new();
    static TRIED: Mutex<Option<Instant>> = Mutex::new(None);
    THREADS.get().or_else(|| {
        let mut tried = TRIED.lock().unwrap_or_else(PoisonError::into_inner);
        if THREADS.get().is_none() && tried.is_none_or(|tried| tried.elapsed() > PERIOD) {
            *tried = Some(Instant::now());
            let started = start_threads()?;
            let _ = GUEST_THREADS.set(started.handle().id());
            let _ = THREADS.set(started);
        }
        THREADS.get()
    })
}

fn start_threads() -> Option<Runtime> {
    let mut threads = Builder::new_multi_thread();
    // A new task has to reach the scheduler before the next turn begins.
    threads.global_queue_interval(1);
    // Guests that compute yield only at their epochs. By default, timers and sockets would wait for 61 of them.
    threads.thread_name("bellwether-guest").enable_all().event_interval(2).on_thread_start(|| {
        if let Err(why) = priority::lower_for_thread() {
            tracing::debug!(target: LOG_TARGET, "guests that compute can delay other threads: {why}");
        }
        short_pauses::allow_on_this_thread();
    });
    // tokio panics if its first thread does not start, and another process may take the last one after the check.
    let mut built = check_for_thread().ok().and_then(|()| catch_unwind(AssertUnwindSafe(|| threads.build())).ok()?.ok());
    if let Some(useless) = built.take_if(|built| scheduler::start(built.metrics().num_workers()).is_err()) {
        useless.shutdown_background();
    }
    if built.is_none() {
        tracing::warn!(target: LOG_TARGET, "guests that compute have no threads of their own: raise `ulimit -u` and `ulimit -n`");
    }
    built
}

tokio::task_local! {
    /// The tokio runtime from which a guest has moved to the threads.
    static HOME: Option<Handle>;
}

/// The runtime of the outermost caller, which serves everybody. `None` outside of tokio.
fn home() -> Option<Handle> {
    HOME.try_with(Clone::clone).unwrap_or_else(|_| Handle::try_current().ok())
}

/// Does work on that runtime's behalf. The locks and caches of an inner call would otherwise wait behind all guests that compute.
pub(crate) fn at_home<T>(work: impl FnOnce() -> T) -> T {
    let home = HOME.try_with(Clone::clone).ok().flatten();
    let _entered = home.as_ref().map(Handle::enter);
    work()
}

/// Where the runs of one guest compute. It counts those that have moved to the threads lately. If many have, the next ones begin there.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    period: Mutex<Option<Period>>,
    /// The runs on their callers' tasks whose last poll took a whole epoch. In a burst, all runs begin before the first one moves.
    about_to_move: AtomicUsize,
    queue: GuestQueue,
}

#[derive(Debug)]
struct Period {
    began: Instant,
    runs: u32,
    moves: u32,
    /// Its tenant's short calls have let another tenant starve, so all further runs begin on the threads.
    is_ahead: bool,
}

/// How long runs are counted. Then their number begins again, and the next run on its caller's task.
const PERIOD: Duration = Duration::from_secs(10);

/// The part of the runs that have to move: one in this many.
const MANY: u32 = 4;

/// Each move has cost the threads that serve everybody up to two epochs. So a core has only one in this time, after a few at once.
const BETWEEN_MOVES: Duration = Duration::from_millis(50);
const MOVES_AT_ONCE: usize = 4;

impl Period {
    fn new(began: Instant) -> Self {
        Self { began, runs: 0, moves: 0, is_ahead: false }
    }

    fn has_few_moves(&self, now: Instant) -> bool {
        let for_each_core = || MOVES_AT_ONCE as u128 + (now - self.began).as_millis() / BETWEEN_MOVES.as_millis();
        let are_few = || self.moves * MANY < self.runs && u128::from(self.moves) < for_each_core() * machine_cores() as u128;
        !self.is_ahead && (self.moves == 0 || are_few())
    }
}

impl Placement {
    pub(crate) fn of(account: &Arc<Account>, guest: &str) -> Arc<Self> {
        Arc::new(Self { period: Mutex::default(), about_to_move: AtomicUsize::new(0), queue: GuestQueue::of(account, guest) })
    }

    fn is_in_burst(&self) -> bool {
        self.about_to_move.load(Relaxed) >= MOVES_AT_ONCE * machine_cores()
    }

    /// The time limit that a new call would miss, if it would start too late.
    pub(crate) fn refuses(&self, limits: TimeLimits, route: Route) -> Option<Limit> {
        self.would_queue().then(|| self.queue.refuses(limits, route)).flatten()
    }

    /// Whether the next run would have to wait with those on the threads.
    fn would_queue(&self) -> bool {
        let has_many_moves = || lock(&self.period).as_ref().is_some_and(|period| !period.has_few_moves(Instant::now()));
        self.queue.was_used() && (self.is_in_burst() || self.queue.owes_pause().is_some() || has_many_moves())
    }

    /// Counts a run on its caller's task, unless it had better begin on the threads.
    fn begin_here(&self) -> bool {
        let mut period = lock(&self.period);
        let now = Instant::now();
        let period = match &mut *period {
            // In an overloaded process, the next trials of hundreds of guests would take the time of the calls that can be served.
            Some(period) if now - period.began < PERIOD || (scheduler::is_crowded() && !period.has_few_moves(now)) => period,
            ended => ended.insert(Period::new(now)),
        };
        let begins_here = period.has_few_moves(now) && !self.is_in_burst();
        period.runs = period.runs.saturating_add(u32::from(begins_here));
        begins_here
    }

    /// Counts the time of a poll on the caller's task while another call starves. True if the guest has to move for that.
    fn is_ahead(&self, time: Duration) -> bool {
        let is_ahead = starvation::is_ahead(self.queue.tenant(), time);
        if is_ahead {
            *lock(&self.period) = Some(Period { is_ahead, ..Period::new(Instant::now()) });
        }
        is_ahead
    }

    fn record(&self) {
        if let Some(period) = &mut *lock(&self.period) {
            period.moves += 1;
        }
    }
}

/// Runs a guest, which moves to the threads when it computes. Dropping this ends the run. A guest that is computing at that moment ends at its
/// next epoch; `ending` tells when.
pub(crate) struct Run<T> {
    state: RunState<T>,
    computed: Computed,
    treatment: Treatment<T>,
    is_about_to_move: bool,
    /// Only a process without the threads pauses here.
    pause: Option<BoxFuture<'static, ()>>,
    placement: Arc<Placement>,
    ending: TaskTracker,
}

enum RunState<T> {
    Here(BoxFuture<'static, T>),
    There {
        task: JoinHandle<T>,
        end: EndToken,
    },
    /// Its task was told to end.
    Ending(JoinHandle<T>),
    /// It is being moved, or was stopped.
    Nowhere,
}

/// Filled when a run is dropped, and dropped after its future.
type EndToken = Arc<Mutex<Option<TaskTrackerToken>>>;

impl<T: Send + 'static> Run<T> {
    pub(crate) fn new(
        run: BoxFuture<'static, T>,
        treatment: Treatment<T>,
        placement: Arc<Placement>,
        ending: TaskTracker,
    ) -> Self {
        let mut run = Self::in_state(RunState::Here(run), treatment, placement, ending);
        if !run.placement.begin_here() {
            run.move_to_threads();
        }
        run
    }

    fn in_state(state: RunState<T>, treatment: Treatment<T>, placement: Arc<Placement>, ending: TaskTracker) -> Self {
        // In an overloaded process, the first calls of hundreds of guests must not each take two more epochs here.
        let computed = Computed { is_exact: scheduler::is_crowded(), ..Computed::default() };
        Self { state, computed, treatment, is_about_to_move: false, pause: None, placement, ending }
    }

    /// Gives a run that is on its caller's task a task of its own, on the runtime of the outermost caller.
    pub(crate) fn move_to_own_task(&mut self) {
        let Some(home) = home().filter(|_| matches!(self.state, RunState::Here(_))) else { return };
        let stand_in = Self::in_state(RunState::Nowhere, Treatment::default(), Arc::clone(&self.placement), self.ending.clone());
        let apart = std::mem::replace(self, stand_in);
        self.state = RunState::on_task(&home, Box::pin(apart));
    }

    fn move_to_threads(&mut self) {
        let Some(threads) = threads() else { return };
        self.set_about_to_move(false);
        self.state = match std::mem::replace(&mut self.state, RunState::Nowhere) {
            RunState::Here(run) => {
                let (guest, treatment) = (Arc::clone(&self.placement), std::mem::take(&mut self.treatment));
                let run = async move { guest.queue.run(run, treatment).await };
                RunState::on_task(threads.handle(), Box::pin(HOME.scope(home(), run)))
            }
            elsewhere => elsewhere,
        };
    }

    /// Polls a run that is on its caller's task, or moves it.
    fn poll_here(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        if self.pause.is_none()
            && let Some(account) = self.placement.queue.owes_pause().cloned()
        {
            self.move_to_threads();
            self.pause = matches!(self.state, RunState::Here(_)).then(|| async move { account.pause().await }.boxed());
        }
        let RunState::Here(run) = &mut self.state else { return Poll::Pending };
        if let Some(pause) = &mut self.pause {
            std::task::ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        let clock = self.computed.clock();
        let began = if let Clock::Wall(began) = clock { Some(began) } else { None };
        let counted = starvation::is_counting().then(Clock::of_thread);
        let (polled, slice) = TimeSlice::record(began, || run.as_mut().poll(cx));
        let is_ahead = counted.is_some_and(|clock| self.placement.is_ahead(clock.elapsed()));
        if polled.is_pending() {
            (self.treatment.refusal, self.treatment.may_hold_locks) = (None, slice.holds_locks != Some(false));
            self.set_about_to_move(slice.has_yielded && clock.elapsed() > BURST);
            if self.computed.end_poll(clock) || is_ahead {
                self.placement.record();
                self.move_to_threads();
            }
        }
        polled
    }
}

impl<T: Send + 'static> RunState<T> {
    fn on_task(runtime: &Handle, run: BoxFuture<'static, T>) -> Self {
        let end = EndToken::default();
        // Dropped in this order.
        let parts = (run, Arc::clone(&end));
        let run = async move {
            let (run, _end) = parts;
            run.await
        };
        let task = runtime.spawn(run.in_current_span());
        Self::There { task, end }
    }
}

impl<T: Send + 'static> Future for Run<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let this = &mut *self;
        if matches!(this.state, RunState::Here(_))
            && let Poll::Ready(end) = this.poll_here(cx)
        {
            return Poll::Ready(end);
        }
        match &mut this.state {
            RunState::There { task, .. } => match std::task::ready!(Pin::new(task).poll(cx)) {
                Ok(end) => Poll::Ready(end),
                Err(why) => match why.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    // Only a drop of this future cancels the task.
                    Err(_) => Poll::Pending,
                },
            },
            // It was stopped, or is still here. Then the poll above has registered the waker.
            RunState::Here(_) | RunState::Ending(_) | RunState::Nowhere => Poll::Pending,
        }
    }
}

impl<T> Run<T> {
    fn set_about_to_move(&mut self, is: bool) {
        match (std::mem::replace(&mut self.is_about_to_move, is), is) {
            (false, true) => _ = self.placement.about_to_move.fetch_add(1, Relaxed),
            (true, false) => _ = self.placement.about_to_move.fetch_sub(1, Relaxed),
            _ => {}
        }
    }

    /// Whether it has ended on its task, so that a poll only fetches the result.
    pub(crate) fn has_result(&self) -> bool {
        matches!(&self.state, RunState::There { task, .. } if task.is_finished())
    }

    /// Ends it without a result.
    pub(crate) fn stop(&mut self) {
        self.set_about_to_move(false);
        self.pause = None;
        match std::mem::replace(&mut self.state, RunState::Nowhere) {
            RunState::There { task, end } => {
                *end.lock().unwrap_or_else(PoisonError::into_inner) = Some(self.ending.token());
                task.abort();
                self.state = RunState::Ending(task);
            }
            ending @ RunState::Ending(_) => self.state = ending,
            RunState::Here(_) | RunState::Nowhere => {}
        }
    }

    /// Waits until a run that was stopped no longer computes. It has a result if it was in its last poll.
    pub(crate) fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        if let RunState::Ending(task) = &mut self.state { Pin::new(task).poll(cx).map(Result::ok) } else { Poll::Ready(None) }
    }
}

impl<T> Drop for Run<T> {
    fn drop(&mut self) {
        self.stop();
    }
}

/// How much a guest has computed lately. It may compute for [`BURST`], and gets that time back at the rate of [`SHARE`].
#[derive(Debug, Default)]
struct Computed {
    time: Duration,
    last: Option<Instant>,
    /// Whether the processor's time is measured. That takes longer, so it begins when the guest seems to compute too much. On a busy machine it
    /// may only have waited for a processor.
    is_exact: bool,
}

impl Computed {
    fn clock(&self) -> Clock {
        if self.is_exact { Clock::of_thread() } else { Clock::Wall(Instant::now()) }
    }

    fn end_poll(&mut self, clock: Clock) -> bool {
        let now = Instant::now();
        self.add(if let Clock::Wall(began) = clock { now - began } else { clock.elapsed() }, now)
    }

    /// Adds the time of a poll that ended at `now`. True if the guest computes too much.
    fn add(&mut self, time: Duration, now: Instant) -> bool {
        if !self.is_exact && self.exceeds(time, now) {
            (self.is_exact, self.time) = (true, Duration::ZERO);
            return false;
        }
        self.is_exact && self.exceeds(time, now)
    }

    fn exceeds(&mut self, time: Duration, now: Instant) -> bool {
        let since = self.last.map_or(Duration::ZERO, |last| now.saturating_duration_since(last));
        self.last = Some(now);
        let time = if time <= SHORT { time / PART_OF_SHORT } else { time };
        self.time = self.time.saturating_sub(since / SHARE) + time;
        self.time > BURST
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn computing_counts_unless_it_is_seldom() {
        let (mut computed, mut now) = (Computed::default(), Instant::now());
        for _ in 0..1_000 {
            now += 25 * MILLISECOND;
            assert!(!computed.add(MILLISECOND, now), "one millisecond of 25");
        }
        assert!(!computed.add(2 * MILLISECOND, now));
        assert!(!computed.add(2 * MILLISECOND, now) && computed.is_exact, "4 ms at once, after the last one");
        assert!(!computed.add(2 * MILLISECOND, now));
        assert!(computed.add(3 * MILLISECOND, now), "so much of the processor's time");
    }

    #[test]
    fn short_stretches_count_for_a_part() {
        let (mut computed, mut now) = (Computed::default(), Instant::now());
        for _ in 0..10_000 {
            now += MILLISECOND;
            assert!(!computed.add(Duration::from_micros(300), now), "300 µs of each millisecond");
        }
        assert!((0..1_000).any(|_| computed.add(SHORT, now)), "all the time");
    }

    #[test]
    fn moves_are_bounded_however_many_runs_stay() {
        let began = Instant::now();
        let period =
            Period { runs: u32::MAX, moves: (MOVES_AT_ONCE * machine_cores()).try_into().unwrap(), ..Period::new(began) };
        assert!(!period.has_few_moves(began) && period.has_few_moves(began + BETWEEN_MOVES));
    }

    #[tokio::test]
    async fn run_that_computes_moves_to_the_threads_and_keeps_its_result() {
        let placement = Arc::new(Placement::default());
        let thread = || std::thread::current().name().unwrap_or_default().to_owned();
        let work = async move {
            let first = thread();
            for _ in 0..2 {
                // The processor's time is what counts. On a busy machine, a thread gets only a part of the time that passes.
                let clock = Clock::of_thread();
                while clock.elapsed() < 4 * BURST {
                    std::hint::spin_loop();
                }
                tokio::task::yield_now().await;
            }
            (first, thread())
        };
        let here = thread();
        let end = Run::new(Box::pin(work), Treatment::default(), Arc::clone(&placement), TaskTracker::new()).await;
        assert_eq!(end, (here, "bellwether-guest".to_owned()));
        let next = Run::new(Box::pin(async move { thread() }), Treatment::default(), placement, TaskTracker::new()).await;
        assert_eq!(next, "bellwether-guest", "the next run begins there");
    }

    #[tokio::test]
    async fn dropped_run_ends_before_the_tracker_is_idle() {
        let (ending, held) = (TaskTracker::new(), Arc::new(()));
        ending.close();
        let placement = Arc::new(Placement::default());
        placement.begin_here();
        placement.record();
        let theirs = Arc::clone(&held);
        let mut run = Box::pin(Run::new(
            Box::pin(async move {
                std::future::pending::<()>().await;
                drop(theirs);
            }),
            Treatment::default(),
            placement,
            ending.clone(),
        ));
        assert!(futures_util::poll!(run.as_mut()).is_pending());
        drop(run);
        ending.wait().await;
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
