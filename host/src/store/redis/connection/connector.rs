//! Opens connections to a server, or to the server that the Sentinels name as the primary.

use std::mem::DropGuard;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::select_ok;
use futures_util::stream::{self as streams, FuturesUnordered};
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Pipeline, ProtocolVersion, PushInfo, PushKind, RedisConnectionInfo, Value};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::PushHandler;
use super::deadline::in_time;
use super::identity::{Identity, Members};
use super::login::{Authenticator, Renewals};
use super::request_error::{RequestError, unexpected_reply};
use super::socket::Socket;
use super::stream::{self, Stream};
use super::tls::TlsConnector;
use crate::error::{Error, Invalid};
use crate::store::StoreBuilder;
use crate::store::address::{Endpoint, Login, RedisAddress, Tls, Topology, Verify};
use crate::store::home::Home;
use crate::store::redis::sentinel::discovery::{NamedPrimary, discover_primary};
use crate::store::redis::sentinel::reply::PrimaryInfo;
use crate::telemetry::fallback::Fallback;
use crate::util::lock;

/// Part of the error for a wrong service name. Waiting for the store does not help then.
pub(in crate::store::redis) const UNKNOWN_SERVICE: &str = "knows no service";

/// How long an address of a name has before the next one is tried too.
const HEAD_START: Duration = Duration::from_millis(250);

/// How long a login waits for the source of credentials before it tries the last ones.
const SLOW_CREDENTIALS: Duration = Duration::from_millis(200);

/// How many bytes of requests the driver collects for one system call, if it has that many.
const WRITE_BUFFER: usize = 64 * 1024;

/// How many requests can wait for the driver: more than have a turn. Further ones would be handed over a few at a time, whenever
/// their callers run, and use up their time before the server has seen them.
const QUEUED_REQUESTS: usize = 4096;

/// A connection that has logged in.
pub(crate) struct Dialed {
    pub(super) connection: MultiplexedConnection,
    pub(super) socket: Arc<Socket>,
    pub(super) endpoint: Endpoint,
    pub(crate) identity: Identity,
}

/// What one connection is opened for.
#[derive(Default, Clone)]
pub(crate) struct Purpose {
    pub(crate) on_push: Option<PushHandler>,
    /// The address of the name to try first.
    pub(crate) preferred: Option<SocketAddr>,
    /// It only checks the server, so the source of credentials is not asked while its last answer works.
    pub(crate) is_probe: bool,
}

/// How to connect to the servers of a store. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    /// The server to connect to.
    pub(crate) target: Target,
    expected: Expected,
    /// The only address of the target's name to use, if that name has several servers.
    pub(crate) pinned: Option<SocketAddr>,
    access: Arc<Access>,
}

/// What a connection has to lead to.
#[derive(Debug, Clone)]
enum Expected {
    /// A server with data. A primary is preferred.
    Server,
    /// A node of the cluster with these members. A replica serves reads only after `READONLY`.
    Node { members: Arc<Members>, reads_replica: bool },
    /// A Sentinel.
    Sentinel,
}

/// The server to connect to.
#[derive(Debug, Clone, derive_more::Display)]
pub(crate) enum Target {
    /// This server.
    #[display("{_0}")]
    Server(Endpoint),
    /// The primary that these Sentinels know by this name.
    #[display("the Sentinels or their primary {service:?}")]
    Primary {
        sentinels: Arc<[Endpoint]>,
        service: Arc<str>,
        /// How to connect to the Sentinels themselves.
        access: Arc<Access>,
        /// The latest failover that any Sentinel has reported.
        latest: Arc<AtomicU64>,
    },
}

/// The login, encryption and limits for servers of one kind.
#[derive(Debug)]
pub(crate) struct Access {
    authenticator: Authenticator,
    tls: Option<TlsConnector>,
    /// Whether Unix sockets are allowed. Only if the address has one: otherwise a server could redirect this program to a socket.
    sockets: bool,
    database: i64,
    timeout: Duration,
    /// After this time without a reply, no caller waits for it any longer.
    stall_timeout: Duration,
    home: Home,
}

impl Connector {
    /// A connector to the first server of an address, or to its Sentinels. Reads the certificates.
    pub(crate) fn new(address: &RedisAddress, builder: &StoreBuilder) -> Result<Self, Error> {
        let unusable = |why: String| Error::from(Invalid::StoreUrl { url: address.to_string(), why });
        let timeout = builder.options.connect_timeout;
        // One second more than callers have, because this process may have been late itself.
        let stall_timeout = builder.options.response_timeout.saturating_add(Duration::from_secs(1));
        let sockets = address.endpoints.iter().any(|endpoint| endpoint.socket().is_some());
        let home = Home::default();
        let access = |authenticator: Authenticator, encryption: Option<&Tls>, database| {
            authenticator.check()?;
            let tls = encryption.map(TlsConnector::new).transpose().map_err(unusable)?;
            if encryption.is_some_and(|encryption| encryption.verify == Verify::Nothing) {
                let risk =
                    "every certificate is accepted (verify=none), so an attacker on the network can read and change everything";
                tracing::warn!(store = %address, "{risk}");
            }
            Ok::<_, Error>(Arc::new(Access { authenticator, tls, sockets, database, timeout, stall_timeout, home: home.clone() }))
        };
        let authenticator = Authenticator::new(&address.login, builder.user.as_deref(), builder.credentials.as_ref());
        let servers = access(authenticator, address.tls.as_ref(), address.database)?;
        let target = match (&address.topology, address.endpoints.first()) {
            (Topology::Sentinel { service, login }, _) => Target::Primary {
                sentinels: address.endpoints.clone().into(),
                service: service.as_str().into(),
                access: access(
                    Authenticator::new(login, builder.sentinel_user.as_deref(), builder.sentinel_credentials.as_ref()),
                    address.sentinel_tls.as_ref(),
                    0,
                )?,
                latest: Arc::default(),
            },
            (_, Some(endpoint)) => Target::Server(endpoint.clone()),
            (_, None) => return Err(unusable("names no host".into())),
        };
        Ok(Self { target, expected: Expected::Server, pinned: None, access: servers })
    }

    /// Where the tasks of its store run.
    pub(crate) fn home(&self) -> &Home {
        &self.access.home
    }

    /// A connector that accepts only nodes of the cluster with these members.
    pub(crate) fn within(&self, members: Arc<Members>) -> Self {
        Self { expected: Expected::Node { members, reads_replica: false }, ..self.clone() }
    }

    /// A connector to another server of the same store.
    pub(crate) fn to(&self, endpoint: Endpoint) -> Self {
        Self { target: Target::Server(endpoint), pinned: None, ..self.clone() }
    }

    /// A connector to a replica of the same cluster, to read from it.
    pub(crate) fn to_replica(&self, endpoint: Endpoint) -> Self {
        let mut connector = self.to(endpoint);
        if let Expected::Node { reads_replica, .. } = &mut connector.expected {
            *reads_replica = true;
        }
        connector
    }

    /// The addresses of its target's name. A Unix socket has none.
    pub(crate) async fn addresses(&self) -> Result<Vec<SocketAddr>, RequestError> {
        match self.endpoint().filter(|endpoint| !self.access.is_socket(endpoint)) {
            Some(endpoint) => stream::resolve(endpoint, self.access.handshake_deadline()).await,
            None => Ok(Vec::new()),
        }
    }

    /// One connector for each server that the name of its target leads to. A server can have an address of each family, and must
    /// not count twice. So only the family is used that accepts a connection first.
    pub(crate) async fn for_each_server(&self) -> Result<Vec<Self>, RequestError> {
        let (v4, v6): (Vec<_>, Vec<_>) = self.addresses().await?.into_iter().partition(SocketAddr::is_ipv4);
        if v4.len() <= 1 && v6.len() <= 1 {
            return Ok(vec![self.clone()]);
        }
        let uses_v6 = v4.is_empty()
            || !v6.is_empty() && {
                let attempts =
                    v4.iter().chain(&v6).map(|address| TcpStream::connect(*address).map_ok(|_| address.is_ipv6()).boxed());
                matches!(timeout(self.access.timeout / 2, select_ok(attempts)).await, Ok(Ok((true, _))))
            };
        let mut addresses = if uses_v6 { v6 } else { v4 };
        addresses.sort_unstable();
        Ok(addresses.into_iter().map(|address| Self { pinned: Some(address), ..self.clone() }).collect())
    }

    /// The server, if it is always the same.
    pub(crate) fn endpoint(&self) -> Option<&Endpoint> {
        match &self.target {
            Target::Server(endpoint) => Some(endpoint),
            Target::Primary { .. } => None,
        }
    }

    /// How to connect to each Sentinel, the name of the primary, and the latest failover that was reported. `None` without
    /// Sentinels.
    pub(crate) fn sentinels(&self) -> Option<(Vec<Self>, &Arc<str>, &Arc<AtomicU64>)> {
        let Target::Primary { sentinels, service, access, latest } = &self.target else { return None };
        let to = |sentinel: &Endpoint| Self { access: access.clone(), expected: Expected::Sentinel, ..self.to(sentinel.clone()) };
        Some((sentinels.iter().map(to).collect(), service, latest))
    }

    /// Opens a connection within the time limit.
    pub(crate) async fn connect(&self, purpose: &Purpose) -> Result<Dialed, RequestError> {
        let attempt = async {
            let Some((names, service, latest)) = self.sentinels() else { return self.dial_name(purpose).await };
            let sentinels = names.iter().map(|name| {
                let found = name.for_each_server().map(|found| found.unwrap_or_else(|_| vec![name.clone()]));
                found.map(streams::iter).flatten_stream().boxed()
            });
            let asked = streams::select_all(sentinels).map(|sentinel| sentinel.ask_for_primary(service)).boxed();
            discover_primary(asked, |primary| self.dial_primary(primary, purpose), latest).await
        };
        // Kept until the error is made, which says what the attempt waits for.
        let mut attempt = pin!(attempt);
        in_time(Instant::now() + self.access.timeout, attempt.as_mut())
            .await
            .unwrap_or_else(|| Err(self.too_slow(self.access.timeout)))
    }

    /// The error of an attempt that takes longer than `limit`.
    pub(crate) fn too_slow(&self, limit: Duration) -> RequestError {
        let delay = self.access.authenticator.delay().or_else(|| match &self.target {
            Target::Primary { access, .. } => access.authenticator.delay(),
            Target::Server(_) => None,
        });
        let cause = delay.map_or_default(|delay| format!(", because {delay}"));
        RequestError::Unreachable(format!("{}: no connection within {limit:?}{cause}", self.target))
    }

    /// Connects to a server that is named as the primary, and checks that it considers itself one.
    async fn dial_primary(&self, primary: Endpoint, purpose: &Purpose) -> Result<Dialed, RequestError> {
        let dialed = self.to(primary).dial_name(purpose).await?;
        if dialed.identity.is_replica {
            let why = "is named as the primary and is still a replica: a failover is in progress";
            return Err(RequestError::Unreachable(format!("{} {why}", dialed.endpoint)));
        }
        Ok(dialed)
    }

    /// Connects to the first address of the target's name that leads to what is expected. An address that accepts connections can
    /// still hang, or belong to another server, so each one is tried to the end of the handshake.
    async fn dial_name(&self, purpose: &Purpose) -> Result<Dialed, RequestError> {
        let endpoint = self.endpoint().ok_or_else(|| RequestError::Unreachable(format!("{} has no address", self.target)))?;
        let deadline = self.access.handshake_deadline();
        if self.pinned.is_some() || self.access.is_socket(endpoint) {
            return self.dial(endpoint, self.pinned, purpose, deadline).await;
        }
        let mut addresses = stream::resolve(endpoint, deadline).await?;
        addresses.sort_by_key(|address| Some(*address) != purpose.preferred);
        let head_start = HEAD_START.min(self.access.timeout / 2 / u32::try_from(addresses.len()).unwrap_or(u32::MAX));
        let (mut untried, mut attempts) = (addresses.iter(), FuturesUnordered::new());
        let (mut best, mut patience) = (Err(RequestError::Unreachable(String::new())), pin!(sleep(self.access.timeout / 2)));
        loop {
            attempts.extend(untried.next().map(|address| self.dial(endpoint, Some(*address), purpose, deadline)));
            let outcome = tokio::select! {
                biased;
                outcome = attempts.next() => outcome,
                () = sleep(head_start), if untried.len() > 0 => continue,
                () = &mut patience, if best.is_ok() => None,
            };
            match outcome {
                Some(Ok(dialed)) => {
                    let may_find_better = dialed.identity.is_replica && matches!(self.expected, Expected::Server);
                    if !may_find_better {
                        best = Ok(dialed);
                        break;
                    }
                    best = best.or(Ok(dialed));
                }
                // The error of a server that has answered says more than that of an address without one.
                Some(Err(fault)) if matches!(best, Err(RequestError::Unreachable(_))) => best = Err(fault),
                Some(Err(_)) => {}
                None => break,
            }
        }
        drop(attempts);
        best.map(|dialed| Dialed { identity: Identity { addresses, ..dialed.identity }, ..dialed })
    }

    /// Connects to one address, and asks whom it has reached.
    async fn dial(
        &self,
        endpoint: &Endpoint,
        address: Option<SocketAddr>,
        purpose: &Purpose,
        deadline: Instant,
    ) -> Result<Dialed, RequestError> {
        let mut dialed = self.access.dial(endpoint, address, purpose, deadline).await?;
        let mut questions = Pipeline::with_capacity(4);
        questions.cmd("HELLO").arg(3).cmd("INFO").arg("server");
        match self.expected {
            Expected::Sentinel => return Ok(dialed),
            Expected::Server => &mut questions,
            Expected::Node { reads_replica: false, .. } => questions.cmd("CLUSTER").arg("SLOTS"),
            Expected::Node { reads_replica: true, .. } => questions.cmd("CLUSTER").arg("SLOTS").cmd("READONLY"),
        };
        let replies = dialed.connection.send_packed_commands(&questions, 0, questions.len()).await;
        let replies = replies.map_err(|error| RequestError::connecting(endpoint, &error))?;
        let reply = |at: usize| replies.get(at).unwrap_or(&Value::Nil);
        dialed.identity = Identity { peer: address, ..Identity::read(reply(0), reply(1))? };
        if let Expected::Node { members, .. } = &self.expected {
            dialed.identity.nodes = members.admit(endpoint, reply(2))?;
        }
        match reply(3) {
            Value::ServerError(error) => Err(RequestError::connecting(endpoint, &error.clone().into())),
            _ => Ok(dialed),
        }
    }

    /// Asks a Sentinel for the primary.
    async fn ask_for_primary(self, service: &str) -> Result<NamedPrimary, RequestError> {
        let (mut connection, sentinel) = (self.dial_name(&Purpose::default()).await?.connection, &self.target);
        let mut questions = Pipeline::with_capacity(2);
        // The second reply has the epoch. It still names the old primary for a while when the first already names the new one.
        questions.cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(service).cmd("SENTINEL").arg("MASTER").arg(service);
        let replies = connection.send_packed_commands(&questions, 0, questions.len()).await;
        let mut replies = replies.map_err(|error| RequestError::connecting(sentinel, &error))?.into_iter();
        let primary = match replies.next().unwrap_or(Value::Nil) {
            Value::Nil => {
                return Err(RequestError::Unreachable(format!("the Sentinel {sentinel} {UNKNOWN_SERVICE} {service:?}")));
            }
            Value::ServerError(error) => return Err(RequestError::connecting(sentinel, &error.into())),
            reply => address(&reply).ok_or_else(|| unexpected_reply("an address", &reply))?,
        };
        let epoch = replies.next().and_then(|reply| PrimaryInfo::read(&reply).ok()).map_or(0, |named| named.epoch);
        Ok(NamedPrimary { primary, epoch })
    }
}

impl Access {
    fn is_socket(&self, endpoint: &Endpoint) -> bool {
        self.sockets && endpoint.socket().is_some()
    }

    /// It is earlier than the limit for the whole attempt, so that the error names the step that hangs.
    fn handshake_deadline(&self) -> Instant {
        Instant::now() + self.timeout.saturating_sub((self.timeout / 10).min(Duration::from_millis(100)))
    }

    /// Connects to an address of a server, or else to its Unix socket, and logs in.
    async fn dial(
        &self,
        endpoint: &Endpoint,
        address: Option<SocketAddr>,
        Purpose { on_push, is_probe, .. }: &Purpose,
        deadline: Instant,
    ) -> Result<Dialed, RequestError> {
        let mut stream = self.open(endpoint, address, deadline).await?;
        let mut fresh = pin!(self.authenticator.login(endpoint));
        let last = self.authenticator.last_login();
        let early = match last {
            Some(_) if *is_probe => None,
            _ => timeout(SLOW_CREDENTIALS.min(self.timeout / 10), fresh.as_mut()).await.ok(),
        };
        // While the source is slow or fails, its last answer is likely to be valid still.
        if let (None | Some(Err(_)), Some(last)) = (&early, last) {
            match self.log_in(endpoint, stream, last, on_push.clone()).await {
                Err(RequestError::Refused(_)) => stream = self.open(endpoint, address, deadline).await?,
                done if *is_probe => return done,
                done => return done.inspect(|_| Fallback::LastCredentials.count()),
            }
        }
        let login = match early {
            Some(login) => login?,
            None => fresh.await?,
        };
        self.log_in(endpoint, stream, login, on_push.clone()).await
    }

    /// Opens the transport to a server.
    async fn open(&self, endpoint: &Endpoint, address: Option<SocketAddr>, deadline: Instant) -> Result<Stream, RequestError> {
        match (address, &self.tls) {
            (None, _) => stream::unix(&endpoint.host).await.map_err(|why| no_socket(&endpoint.host, &why)),
            (Some(address), Some(tls)) => tls.connect(endpoint, address, deadline).await,
            (Some(address), None) => stream::tcp(endpoint, address).await.map(Stream::Tcp),
        }
    }

    async fn log_in(
        &self,
        endpoint: &Endpoint,
        stream: Stream,
        (login, lifetime): (Login, Option<Duration>),
        on_push: Option<PushHandler>,
    ) -> Result<Dialed, RequestError> {
        let (socket, stream) = Socket::new(stream);
        // The receiver of push messages is dropped with the driver.
        let pushed_by = DropGuard::new(socket.clone(), |socket| socket.close());
        // Callers enforce the time limits: one timer for an operation, not one for each of its steps.
        let mut config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None)
            .set_write_backpressure_boundary(WRITE_BUFFER)
            .set_pipeline_buffer_size(QUEUED_REQUESTS)
            .set_push_sender(move |push: PushInfo| {
                if push.kind == PushKind::Disconnection {
                    pushed_by.close();
                } else if let Some(handler) = &on_push {
                    handler(&push, &pushed_by);
                }
                Ok::<_, std::convert::Infallible>(())
            });
        if let Some(lifetime) = lifetime {
            config = config.set_credentials_provider(Renewals::new(&self.authenticator, endpoint, &login, lifetime));
        }
        // RESP3, because only that reports closed connections, and allows `PING` on a subscribed one.
        let mut settings = RedisConnectionInfo::default()
            .set_protocol(ProtocolVersion::RESP3)
            .set_db(self.database)
            .set_lib_name("bellwether", env!("CARGO_PKG_VERSION"));
        if let Some(user) = &login.user {
            settings = settings.set_username(user);
        }
        if let Some(password) = &login.password {
            settings = settings.set_password(password);
        }
        match MultiplexedConnection::new_with_config(&settings, stream, config).await {
            Ok((connection, driver)) => {
                self.start_driver(driver, socket.clone(), lifetime.is_some());
                Ok(Dialed { connection, socket, endpoint: endpoint.clone(), identity: Identity::default() })
            }
            Err(error) => Err(match (&self.tls, socket.tls_failure()) {
                (Some(tls), Some(why)) => tls.explain(endpoint, why),
                (None, _) if error.is_connection_dropped() && endpoint.socket().is_none() => RequestError::Unreachable(format!(
                    "{endpoint}: {error} before its first answer: if this server speaks TLS, write rediss:// in place of redis://; \
                     if it is a proxy, it has to support HELLO 3 (RESP3) and reach its server"
                )),
                _ if error.code() == Some("NOAUTH") && login.password.is_none() => RequestError::Refused(format!(
                    "{endpoint} requires a password, and none was given: write it into the address, or pass it separately (NOAUTH)"
                )),
                _ => RequestError::connecting(endpoint, &error),
            }),
        }
    }

    /// The driver and its socket move with the home, so that requests under way are answered, and all stay in their order.
    fn start_driver(&self, driver: impl Future<Output = ()> + Send + 'static, socket: Arc<Socket>, login_expires: bool) {
        let (driver, stall_timeout, ended) = (Arc::new(Mutex::new(driver.boxed())), self.stall_timeout, socket.clone());
        let drive = move || async move {
            // The crate `redis` renews a login on a task that stays behind.
            if socket.move_here() && login_expires {
                socket.close();
            }
            // The driver ends when all handles of the connection are dropped and all replies have arrived. The replies of a server
            // that hangs never arrive.
            tokio::select! {
                biased;
                () = socket.drive(std::future::poll_fn(|context| lock(&driver).poll_unpin(context))) => {}
                () = socket.ended(stall_timeout) => {}
            }
        };
        self.home.keep_or(drive, move || ended.close());
    }
}

/// The error for a Unix socket that cannot be connected to.
fn no_socket(path: &str, why: &std::io::Error) -> RequestError {
    match why.kind() {
        std::io::ErrorKind::PermissionDenied => {
            RequestError::Refused(format!("{path}: {why}: let this user into the group of the socket, or see `unixsocketperm`"))
        }
        _ => RequestError::Unreachable(format!("{path}: {why}")),
    }
}

fn address(reply: &Value) -> Option<Endpoint> {
    let Value::Array(parts) = reply else { return None };
    let [Value::BulkString(host), Value::BulkString(port)] = parts.as_slice() else { return None };
    Some(Endpoint { host: String::from_utf8_lossy(host).into_owned(), port: String::from_utf8_lossy(port).parse().ok()? })
}
