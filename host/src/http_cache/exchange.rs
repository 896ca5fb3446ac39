//! One request and its response.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH};
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode, response};
use http_body::Body;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tower_service::Service;

use super::answer::answer;
use super::body::{BoxError, HttpCacheBody, copy};
use super::conditional::{confirmed, is_unmodified, revalidate, without_body};
use super::directives::RequestDirectives;
use super::entry::StoredResponse;
use super::fill::Shareable;
use super::freshness::{Reuse, StoredHead};
use super::invalidation::{PendingChange, may_have_changed};
use super::lookup::{Answer, Computation, ResponseStore};
use super::outliving::Outliving;
use super::request::Plan;
use super::status::{CacheStatus, ForwardReason};
use super::storage::{FOR_COOKIE, check, prepare};
use super::uri::Target;
use super::vary::{EntryAddress, Vary};
use crate::clock::after;

/// One request, with the cache and the service behind it.
pub(super) struct Exchange<S, A> {
    pub(super) store: Arc<ResponseStore>,
    pub(super) handler: S,
    pub(super) request: Parts,
    pub(super) body: A,
}

/// What is needed of a request after the handler has it.
struct Asked {
    method: Method,
    headers: HeaderMap,
    why: ForwardReason,
    /// When the handler was asked, by the store's clock and by this machine's.
    time: u64,
    began: Instant,
    /// False for a refresh in the background.
    has_client: bool,
}

impl Asked {
    fn new(request: &Parts, why: ForwardReason, time: u64) -> Self {
        Self {
            method: request.method.clone(),
            headers: request.headers.clone(),
            why,
            time,
            began: Instant::now(),
            has_client: true,
        }
    }

    fn status(&self, status: Option<StatusCode>, stored: Result<(), &'static str>) -> CacheStatus {
        CacheStatus::Forwarded { why: self.why, status: status.map(u16::from), stored: stored.is_ok(), detail: stored.err() }
    }
}

/// A response with a body that may be stored.
type Cached<B> = Response<HttpCacheBody<B>>;

impl<S, A, B> Exchange<S, A>
where
    S: Service<Request<A>, Response = Response<B>, Future: Send, Error: Send> + Send + 'static,
    A: Body + Send + 'static,
    B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
{
    /// Answers the request. The futures that call the handler are boxed: they are large, and a hit would copy them too.
    pub(super) async fn run(self) -> Result<Cached<B>, S::Error> {
        let Self { store, request, body, .. } = &self;
        let mut directives = RequestDirectives::of(&request.headers);
        if !store.options.client_refresh {
            directives = RequestDirectives { no_cache: false, max_age: None, min_fresh: 0, ..directives };
        }
        let has_body = !body.is_end_stream() && body.size_hint().exact() != Some(0);
        let plan = Plan::of(request, has_body, &directives);
        let bypass = |why| CacheStatus::forwarded(ForwardReason::Bypass, Some(why));
        let (target, shares) = match (plan, Target::of(request, &store.ignored)) {
            (Plan::Bypass(why), _) => return Box::pin(self.forward(bypass(why))).await,
            (_, None) => return Box::pin(self.forward(bypass("host"))).await,
            (Plan::Invalidate, Some(target)) => {
                return Outliving::new(Arc::clone(store), |_| (), self.change(target)).await;
            }
            (Plan::Read, Some(target)) => (target, false),
            (Plan::Share, Some(target)) => (target, true),
        };
        // Without a runtime, nobody could wait for a response or store it.
        if Handle::try_current().is_err() {
            return Box::pin(self.forward(bypass("runtime"))).await;
        }
        let place = EntryAddress::first(target, request.headers.contains_key(AUTHORIZATION));
        match store.find(request, &directives, place, shares).await {
            Answer::Stored(stored) => Ok(store.respond(&request.method, &request.headers, stored)),
            Answer::Compute(claim) => {
                let stale = claim.stale_for(&request.headers).filter(|stale| store.serves_meanwhile(stale, &directives));
                let response = stale.map(|stale| store.respond(&request.method, &request.headers, stale.clone()));
                let asked = Asked { has_client: response.is_none(), ..Asked::new(request, claim.why, store.now()) };
                let (store, limit) = (Arc::clone(store), claim.vacancy.renewal_limit());
                let computing = Outliving::new(store, limit, self.compute(asked, directives, *claim));
                // If this client has an answer already, the handler goes on without it.
                if let Some(response) = response { Ok(response) } else { computing.await }
            }
            Answer::Confirm(stored) => Box::pin(self.confirm(stored)).await,
            Answer::Forward { .. } if directives.only_if_cached => {
                let mut response = Response::new(HttpCacheBody::stored(Bytes::new()));
                *response.status_mut() = StatusCode::GATEWAY_TIMEOUT;
                store.label(&mut response, CacheStatus::Missing);
                Ok(response)
            }
            Answer::Forward { why, detail } => {
                let detail = detail.or(directives.no_store.then_some("no-store"));
                Box::pin(self.forward(CacheStatus::forwarded(why, detail))).await
            }
        }
    }

    /// Has the handler answer, and changes nothing.
    async fn forward(self, status: CacheStatus) -> Result<Cached<B>, S::Error> {
        self.store.metrics.count(status);
        let mut response = call(self.handler, Request::from_parts(self.request, self.body)).await?.map(HttpCacheBody::of_handler);
        self.store.show(&mut response, status);
        Ok(response)
    }

    /// Has the handler answer an unsafe request, and ends the stored responses that it may have changed.
    async fn change(self, target: Target) -> Result<Cached<B>, S::Error> {
        let store = Arc::clone(&self.store);
        let change = PendingChange::begin(Arc::clone(&store), target.key.clone());
        let response = self.forward(CacheStatus::forwarded(ForwardReason::Method, None)).await?;
        let changed = if may_have_changed(&response) { target.changed(response.headers(), &store.ignored) } else { Vec::new() };
        // Before the client has the response, so that it never reads what it has replaced.
        change.end(changed).await;
        Ok(response)
    }

    /// Asks the handler whether this client may have a stored response. Changes nothing.
    async fn confirm(self, stored: StoredResponse) -> Result<Cached<B>, S::Error> {
        let Self { store, handler, mut request, body } = self;
        let asked = Asked::new(&request, ForwardReason::Stale, store.now());
        revalidate(&mut request.headers, Some(&stored.head.headers));
        let (head, body) = call(handler, Request::from_parts(request, body)).await?.into_parts();
        if head.status != StatusCode::NOT_MODIFIED {
            return Ok(store.pass_on(&asked, head, HttpCacheBody::of_handler(body), Err("no-cache")));
        }
        let stored = StoredResponse { head: confirmed(&stored.head, head.headers, asked.time, store.now()), ..stored };
        Ok(store.respond_to(&asked, stored, asked.status(Some(head.status), Err("no-cache"))))
    }

    /// Has the handler answer for all requests that wait for this response.
    async fn compute(self, asked: Asked, directives: RequestDirectives, mut claim: Computation) -> Result<Cached<B>, S::Error> {
        let (store, handler, mut request) = (self.store, self.handler, Request::from_parts(self.request, self.body));
        if claim.stale.is_some() {
            claim.vacancy.limit_stale(claim.serves_for(asked.time));
        }
        revalidate(request.headers_mut(), claim.stale_for(&asked.headers).map(|stale| &stale.head.headers));
        store.ignored.hide(&mut request);
        let response = call(handler, request).await;
        let (status, received) = (response.as_ref().ok().map(Response::status), store.now());
        if status.is_none_or(|status| status.is_server_error())
            && let Some(stale) =
                claim.stale_for(&asked.headers).filter(|stale| stale.head.replaces_error(&directives, received)).cloned()
        {
            store.give_up(claim, &asked, Vary::Anything, true);
            return Ok(store.respond_to(&asked, stale, asked.status(status, Err("stale-if-error"))));
        }
        let response = match response {
            Ok(response) => response,
            Err(why) => {
                store.give_up(claim, &asked, Vary::On(Vec::new()), true);
                return Err(why);
            }
        };
        if response.status() == StatusCode::NOT_MODIFIED
            && let Some(stale) = claim.stale_for(&asked.headers)
        {
            claim.vacancy.note_older_data();
            let (update, _body) = response.into_parts();
            let head = confirmed(&stale.head, update.headers, asked.time, received);
            let stored = StoredResponse { head, body: stale.body.clone() };
            return Ok(store.keep_confirmed(&asked, claim, stored).await);
        }
        Ok(store.keep(&asked, claim, response, received).await)
    }
}

/// Calls a service as soon as it is ready.
async fn call<S: Service<R>, R>(mut service: S, request: R) -> Result<S::Response, S::Error> {
    poll_fn(|context| service.poll_ready(context)).await?;
    service.call(request).await
}

impl ResponseStore {
    /// Passes a response of the handler on, and stores it if it can be shared.
    async fn keep<B>(self: &Arc<Self>, asked: &Asked, claim: Computation, response: Response<B>, received: u64) -> Cached<B>
    where
        B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
    {
        let (head, body) = response.into_parts();
        let announced = head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        let size = announced.unwrap_or_else(|| body.size_hint().lower());
        let has_failed = head.status.is_server_error() || head.status == StatusCode::TOO_MANY_REQUESTS;
        let has_page = claim.has_page(received);
        let storable = match check(&asked.headers, head.status, &head.headers, received, has_page) {
            Err(_) if head.status.is_server_error() => Err("error"),
            Ok(_) if size > self.max_body as u64 => Err("size"),
            storable => storable,
        };
        let storable = match storable {
            Ok(storable) => storable,
            Err(why) => {
                self.refuse(claim, asked, &head.headers, why, has_failed);
                return self.pass_on(asked, head, HttpCacheBody::of_handler(body), Err(why));
            }
        };
        let mut kept = StoredHead::new(head.status, head.headers.clone(), asked.time, received);
        prepare(&mut kept.headers, received);
        let response = Shareable { head: kept, storable, began: asked.began };
        // A page keeps its entry until the body of its successor is whole. Without one, those who wait learn their variants at once.
        let claim = if has_page { Some(claim) } else { self.place_of(claim, &asked.headers, &response).await };
        let Some(claim) = claim else { return self.pass_on(asked, head, HttpCacheBody::of_handler(body), Err("vary")) };
        let request = asked.headers.clone();
        let (body, collected) = copy(body, announced, self.max_body, after(Instant::now(), self.options.max_wait));
        self.answer_in_background(claim, async move |store, claim| {
            store.write_when_whole(claim, &request, response, collected).await;
        });
        self.pass_on(asked, head, body, Ok(()))
    }

    /// Answers with a stored response that the handler has confirmed, and stores it with its new headers if it can still be shared.
    async fn keep_confirmed<B>(self: &Arc<Self>, asked: &Asked, claim: Computation, stored: StoredResponse) -> Cached<B> {
        let StoredResponse { head, body } = stored.clone();
        let kept = match check(&asked.headers, head.status, &head.headers, head.received, claim.has_page(head.received)) {
            Ok(storable) => {
                let response = Shareable { head, storable, began: asked.began };
                let claim = self.place_of(claim, &asked.headers, &response).await.ok_or("vary");
                claim.map(|claim| {
                    self.answer_in_background(claim, async move |store, claim| store.write(&claim, &response, &[body]).await);
                })
            }
            Err(why) => {
                self.refuse(claim, asked, &head.headers, why, false);
                Err(why)
            }
        };
        self.respond_to(asked, stored, asked.status(Some(StatusCode::NOT_MODIFIED), kept))
    }

    /// Ends a claim whose response has these headers, and cannot be shared for this reason.
    fn refuse(self: &Arc<Self>, mut claim: Computation, asked: &Asked, headers: &HeaderMap, why: &str, has_failed: bool) {
        let mut vary = Vary::of(headers);
        if why == FOR_COOKIE && !has_failed {
            // If the old page stayed, requests with cookies would keep taking the claims of those that can refresh it.
            (claim.stale, vary) = (None, vary.and_has_cookie());
        }
        self.give_up(claim, asked, vary, has_failed);
    }

    /// Ends a claim without a response for all.
    fn give_up(self: &Arc<Self>, claim: Computation, asked: &Asked, vary: Vary, has_failed: bool) {
        let request = asked.headers.clone();
        self.answer_in_background(claim, async move |store, claim| store.not_shared(claim, &request, vary, has_failed).await);
    }

    /// Gives the client a response of the handler, which did not see the client's conditions.
    fn pass_on<B>(
        &self,
        asked: &Asked,
        mut head: response::Parts,
        body: HttpCacheBody<B>,
        stored: Result<(), &'static str>,
    ) -> Cached<B> {
        let mut response = if head.status == StatusCode::OK && is_unmodified(&asked.headers, &head.headers) {
            head.status = StatusCode::NOT_MODIFIED;
            without_body(&mut head.headers);
            Response::from_parts(head, HttpCacheBody::stored(Bytes::new()))
        } else {
            Response::from_parts(head, body)
        };
        if asked.has_client {
            self.label(&mut response, asked.status(None, stored));
        }
        response
    }

    /// Whether a stale response is served at once while the handler makes a new one.
    fn serves_meanwhile(&self, stale: &StoredResponse, directives: &RequestDirectives) -> bool {
        let now = self.now();
        matches!(stale.head.reuse(directives, now, now), Reuse::Fresh | Reuse::Stale)
    }

    fn respond<B>(&self, method: &Method, request: &HeaderMap, stored: StoredResponse) -> Cached<B> {
        let (now, ttl) = (self.now(), stored.head.ttl(self.now()));
        let mut response = answer(method, request, stored, now).map(HttpCacheBody::stored);
        self.label(&mut response, CacheStatus::Hit { ttl });
        response
    }

    /// Answers with a stored response after the handler was asked.
    fn respond_to<B>(&self, asked: &Asked, stored: StoredResponse, status: CacheStatus) -> Cached<B> {
        let mut response = answer(&asked.method, &asked.headers, stored, self.now()).map(HttpCacheBody::stored);
        if asked.has_client {
            self.label(&mut response, status);
        }
        response
    }

    /// Tells the metrics and the client how a response came about.
    fn label<B>(&self, response: &mut Response<B>, status: CacheStatus) {
        self.metrics.count(status);
        self.show(response, status);
    }

    fn show<B>(&self, response: &mut Response<B>, status: CacheStatus) {
        if self.options.cache_status {
            status.append_to(response.headers_mut());
        }
    }
}
