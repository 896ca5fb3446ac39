//! Finds the stored response for a request, or has this request get it for all.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use http::HeaderName;
use http::request::Parts;
use tokio::time::{Instant, sleep, timeout_at};

use super::directives::RequestDirectives;
use super::entry::{Entry, StoredResponse, write_pass, write_response, write_varies};
use super::freshness::{Keep, MAX_KEPT, Reuse, StoredHead};
use super::options::HttpCacheOptions;
use super::shared_reads::SharedReads;
use super::status::ForwardReason;
use super::storage::tags;
use super::vary::Place;
use crate::cache::{Cache, Content, Found, Key, Vacancy};
use crate::clock::{after, millis};
use crate::error::Error;

/// The cache of a layer, which all its services share.
#[derive(Debug)]
pub(super) struct ResponseStore {
    pub(super) cache: Cache,
    pub(super) options: HttpCacheOptions,
    pub(super) max_body: usize,
    pub(super) reads: SharedReads,
}

/// The result of a search.
#[derive(Debug)]
pub(super) enum Answer {
    Stored(StoredResponse),
    /// This request is to ask the handler, and others wait for the response.
    Compute(Box<Computation>),
    /// The handler answers this request alone.
    Forward {
        why: ForwardReason,
        detail: Option<&'static str>,
    },
}

/// The duty to get one response for all.
#[derive(Debug)]
pub(super) struct Computation {
    pub(super) vacancy: Vacancy,
    pub(super) place: Place,
    /// The response that is to be replaced.
    pub(super) stale: Option<StoredResponse>,
    pub(super) why: ForwardReason,
}

/// The first pause before an entry is read again that another request is just about to replace.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// The longest of these pauses.
const LONGEST_PAUSE: Duration = Duration::from_millis(160);

/// How long requests go to the handler at once after a response that cannot be shared.
const PASS_TIME: Duration = Duration::from_secs(10);

/// The same after an error of the handler.
const ERROR_PASS_TIME: Duration = Duration::from_secs(1);

/// How long others go to the handler at once in any case, while one request finds out whether its response can be shared by now.
const PASS_KEPT: Duration = Duration::from_mins(2);

/// How long the handler is not asked again after it failed to replace a response.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// How long it is known on which headers the responses to a URI depend.
const VARIES_KEPT: Duration = Duration::from_millis(MAX_KEPT);

impl ResponseStore {
    pub(super) fn warn(&self, error: &Error, what: &str) {
        if self.cache.is_warning_due(error) {
            tracing::warn!(tenant = self.cache.tenant(), cache = self.cache.name(), %error, "{what}");
        }
    }

    pub(super) fn now(&self) -> u64 {
        self.cache.store_now()
    }

    /// Finds the response for a request. If there is none and the response is to be shared, one request gets it for all.
    pub(super) async fn find(&self, request: &Parts, directives: &RequestDirectives, mut place: Place, shares: bool) -> Answer {
        let (asked, deadline) = (self.now(), after(Instant::now(), self.options.max_wait));
        let mut pause = FIRST_PAUSE;
        loop {
            let miss = if place.is_first() { ForwardReason::UriMiss } else { ForwardReason::VaryMiss };
            let forward = |why, detail| Answer::Forward { why, detail };
            let value = match self.read(&place, shares, deadline).await {
                Ok(Some(Found::Hit(value))) => value,
                Ok(Some(Found::Vacant(vacancy))) => return Box::pin(self.begin(vacancy, place, miss)).await,
                Ok(Some(Found::Failed(_) | Found::Busy)) => return forward(miss, None),
                Ok(None) => return forward(miss, Some("timeout")),
                Err(error) => {
                    self.warn(&error, "a response cannot be looked up: the handler answers");
                    return forward(miss, Some("store"));
                }
            };
            let stored = match Entry::read(&value) {
                Entry::Response(stored) => stored,
                Entry::Varies { random, names } => match place.next(&names, &random, &request.headers) {
                    Some(next) => {
                        place = next;
                        continue;
                    }
                    None => return forward(miss, Some("vary")),
                },
                Entry::Pass => return forward(miss, Some("not-shared")),
                Entry::Unknown => return forward(miss, Some("format")),
            };
            let why = match stored.head.reuse(directives, asked, self.now()) {
                Reuse::Fresh | Reuse::Stale => return Answer::Stored(stored),
                Reuse::Unwanted => ForwardReason::Request,
                Reuse::Expired => ForwardReason::Stale,
            };
            if !shares {
                return forward(why, None);
            }
            // Another request is replacing an expired response, and is about to hide it. If not, the clocks disagree.
            if why == ForwardReason::Request || pause >= LONGEST_PAUSE {
                match Box::pin(self.claim(&place, Instant::now())).await {
                    Ok(Some(vacancy)) => {
                        return Answer::Compute(Box::new(Computation { vacancy, place, stale: Some(stored), why }));
                    }
                    Ok(None) => {}
                    Err(_) => return forward(why, Some("store")),
                }
            }
            if Instant::now() + pause >= deadline {
                return forward(why, Some("timeout"));
            }
            sleep(pause).await;
            pause = (2 * pause).min(LONGEST_PAUSE);
        }
    }

    /// Reads an entry. Only a request whose response can be shared is to compute it if it is missing. `None` after the deadline.
    async fn read(&self, place: &Place, shares: bool, deadline: Instant) -> Result<Option<Found<Bytes>>, Error> {
        let content = place.content.as_deref();
        if !shares {
            let value = Box::pin(self.cache.get_cbor(&place.key, content)).await?;
            return Ok(Some(value.map_or(Found::Busy, Found::Hit)));
        }
        // Boxed, because most requests for a popular page make no lookup of their own.
        let lookup = || {
            let lookup = async move { timeout_at(deadline, self.cache.lookup_cbor(&place.key, content, Duration::MAX)).await };
            Box::pin(lookup.map(|found| found.ok().transpose()))
        };
        if self.cache.has_near_cache() {
            return lookup().await;
        }
        self.reads.read(place, lookup, || self.cache.count_shared_hit()).await
    }

    async fn begin(&self, vacancy: Vacancy, place: Place, miss: ForwardReason) -> Answer {
        let stale = vacancy.stale_cbor().await.unwrap_or_else(|error| {
            self.warn(&error, "a stale response cannot be read: the handler sends a new one");
            None
        });
        let (stale, why) = match stale.as_ref().map(Entry::read) {
            Some(Entry::Response(stale)) => (Some(stale), ForwardReason::Stale),
            // Another version of this program is in use too, and can still read it.
            Some(Entry::Unknown) => return Answer::Forward { why: miss, detail: Some("format") },
            _ => (None, miss),
        };
        Answer::Compute(Box::new(Computation { vacancy, place, stale, why }))
    }

    /// Claims an entry, whatever it has, for a response that was requested at `began`. `None` if another request has the claim.
    pub(super) async fn claim(&self, place: &Place, began: Instant) -> Result<Option<Vacancy>, Error> {
        self.cache.claim_anew(&place.key, place.content.as_deref(), began).await
    }

    /// Ends all responses that are stored for these URIs.
    pub(super) async fn invalidate(&self, keys: &[String]) -> Result<(), Error> {
        let places = keys.iter().flat_map(|key| [false, true].map(|authorized| Place::first(key.clone(), authorized)));
        try_join_all(places.map(async |place| {
            let content = place.content.as_deref().map(Content::from_cbor).transpose()?;
            self.cache.delete_without_charge(Key::new(place.key, content)).await
        }))
        .await?;
        Ok(())
    }

    /// Stores a response.
    pub(super) async fn write(&self, vacancy: &Vacancy, head: &StoredHead, body: &[Bytes], tags: &[String]) {
        let Some(Keep { fresh, total, .. }) = head.keep(self.now()) else {
            return self.pass(vacancy, false).await;
        };
        let due = Duration::from_millis(fresh.max(1));
        self.fill(vacancy, write_response(head, body), Some(due), Duration::from_millis(total), tags).await;
    }

    /// Keeps a stale response that stands in for an error of the handler, and does not ask it again for a while.
    pub(super) async fn keep_stale(&self, vacancy: &Vacancy, stale: &StoredResponse) {
        let now = self.now();
        let retry_at = now.saturating_add(millis(RETRY_TIME));
        let head = StoredHead { retry_at, ..stale.head.clone() };
        let kept = Duration::from_millis(head.error_time_left(now));
        if kept.is_zero() {
            return self.pass(vacancy, true).await;
        }
        let value = write_response(&head, std::slice::from_ref(&stale.body));
        let tags = tags(&head.headers).unwrap_or_default();
        self.fill(vacancy, value, Some(RETRY_TIME.min(kept)), kept, &tags).await;
    }

    /// Has requests go to the handler without waiting for each other.
    pub(super) async fn pass(&self, vacancy: &Vacancy, after_error: bool) {
        let (time, kept) = if after_error { (ERROR_PASS_TIME, ERROR_PASS_TIME) } else { (PASS_TIME, PASS_KEPT) };
        self.fill(vacancy, write_pass(), Some(time), kept, &[]).await;
    }

    /// Notes on which request headers the responses to a URI depend.
    pub(super) async fn vary(&self, vacancy: &Vacancy, random: &[u8], names: &[HeaderName]) {
        self.fill(vacancy, write_varies(random, names), None, VARIES_KEPT, &[]).await;
    }

    async fn fill(&self, vacancy: &Vacancy, value: Bytes, due: Option<Duration>, kept: Duration, tags: &[String]) {
        if let Err(error) = vacancy.fill_kept(value, due, kept, tags).await {
            self.warn(&error, "a response is not stored");
        }
    }
}
