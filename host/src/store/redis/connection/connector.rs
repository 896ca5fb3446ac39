//! Opens connections to a server, or to the server that the Sentinels name as the primary.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Pipeline, ProtocolVersion, PushInfo, RedisConnectionInfo, Value};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::deadline::in_time;
use super::login::{Authenticator, Renewals};
use super::request_error::{RequestError, unexpected_reply};
use super::socket::Socket;
use super::stream::{self, Stream};
use super::tls::TlsConnector;
use crate::error::{Error, Invalid};
use crate::fallback::Fallback;
use crate::store::StoreBuilder;
use crate::store::address::{Encryption, Endpoint, Login, RedisAddress, Security, Topology, Verify};
use crate::store::redis::sentinel::discovery::{NamedPrimary, discover_primary};
use crate::store::redis::sentinel::reply::PrimaryInfo;
use crate::store::redis::topology::role::Role;

/// Part of the error for a wrong service name. Waiting for the store does not help then.
pub(in crate::store::redis) const UNKNOWN_SERVICE: &str = "knows no service";

/// Handles push messages of a connection, including the message that it is closed. It must not block.
pub(super) type OnPush = Arc<dyn Fn(PushInfo) + Send + Sync>;

/// How long a login waits for the source of credentials before it tries the last ones.
const SLOW_CREDENTIALS: Duration = Duration::from_millis(200);

/// How many bytes of requests the driver collects for one system call, if it has that many.
const WRITE_BUFFER: usize = 64 * 1024;

/// How many requests can wait for the driver: more than have a turn. Further ones would be handed over a few at a time, whenever
/// their callers run, and use up their time before the server has seen them.
const QUEUED_REQUESTS: usize = 4096;

/// A connection that has logged in.
pub(super) struct Dialed {
    pub(super) connection: MultiplexedConnection,
    pub(super) socket: Arc<Socket>,
    pub(super) endpoint: Endpoint,
}

/// How to connect to the servers of a store. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    /// The server to connect to.
    pub(crate) target: Target,
    /// Whether to read from a replica. Nodes of a cluster refuse that unless the client sends `READONLY`.
    replica: bool,
    access: Arc<Access>,
    /// The runtime that drives the connections; `None`: that of the caller who needs one.
    runtime: Option<&'static Handle>,
}

/// The server to connect to.
#[derive(Debug, Clone)]
pub(crate) enum Target {
    /// This server.
    Server(Endpoint),
    /// The primary that these Sentinels know by this name.
    Primary {
        sentinels: Arc<[Endpoint]>,
        service: Arc<str>,
        /// How to connect to the Sentinels themselves.
        access: Arc<Access>,
        /// The latest failover that any Sentinel has reported.
        latest: Arc<AtomicU64>,
    },
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server(endpoint) => endpoint.fmt(f),
            Self::Primary { service, .. } => write!(f, "the Sentinels or their primary {service:?}"),
        }
    }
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
}

impl Connector {
    /// A connector to the first server of an address, or to its Sentinels. Reads the certificates.
    pub(crate) fn new(address: &RedisAddress, builder: &StoreBuilder) -> Result<Self, Error> {
        let unusable = |why: String| Error::from(Invalid::StoreUrl { url: address.to_string(), why });
        let security = builder.security.clone().unwrap_or_else(|| Security::from(address));
        let timeout = builder.options.connect_timeout;
        // One second more than callers have, because this process may have been late itself.
        let stall_timeout = builder.options.response_timeout.saturating_add(Duration::from_secs(1));
        let sockets = address.endpoints.iter().any(|endpoint| endpoint.socket().is_some());
        if sockets && address.tls.is_some() {
            return Err(unusable("is a Unix socket, which does not support TLS: leave TLS out".into()));
        }
        let access = |authenticator: Authenticator, encryption: Option<&Encryption>, database| {
            authenticator.check()?;
            let tls = encryption.map(TlsConnector::new).transpose().map_err(unusable)?;
            if encryption.is_some_and(|encryption| encryption.verify == Verify::Nothing) {
                let risk =
                    "every certificate is accepted (verify=none), so an attacker on the network can read and change everything";
                tracing::warn!(store = %address, "{risk}");
            }
            Ok::<_, Error>(Arc::new(Access { authenticator, tls, sockets, database, timeout, stall_timeout }))
        };
        let authenticator = Authenticator::new(&address.login, builder.user.as_deref(), builder.credentials.as_ref());
        let servers = access(authenticator, security.servers.as_ref(), address.database)?;
        let target = match (&address.topology, address.endpoints.first()) {
            (Topology::Sentinel { service, login }, _) => Target::Primary {
                sentinels: address.endpoints.clone().into(),
                service: service.as_str().into(),
                access: access(
                    Authenticator::new(login, builder.sentinel_user.as_deref(), builder.sentinel_credentials.as_ref()),
                    security.sentinels.as_ref(),
                    0,
                )?,
                latest: Arc::default(),
            },
            (_, Some(endpoint)) => Target::Server(endpoint.clone()),
            (_, None) => return Err(unusable("names no host".into())),
        };
        Ok(Self { target, replica: false, access: servers, runtime: None })
    }

    /// A connector to the same servers, whose connections this runtime drives.
    pub(crate) fn driven_by(&self, runtime: Option<&'static Handle>) -> Self {
        Self { runtime, ..self.clone() }
    }

    /// The runtime that drives the connections; `None`: that of the caller who needs one.
    pub(super) fn runtime(&self) -> Option<&Handle> {
        self.runtime
    }

    /// Starts a task that the connections depend on.
    pub(crate) fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        match self.runtime {
            Some(runtime) => runtime.spawn(task),
            None => tokio::spawn(task),
        }
    }

    /// A connector to another server of the same store.
    pub(crate) fn to(&self, endpoint: Endpoint) -> Self {
        Self { target: Target::Server(endpoint), replica: false, access: self.access.clone(), runtime: self.runtime }
    }

    /// A connector to a replica of the same cluster, to read from it.
    pub(crate) fn to_replica(&self, endpoint: Endpoint) -> Self {
        Self { replica: true, ..self.to(endpoint) }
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
        let to = |sentinel: &Endpoint| Self { access: access.clone(), ..self.to(sentinel.clone()) };
        Some((sentinels.iter().map(to).collect(), service, latest))
    }

    /// Opens a connection within the time limit.
    pub(super) async fn connect(&self, on_push: OnPush) -> Result<Dialed, RequestError> {
        let attempt = async {
            match &self.target {
                Target::Server(endpoint) => {
                    let mut dialed = self.access.dial(endpoint, Some(on_push)).await?;
                    if self.replica {
                        allow_reading(endpoint, &mut dialed.connection).await?;
                    }
                    Ok(dialed)
                }
                Target::Primary { sentinels, service, access, latest } => {
                    let asked = sentinels.iter().map(|sentinel| access.ask_sentinel(sentinel, service));
                    let primary = discover_primary(asked, |primary| self.confirmed(primary), latest).await?;
                    self.access.dial(&primary, Some(on_push)).await
                }
            }
        };
        // Kept until the error is made, which says what the attempt waits for.
        let mut attempt = pin!(attempt);
        in_time(Instant::now() + self.access.timeout, attempt.as_mut())
            .await
            .unwrap_or_else(|_| Err(self.too_slow(self.access.timeout)))
    }

    /// The error of an attempt that takes longer than `limit`.
    pub(super) fn too_slow(&self, limit: Duration) -> RequestError {
        let delay = self.access.authenticator.delay().or_else(|| match &self.target {
            Target::Primary { access, .. } => access.authenticator.delay(),
            Target::Server(_) => None,
        });
        let cause = delay.map(|delay| format!(", because {delay}")).unwrap_or_default();
        RequestError::Unreachable(format!("{}: no connection within {limit:?}{cause}", self.target))
    }

    /// Checks that a server named as the primary considers itself one.
    async fn confirmed(&self, primary: Endpoint) -> Result<Endpoint, RequestError> {
        let mut connection = self.access.dial(&primary, None).await?.connection;
        confirm_primary(&primary, &mut connection).await?;
        Ok(primary)
    }
}

impl Access {
    /// Connects to a server and logs in.
    async fn dial(&self, endpoint: &Endpoint, on_push: Option<OnPush>) -> Result<Dialed, RequestError> {
        // Earlier than the limit for the whole attempt, so that the error names the step that hangs.
        let handshake = Instant::now() + self.timeout.saturating_sub((self.timeout / 10).min(Duration::from_millis(100)));
        let mut stream = self.open(endpoint, handshake).await?;
        let mut fresh = pin!(self.authenticator.login(endpoint));
        let early = timeout(SLOW_CREDENTIALS.min(self.timeout / 10), fresh.as_mut()).await;
        // While the source is slow or fails, its last answer is likely to be valid still.
        if !matches!(early, Ok(Ok(_)))
            && let Some(last) = self.authenticator.last_login()
        {
            match self.log_in(endpoint, stream, last, on_push.clone()).await {
                Err(RequestError::Refused(_)) => stream = self.open(endpoint, handshake).await?,
                done => return done.inspect(|_| Fallback::LastCredentials.count()),
            }
        }
        let login = match early {
            Ok(login) => login?,
            Err(_) => fresh.await?,
        };
        self.log_in(endpoint, stream, login, on_push).await
    }

    /// Opens the transport to a server.
    async fn open(&self, endpoint: &Endpoint, deadline: Instant) -> Result<Stream, RequestError> {
        match (endpoint.socket().filter(|_| self.sockets), &self.tls) {
            (Some(path), _) => stream::unix(path).await.map_err(|why| no_socket(path, &why)),
            (None, Some(tls)) => tls.connect(endpoint, deadline).await,
            (None, None) => stream::tcp(endpoint, deadline).await.map(Stream::Tcp),
        }
    }

    async fn log_in(
        &self,
        endpoint: &Endpoint,
        stream: Stream,
        (login, lifetime): (Login, Option<Duration>),
        on_push: Option<OnPush>,
    ) -> Result<Dialed, RequestError> {
        // Callers enforce the time limits: one timer for an operation, not one for each of its steps.
        let mut config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None)
            .set_write_backpressure_boundary(WRITE_BUFFER)
            .set_pipeline_buffer_size(QUEUED_REQUESTS);
        if let Some(on_push) = on_push {
            config = config.set_push_sender(move |push| {
                on_push(push);
                Ok::<_, std::convert::Infallible>(())
            });
        }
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
        let (socket, stream) = Socket::new(stream);
        match MultiplexedConnection::new_with_config(&settings, stream, config).await {
            Ok((connection, driver)) => {
                let (watched, stall_timeout) = (socket.clone(), self.stall_timeout);
                tokio::spawn(async move {
                    // The driver ends when all handles of the connection are dropped and all replies have arrived. The replies of a
                    // server that hangs never arrive.
                    tokio::select! {
                        biased;
                        () = watched.drive(driver) => {}
                        () = watched.ended(stall_timeout) => {}
                    }
                });
                Ok(Dialed { connection, socket, endpoint: endpoint.clone() })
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

    /// Asks a Sentinel for the primary.
    async fn ask_sentinel(&self, sentinel: &Endpoint, service: &str) -> Result<NamedPrimary, RequestError> {
        let mut connection = self.dial(sentinel, None).await?.connection;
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
        let epoch = replies.next().and_then(|reply| PrimaryInfo::read(&reply).ok()).map_or(0, |named| named.epoch());
        Ok(NamedPrimary { primary, epoch })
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

/// Makes a replica in a cluster serve reads.
async fn allow_reading(endpoint: &Endpoint, connection: &mut MultiplexedConnection) -> Result<(), RequestError> {
    match connection.send_packed_command(&redis::cmd("READONLY")).await {
        Ok(Value::ServerError(error)) => Err(RequestError::connecting(endpoint, &error.into())),
        Ok(_) => Ok(()),
        Err(error) => Err(RequestError::connecting(endpoint, &error)),
    }
}

/// Checks that the server considers itself a primary.
async fn confirm_primary(endpoint: &Endpoint, connection: &mut MultiplexedConnection) -> Result<(), RequestError> {
    let reply =
        connection.send_packed_command(&redis::cmd("ROLE")).await.map_err(|error| RequestError::connecting(endpoint, &error))?;
    match Role::read(reply, None)? {
        // A user without the right to ask has to trust the Sentinel. A write to a replica then fails with READONLY.
        Role::Primary(_) | Role::Unknown(_) => Ok(()),
        Role::Replica => Err(RequestError::Unreachable(format!(
            "{endpoint} is named as the primary and is still a replica: a failover is in progress"
        ))),
    }
}
