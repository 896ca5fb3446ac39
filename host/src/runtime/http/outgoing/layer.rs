//! The platform's tower layer around the requests of guests.
//!
//! The layer is applied once, so that its state is that of the whole runtime. Each request brings its guest's rights along.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Once, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body::Body;
use http_body_util::BodyExt as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tower_service::Service;
use wasmtime_wasi_http::{RequestOptions, WasiBody};

use super::client::BoxError;
use super::open_request::{OpenRequest, Permission};
use super::read_ahead::Arrival;
use super::reply::ResponseBody;
use super::upload::Upload;
use super::{Sender, TIMEOUT, refuse_echo};
use crate::account::Caller;
use crate::clock::after;

/// The body of a guest's request, and of the response that [`OutgoingHttp`] returns.
pub type OutgoingBody = WasiBody;

/// The error that a guest gets for its request, such as `OutgoingError::HttpRequestDenied`.
pub type OutgoingError = wasmtime_wasi_http::Error;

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
    /// When the last attempt has ended. Each attempt has a receiver, until it has the head of its response.
    attempts: watch::Sender<Instant>,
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
                static WARNING: Once = Once::new();
                WARNING.call_once(|| {
                    tracing::warn!("the platform's layer has sent a request without a guest's rights: give it the extensions of the guest's request");
                });
                return Err(OutgoingError::ConfigurationError);
            };
            let (open, _running) = (open.upgrade().ok_or(OutgoingError::HttpRequestDenied)?, attempts.subscribe());
            // A layer that follows redirects lets a stranger choose the host.
            let attempt = OpenRequest::of_layer(Permission::new(&sender.policy, request.uri(), &open.requests)?, &open);
            let sent = sender.send(request.map(boxed), options, attempt, &open.requests).await;
            attempts.send_replace(Instant::now());
            sent
        })
    }
}

/// The platform's service. It must not cost the builder its unwind safety.
#[derive(derive_more::Debug)]
#[debug("PlatformLayer")]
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
        let ((upload, mut request), attempts) = (Upload::of(request, Arc::clone(open)), watch::Sender::new(Instant::now()));
        let origin = Origin { sender: sender.clone(), options, open: Arc::downgrade(open), attempts: attempts.clone() };
        request.extensions_mut().insert(origin);
        request.extensions_mut().insert(caller);
        // Neither an upload that makes progress counts, nor an attempt, which has its own time-outs.
        let due = || after(upload.waits_since(*attempts.borrow()), options.first_byte_timeout.unwrap_or(TIMEOUT));
        let silence = async {
            loop {
                sleep_until(due()).await;
                attempts.closed().await;
                if due() <= Instant::now() {
                    break;
                }
            }
        };
        let response = tokio::select! {
            biased;
            response = open.while_allowed((*self.0)(request)) => response?,
            () = silence => return Err(OutgoingError::ConnectionReadTimeout),
        };
        upload.on_response(&response);
        if let Some(arrival) = response.extensions().get::<Arrival>() {
            arrival.report_to(open);
        }
        let first_byte = options.first_byte_timeout.map(|time| after(Instant::now(), time));
        Ok(response.map(|body| ResponseBody::wrap(body, Arc::clone(open), first_byte, options.between_bytes_timeout)))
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use futures_util::StreamExt as _;
    use http_body::Frame;
    use http_body_util::StreamBody;
    use tokio::time::sleep;

    use super::*;
    use crate::runtime::http::outgoing::Outgoing;
    use crate::{GuestPolicy, Runtime};

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn layer_has_the_guests_first_byte_timeout_from_the_end_of_the_upload() {
        let runtime = Runtime::builder().pooled_instances(0).build().await.unwrap();
        let tenant = runtime.tenant("a", GuestPolicy::default()).unwrap();
        let sender = Outgoing::new(&tenant, "b").sender;
        for (pause, is_answered) in [(SECOND, true), (3 * SECOND, false)] {
            let layer = PlatformLayer::new(tower::service_fn(move |request: Request<WasiBody>| async move {
                request.into_body().collect().await?;
                sleep(pause).await;
                Ok::<_, OutgoingError>(Response::new(WasiBody::default()))
            }));
            let parts = futures_util::stream::iter(0..5).then(async |_| {
                sleep(3 * SECOND).await;
                Ok(Frame::data(Bytes::from_static(b"part")))
            });
            let options = RequestOptions { first_byte_timeout: Some(2 * SECOND), ..RequestOptions::default() };
            let (request, caller) = (Request::new(StreamBody::new(parts).boxed_unsync()), Caller::new(&"a".into(), &"b".into()));
            let sent = layer.send(request, options, &Arc::default(), &sender, caller).await;
            assert_eq!(
                sent.map(drop).map_err(|why| matches!(why, OutgoingError::ConnectionReadTimeout)),
                if is_answered { Ok(()) } else { Err(true) }
            );
        }
    }
}
