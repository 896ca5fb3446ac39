//! The connections of each tenant: it takes an idle one, or opens another.

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use http::Uri;
use http::uri::{Authority, Scheme};
use tokio::time::{Instant, sleep};

use super::client::{BoxError, Connector, HttpClient};
use super::connection::{Connection, Version};
use crate::account::{Account, Holding};
use crate::runtime::allowed_host::Reach;
use crate::util::lock;

/// The most idle connections of a pool, and the most servers that it remembers.
const MAX_IDLE: usize = 512;

/// How long a connection stays idle.
const IDLE_TIME: Duration = Duration::from_secs(30);

/// The connections of one tenant. Servers can tie a login to a connection, so tenants share none.
#[derive(Debug)]
pub(crate) struct Connections {
    pub(super) account: Arc<Account>,
    /// For each [`Reach`], so that a pattern gets no connection that an exact name has opened. `None` before the first request,
    /// and after the tenant's removal.
    pools: Mutex<[Option<Arc<Pool>>; 2]>,
}

impl Connections {
    pub(crate) fn new(account: &Arc<Account>) -> Arc<Self> {
        Arc::new(Self { account: Arc::clone(account), pools: Mutex::default() })
    }

    /// `None` as [`HttpClient::connector`].
    pub(super) fn pool(self: &Arc<Self>, client: &HttpClient, reach: Reach) -> Option<Arc<Pool>> {
        let mut all = lock(&self.pools);
        let kept = &mut all[usize::from(reach == Reach::Public)];
        if let Some(pool) = kept {
            return Some(Arc::clone(pool));
        }
        let (account, connector) = (Arc::clone(&self.account), client.connector(reach)?);
        let pool = Arc::clone(kept.insert(Arc::new(Pool {
            account,
            connector,
            idle: Mutex::default(),
            without_http1: Mutex::default(),
        })));
        drop(all);
        self.account.hold(self);
        Some(pool)
    }
}

impl Holding for Connections {
    fn close(&self) {
        *lock(&self.pools) = [None, None];
    }
}

#[derive(Debug)]
pub(super) struct Pool {
    account: Arc<Account>,
    connector: Connector,
    /// The oldest first.
    idle: Mutex<VecDeque<(Instant, Lent)>>,
    /// The servers that have not agreed to HTTP/1.1. They speak only HTTP/2, or do not negotiate.
    without_http1: Mutex<HashSet<Option<Authority>>>,
}

/// A connection that one request has.
#[derive(Debug)]
pub(super) struct Lent {
    pub(super) connection: Connection,
    /// Its server, and the version that its requests ask for.
    key: (Option<Scheme>, Option<Authority>, Version),
    pool: Weak<Pool>,
}

impl Pool {
    pub(super) fn take_idle(&self, target: &Uri, version: Version) -> Option<Lent> {
        let (key, mut idle) = ((target.scheme().cloned(), target.authority().cloned(), version), lock(&self.idle));
        let at = idle.iter().rposition(|(_, lent)| lent.key == key && lent.connection.is_ready())?;
        idle.remove(at).map(|(_, lent)| lent)
    }

    pub(super) async fn connect(self: &Arc<Self>, target: &Uri, version: Version) -> Result<Lent, BoxError> {
        let key = (target.scheme().cloned(), target.authority().cloned(), version);
        // A server that is offered both versions prefers HTTP/2.
        let mut offers_http2 =
            version == Version::Http2 && key.0 == Some(Scheme::HTTPS) || lock(&self.without_http1).contains(&key.1);
        let (stream, agreed) = loop {
            if let Some(connected) = self.connector.connect(target, version, offers_http2).await? {
                break connected;
            }
            let mut servers = lock(&self.without_http1);
            if servers.len() >= MAX_IDLE {
                servers.clear();
            }
            servers.insert(key.1.clone());
            offers_http2 = true;
        };
        let pool = Arc::downgrade(self);
        let connection = Connection::open(stream, agreed, Arc::clone(&self.account), end_idle(pool.clone())).await?;
        Ok(Lent { connection, key, pool })
    }
}

impl Lent {
    /// Its request and its reply are complete.
    pub(super) fn give_back(self) {
        let Some(pool) = self.pool.upgrade() else { return };
        let mut idle = lock(&pool.idle);
        if idle.len() >= MAX_IDLE {
            idle.pop_front();
        }
        idle.push_back((Instant::now(), self));
    }
}

/// Each connection runs this, so that a pool without connections needs no task.
async fn end_idle(pool: Weak<Pool>) {
    loop {
        sleep(IDLE_TIME / 10).await;
        let Some(pool) = pool.upgrade() else { continue };
        while lock(&pool.idle).pop_front_if(|(since, _)| since.elapsed() >= IDLE_TIME).is_some() {}
    }
}
