//! The primary of a store that is not a cluster.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::replica_list::ReplicaList;
use crate::store::redis::connection::connector::Connector;
use crate::store::redis::connection::request_error::{RequestError, lines, unexpected_reply};
use crate::store::redis::connection::{Connection, ConnectionMonitor, OpenConnection};
use crate::store::redis::sentinel::Sentinels;

/// How often each Sentinel is asked whether the primary has been replaced.
const CHECK: Duration = Duration::from_secs(1);

/// The primary. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Primary(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    connection: Arc<Connection>,
    /// The Sentinels that name the primary, unless the address does.
    sentinels: Option<Arc<Sentinels>>,
    timeout: Duration,
    replicas: ReplicaList,
}

impl Primary {
    /// The server that a connector leads to. It has `timeout` for a reply.
    pub(crate) fn new(connector: Connector, timeout: Duration) -> Self {
        let sentinels = Sentinels::of(&connector, timeout).map(Arc::new);
        let connection =
            Arc::new(Connection::new(connector, timeout, None).with_monitor(sentinels.as_ref().map(primary_monitor)));
        let replicas = ReplicaList::new(Arc::clone(&connection), sentinels.clone(), timeout);
        Self(Arc::new(Inner { connection, sentinels, timeout, replicas }))
    }

    /// Its replicas.
    pub(crate) fn replicas(&self) -> &ReplicaList {
        &self.0.replicas
    }

    /// The Sentinels that name the primary, if there are any.
    pub(crate) fn sentinels(&self) -> Option<&Sentinels> {
        self.0.sentinels.as_deref()
    }

    /// Monitors connections to the primary, which have to be replaced after a failover.
    pub(crate) fn monitor(&self) -> Option<ConnectionMonitor> {
        self.0.sentinels.as_ref().map(primary_monitor)
    }

    /// The connection to it.
    pub(crate) fn connection(&self) -> &Arc<Connection> {
        &self.0.connection
    }

    /// Whether requests go to the server with this run id. A connection that leads to another server is closed.
    pub(crate) async fn leads_to(&self, run_id: &str) -> bool {
        // The next connection is checked the next time.
        let Some(live) = self.0.connection.open() else { return true };
        match self::run_id(&live, Instant::now() + self.0.timeout).await {
            Ok(led_to) if led_to != run_id => {
                live.close();
                false
            }
            // A connection that does not answer gives no stale values.
            _ => true,
        }
    }
}

/// The run id of the server behind a connection, which Sentinels report too.
pub(crate) async fn run_id(live: &OpenConnection, deadline: Instant) -> Result<String, RequestError> {
    let reply = live.send(redis::cmd("INFO").arg("server"), deadline).await?;
    let text = lines(&reply, "information on a server")?;
    let id = text.lines().find_map(|line| line.strip_prefix("run_id:")).map(|id| id.trim().to_owned());
    id.ok_or_else(|| unexpected_reply("information on a server", &reply))
}

/// After a manual failover the old primary serves connected clients for about 10 s, until the Sentinels demote it. What is written
/// to it meanwhile is lost.
fn primary_monitor(sentinels: &Arc<Sentinels>) -> ConnectionMonitor {
    let sentinels = Arc::clone(sentinels);
    Arc::new(move |live: Arc<OpenConnection>| {
        let (sentinels, endpoint) = (Arc::clone(&sentinels), live.endpoint().clone());
        async move {
            // Without the right to ask for the run id, only the address is compared.
            let run_id = run_id(&live, Instant::now() + sentinels.timeout()).await.ok();
            drop(live);
            sentinels.replaced(&endpoint, run_id.as_deref(), CHECK).await;
        }
        .boxed()
    })
}
