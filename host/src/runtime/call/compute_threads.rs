//! Keeps guests that compute away from the threads that serve everybody.
//!
//! A guest begins on its caller's task: most guests wait nearly all the time, and there an answer of the store needs no second thread to reach
//! them. A guest that computes moves to threads of its own, which have a lower priority, and stays there until it ends. Otherwise as many
//! looping guests as tokio has workers would delay every other task of the process by an epoch for each of them.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::Instrument as _;

use super::context::CallContext;
use crate::account::short_pauses;
use crate::engine::check_for_thread;
use crate::system::priority;
use crate::system::processor::thread_time;

/// How long a guest can compute on its caller's thread at a stretch. Somewhat less than an epoch, after which it yields.
const BURST: Duration = Duration::from_millis(4);

/// The part of a second that it can compute there all the time: one in this many.
const SHARE: u32 = 20;

/// Stretches up to this length delay others as little as those of any task. So they count for a part only: a guest that makes many calls
/// computes a little for each, and would wait behind guests that compute all the time.
const SHORT: Duration = Duration::from_micros(500);
const PART_OF_SHORT: u32 = 8;

/// The threads, which all runtimes of the process share. `None` while the system has none left: guests stay where they are.
fn threads() -> Option<&'static Runtime> {
    static THREADS: OnceLock<Runtime> = OnceLock::new();
    static TRIED: Mutex<Option<Instant>> = Mutex::new(None);
    THREADS.get().or_else(|| {
        let mut tried = TRIED.lock().unwrap_or_else(PoisonError::into_inner);
        if THREADS.get().is_none() && tried.is_none_or(|tried| tried.elapsed() > PERIOD) {
            *tried = Some(Instant::now());
            let _ = THREADS.set(start_threads()?);
        }
        THREADS.get()
    })
}

fn start_threads() -> Option<Runtime> {
    let mut threads = Builder::new_multi_thread();
    // Guests that compute yield only at their epochs. By default, timers and sockets would wait for 61 of them.
    threads.thread_name("bellwether-guest").enable_all().event_interval(2).on_thread_start(|| {
        if let Err(why) = priority::lower_for_thread() {
            tracing::debug!("guests that compute can delay other threads: {why}");
        }
        short_pauses::allow_on_this_thread();
    });
    // tokio panics if its first thread does not start, and another process may take the last one after the check.
    let built = check_for_thread().ok().and_then(|()| catch_unwind(AssertUnwindSafe(|| threads.build())).ok()?.ok());
    if built.is_none() {
        tracing::warn!("guests that compute have no threads of their own: raise `ulimit -u` and `ulimit -n`");
    }
    built
}

thread_local! {
    /// When the poll of a guest on its caller's task began.
    static RESUMED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Whether the guest on this thread has only just been resumed. An epoch that has passed while it waited is no reason to yield.
pub(crate) fn has_just_resumed() -> bool {
    RESUMED.get().is_some_and(|resumed| resumed.elapsed() < SHORT)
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

/// How many of a guest's runs have moved to the threads lately. If many have, the next ones begin there.
#[derive(Debug, Default)]
pub(crate) struct RecentMoves(Mutex<Option<Period>>);

#[derive(Debug)]
struct Period {
    began: Instant,
    runs: u32,
    moves: u32,
}

/// How long runs are counted. Then their number begins again, and the next run on its caller's task.
const PERIOD: Duration = Duration::from_secs(10);

/// The part of the runs that have to move: one in this many.
const MANY: u32 = 4;

impl RecentMoves {
    /// Counts a run on its caller's task, unless it had better begin on the threads.
    fn begin_here(&self) -> bool {
        let mut period = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let period = match &mut *period {
            Some(period) if now - period.began < PERIOD => period,
            ended => ended.insert(Period { began: now, runs: 0, moves: 0 }),
        };
        let begins_here = period.moves == 0 || period.moves * MANY < period.runs;
        period.runs = period.runs.saturating_add(u32::from(begins_here));
        begins_here
    }

    fn record(&self) {
        if let Some(period) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            period.moves += 1;
        }
    }
}

/// Runs a guest, which moves to the threads when it computes. Dropping this ends the run. A guest that is computing at that moment ends at its
/// next epoch; `ending` tells when.
pub(crate) struct Run<T> {
    state: RunState<T>,
    computed: Computed,
    moves: Arc<RecentMoves>,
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
    pub(crate) fn new(run: BoxFuture<'static, T>, moves: Arc<RecentMoves>, ending: TaskTracker) -> Self {
        let state = if moves.begin_here() { RunState::Here(run) } else { RunState::on_threads(run) };
        Self { state, computed: Computed::default(), moves, ending }
    }
}

impl<T: Send + 'static> RunState<T> {
    fn on_threads(run: BoxFuture<'static, T>) -> Self {
        match threads() {
            Some(threads) => Self::on_task(threads.handle(), Box::pin(HOME.scope(home(), run))),
            None => Self::Here(run),
        }
    }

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
        // Wasmtime cannot run a guest inside the event loop of another, and a chain of guests would share one stack.
        if matches!(this.state, RunState::Here(_))
            && CallContext::is_running_here()
            && let Some(home) = home()
        {
            let (state, computed) = (std::mem::replace(&mut this.state, RunState::Nowhere), std::mem::take(&mut this.computed));
            let apart = Self { state, computed, moves: Arc::clone(&this.moves), ending: this.ending.clone() };
            this.state = RunState::on_task(&home, Box::pin(apart));
        }
        if let RunState::Here(run) = &mut this.state {
            let clock = this.computed.clock();
            RESUMED.set(if let Clock::Wall(began) = clock { Some(began) } else { None });
            let polled = run.as_mut().poll(cx);
            if polled.is_ready() || !this.computed.end_poll(clock) {
                return polled;
            }
            this.moves.record();
            if let RunState::Here(run) = std::mem::replace(&mut this.state, RunState::Nowhere) {
                this.state = RunState::on_threads(run);
            }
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
            // It was stopped, or there are no threads. Then the poll above has registered the waker.
            RunState::Here(_) | RunState::Ending(_) | RunState::Nowhere => Poll::Pending,
        }
    }
}

impl<T> Run<T> {
    /// Whether it has ended on its task, so that a poll only fetches the result.
    pub(crate) fn has_result(&self) -> bool {
        matches!(&self.state, RunState::There { task, .. } if task.is_finished())
    }

    /// Ends it without a result.
    pub(crate) fn stop(&mut self) {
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

    /// Waits until a run that was stopped no longer computes.
    pub(crate) fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let RunState::Ending(task) = &mut self.state { Pin::new(task).poll(cx).map(drop) } else { Poll::Ready(()) }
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

/// Measures a poll.
#[derive(Clone, Copy)]
pub(crate) enum Clock {
    Wall(Instant),
    Thread(Duration),
}

impl Clock {
    /// Measures the processor's time, where the system tells it.
    pub(crate) fn of_thread() -> Self {
        thread_time().map_or_else(|| Self::Wall(Instant::now()), Self::Thread)
    }

    pub(crate) fn elapsed(self) -> Duration {
        match self {
            Self::Wall(began) => began.elapsed(),
            Self::Thread(began) => thread_time().unwrap_or(began).saturating_sub(began),
        }
    }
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

    #[tokio::test]
    async fn run_that_computes_moves_to_the_threads_and_keeps_its_result() {
        let moves = Arc::new(RecentMoves::default());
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
        let end = Run::new(Box::pin(work), Arc::clone(&moves), TaskTracker::new()).await;
        assert_eq!(end, (here, "bellwether-guest".to_owned()));
        let next = Run::new(Box::pin(async move { thread() }), moves, TaskTracker::new()).await;
        assert_eq!(next, "bellwether-guest", "the next run begins there");
    }

    #[tokio::test]
    async fn dropped_run_ends_before_the_tracker_is_idle() {
        let (ending, held) = (TaskTracker::new(), Arc::new(()));
        ending.close();
        let moves = Arc::new(RecentMoves::default());
        moves.begin_here();
        moves.record();
        let theirs = Arc::clone(&held);
        let mut run = Box::pin(Run::new(
            Box::pin(async move {
                std::future::pending::<()>().await;
                drop(theirs);
            }),
            moves,
            ending.clone(),
        ));
        assert!(futures_util::poll!(run.as_mut()).is_pending());
        drop(run);
        ending.wait().await;
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
