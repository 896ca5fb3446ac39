//! The HTTP requests that guests send: only to the hosts of their current policy, over the connections of their tenant.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use http::header::{CONTENT_LENGTH, PROXY_AUTHORIZATION, TRANSFER_ENCODING};
use http::{Method, Request, Response, Uri};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout};
use tracing::Instrument as _;
use wasmtime::component::Linker;
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks};

use self::bodiless::Bodiless;
use self::connection::Version;
use self::open_request::{OpenRequest, OpenRequests, Permission};
use self::pool::Pool;
use self::read_ahead::ReadAhead;
use self::replay::Replay;
use self::reply::ResponseBody;
use self::unfinished::Unfinished;
use self::upload::{Delivery, Upload, UploadGuard};
use super::HeadLimits;
use crate::account::{Caller, charged};
use crate::clock::after;
use crate::runtime::Tenant;
use crate::runtime::allowed_host::Reach;
use crate::runtime::call::context::CallContext;
use crate::runtime::instance::state::Host;
use crate::runtime::tenant::LivePolicy;
use crate::spans::RunningStep;

mod bodiless;
mod client;
mod connection;
mod failure;
mod frames;
mod framing;
mod layer;
mod open_request;
mod pool;
mod read_ahead;
mod replay;
mod reply;
mod resolver;
mod socket;
#[cfg(test)]
mod tests;
mod trace;
mod unfinished;
mod upload;

pub(crate) use client::HttpClient;
pub(crate) use layer::PlatformLayer;
pub use layer::{OutgoingBody, OutgoingError, OutgoingHttp};
pub(crate) use pool::Connections;
pub(crate) use trace::TraceHeaders;

/// The time for a connection, and for the beginning of a response, if the guest gives none. Wasmtime's own client has the same.
const TIMEOUT: Duration = Duration::from_mins(10);

/// How often a request is sent that no server has begun.
const ATTEMPTS: u32 = 4;

/// What one guest may send.
#[derive(Debug)]
pub(crate) struct Outgoing {
    sender: Sender,
    /// Its name in the log.
    guest: Box<str>,
    /// `None` before its first request.
    requests: Option<Arc<OpenRequests>>,
    bodiless: Bodiless,
    unfinished: Unfinished,
}

/// Sends requests under a guest's policy.
#[derive(Debug, Clone)]
struct Sender {
    client: Arc<HttpClient>,
    connections: Arc<Connections>,
    policy: Arc<LivePolicy>,
}

impl Outgoing {
    pub(crate) fn new(tenant: &Tenant, guest: &str) -> Self {
        let (client, connections) = (Arc::clone(&tenant.runtime.http), Arc::clone(&tenant.state.connections));
        let sender = Sender { client, connections, policy: Arc::clone(&tenant.live_policy) };
        Self { sender, guest: guest.into(), requests: None, bodiless: Bodiless::default(), unfinished: Unfinished::default() }
    }

    /// Whether a request or its reply is still under way.
    pub(crate) fn has_open_request(&self) -> bool {
        self.requests.as_ref().is_some_and(|requests| Arc::strong_count(requests) > 1)
    }

    /// Prepares for another call of the same instance.
    pub(crate) fn end_call(&mut self) {
        (self.bodiless, self.unfinished) = Default::default();
    }

    fn open_request(&mut self, target: &Uri) -> Result<(Arc<OpenRequest>, Caller), Error> {
        let (call, Sender { policy, connections, .. }) = (CallContext::current().ok_or(Error::HttpRequestDenied)?, &self.sender);
        let requests = self.requests.get_or_insert_with(|| OpenRequests::new(self.guest.clone()));
        Ok((OpenRequest::new(requests, target, policy, &connections.account, &call)?, call.caller.clone()))
    }

    fn start(&mut self, request: Request<WasiBody>, options: RequestOptions, has_result: bool) -> Sending {
        let (open, caller) = match self.open_request(request.uri()) {
            Ok(opened) => opened,
            Err(why) => {
                upload::discard(request);
                return Box::new(std::future::ready(Err(why)));
            }
        };
        let sender = self.sender.clone();
        // WASI 0.2 runs this on a task of its own, and it includes the handshake of TLS.
        Box::new(charged(Some(Arc::clone(&sender.connections.account)), async move {
            let response = match &sender.client.layer {
                Some(layer) => Box::pin(layer.send(request, options, &open, &sender, caller)).await?,
                None => sender.send(request, options, Arc::clone(&open), &open.requests).await?,
            };
            let done: Box<dyn Future<Output = Result<(), Error>> + Send> = match response.extensions().get::<Delivery>() {
                Some(delivery) if has_result => Box::new(delivery.clone().result()),
                _ => Box::new(std::future::ready(Ok(()))),
            };
            Ok((response, done))
        }))
    }
}

impl Sender {
    async fn send(
        &self,
        mut request: Request<WasiBody>,
        options: RequestOptions,
        open: Arc<OpenRequest>,
        requests: &OpenRequests,
    ) -> Result<Response<WasiBody>, Error> {
        let Permission { target, reach, .. } = open.permission.as_ref().ok_or(Error::HttpRequestDenied)?;
        let pool = self.connections.pool(&self.client, *reach).ok_or(Error::ConfigurationError)?;
        if let Some(credentials) = self.client.proxy_authorization(target) {
            refuse_echo(&request)?;
            // Fails only for a head with 32,768 headers.
            let _ = request.headers_mut().try_insert(PROXY_AUTHORIZATION, credentials);
        }
        let sent = open.while_allowed(send(pool, request, options, Arc::clone(&open))).await;
        if matches!(sent, Err(Error::DestinationIpProhibited)) && *reach == Reach::Public {
            requests
                .denied(target, ". That name leads inside your network, where no pattern does: add it only if you control it");
        }
        sent
    }
}

pub(super) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    bodiless::add_to_linker(linker)?;
    unfinished::add_to_linker(linker)
}

/// The answer to TRACE would show the guest the credentials that were added to its request.
fn refuse_echo<B>(request: &Request<B>) -> Result<(), Error> {
    if matches!(*request.method(), Method::TRACE | Method::CONNECT) { Err(Error::HttpRequestDenied) } else { Ok(()) }
}

async fn send(
    pool: Arc<Pool>,
    request: Request<WasiBody>,
    options: RequestOptions,
    open: Arc<OpenRequest>,
) -> Result<Response<WasiBody>, Error> {
    let request = framing::framed(request).await;
    let mut may_repeat = matches!(*request.method(), Method::GET | Method::HEAD)
        && request.headers().get(CONTENT_LENGTH).is_none_or(|length| length == "0")
        && !request.headers().contains_key(TRANSFER_ENCODING)
        && request.body().size_hint().lower() == 0;
    let (mut version, (upload, request)) = (Version::of(&request), Upload::of(request, Arc::clone(&open)));
    let ((head, mut body), mut guard) = (request.into_parts(), UploadGuard::new(upload.clone()));
    if !HeadLimits::admit(&head.headers) {
        return Err(Error::HttpRequestHeaderSectionSize(Some(HeadLimits::BYTES)));
    }
    // Only the first attempt takes an idle connection. A server that has closed one has often closed the others too.
    let (mut idle, mut attempts) = (pool.take_idle(&head.uri, version), 0);
    let (response, frames, connected) = loop {
        attempts += 1;
        let lent = if let Some(lent) = idle.take() {
            lent
        } else {
            // This includes TLS, because a server can accept a connection and never begin it.
            let connecting = timeout(options.connect_timeout.unwrap_or(TIMEOUT), Box::pin(pool.connect(&head.uri, version)));
            connecting.await.map_err(|_| Error::ConnectionTimeout)?.map_err(|why| failure::code(&*why))?
        };
        let (connection, connected) = (&mut guard.connection.insert(lent).connection, Instant::now());
        let frames = connection.frames().inspect(|frames| frames.begin(&open));
        let replay = frames.is_some().then(|| Replay::of(&mut body));
        let mut failed = tokio::select! {
            biased;
            answer = connection.send(Request::from_parts(head.clone(), body)) => match answer {
                Ok(response) => break (response, frames, connected),
                Err(failed) => failed,
            },
            // The time of an upload that makes progress does not count.
            () = upload.stalled(connected, options.first_byte_timeout.unwrap_or(TIMEOUT)) => return Err(Error::ConnectionReadTimeout),
        };
        guard.close();
        let is_large = frames.is_some_and(|frames| frames.head_bytes() > HeadLimits::BYTES);
        let code = if is_large { failure::LARGE_HEAD } else { failure::code(failed.error()) };
        let (unsent, next) = (failed.take_message(), failure::unbegun(failed.error(), version));
        let again = match replay {
            Some(replay) if unsent.is_some() || next.is_some() => replay.rewind(),
            _ => unsent.map(Request::into_body),
        };
        // A server can close an idle connection just when that is used.
        let again =
            again.or_else(|| (matches!(code, Error::ConnectionTerminated) && take(&mut may_repeat)).then(WasiBody::default));
        (body, version) = (again.filter(|_| attempts < ATTEMPTS).ok_or(code)?, next.unwrap_or(version));
        trace::record_resend(attempts);
    };
    if !HeadLimits::admit(response.headers()) {
        return Err(failure::LARGE_HEAD);
    }
    let first_byte = options.first_byte_timeout.map(|time| after(upload.waits_since(connected), time));
    let response = response.map(|body| body.map_err(|why| failure::code_of_body(&why)).boxed_unsync());
    let response = ReadAhead::start(response, frames, guard, &open, options.first_byte_timeout);
    Ok(response.map(|body| ResponseBody::wrap(body, Arc::clone(&open), first_byte, options.between_bytes_timeout)))
}

type Sent = (Response<WasiBody>, Box<dyn Future<Output = Result<(), Error>> + Send>);

type Sending = Box<dyn Future<Output = Result<Sent, Error>> + Send>;

impl WasiHttpHooks for Outgoing {
    fn send_request(
        &mut self,
        mut request: Request<WasiBody>,
        options: Option<RequestOptions>,
        result_of_response: Box<dyn Future<Output = Result<(), Error>> + Send>,
    ) -> Sending {
        // Only WASI 0.3 passes results between guest and host. For WASI 0.2, wasmtime gives a finished future here, and would log each
        // error that it gets back, without a name and without a limit.
        let has_result = Box::into_pin(result_of_response).now_or_never().is_none();
        if has_result {
            self.bodiless.end_body_of(&mut request);
        } else {
            self.unfinished.note(&mut request);
        }
        let span = trace::span(&request, self.sender.connections.account.label());
        if let Some(trace_headers) = &self.sender.client.trace_headers {
            trace_headers.add(&span, request.headers_mut());
        }
        let sending = self.start(request, options.unwrap_or_default(), has_result);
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

    /// A connection adds `Host` for HTTP/1.1. Servers refuse it beside the `:authority` of HTTP/2.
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
