//! The lines of JSON on a host's standard input and output: `[id, request]` and `[id, answer]`.
#![allow(missing_docs, reason = "the comment of each variant describes its fields")]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How many permanent tenants a host has. Those with higher numbers are added and removed.
pub const TENANTS: usize = 3;

/// The lease of all locks. It outlasts the stalls of a busy machine.
pub const LEASE_MS: u64 = 6_000;

/// What a host is asked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    /// Calls the plugin of a tenant.
    Call { tenant: usize, operation: Operation },
    /// Adds a tenant with a plugin and a serializer of its own.
    Add { tenant: usize },
    /// Lets a tenant take a lock, removes the tenant during that call, and deletes its data.
    Remove { tenant: usize, lock: String },
    /// Gives a tenant the policy and the builds of this round, while its calls go on.
    Change { tenant: usize, round: usize },
    /// Reports its counters and resources.
    Status,
}

/// What a plugin does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Holds a lock for some time. Then it releases the lock, or drops the guard.
    Hold { name: String, quorum: bool, work_ms: u64, release: bool },
    /// Reads an entry, or takes some time to compute a value of `size` bytes for it.
    Fetch { entry: Entry, tag: Option<String>, size: usize, work_ms: u64 },
    /// Reads an entry.
    Get { entry: Entry },
    /// Writes a value of `size` bytes.
    Set { entry: Entry, size: usize },
    /// Deletes an entry.
    Delete { entry: Entry },
    /// Ends the entries of a cache that have a tag.
    Invalidate { cache: String, tag: String },
}

/// A key in a cache.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entry {
    pub cache: String,
    pub key: String,
}

/// What a host answers. Times are those of [`now`](crate::now).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The lock was acquired. If it was `kept`, it was held at least until `checked`.
    Held { fence: u64, acquired: u64, checked: u64, kept: bool },
    /// The intact value of the request with the id `writer`. If this call computed one, it began at `computed`.
    Value { writer: u64, computed: Option<u64> },
    /// There is no value.
    Missing,
    /// The change was acknowledged.
    Done,
    /// The call failed, or its value was damaged.
    Failed(String),
    /// The answer to [`Request::Status`].
    Status(Status),
}

/// The state of a host process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// All counters, by name and labels as Prometheus writes them.
    pub counters: BTreeMap<String, u64>,
    pub usage: Usage,
}

/// The resources of a host process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Resident memory, without that of files.
    pub memory_kib: u64,
    /// Blocks on the heap that are not freed.
    pub allocations: u64,
    pub threads: u64,
    pub descriptors: u64,
}
