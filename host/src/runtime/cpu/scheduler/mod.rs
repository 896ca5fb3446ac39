//! Gives the calls on the [threads for guests](super::threads) their turns, as the [`rules`] decide.
//!
//! A guest wakes the scheduler, and the scheduler wakes the guest's task when its turn has come. So calls wait here, and not in tokio's
//! queues. Each call has its own task, so no turn depends on a caller.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, LazyLock, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;

pub(crate) use self::attendance::Attendance;
use self::rules::{Answer, CallId, Client, GuestId, Rules, Terms, Time, Turn};
pub(crate) use self::rules::{Limit, TimeLimits};
use super::route::Route;
use super::starvation;
use super::time_slice::{Clock, TimeSlice};
use crate::account::Account;
use crate::util::lock;

mod attendance;
mod rules;

/// How often the rules learn the time while calls wait. A blocked turn then ends within two time slices of its limit.
const TICK: Duration = Duration::from_millis(10);

static SCHEDULER: LazyLock<Mutex<Scheduler>> =
    LazyLock::new(|| Mutex::new(Scheduler { rules: Rules::default(), tasks: BTreeMap::new(), began: Instant::now() }));
static NEEDS_TICKS: Condvar = Condvar::new();
static IS_CROWDED: AtomicBool = AtomicBool::new(false);

struct Scheduler {
    rules: Rules,
    /// A task that is missing has not been polled yet, and needs no wake-up.
    tasks: BTreeMap<CallId, Waker>,
    began: Instant,
}

/// Applies an event, and wakes the calls that get a turn then.
fn update<T>(event: impl FnOnce(&mut Scheduler, Time) -> T) -> T {
    let mut scheduler = lock(&SCHEDULER);
    let (now, was_ticking) = (scheduler.began.elapsed(), scheduler.rules.needs_ticks());
    let result = event(&mut scheduler, now);
    let Scheduler { rules, tasks, .. } = &mut *scheduler;
    let granted: Vec<_> = std::iter::from_fn(|| rules.grant(now)).filter_map(|id| tasks.get(&id).cloned()).collect();
    IS_CROWDED.store(rules.needs_ticks() && rules.is_crowded(), Relaxed);
    let begins_ticking = !was_ticking && rules.needs_ticks();
    drop(scheduler);
    if begins_ticking {
        NEEDS_TICKS.notify_one();
    }
    granted.into_iter().for_each(Waker::wake);
    result
}

/// A limit of over a year is as good as none, and could overflow the rules' sums.
fn unless_distant(limit: Duration) -> Option<Duration> {
    (limit < Duration::from_hours(24 * 365)).then_some(limit)
}

/// Whether the whole process is overloaded.
pub(super) fn is_crowded() -> bool {
    IS_CROWDED.load(Relaxed)
}

/// Call it once, before the first call. The ticks have their own thread, because guests can block all of theirs.
pub(super) fn start(threads: usize) -> std::io::Result<()> {
    lock(&SCHEDULER).rules = Rules::new(threads);
    let tick = || loop {
        drop(NEEDS_TICKS.wait_while(lock(&SCHEDULER), |it| !it.rules.needs_ticks()).unwrap_or_else(PoisonError::into_inner));
        std::thread::sleep(TICK);
        let refused: Vec<_> = update(|it, now| it.rules.tick(now).iter().filter_map(|id| it.tasks.remove(id)).collect());
        refused.into_iter().for_each(Waker::wake);
    };
    std::thread::Builder::new().name("bellwether-scheduler".to_owned()).spawn(tick).map(drop)
}

/// The place of one guest in the scheduler. A guest that never computes is unknown there.
#[derive(Debug, Default)]
pub(crate) struct GuestQueue {
    account: Option<Arc<Account>>,
    name: Arc<str>,
    id: OnceLock<GuestId>,
}

/// How the scheduler treats a call.
#[derive(educe::Educe)]
#[educe(Default(bound(false)))]
pub(crate) struct Treatment<T> {
    pub(crate) limits: TimeLimits<tokio::time::Instant>,
    /// Only an HTTP request has a client that can change.
    pub(crate) attendance: Option<Arc<Attendance>>,
    pub(crate) route: Route,
    /// Another call or a load waits for it.
    pub(crate) is_awaited: bool,
    /// Its first turn shows whether it does.
    pub(crate) may_hold_locks: bool,
    /// Without this, it is never refused.
    pub(crate) refusal: Option<Refuse<T>>,
}

/// Reports a refusal for a tenant and a guest, and makes the result of the call.
pub(crate) type Refuse<T> = Box<dyn FnOnce(Option<&Account>, &str) -> T + Send>;

impl GuestQueue {
    pub(super) fn of(account: &Arc<Account>, name: &str) -> Self {
        Self { account: Some(Arc::clone(account)), name: name.into(), id: OnceLock::new() }
    }

    pub(super) fn was_used(&self) -> bool {
        self.id.get().is_some()
    }

    /// The time limit that a new call would miss, if it would start too late.
    pub(super) fn refuses(&self, limits: TimeLimits, route: Route) -> Option<Limit> {
        let (id, limits) = (self.id.get()?, limits.filter_map(unless_distant));
        limits.in_order().next()?;
        update(|it, now| it.rules.refuses(*id, limits, route.0, now))
    }

    /// Its tenant, if that has used more than its cores.
    pub(super) fn owes_pause(&self) -> Option<&Arc<Account>> {
        self.account.as_ref().filter(|account| account.must_pause())
    }

    /// Polls `work` in its turns.
    pub(super) async fn run<T>(&self, mut work: BoxFuture<'static, T>, treatment: Treatment<T>) -> T {
        let Treatment { limits, attendance, route, is_awaited, may_hold_locks, mut refusal } = treatment;
        let limits = limits.filter_map(|at| unless_distant(at.duration_since(tokio::time::Instant::now())));
        let (is_refusable, is_urgent) = (refusal.is_some(), is_awaited || may_hold_locks);
        let (guest, cores) = (self.id(), self.cores());
        let arrive = |client| {
            update(|it, now| {
                it.rules.arrive(guest, Terms { limits, client, route: route.0, is_refusable, is_urgent }, cores, now)
            })
        };
        let id = attendance.map_or_else(|| arrive(Client::Waits), |it| it.arrive(arrive));
        let mut place = Place { id, has_finished: false };
        let waker = Waker::from(Arc::new(CallWaker(place.id)));
        let mut holds_locks = false;
        loop {
            if let (Answer::Refused, Some(refuse)) = (place.turn(self).await, refusal.take()) {
                return refuse(self.account.as_deref(), &self.name);
            }
            let clock = Clock::of_thread();
            let (polled, slice) =
                TimeSlice::record(Some(Instant::now()), || work.as_mut().poll(&mut Context::from_waker(&waker)));
            holds_locks = slice.holds_locks.unwrap_or(holds_locks);
            let turn = Turn { used: clock.elapsed(), is_urgent: is_awaited || holds_locks, cores: self.cores() };
            update(|it, now| it.rules.end_turn(place.id, turn, now));
            starvation::note_turn(guest.tenant);
            if let Poll::Ready(end) = polled {
                place.has_finished = true;
                return end;
            }
            // Also if the next turn is its own: tokio has to see timers, new tasks and an abort. Any turn wakes the task.
            futures_util::pending!();
        }
    }

    pub(super) fn tenant(&self) -> u64 {
        self.account.as_ref().map_or_else(|| self.id().tenant, |account| account.number)
    }

    fn id(&self) -> GuestId {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        *self.id.get_or_init(|| {
            let number = NEXT.fetch_add(1, Relaxed);
            // Accounts count upwards, so a guest without one is a tenant of its own.
            GuestId { tenant: self.account.as_ref().map_or(u64::MAX - number, |account| account.number), number }
        })
    }

    fn cores(&self) -> Option<f64> {
        self.account.as_ref()?.quotas().cores
    }
}

impl Drop for GuestQueue {
    fn drop(&mut self) {
        if let Some(id) = self.id.get() {
            update(|it, _| it.rules.forget(*id));
        }
    }
}

/// A call that the rules know, until this is dropped.
struct Place {
    id: CallId,
    has_finished: bool,
}

impl Place {
    /// Waits for a turn within the tenant's cores, or for the refusal.
    async fn turn(&self, guest: &GuestQueue) -> Answer {
        let answer = self.claim().await;
        let Some(account) = guest.owes_pause().filter(|_| answer == Answer::Compute) else { return answer };
        update(|it, _| it.rules.pause(self.id));
        account.pause().await;
        self.claim().await
    }

    fn claim(&self) -> impl Future<Output = Answer> {
        poll_fn(|cx| {
            let answer = update(|it, now| {
                it.tasks.entry(self.id).or_insert_with(|| cx.waker().clone());
                it.rules.claim(self.id, now)
            });
            if answer == Answer::Wait { Poll::Pending } else { Poll::Ready(answer) }
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        update(|it, now| {
            it.rules.leave(self.id, self.has_finished, now);
            it.tasks.remove(&self.id)
        });
    }
}

struct CallWaker(CallId);

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        update(|it, now| it.rules.wake(self.0, now));
    }
}
