//! The budget of the process: the memory mappings, the address space and the file descriptors that instances and code may take.
//!
//! A process without a free mapping can neither start a thread nor allocate, so it aborts. All runtimes therefore draw on one budget
//! before they map anything. What they draw is an estimate, which readings of the system correct.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Weak};
use std::time::Duration;
// Runtimes with paused clocks can share the budget, so only its simulation has tokio's clock.
#[cfg(not(test))]
use std::time::Instant;

use tokio::sync::oneshot;
#[cfg(test)]
use tokio::time::Instant;

use self::ledger::Ledger;
pub(crate) use self::ledger::{Amount, Purpose};
use self::reading::Reading;
use crate::error::NoRoom;
use crate::util::lock;
use crate::util::weak_set::WeakSet;

mod ledger;
pub(crate) mod metrics;
mod reading;
#[cfg(test)]
mod simulated;

/// The one budget of this process.
pub(crate) static BUDGET: LazyLock<ProcessBudget> = LazyLock::new(|| ProcessBudget::new(Reading::take));

/// The most calls that wait: of one tenant, and of all. The first one of a tenant can always wait, and so can inner calls.
const QUEUE: usize = 1_024;
const ALL_QUEUES: usize = 16 * QUEUE;

/// The system is read again when this part of the budget has been drawn since the last reading. That is well within the reserve.
const STEP: u64 = 32;

/// How long a reading is recent enough for a load, a refusal or a waiter.
const RECENT: Duration = Duration::from_secs(1);

/// How often one owner of idle instances is asked to give way. An instance that is still starting ends a little later.
const ASKED: usize = 256;

pub(crate) struct ProcessBudget {
    read_system: fn() -> Option<Reading>,
    /// [`RECENT`], except in the simulation that shows the stall without these readings.
    waiters_read_after: Duration,
    state: Mutex<State>,
    has_waiters: AtomicBool,
    spare: WeakSet<dyn SpareInstances>,
}

struct State {
    ledger: Ledger,
    read_at: Instant,
    /// The use at the last reading. Once that is old, the lowest use since.
    used_at_reading: Amount,
    /// None is empty.
    queues: BTreeMap<Purpose, VecDeque<Waiter>>,
}

struct Waiter {
    purpose: Purpose,
    /// How many calls its queue has served.
    served: Arc<AtomicU64>,
    need: Amount,
    answer: oneshot::Sender<Share>,
}

/// Instances that no caller has yet.
pub(crate) trait SpareInstances: Send + Sync {
    /// Ends at least one of them. False if there is none.
    fn give_way(&self) -> bool;

    /// What they were drawn for.
    fn purpose(&self) -> Purpose;
}

/// A part of the budget, until this is dropped. Drop it after what it stands for.
#[derive(derive_more::Debug)]
#[debug("Share({purpose:?}, {amount:?})")]
pub(crate) struct Share {
    budget: &'static ProcessBudget,
    purpose: Purpose,
    amount: Amount,
}

impl ProcessBudget {
    fn new(read_system: fn() -> Option<Reading>) -> Self {
        let mut ledger = Ledger::default();
        ledger.capacity = read_system().unwrap_or_else(Reading::assumed).capacity(Amount::default());
        let state = State { ledger, read_at: Instant::now(), used_at_reading: Amount::default(), queues: BTreeMap::new() };
        Self {
            read_system,
            waiters_read_after: RECENT,
            state: Mutex::new(state),
            has_waiters: AtomicBool::new(false),
            spare: WeakSet::default(),
        }
    }

    pub(crate) fn add_spare<S: SpareInstances + 'static>(&self, spare: &Arc<S>) {
        self.spare.insert(Arc::downgrade(spare) as Weak<dyn SpareInstances>);
    }

    /// A share, if it is free now.
    pub(crate) fn try_draw(&'static self, purpose: Purpose, need: Amount) -> Result<Share, NoRoom> {
        if need == Amount::default() {
            return Ok(Share { budget: self, purpose, amount: need });
        }
        let mut state = lock(&self.state);
        if state.needs_reading(purpose, need) {
            self.read_again(state);
            state = lock(&self.state);
        }
        let purpose = state.ledger.check(purpose, need)?;
        let share = self.grant(&mut state, purpose, need);
        metrics::report_use(state.ledger.used);
        Ok(share)
    }

    /// The same, but idle instances give way. So the caller must hold no lock of their pools.
    pub(crate) fn draw(&'static self, purpose: Purpose, need: Amount) -> Result<Share, NoRoom> {
        self.try_draw(purpose, need).or_else(|why| self.make_room(purpose, need, why)).inspect_err(|_| metrics::count_refusal())
    }

    /// The same for a call, which waits until `end`. An inner call asks for a new end while its queue moves.
    pub(crate) async fn wait(
        &'static self,
        purpose: Purpose,
        need: Amount,
        end: impl Fn() -> tokio::time::Instant,
    ) -> Result<Share, NoRoom> {
        let why = match self.try_draw(purpose, need).or_else(|why| self.make_room(purpose, need, why)) {
            Ok(share) => return Ok(share),
            Err(why) => why,
        };
        // Dropped after the place in the queue.
        let _leaving = SettleOnDrop(self);
        if let Some((mut answer, served)) = self.enqueue(purpose, need) {
            loop {
                let before = served.load(Relaxed);
                match tokio::time::timeout_at(end(), Box::pin(self.read_until(&mut answer))).await {
                    Ok(Some(share)) => return Ok(share),
                    Err(_) if purpose.is_inner() && served.load(Relaxed) > before && end() > tokio::time::Instant::now() => {}
                    _ => break,
                }
            }
        }
        metrics::count_refusal();
        Err(why)
    }

    /// Keeps the reading recent until a waiter has its answer. A reading counts an instance that begins or ends meanwhile as the
    /// service's own use. If all running calls then wait for inner ones, nothing else would correct it.
    async fn read_until(&'static self, answer: &mut oneshot::Receiver<Share>) -> Option<Share> {
        loop {
            if let Ok(share) = tokio::time::timeout(self.waiters_read_after, &mut *answer).await {
                return share.ok();
            }
            let state = lock(&self.state);
            if state.read_at.elapsed() > RECENT {
                self.read_again(state);
            }
        }
    }

    /// Reports all its gauges.
    pub(crate) fn report(&self) {
        let state = lock(&self.state);
        metrics::report_capacity(state.ledger.capacity);
        metrics::report_use(state.ledger.used);
        metrics::report_waiting(state.waiting());
    }

    fn enqueue(&'static self, purpose: Purpose, need: Amount) -> Option<(oneshot::Receiver<Share>, Arc<AtomicU64>)> {
        let mut state = lock(&self.state);
        // A queue of inner calls can be longer, and must not use up the room of the other tenants.
        let waiting = || state.queues.values().map(|queue| queue.len().min(QUEUE)).sum::<usize>();
        if !purpose.is_inner()
            && state.queues.get(&purpose.queue()).is_some_and(|queue| queue.len() >= QUEUE || waiting() >= ALL_QUEUES)
        {
            return None;
        }
        let (answer, place) = oneshot::channel();
        let queue = state.queues.entry(purpose.queue()).or_default();
        let served = queue.front().map_or_default(|first| Arc::clone(&first.served));
        queue.push_back(Waiter { purpose, served: Arc::clone(&served), need, answer });
        // Something may have been returned since the refusal.
        self.settle(state);
        Some((place, served))
    }

    fn make_room(&'static self, purpose: Purpose, need: Amount, why: NoRoom) -> Result<Share, NoRoom> {
        let state = lock(&self.state);
        // The first call in a queue has searched already.
        if state.queues.contains_key(&purpose.queue()) || !state.ledger.could_fit(purpose, need) {
            return Err(why);
        }
        drop(state);
        for spare in self.spare.members() {
            let must_give_way = || lock(&self.state).ledger.gives_way(spare.purpose(), purpose, why);
            for _ in (0..ASKED).take_while(|_| must_give_way() && spare.give_way()) {
                if let Ok(share) = self.try_draw(purpose, need) {
                    return Ok(share);
                }
            }
        }
        Err(why)
    }

    fn read_again(&'static self, mut state: MutexGuard<'_, State>) {
        let before = state.ledger.used;
        (state.read_at, state.used_at_reading) = (Instant::now(), before);
        drop(state);
        let Some(reading) = (self.read_system)() else { return };
        let mut state = lock(&self.state);
        state.ledger.capacity = reading.capacity(before.combine(state.ledger.used, u64::min));
        metrics::report_capacity(state.ledger.capacity);
        self.settle(state);
    }

    fn grant(&'static self, state: &mut State, purpose: Purpose, amount: Amount) -> Share {
        state.ledger.book(purpose, |held| held + amount);
        Share { budget: self, purpose, amount }
    }

    /// Gives shares to all waiters that can have one.
    fn settle(&'static self, mut state: MutexGuard<'_, State>) {
        let mut granted = Vec::new();
        if !state.queues.is_empty() {
            while let Some((purpose, Waiter { need, answer, served, .. })) = state.next_waiter() {
                served.fetch_add(1, Relaxed);
                granted.push((answer, self.grant(&mut state, purpose, need)));
            }
            self.has_waiters.store(!state.queues.is_empty(), Relaxed);
            metrics::report_waiting(state.waiting());
        }
        metrics::report_use(state.ledger.used);
        // The share of a call that leaves just now is dropped, which needs the lock.
        drop(state);
        for (answer, share) in granted {
            let _ = answer.send(share);
        }
    }
}

impl State {
    fn waiting(&self) -> usize {
        self.queues.values().map(VecDeque::len).sum()
    }

    fn needs_reading(&mut self, purpose: Purpose, need: Amount) -> bool {
        if self.read_at.elapsed() > RECENT {
            if matches!(purpose, Purpose::Code { .. } | Purpose::Pool) || self.ledger.check(purpose, need).is_err() {
                return true;
            }
            self.used_at_reading = self.used_at_reading.combine(self.ledger.used, u64::min);
        }
        (self.ledger.used - self.used_at_reading) * STEP - self.ledger.capacity != Amount::default()
    }

    /// Inner calls come first, because their end frees more room. Then comes the tenant that has the least, and of its calls the innermost.
    fn next_waiter(&mut self) -> Option<(Purpose, Waiter)> {
        let Self { queues, ledger, .. } = self;
        queues.retain(|_, queue| {
            while queue.pop_front_if(|waiter| waiter.answer.is_closed()).is_some() {}
            !queue.is_empty()
        });
        let fitting = queues.iter_mut().filter_map(|(wanted, queue)| {
            Some((*wanted, ledger.check(queue.front()?.purpose, queue.front()?.need).ok()?, queue))
        });
        let (_, purpose, queue) =
            fitting.min_by_key(|(wanted, ..)| (!wanted.is_inner(), ledger.held(*wanted).0, Reverse(*wanted)))?;
        Some((purpose, queue.pop_front()?))
    }
}

/// Removes a call that has left from its queue.
struct SettleOnDrop(&'static ProcessBudget);

impl Drop for SettleOnDrop {
    fn drop(&mut self) {
        self.0.settle(lock(&self.0.state));
    }
}

impl Share {
    /// Whether a call waits to which an idle instance with this share would have to give way.
    pub(crate) fn is_wanted(&self) -> bool {
        if matches!(self.purpose, Purpose::Overdraft { .. }) {
            return true;
        }
        self.budget.has_waiters.load(Relaxed) && self.amount != Amount::default() && {
            let State { ledger, queues, .. } = &*lock(&self.budget.state);
            let mut refusals = queues
                .iter()
                .filter_map(|(wanted, queue)| Some((*wanted, ledger.check(queue.front()?.purpose, queue.front()?.need).err()?)));
            refusals.any(|(wanted, why)| ledger.gives_way(self.purpose, wanted, why))
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.amount != Amount::default() {
            let mut state = lock(&self.budget.state);
            state.ledger.book(self.purpose, |held| held - self.amount);
            self.budget.settle(state);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use futures_util::future::join_all;
    use futures_util::poll;

    use super::*;

    const INSTANCE: Amount = Amount([10, 0, 0]);
    const LIMIT: Amount = Amount([7_200, 0, 0]);
    const CALL: Purpose = Purpose::Call { tenant: 1, depth: 0, calls_others: false };

    fn budget() -> &'static ProcessBudget {
        Box::leak(Box::new(ProcessBudget::new(|| Some(Reading { limit: LIMIT, used: Amount::default() }))))
    }

    fn fill(budget: &'static ProcessBudget, purpose: Purpose) -> Vec<Share> {
        std::iter::from_fn(|| budget.draw(purpose, INSTANCE).ok()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn budget_lets_a_bounded_number_of_calls_wait_in_order_for_a_limited_time() {
        let (budget, end) = (budget(), tokio::time::Instant::now() + Duration::from_secs(1));
        let (mut running, mut waiting) = (fill(budget, CALL), VecDeque::new());
        assert!(!running[0].is_wanted());
        for _ in 0..QUEUE {
            let mut call = Box::pin(budget.wait(CALL, INSTANCE, move || end));
            assert!(poll!(&mut call).is_pending());
            waiting.push_back(call);
        }
        assert!(budget.wait(CALL, INSTANCE, move || end).await.is_err() && tokio::time::Instant::now() < end);
        assert!(running[0].is_wanted());
        drop((waiting.pop_front(), running.pop()));
        running.push(waiting.pop_front().unwrap().await.unwrap());
        for call in waiting {
            assert!(call.await.unwrap_err().is_share);
        }
        assert!(!running[0].is_wanted());
        drop(running);
        assert_eq!(lock(&budget.state).ledger.used, Amount::default());
    }

    #[tokio::test(start_paused = true)]
    async fn budget_lets_inner_calls_wait_while_their_queue_moves() {
        let (budget, inner) = (budget(), Purpose::Call { tenant: 1, depth: 1, calls_others: false });
        let (mut running, second) = (fill(budget, inner), Duration::from_secs(1));
        let call = async |_| {
            let _share = budget.wait(inner, INSTANCE, || tokio::time::Instant::now() + second).await.ok()?;
            tokio::time::sleep(second / 3).await;
            Some(())
        };
        assert_eq!(join_all((0..20).map(call)).await, [None; 20]);
        running.pop();
        assert_eq!(join_all((0..20).map(call)).await, [Some(()); 20]);
    }

    #[tokio::test(start_paused = true)]
    async fn budget_corrects_a_wrong_reading_while_a_call_waits() {
        let (budget, end) = (budget(), tokio::time::Instant::now() + RECENT * 5);
        lock(&budget.state).ledger.capacity = Amount::default();
        let mut call = Box::pin(budget.wait(CALL, INSTANCE, move || end));
        assert!(poll!(&mut call).is_pending());
        lock(&budget.state).read_at -= RECENT * 2;
        assert!(call.await.is_ok());
    }

    #[test]
    fn budget_lets_neighbours_wait_beside_a_flood_of_inner_calls() {
        let (budget, never_free) = (budget(), LIMIT + LIMIT);
        let inner = Purpose::Call { tenant: 2, depth: 1, calls_others: false };
        let waiting: Vec<_> =
            std::iter::repeat_n(inner, ALL_QUEUES).chain([CALL; 2]).map(|it| budget.enqueue(it, never_free)).collect();
        assert!(waiting.iter().all(Option::is_some));
    }

    struct Idle(Mutex<Vec<Share>>);

    impl SpareInstances for Idle {
        fn give_way(&self) -> bool {
            lock(&self.0).pop().is_some()
        }

        fn purpose(&self) -> Purpose {
            CALL
        }
    }

    #[test]
    fn budget_ends_idle_instances_of_a_tenant_that_has_more() {
        let budget = budget();
        let idle = Arc::new(Idle(Mutex::new(fill(budget, CALL))));
        budget.add_spare(&idle);
        let before = lock(&idle.0).len();
        assert!(budget.draw(Purpose::Code { tenant: Some(2) }, LIMIT).is_err());
        assert_eq!(lock(&idle.0).len(), before, "they have ended for something that can never fit");
        let running = fill(budget, Purpose::Call { tenant: 2, depth: 0, calls_others: false });
        assert!(running.len().abs_diff(lock(&idle.0).len()) <= 2, "{}", running.len());
    }

    #[test]
    fn budget_leaves_the_reserve_also_if_the_service_has_grown() {
        static MAPPED: AtomicU64 = AtomicU64::new(0);
        let budget: &ProcessBudget = Box::leak(Box::new(ProcessBudget::new(|| {
            Some(Reading { limit: LIMIT, used: Amount([MAPPED.load(Relaxed), 0, 0]) })
        })));
        MAPPED.store(5_000, Relaxed);
        let draw = || budget.draw(Purpose::Stage, INSTANCE).ok().inspect(|_| _ = MAPPED.fetch_add(10, Relaxed));
        let _running: Vec<_> = std::iter::from_fn(draw).collect();
        assert_eq!(MAPPED.load(Relaxed), 6_600);
    }
}
