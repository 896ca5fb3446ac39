//! One request and its response.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH};
use http::request::Parts;
use http::{HeaderMap, HeaderName, Method, Request, Response, StatusCode, response};
use http_body::Body;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tower_service::Service;
use tracing::Instrument as _;

use super::answer::answer;
use super::body::{BoxError, Collected, HttpCacheBody, copy};
use super::conditional::{confirmed, is_unmodified, revalidate, without_body};
use super::directives::RequestDirectives;
use super::entry::StoredResponse;
use super::freshness::{Keep, Reuse, StoredHead};
use super::lookup::{Answer, Computation, ResponseStore};
use super::request::{Plan, changed, key};
use super::status::{CacheStatus, ForwardReason};
use super::storage::{Storable, check, prepare};
use super::vary::Place;
use crate::backoff::{back_off, random};
use crate::cache::Vacancy;
use crate::clock::after;
use crate::envelope::Claim;
use crate::error::Error;

/// The cache and the service behind it, for one request.
pub(super) struct Exchange<S> {
    pub(super) store: Arc<ResponseStore>,
    pub(super) handler: S,
}

/// What is needed of a request after the handler has it.
struct Asked {
    method: Method,
    headers: HeaderMap,
    why: ForwardReason,
    /// When the handler was asked, by the store's clock and by this machine's.
    time: u64,
    began: Instant,
}

/// How often an invalidation is tried again.
const INVALIDATION_ATTEMPTS: u32 = 60;

/// A response with a body that may be stored.
type Cached<B> = Response<HttpCacheBody<B>>;

impl<S> Exchange<S> {
    /// Answers a request. The futures that call the handler are boxed: they are large, and a hit would copy them too.
    pub(super) async fn run<A, B>(self, request: Request<A>) -> Result<Cached<B>, S::Error>
    where
        S: Service<Request<A>, Response = Response<B>> + Send + 'static,
        S::Future: Send,
        S::Error: Send,
        A: Body + Send + 'static,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError>,
    {
        let (parts, body) = request.into_parts();
        let mut directives = RequestDirectives::of(&parts.headers);
        if !self.store.options.client_refresh {
            directives = RequestDirectives { no_cache: false, max_age: None, min_fresh: 0, ..directives };
        }
        let has_body = !body.is_end_stream() && body.size_hint().exact() != Some(0);
        let plan = Plan::of(&parts, has_body, &directives);
        let bypass = |why| CacheStatus::forwarded(ForwardReason::Bypass, Some(why));
        let (key, shares) = match (plan, key(&parts.uri, &parts.headers)) {
            (Plan::Bypass(why), _) => return Box::pin(self.forward(Request::from_parts(parts, body), bypass(why))).await,
            (_, None) => return Box::pin(self.forward(Request::from_parts(parts, body), bypass("host"))).await,
            (Plan::Invalidate, Some(key)) => return Box::pin(self.change(Request::from_parts(parts, body), &key)).await,
            (Plan::Read, Some(key)) => (key, false),
            (Plan::Share, Some(key)) => (key, true),
        };
        // Without a runtime, nobody could wait for a response or store it.
        let Ok(runtime) = Handle::try_current() else {
            return Box::pin(self.forward(Request::from_parts(parts, body), bypass("runtime"))).await;
        };
        let place = Place::first(key, parts.headers.contains_key(AUTHORIZATION));
        match self.store.find(&parts, &directives, place, shares).await {
            Answer::Stored(stored) => Ok(self.store.respond(&parts.method, &parts.headers, stored)),
            Answer::Compute(computation) => {
                let stale = computation.stale.as_ref().filter(|stale| self.store.serves_meanwhile(stale, &directives));
                let Some(stale) = stale.cloned() else {
                    return Box::pin(self.compute(parts, body, directives, *computation)).await;
                };
                let response = self.store.respond(&parts.method, &parts.headers, stale);
                let longest = self.store.options.max_wait;
                // The response of the handler is stored, and this client already has an answer.
                let refresh = async move { drop(timeout(longest, self.compute(parts, body, directives, *computation)).await) };
                runtime.spawn(refresh.in_current_span());
                Ok(response)
            }
            Answer::Forward { .. } if directives.only_if_cached => {
                let mut response = Response::new(HttpCacheBody::stored(Bytes::new()));
                *response.status_mut() = StatusCode::GATEWAY_TIMEOUT;
                self.store.label(&mut response, CacheStatus::Missing);
                Ok(response)
            }
            Answer::Forward { why, detail } => {
                let detail = detail.or(directives.no_store.then_some("no-store"));
                Box::pin(self.forward(Request::from_parts(parts, body), CacheStatus::forwarded(why, detail))).await
            }
        }
    }

    /// Has the handler answer, and changes nothing.
    async fn forward<A, B>(self, request: Request<A>, status: CacheStatus) -> Result<Cached<B>, S::Error>
    where
        S: Service<Request<A>, Response = Response<B>>,
    {
        let mut response = call(self.handler, request).await?.map(HttpCacheBody::of_handler);
        self.store.label(&mut response, status);
        Ok(response)
    }

    /// Has the handler answer an unsafe request, and ends the stored responses that it may have changed.
    async fn change<A, B>(self, request: Request<A>, key: &str) -> Result<Cached<B>, S::Error>
    where
        S: Service<Request<A>, Response = Response<B>>,
    {
        let store = Arc::clone(&self.store);
        let response = self.forward(request, CacheStatus::forwarded(ForwardReason::Method, None)).await?;
        if response.status().is_success() || response.status().is_redirection() {
            // Before the client has the response, so that it never reads what it has replaced.
            store.invalidate_or_retry(changed(key, response.headers())).await;
        }
        Ok(response)
    }

    /// Has the handler answer for all requests that wait for this response.
    async fn compute<A, B>(
        self,
        mut request: Parts,
        body: A,
        directives: RequestDirectives,
        computation: Computation,
    ) -> Result<Cached<B>, S::Error>
    where
        S: Service<Request<A>, Response = Response<B>>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError>,
    {
        let Computation { mut vacancy, place, stale, why } = computation;
        let Self { store, handler } = self;
        let asked = Asked {
            method: request.method.clone(),
            headers: request.headers.clone(),
            why,
            time: store.now(),
            began: Instant::now(),
        };
        if let Some(stale) = &stale {
            let usable = stale.head.keep(asked.time).map_or(0, |Keep { fresh, stale, .. }| fresh.saturating_add(stale));
            vacancy.limit_stale(Duration::from_millis(usable));
        }
        revalidate(&mut request.headers, stale.as_ref().map(|stale| &stale.head.headers));
        let response = call(handler, Request::from_parts(request, body)).await;
        let received = store.now();
        let response = match response {
            Ok(response) if !response.status().is_server_error() => response,
            failed => {
                let status = failed.as_ref().ok().map(|response| response.status().as_u16());
                let Some(stale) = stale.filter(|stale| stale.head.replaces_error(&directives, received)) else {
                    store.in_background(async move |store| store.pass(&vacancy, true).await);
                    let status = CacheStatus::forwarded(asked.why, Some("error"));
                    let mut response = failed?.map(HttpCacheBody::of_handler);
                    store.label(&mut response, status);
                    return Ok(response);
                };
                let kept = stale.clone();
                store.in_background(async move |store| store.keep_stale(&vacancy, &kept).await);
                let status = CacheStatus::Forwarded { why: asked.why, status, stored: false, detail: Some("stale-if-error") };
                return Ok(store.respond_with(&asked.method, &asked.headers, stale, status));
            }
        };
        let (head, body) = response.into_parts();
        if head.status == StatusCode::NOT_MODIFIED
            && let Some(StoredResponse { head: stale, body }) = stale
        {
            let head = confirmed(&stale, head.headers, asked.time, received);
            let stored = StoredResponse { head, body };
            let storable = check(&asked.headers, stored.head.status, &stored.head.headers, received);
            let storable = storable.ok().filter(|storable| place.is_selected_by(&storable.varies_on));
            let status = CacheStatus::Forwarded { why: asked.why, status: Some(304), stored: storable.is_some(), detail: None };
            let kept = stored.clone();
            store.in_background(async move |store| match storable {
                Some(Storable { tags, .. }) => store.write(&vacancy, &kept.head, std::slice::from_ref(&kept.body), &tags).await,
                None => store.pass(&vacancy, false).await,
            });
            return Ok(store.respond_with(&asked.method, &asked.headers, stored, status));
        }
        Ok(store.keep(asked, vacancy, place, head, body, received).await)
    }
}

/// Calls a service as soon as it is ready.
async fn call<S: Service<R>, R>(mut service: S, request: R) -> Result<S::Response, S::Error> {
    poll_fn(|context| service.poll_ready(context)).await?;
    service.call(request).await
}

impl ResponseStore {
    /// Passes a response of the handler on, and stores it if it can be shared.
    async fn keep<B>(
        self: &Arc<Self>,
        asked: Asked,
        vacancy: Vacancy,
        place: Place,
        mut head: response::Parts,
        body: B,
        received: u64,
    ) -> Cached<B>
    where
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError>,
    {
        let announced = head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        let size = announced.unwrap_or_else(|| body.size_hint().lower());
        let storable = match check(&asked.headers, head.status, &head.headers, received) {
            Ok(_) if size > self.max_body as u64 => Err("size"),
            storable => storable,
        };
        let stored = match storable {
            Ok(Storable { varies_on, tags }) if place.is_selected_by(&varies_on) => Ok((vacancy, tags)),
            Ok(Storable { varies_on, tags }) => {
                self.claim_variant(&asked, vacancy, &place, &varies_on).await.map(|vacancy| (vacancy, tags)).ok_or("vary")
            }
            Err(why) => {
                self.in_background(async move |store| store.pass(&vacancy, false).await);
                Err(why)
            }
        };
        let (stored, body) = match stored {
            Ok((vacancy, tags)) => {
                let mut kept = StoredHead::new(head.status, head.headers.clone(), asked.time, received);
                prepare(&mut kept.headers, received);
                let deadline = after(Instant::now(), self.options.max_wait);
                let (body, collected) = copy(body, announced, self.max_body, deadline);
                self.in_background(async move |store| match collected.await {
                    Collected::Whole(parts) => store.write(&vacancy, &kept, &parts, &tags).await,
                    Collected::Unsuitable => store.pass(&vacancy, false).await,
                    // The next request tries again.
                    Collected::CutOff => drop(vacancy),
                });
                (Ok(()), body)
            }
            Err(why) => (Err(why), HttpCacheBody::of_handler(body)),
        };
        let status = CacheStatus::Forwarded { why: asked.why, status: None, stored: stored.is_ok(), detail: stored.err() };
        // The handler did not see the client's conditions.
        let mut response = if head.status == StatusCode::OK && is_unmodified(&asked.headers, &head.headers) {
            head.status = StatusCode::NOT_MODIFIED;
            without_body(&mut head.headers);
            Response::from_parts(head, HttpCacheBody::stored(Bytes::new()))
        } else {
            Response::from_parts(head, body)
        };
        self.label(&mut response, status);
        response
    }

    /// Claims the entry for the headers of this request, and tells those that wait for the entry before it on which headers the response
    /// depends.
    async fn claim_variant(
        self: &Arc<Self>,
        asked: &Asked,
        vacancy: Vacancy,
        place: &Place,
        names: &[HeaderName],
    ) -> Option<Vacancy> {
        let random = Claim::random().ok()?.to_bytes();
        let Some(next) = place.next(names, &random, &asked.headers) else {
            self.in_background(async move |store| store.pass(&vacancy, false).await);
            return None;
        };
        let claimed = self.claim(&next, asked.began).await.ok().flatten();
        self.vary(&vacancy, &random, names).await;
        claimed
    }

    /// Whether a stale response is served at once while the handler makes a new one.
    fn serves_meanwhile(&self, stale: &StoredResponse, directives: &RequestDirectives) -> bool {
        let now = self.now();
        matches!(stale.head.reuse(directives, now, now), Reuse::Fresh | Reuse::Stale)
    }

    fn respond<B>(&self, method: &Method, request: &HeaderMap, stored: StoredResponse) -> Cached<B> {
        let ttl = stored.head.ttl(self.now());
        self.respond_with(method, request, stored, CacheStatus::Hit { ttl })
    }

    fn respond_with<B>(&self, method: &Method, request: &HeaderMap, stored: StoredResponse, status: CacheStatus) -> Cached<B> {
        let mut response = answer(method, request, stored, self.now()).map(HttpCacheBody::stored);
        self.label(&mut response, status);
        response
    }

    fn label<B>(&self, response: &mut Response<B>, status: CacheStatus) {
        if self.options.cache_status {
            status.append_to(response.headers_mut());
        }
    }

    /// Does something that the client does not wait for.
    fn in_background<F: Future<Output = ()> + Send + 'static>(self: &Arc<Self>, work: impl FnOnce(Arc<Self>) -> F) {
        tokio::spawn(work(Arc::clone(self)).in_current_span());
    }

    /// Ends stored responses. If the store is away, that is repeated in the background.
    async fn invalidate_or_retry(self: &Arc<Self>, keys: Vec<String>) {
        let Err(error) = self.invalidate(&keys).await else { return };
        self.warn(&error, "outdated responses are still stored: trying again");
        self.in_background(async move |store| {
            for failures in 1..=INVALIDATION_ATTEMPTS {
                sleep(back_off(failures, random())).await;
                // A tenant that is closed stays closed.
                if matches!(store.invalidate(&keys).await, Ok(()) | Err(Error::Denied(_))) {
                    return;
                }
            }
            let (tenant, cache) = (store.cache.tenant(), store.cache.name());
            tracing::warn!(tenant, cache, ?keys, "outdated responses remain stored until they expire");
        });
    }
}
