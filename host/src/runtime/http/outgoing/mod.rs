//! The HTTP requests that guests send: only to the hosts of their current policy, over the connections of their tenant.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use http::header::{CONTENT_LENGTH, PROXY_AUTHORIZATION};
use http::uri::Scheme;
use http::{Method, Request, Response, Uri};
use http_body_util::BodyExt as _;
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
use crate::runtime::allowed_host::Reach;
use crate::runtime::call::context::CallContext;
use crate::runtime::tenant::LivePolicy;
use crate::runtime::{GuestPolicy, Tenant};
use crate::spans::RunningStep;

mod bodies;
mod client;
mod connect_timeout;
mod failure;
mod layer;
mod resolver;
mod trace;

pub(crate) use client::{Connections, HttpClient};
pub(crate) use layer::PlatformLayer;
pub use layer::{OutgoingBody, OutgoingError, OutgoingHttp};
pub(crate) use trace::TraceHeaders;

/// The time for a connection, and for the beginning of a response, if the guest gives none. Wasmtime's own client has the same.
const TIMEOUT: Duration = Duration::from_mins(10);

/// What a request counts for until its reply has been read: about the buffer of its connection.
const REQUEST_BYTES: u32 = 512 << 10;

/// What one guest may send.
#[derive(Debug)]
pub(crate) struct Outgoing {
    sender: Sender,
    /// Its name in the log.
    guest: Box<str>,
    /// Each open request has a clone.
    log: Option<Arc<RefusalLog>>,
}

/// Sends requests under a guest's policy.
#[derive(Debug, Clone)]
struct Sender {
    client: Arc<HttpClient>,
    connections: Arc<Connections>,
    policy: Arc<LivePolicy>,
}

/// Only the first refusal of an instance is logged, so that a loop cannot fill the log.
#[derive(Debug, Default)]
struct RefusalLog {
    guest: Box<str>,
    is_used: AtomicBool,
}

impl RefusalLog {
    fn denied(&self, target: &Uri, caution: &str) {
        if let Some((host, port)) = host_and_port(target)
            && !self.is_used.swap(true, Relaxed)
        {
            tracing::warn!(
                guest = &*self.guest,
                "a guest's request is denied: to permit it, give `--allow {host}:{port}`, or add that to its `allow`{caution}"
            );
        }
    }
}

/// Counts a request as open until it is dropped.
#[derive(Default)]
struct OpenRequest {
    log: Arc<RefusalLog>,
    _memory: Option<MemoryShare>,
    /// Its call names this host and port if it misses its deadline meanwhile.
    _upstream: Option<Arc<str>>,
    permission: Option<Permission>,
}

/// The target of a request, and the policy that has allowed it.
struct Permission {
    target: Uri,
    reach: Reach,
    policy: Arc<LivePolicy>,
    /// The number of the policy's changes before that.
    changes: u64,
}

impl Permission {
    fn new(policy: &Arc<LivePolicy>, target: &Uri, log: &RefusalLog) -> Result<Self, Error> {
        if target.authority().is_some_and(|authority| !is_host_and_port(authority)) {
            return Err(Error::HttpRequestUriInvalid);
        }
        let changes = policy.changes();
        let Some(reach) = reach(&policy.current(), target) else {
            log.denied(target, "");
            return Err(Error::HttpRequestDenied);
        };
        Ok(Self { target: target.clone(), reach, policy: Arc::clone(policy), changes })
    }

    fn check(&self) -> Result<(), Error> {
        let is_allowed = self.policy.changes() == self.changes || reach(&self.policy.current(), &self.target) >= Some(self.reach);
        if is_allowed { Ok(()) } else { Err(Error::HttpRequestDenied) }
    }
}

impl OpenRequest {
    /// Refuses to go on if the host was withdrawn.
    fn check(&self) -> Result<(), Error> {
        self.permission.as_ref().map_or(Ok(()), Permission::check)
    }

    /// Gives up the wait for a response if the host is withdrawn.
    async fn while_allowed<T>(&self, response: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        tokio::select! {
            biased;
            why = self.withdrawn() => Err(why),
            response = response => response,
        }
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
        let (client, connections) = (Arc::clone(&tenant.runtime.http), Arc::clone(&tenant.state.connections));
        Self { sender: Sender { client, connections, policy: Arc::clone(policy) }, guest: guest.into(), log: None }
    }

    /// Whether a request or its reply is still under way.
    pub(crate) fn has_open_request(&self) -> bool {
        self.log.as_ref().is_some_and(|log| Arc::strong_count(log) > 1)
    }

    /// A further request does not wait, because the guest may read no reply before it has them all.
    fn open_request(&mut self, target: &Uri, call: &CallContext) -> Result<Arc<OpenRequest>, Error> {
        let Sender { policy, connections, .. } = &self.sender;
        let log = self.log.get_or_insert_with(|| Arc::new(RefusalLog { guest: self.guest.clone(), ..RefusalLog::default() }));
        let permission = Some(Permission::new(policy, target, log)?);
        // No other code has a text that could name the limit.
        let refuse = |why| Error::InternalError(Some(why));
        let max = policy.limits().host_memory() / u64::from(REQUEST_BYTES);
        if Arc::strong_count(log) as u64 > max {
            return Err(refuse(format!("the guest has {max} open requests: read or drop their replies, or raise `memory`")));
        }
        let mut memory = connections.account.is_metered().then(|| connections.account.memory_share());
        if let Some(memory) = &mut memory {
            memory.grow(REQUEST_BYTES.into()).map_err(|quota| refuse(quota.to_string()))?;
        }
        let upstream = host_and_port(target).map(|(host, port)| format!("{host}:{port}").into());
        if let Some(upstream) = &upstream {
            call.upstreams.insert(Arc::downgrade(upstream));
        }
        Ok(Arc::new(OpenRequest { log: Arc::clone(log), _memory: memory, _upstream: upstream, permission }))
    }

    fn start(&mut self, request: Request<WasiBody>, options: RequestOptions) -> Result<Sending, Error> {
        let call = CallContext::current().ok_or(Error::HttpRequestDenied)?;
        let (open, sender, caller) = (self.open_request(request.uri(), &call)?, self.sender.clone(), call.caller.clone());
        // WASI 0.2 runs this on a task of its own, and it includes the handshake of TLS.
        Ok(Box::new(charged(Some(Arc::clone(&sender.connections.account)), async move {
            let response = match &sender.client.layer {
                Some(layer) => Box::pin(layer.send(request, options, &open, &sender, caller)).await?,
                None => sender.send(request, options, Arc::clone(&open), &open.log).await?,
            };
            let done: Box<dyn Future<Output = Result<(), Error>> + Send> = Box::new(std::future::ready(Ok(())));
            Ok((response, done))
        })))
    }
}

impl Sender {
    async fn send(
        &self,
        mut request: Request<WasiBody>,
        options: RequestOptions,
        open: Arc<OpenRequest>,
        log: &RefusalLog,
    ) -> Result<Response<WasiBody>, Error> {
        let Permission { target, reach, .. } = open.permission.as_ref().ok_or(Error::HttpRequestDenied)?;
        let pools = self.connections.pools(&self.client, *reach).ok_or(Error::ConfigurationError)?;
        if let Some(credentials) = self.client.proxy_authorization(target) {
            refuse_echo(&request)?;
            // Fails only for a head with 32,768 headers.
            let _ = request.headers_mut().try_insert(PROXY_AUTHORIZATION, credentials);
        }
        let sent = open.while_allowed(send(pools, request, options, Arc::clone(&open))).await;
        if matches!(sent, Err(Error::DestinationIpProhibited)) && *reach == Reach::Public {
            log.denied(target, ". That name leads inside your network, where no pattern does: add it only if you control it");
        }
        sent
    }
}

/// The answer to TRACE would show the guest the credentials that were added to its request.
fn refuse_echo<B>(request: &Request<B>) -> Result<(), Error> {
    if matches!(*request.method(), Method::TRACE | Method::CONNECT) { Err(Error::HttpRequestDenied) } else { Ok(()) }
}

/// What a policy allows of the host of a URI. That of a proxy does not count.
fn reach(policy: &GuestPolicy, uri: &Uri) -> Option<Reach> {
    let (host, port) = host_and_port(uri)?;
    let of_hosts = policy.hosts.iter().filter(|allowed| allowed.has_port(port)).filter_map(|allowed| allowed.reach(host));
    of_hosts.chain(policy.grant.network.then_some(Reach::Anywhere)).max()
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
    let response = response.map(|body| body.map_err(|why| failure::code_of_body(&why)));
    Ok(response.map(|body| ResponseBody::wrap(body, Arc::clone(open), first_byte, options.between_bytes_timeout)))
}

type Sent = (Response<WasiBody>, Box<dyn Future<Output = Result<(), Error>> + Send>);

type Sending = Box<dyn Future<Output = Result<Sent, Error>> + Send>;

impl WasiHttpHooks for Outgoing {
    fn send_request(
        &mut self,
        mut request: Request<WasiBody>,
        options: Option<RequestOptions>,
        _: Box<dyn Future<Output = Result<(), Error>> + Send>,
    ) -> Sending {
        let span = trace::span(&request, self.sender.connections.account.label());
        if let Some(trace_headers) = &self.sender.client.trace_headers {
            trace_headers.add(&span, request.headers_mut());
        }
        let sending = self.start(request, options.unwrap_or_default());
        let sending = sending.unwrap_or_else(|why| Box::new(std::future::ready(Err(why))));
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
