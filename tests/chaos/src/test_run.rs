//! One run: starts the servers of one topology and the clients, injects faults, and judges the history.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use bellwether::lock::Locks;
use bellwether::store::StoreBuilder;
use tokio::runtime::Handle;

use crate::check::{Rules, Verdict, Wakeups, check};
use crate::client::{POLL_COUNT_DELAY, WORKERS, is_held};
use crate::client_processes::{ClientProcesses, ClientSettings, RELEASED_CLIENT};
use crate::clock::{millis, now};
use crate::history::{HandOff, History, Record};
use crate::lock_kind::{LockKind, TAGS, lease};
use crate::nemesis::{self, FaultLog, schedule};
use crate::register::Register;
use crate::servers::{Servers, Topology};
use crate::stalls::ServerWatch;
use crate::values;

/// How many clients run at once.
const CLIENTS: usize = 4;

/// How long nothing fails at the end, so that every waiter must get its lock.
const FINAL_HEALTHY_TIME: Duration = Duration::from_secs(8);

/// How long the calm phase may last. In practice it takes a few seconds. The rest is for busy machines.
const CALM_PHASE_LIMIT: Duration = Duration::from_secs(40);

/// The pause between two counts of its hand-offs.
const COUNT_PAUSE: Duration = Duration::from_millis(200);

/// How long a waiter may be without a lock after it was released or its lease ended. In practice it is a few
/// milliseconds. The rest is for busy machines.
const MAX_LATENESS: u64 = millis(2000);

/// How long an acquire may continue after its time limit: two timeouts of the store, which are one second. The rest is
/// for busy machines.
const MAX_OVERRUN: u64 = millis(3000);

/// How many later attempts may overtake a waiter for a fair lock: every other task twice. The server decides the order,
/// and all waiters may have to queue again on a busy machine. In practice it is three at most.
const MAX_OVERTAKEN: usize = 2 * (CLIENTS * WORKERS - 1);

/// How long clients may take to find servers that have recovered.
const RECOVERY_TIME: u64 = millis(1500);

/// How long caches may take to use them again. A probe follows up to a second after the last one, which may have taken the
/// time limit of a connection. The rest is for busy machines.
const CACHE_RECOVERY_TIME: u64 = millis(3000);

/// The shortest lease that outlasts the stalls of a busy machine.
const MIN_JUDGED_LEASE: u64 = millis(2000);

/// How long no lock of a kind may be held while servers are healthy. In practice it is a few milliseconds, and up to a
/// lease after clients were killed.
const MAX_IDLE: u64 = millis(5000);

/// What to run.
#[derive(Debug, Clone)]
pub(crate) struct TestRun {
    pub(crate) topology: Topology,
    /// Kinds of locks to use.
    pub(crate) kinds: Vec<LockKind>,
    /// Seed of the faults and of the random choices of clients.
    pub(crate) seed: u64,
    /// How long to inject faults.
    pub(crate) time: Duration,
    /// Names of the server faults to inject. All faults if it is empty.
    pub(crate) faults: Vec<String>,
}

/// What a run produced.
#[derive(Debug)]
pub(crate) struct RunResult {
    pub(crate) verdict: Verdict,
    pub(crate) history: History,
    /// How often each fault was injected.
    pub(crate) faults: BTreeMap<&'static str, u64>,
}

impl TestRun {
    /// The planned faults, one on each line.
    pub(crate) fn plan(&self) -> String {
        let faults = schedule::server_faults(self.seed, self.topology, self.time, &self.faults);
        let client_faults = schedule::client_faults(self.seed, self.time);
        let head = format!("{}\n", self.topology.name());
        let faults = faults.iter().map(|step| format!("  servers: {step}\n"));
        let client_faults = client_faults.iter().map(|step| format!("  clients: {step}\n"));
        std::iter::once(head).chain(faults).chain(client_faults).collect()
    }

    pub(crate) fn run(&self, runtime: &Handle) -> Result<RunResult> {
        let mut servers = Servers::start(self.topology, runtime)?;
        let register = Register::default();
        let port = runtime.block_on(register.serve())?;
        let locks: Vec<_> = self.kinds.iter().flat_map(|kind| kind.locks()).collect();
        let url = servers.url();
        runtime.block_on(values::store_all(&url))?;
        TAGS.iter().try_for_each(|tag| servers.wait_until_replicated(tag))?;
        let watch = ServerWatch::start(&servers.ports(), runtime);
        // Where an address moves, a grant can arrive through an old primary.
        let some_trust_grants = self.topology == Topology::Managed;
        let settings =
            ClientSettings { store: url.clone(), register: port, seed: self.seed, kinds: self.kinds.clone(), some_trust_grants };
        let mut clients = ClientProcesses::start(settings, CLIENTS)?;

        let end = Instant::now() + self.time;
        let faults = schedule::server_faults(self.seed, self.topology, self.time, &self.faults);
        let client_faults = schedule::client_faults(self.seed, self.time);
        let (mut log, client_counts) = std::thread::scope(|scope| {
            let client_injector = scope.spawn(|| nemesis::inject_client_faults(&mut clients, &client_faults, end));
            let log = nemesis::inject_server_faults(&mut servers, &faults, end);
            (log, client_injector.join())
        });
        let mut counts = log.counts.clone();
        counts.extend(client_counts.map_err(|_| anyhow!("the thread that injects client faults panicked"))??);
        std::thread::sleep(FINAL_HEALTHY_TIME);
        log.detect_failovers(&mut servers);

        let shutdown_at = Some(now());
        let hand_offs = log.aborted.is_none().then(|| self.calm_phase(&mut clients));
        let (records, stuck) = clients.shut_down()?;
        // Clients still hold locks and read while they exit.
        log.detect_failovers(&mut servers);
        let still_held = if log.aborted.is_some() { Vec::new() } else { runtime.block_on(still_held(&url, &locks))? };
        let FaultLog { outages, failovers, keys_at_strangers, aborted, .. } = log;
        let ClientProcesses { stops, starved, killed, crashed, .. } = clients;
        let mut history = History {
            kinds: self.kinds.clone(),
            writes: register.take_writes(),
            server_stalls: watch.finish(),
            outages,
            failovers,
            has_released_clients: std::env::var_os(RELEASED_CLIENT).is_some(),
            stops,
            starved,
            hand_offs,
            keys_at_strangers,
            shutdown_at,
            killed,
            crashed,
            stuck,
            still_held,
            aborted,
            ..History::default()
        };
        for record in records {
            match record {
                Record::Lock(event) => history.events.push(event),
                Record::Read(read) => history.reads.push(read),
                Record::Count(name, event) => history.counters.entry(name).or_default().push(event),
                Record::Stall(process, span) => history.client_stalls.push((process, span)),
                // The calm phase has chosen those that count.
                Record::HandOff(_) => {}
            }
        }
        Ok(RunResult { verdict: check(&history, &rules(self.topology)), history, faults: counts })
    }

    /// Lets clients take turns until each kind keeps the rule for wake-ups, and returns the hand-offs of the whole run. More
    /// time makes up for a slow machine or a stall, but not for notifications that keep getting lost.
    fn calm_phase(&self, clients: &mut ClientProcesses) -> Vec<HandOff> {
        clients.begin_calm_phase();
        let end = Instant::now() + CALM_PHASE_LIMIT;
        loop {
            std::thread::sleep(COUNT_PAUSE);
            // Of later hand-offs, only those with a notification are known yet.
            let hand_offs = clients.hand_offs_before(now().saturating_sub(POLL_COUNT_DELAY));
            if Instant::now() > end || self.kinds.iter().all(|kind| Wakeups::of_kind(&hand_offs, *kind).violation().is_none()) {
                return hand_offs;
            }
        }
    }
}

/// The limits by which a history of this topology is judged.
pub(crate) fn rules(topology: Topology) -> Rules {
    Rules {
        topology,
        max_lateness: MAX_LATENESS,
        max_overrun: MAX_OVERRUN,
        max_overtaken: MAX_OVERTAKEN,
        recovery_time: RECOVERY_TIME,
        cache_recovery_time: CACHE_RECOVERY_TIME,
        min_judged_lease: MIN_JUDGED_LEASE,
        max_idle: MAX_IDLE,
    }
}

/// The promises that were broken in a run without faults. Delays count only if they are longer than `patience`, in
/// nanoseconds.
#[must_use]
pub fn check_without_faults(history: &History, patience: u64) -> Vec<String> {
    // Without failovers, every topology has to keep the promises of a single server.
    let strict = rules(Topology::Single);
    let rules = Rules { max_lateness: patience, max_overrun: patience, max_idle: patience, ..strict };
    check(history, &rules).violations
}

/// The locks that are still held after every lease must have ended.
async fn still_held(url: &str, names: &[String]) -> Result<Vec<String>> {
    let locks = Locks::new(StoreBuilder::new(url).open().await?);
    let mut left = Vec::new();
    for name in names {
        let Some(kind) = LockKind::of(name) else { continue };
        let deadline = Instant::now() + lease(name) + Duration::from_nanos(MAX_OVERRUN);
        while is_held(kind, &locks, name).await? {
            if Instant::now() > deadline {
                left.push(name.clone());
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(left)
}
