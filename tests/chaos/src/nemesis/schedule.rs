//! Chooses all faults and their times in advance, from nothing but the seed.

use std::fmt;
use std::time::Duration;

use crate::lock_kind::{LEASE, LONG_LEASE_INDEX, TAGS};
use crate::servers::{FailoverMode, Topology};

/// How long clients may use an old primary that does not know of its successor: the 10 s that the library promises, and
/// more for a client that is stopped meanwhile.
pub(crate) const FOLLOW_TIME: Duration = Duration::from_secs(12);

/// How long the store has to serve during a fault, in milliseconds. A long lease can then begin and end within it.
const SERVING_MS: std::ops::Range<u64> = 5500..7500;

/// A fault of servers or of the network. The affected server is the one that has the role when the fault begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerFault {
    /// The server is killed, and started again at the end.
    Kill(Role),
    /// The server is stopped with a signal, and resumed at the end.
    Pause(Role),
    /// A replica takes over while the primary is healthy. Replication is delayed by this time.
    Failover(FailoverMode, Duration),
    /// Nothing reaches the server, and nothing leaves it.
    Partition(Role),
    /// A primary loses its peers and half of its clients. The other half continue to write to it.
    Split,
    /// Everything to and from the server is delayed.
    Delay(Role, Duration),
    /// Replication is delayed.
    SlowReplicas(Duration),
    /// The primary is killed while replication is delayed, so the replicas never get its last changes.
    KillAhead(Duration),
    /// The primary is killed, and so is the Sentinel that clients ask first.
    KillUnwatched,
    /// No Sentinel reaches any server.
    Blind,
    /// Connections of clients are reset after this many bytes of replies.
    Reset(Role, u32),
    /// The server has no memory for new data.
    Full,
    /// The replica takes over, and the address of the store moves to it. Open connections stay with the old primary.
    MoveAddress(OldPrimary),
    /// A primary of a cluster is killed, and its address goes to a server of another application.
    Stranger,
    /// A slot moves to another primary.
    MoveSlot(Pace),
    /// Each connection of a client has this delay, and carries this many bytes a second.
    SlowLink(Duration, u32),
}

/// What becomes of a primary whose address has moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OldPrimary {
    /// It is a replica, and gets changes after this delay.
    Follows(Duration),
    /// It is a replica, and gets no changes.
    FallsBehind,
    /// It keeps accepting writes.
    StaysPrimary,
}

/// How the keys of a slot move. The number is the seed of their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    /// One after the other. With an even seed, a server that has atomic migration moves all at once.
    Steady(u64),
    /// Half of them at once, and the others at the end of the fault.
    Interrupted(u64),
}

/// The role of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It accepts writes.
    Primary,
    /// It follows the primary.
    Replica,
    /// It watches the other servers. Only the topology `sentinel` has this role.
    Sentinel,
}

/// A fault of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientFault {
    /// The client is stopped, usually for longer than a lease, and resumed.
    Stop,
    /// The client is short of processor time.
    Starve,
    /// The client is killed, and a new one is started.
    Kill,
    /// The clock of the client is set to the true time plus this many seconds.
    StepClock(i32),
}

/// A fault, and when it happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ScheduledFault<T> {
    /// How long nothing fails before it.
    pub(crate) pause: Duration,
    pub(crate) fault: T,
    /// Selects the lock whose servers fail, or the client that fails. Every number is valid.
    pub(crate) target: usize,
    pub(crate) duration: Duration,
}

/// The faults of servers during `time`: those with these names, or all if `names` is empty.
pub(crate) fn server_faults(seed: u64, topology: Topology, time: Duration, names: &[String]) -> Vec<ScheduledFault<ServerFault>> {
    let mut random = fastrand::Rng::with_seed(seed.wrapping_mul(3).wrapping_add(topology as u64));
    let mut bag = Vec::new();
    fill(time, || {
        // Every fault is used once before any is repeated.
        if bag.is_empty() {
            bag = server_fault_bag(&mut random, topology);
            bag.retain(|fault| names.is_empty() || names.iter().any(|name| name == fault.name()));
            random.shuffle(&mut bag);
        }
        let fault = bag.pop()?;
        let duration = match fault {
            // A failover begins at once. This is the time that it gets.
            ServerFault::Failover(..) => 500,
            ServerFault::MoveAddress(_) | ServerFault::Stranger | ServerFault::MoveSlot(_) | ServerFault::SlowLink(..) => {
                random.u64(SERVING_MS)
            }
            _ if topology == Topology::Single => random.u64(50..1500),
            // It takes some time until there are two primaries.
            ServerFault::Split => random.u64(1500..5000),
            _ => random.u64(50..3500),
        };
        // Some pauses are so long that a waiter that never gets its lock can be distinguished from a late one.
        let pause = if random.u8(..4) == 0 { random.u64(4000..8000) } else { random.u64(200..1200) };
        let duration =
            ms(duration) + if fault == ServerFault::MoveAddress(OldPrimary::StaysPrimary) { FOLLOW_TIME } else { ms(0) };
        // Only the renewal of a long lease is judged.
        let is_half_moved = matches!(fault, ServerFault::MoveSlot(Pace::Interrupted(_)));
        let target = if is_half_moved { LONG_LEASE_INDEX } else { random.usize(..TAGS.len()) };
        Some(ScheduledFault { pause: ms(pause), fault, target, duration })
    })
}

/// The faults of clients during `time`.
pub(crate) fn client_faults(seed: u64, time: Duration) -> Vec<ScheduledFault<ClientFault>> {
    // Independent of the random numbers for servers.
    let mut random = fastrand::Rng::with_seed(!seed);
    let mut bag = Vec::new();
    fill(time, || {
        if bag.is_empty() {
            let step = ClientFault::StepClock(if random.bool() { random.i32(1..4000) } else { -random.i32(1..4000) });
            bag = [[ClientFault::Stop; 3], [ClientFault::Kill; 3], [ClientFault::Stop, ClientFault::Stop, step]].concat();
            bag.push(ClientFault::Starve);
            random.shuffle(&mut bag);
        }
        let fault = bag.pop()?;
        let lease = u64::try_from(LEASE.as_millis()).unwrap_or(0);
        let duration = match fault {
            ClientFault::Stop => random.u64(lease / 5..lease * 5 / 2),
            ClientFault::Starve => random.u64(3 * lease..6 * lease),
            ClientFault::Kill | ClientFault::StepClock(_) => 0,
        };
        Some(ScheduledFault { pause: ms(random.u64(200..1500)), fault, target: random.usize(..64), duration: ms(duration) })
    })
}

/// The faults of a topology. A fault that is listed twice happens twice as often.
fn server_fault_bag(random: &mut fastrand::Rng, topology: Topology) -> Vec<ServerFault> {
    let mut delay = || ms(random.u64(5..400));
    if topology == Topology::Managed {
        // Other faults would be the same as with a single server.
        let old = [OldPrimary::Follows(ms(0)), OldPrimary::Follows(delay()), OldPrimary::FallsBehind, OldPrimary::StaysPrimary];
        return old.map(ServerFault::MoveAddress).into();
    }
    let mut faults = vec![
        ServerFault::Kill(Role::Primary),
        ServerFault::Pause(Role::Primary),
        ServerFault::Partition(Role::Primary),
        ServerFault::Delay(Role::Primary, delay()),
        ServerFault::Full,
    ];
    let (slow, ahead, forced, takeover) = (delay(), delay(), delay(), delay());
    faults.push(ServerFault::Reset(Role::Primary, random.u32(..200)));
    faults.push(ServerFault::SlowLink(ms(random.u64(5..40)), random.u32(400_000..700_000)));
    if topology == Topology::Single {
        faults.extend([ServerFault::Kill(Role::Primary), ServerFault::Reset(Role::Primary, random.u32(..2000))]);
        return faults;
    }
    faults.extend([
        ServerFault::Kill(Role::Replica),
        ServerFault::Pause(Role::Replica),
        ServerFault::Partition(Role::Replica),
        ServerFault::Split,
        ServerFault::Split,
        ServerFault::SlowReplicas(slow),
        ServerFault::KillAhead(ahead),
        ServerFault::Failover(FailoverMode::Agreed, Duration::ZERO),
    ]);
    if topology == Topology::Sentinel {
        let sentinel_faults = [ServerFault::Kill(Role::Sentinel), ServerFault::Pause(Role::Sentinel)];
        faults.extend(sentinel_faults.into_iter().chain([ServerFault::KillUnwatched, ServerFault::Blind]));
    }
    if topology == Topology::Cluster {
        faults.extend([
            ServerFault::Failover(FailoverMode::Forced, forced),
            ServerFault::Failover(FailoverMode::Takeover, takeover),
            ServerFault::Stranger,
            ServerFault::MoveSlot(Pace::Steady(random.u64(..1000))),
            ServerFault::MoveSlot(Pace::Interrupted(random.u64(..1000))),
        ]);
    }
    faults
}

fn fill<T>(time: Duration, next: impl FnMut() -> Option<ScheduledFault<T>>) -> Vec<ScheduledFault<T>> {
    let mut filled = Duration::ZERO;
    let within = |step: &ScheduledFault<T>| {
        filled += step.pause + step.duration;
        filled < time
    };
    std::iter::from_fn(next).take_while(within).collect()
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl ServerFault {
    /// Its name in the report.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kill(Role::Primary) => "kill primary",
            Self::Kill(Role::Replica) => "kill replica",
            Self::Kill(Role::Sentinel) => "kill sentinel",
            Self::Pause(Role::Primary) => "stop primary",
            Self::Pause(Role::Replica) => "stop replica",
            Self::Pause(Role::Sentinel) => "stop sentinel",
            Self::Failover(FailoverMode::Agreed, _) => "failover",
            Self::Failover(FailoverMode::Forced, _) => "failover force",
            Self::Failover(FailoverMode::Takeover, _) => "failover takeover",
            Self::Partition(Role::Primary) => "partition primary",
            Self::Partition(Role::Replica) => "partition replica",
            Self::Partition(Role::Sentinel) => "partition sentinel",
            Self::Split => "split",
            Self::Delay(..) => "delay",
            Self::SlowReplicas(_) => "slow replicas",
            Self::KillAhead(_) => "kill primary ahead",
            Self::KillUnwatched => "kill primary and sentinel",
            Self::Blind => "blind sentinels",
            Self::Reset(..) => "reset",
            Self::Full => "full memory",
            Self::MoveAddress(OldPrimary::Follows(_) | OldPrimary::FallsBehind) => "move address",
            Self::MoveAddress(OldPrimary::StaysPrimary) => "two primaries",
            Self::Stranger => "stranger",
            Self::MoveSlot(Pace::Steady(_)) => "move slot",
            Self::MoveSlot(Pace::Interrupted(_)) => "half-moved slot",
            Self::SlowLink(..) => "slow link",
        }
    }
}

impl ClientFault {
    /// Its name in the report.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Stop => "stop client",
            Self::Starve => "starve client",
            Self::Kill => "kill client",
            Self::StepClock(_) => "step clock",
        }
    }
}

impl<T: fmt::Debug> fmt::Display for ScheduledFault<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} (number {}) after {:?}, for {:?}", self.fault, self.target, self.pause, self.duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    #[test]
    fn seed_repeats_the_same_faults() {
        for topology in [Topology::Single, Topology::Sentinel, Topology::Cluster, Topology::Managed] {
            assert_eq!(server_faults(7, topology, MINUTE, &[]), server_faults(7, topology, MINUTE, &[]));
            assert_ne!(server_faults(7, topology, MINUTE, &[]), server_faults(8, topology, MINUTE, &[]));
            let (short, long) = (server_faults(7, topology, MINUTE, &[]), server_faults(7, topology, 2 * MINUTE, &[]));
            assert_eq!(Some(short.as_slice()), long.get(..short.len()), "a longer run begins like a shorter one");
        }
        assert_eq!(client_faults(7, MINUTE), client_faults(7, MINUTE));
    }

    #[test]
    fn schedule_includes_every_fault() {
        let hour = 60 * MINUTE;
        let mut names: Vec<_> = server_faults(1, Topology::Cluster, hour, &[]).iter().map(|step| step.fault.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), 19);
        let managed = server_faults(1, Topology::Managed, hour, &[]);
        for name in ["move address", "two primaries"] {
            assert!(managed.iter().any(|step| step.fault.name() == name) && !names.contains(&name), "{name}");
        }
        assert!(client_faults(1, hour).iter().any(|step| step.fault == ClientFault::Starve));
        let sentinel = server_faults(1, Topology::Sentinel, hour, &[]);
        for name in ["kill sentinel", "stop sentinel", "kill primary and sentinel", "blind sentinels"] {
            assert!(sentinel.iter().any(|step| step.fault.name() == name) && !names.contains(&name), "{name}");
        }
        let single = server_faults(1, Topology::Single, hour, &[]);
        let splits = server_faults(1, Topology::Cluster, hour, &["split".into()]);
        assert!(splits.iter().all(|step| step.fault == ServerFault::Split) && !splits.is_empty());
        assert!(server_faults(1, Topology::Single, hour, &["split".into()]).is_empty());
        assert!(single.iter().all(|step| !matches!(
            step.fault,
            ServerFault::Split | ServerFault::Failover(..) | ServerFault::Kill(Role::Replica)
        )));
    }
}
