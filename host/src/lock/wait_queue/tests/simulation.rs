//! Two processes with a queue each, an outsider without one, and a store that answers late, or not at all.

use std::num::NonZeroU32;
use std::time::Duration;

use futures_util::FutureExt;
use proptest::prelude::*;
use tokio::time::Instant;

use self::events::{Contender, Event, Fate, events};
use super::{MS, span};
use crate::clock::Millis;
use crate::error::{Error, Unavailable, UnavailableReason};
use crate::lock::wait_queue::queue::*;
use crate::names::{LockKeys, LockMode, Prefix};
use crate::store::memory::MemoryStore;
use crate::store::{AcquireRequest, Attempt, LeaseStatus, LockStore, Notification, QueueMode, Release, Token, Watch};

mod events;

const LEASE: Duration = Duration::from_secs(2);

/// How many requests a queue has under way at most, for a lock with several holders.
const MAX_IN_FLIGHT: usize = 4;

/// What the processes want.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    ReadWrite,
    /// Two of them.
    Permits,
}

/// One process.
struct Process {
    queue: WaitQueue<u64>,
    watch: Watch,
    /// A waiter in the queue.
    waiters: Vec<Waiting>,
    /// An attempt outside the queue.
    attempts: Vec<PendingAttempt>,
    /// The requests of the queue whose answers it has not received yet.
    asked: Vec<(WaiterId, Instant, Option<Attempt>)>,
    /// The tokens by which it believes to hold the lock, the mode of each, and until when. There is at most one for a plain lock.
    holds: Vec<(LockKeys, Token, Instant)>,
    /// How many waiters have joined the queue.
    joined: u64,
}

struct Waiting {
    id: WaiterId,
    /// Identifies it when it is woken.
    reply: u64,
    lock: LockKeys,
    request: AcquireRequest,
    contender: Contender,
    /// The store may know of it, whatever the queue says.
    open: bool,
}

struct PendingAttempt {
    lock: LockKeys,
    request: AcquireRequest,
    contender: Contender,
    queueing: QueueMode,
    open: bool,
    sent: Instant,
    answer: Option<Attempt>,
}

struct Simulation {
    store: MemoryStore,
    kind: Kind,
    processes: Vec<Process>,
    late: Vec<(LockKeys, AcquireRequest, QueueMode)>,
    outsider: Option<Token>,
}

/// The embedded store answers at once.
fn done<T>(reply: crate::store::Reply<'_, T>) -> Result<T, Error> {
    reply.now_or_never().unwrap()
}

fn request() -> AcquireRequest {
    AcquireRequest { token: Token::random().unwrap(), lease: Some(Millis::new("lease", LEASE).unwrap()), kept: span(800) }
}

fn timed_out_error() -> Error {
    Unavailable { store: "memory:".to_owned(), why: UnavailableReason::TimedOut(MS) }.into()
}

impl Kind {
    /// The mode that a contender wants.
    fn lock(self, writes: bool) -> LockKeys {
        let mode = match self {
            Self::Plain => return LockKeys::new(&Prefix::default(), "lock").unwrap(),
            Self::ReadWrite if writes => LockMode::Writer,
            Self::ReadWrite => LockMode::Reader,
            Self::Permits => LockMode::Permit { of: NonZeroU32::new(2).unwrap() },
        };
        LockKeys::with_mode(&Prefix::default(), "lock", mode).unwrap()
    }
}

impl Contender {
    fn is_fair(self, kind: Kind) -> bool {
        self.fair || kind != Kind::Plain
    }

    fn places(self) -> usize {
        if self.few { 2 } else { usize::MAX }
    }
}

impl Simulation {
    fn new(kind: Kind) -> Self {
        let store = MemoryStore::new();
        let process = || {
            let mut queue = WaitQueue::new(Instant::now());
            let watch = done(store.watch(&kind.lock(false))).unwrap();
            queue.set_listening(true, Instant::now());
            Process { queue, watch, waiters: Vec::new(), attempts: Vec::new(), asked: Vec::new(), holds: Vec::new(), joined: 0 }
        };
        let processes = vec![process(), process()];
        Self { store, kind, processes, late: Vec::new(), outsider: None }
    }

    /// Asks the store. Returns nothing for a token that was given up, as its contender does not care.
    fn ask(&mut self, lock: &LockKeys, request: &AcquireRequest, queueing: QueueMode, fate: Fate) -> Option<Attempt> {
        match fate {
            Fate::Answered | Fate::Unheard => {
                let answer = done(self.store.attempt(lock, request, queueing)).ok();
                answer.filter(|_| fate == Fate::Answered)
            }
            Fate::Late => {
                self.late.push((lock.clone(), request.clone(), queueing));
                None
            }
            Fate::Lost => None,
        }
    }

    fn join(&mut self, at: usize, request: AcquireRequest, contender: Contender, queued: bool, open: bool) {
        let (lock, fair, places) = (self.kind.lock(contender.writes), contender.is_fair(self.kind), contender.places());
        let process = &mut self.processes[at];
        let reply = process.joined;
        process.joined += 1;
        let (poll_interval, full_lease) = (span(100), if reply.is_multiple_of(3) { FullLease::Never } else { FullLease::Wanted });
        let arrival =
            NewWaiter { lock: lock.clone(), request: request.clone(), fair, places, poll_interval, queued, full_lease, reply };
        let (id, woken) = process.queue.join(arrival, Instant::now());
        process.waiters.push(Waiting { id, reply, lock, request, contender, open });
        self.wake(at, woken);
    }

    /// Does what an acquire does before it joins the queue.
    fn begin_attempt(&mut self, at: usize, request: AcquireRequest, contender: Contender, must_ask: bool, fate: Fate) {
        let (lock, fair) = (self.kind.lock(contender.writes), contender.is_fair(self.kind));
        let (queue, alone) = (&mut self.processes[at].queue, self.kind == Kind::Plain);
        if !must_ask && if alone { queue.is_occupied() } else { queue.is_full(contender.places()) } {
            return self.join(at, request, contender, false, false);
        }
        let has_room = if alone { queue.is_empty() } else { !queue.is_full(contender.places()) };
        let joins = has_room && queue.is_listening();
        queue.begin_attempt(request.token.clone(), Instant::now());
        let queueing = QueueMode { joins, fair, brief: false };
        let (sent, answer) = (Instant::now(), self.ask(&lock, &request, queueing, fate));
        let open = must_ask || joins || answer.is_none();
        self.processes[at].attempts.push(PendingAttempt { lock, request, contender, queueing, open, sent, answer });
    }

    fn end_attempt(&mut self, at: usize) {
        let (now, process) = (Instant::now(), &mut self.processes[at]);
        let Some(PendingAttempt { lock, request, contender, queueing, mut open, sent, answer }) = process.attempts.pop() else {
            return;
        };
        match answer {
            Some(Attempt::Acquired { .. }) if sent + LEASE > now => {
                process.queue.mark_held(request.token.clone());
                process.queue.end_attempt(&request.token);
                process.mark_held(lock, request.token, sent + LEASE);
                return;
            }
            // The lease has ended by now.
            Some(Attempt::Acquired { .. }) => open = true,
            Some(Attempt::Busy { lease_left, fence }) => {
                process.queue.record_busy_attempt(&request.token, lease_left, fence, sent, now);
            }
            None => process.queue.record_failure(timed_out_error(), now, 0),
        }
        let token = request.token.clone();
        self.join(at, request, contender, queueing.joins, open);
        self.processes[at].queue.end_attempt(&token);
    }

    fn wake(&mut self, at: usize, woken: Option<(u64, Wakeup)>) {
        let Some((reply, turn)) = woken else { return };
        let process = &mut self.processes[at];
        let waiter = process.waiters.iter().position(|waiter| waiter.reply == reply).unwrap();
        let Waiting { lock, request, contender, .. } = process.waiters.remove(waiter);
        process.queue.accept(&request.token);
        match turn {
            Wakeup::HandedOff { sent, .. } => process.mark_held(lock, request.token, sent + LEASE),
            Wakeup::TakenBack => panic!("all waiters here are polled, and none joins with a full lease"),
            Wakeup::Granted { sent, left, .. } if sent + left > Instant::now() => {
                process.mark_held(lock, request.token, sent + left);
            }
            Wakeup::Granted { .. } | Wakeup::AskAgain => self.begin_attempt(at, request, contender, true, Fate::Answered),
            Wakeup::Failed(error) => panic!("{error}"),
        }
    }

    fn leave(&mut self, at: usize, waiter: usize) {
        let process = &mut self.processes[at];
        if waiter >= process.waiters.len() {
            return;
        }
        let Waiting { id, lock, request, open, .. } = process.waiters.remove(waiter);
        if process.queue.leave(id, Instant::now()).unwrap() || open {
            let release = Release { withdraws: Some(&request), ..Release::of(&request.token) };
            done(self.store.release(&lock, release)).unwrap();
            process.queue.mark_released(&request.token, Instant::now());
        }
    }

    fn release(&mut self, at: usize, hold: usize, known: bool) {
        let now = Instant::now();
        let process = &mut self.processes[at];
        if process.holds.is_empty() {
            return;
        }
        let (lock, token, _) = process.holds.remove(hold % process.holds.len());
        let offer = process.queue.offer();
        let release = HandoffOffer::release(offer.as_ref(), &token, None);
        let outcome = done(self.store.release(&lock, release)).ok().filter(|_| known);
        let woken = offer.and_then(|offer| process.queue.on_handoff(&offer, outcome, now, now));
        process.queue.mark_released(&token, now);
        self.wake(at, woken);
    }

    fn answer(&mut self, at: usize, which: usize) {
        let (now, process) = (Instant::now(), &mut self.processes[at]);
        if process.asked.is_empty() {
            return;
        }
        let woken = match process.asked.remove(which % process.asked.len()) {
            (id, sent, Some(answer)) => process.queue.on_answer(id, answer, sent, now),
            (id, _, None) => process.queue.on_failure(id, timed_out_error(), true, now, 0),
        };
        self.wake(at, woken);
    }

    fn happen(&mut self, at: usize, event: Event) {
        let now = Instant::now();
        let process = &mut self.processes[at];
        match event {
            Event::Join { contender } => self.join(at, request(), contender, false, false),
            Event::Attempt { contender, fate } => self.begin_attempt(at, request(), contender, false, fate),
            Event::AttemptAnswered => self.end_attempt(at),
            Event::Leave { at: waiter } => self.leave(at, waiter),
            Event::Step { fate } => {
                let most = if self.kind == Kind::Plain { 1 } else { MAX_IN_FLIGHT };
                let step = match process.asked.len() {
                    0 => process.queue.next_action(now, 0),
                    some if some < most => process.queue.next_action_while_asking(now, 0),
                    _ => QueueAction::Idle,
                };
                if let QueueAction::Ask { id, lock, request, queueing } = step {
                    let answer = self.ask(&lock, &request, queueing, fate);
                    self.processes[at].asked.push((id, now, answer));
                }
            }
            Event::Answer { at: which } => self.answer(at, which),
            Event::Hear => {
                if let Some(notification) = process.watch.next().now_or_never() {
                    let woken = process.queue.on_notification(notification, now);
                    self.wake(at, woken);
                }
            }
            Event::Doubt => assert!(process.queue.on_notification(Notification::Doubt, now).is_none()),
            Event::Release { at: hold, known } => self.release(at, hold, known),
            Event::Die => {
                if let Some((_, token, _)) = process.holds.pop() {
                    process.queue.mark_released(&token, now);
                }
            }
            Event::Deliver => {
                if let Some((lock, request, queueing)) = self.late.pop() {
                    _ = self.ask(&lock, &request, queueing, Fate::Unheard);
                }
            }
            Event::Outsider => self.outsider(),
            Event::Pass { .. } => {}
        }
    }

    fn outsider(&mut self) {
        let lock = self.kind.lock(true);
        if let Some(token) = self.outsider.take() {
            done(self.store.release(&lock, Release::of(&token))).unwrap();
            return;
        }
        let request = request();
        if let Some(Attempt::Acquired { .. }) = self.ask(&lock, &request, QueueMode::NONE, Fate::Answered) {
            self.outsider = Some(request.token);
        }
    }

    /// Every process that believes to hold the lock does hold it, so there are never too many holders.
    fn check(&mut self) {
        let now = Instant::now();
        let mut shares = Vec::new();
        for process in &mut self.processes {
            let queue = &mut process.queue;
            for (_, token, _) in process.holds.extract_if(.., |(_, _, ends)| *ends <= now) {
                queue.mark_released(&token, now);
            }
            for (lock, token, _) in &process.holds {
                let holding = done(self.store.holding(lock, token)).unwrap();
                assert_ne!(holding, LeaseStatus::No, "a process believes to hold what it does not");
                shares.push(lock.share());
            }
        }
        for (at, mode) in shares.iter().enumerate() {
            let others = shares.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, other)| *other);
            assert!(mode.fits(others), "more hold it than may: {shares:?}");
        }
    }

    fn waiting(&self) -> usize {
        self.processes.iter().map(|process| process.waiters.len() + process.attempts.len()).sum()
    }

    /// From here on nothing fails, and each process does what it has to.
    async fn come_to_an_end(&mut self) {
        if self.outsider.is_some() {
            self.outsider();
        }
        for round in 0.. {
            if self.waiting() == 0 {
                break;
            }
            assert!(round < 4_000, "{} wait for ever", self.waiting());
            for at in 0..2 {
                let well = Event::Step { fate: Fate::Answered };
                for event in
                    [Event::Hear, well, Event::Answer { at: 0 }, Event::AttemptAnswered, Event::Release { at: 0, known: true }]
                {
                    self.check();
                    self.happen(at, event);
                }
            }
            tokio::time::advance(10 * MS).await;
        }
    }
}

impl Process {
    fn mark_held(&mut self, lock: LockKeys, token: Token, ends: Instant) {
        assert!(!lock.share().is_alone() || self.holds.is_empty(), "it holds the lock already");
        self.holds.push((lock, token, ends));
    }
}

fn live(kind: Kind, events: Vec<(usize, Event)>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let mut simulation = Simulation::new(kind);
        for (at, event) in events {
            if let Event::Pass { millis } = event {
                tokio::time::advance(MS * u32::try_from(millis).unwrap()).await;
            }
            simulation.check();
            simulation.happen(at, event);
            simulation.check();
        }
        simulation.come_to_an_end().await;
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn lock_belongs_to_its_believed_holders_and_serves_everybody(events in events()) {
        live(Kind::Plain, events);
    }

    #[test]
    fn read_write_lock_belongs_to_its_believed_holders_and_serves_everybody(events in events()) {
        live(Kind::ReadWrite, events);
    }

    #[test]
    fn semaphore_belongs_to_its_believed_holders_and_serves_everybody(events in events()) {
        live(Kind::Permits, events);
    }
}
