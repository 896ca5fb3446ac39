//! The kinds of locks under test, and what each of them promises on which topology.

use std::time::Duration;

use bellwether::lock::{self, LockOptions};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::servers::Topology;

/// The lease of most locks.
pub(crate) const LEASE: Duration = Duration::from_secs(1);

/// The lease of holders that never renew it. It is short, so that many of them see it end without blocking others for
/// long.
pub(crate) const FIXED_LEASE: Duration = Duration::from_millis(250);

/// The lease of the last lock of each kind. It is longer than a failover takes, as leases are in practice. Only this
/// lock shows what a failover loses, because shorter leases end before the replica has taken over.
const LONG_LEASE: Duration = Duration::from_secs(4);

/// The longest pause between two polls of waiters that renew their lease. Others poll more often.
const RETRY: Duration = Duration::from_millis(100);

/// The same for the lock with the long lease. Its waiters depend on notifications to get it promptly.
const LONG_RETRY: Duration = Duration::from_secs(1);

/// The hash tags that distinguish the locks of a kind. In a cluster, each tag belongs to another shard, and locks of
/// all kinds meet the same faults there.
pub(crate) const TAGS: [&str; 3] = ["{a}", "{b}", LONG_LEASE_TAG];

/// The index of the tag whose locks have the long lease.
pub(crate) const LONG_LEASE_INDEX: usize = TAGS.len() - 1;

/// How many permits a semaphore has.
pub(crate) const PERMITS: u32 = 2;

/// How many names there are for each tag, for the kind that takes several names at once.
const NAMES: usize = 3;

/// The tag of the lock with the long lease.
const LONG_LEASE_TAG: &str = "{c}";

/// A kind of lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LockKind {
    /// One key on the primary, which one replica confirms.
    Simple,
    /// Like `simple`, and served in the order of arrival.
    Fair,
    /// Like `simple`, and held on a majority of the replicas too.
    Quorum,
    /// Many readers or one writer.
    Rw,
    /// A fixed number of holders.
    Semaphore,
    /// Several names at once. Some attempts take only one of them, as a simple lock.
    Several,
}

impl LockKind {
    /// The name of the kind. The names of its locks begin with it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Fair => "fair",
            Self::Quorum => "quorum",
            Self::Rw => "rw",
            Self::Semaphore => "semaphore",
            Self::Several => "several",
        }
    }

    /// The kind of the lock with this name.
    pub(crate) fn of(lock: &str) -> Option<Self> {
        let (kind, _) = lock.split_once('-')?;
        Self::value_variants().iter().copied().find(|known| known.name() == kind)
    }

    /// The names of all its locks.
    pub(crate) fn locks(self) -> Vec<String> {
        TAGS.iter().flat_map(|tag| self.locks_with_tag(tag)).collect()
    }

    /// The names of its locks in the slot of a tag.
    pub(crate) fn locks_with_tag(self, tag: &str) -> Vec<String> {
        match self {
            Self::Several => (0..NAMES).map(|number| format!("{}-{number}{tag}", self.name())).collect(),
            _ => vec![format!("{}-{tag}", self.name())],
        }
    }

    /// Chooses the names that one attempt takes at once.
    pub(crate) fn choose_locks(self, random: &mut fastrand::Rng) -> Vec<String> {
        let tag = random.choice(TAGS).unwrap_or(LONG_LEASE_TAG);
        let mut locks = self.locks_with_tag(tag);
        random.shuffle(&mut locks);
        // Every number of names is equally likely.
        locks.truncate(random.usize(1..=locks.len()));
        locks
    }

    /// What the names of locks that can be taken together have in common. A holder of one of them may wait for another.
    pub(crate) fn group(self, lock: &str) -> &str {
        match (self, lock.find('{')) {
            (Self::Several, Some(at)) => lock.get(at..).unwrap_or(lock),
            _ => lock,
        }
    }

    /// Whether its locks are granted in the order of arrival.
    pub(crate) fn is_fair(self) -> bool {
        matches!(self, Self::Fair | Self::Rw | Self::Semaphore)
    }

    /// The options with which its locks are opened.
    pub(crate) fn options(self, lock: &str, renew: bool) -> LockOptions {
        let kind = if self == Self::Quorum { lock::Kind::Quorum } else { lock::Kind::Simple };
        // Waiters with different `retry` keep their places for different times. Two of them in one process test that
        // neither ends the place of the other.
        let retry = if renew { retry(lock) } else { RETRY / 10 };
        let lease = Some(if renew { lease(lock) } else { FIXED_LEASE });
        LockOptions { kind, lease, renew, fair: self == Self::Fair, retry }
    }

    /// The options of its locks in the calm phase. The lease outlasts the stalls of a busy machine, and polls are rare.
    pub(crate) fn calm_options(self) -> LockOptions {
        self.options(LONG_LEASE_TAG, true)
    }

    /// Whether the kind works on a topology.
    #[must_use]
    pub fn works_on(self, topology: Topology) -> bool {
        self != Self::Quorum || matches!(topology, Topology::Sentinel | Topology::Cluster)
    }

    /// Whether two attempts can never hold a lock at once on a topology, whatever fails. Elsewhere, a failover by an operator
    /// excuses overlaps, and they are only counted.
    pub(crate) fn excludes_on(self, topology: Topology) -> bool {
        self == Self::Quorum || topology == Topology::Single
    }
}

/// The lease of a lock that is renewed.
pub(crate) fn lease(lock: &str) -> Duration {
    if lock.ends_with(LONG_LEASE_TAG) { LONG_LEASE } else { LEASE }
}

/// The longest pause between two polls of waiters that renew their lease.
fn retry(lock: &str) -> Duration {
    if lock.ends_with(LONG_LEASE_TAG) { LONG_RETRY } else { RETRY }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_name_identifies_its_kind() {
        for kind in LockKind::value_variants() {
            assert!(kind.locks().iter().all(|lock| LockKind::of(lock) == Some(*kind)));
        }
        assert_eq!(LockKind::of("what"), None);
    }
}
