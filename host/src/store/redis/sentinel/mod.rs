//! Asks Sentinels about the primary, over connections that are kept open.
//!
//! After a manual failover the old primary still considers itself the primary. It serves connected clients for about 10 s, until
//! the Sentinels demote it, and does not have what is written to the new one meanwhile.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use redis::Pipeline;
use tokio::time::{Instant, sleep, timeout_at};

use super::connection::connector::Connector;
use super::connection::request_error::RequestError;
use super::connection::{OpenConnection, Path};
use super::server::probes::ADDRESS_CHECK;
use super::server::{Authority, Server};
use crate::util::lock;

pub(super) mod discovery;
pub(super) mod reply;

use reply::{Backing, PrimaryInfo, SentinelReport, is_majority};

/// How much longer to wait for the other Sentinels after a majority has answered. One that hangs or is cut off must not delay the
/// caller, and a majority knows what it knows.
const GRACE: Duration = Duration::from_millis(50);

/// The Sentinels of a store.
#[derive(Debug)]
pub(super) struct Sentinels {
    names: Vec<Arc<Name>>,
    service: Arc<str>,
    timeout: Duration,
    /// The latest failover that any Sentinel has reported. One that is cut off from the others still names the primary of an
    /// earlier one.
    latest: Arc<AtomicU64>,
}

/// A host of the store's address, which can lead to several Sentinels.
#[derive(Debug)]
struct Name {
    connector: Connector,
    timeout: Duration,
    /// Empty until the name is resolved.
    sentinels: Mutex<Vec<Arc<Server>>>,
}

/// Sentinels are asked from the thread for renewals, so that a failover is noticed while the runtimes of callers are blocked.
const PATH: Path = Path::Renewals;

impl Sentinels {
    /// The Sentinels of a connector, if it has any. Each has `timeout` for a reply.
    pub(super) fn of(connector: &Connector, timeout: Duration) -> Option<Self> {
        let (names, service, latest) = connector.sentinels()?;
        let names =
            names.into_iter().map(|connector| Arc::new(Name { connector, timeout, sentinels: Mutex::default() })).collect();
        Some(Self { names, service: service.clone(), timeout, latest: latest.clone() })
    }

    /// The reports of all Sentinels that answer in time, or soon after the majority. Fails if none answers.
    pub(super) async fn reports(&self) -> Result<Vec<SentinelReport>, RequestError> {
        let mut asked = stream::select_all(self.names.iter().map(|name| {
            let (name, service) = (Arc::clone(name), Arc::clone(&self.service));
            let asked = async move {
                let ask = |sentinel| ask_report(sentinel, Arc::clone(&service), name.timeout);
                name.sentinels().await.into_iter().map(ask).collect::<FuturesUnordered<_>>()
            };
            asked.flatten_stream().boxed()
        }));
        let (mut heard, mut failed, mut until) = (Vec::new(), None, None);
        loop {
            let next = match until {
                None => asked.next().await,
                Some(until) => timeout_at(until, asked.next()).await.unwrap_or(None),
            };
            match next {
                Some(Ok(report)) => heard.push(report),
                Some(Err(fault)) => failed = Some(fault),
                None => break,
            }
            if until.is_none() && is_majority(&heard, self.names.len()) {
                until = Some(Instant::now() + GRACE);
            }
        }
        if !asked.is_empty() {
            // The requests have to finish even if nobody waits for them: otherwise a broken connection would never be replaced.
            tokio::spawn(async move { while asked.next().await.is_some() {} });
        }
        match failed {
            Some(fault) if heard.is_empty() => Err(fault),
            _ => Ok(heard),
        }
    }

    /// What the Sentinels think of the server behind a connection. `None` if no report knows of the latest failover.
    pub(super) fn backing(&self, reports: &[SentinelReport], live: &OpenConnection) -> Option<Backing> {
        reply::backing(reports, self.latest.load(Ordering::SeqCst), live.identity().run_id.as_deref(), live.endpoint())
    }

    /// Whether every Sentinel that answers names the server with this run id as the primary, and none is about to replace it.
    pub(super) async fn agrees_on(&self, run_id: &str) -> bool {
        let sentinels = join_all(self.names.iter().map(|name| name.sentinels())).await.concat();
        !join_all(sentinels.iter().map(|sentinel| self.says(sentinel, |named| !named.names(run_id)))).await.contains(&true)
    }

    /// Returns when a Sentinel says this about the primary. Each is asked at this interval, however long the others take.
    pub(super) async fn until_one_says(&self, what: impl Fn(&PrimaryInfo) -> bool + Sync, interval: Duration) {
        let ask = async |sentinel: Arc<Server>| loop {
            sleep(interval).await;
            if self.says(&sentinel, &what).await {
                return;
            }
        };
        let ask_all = async |name: &Name| loop {
            let sentinels = name.sentinels().await;
            tokio::select! {
                _ = select_all(sentinels.iter().map(|sentinel| Box::pin(ask(Arc::clone(sentinel))))) => return,
                () = name.until_other_than(&sentinels) => {}
            }
        };
        select_all(self.names.iter().map(|name| Box::pin(ask_all(name)))).await;
    }

    async fn says(&self, sentinel: &Arc<Server>, what: impl Fn(&PrimaryInfo) -> bool) -> bool {
        match self.ask(sentinel).await {
            Ok(named) => {
                let latest = self.latest.fetch_max(named.epoch, Ordering::SeqCst);
                named.epoch >= latest && what(&named)
            }
            // A Sentinel that is down or cannot be reached from here must not prevent near caching.
            Err(fault) => {
                tracing::debug!(sentinel = %sentinel.connector.target, ?fault, "a Sentinel did not report the primary");
                false
            }
        }
    }

    async fn ask(&self, sentinel: &Arc<Server>) -> Result<PrimaryInfo, RequestError> {
        let deadline = Instant::now() + self.timeout;
        let live = sentinel.connect(PATH, deadline).await?;
        PrimaryInfo::read(&live.send(redis::cmd("SENTINEL").arg("MASTER").arg(&*self.service), deadline).await?)
    }
}

impl Name {
    /// The Sentinels that it leads to. There is at least one.
    async fn sentinels(&self) -> Vec<Arc<Server>> {
        if lock(&self.sentinels).is_empty() {
            self.resolve().await;
        }
        lock(&self.sentinels).clone()
    }

    /// Returns when it leads to other Sentinels than these.
    async fn until_other_than(&self, sentinels: &[Arc<Server>]) {
        while lock(&self.sentinels).iter().map(Arc::as_ptr).eq(sentinels.iter().map(Arc::as_ptr)) {
            sleep(ADDRESS_CHECK).await;
            self.resolve().await;
        }
    }

    /// Looks the name up. If that fails, the known Sentinels stay. One that keeps its address keeps its connection.
    async fn resolve(&self) {
        let found = self.connector.for_each_server().await;
        let mut known = lock(&self.sentinels);
        let sentinel = |connector: Connector| {
            let same = known.iter().find(|sentinel| sentinel.connector.pinned == connector.pinned).cloned();
            same.unwrap_or_else(|| Server::new(connector, self.timeout, Authority::None))
        };
        *known = match found {
            Ok(found) => found.into_iter().map(sentinel).collect(),
            Err(_) if known.is_empty() => vec![sentinel(self.connector.clone())],
            Err(_) => return,
        };
    }
}

async fn ask_report(sentinel: Arc<Server>, service: Arc<str>, timeout: Duration) -> Result<SentinelReport, RequestError> {
    let deadline = Instant::now() + timeout;
    let live = sentinel.connect(PATH, deadline).await?;
    let mut questions = Pipeline::with_capacity(2);
    questions.cmd("SENTINEL").arg("MASTER").arg(&*service).cmd("SENTINEL").arg("REPLICAS").arg(&*service);
    match live.send_all(&questions, deadline).await?.as_slice() {
        [primary, replicas] => SentinelReport::read(primary, replicas),
        _ => Err(RequestError::Unexpected("the number of replies is not the number of requests".into())),
    }
}
