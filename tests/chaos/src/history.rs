//! The history of a run. The checker needs nothing else.
//!
//! Some names differ in JSON, because the last release writes them so.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::lock_kind::LockKind;

/// A line of a client's output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    /// Something happened to a lock.
    Lock(Event),
    /// The client has read cached values.
    Read(Read),
    /// Something happened to the counter with this name.
    Count(String, EntryEvent),
    /// The client stood still.
    Stall(u32, Span),
    /// A lock has reached a waiter of the client.
    HandOff(HandOff),
}

/// A lock has reached a waiter that had a place in the store's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOff {
    /// Time in nanoseconds of the clock that all processes share.
    pub at: u64,
    /// Kind of the lock. It is known only for the locks of the calm phase.
    pub kind: Option<LockKind>,
    /// Whether a notification woke the waiter. Otherwise the waiter polled, and no notification followed.
    pub notified: bool,
}

/// A read of cached values that are all in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    /// Process that read.
    pub process: u32,
    /// Hash tag of the keys.
    pub tag: String,
    /// From the call until it returned.
    #[serde(flatten)]
    pub span: Span,
    /// How many values it asked for.
    pub asked: usize,
    /// How many of them it had to compute.
    pub computed: usize,
    /// Why it did not get the right values, if it did not.
    pub error: Option<String>,
}

/// A call on the entries of one cache. A removal concerns all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryEvent {
    /// From the call until the event.
    pub span: Span,
    /// What happened.
    pub kind: EntryEventKind,
}

/// What happened to an entry. Each result of a computation, whether a value or a failure, has a number of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EntryEventKind {
    /// A computation read its source.
    Computed {
        /// Number of the result.
        value: u64,
    },
    /// A write was reported as not done.
    NotStored {
        /// Number of the result.
        value: u64,
    },
    /// A reader got a result.
    Served {
        /// Number of the result.
        value: u64,
        /// For how many nanoseconds this reader may get a result that was removed.
        grace: u64,
    },
    /// A deletion or an invalidation began.
    Removing,
    /// It succeeded.
    Removed,
    /// An increment by 1 began.
    Incrementing,
    /// It succeeded.
    Incremented {
        /// The counter afterwards.
        sum: i64,
    },
    /// It failed, and may have happened.
    MaybeIncremented,
    /// It was reported as not done.
    NotIncremented,
}

/// An event in a client process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Time in nanoseconds of the clock that all processes share.
    pub at: u64,
    /// Number of the process. A client that replaces another one has a new number.
    pub process: u32,
    /// Number of the attempt within its process.
    pub attempt: u64,
    /// Name of the lock.
    pub lock: String,
    /// What happened.
    #[serde(flatten)]
    pub kind: EventKind,
}

/// What happened in a client process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum EventKind {
    /// The attempt begins, and waits for the lock.
    Asked {
        /// Time limit in ms, or `None` without one.
        wait: Option<u64>,
        /// How long the store keeps the lock without a renewal, in ms.
        lease: u64,
        /// Whether the lease is renewed in the background.
        renews: bool,
        /// How the lock may be shared.
        #[serde(rename = "share")]
        mode: LockMode,
        /// Whether the attempt adopts a lock that was handed over.
        adopts: bool,
    },
    /// The attempt acquired the lock.
    Acquired {
        /// Fence of the hold.
        fence: u64,
    },
    /// The attempt did not get the lock within its time limit.
    Refused,
    /// The client cancelled the attempt while it waited.
    Cancelled,
    /// The attempt failed.
    Failed {
        /// Whether a fault can cause the error, because the store was unreachable or full.
        #[serde(rename = "passing")]
        transient: bool,
        /// Text of the error.
        #[serde(rename = "why")]
        error: String,
    },
    /// The holder asked for an extension of its lease.
    Extended {
        /// Whether it got the extension, or `None` if the answer was lost.
        ok: Option<bool>,
        /// Text of an error that no fault can cause.
        #[serde(rename = "wrong")]
        unexpected_error: Option<String>,
    },
    /// The guard, asked after this time, said that the lock was not lost.
    Held,
    /// The store listed its holders, and the guard said afterwards that the lock was not lost.
    Listed {
        /// Fences of the holders.
        fences: Vec<u64>,
    },
    /// The guard said that the lock was lost.
    Lost {
        /// Whether the store reported the loss before the lease ended.
        gone: bool,
    },
    /// The holder begins to release the lock.
    Releasing,
    /// The release ended.
    Released {
        /// Whether the store had kept the lock until then, or `None` if the answer was lost.
        ok: Option<bool>,
    },
    /// The holder dropped the guard.
    #[serde(rename = "let-go")]
    GuardDropped,
    /// The holder handed the lock over, so that another attempt can adopt it.
    HandedOver,
}

/// How a lock may be shared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LockMode {
    /// Nobody else may hold it.
    #[serde(rename = "whole")]
    Exclusive,
    /// Other readers may hold it too.
    Read,
    /// At most this many may hold it at once.
    Permit(u32),
}

/// A write to the register.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// Process that wrote.
    pub process: u32,
    /// Attempt that held the lock.
    pub attempt: u64,
    /// Name of the lock.
    pub lock: String,
    /// Fence of the holder.
    pub fence: u64,
    /// Whether the register accepted the write.
    pub accepted: bool,
}

/// A span of time, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// When it begins.
    pub from: u64,
    /// When it ends.
    pub to: u64,
}

impl Span {
    /// For how long both spans last at once.
    pub(crate) fn overlap(self, other: Self) -> u64 {
        self.to.min(other.to).saturating_sub(self.from.max(other.from))
    }

    /// The part that both spans have in common.
    pub(crate) fn intersection(self, by: Self) -> Option<Self> {
        let span = Self { from: self.from.max(by.from), to: self.to.min(by.to) };
        (span.from < span.to).then_some(span)
    }

    /// Whether the other span is a part of this one.
    pub(crate) fn covers(self, other: Self) -> bool {
        self.from <= other.from && other.to <= self.to
    }
}

/// A fault of servers or of the network, or a phase of one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// Name of the fault.
    pub fault: String,
    /// How the store served its clients meanwhile.
    pub service: Service,
    /// From the beginning of the phase until the next one, or until all servers were healthy again.
    #[serde(flatten)]
    pub span: Span,
}

/// How the store serves its clients during a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// It may not serve them at all.
    Failing,
    /// Each primary has its data and answers at once, but its only replica is silent or lags by seconds, so no lock is promised.
    Unreplicated,
    /// Each primary has its data and answers, but an answer can take longer than the time limit of a request.
    Slow,
    /// Each primary answers at once, but the keys of a slot are on two of them.
    Resharding,
    /// Each primary has its data and answers at once.
    Prompt,
}

impl Service {
    /// Whether the store answers at once.
    pub(crate) fn is_prompt(self) -> bool {
        matches!(self, Self::Resharding | Self::Prompt)
    }

    /// Whether the store renews the leases of a kind. Keys that have moved ahead of their slot have no quorum.
    pub(crate) fn renews(self, kind: LockKind) -> bool {
        !matches!(self, Self::Failing | Self::Unreplicated) && (self, kind) != (Self::Resharding, LockKind::Quorum)
    }
}

/// A span in which a replica replaced its primary, or may have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// End of the names of the locks that the primary had.
    pub tag: String,
    /// From the last check before the failover to the first one after it.
    #[serde(flatten)]
    pub span: Span,
    /// Whether the replica was promoted on request, and may lack a lock that another one has confirmed.
    pub by_operator: bool,
}

/// Everything that is known about one run.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub struct History {
    /// Kinds of locks that the clients used.
    pub kinds: Vec<LockKind>,
    /// Events of all clients.
    pub events: Vec<Event>,
    /// Writes to the register, in the order of their arrival.
    pub writes: Vec<Write>,
    /// When servers or the network failed.
    pub outages: Vec<Outage>,
    /// When primaries were replaced.
    pub failovers: Vec<Failover>,
    /// Whether some clients ran another release, whose ordinary locks may not wait for a replica.
    pub has_released_clients: bool,
    /// When clients were stopped, and which.
    pub stops: Vec<(u32, Span)>,
    /// When clients were short of processor time, and which.
    pub starved: Vec<(u32, Span)>,
    /// When clients stood still for whatever reason, and which.
    pub client_stalls: Vec<(u32, Span)>,
    /// When any server was silent for whatever reason.
    pub server_stalls: Vec<Span>,
    /// Reads of cached values by all clients.
    pub reads: Vec<Read>,
    /// Calls on entries that change.
    pub entry_events: Vec<EntryEvent>,
    /// The increments of each counter.
    pub counters: BTreeMap<String, Vec<EntryEvent>>,
    /// How locks reached their waiters, or `None` if the run had no calm phase.
    pub hand_offs: Option<Vec<HandOff>>,
    /// Keys that clients wrote to servers of other applications.
    pub keys_at_strangers: Vec<String>,
    /// When clients were told to end their workers.
    #[serde(rename = "until")]
    pub shutdown_at: Option<u64>,
    /// Clients that the harness killed.
    pub killed: Vec<u32>,
    /// Clients that exited without being told to.
    pub crashed: Vec<u32>,
    /// Clients that did not exit cleanly when they were told to.
    pub stuck: Vec<u32>,
    /// Locks that were still held after all clients had exited.
    #[serde(rename = "left_over")]
    pub still_held: Vec<String>,
    /// Why the run ended early, if it did.
    #[serde(rename = "ended")]
    pub aborted: Option<String>,
}
