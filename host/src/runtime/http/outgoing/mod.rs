//! The HTTP requests that guests send: only to the hosts of their current policy, over the connections of their tenant.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, PROXY_AUTHORIZATION};
use http::uri::Scheme;
use http::{Method, Request, Response, Uri};
use hyper_util::client::legacy::connect::capture_connection;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::Instrument as _;
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks};

use self::bodies::{RequestBody, ResponseBody, Upload};
use self::client::{Pool, Pools};
use self::connect_timeout::with_attempts;
use crate::account::{MemoryShare, charged};
use crate::clock::after;
use crate::guest::PolicySource as _;
use crate::runtime::tenant::LivePolicy;
use crate::runtime::{GuestPolicy, Tenant};
use crate::spans::RunningStep;

mod bodies;
mod client;
mod connect_timeout;
mod failure;
mod trace;

pub(crate) use client::{Connections, HttpClient};
pub(crate) use trace::TraceHeaders;

/// The time for a connection, and for the beginning of a response, if the guest gives none. Wasmtime's own client has the same.
const TIMEOUT: Duration = Duration::from_mins(10);

/// What a request counts for until its reply has been read: about the buffer of its connection.
const REQUEST_BYTES: u32 = 512 << 10;

/// What one guest may send.
#[derive(Debug)]
pub(crate) struct Outgoing {
    client: Arc<HttpClient>,
    connections: Arc<Connections>,
    /// Its name in the log.
    guest: Box<str>,
    policy: Arc<LivePolicy>,
    /// Each open request has a clone.
    open: Option<Arc<()>>,
    /// Only the first refusal is logged, so that a loop cannot fill the log.
    was_denied: bool,
}

/// Counts a request as open until it is dropped.
#[derive(Default)]
struct OpenRequest {
    _count: Arc<()>,
    _memory: Option<MemoryShare>,
    permission: Option<Permission>,
}

/// The target of a request, and the policy that has allowed it.
struct Permission {
    target: Uri,
    policy: Arc<LivePolicy>,
    /// The number of the policy's changes before that.
    changes: u64,
}

impl Permission {
    fn check(&self) -> Result<(), Error> {
        let is_allowed = self.policy.changes() == self.changes || allows(&self.policy.current(), &self.target);
        if is_allowed { Ok(()) } else { Err(Error::HttpRequestDenied) }
    }
}

impl OpenRequest {
    /// Refuses to go on if the host was withdrawn.
    fn check(&self) -> Result<(), Error> {
        self.permission.as_ref().map_or(Ok(()), Permission::check)
    }

    /// Returns when the host is withdrawn.
    async fn withdrawn(&self) -> Error {
        let Some(permission) = &self.permission else { return std::future::pending().await };
        loop {
            let changed = permission.policy.changed();
            if let Err(why) = permission.check() {
                return why;
            }
            changed.await;
        }
    }
}

impl Outgoing {
    pub(crate) fn new(tenant: &Tenant, guest: &str, policy: &Arc<LivePolicy>) -> Self {
        Self {
            client: Arc::clone(&tenant.runtime.http),
            connections: Arc::clone(&tenant.state.connections),
            guest: guest.into(),
            policy: Arc::clone(policy),
            open: None,
            was_denied: false,
        }
    }

    /// Whether a request or its reply is still under way.
    pub(crate) fn has_open_request(&self) -> bool {
        self.open.as_ref().is_some_and(|open| Arc::strong_count(open) > 1)
    }

    /// A further request does not wait, because the guest may read no reply before it has them all.
    fn open_request(&mut self, permission: Permission) -> Result<Arc<OpenRequest>, String> {
        let (open, max) = (self.open.get_or_insert_default(), self.policy.limits().host_memory() / u64::from(REQUEST_BYTES));
        if Arc::strong_count(open) as u64 > max {
            return Err(format!("the guest has {max} open requests: read or drop their replies, or raise `memory`"));
        }
        let account = &self.connections.account;
        let mut memory = account.is_metered().then(|| account.memory_share());
        if let Some(memory) = &mut memory {
            memory.grow(REQUEST_BYTES.into()).map_err(|quota| quota.to_string())?;
        }
        Ok(Arc::new(OpenRequest { _count: Arc::clone(open), _memory: memory, permission: Some(permission) }))
    }

    /// `None` if the policy lacks the host of a URI.
    fn permission(&mut self, uri: &Uri) -> Option<Permission> {
        let changes = self.policy.changes();
        if allows(&self.policy.current(), uri) {
            return Some(Permission { target: uri.clone(), policy: Arc::clone(&self.policy), changes });
        }
        let (host, port) = host_and_port(uri)?;
        if !std::mem::replace(&mut self.was_denied, true) {
            tracing::warn!(
                guest = &*self.guest,
                "a guest's request is denied: to permit it, give `--allow {host}:{port}`, or add that to its `allow`"
            );
        }
        None
    }
}

/// Whether a policy has the host of a URI. That of a proxy does not count.
fn allows(policy: &GuestPolicy, uri: &Uri) -> bool {
    host_and_port(uri)
        .is_some_and(|(host, port)| policy.grant.network || policy.hosts.iter().any(|allowed| allowed.is(host, port)))
}

fn host_and_port(uri: &Uri) -> Option<(&str, u16)> {
    Some((uri.host()?, uri.port_u16().unwrap_or(if uri.scheme() == Some(&Scheme::HTTP) { 80 } else { 443 })))
}

/// A proxy could read another target than the one that was allowed from a user's name, or from a port that is too large.
fn is_host_and_port(authority: &http::uri::Authority) -> bool {
    let text = authority.as_str();
    !text.contains('@') && (text == authority.host() || authority.port_u16().is_some())
}

/// Sends a request. A server can close an idle connection just when that is used, so a plain GET gets a second attempt, over a
/// new connection.
async fn send(
    pools: Arc<Pools>,
    request: Request<WasiBody>,
    options: RequestOptions,
    open: Arc<OpenRequest>,
) -> Result<Response<WasiBody>, Error> {
    let (head, body) = request.into_parts();
    let is_plain =
        matches!(head.method, Method::GET | Method::HEAD) && head.headers.get(CONTENT_LENGTH).is_none_or(|length| length == "0");
    let (again, upload) = (is_plain.then(|| head.clone()), Upload::default());
    let request = Request::from_parts(head, RequestBody::wrap(body, upload.clone(), Arc::clone(&open)));
    match (attempt(&pools.shared, request, options, &upload, &open).await, again) {
        (Err(Error::ConnectionTerminated), Some(head)) if !upload.has_content() => {
            trace::record_resend();
            attempt(&pools.single_use, Request::from_parts(head, WasiBody::default()), options, &Upload::default(), &open).await
        }
        (answer, _) => answer,
    }
}

async fn attempt(
    pool: &Pool,
    mut request: Request<WasiBody>,
    options: RequestOptions,
    upload: &Upload,
    open: &Arc<OpenRequest>,
) -> Result<Response<WasiBody>, Error> {
    let mut connection = capture_connection(&mut request);
    let mut response = pin!(with_attempts(pool.request(request)));
    // This includes TLS, because a server can accept a connection and never begin it.
    let connecting = async { drop(connection.wait_for_connection_metadata().await) };
    let mut answer = tokio::select! {
        biased;
        answer = &mut response => Some(answer),
        connected = timeout(options.connect_timeout.unwrap_or(TIMEOUT), connecting) => connected.map(|()| None).map_err(|_| Error::ConnectionTimeout)?,
    };
    // The time of an upload that makes progress does not count.
    let connected = Instant::now();
    let due = || after(upload.waits_since(connected), options.first_byte_timeout.unwrap_or(TIMEOUT));
    let response = loop {
        if let Some(answer) = answer {
            break answer.map_err(|why| failure::code(&why))?;
        }
        answer = tokio::select! {
            biased;
            answer = &mut response => Some(answer),
            () = sleep_until(due()) => None,
        };
        if answer.is_none() && due() <= Instant::now() {
            return Err(Error::ConnectionReadTimeout);
        }
    };
    let first_byte = options.first_byte_timeout.map(|_| due());
    Ok(response.map(|body| ResponseBody::wrap(body, Arc::clone(open), first_byte, options.between_bytes_timeout)))
}

type Sent = (Response<WasiBody>, Box<dyn Future<Output = Result<(), Error>> + Send>);

type Sending = Box<dyn Future<Output = Result<Sent, Error>> + Send>;

impl Outgoing {
    fn start(&mut self, mut request: Request<WasiBody>, options: Option<RequestOptions>) -> Sending {
        if request.uri().authority().is_some_and(|authority| !is_host_and_port(authority)) {
            return Box::new(std::future::ready(Err(Error::HttpRequestUriInvalid)));
        }
        let Some(permission) = self.permission(request.uri()) else {
            return Box::new(std::future::ready(Err(Error::HttpRequestDenied)));
        };
        let Some(pools) = self.connections.pools(&self.client) else {
            return Box::new(std::future::ready(Err(Error::ConfigurationError)));
        };
        let open = match self.open_request(permission) {
            Ok(open) => open,
            // No other code has a text that could name the limit.
            Err(why) => return Box::new(std::future::ready(Err(Error::InternalError(Some(why))))),
        };
        if let Some(credentials) = self.client.proxy_authorization(request.uri()) {
            // The answer to TRACE would show the password to the guest.
            if matches!(*request.method(), Method::TRACE | Method::CONNECT) {
                return Box::new(std::future::ready(Err(Error::HttpRequestDenied)));
            }
            // Fails only for a head with 32,768 headers.
            let _ = request.headers_mut().try_insert(PROXY_AUTHORIZATION, credentials);
        }
        // WASI 0.2 runs this on a task of its own, and it includes the handshake of TLS.
        Box::new(charged(Some(Arc::clone(&self.connections.account)), async move {
            let done: Box<dyn Future<Output = Result<(), Error>> + Send> = Box::new(std::future::ready(Ok(())));
            tokio::select! {
                biased;
                why = open.withdrawn() => Err(why),
                response = send(pools, request, options.unwrap_or_default(), Arc::clone(&open)) => Ok((response?, done)),
            }
        }))
    }
}

impl WasiHttpHooks for Outgoing {
    fn send_request(
        &mut self,
        mut request: Request<WasiBody>,
        options: Option<RequestOptions>,
        _: Box<dyn Future<Output = Result<(), Error>> + Send>,
    ) -> Sending {
        let span = trace::span(&request, self.connections.account.label());
        if let Some(trace_headers) = &self.client.trace_headers {
            trace_headers.add(&span, request.headers_mut());
        }
        let sending = self.start(request, options);
        if span.is_disabled() {
            return sending;
        }
        Box::new(async move {
            let step = RunningStep::of(&span);
            let sent = Box::into_pin(sending).instrument(span.clone()).await;
            step.end_unrecorded();
            trace::record(&span, sent.as_ref().map(|(response, _)| response));
            sent
        })
    }

    /// The client adds `Host` for HTTP/1. Servers refuse it beside the `:authority` of HTTP/2.
    fn set_host_header(&mut self) -> bool {
        false
    }

    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        bellwether_wasi::BODY_CHUNK
    }

    fn p3_outgoing_body_chunk_size(&mut self) -> usize {
        bellwether_wasi::BODY_CHUNK
    }
}
