//! Stores on Redis: a single server, the primary that Sentinels watch, or a cluster.
//!
//! `server` has the connections to one server and its state, `topology` finds the server of a key, and `executor` sends
//! requests there.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};
use redis::Value;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::error::Error;
use crate::names::LockKeys;
use crate::store::address::{RedisAddress, Topology as Kind};
use crate::store::{KeyLocation, Replicas, Reply, Store, StoreBuilder, StoreOptions, Token, renewal_thread};
use crate::telemetry::fallback::Fallback;

mod clock;
mod connection;
mod entries;
mod executor;
mod locks;
mod memory_policy;
mod metrics;
mod no_touch;
mod proxy;
mod scripts;
mod sentinel;
mod server;
mod subscribe;
mod sweep;
mod topology;

use clock::ServerClock;
use connection::Path;
use connection::connector::{Connector, UNKNOWN_SERVICE};
use connection::request_error::{RequestError, integer, unexpected_reply};
use entries::tracking::Tracker;
use executor::Executor;
use locks::batching::Batching;
use no_touch::TouchWarning;
use scripts::request::{self, Request, Waiter};
use subscribe::Subscriptions;
use topology::cluster::Cluster;
use topology::primary::Primary;
use topology::replicas::RedisReplicas;
use topology::{Topology, slots};

/// A store on one or more Redis servers, version 6.0.5 or later.
#[derive(Debug)]
pub(crate) struct RedisStore {
    address: String,
    executor: Arc<Executor>,
    batching: Arc<Batching>,
    subscriptions: Subscriptions,
    tracker: Tracker,
    clock: ServerClock,
    /// The name of this process in the queues of locks. Random, and not secret.
    client: String,
    replicas: RedisReplicas,
    /// Whether a server has refused a script with keys of several slots or ACL selectors, although it is no cluster.
    has_shards: AtomicBool,
    /// The same store over the connections for renewals, which are opened when the first one is due.
    renewals: Option<Box<RedisStore>>,
    /// The same store over the same connections, for the reads of scans.
    untouching: Option<Arc<RedisStore>>,
    /// Only that store has one.
    touch_warning: Option<TouchWarning>,
}

impl RedisStore {
    /// Connects with the settings of a builder, whose address has been parsed already.
    pub(super) async fn connect(address: &RedisAddress, builder: &StoreBuilder) -> Result<Self, Error> {
        let connector = Connector::new(address, builder)?;
        metrics::describe();
        let StoreOptions { connect_timeout, response_timeout } = builder.options;
        let topology = match address.topology {
            Kind::Server | Kind::Sentinel { .. } => Topology::One(Primary::new(connector, response_timeout)),
            Kind::Cluster => Topology::Many(Cluster::new(&connector, address.endpoints.clone(), response_timeout)),
        };
        let store = Self::with_all_paths(&topology, builder, address)?;
        let deadline = Instant::now() + connect_timeout;
        let reached = match store.executor.topology() {
            Topology::One(primary) => primary.server.connect(Path::Shared, deadline).await.map(drop),
            Topology::Many(cluster) => cluster.load(deadline).await,
        };
        match reached {
            Ok(()) => store.clock.ask().await,
            Err(fault) if builder.lazy && may_come_up(&fault) => store.executor.topology().owner("").failed(&fault),
            Err(fault) => return Err(store.error(fault, "")),
        }
        Ok(store)
    }

    /// A store with those for renewals and scans. None of them is connected yet.
    fn with_all_paths(topology: &Topology, builder: &StoreBuilder, address: &RedisAddress) -> Result<Self, Error> {
        let executor = |path| Executor::new(topology.over(path), builder.options.response_timeout, builder.allow_lock_eviction);
        let shared = Self::unconnected(executor(Path::Shared), address)?;
        // A release over these connections has to name the same place in a queue.
        let renewals = Self { client: shared.client.clone(), ..Self::unconnected(executor(Path::Renewals), address)? };
        let untouching = Self::unconnected(executor(Path::Shared).untouching(), address)?;
        Ok(Self {
            renewals: Some(Box::new(renewals)),
            untouching: Some(Arc::new(Self { touch_warning: Some(TouchWarning::default()), ..untouching })),
            ..shared
        })
    }

    /// A store that connects when it is used.
    fn unconnected(executor: Executor, address: &RedisAddress) -> Result<Self, Error> {
        let (shown, topology, timeout) = (address.to_string(), executor.topology(), executor.timeout());
        // The scripts of 0.1.4, which can share the store, call a waiter only if its client ends with this sign.
        let client = format!("{}+", Token::random()?.as_str());
        let for_locks = if topology.path() == Path::Shared { topology.over(Path::Locks) } else { topology.clone() };
        let replicas = RedisReplicas::new(shown.clone(), for_locks, timeout);
        let tracker = Tracker::new(topology.clone(), timeout);
        let clock = ServerClock::new(topology.clone(), timeout);
        let executor = Arc::new(executor);
        let subscriptions = Subscriptions::new(Arc::clone(&executor));
        let batching = Arc::new(Batching::new(Arc::clone(&executor)));
        Ok(Self {
            address: shown,
            executor,
            batching,
            subscriptions,
            tracker,
            clock,
            client,
            replicas,
            has_shards: AtomicBool::new(false),
            renewals: None,
            untouching: None,
            touch_warning: None,
        })
    }

    fn untouching(&self) -> &Self {
        self.untouching.as_deref().unwrap_or(self)
    }

    /// For the reads of a scan. It checks the servers once.
    async fn warn_of_touches(&self) {
        if let Some(warning) = &self.touch_warning {
            // Boxed, because nearly all calls do not need it.
            Box::pin(warning.log_once(&self.executor, &self.address)).await;
        }
    }

    /// The store with the connections for renewals, unless only the shared one leads to the server of this key.
    async fn renewal_path(&self, key: &str, patience: Duration) -> Option<&Self> {
        let (renewals, server) = (self.renewals.as_deref()?, self.executor.topology().owner(key));
        if server.open(Path::Renewals).is_some() || server.open_for_callers().is_none() {
            return Some(renewals);
        }
        // A server can serve open connections and refuse new ones: it has no room for another client, or the password has changed.
        // An attempt that is only slow continues, for the next renewal.
        match server.connect(Path::Renewals, Instant::now() + patience.min(self.executor.timeout() / 2)).await {
            Ok(_) => Some(renewals),
            Err(fault) => {
                tracing::debug!(%fault, "no connection for renewals yet: using the shared one");
                Fallback::SharedRenewal.count();
                None
            }
        }
    }

    fn has_all_keys(&self) -> bool {
        proxy::has_all_keys(&self.executor) && !self.has_shards.load(Ordering::Relaxed)
    }

    /// This process as a waiter.
    fn waiter(&self) -> Waiter<'_> {
        Waiter { client: &self.client, publish: self.executor.topology().publish() }
    }

    async fn ask(&self, request: Request<'_>) -> Result<Value, Error> {
        match self.executor.call(&request).await {
            Ok(reply) => Ok(reply),
            Err(fault) => {
                let key_at_fault = request.key_at_fault(fault.code());
                // Boxed, because nearly all requests do not need it.
                let key = if fault.code() == "WRONGTYPE" { Box::pin(self.find_wrong_type(request.locks())).await } else { None };
                Err(self.error(fault, key.unwrap_or(key_at_fault)))
            }
        }
    }

    /// The key of these locks that holds a value of another type. Errors of scripts do not name it, so it is looked up after such
    /// an error.
    async fn find_wrong_type<'a>(&self, locks: &'a [LockKeys]) -> Option<&'a str> {
        if locks.is_empty() {
            return None;
        }
        let which = integer(&self.executor.call(&Request::FindWrongType(locks)).await.ok()?).ok()?;
        locks.iter().flat_map(request::keys).nth(usize::try_from(which).ok()?.checked_sub(1)?)
    }

    /// Sends a request whose reply is a number.
    async fn number(&self, request: Request<'_>) -> Result<i64, Error> {
        let reply = self.ask(request).await?;
        integer(&reply).map_err(|fault| self.error(fault, request.key()))
    }

    fn error(&self, fault: RequestError, key: &str) -> Error {
        fault.into_error(&self.address, key)
    }

    fn unexpected_reply(&self, wanted: &str, reply: &Value) -> Error {
        self.error(unexpected_reply(wanted, reply), "")
    }
}

/// Whether servers that cannot be reached may just not be up yet. Waiting does not help if the address or a certificate is wrong.
fn may_come_up(fault: &RequestError) -> bool {
    match fault {
        RequestError::Unreachable(why) => !why.contains(UNKNOWN_SERVICE),
        RequestError::TimedOut(_) => true,
        fault => fault.may_pass(),
    }
}

impl Store for RedisStore {
    fn address(&self) -> &str {
        &self.address
    }

    fn check(&self) -> Reply<'_, ()> {
        async move {
            match self.executor.call(&Request::Probe).await {
                Ok(_) => Ok(()),
                // A user who may use only some keys cannot be checked any further without one of them.
                Err(fault) if fault.code() == "NOPERM" => Ok(()),
                Err(fault) => Err(self.error(fault, Request::Probe.key())),
            }
        }
        .boxed()
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        Some(&self.replicas)
    }

    fn renewal_runtime(&self, holder: &Handle) -> Handle {
        renewal_thread::runtime().unwrap_or(holder).clone()
    }

    fn renewal_store<'a>(&'a self, key: &'a str, patience: Duration) -> BoxFuture<'a, Option<&'a dyn Store>> {
        self.renewal_path(key, patience).map(|store| store.map(|store| store as &dyn Store)).boxed()
    }

    fn untouching_store(&self) -> Option<Arc<dyn Store>> {
        self.untouching.clone().map(|store| store as Arc<dyn Store>)
    }

    fn eviction_by_scans(&self) -> Reply<'_, Option<String>> {
        async move {
            let Self { executor, touch_warning: Some(warning), .. } = self.untouching() else { return Ok(None) };
            warning.policy(executor).await.map_err(|fault| self.error(fault, ""))
        }
        .boxed()
    }

    fn eviction_of_locks(&self) -> Reply<'_, Option<String>> {
        async move {
            if self.executor.allows_lock_eviction() {
                return Ok(None);
            }
            locks::eviction::policy(&self.executor).await.map_err(|fault| self.error(fault, ""))
        }
        .boxed()
    }

    fn response_timeout(&self) -> Option<Duration> {
        Some(self.executor.timeout())
    }

    fn locate(&self, key: &str) -> KeyLocation {
        let (topology, server) = (self.executor.topology(), self.executor.topology().owner(key));
        let slot = if matches!(topology, Topology::One(_)) { 0 } else { slots::slot(key) };
        KeyLocation {
            server: Arc::as_ptr(&server).addr(),
            slot,
            has_all_keys: self.has_all_keys(),
            restarted_at: server.restarted_at(),
        }
    }

    fn now(&self) -> u64 {
        self.clock.now()
    }
}
