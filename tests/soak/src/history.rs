//! The history of a run. The checks need nothing else. Times are nanoseconds of the clock that all processes share.

use std::collections::BTreeMap;
use std::fmt;

use bellwether_chaos::history::Span;
use bellwether_soak_host::protocol::{Answer, Entry, Operation, Usage};
use serde::{Deserialize, Serialize};

pub(crate) const MILLISECOND: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MILLISECOND;

/// Everything that is known about one run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// How long the run was meant to last.
    pub(crate) seconds: u64,
    /// Whether the run fails if it has too few samples to judge growth.
    pub(crate) requires_growth_check: bool,
    /// Whether the servers have the replicas that quorum locks need.
    pub(crate) quorum: bool,
    pub(crate) calls: Vec<Call>,
    /// How many tenants were added, used and removed.
    pub(crate) removed_tenants: usize,
    /// How often the policy and the builds of a tenant were changed.
    pub(crate) changed_tenants: usize,
    /// The host processes by their numbers. A process that replaces another one has a new number.
    pub(crate) hosts: BTreeMap<u32, Host>,
    /// What the servers held, at regular times.
    pub(crate) store: Vec<StoreUsage>,
    /// The channels that stayed subscribed when the hosts were idle.
    pub(crate) idle_channels: Vec<String>,
    /// The keys after all hosts had exited, each with its time to live in ms if it has one.
    pub(crate) leftovers: Vec<(String, Option<u64>)>,
    /// Why processes could not be started, asked or ended, and why tenants could not be added, changed or removed.
    pub(crate) failures: Vec<String>,
}

impl History {
    pub(crate) fn has_other_release(&self) -> bool {
        self.hosts.values().any(|host| host.other_release)
    }

    /// The hosts of this release. The fallbacks and leaks of another one cannot be fixed here.
    pub(crate) fn own_hosts(&self) -> impl Iterator<Item = (&u32, &Host)> {
        self.hosts.iter().filter(|(_, host)| !host.other_release)
    }
}

/// A call of a plugin.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Call {
    pub(crate) id: u64,
    pub(crate) process: u32,
    pub(crate) tenant: usize,
    pub(crate) operation: Operation,
    /// From before the request was sent until after the answer had arrived.
    pub(crate) span: Span,
    pub(crate) answer: Answer,
}

impl Call {
    /// The entry that it names, with its tenant.
    pub(crate) fn entry(&self) -> Option<(usize, &Entry)> {
        match &self.operation {
            Operation::Fetch { entry, .. }
            | Operation::Get { entry }
            | Operation::Set { entry, .. }
            | Operation::Delete { entry } => Some((self.tenant, entry)),
            Operation::Hold { .. } | Operation::Invalidate { .. } => None,
        }
    }

    /// The lock that it names, with its tenant.
    pub(crate) fn lock(&self) -> Option<(usize, &str)> {
        if let Operation::Hold { name, .. } = &self.operation { Some((self.tenant, name)) } else { None }
    }

    /// The tag that it names, with its tenant and cache.
    pub(crate) fn tag(&self) -> Option<(usize, &str, &str)> {
        match &self.operation {
            Operation::Fetch { entry: Entry { cache, .. }, tag: Some(tag), .. } | Operation::Invalidate { cache, tag } => {
                Some((self.tenant, cache, tag))
            }
            _ => None,
        }
    }

    /// When it began to compute a value, if it did.
    pub(crate) fn computed(&self) -> Option<u64> {
        if let Answer::Value { computed, .. } = self.answer { computed } else { None }
    }

    /// The id of the call whose value it got.
    pub(crate) fn writer(&self) -> Option<u64> {
        if let Answer::Value { writer, .. } = self.answer { Some(writer) } else { None }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "call {} (process {}, tenant {}, {:?})", self.id, self.process, self.tenant, self.operation)
    }
}

/// What is known about a host process.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Host {
    /// Whether it runs the build of `--beside`.
    pub(crate) other_release: bool,
    /// Its latest counters.
    pub(crate) counters: BTreeMap<String, u64>,
    /// Its resources, at regular times.
    pub(crate) usage: Vec<Usage>,
}

/// What all primaries together hold at one time.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct StoreUsage {
    pub(crate) at: u64,
    pub(crate) keys: u64,
    pub(crate) subscriptions: u64,
    pub(crate) connections: u64,
    /// The connections on which changes are reported for near copies.
    pub(crate) tracking: u64,
}
