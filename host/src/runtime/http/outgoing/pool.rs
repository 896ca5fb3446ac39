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

/// A reply of this size can make the buffer of its connection grow, up to half a megabyte. A pool keeps only a few such connections.
const LARGE_REPLY: usize = 32 << 10;
const MAX_LARGE: usize = 32;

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
    idle: Mutex<VecDeque<Lent>>,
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
    /// When it was lent, or given back.
    since: Instant,
    is_large: bool,
}

impl Pool {
    pub(super) fn take_idle(&self, target: &Uri, version: Version) -> Option<Lent> {
        let (key, mut idle) = ((target.scheme().cloned(), target.authority().cloned(), version), lock(&self.idle));
        let at = idle.iter().rposition(|lent| lent.key == key && lent.connection.is_ready())?;
        idle.remove(at).map(|lent| Lent { since: Instant::now(), ..lent })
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
        Ok(Lent { connection, key, pool, since: Instant::now(), is_large: false })
    }
}

impl Lent {
    /// Its request and its reply are complete.
    pub(super) fn give_back(self, reply_bytes: usize) {
        let Some(pool) = self.pool.upgrade() else { return };
        let (is_large, mut idle) = (self.is_large || reply_bytes > LARGE_REPLY, lock(&pool.idle));
        let is_crowded = is_large && idle.iter().filter(|other| other.is_large).count() >= MAX_LARGE;
        let surplus =
            if is_crowded { idle.iter().position(|other| other.is_large) } else { (idle.len() >= MAX_IDLE).then_some(0) };
        drop(surplus.and_then(|at| idle.remove(at)));
        idle.push_back(Self { since: Instant::now(), is_large, ..self });
    }

    /// Its request has got no answer. A router that has forgotten this connection has also forgotten those that were idle for longer.
    pub(super) fn end_older(&self) {
        self.pool.upgrade().inspect(|pool| lock(&pool.idle).retain(|other| other.key != self.key || other.since > self.since));
    }
}

/// Each connection runs this, so that a pool without connections needs no task.
async fn end_idle(pool: Weak<Pool>) {
    loop {
        sleep(IDLE_TIME / 10).await;
        let Some(pool) = pool.upgrade() else { continue };
        while lock(&pool.idle).pop_front_if(|lent| lent.since.elapsed() >= IDLE_TIME).is_some() {}
    }
}
