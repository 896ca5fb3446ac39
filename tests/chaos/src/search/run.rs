//! Runs one scenario with one schedule of faults.
//!
//! A step ends when its call returns, waits behind a message that the proxy holds, or is seen to wait for another client.
//! Timing decides only which history a run has. The verdict on a history does not depend on it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use bellwether::store::{Store, StoreBuilder};
use bellwether::{Caches, Locks, Prefix};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::cache_calls::{COPY_GRACE, CacheCall, CacheUser};
use super::lock_calls::{LockCall, LockUsers};
use super::proxy::{Proxy, Traffic};
use super::scenarios::{Actor, SHORT_LEASE, Scenario, Servers, Step};
use super::schedule::{Fault, Message};
use super::stores::Stores;
use crate::clock;
use crate::history::{EntryEvent, History};

/// After how long a step ends whose event does not come, because a fault has changed the course of the scenario.
const PATIENCE: Duration = Duration::from_millis(1500);

/// What a run has shown.
pub(super) struct Outcome {
    pub(super) history: History,
    /// The messages that can meet a fault, each with its step.
    pub(super) messages: Vec<(Message, usize)>,
    /// Whether each fault has met its message.
    pub(super) has_met_faults: bool,
}

/// What a process has.
struct Client {
    store: Arc<dyn Store>,
    locks: Locks,
    caches: Caches,
}

/// How far an actor is with its calls.
#[derive(Default, Clone, Copy)]
struct Progress {
    open_calls: usize,
    /// The present call, and when it began.
    call: Option<(Step, u64)>,
}

struct Run<'a> {
    scenario: &'a Scenario,
    proxy: Arc<Proxy>,
    lock_users: Arc<LockUsers>,
    entry_events: Arc<Mutex<Vec<EntryEvent>>>,
    actors: BTreeMap<Actor, (mpsc::UnboundedSender<Step>, watch::Sender<Progress>)>,
    tasks: JoinSet<()>,
}

pub(super) async fn run(stores: &Stores, scenario: &Scenario, faults: &[Fault]) -> Result<Outcome> {
    let (backend, prefix) = stores.place_of(scenario);
    let proxy = Proxy::new(&prefix, faults, Arc::clone(&stores.scripts));
    let prefix = Prefix::new(&prefix)?;
    let observer = Locks::new(Arc::clone(&backend.observer)).with_prefix(prefix.clone());
    let lock_users = Arc::new(LockUsers::new(scenario.lock, observer, scenario.servers != Servers::MovingSlot));
    let mut run =
        Run { scenario, proxy, lock_users, entry_events: Arc::default(), actors: BTreeMap::new(), tasks: JoinSet::new() };
    let (mut listeners, mut clients) = (JoinSet::new(), Vec::new());
    for client in 0..=scenario.actors().map(|actor| actor.client).max().unwrap_or(0) {
        let ports = run.proxy.listen(client, &backend.ports, &mut listeners).await?;
        let mut builder = StoreBuilder::new(backend.url(|port| ports.get(&port).copied().unwrap_or(port)));
        // A request can then be late by more than a grant lasts, as it can behind a backlog.
        let long = Duration::from_secs(10);
        if scenario.has_locks() {
            builder = builder.response_timeout(long);
        }
        let store = builder.connect_timeout(long).open().await?;
        let locks = Locks::new(Arc::clone(&store)).with_prefix(prefix.clone());
        clients.push(Client { locks, caches: Caches::new(Arc::clone(&store)).with_prefix(prefix.clone()), store });
    }
    for actor in scenario.actors() {
        if let (false, Some(client)) = (run.actors.contains_key(&actor), clients.get(actor.client)) {
            run.start(actor, client)?;
        }
    }
    for (number, step) in scenario.steps.iter().enumerate() {
        if faults.contains(&Fault::LeasesEnd(number)) {
            run.end_leases().await;
        }
        run.advance_to(number).await;
        run.perform(*step).await;
        run.settle().await;
    }
    let history = run.finish(&clients).await;
    let traffic = run.proxy.traffic.borrow();
    let has_met_faults = traffic.faults_met == faults.iter().filter(|fault| matches!(fault, Fault::Message(..))).count();
    Ok(Outcome { history, messages: traffic.messages.clone(), has_met_faults })
}

impl Run<'_> {
    fn start(&mut self, actor: Actor, client: &Client) -> Result<()> {
        let (store, events) = (Arc::clone(&client.store), Arc::clone(&self.entry_events));
        let mut cache_user = CacheUser::new(self.scenario.cache, &client.caches, store, events)?;
        let (lock_users, locks) = (Arc::clone(&self.lock_users), client.locks.clone());
        let ((calls, mut steps), progress) = (mpsc::unbounded_channel(), watch::Sender::new(Progress::default()));
        self.actors.insert(actor, (calls, progress.clone()));
        self.tasks.spawn(async move {
            while let Some(step) = steps.recv().await {
                progress.send_modify(|progress| progress.call = Some((step, clock::now())));
                match step {
                    Step::Lock(_, call) => lock_users.call(actor, &locks, call).await,
                    Step::Cache(_, call) => _ = cache_user.call(call, &locks).await,
                    _ => {}
                }
                progress.send_modify(|progress| *progress = Progress { open_calls: progress.open_calls - 1, call: None });
            }
        });
        Ok(())
    }

    /// Delivers the messages that are due before a step, and lets their clients go on.
    async fn advance_to(&self, step: usize) {
        let is_freed = |actor: &&Actor| step > 0 && self.proxy.traffic.borrow().holds_up(actor.client, 0) == step;
        let freed: Vec<_> = self.actors.keys().filter(is_freed).collect();
        let is_due = !self.proxy.traffic.borrow().is_settled(step);
        self.proxy.stage.send_modify(|stage| stage.step = step);
        for actor in freed {
            self.until_stopped(*actor).await;
        }
        if is_due {
            self.settle().await;
        }
    }

    async fn perform(&self, step: Step) {
        match step {
            Step::Lock(actor, _) | Step::Cache(actor, _) => {
                if let Some((calls, progress)) = self.actors.get(&actor) {
                    progress.send_modify(|progress| progress.open_calls += 1);
                    let _ = calls.send(step);
                }
                self.until_stopped(actor).await;
            }
            Step::Returns(actor) => self.until_stopped(actor).await,
            Step::Renews(actor) => {
                let step = self.proxy.stage.borrow().step;
                self.until(|traffic| sent(traffic, actor, "renew") >= 2 || traffic.holds_up(actor.client, 0) > step).await;
            }
            Step::LeasesEnd => self.end_leases().await,
            Step::CopiesEnd => sleep(COPY_GRACE).await,
        }
    }

    /// Returns when an actor has no call left, or cannot go on before a later step.
    async fn until_stopped(&self, actor: Actor) {
        let Some((_, progress)) = self.actors.get(&actor) else { return };
        let polls = |traffic: &Traffic| sent(traffic, actor, "acquire") + sent(traffic, actor, "entry_claim");
        let (step, polls_before) = (self.proxy.stage.borrow().step, polls(&self.proxy.traffic.borrow()));
        let waits = |traffic: &Traffic| match progress.borrow().call {
            Some((_, began)) if traffic.holds_up(actor.client, began) > step => true,
            // It has asked, taken its place, and polled once.
            Some((Step::Lock(_, LockCall::Wait), _)) => polls(traffic) >= polls_before + 3,
            Some((Step::Cache(_, CacheCall::Wait), _)) => polls(traffic) >= polls_before + 2,
            _ => false,
        };
        let mut changes = progress.subscribe();
        tokio::select! {
            () = self.until(waits) => {}
            () = async { drop(changes.wait_for(|progress| progress.open_calls == 0).await) } => {}
        }
    }

    async fn until(&self, event: impl FnMut(&Traffic) -> bool) {
        let _ = timeout(PATIENCE, self.proxy.traffic.subscribe().wait_for(event)).await;
    }

    /// Waits for the replies that are on their way, and records the state of the locks.
    async fn settle(&self) {
        let step = self.proxy.stage.borrow().step;
        self.until(|traffic| traffic.is_settled(step)).await;
        self.lock_users.observe().await;
    }

    /// Guards and servers have their own clocks, so the time has to pass.
    async fn end_leases(&self) {
        self.proxy.stage.send_modify(|stage| stage.is_frozen = true);
        let left = if self.scenario.has_locks() { self.lock_users.short_time_left().await } else { SHORT_LEASE };
        sleep(left + Duration::from_millis(2)).await;
        self.proxy.stage.send_modify(|stage| stage.is_frozen = false);
    }

    /// Lets the clients drop what they have, and delivers the last messages afterwards.
    async fn finish(&mut self, clients: &[Client]) -> History {
        self.advance_to(self.scenario.steps.len()).await;
        self.tasks.shutdown().await;
        self.actors.clear();
        self.lock_users.drop_guards();
        let mut history = History::default();
        for (number, client) in (0..).zip(clients) {
            history.stuck.extend(timeout(Duration::from_secs(30), client.locks.wait_idle()).await.is_err().then_some(number));
        }
        self.advance_to(self.scenario.steps.len() + 1).await;
        self.lock_users.finish(&mut history).await;
        history.entry_events.append(&mut self.entry_events.lock().unwrap_or_else(PoisonError::into_inner));
        history
    }
}

/// How many requests an actor's client has sent whose name ends so.
fn sent(traffic: &Traffic, actor: Actor, name: &str) -> usize {
    traffic.messages.iter().filter(|(message, _)| message.client == actor.client && message.name.ends_with(name)).count()
}
