//! The hosts in service. Sends requests to them, replaces them, and records what they answer.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bellwether_chaos::history::Span;
use bellwether_soak_host::now;
use bellwether_soak_host::protocol::{Answer, Operation, Request};

use crate::history::{Call, History, Host};
use crate::host_process::HostProcess;
use crate::installation::Installation;

/// How many hosts get requests at a time. Each has a place, which its successor takes over.
pub(crate) const PLACES: usize = 2;

/// The place of the other release, if there is one.
const OTHER_RELEASE: usize = 0;

#[derive(Debug)]
pub(crate) struct Fleet<'a> {
    installation: &'a Installation,
    store: String,
    places: Mutex<[Option<Arc<HostProcess>>; PLACES]>,
    next_id: AtomicU64,
    history: Mutex<History>,
}

impl<'a> Fleet<'a> {
    /// A fleet without hosts.
    pub(crate) fn new(installation: &'a Installation, store: String, history: History) -> Self {
        Self { installation, store, places: Mutex::default(), next_id: AtomicU64::new(0), history: Mutex::new(history) }
    }

    /// Starts a new host for one place after the other. It gets the requests as soon as it is ready, while its
    /// predecessor finishes those that it has.
    pub(crate) fn deploy(&self) -> Result<()> {
        for place in 0..PLACES {
            let other_release = place == OTHER_RELEASE && self.installation.has_other_release();
            let number = self.history().hosts.len().try_into()?;
            self.history().hosts.insert(number, Host { other_release, ..Host::default() });
            let host = HostProcess::start(number, self.installation.host_command(&self.store, other_release)?)?;
            self.record_status(&host)?;
            self.replace(place, Some(host))?;
        }
        Ok(())
    }

    /// Ends the host of the other release, if there is one.
    pub(crate) fn shut_down_other_release(&self) -> Result<()> {
        if self.installation.has_other_release() { self.replace(OTHER_RELEASE, None) } else { Ok(()) }
    }

    /// Ends all hosts.
    pub(crate) fn shut_down(&self) -> Result<()> {
        (0..PLACES).try_for_each(|place| self.replace(place, None))
    }

    /// Calls the plugin of a tenant in one of the hosts.
    pub(crate) fn call(&self, place: usize, tenant: usize, operation: &Operation) {
        if let Some(host) = self.host(place) {
            self.call_in(&host, tenant, operation);
        }
    }

    /// Adds a tenant to a host, makes its calls, and removes it while it holds `lock`. A deployment waits for that.
    pub(crate) fn add_use_and_remove(&self, place: usize, tenant: usize, operations: &[Operation], lock: &str) {
        let Some(host) = self.host(place) else { return };
        let change = |request| self.command(&host, &request);
        let removed = change(Request::Add { tenant }).and_then(|()| {
            for operation in operations {
                self.call_in(&host, tenant, operation);
            }
            change(Request::Remove { tenant, lock: lock.to_owned() })
        });
        match removed {
            Ok(()) => self.history().removed_tenants += 1,
            Err(why) => self.history().failures.push(why),
        }
    }

    /// Changes the policy and the builds of a tenant in a host.
    pub(crate) fn change(&self, place: usize, tenant: usize, round: usize) {
        let Some(host) = self.host(place) else { return };
        match self.command(&host, &Request::Change { tenant, round }) {
            Ok(()) => self.history().changed_tenants += 1,
            Err(why) => self.history().failures.push(why),
        }
    }

    fn command(&self, host: &HostProcess, request: &Request) -> Result<(), String> {
        match host.ask(self.new_id(), request) {
            Ok(Answer::Done) => Ok(()),
            other => Err(format!("{request:?} failed in process {}: {other:?}", host.number)),
        }
    }

    fn call_in(&self, host: &HostProcess, tenant: usize, operation: &Operation) {
        let (id, from) = (self.new_id(), now());
        let answer = host.ask(id, &Request::Call { tenant, operation: operation.clone() });
        let span = Span { from, to: now() };
        let answer = answer.unwrap_or_else(|why| Answer::Failed(format!("{why:#}")));
        self.history().calls.push(Call { id, process: host.number, tenant, operation: operation.clone(), span, answer });
    }

    /// Records the counters and resources of the hosts in service.
    pub(crate) fn sample(&self) -> Result<()> {
        (0..PLACES).filter_map(|place| self.host(place)).try_for_each(|host| self.record_status(&host))
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn host(&self, place: usize) -> Option<Arc<HostProcess>> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)[place % PLACES].clone()
    }

    fn replace(&self, place: usize, new: Option<HostProcess>) -> Result<()> {
        let old = std::mem::replace(&mut self.places.lock().unwrap_or_else(PoisonError::into_inner)[place], new.map(Arc::new));
        let Some(old) = old else { return Ok(()) };
        // Each request that is under way has a reference, and a time limit.
        while Arc::strong_count(&old) > 1 {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.record_status(&old)?;
        Arc::into_inner(old).context("a host is still in use")?.shut_down()
    }

    fn record_status(&self, host: &HostProcess) -> Result<()> {
        let status = match host.ask(self.new_id(), &Request::Status)? {
            Answer::Status(status) => status,
            other => bail!("process {} has no status: {other:?}", host.number),
        };
        let mut history = self.history();
        let known = history.hosts.entry(host.number).or_default();
        known.counters = status.counters;
        known.usage.push(status.usage);
        Ok(())
    }

    fn new_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }
}
