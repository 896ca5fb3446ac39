//! The platform's tower layer around the requests of guests.
//!
//! The layer is applied once, so that its state is that of the whole runtime. Each request brings its guest's rights along.

use std::fmt;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body::Body;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout};
use tower_service::Service;
use wasmtime_wasi_http::{RequestOptions, WasiBody};

use super::bodies::{RequestBody, ResponseBody, Upload};
use super::{OpenRequest, Permission, Sender, TIMEOUT, refuse_echo};
use crate::account::Caller;
use crate::clock::after;

/// The body of a guest's request, and of the response that [`OutgoingHttp`] returns.
pub type OutgoingBody = WasiBody;

/// The error that a guest gets for its request, such as `OutgoingError::HttpRequestDenied`.
pub type OutgoingError = wasmtime_wasi_http::Error;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

type Answer = BoxFuture<'static, Result<Response<WasiBody>, OutgoingError>>;

/// The service that sends a guest's request, inside the [platform's layer](crate::RuntimeBuilder::outgoing_http_layer).
///
/// A request needs the extensions of the guest's request, because they have the guest's rights. Its host has to be allowed too.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct OutgoingHttp;

/// The extension with which a request is sent as its guest's.
#[derive(Clone)]
struct Origin {
    sender: Sender,
    options: RequestOptions,
    /// A layer can keep the extensions for any time, which must not keep the request open.
    open: Weak<OpenRequest>,
    /// Each attempt has a clone, until it has the head of its response.
    attempts: Weak<()>,
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static> Service<Request<B>> for OutgoingHttp {
    type Response = Response<OutgoingBody>;
    type Error = OutgoingError;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), OutgoingError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<B>) -> Answer {
        Box::pin(async move {
            let Some(Origin { sender, options, open, attempts }) = request.extensions_mut().remove() else {
                tracing::warn!(
                    "the platform's layer has sent a request without a guest's rights: give it the extensions of the guest's request"
                );
                return Err(OutgoingError::ConfigurationError);
            };
            let (open, _attempt) = open.upgrade().zip(attempts.upgrade()).ok_or(OutgoingError::HttpRequestDenied)?;
            // A layer that follows redirects lets a stranger choose the host.
            let permission = Some(Permission::new(&sender.policy, request.uri(), &open.log)?);
            let attempt = OpenRequest { permission, ..OpenRequest::default() };
            sender.send(request.map(boxed), options, Arc::new(attempt), &open.log).await
        })
    }
}

/// The platform's service. It must not cost the builder its unwind safety.
pub(crate) struct PlatformLayer(AssertUnwindSafe<Box<dyn Fn(Request<WasiBody>) -> Answer + Send + Sync>>);

impl PlatformLayer {
    pub(crate) fn new<S, B>(service: S) -> Self
    where
        S: Service<Request<WasiBody>, Response = Response<B>, Error: Into<BoxError>, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        Self(AssertUnwindSafe(Box::new(move |request| {
            let mut service = service.clone();
            Box::pin(async move {
                poll_fn(|cx| service.poll_ready(cx)).await.map_err(code)?;
                Ok(service.call(request).await.map_err(code)?.map(boxed))
            })
        })))
    }

    /// The guest's time-outs and a withdrawal also apply to a response that the layer makes itself.
    pub(super) async fn send(
        &self,
        request: Request<WasiBody>,
        options: RequestOptions,
        open: &Arc<OpenRequest>,
        sender: &Sender,
        caller: Caller,
    ) -> Result<Response<WasiBody>, OutgoingError> {
        refuse_echo(&request)?;
        let (mut request, attempts) =
            (request.map(|body| RequestBody::wrap(body, Upload::default(), Arc::clone(open))), Arc::new(()));
        let origin = Origin { sender: sender.clone(), options, open: Arc::downgrade(open), attempts: Arc::downgrade(&attempts) };
        request.extensions_mut().insert(origin);
        request.extensions_mut().insert(caller);
        let mut answer = pin!(open.while_allowed((*self.0)(request)));
        let response = loop {
            match timeout(options.first_byte_timeout.unwrap_or(TIMEOUT), &mut answer).await {
                Ok(response) => break response?,
                // An attempt has its own time-outs, which allow for a long upload.
                Err(_) if Arc::strong_count(&attempts) > 1 => {}
                Err(_) => return Err(OutgoingError::ConnectionReadTimeout),
            }
        };
        let first_byte = options.first_byte_timeout.map(|time| after(Instant::now(), time));
        Ok(response.map(|body| ResponseBody::wrap(body, Arc::clone(open), first_byte, options.between_bytes_timeout)))
    }
}

impl fmt::Debug for PlatformLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PlatformLayer")
    }
}

fn boxed<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static>(body: B) -> WasiBody {
    body.map_err(code).boxed_unsync()
}

/// The text of the platform's own error could have a secret, so the guest does not get it.
fn code(why: impl Into<BoxError>) -> OutgoingError {
    why.into().downcast().map_or_else(
        |why| {
            tracing::debug!("the platform's layer has failed a guest's request: {why}");
            OutgoingError::InternalError(Some("the platform has failed the request".to_owned()))
        },
        |code| *code,
    )
}
