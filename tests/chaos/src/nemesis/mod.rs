//! Injects the faults of a schedule.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::client_processes::ClientProcesses;
use crate::clock::now;
use crate::history::{Failover, Outage, Service, Span};
use crate::lock_kind::TAGS;
use crate::network::{Effect, Traffic};
use crate::servers::{FailoverMode, Servers};

mod address;
mod migration;
pub(crate) mod schedule;

use schedule::{ClientFault, Role, ScheduledFault, ServerFault};

/// The injected faults, and the failovers that were seen.
#[derive(Debug, Default)]
pub(crate) struct FaultLog {
    /// How often each fault was injected.
    pub(crate) counts: BTreeMap<&'static str, u64>,
    /// When servers or the network failed.
    pub(crate) outages: Vec<Outage>,
    /// When primaries were replaced.
    pub(crate) failovers: Vec<Failover>,
    /// Keys that clients wrote to servers of other applications.
    pub(crate) keys_at_strangers: Vec<String>,
    /// Why the run ended early, if it did.
    pub(crate) aborted: Option<String>,
    /// Whether the present fault promotes a replica that may lack writes of the primary.
    is_operator_at_work: bool,
    /// When the primaries were last checked, and their epochs.
    last_epochs: Option<(u64, Vec<Option<String>>)>,
}

impl FaultLog {
    /// Records the beginning of a fault. It lasts for ever unless it is ended.
    fn begin(&mut self, fault: ServerFault) {
        let service = match fault {
            ServerFault::MoveSlot(_) => Service::Resharding,
            ServerFault::SlowLink(..) => Service::Slow,
            _ => Service::Failing,
        };
        self.outages.push(Outage { fault: fault.name().to_owned(), service, span: Span { from: now(), to: u64::MAX } });
    }

    /// Records that the store serves its clients from now on, although the fault lasts.
    fn store_serves(&mut self) {
        self.next_phase(Service::Prompt);
    }

    /// Records that the store may fail its clients from now on.
    fn store_fails(&mut self) {
        self.next_phase(Service::Failing);
    }

    fn next_phase(&mut self, service: Service) {
        let Some(phase) = self.outages.last_mut() else { return };
        phase.span.to = now();
        let next = Outage { fault: phase.fault.clone(), service, span: Span { from: phase.span.to, to: u64::MAX } };
        self.outages.push(next);
    }

    /// Records that all servers are healthy again.
    fn end(&mut self) {
        if let Some(phase) = self.outages.last_mut() {
            phase.span.to = now();
        }
    }

    /// Takes the current primaries as those with which the next check compares.
    fn accept_primaries(&mut self, servers: &mut Servers) {
        self.last_epochs = None;
        self.detect_failovers(servers);
    }

    /// Records the failovers since the last check. They can happen without a fault, because a busy machine can be
    /// silent for as long as a failed one.
    pub(crate) fn detect_failovers(&mut self, servers: &mut Servers) {
        let (to, epochs) = (now(), TAGS.map(|tag| servers.primary_epoch(tag).ok()).to_vec());
        if let Some((from, before)) = self.last_epochs.replace((to, epochs.clone())) {
            for (tag, (before, after)) in TAGS.into_iter().zip(before.into_iter().zip(epochs)) {
                // An unknown epoch may be a new one.
                if before.is_none() || before != after {
                    self.failovers.push(Failover {
                        tag: tag.to_owned(),
                        span: Span { from, to },
                        by_operator: self.is_operator_at_work,
                    });
                }
            }
        }
    }
}

/// Injects faults of servers and of the network until `end`.
pub(crate) fn inject_server_faults(servers: &mut Servers, steps: &[ScheduledFault<ServerFault>], end: Instant) -> FaultLog {
    let mut log = FaultLog::default();
    log.detect_failovers(servers);
    for step in steps {
        if !sleep_within(step.pause, end) {
            break;
        }
        let lock = TAGS.get(step.target % TAGS.len()).copied().unwrap_or_default();
        log.detect_failovers(servers);
        log.begin(step.fault);
        // A primary of a cluster that agrees to a failover waits for the replica. Sentinels do not ask the primary.
        log.is_operator_at_work =
            matches!(step.fault, ServerFault::Failover(mode, _) if mode != FailoverMode::Agreed || servers.cluster().is_err());
        let result = inject_and_recover(servers, step, lock, end, &mut log);
        // After an error, nothing shows when the servers will be healthy again.
        if result.is_ok() {
            log.end();
        } else {
            log.store_fails();
        }
        log.detect_failovers(servers);
        log.is_operator_at_work = false;
        *log.counts.entry(step.fault.name()).or_default() += 1;
        if let Err(error) = result {
            log.aborted = Some(format!("after {}: {error:#}", step.fault.name()));
            break;
        }
    }
    log
}

/// Injects faults of clients until `end`, and returns how often each was injected.
pub(crate) fn inject_client_faults(
    clients: &mut ClientProcesses,
    steps: &[ScheduledFault<ClientFault>],
    end: Instant,
) -> Result<BTreeMap<&'static str, u64>> {
    let mut counts = BTreeMap::new();
    for step in steps {
        if !sleep_within(step.pause, end) {
            break;
        }
        let injected = match step.fault {
            ClientFault::Stop => clients.stop(step.target, step.duration).map(|()| true),
            ClientFault::Starve => clients.starve(step.target, step.duration).map(|()| true),
            ClientFault::Kill => clients.replace(step.target).map(|()| true),
            ClientFault::StepClock(seconds) => clients.step_clock(seconds),
        }?;
        *counts.entry(step.fault.name()).or_default() += u64::from(injected);
    }
    Ok(counts)
}

/// Injects a fault, ends it after its duration, and waits until all servers are healthy again.
fn inject_and_recover(
    servers: &mut Servers,
    step: &ScheduledFault<ServerFault>,
    lock: &str,
    end: Instant,
    log: &mut FaultLog,
) -> Result<()> {
    let shard = servers.shard(lock)?;
    let sentinel = Servers::sentinel_index(step.target);
    // The last replica, because a requested failover promotes the first one.
    let index = |role| match role {
        Role::Primary => shard.first().copied().unwrap_or(0),
        Role::Replica => shard.last().copied().unwrap_or(0),
        Role::Sentinel => sentinel,
    };
    let network_index = |role| u8::try_from(index(role));
    let mut rest = step.duration;
    match step.fault {
        ServerFault::Kill(role) => servers.server(index(role))?.kill(),
        ServerFault::Pause(role) => servers.server(index(role))?.pause()?,
        ServerFault::Failover(mode, delay) => {
            servers.network().set(&[(Traffic::FromServersTo(network_index(Role::Primary)?), Effect::Delay(delay))]);
            sleep_within(delay, end);
            servers.failover(lock, mode)?;
        }
        ServerFault::Partition(role) => {
            let isolated = network_index(role)?;
            servers.network().set(&[(Traffic::To(isolated), Effect::Hold), (Traffic::From(isolated), Effect::Hold)]);
        }
        ServerFault::Split => {
            let isolated = network_index(Role::Primary)?;
            let clients = (Traffic::FromClientsTo(isolated), Effect::Halve);
            servers.network().set(&[
                (Traffic::FromPeersTo(isolated), Effect::Hold),
                (Traffic::From(isolated), Effect::Hold),
                clients,
            ]);
        }
        ServerFault::Delay(role, time) => {
            let (slow, effect) = (network_index(role)?, Effect::Delay(time));
            servers.network().set(&[(Traffic::To(slow), effect), (Traffic::From(slow), effect)]);
        }
        ServerFault::SlowReplicas(time) => {
            servers.network().set(&[(Traffic::FromServersTo(network_index(Role::Primary)?), Effect::Delay(time))]);
        }
        ServerFault::KillAhead(time) => {
            servers.network().set(&[(Traffic::FromServersTo(network_index(Role::Primary)?), Effect::Delay(time))]);
            sleep_within(time, end);
            servers.server(index(Role::Primary))?.kill();
        }
        ServerFault::KillUnwatched => {
            servers.server(Servers::sentinel_index(0))?.kill();
            servers.server(index(Role::Primary))?.kill();
        }
        ServerFault::Blind => servers.network().set(&[(Traffic::FromSentinels, Effect::Hold)]),
        ServerFault::Reset(role, bytes) => {
            servers.network().set(&[(Traffic::FromClientsTo(network_index(role)?), Effect::Reset(bytes))]);
        }
        ServerFault::Full => servers.server(index(Role::Primary))?.command(&["CONFIG", "SET", "maxmemory", "1"])?,
        ServerFault::SlowLink(delay, rate) => servers.network().set(&[(Traffic::FromClients, Effect::Narrow(delay, rate))]),
        ServerFault::MoveAddress(old) => {
            let began = Instant::now();
            address::move_address(servers, old, log)?;
            rest = rest.saturating_sub(began.elapsed());
        }
        ServerFault::Stranger => address::lend_to_stranger(servers, lock, take(&mut rest), end, log)?,
        ServerFault::MoveSlot(pace) => migration::move_slot(servers, lock, pace, take(&mut rest), end, log)?,
    }
    sleep_within(rest, end);
    let touched: Vec<_> = shard.into_iter().chain(servers.sentinel_indexes()).collect();
    servers.recover(&touched)
}

/// Sleeps for `time`, but only until `end`. Returns false if `end` has come.
fn sleep_within(time: Duration, end: Instant) -> bool {
    let left = end.saturating_duration_since(Instant::now());
    std::thread::sleep(time.min(left));
    time < left
}
