//! The cache's interface on CBOR. It has the operations of the contract: one function for each, on lists of keys.
//!
//! Guests, the typed methods of [`Cache`], buckets, the HTTP cache and the program call it. With the caches of a guest, reads stay
//! within its memory, and a value keeps its memory reserved until it is dropped.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashSet;
use futures_util::future::try_join_all;
use smallvec::SmallVec;

use super::budget::read_memory::Reservation;
use super::claim::pending::ClaimGuard;
use super::key::KeyParts;
use super::metrics::Operation;
use super::pipeline::stage_id;
use super::read::driver::Outcome;
use super::read::rules::Purpose;
use super::update::revision;
use super::{CHUNK_CLAIMS, Cache, Content, Decision, Found, Key, Rate, Ttl, Vacancy};
use crate::clock::Wait;
use crate::envelope::StageId;
use crate::error::{Corrupt, Error, Invalid, LossReason, NotHeld};
use crate::lock::contract::AnyGuard;
use crate::util::lock;

pub use super::read::lookup::wait_of;
pub use super::update::revision::{CborChange, Committed};

/// The most gets that can be joined. Their values have at most 1 MiB together.
#[cfg(feature = "component")]
pub(crate) const JOINED_GETS: usize = 64;

/// The arguments or results of a call, one for each key. A list of one is not allocated.
pub type List<T> = SmallVec<T, 1>;

/// A key in a list: a text, or a [`Key`].
pub trait AsKey {
    /// Its name, and its own content or else that of its call.
    fn parts_or<'a>(&'a self, of_call: Option<&'a Content>) -> KeyParts<'a>;
}

/// How entries are read.
#[derive(Debug, Clone, Copy, Default)]
pub struct GetOptions<'a> {
    /// The CBOR from which the values are computed.
    pub content: Option<&'a [u8]>,
    /// Whether the keys are the gets of independent tasks, of which there are at most `JOINED_GETS`. Such a call never claims an
    /// entry and never waits for memory: it defers the key.
    pub joined: bool,
}

/// How entries are looked up.
#[derive(Debug, Clone, Copy, Default)]
pub struct LookupOptions<'a> {
    /// The CBOR from which the values are computed.
    pub content: Option<&'a [u8]>,
    /// Only a caller that waits for ever gets vacancies while the store is unavailable.
    pub wait: Wait,
    /// The tags of the values to compute.
    pub tags: &'a [String],
}

/// How values are stored.
#[derive(Debug, Clone, Copy, Default)]
pub struct WriteOptions<'a> {
    /// `None`: the default of the cache.
    pub expire: Option<Duration>,
    /// The tags of all values.
    pub tags: &'a [String],
}

/// What [`get`] has read for one key. A guest can be gone before it has the answer, so a claim is given back if this is dropped.
pub struct Answer {
    reading: Reading,
    claim: Option<(Cache, Box<ClaimGuard>)>,
}

/// What a caller gets for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reading {
    /// The value.
    Hit(Bytes),
    /// There is no value, or the caller is to refresh it.
    Miss,
    /// Only for joined gets: the caller has to ask for this key alone.
    Deferred,
}

/// What [`fill`] did with a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filling {
    /// It is stored.
    Stored,
    /// The entry was set or deleted meanwhile, one of its tags was invalidated, or the vacancy had ended or came from `max_wait`.
    Outdated,
    /// The vacancy was given out while the store was unavailable.
    WithoutStore,
}

/// Which values the serializer of a cache can store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueForm {
    /// Any, as far as the host knows.
    Any,
    /// Those that JSON can hold.
    Json,
    /// Byte strings, because the cache has no serializer.
    Bytes,
}

/// The result of [`fail`].
#[derive(Debug, Default)]
pub struct Failure {
    /// False if the entry was set or deleted meanwhile.
    pub recorded: bool,
    /// The value to serve in place of the error, if the cache's tuning allows one. Never with a pause.
    pub value: Option<Bytes>,
}

/// `operation` of the contract.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the WIT documents each case under the same name")]
pub enum CborOperation {
    Touch,
    Increment(i64),
    SetIfAbsent(Bytes),
}

/// `applied` of the contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the WIT documents each case under the same name")]
pub enum Applied {
    Done,
    Sum(i64),
    Skipped,
}

/// `limit-action` of the contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the WIT documents each case under the same name")]
pub enum LimitAction {
    Take(u32),
    Peek(u32),
    Reset,
}

/// An entry as [`revise`] has read it.
#[derive(Debug)]
pub struct Revision {
    cache: Cache,
    /// `None` during a commit, and after the end.
    open: Mutex<Option<revision::Revision>>,
    /// The lock that a commit checks, and its name. Dropping the guard still releases the lock.
    guard: Mutex<Option<(Weak<AnyGuard>, String)>>,
}

/// Reads entries. Only joined keys have errors of their own.
///
/// # Errors
/// As [`Cache::get_many`]. For joined keys, only for invalid content.
pub async fn get(cache: &Cache, keys: &[impl AsKey], options: GetOptions<'_>) -> Result<List<Result<Answer, Error>>, Error> {
    if !options.joined {
        cache.check_count(keys.len())?;
    }
    let content = cache.parse_content(options.content)?;
    let answer = |outcome| Answer::new(cache, outcome);
    if let ([key], false) = (keys, options.joined) {
        return Ok(List::from([Ok(answer(cache.get_one(key.parts_or(content.as_ref())).await?))]));
    }
    let keys = parts(keys, content.as_ref());
    // Boxed here and below, so that a call for one entry does not reserve room for these futures.
    Ok(if options.joined {
        Box::pin(cache.get_joined(&keys)).await?.into_iter().map(|outcome| outcome.map(answer)).collect()
    } else {
        Box::pin(cache.get_list(&keys)).await?.into_iter().map(answer).map(Ok).collect()
    })
}

/// The value of a [`get`] of one key.
///
/// # Errors
/// That of the key.
pub fn only_value(mut answers: List<Result<Answer, Error>>) -> Result<Option<Bytes>, Error> {
    Ok(answers.pop().transpose()?.and_then(|answer| answer.deliver().into_value()))
}

/// Looks entries up. `decode` gets each value with its key. If it fails, the entry is unreadable and counts as missing.
///
/// # Errors
/// As [`Cache::lookup_many`] and [`Cache::with_tags`].
pub async fn lookup<T>(
    cache: &Cache,
    keys: &[impl AsKey],
    LookupOptions { content, wait, tags }: LookupOptions<'_>,
    decode: impl Fn(&str, Bytes) -> Result<T, Error>,
) -> Result<List<Found<T>>, Error> {
    let purpose = Purpose::Lookup(if wait == Wait::UpTo(Duration::ZERO) { Wait::None } else { wait });
    let (cache, request) = (tagged(cache, tags)?, cache.request(purpose, decode));
    cache.check_count(keys.len())?;
    match (keys, cache.parse_content(content)) {
        (_, Err(error)) => keys.iter().map(|_| cache.read_without_key(purpose, error.clone()).map(Outcome::into_found)).collect(),
        ([key], Ok(content)) => Ok(List::from([cache.lookup_one(key.parts_or(content.as_ref()), &request).await?])),
        (_, Ok(content)) => Box::pin(cache.lookup_list(&parts(keys, content.as_ref()), &request)).await.map(List::from),
    }
}

/// Stores values. Returns false for each that completed a refresh and was discarded.
///
/// # Errors
/// As [`Cache::set_many`] and [`Cache::with_tags`].
pub async fn set<K: AsKey>(
    cache: &Cache,
    entries: impl Into<List<(K, Bytes)>>,
    content: Option<&[u8]>,
    options: WriteOptions<'_>,
) -> Result<List<bool>, Error> {
    let (cache, mut entries) = (tagged(cache, options.tags)?, entries.into());
    cache.check_count(entries.len())?;
    let content = cache.parse_content(content)?;
    if entries.len() == 1
        && let Some((key, value)) = entries.pop()
    {
        return Ok(List::from([cache.write(key.parts_or(content.as_ref()), value, options.expire).await?]));
    }
    let values = entries.iter().map(|(key, value)| (key.parts_or(content.as_ref()), value.clone()));
    Box::pin(cache.timed(Operation::SetMany, cache.write_many(values, options.expire))).await.map(List::from)
}

/// Fills vacancies. A fill can be repeated after an error.
pub async fn fill(fills: &[(&Vacancy, Bytes)], WriteOptions { expire, tags }: WriteOptions<'_>) -> List<Result<Filling, Error>> {
    let filled: List<_> = match fills {
        [(vacancy, value)] => List::from([vacancy.fill_one(value.clone(), expire, tags).await]),
        fills => Box::pin(Vacancy::fill_list(fills, expire, tags)).await.into(),
    };
    // An SDK gives a value from an outage to later callers too. That of a stand-in may have been invalidated by now.
    let filling = |vacancy: &Vacancy, is_stored| match (is_stored, vacancy.is_claimed() || vacancy.is_stand_in) {
        (true, _) => Filling::Stored,
        (false, true) => Filling::Outdated,
        (false, false) => Filling::WithoutStore,
    };
    fills.iter().zip(filled).map(|((vacancy, _), filled)| Ok(filling(vacancy, filled?))).collect()
}

/// Reports a failed computation. Nobody tries again for `pause`, as after [`Vacancy::fail`]. Without one, the cache's tuning
/// decides, as for [`Vacancy::computation_failed`], and the vacancy ends in any case.
///
/// # Errors
/// As these two.
pub async fn fail(vacancy: &Vacancy, why: &str, pause: Option<Duration>) -> Result<Failure, Error> {
    if let Some(pause) = pause {
        return Ok(Failure { recorded: vacancy.fail(why, pause).await?, value: None });
    }
    let cache = &vacancy.cache;
    let mut reserved = Reservation::of(cache.inner.read_memory.as_ref());
    if cache.inner.expiry.rules.serves_stale_on_error() {
        reserved.reserve(cache.largest_read()).await;
    }
    let reported = vacancy.report_failure(why).await;
    vacancy.hand_on();
    let (recorded, value) = reported?;
    Ok(Failure { recorded, value: value.map(|value| reserved.attach(value)) })
}

/// How much longer the store keeps each entry.
///
/// # Errors
/// For too many keys, and as [`Cache::ttl`].
pub async fn ttl(cache: &Cache, keys: &[String], content: Option<&[u8]>) -> Result<Vec<Ttl>, Error> {
    cache.check_count(keys.len())?;
    let (content, mut all) = (cache.parse_content(content)?, Vec::with_capacity(keys.len()));
    for keys in keys.chunks(CHUNK_CLAIMS) {
        let requests: Vec<_> = keys.iter().map(|key| cache.ttl(Key::new(key, content.clone()))).collect();
        all.extend(try_join_all(requests).await?);
    }
    Ok(all)
}

/// Deletes entries, and returns how many existed.
///
/// # Errors
/// As [`Cache::delete_many`].
pub async fn delete(cache: &Cache, keys: &[String], content: Option<&[u8]>) -> Result<u64, Error> {
    match keys {
        [key] => cache.delete(Key::new(key, cache.parse_content(content)?)).await.map(u64::from),
        keys => cache.delete_many(keys, content).await,
    }
}

/// Begins an update, and returns the present value.
///
/// # Errors
/// As [`Cache::update`].
pub async fn revise(cache: &Cache, key: &str, content: Option<&[u8]>) -> Result<(Option<Bytes>, Revision), Error> {
    let (value, open) = revision::Revision::read(cache, &Key::new(key, cache.parse_content(content)?)).await?;
    Ok((value, Revision { cache: cache.clone(), open: Mutex::new(Some(open)), guard: Mutex::default() }))
}

/// Makes one attempt of an update. Only a conflict leaves the revision open.
///
/// # Errors
/// As [`Cache::update`] and [`Cache::with_tags`].
pub async fn commit(revision: &Revision, change: CborChange, options: WriteOptions<'_>) -> Result<Committed, Error> {
    let mut open = revision.open().take().ok_or(Invalid::RevisionEnded)?;
    let (guard, cache) = (revision.guard()?, tagged(&revision.cache, options.tags)?);
    let committed = open.commit(change, options.expire, cache.tags(), guard.as_deref().map(AnyGuard::holder)).await?;
    if matches!(committed, Committed::Conflict(_)) {
        *revision.open() = Some(open);
    }
    Ok(committed)
}

/// Makes a change for which the caller need not see the value.
///
/// # Errors
/// As [`Cache::increment`] and [`Cache::with_tags`].
pub async fn apply(
    cache: &Cache,
    key: &impl AsKey,
    content: Option<&[u8]>,
    operation: CborOperation,
    options: WriteOptions<'_>,
) -> Result<Applied, Error> {
    let (cache, content) = (tagged(cache, options.tags)?, cache.parse_content(content)?);
    let (name, content) = key.parts_or(content.as_ref());
    let key = Key::new(name, content.cloned());
    let is_done = match operation {
        CborOperation::Increment(by) => return cache.add(&key, by, options.expire).await.map(Applied::Sum),
        CborOperation::Touch => cache.restart_expiry(&key, options.expire).await?,
        CborOperation::SetIfAbsent(value) => cache.write_if_absent(&key, value, options.expire).await?,
    };
    Ok(if is_done { Applied::Done } else { Applied::Skipped })
}

/// Uses a key of a rate limiter.
///
/// # Errors
/// As [`Caches::rate_limiter`](super::Caches::rate_limiter) and [`RateLimiter::take`](super::RateLimiter::take).
pub async fn limit(cache: &Cache, key: &str, action: LimitAction, rate: Option<Rate>) -> Result<Decision, Error> {
    let limiter = cache.rate_limiter(rate)?;
    match action {
        LimitAction::Take(cost) => limiter.take(key, cost).await,
        LimitAction::Peek(cost) => limiter.peek(key, cost).await,
        LimitAction::Reset => limiter.reset(key).await.and_then(|()| limiter.when_full()),
    }
}

/// Which values the cache can store.
#[must_use]
pub fn value_form(cache: &Cache) -> ValueForm {
    match stage_id(cache.inner.pipeline.serializer.as_ref()) {
        StageId::NONE => ValueForm::Bytes,
        StageId::JSON => ValueForm::Json,
        _ => ValueForm::Any,
    }
}

impl WriteOptions<'_> {
    /// Without further tags.
    #[must_use]
    pub fn expiring(expire: Option<Duration>) -> Self {
        Self { expire, tags: &[] }
    }
}

impl AsKey for Key<'_> {
    fn parts_or<'a>(&'a self, of_call: Option<&'a Content>) -> KeyParts<'a> {
        (self.name(), self.content().or(of_call))
    }
}

impl<T: AsRef<str>> AsKey for T {
    fn parts_or<'a>(&'a self, of_call: Option<&'a Content>) -> KeyParts<'a> {
        (self.as_ref(), of_call)
    }
}

impl Revision {
    /// The cache of its entry.
    pub fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Whether it still has its turn on the entry.
    pub fn is_open(&self) -> bool {
        self.open().is_some()
    }

    /// Passes the turn on.
    pub fn end(&self) {
        *self.open() = None;
    }

    /// Has each further commit check this lock.
    pub fn require_held(&self, guard: &Arc<AnyGuard>) {
        *lock(&self.guard) = Some((Arc::downgrade(guard), guard.name().to_owned()));
    }

    fn guard(&self) -> Result<Option<Arc<AnyGuard>>, NotHeld> {
        let Some((guard, name)) = &*lock(&self.guard) else { return Ok(None) };
        guard.upgrade().map(Some).ok_or_else(|| NotHeld { lock: name.clone(), why: LossReason::Released })
    }

    fn open(&self) -> MutexGuard<'_, Option<revision::Revision>> {
        lock(&self.open)
    }
}

impl Answer {
    fn new(cache: &Cache, outcome: Outcome<Bytes>) -> Self {
        let (reading, claim) = match outcome {
            Outcome::Hit(value) => (Reading::Hit(value), None),
            Outcome::Miss(claim) => (Reading::Miss, claim.map(|claim| (cache.clone(), claim))),
            Outcome::Busy | Outcome::Vacant(_) | Outcome::Failed(_) => (Reading::Deferred, None),
        };
        Self { reading, claim }
    }

    /// Whether the caller has to ask for this key alone.
    #[must_use]
    #[cfg(feature = "component")]
    pub(crate) fn is_deferred(&self) -> bool {
        self.reading == Reading::Deferred
    }

    /// The value, if there is one.
    pub(super) fn value(&self) -> Option<&Bytes> {
        if let Reading::Hit(value) = &self.reading { Some(value) } else { None }
    }

    #[cfg(feature = "component")]
    pub(crate) fn value_mut(&mut self) -> Option<&mut Bytes> {
        if let Reading::Hit(value) = &mut self.reading { Some(value) } else { None }
    }

    /// The value for the caller. If the get has claimed the entry, the caller's next set completes the refresh.
    #[must_use]
    pub fn deliver(self) -> Reading {
        if let Some((cache, claim)) = self.claim {
            cache.accept_claim(*claim);
        }
        self.reading
    }
}

impl Reading {
    /// The value, if there is one.
    #[must_use]
    pub fn into_value(self) -> Option<Bytes> {
        if let Self::Hit(value) = self { Some(value) } else { None }
    }
}

fn parts<'a>(keys: &'a [impl AsKey], of_call: Option<&'a Content>) -> Vec<KeyParts<'a>> {
    keys.iter().map(|key| key.parts_or(of_call)).collect()
}

fn tagged<'a>(cache: &'a Cache, tags: &[String]) -> Result<Cow<'a, Cache>, Error> {
    Ok(if tags.is_empty() { Cow::Borrowed(cache) } else { Cow::Owned(cache.with_tags(tags)?) })
}

/// The `decode` of a [`lookup`] that leaves values as they are. Those with one of these CRC-32s are unreadable.
pub fn rejecting(checksums: &[u32]) -> impl Fn(&str, Bytes) -> Result<Bytes, Error> + use<> {
    let checksums: HashSet<u32> = checksums.iter().copied().collect();
    move |key, value| {
        let is_rejected = !checksums.is_empty() && checksums.contains(&crc32fast::hash(&value));
        if is_rejected { Err(Corrupt::OtherType { key: key.to_owned() }.into()) } else { Ok(value) }
    }
}
