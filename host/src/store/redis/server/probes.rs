//! What a process finds out about a server in the background: why a connection is silent, when trouble ends, and whether another
//! server has taken its place.
//!
//! Each probe has a new connection, which may lead to another server. All run on the thread for renewals, which neither ends nor
//! waits for the callers. None keeps a store alive.

use std::mem::DropGuard;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::state::Condition;
use super::{Authority, Server};
use crate::store::redis::connection::connector::Purpose;
use crate::store::redis::connection::identity::Identity;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::connection::{OpenConnection, Opened, Path, overdue_after};
use crate::store::redis::sentinel::Sentinels;
use crate::store::redis::sentinel::reply::PrimaryInfo;
use crate::util::backoff::{jittered, random};
use crate::util::lock;

/// How often a process checks where an address leads. Open connections stay with a server that has lost its name.
pub(crate) const ADDRESS_CHECK: Duration = Duration::from_secs(8);

/// How often the Sentinels, or the other nodes of a cluster, are asked whether a server has been replaced.
const AUTHORITY_CHECK: Duration = Duration::from_secs(1);

/// The shortest and the longest pause between two probes of a server that is down; doubled each time. Half of each pause is random,
/// because all processes lose a server at the same time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// A new connection. It includes a handshake, so a server that hangs does not count as back.
fn probe(server: &Arc<Server>) -> BoxFuture<'static, Opened> {
    Arc::clone(server).dial(0, Purpose { is_probe: true, ..Purpose::default() }).boxed()
}

/// Waits for the reply to a write. A server holds back every script that it does not know to be read-only. This one does not
/// exist, and needs no key.
async fn write(probe: &OpenConnection, patience: Duration) -> Result<(), RequestError> {
    probe.send(redis::cmd("EVALSHA").arg("0".repeat(40)).arg(0), Instant::now() + patience).await.map(drop)
}

/// Finds out why no bytes have moved on a connection since `progress`: the network has dropped it, or the server holds back writes.
/// If the server does not answer the probe either, the requests wait until their time ends, the first of them at `deadline`.
pub(crate) fn examine(server: &Arc<Server>, live: &Arc<OpenConnection>, progress: u64, deadline: Instant) {
    let (server, live) = (Arc::clone(server), Arc::downgrade(live));
    Path::Renewals.spawn(async move {
        let give_up = |takes_writes| live.upgrade().is_none_or(|live| live.give_up(progress, takes_writes));
        let Ok(probe) = probe(&server).await else { return };
        if !give_up(false) {
            return;
        }
        match write(&probe, overdue_after(server.timeout)).await {
            Ok(()) => _ = give_up(true),
            Err(RequestError::TimedOut(_)) => server.change(|known| known.state.writes_paused(deadline)),
            Err(_) => {}
        }
    });
}

/// Probes a server that has trouble until that ends, unless a task does so already.
pub(super) fn recover(server: &Arc<Server>) {
    if !server.has_trouble.load(SeqCst) || server.is_probed.swap(true, SeqCst) {
        return;
    }
    let weak = Arc::downgrade(server);
    let probing = DropGuard::new(weak.clone(), |weak| {
        if let Some(server) = weak.upgrade() {
            server.is_probed.store(false, SeqCst);
        }
    });
    Path::Renewals.spawn(async move {
        tokio::select! {
            () = until_up(&weak) => {}
            () = ask_for_successor(&weak) => {}
        }
        drop(probing);
        // New trouble may have found this task still running.
        if let Some(server) = weak.upgrade() {
            recover(&server);
        }
    });
}

async fn until_up(weak: &Weak<Server>) {
    let mut pause = PAUSES.0;
    while let Some(server) = weak.upgrade().filter(|server| server.has_trouble.load(SeqCst)) {
        let began = Instant::now();
        let probed = probe(&server).await;
        let is_paused = matches!(lock(&server.known).state.condition(), Condition::WritesPaused { .. });
        match probed {
            Ok(_) if !is_paused => return,
            Ok(probe) if write(&probe, server.timeout).await.is_err() => {}
            Ok(_) => return server.change(|known| known.state.writes_resumed()),
            // Only a write can tell by now whether the pause lasts.
            Err(_) if is_paused => return server.change(|known| known.state.writes_resumed()),
            Err(fault) => {
                tracing::debug!(server = %server.connector.target, ?fault, "still down");
                if server.is_down() {
                    server.change(|known| known.state.failed(&fault, Instant::now()));
                }
            }
        }
        drop(server);
        // A failed attempt may have taken as long as the pause.
        sleep(jittered(pause, random()).saturating_sub(began.elapsed())).await;
        pause = PAUSES.1.min(pause * 2);
    }
}

/// Another node of a cluster may take over meanwhile. Returns when the server is dropped.
async fn ask_for_successor(weak: &Weak<Server>) {
    while let Some(server) = weak.upgrade() {
        if let Authority::Cluster(refresh) = &server.authority {
            refresh();
        }
        drop(server);
        sleep(AUTHORITY_CHECK).await;
    }
}

/// Starts the task that notices when another server takes the place of this one, unless it runs. It ends with the server.
pub(super) fn follow(server: &Arc<Server>) {
    let weak = Arc::downgrade(server);
    let follower = match &server.authority {
        Authority::Address => follow_address(weak).boxed(),
        Authority::Sentinels(sentinels) => follow_sentinels(weak, Arc::clone(sentinels)).boxed(),
        // Nodes redirect their clients themselves.
        Authority::Cluster(_) | Authority::None => return,
    };
    server.follower.get_or_init(|| Path::Renewals.spawn(follower).abort_handle());
}

async fn follow_address(server: Weak<Server>) {
    loop {
        sleep(ADDRESS_CHECK).await;
        let Some(server) = server.upgrade() else { return };
        if !server.connections().is_empty() {
            check_address(server).await;
        }
    }
}

/// Checks whether its address leads to another server by now. If so, all connections move.
pub(crate) async fn check_address(server: Arc<Server>) {
    let Ok(probe) = probe(&server).await else { return };
    let reached = probe.identity();
    // A server that shows no identity is known only by its address.
    let has_left = |known: &Identity| {
        (known.run_id.is_none() || known.run_id != reached.run_id)
            && known.peer.is_some_and(|peer| !reached.addresses.contains(&peer))
    };
    if server.connections().iter().any(|live| has_left(live.identity())) {
        server.reconnect();
    }
}

/// After a manual failover the old primary serves connected clients for about 10 s, until the Sentinels demote it. What is written
/// to it meanwhile is lost.
async fn follow_sentinels(server: Weak<Server>, sentinels: Arc<Sentinels>) {
    let is_replaced = |named: &PrimaryInfo| {
        let connections = server.upgrade().map_or_default(|server| server.connections());
        connections.iter().any(|live| named.leads_elsewhere(live.endpoint(), live.identity().run_id.as_deref()))
    };
    loop {
        sentinels.until_one_says(is_replaced, AUTHORITY_CHECK).await;
        let Some(server) = server.upgrade() else { return };
        server.reconnect();
    }
}
