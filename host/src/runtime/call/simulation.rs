//! Simulates the limits together: the real ranking, permits, turns, slots and budget, on a paused clock. Guests only sleep, take their
//! tenant's lock and call each other. The [scheduler](crate::runtime::cpu::scheduler) has a simulation of its own.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::capacity::{Capacity, Slots};
use super::context::CallContext;
use super::meter::Meters;
use super::permits::{Permits, SharedLimits, free_capacity};
use super::ranking::{Origin, Ranking, RequestLimits};
use super::refusal::Reason;
use super::supervisor::Deadline;
use crate::account::turns::{Rank, Turns};
use crate::account::{Account, TenantQuotas};
use crate::engine::budget::{Amount, ProcessBudget, Purpose, SpareInstances};
use crate::error::TenantClosed;
use crate::util::lock;

const SECOND: Duration = Duration::from_secs(1);

/// Longer than all the work of a run. So a call that waits for this long is in a deadlock.
const PATIENCE: Duration = Duration::from_mins(3);

/// The limits and the load of one run. Chances are percentages.
#[derive(Debug, Clone, Copy, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
struct Setup {
    seed: u64,
    tenants: u64,
    calls: Option<usize>,
    /// Without it, no call is a request.
    http_concurrency: Option<usize>,
    reserve_instances: u32,
    /// The address space. An instance takes 4 GiB.
    gibibytes: u64,
    wait: Duration,
    deadline: Option<Duration>,
    /// The most calls around a call.
    depth: usize,
    /// How many nested calls a call makes at once, at most.
    fan_out: u64,
    /// That a caller keeps an instance with its tenant's lock, and that a call waits for this lock.
    holders: u64,
    /// That a caller stops polling.
    parked: u64,
    /// That an instance stays idle after its call.
    reuse: u64,
    /// That a nested call ends while another thread reads the system.
    overlap: u64,
    /// Its caller then ends during that reading too, so that a waiter can take the place.
    overlap_ends_caller: bool,
    /// All nested calls go to the first tenant.
    has_one_callee: bool,
    removes_tenant: bool,
    /// Takes the readings out of `ProcessBudget::read_until`.
    waiters_never_read: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Served,
    Refused(Reason),
    Deadline,
}

/// `SplitMix64`.
struct Random(AtomicU64);

impl Random {
    fn below(&self, end: u64) -> u64 {
        let mixed = self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Relaxed);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }

    fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent
    }

    fn millis(&self, end: u64) -> Duration {
        Duration::from_millis(self.below(end))
    }

    fn pick<T: Clone>(&self, all: &[T]) -> T {
        all[usize::try_from(self.below(all.len() as u64)).unwrap()].clone()
    }
}

/// The one guest of a tenant.
struct Guest {
    account: Arc<Account>,
    calls: Arc<Turns>,
    requests: Arc<Turns>,
    slots: Arc<Slots>,
    budget: &'static ProcessBudget,
    lock: tokio::sync::Mutex<()>,
    idle: Mutex<Vec<Capacity>>,
}

impl SharedLimits for Arc<Guest> {
    fn guest(&self) -> &Arc<str> {
        self.account.id()
    }

    fn account(&self) -> &Arc<Account> {
        &self.account
    }

    fn calls(&self) -> &Arc<Turns> {
        &self.calls
    }

    fn slots(&self) -> &Slots {
        &self.slots
    }

    fn budget(&self) -> &'static ProcessBudget {
        self.budget
    }
}

impl SpareInstances for Guest {
    fn give_way(&self) -> bool {
        let instance = lock(&self.idle).pop();
        instance.is_some()
    }

    fn purpose(&self) -> Purpose {
        Purpose::Warm { tenant: self.account.number }
    }
}

/// Another thread can end it.
type Instance = Mutex<Option<Capacity>>;

/// The instances of a nested call and of its caller.
type Ending = Mutex<[Weak<Instance>; 2]>;

struct Admitted {
    context: Arc<CallContext>,
    deadline: Option<Deadline>,
    instance: Arc<Instance>,
    permits: Permits,
}

struct World {
    setup: Setup,
    random: Arc<Random>,
    guests: Vec<Arc<Guest>>,
    /// The newest nested call that has nothing left to do but to end.
    ending: Arc<Ending>,
    /// The calls whose callers have stopped polling for good.
    parked: Mutex<Vec<BoxFuture<'static, ()>>>,
    ends: Mutex<Vec<End>>,
}

impl World {
    fn new(setup: Setup) -> Arc<Self> {
        let (random, ending) = (Arc::new(Random(setup.seed.into())), Arc::<Ending>::default());
        let theirs = (Arc::clone(&random), Arc::clone(&ending));
        let budget = ProcessBudget::simulated(setup.gibibytes, !setup.waiters_never_read, move || {
            let [nested, caller] = lock(&theirs.1).each_ref().map(Weak::upgrade);
            if nested.is_some() && theirs.0.chance(setup.overlap) {
                for instance in [nested, caller.filter(|_| setup.overlap_ends_caller)].into_iter().flatten() {
                    lock(&instance).take();
                }
            }
        });
        let slots = Arc::new(Slots::new(setup.reserve_instances));
        let guest = |number: u64| {
            let guest = Arc::new(Guest {
                account: Account::new(&number.to_string(), TenantQuotas::default().wait(setup.wait), true, None),
                calls: Turns::new(setup.calls),
                requests: Turns::new(setup.http_concurrency),
                slots: Arc::clone(&slots),
                budget,
                lock: tokio::sync::Mutex::default(),
                idle: Mutex::default(),
            });
            slots.add_spare(&guest);
            budget.add_spare(&guest);
            guest
        };
        let guests = (0..setup.tenants).map(guest).collect();
        Arc::new(Self { setup, random, guests, ending, parked: Mutex::default(), ends: Mutex::default() })
    }

    /// The steps of `Loaded::admit` and `Loaded::reserve` that take permits.
    async fn admit(&self, guest: &Arc<Guest>, origin: Origin<'_>, outer: Option<Arc<CallContext>>) -> Result<Admitted, Reason> {
        let depth = outer.as_deref().map_or(0, CallContext::depth);
        let (ranking, mut permits) = (Ranking::of(origin, depth, self.setup.deadline), Permits::default());
        permits.take_turns(guest, origin, &ranking, outer.as_ref()).await.map_err(|why| why.reason)?;
        let (context, deadline) =
            (CallContext::new(guest, outer, &permits, Meters::default(), None), ranking.deadline.map(Deadline::after));
        let purpose = Purpose::Call { tenant: guest.account.number, depth: ranking.depth, calls_others: true };
        let capacity = if matches!(origin, Origin::Instance { .. }) {
            None
        } else if let Some(capacity) = free_capacity(guest, purpose, Amount::MEMORY) {
            Some(capacity)
        } else {
            Some(permits.wait_for_capacity(guest, deadline, purpose, Amount::MEMORY, None).await.map_err(|why| why.reason)?)
        };
        Ok(Admitted { context, deadline, instance: Arc::new(Mutex::new(capacity)), permits })
    }

    fn call(self: Arc<Self>, outer: Option<Arc<CallContext>>, caller: Weak<Instance>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let callees = if self.setup.has_one_callee && outer.is_some() { &self.guests[..1] } else { &self.guests[..] };
            let (guest, wait) = (self.random.pick(callees), self.setup.wait);
            let concurrency = self.setup.http_concurrency.filter(|_| self.random.chance(50));
            let limits =
                concurrency.map(|concurrency| RequestLimits { turns: &guest.requests, concurrency, wait, response: wait });
            let end = match self.admit(&guest, limits.as_ref().map_or(Origin::Call, Origin::Request), outer).await {
                // The task stands for the supervisor, which ends a running call without its caller.
                Ok(call) => {
                    AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self).run(Arc::clone(&guest), call, caller))).await.unwrap()
                }
                Err(reason) => End::Refused(reason),
            };
            lock(&self.ends).push(end);
        })
    }

    async fn run(self: Arc<Self>, guest: Arc<Guest>, call: Admitted, caller: Weak<Instance>) -> End {
        let Admitted { context, deadline, instance, permits } = call;
        let work = async {
            let depth = context.depth() - 1;
            if depth == 0 {
                // The database of the platform answers when all callers have come.
                sleep(Duration::from_millis(100) + self.random.millis(3)).await;
                if self.random.chance(self.setup.holders) {
                    drop(guest.lock.lock().await);
                }
            }
            if depth < self.setup.depth {
                join_all((0..=self.random.below(self.setup.fan_out)).map(|_| self.call_inside(&context, &instance))).await;
            } else {
                *lock(&self.ending) = [Arc::downgrade(&instance), caller];
            }
            sleep(self.random.millis(20)).await;
        };
        let end = timeout_at(deadline.map_or_else(|| Instant::now() + PATIENCE * 100, |it| it.at), work).await;
        let capacity = lock(&instance).take();
        let kept = capacity.filter(|capacity| self.random.chance(self.setup.reuse) && !capacity.share.is_wanted());
        lock(&guest.idle).extend(kept);
        drop(permits);
        end.map_or(End::Deadline, |()| End::Served)
    }

    async fn call_inside(self: &Arc<Self>, outer: &Arc<CallContext>, caller: &Arc<Instance>) {
        let mut call = Arc::clone(self).call(Some(Arc::clone(outer)), Arc::downgrade(caller));
        if self.random.chance(self.setup.parked) {
            let Err(_) = timeout(self.random.millis(20), &mut call).await else { return };
            // A guest that computes does not poll its imports.
            sleep(self.random.millis(3_000)).await;
        }
        call.await;
    }

    /// Takes the lock in one call of an instance, and releases it in the next.
    async fn hold(&self) -> Result<(), Reason> {
        let guest = self.random.pick(&self.guests);
        let Admitted { instance: _instance, permits, .. } = self.admit(&guest, Origin::Call, None).await?;
        let _guard = guest.lock.lock().await;
        drop(permits);
        sleep(self.random.millis(300)).await;
        let (began, release) = (Instant::now(), self.admit(&guest, Origin::Instance { holds_locks: true }, None).await);
        assert!(release.is_ok() && began.elapsed().is_zero(), "a holder had to wait: {:?}", self.setup);
        Ok(())
    }

    async fn caller(self: Arc<Self>) {
        sleep(self.random.millis(100)).await;
        if self.random.chance(self.setup.holders) {
            let end = self.hold().await.map_or_else(End::Refused, |()| End::Served);
            return lock(&self.ends).push(end);
        }
        let mut call = Arc::clone(&self).call(None, Weak::new());
        if !self.random.chance(self.setup.parked) {
            return call.await;
        }
        // Only a deadline takes the permits from a caller that keeps its call, so the other callers drop theirs.
        if timeout(self.random.millis(200), &mut call).await.is_err() && self.setup.deadline.is_some() {
            lock(&self.parked).push(call);
        }
    }

    fn check_permits(&self) {
        let setup = self.setup;
        self.guests.iter().for_each(|guest| while guest.give_way() {});
        for guest in &self.guests {
            for (turns, max) in [(&guest.calls, setup.calls), (&guest.requests, setup.http_concurrency)] {
                assert_eq!(turns.running(), 0, "{setup:?}");
                // A nested call would also get the turn of a call that still counts as blocked.
                let free: Vec<_> = std::iter::from_fn(|| turns.take(Rank::Inner).ok()).take(100).collect();
                assert_eq!(free.len(), max.unwrap_or(100), "{setup:?}");
            }
            let free: Vec<_> = (0..setup.reserve_instances).map(|_| guest.slots.try_take()).collect();
            assert!(free.iter().all(Option::is_some) && guest.budget.is_unused(), "{setup:?}");
        }
    }
}

/// Checks that every call ends and every permit returns. Returns how the calls have ended.
fn simulate(setup: Setup) -> Vec<End> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let world = World::new(setup);
        let callers = join_all((0..24).map(|_| tokio::spawn(Arc::clone(&world).caller())));
        if setup.removes_tenant {
            sleep(world.random.millis(300)).await;
            world.guests[0].account.close(TenantClosed::Removed { tenant: "0".to_owned() });
        }
        let ended = timeout(PATIENCE * 50, callers).await.unwrap_or_else(|_| panic!("a call never ends: {setup:?}"));
        ended.into_iter().for_each(Result::unwrap);
        // The parked calls still exist, and nobody polls them.
        sleep(PATIENCE * 2).await;
        world.check_permits();
        let parked = std::mem::take(&mut *lock(&world.parked));
        join_all(parked).await;
        world.check_permits();
        std::mem::take(&mut *lock(&world.ends))
    })
}

/// The seeds with which a call was not served, each with the first such end.
fn failures(seeds: u64, setup: impl Fn(u64) -> Setup) -> Vec<(u64, End)> {
    (0..seeds).filter_map(|seed| Some((seed, simulate(setup(seed)).into_iter().find(|end| *end != End::Served)?))).collect()
}

/// What `inner_calls_have_room_in_a_small_budget` does with real instances: six calls fill the budget, and each makes a nested call.
fn small_budget(seed: u64) -> Setup {
    Setup { seed, tenants: 1, gibibytes: 32, wait: PATIENCE, depth: 1, fan_out: 1, ..Setup::default() }
}

#[test]
fn admission_ends_every_call_and_returns_every_permit() {
    let setup = |seed: u64| {
        let random = Random(AtomicU64::new(!seed));
        Setup {
            seed,
            tenants: random.pick(&[1, 2, 4]),
            calls: random.pick(&[None, Some(1), Some(3)]),
            http_concurrency: random.pick(&[None, Some(1), Some(4)]),
            reserve_instances: random.pick(&[0, 0, 3, 10]),
            gibibytes: random.pick(&[16, 32, 256]),
            wait: random.pick(&[SECOND / 10, SECOND, SECOND * 10]),
            deadline: random.pick(&[None, Some(SECOND / 4), Some(SECOND * 5)]),
            depth: random.pick(&[0, 1, 3]),
            fan_out: 2,
            holders: random.pick(&[0, 20]),
            parked: random.pick(&[0, 30]),
            reuse: random.pick(&[0, 50]),
            overlap: random.pick(&[0, 30]),
            overlap_ends_caller: random.chance(50),
            has_one_callee: random.chance(20),
            removes_tenant: random.chance(15),
            waiters_never_read: false,
        }
    };
    let ends: Vec<_> = (0..200).flat_map(|seed| simulate(setup(seed))).collect();
    let reasons = [
        Reason::HttpConcurrency,
        Reason::Calls,
        Reason::ReserveInstances,
        Reason::ProcessBudget,
        Reason::NotPolled,
        Reason::Closed,
    ];
    for end in reasons.map(End::Refused).into_iter().chain([End::Served, End::Deadline]) {
        assert!(ends.contains(&end), "no seed reaches {end:?}");
    }
}

#[test]
fn admission_serves_patient_callers_of_one_tenant_under_all_limits() {
    let setup = |seed| Setup { calls: Some(8), http_concurrency: Some(2), fan_out: 3, holders: 20, ..small_budget(seed) };
    assert_eq!(failures(40, setup), []);
}

#[test]
fn admission_serves_tenants_that_call_each_other_with_few_turns() {
    let setup = |seed| Setup { tenants: 3, calls: Some(2), gibibytes: 1_024, depth: 2, holders: 20, ..small_budget(seed) };
    assert_eq!(failures(40, setup), []);
}

#[test]
fn admission_serves_tenants_that_call_each_other_in_a_small_budget() {
    assert_eq!(failures(40, |seed| Setup { tenants: 4, calls: Some(2), ..small_budget(seed) }), []);
}

/// A known limit. The callee's own call has its only turn and waits for room, which its callers fill while they wait for that turn.
#[test]
fn admission_ends_a_cycle_of_turns_and_room_only_after_wait() {
    let run = |calls, gibibytes| {
        failures(40, |seed| Setup { tenants: 7, calls, gibibytes, has_one_callee: true, ..small_budget(seed) })
    };
    assert_ne!(run(Some(1), 32), []);
    assert_eq!((run(None, 32), run(Some(1), 1_024)), (vec![], vec![]), "it takes both limits");
}

/// The reading counts the nested call's instance as the service's own, so the budget loses the room that it keeps for nested calls.
#[test]
fn admission_stalls_nested_calls_only_after_a_wrong_reading_that_no_waiter_corrects() {
    let stalling = |seed| Setup { overlap: 30, overlap_ends_caller: true, waiters_never_read: true, ..small_budget(seed) };
    let stalls = failures(40, stalling);
    println!("{} of 40 seeds stall without the readings of waiters", stalls.len());
    assert!(!stalls.is_empty() && stalls.iter().all(|(_, end)| *end == End::Refused(Reason::ProcessBudget)), "{stalls:?}");
    assert_eq!(failures(40, |seed| Setup { waiters_never_read: false, ..stalling(seed) }), [], "waiters read again");
    assert_eq!(failures(40, |seed| Setup { overlap: 0, ..stalling(seed) }), [], "all readings are right");
    assert_eq!(failures(40, |seed| Setup { overlap_ends_caller: false, ..stalling(seed) }), [], "the caller's end makes room");
}
