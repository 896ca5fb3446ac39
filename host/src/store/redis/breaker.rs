//! A circuit breaker for each server. While a server is down, its requests fail at once, and a probe finds out in the background
//! when it is back. The rules are in [`super::connection::health`].

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::Connection;
use super::connection::health::Admission;
use super::connection::request_error::RequestError;
use super::metrics;
use super::topology::Topology;
use super::topology::cluster::WeakCluster;
use crate::backoff::{jittered, random};

/// The shortest and the longest pause between two probes of a server that is down; doubled each time. Half of each pause is random,
/// because all processes lose a server at the same time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// How late a probe may be on a busy machine before it counts as stuck.
const LATE: Duration = Duration::from_secs(1);

/// The circuit breakers of a store's servers.
#[derive(Debug)]
pub(super) struct Breaker {
    /// The cluster to refresh, because another node may have taken over the slots of a server that is down.
    cluster: Option<WeakCluster>,
    /// How long opening one connection may take.
    timeout: Duration,
}

impl Breaker {
    /// The breakers of these servers. Opening a connection may take `timeout`.
    pub(super) fn new(topology: &Topology, timeout: Duration) -> Self {
        let cluster = match topology {
            Topology::One(_) => None,
            Topology::Many(cluster) => Some(cluster.downgrade()),
        };
        Self { cluster, timeout }
    }

    /// The error with which this many requests that began at `begun` fail at once, if the server is down.
    pub(super) fn refusal(&self, connection: &Arc<Connection>, begun: Instant, requests: usize) -> Option<RequestError> {
        let server = &connection.connector().target;
        let admission = connection.health().admit(begun, Instant::now(), server);
        let Admission::Refused(fault) = admission else { return None };
        metrics::refused(server, requests);
        // The previous probe may have ended with its runtime.
        self.probe(connection);
        Some(fault)
    }

    /// Records a request that could not be sent, or whose reply was overdue at `late`.
    pub(super) fn failed(&self, connection: &Arc<Connection>, fault: &RequestError, late: Instant) {
        let server = &connection.connector().target;
        metrics::failed(server, fault);
        let went_down = connection.health().failed(fault, late, Instant::now());
        if went_down {
            metrics::down(server, true);
            tracing::warn!(%server, why = %describe(fault), "a server of the store is down: reconnecting in the background");
        }
        self.probe(connection);
    }

    /// Starts a probe of a server that is down, unless there is one.
    fn probe(&self, connection: &Arc<Connection>) {
        let due = Instant::now() + self.round();
        let begun = connection.health().begin_probe(due);
        if let Some(number) = begun {
            let probe = RecoveryProbe { connection: Arc::downgrade(connection), number };
            connection.connector().spawn(probe.run(self.cluster.clone(), self.timeout, self.round()));
        }
    }

    /// The longest time that one attempt of a probe takes.
    fn round(&self) -> Duration {
        self.timeout.saturating_add(PAUSES.1 + LATE)
    }
}

/// Probes one server until it is back. It ends with its runtime; then another takes its place. It keeps neither the store nor the
/// connection alive.
struct RecoveryProbe {
    connection: Weak<Connection>,
    number: u64,
}

impl RecoveryProbe {
    async fn run(self, cluster: Option<WeakCluster>, timeout: Duration, round: Duration) {
        let mut pause = PAUSES.0;
        loop {
            let began = Instant::now();
            {
                let Some(connection) = self.connection.upgrade() else { return };
                if !connection.health().continues(self.number, began + round) {
                    return;
                }
                // Connecting includes a handshake, so a server that hangs does not count as back.
                let connected = tokio::select! {
                    connected = connection.connect(began + timeout) => connected,
                    () = ask_for_successor(cluster.as_ref()) => return,
                };
                match connected {
                    Ok(_) => return connection.answered(),
                    Err(fault) => {
                        tracing::debug!(server = %connection.connector().target, ?fault, "still down");
                        connection.health().failed(&fault, began, Instant::now());
                    }
                }
            }
            // A failed attempt may have taken as long as the pause.
            sleep(jittered(pause, random()).saturating_sub(began.elapsed())).await;
            pause = PAUSES.1.min(pause * 2);
        }
    }
}

/// Refreshes the map of a cluster from time to time, because another node may have taken over. Returns only when the cluster is
/// dropped.
async fn ask_for_successor(cluster: Option<&WeakCluster>) {
    let Some(cluster) = cluster else { return std::future::pending().await };
    while let Some(cluster) = cluster.upgrade() {
        cluster.request_refresh();
        drop(cluster);
        sleep(PAUSES.1).await;
    }
}

impl Drop for RecoveryProbe {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.upgrade() {
            connection.health().end_probe(self.number);
        }
    }
}

/// An error as text, for the log.
fn describe(fault: &RequestError) -> String {
    match fault {
        RequestError::Unreachable(why)
        | RequestError::Unusable(why)
        | RequestError::Refused(why)
        | RequestError::Lost(why)
        | RequestError::Unexpected(why) => why.clone(),
        RequestError::TimedOut(limit) => format!("no answer within {limit:?}"),
        RequestError::Answer(error) => error.to_string(),
    }
}
