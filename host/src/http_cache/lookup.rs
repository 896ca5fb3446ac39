//! Finds the stored response for a request, or has this request get it for all.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::Instrument as _;

use super::directives::RequestDirectives;
use super::entry::{Entry, StoredResponse};
use super::freshness::Reuse;
use super::metrics::Metrics;
use super::options::HttpCacheOptions;
use super::status::ForwardReason;
use super::storage::{FOR_COOKIE, suits};
use super::uri::IgnoredParameters;
use super::vary::EntryAddress;
use crate::cache::contract::{self, GetOptions, LookupOptions};
use crate::cache::{Cache, Found, Vacancy};
use crate::clock::{Wait, after};
use crate::error::Error;

/// The cache of a layer, which all its services share.
#[derive(Debug, Clone)]
pub(super) struct ResponseStore {
    pub(super) cache: Cache,
    pub(super) options: HttpCacheOptions,
    pub(super) max_body: usize,
    pub(super) ignored: IgnoredParameters,
    pub(super) metrics: Arc<Metrics>,
}

/// The result of a search.
#[derive(Debug)]
pub(super) enum Answer {
    Stored(StoredResponse),
    /// This request is to ask the handler, and others wait for the response.
    Compute(Box<Computation>),
    /// The handler has to confirm this response, for this request alone.
    Confirm(StoredResponse),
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
    pub(super) place: EntryAddress,
    /// The response that is to be replaced.
    pub(super) stale: Option<StoredResponse>,
    pub(super) why: ForwardReason,
}

/// The first pause before an entry is read again that another request is just about to replace.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// The longest of these pauses.
const LONGEST_PAUSE: Duration = Duration::from_millis(160);

impl ResponseStore {
    pub(super) fn warn(&self, error: &Error, what: &str) {
        if self.cache.is_warning_due(error) {
            tracing::warn!(tenant = self.cache.tenant(), cache = self.cache.name(), %error, "{what}");
        }
    }

    pub(super) fn now(&self) -> u64 {
        self.cache.store_now()
    }

    /// Does something with a claim that the client does not wait for. The claim ends even if the task stands still.
    pub(super) fn answer_in_background<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        claim: Computation,
        work: impl FnOnce(Arc<Self>, Computation) -> F,
    ) {
        claim.vacancy.renewal_limit()(self.options.max_wait);
        self.cache.spawn(work(Arc::clone(self), claim).in_current_span());
    }

    /// Finds the response for a request. If there is none and the response is to be shared, one request gets it for all.
    pub(super) async fn find(
        &self,
        request: &Parts,
        directives: &RequestDirectives,
        mut place: EntryAddress,
        shares: bool,
    ) -> Answer {
        let (asked, deadline) = (self.now(), after(Instant::now(), self.options.max_wait));
        let mut pause = FIRST_PAUSE;
        loop {
            let miss = if place.is_first() { ForwardReason::UriMiss } else { ForwardReason::VaryMiss };
            let forward = |why, detail| Answer::Forward { why, detail };
            let value = match self.read(&place, shares, deadline).await {
                Ok(Some(Found::Hit(value))) => value,
                Ok(Some(Found::Vacant(vacancy))) => return Box::pin(self.begin(request, vacancy, place, miss, asked)).await,
                Ok(Some(Found::Failed(_) | Found::Busy)) => return forward(miss, None),
                Ok(None) => return forward(miss, Some("timeout")),
                Err(error) => {
                    self.warn(&error, "a response cannot be looked up: the handler answers");
                    return forward(miss, Some("store"));
                }
            };
            let stored = match Entry::read(&value) {
                Entry::Response(stored) if suits(&request.headers, &stored.head.headers) => stored,
                Entry::Response(_) => return forward(miss, Some(FOR_COOKIE)),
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
                Reuse::Unconfirmed if shares => return Answer::Confirm(stored),
                Reuse::Unwanted => ForwardReason::Request,
                Reuse::Expired | Reuse::Unconfirmed => ForwardReason::Stale,
            };
            if !shares {
                return forward(why, None);
            }
            // Another client's reload has just failed to replace it. Reloads that wait for each other would take turns.
            if why == ForwardReason::Request && asked <= stored.head.retry_at {
                return forward(why, Some("not-shared"));
            }
            // Another request is replacing an expired response, and is about to hide it. If not, the clocks disagree.
            if why == ForwardReason::Request || pause >= LONGEST_PAUSE {
                match Box::pin(self.claim(&place, Instant::now())).await {
                    Ok(Some(vacancy)) => {
                        // A purge may have come since the read, and then that response must not be put back.
                        let stale = match Box::pin(vacancy.stale_cbor()).await.ok().flatten().as_ref().map(Entry::read) {
                            Some(Entry::Response(stale)) => Some(stale),
                            _ => None,
                        };
                        return Answer::Compute(Box::new(Computation { vacancy, place, stale, why }));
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
    async fn read(&self, place: &EntryAddress, shares: bool, deadline: Instant) -> Result<Option<Found<Bytes>>, Error> {
        if !shares {
            let value = Box::pin(self.value_of(&place.key, place.content.as_deref())).await?;
            return Ok(Some(value.map_or(Found::Busy, Found::Hit)));
        }
        let options = LookupOptions { content: place.content.as_deref(), wait: Wait::Forever, tags: &[] };
        let lookup = contract::lookup(&self.cache, slice::from_ref(&place.key), options, |_, value| Ok(value));
        Ok(Box::pin(timeout_at(deadline, lookup)).await.ok().transpose()?.and_then(|mut found| found.pop()))
    }

    pub(super) async fn value_of(&self, key: &str, content: Option<&[u8]>) -> Result<Option<Bytes>, Error> {
        contract::only_value(contract::get(&self.cache, &[key], GetOptions { content, joined: false }).await?)
    }

    async fn begin(&self, request: &Parts, vacancy: Vacancy, place: EntryAddress, miss: ForwardReason, asked: u64) -> Answer {
        let stale = vacancy.stale_cbor().await.unwrap_or_else(|error| {
            self.warn(&error, "a stale response cannot be read: the handler sends a new one");
            None
        });
        let (stale, why) = match stale.as_ref().map(Entry::read) {
            // The request has waited for this very response.
            Some(Entry::Response(stale))
                if asked < stale.head.received
                    && !stale.head.needs_confirmation()
                    && suits(&request.headers, &stale.head.headers) =>
            {
                return Answer::Stored(stale);
            }
            Some(Entry::Response(stale)) => (Some(stale), ForwardReason::Stale),
            // Another version of this program is in use too, and can still read it.
            Some(Entry::Unknown) => return Answer::Forward { why: miss, detail: Some("format") },
            _ => (None, miss),
        };
        Answer::Compute(Box::new(Computation { vacancy, place, stale, why }))
    }

    /// Claims an entry, whatever it has, for a response that was requested at `began`. `None` if another request has the claim.
    pub(super) async fn claim(&self, place: &EntryAddress, began: Instant) -> Result<Option<Vacancy>, Error> {
        self.cache.claim_early(&place.key, place.content.as_deref(), began).await
    }
}
