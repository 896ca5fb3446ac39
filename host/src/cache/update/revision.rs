//! One update of one entry: it reads the entry, and swaps it if the store still has the same bytes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep};

use super::counter;
use super::turns::KeyTurn;
use crate::cache::budget::metered_store::MeteredStore;
use crate::cache::budget::read_memory::Reservation;
use crate::cache::freshness::{EntryLifetime, is_stale};
use crate::cache::metrics::Operation;
use crate::cache::tags::{TAG_LEASE, TagPreconditions};
use crate::cache::{Cache, Key};
use crate::cbor::ValueFormat;
use crate::clock::{MAX_TIME, Millis, after};
use crate::envelope::{DEFAULT_EXPIRY, EntryHeader, EntryOrigin, Envelope, Tag, has_no_value, is_tagged, tags};
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::lock::LockHolder;
use crate::store::{Counter, IncrementRequest, LockKeys, Replacement, Reply, SwapRequest, Token, Ttl};
use crate::util::backoff::{conflict_pause, random};

/// How many conflicts of an update have only the shortest pause. The winner is often done by then. A long pause would leave the entry
/// idle while the time of the caller, and of all behind it, runs out.
const QUICK_RETRIES: u32 = 2;

/// `change` of the contract.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the WIT documents each case under the same name")]
pub enum CborChange {
    Keep,
    Set(Bytes),
    Delete,
    Touch,
    Increment(i64),
}

/// `commit-outcome` of the contract.
#[derive(Debug)]
#[allow(missing_docs, reason = "the WIT documents each case under the same name")]
pub enum Committed {
    Done,
    Sum(i64),
    Conflict(Option<Bytes>),
}

/// An entry as it was read last, and the caller's turn on it.
#[derive(Debug)]
pub(in crate::cache) struct Revision {
    cache: Cache,
    key: String,
    seen: Seen,
    turn: Option<KeyTurn>,
    deadline: Instant,
    conflicts: u32,
    /// Whether a request that the store has declined has paid for the next write.
    pub(super) is_prepaid: bool,
}

#[derive(Debug)]
struct Seen {
    stored: Option<Bytes>,
    /// False for a placeholder, a failure, and an entry that a tag has invalidated.
    has_value: bool,
    /// `None` if the value is no counter.
    count: Option<i64>,
    /// When the read began.
    at: Instant,
}

/// A lock, and the token that has to hold it.
type Hold<'a> = (&'a LockKeys, &'a Token);

struct NextEntry {
    bytes: Bytes,
    /// For how long the store keeps the tags, if the entry gets other tags and keeps its expiry.
    tags_kept: Option<Millis>,
}

/// These functions are boxed, so that they are not compiled again for each type of value.
impl Revision {
    /// Waits for the turn, and reads the entry and its value.
    pub(in crate::cache) fn read<'a>(cache: &'a Cache, key: &'a Key<'_>) -> Reply<'a, (Option<Bytes>, Self)> {
        let read = async {
            let deadline = cache.update_deadline();
            Self::read_in_turn(cache, &cache.stored_key(key.parts()).await?, deadline).await
        };
        cache.timed(Operation::Revise, read).boxed()
    }

    /// The same for a key of the store.
    pub(super) async fn read_in_turn(cache: &Cache, key: &str, deadline: Instant) -> Result<(Option<Bytes>, Self), Error> {
        let turn = cache.inner.ongoing.key_turns.take(key, deadline).await.ok_or_else(|| contended(cache, key))?;
        turn.count_attempt();
        let (value, revision) = Self::read_at_once(cache, key, deadline).await?;
        Ok((value, Self { turn: Some(turn), ..revision }))
    }

    /// Reads the entry without a turn. That is enough for a change that only the first of many callers has to write.
    pub(super) async fn read_at_once(cache: &Cache, key: &str, deadline: Instant) -> Result<(Option<Bytes>, Self), Error> {
        let (value, seen) = Seen::read(cache, key).await.map_err(Error::not_written)?;
        Ok((
            value,
            Self { cache: cache.clone(), key: key.to_owned(), seen, turn: None, deadline, conflicts: 0, is_prepaid: false },
        ))
    }

    pub(super) fn has_value(&self) -> bool {
        self.seen.has_value
    }

    /// Has a stale value count as missing, unless it was computed. A counter or a marker that began with a `set` then ends on time too.
    pub(super) fn forget_expired(&mut self) {
        let now = self.cache.inner.store.now();
        if self.header().is_some_and(|header| header.took == 0 && is_stale(header, now)) {
            (self.seen.has_value, self.seen.count) = (false, Some(0));
        }
    }

    /// The header of the value that was read.
    fn header(&self) -> Option<EntryHeader> {
        EntryHeader::read(self.seen.stored.as_deref().filter(|_| self.seen.has_value && self.cache.has_envelope())?)
    }

    /// The value as a counter.
    pub(super) fn count(&self) -> Option<i64> {
        self.seen.count
    }

    /// Performs the change, or else pauses and reads the entry again. `tags` are checked already.
    pub(in crate::cache) fn commit<'a>(
        &'a mut self,
        change: CborChange,
        expire: Option<Duration>,
        tags: &'a [String],
        guard: Option<&'a dyn LockHolder>,
    ) -> Reply<'a, Committed> {
        let cache = self.cache.clone();
        Box::pin(async move {
            // After a conflict the lock is asked by itself, in case the store has refused to do both.
            let is_first_set = self.conflicts == 0 && matches!(change, CborChange::Set(_));
            let hold = guard.filter(|_| is_first_set).and_then(|guard| guard.token_in(&*cache.inner.store.free));
            // Before the read, the answer would prove nothing: the value could already be that of the next holder.
            check_held(guard.filter(|_| hold.is_none())).await?;
            let commit = async {
                if let Some(done) = self.attempt(hold, change, expire, tags).await? {
                    return Ok(done);
                }
                // The swap does not say which of its conditions has failed.
                check_held(hold.and(guard)).await?;
                Box::pin(self.read_again()).await.map(Committed::Conflict)
            };
            cache.timed(Operation::Commit, commit).await
        })
    }

    /// The moment by which increments have to have begun to share its write. A later one may follow an invalidation that the read
    /// has missed, and would be lost with the entry.
    pub(super) fn covers_calls_until(&self) -> Option<Instant> {
        (self.seen.has_value && self.seen.stored.as_deref().is_some_and(is_tagged)).then_some(self.seen.at)
    }

    /// Adds to the counter, and returns the sum. `None` for a conflict.
    pub(super) async fn add(&mut self, by: i64, expire: Option<Duration>) -> Result<Option<i64>, Error> {
        if let Some(sum) = self.add_by_script(by).await? {
            self.turn.iter().for_each(KeyTurn::finish);
            return Ok(Some(sum));
        }
        let done = self.attempt(None, CborChange::Increment(by), expire, &self.cache.tags).await?;
        Ok(if let Some(Committed::Sum(sum)) = done { Some(sum) } else { None })
    }

    /// Adds to a counter with tags or a stale period, whatever its count is by now. A swap would keep losing to quicker processes.
    async fn add_by_script(&mut self, by: i64) -> Result<Option<i64>, Error> {
        let Self { cache, key, seen, is_prepaid, .. } = self;
        let is_counter = |stored: &&Bytes| seen.has_value && seen.count.is_some() && counter::is_claimable(stored);
        let envelope = cache.inner.pipeline.plain_envelope(cache.inner.store.now());
        let Some((stored, envelope)) = seen.stored.as_ref().filter(is_counter).zip(envelope) else { return Ok(None) };
        let known = tags(stored);
        if !keeps_tags(&cache.tags, &known) {
            return Ok(None);
        }
        let prepaid = std::mem::replace(is_prepaid, true).then(|| cache.inner.store.prepaid());
        let request = IncrementRequest { key, by, counter: Counter::Claimable(envelope, &known), kept: None };
        let add = async { prepaid.as_ref().unwrap_or(&cache.inner.store).increment(&request).await };
        let sum = cache.maybe_writing(key.len() + stored.len(), add, Option::is_some).await?;
        Ok(sum.inspect(|_| cache.inner.metrics.written(1, stored.len())))
    }

    /// `None` for a conflict. A new value also needs the `hold`.
    pub(super) fn attempt(
        &self,
        hold: Option<Hold<'_>>,
        change: CborChange,
        expire: Option<Duration>,
        tags: &[String],
    ) -> impl Future<Output = Result<Option<Committed>, Error>> {
        self.write(hold, change, expire, tags).inspect(|outcome| {
            if !matches!(outcome, Ok(None)) {
                self.turn.iter().for_each(KeyTurn::finish);
            }
        })
    }

    async fn write(
        &self,
        hold: Option<Hold<'_>>,
        change: CborChange,
        expire: Option<Duration>,
        tags: &[String],
    ) -> Result<Option<Committed>, Error> {
        let Self { cache, key, seen, .. } = self;
        // An update gives no entry a stale period, because it cannot know that anybody computes the value.
        let (rules, has_stale_period) = (cache.inner.expiry, self.header().is_some_and(|header| header.expires.is_some()));
        let lifetime = if has_stale_period { rules.full_lifetime(expire) } else { rules.exact_lifetime(expire) }?;
        let (value, restarts, done) = match change {
            CborChange::Delete if seen.stored.is_some() => {
                let is_deleted = cache.swap(&cache.inner.store, key, seen.stored.as_ref(), Replacement::Nothing, None).await?;
                return Ok(is_deleted.then_some(Committed::Done));
            }
            CborChange::Touch if seen.has_value && lifetime.kept.is_some() => (None, true, Committed::Done),
            CborChange::Keep | CborChange::Delete | CborChange::Touch => return Ok(Some(Committed::Done)),
            CborChange::Set(value) => (Some(value), expire.is_some(), Committed::Done),
            CborChange::Increment(by) => {
                let sum = seen.count.and_then(|count| count.checked_add(by));
                let sum = sum.ok_or_else(|| Invalid::NotANumber { key: key.clone() })?;
                (Some(counter::write(sum, cache.inner.pipeline.serializer.is_none())), false, Committed::Sum(sum))
            }
        };
        // Nobody can compute a changed value again, so it loses the default expiry of computed values.
        let has_default_expiry = !has_stale_period && self.header().is_some_and(|header| header.took == DEFAULT_EXPIRY);
        let lifetime = (restarts || has_default_expiry || !seen.has_value).then_some(lifetime);
        let Some(NextEntry { bytes, tags_kept }) = self.next_entry(value, lifetime, tags).await.map_err(Error::not_written)?
        else {
            return Ok(None);
        };
        let new = match lifetime {
            Some(EntryLifetime { due, kept, .. }) => Replacement::NewExpiry { bytes: &bytes, due, kept },
            None => Replacement::SameExpiry(&bytes),
        };
        let prepaid = self.is_prepaid.then(|| cache.inner.store.prepaid());
        if !cache.swap(prepaid.as_ref().unwrap_or(&cache.inner.store), key, seen.stored.as_ref(), new, hold).await? {
            return Ok(None);
        }
        // The update has happened, so this is not its error.
        if let Some(kept) = tags_kept
            && let Err(error) = Box::pin(self.prolong_new_tags(tags, kept)).await
        {
            tracing::debug!(key, %error, "the new tags of an entry could not be checked: a touched entry may end early");
        }
        Ok(Some(done))
    }

    /// Without a `value` or a `lifetime`, those of the entry stay. `None` if the entry has ended since the read.
    async fn next_entry(
        &self,
        value: Option<Bytes>,
        lifetime: Option<EntryLifetime>,
        names: &[String],
    ) -> Result<Option<NextEntry>, Error> {
        let (pipeline, stored) = (&self.cache.inner.pipeline, self.seen.stored.as_deref().unwrap_or_default());
        let value = match value {
            Some(value) if pipeline.value_format() == ValueFormat::BareJson => {
                let encoded = pipeline.encode(value.clone()).await?;
                if let Some(stored) = &self.seen.stored {
                    Box::pin(pipeline.check_integers_stay(stored, value)).await?;
                }
                Some(encoded)
            }
            Some(value) => Some(pipeline.encode(value).await?),
            None => None,
        };
        let known = if self.seen.has_value && self.cache.has_envelope() { tags(stored) } else { Vec::new() };
        let has_same_tags = keeps_tags(names, &known);
        // The generations that were read stay, so that an invalidation since then also ends the new value.
        let (tags, tags_kept) = if has_same_tags && (known.is_empty() || lifetime.is_none()) {
            (known, None)
        } else {
            let kept = match lifetime {
                Some(lifetime) => lifetime.kept,
                None => match self.cache.inner.store.ttl_and_tags(&self.key).await?.0 {
                    Ttl::Absent => return Ok(None),
                    Ttl::Persistent => None,
                    // A touch can save an entry that is about to expire, so its tags have to outlast the swap.
                    Ttl::Remaining(left) => Some(Millis::new("expire", left.clamp(TAG_LEASE.duration(), MAX_TIME))?),
                },
            };
            let Some(tags) = Box::pin(self.lasting_tags(names, known, kept)).await? else { return Ok(None) };
            (tags.to_vec(), kept.filter(|_| lifetime.is_none()))
        };
        let mut timestamps = timestamps(stored, lifetime, self.cache.inner.store.now());
        // The new value was not computed. Only an entry with a stale period stays one that lookups refresh.
        if value.is_some() && timestamps.expires.is_none() {
            timestamps.took = 0;
        } else if timestamps.took == DEFAULT_EXPIRY {
            // A touch has chosen the expiry of a value that is still a computed one.
            timestamps.took = 1;
        }
        let bytes = match value {
            Some(value) => pipeline.wrap(&self.key, value, timestamps, &tags)?,
            None => pipeline.wrap_again(&self.key, self.seen.stored.clone().unwrap_or_default(), timestamps, &tags)?,
        };
        Ok(Some(NextEntry { bytes, tags_kept }))
    }

    /// Has the store keep the tags for this long. `None` if one was invalidated since the read.
    async fn lasting_tags(&self, names: &[String], known: Vec<Tag>, kept: Option<Millis>) -> Result<Option<Arc<[Tag]>>, Error> {
        let names = if names.is_empty() { known.iter().map(|tag| tag.name.clone()).collect() } else { names.to_vec() };
        let preconditions = TagPreconditions { began: Some(self.seen.at), known };
        self.cache.tags_if_unchanged(&names, kept, &preconditions).await
    }

    /// A touch before the swap has prolonged only the former tags. A later one sees the new tags itself. The swap cannot do this,
    /// because tags are in other slots. Like any renewal, it is free of quotas.
    async fn prolong_new_tags(&self, names: &[String], tags_kept: Millis) -> Result<(), Error> {
        let store = &self.cache.inner.store.free;
        let kept = match store.ttl_and_tags(&self.key).await?.0 {
            Ttl::Persistent => None,
            Ttl::Remaining(left) if left > tags_kept.duration() => Some(Millis::new("expire", left.min(MAX_TIME))?),
            Ttl::Remaining(_) | Ttl::Absent => return Ok(()),
        };
        store.tag(&self.cache.tag_requests(names, kept)?).await.map(drop)
    }

    /// Follows a conflict.
    pub(super) async fn read_again(&mut self) -> Result<Option<Bytes>, Error> {
        self.cache.inner.metrics.conflicts.count(1);
        (self.conflicts, self.is_prepaid) = (self.conflicts.saturating_add(1), false);
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(contended(&self.cache, &self.key));
        }
        // The next read may need the memory.
        self.seen.stored = None;
        self.turn.iter().for_each(KeyTurn::count_attempt);
        let (conflicts, took) =
            if self.conflicts <= QUICK_RETRIES { (0, Duration::ZERO) } else { (self.conflicts, self.seen.at.elapsed()) };
        sleep(conflict_pause(conflicts, took, random()).min(left)).await;
        let (value, seen) = Seen::read(&self.cache, &self.key).await.map_err(Error::not_written)?;
        self.seen = seen;
        Ok(value)
    }
}

impl Seen {
    async fn read(cache: &Cache, key: &str) -> Result<(Option<Bytes>, Self), Error> {
        let (at, pipeline) = (Instant::now(), &cache.inner.pipeline);
        let mut reserved = Reservation::of(cache.inner.read_memory.as_ref());
        let stored = cache.fetch_reserved(key, &mut reserved).await?;
        let value = match &stored {
            Some(stored) if cache.has_envelope() && has_no_value(stored) => None,
            Some(stored) if is_tagged(stored) && Box::pin(cache.is_invalidated(stored)).await? => None,
            Some(stored) => Some(pipeline.decode(key, stored.clone()).await?),
            None => None,
        };
        let count = value.as_ref().map_or(Some(0), |value| counter::read(value, pipeline.serializer.is_none()));
        let stored = stored.map(|stored| reserved.keep_stale(stored)).transpose()?;
        let seen = Self { stored, has_value: value.is_some(), count, at };
        Ok((value.map(|value| reserved.attach(value)), seen))
    }
}

impl Cache {
    pub(super) fn update_deadline(&self) -> Instant {
        after(Instant::now(), self.inner.update_timeout)
    }

    /// Replaces an entry if it is still the one in `seen`, and returns whether it did. `key` is the store's.
    pub(in crate::cache) async fn swap(
        &self,
        store: &MeteredStore,
        key: &str,
        seen: Option<&Bytes>,
        new: Replacement<'_>,
        hold: Option<Hold<'_>>,
    ) -> Result<bool, Error> {
        let (request, metrics) =
            (SwapRequest { key, seen, is_exact: !self.has_envelope(), new, if_held: hold }, &self.inner.metrics);
        self.count_bytes(std::iter::once(request.written_bytes()))?;
        let _invalidation = self.invalidate_local(std::slice::from_ref(&key), |key| key);
        let answer_claim = self.claim_answer(key);
        if !store.swap(std::slice::from_ref(&request)).await?.is_empty() {
            return Ok(false);
        }
        answer_claim();
        match new.bytes() {
            Some(bytes) => metrics.written(1, bytes.len()),
            None => metrics.deleted(1),
        }
        Ok(true)
    }
}

async fn check_held(guard: Option<&dyn LockHolder>) -> Result<(), Error> {
    let Some(guard) = guard else { return Ok(()) };
    guard.check_held().await.map_err(Error::not_written)
}

/// Whether a write with these tags leaves an entry the `known` ones.
fn keeps_tags(names: &[String], known: &[Tag]) -> bool {
    names.is_empty() || names.iter().eq(known.iter().map(|tag| &tag.name))
}

/// An envelope with the times of the entry that follows `stored`. Without a `lifetime`, the expiry stays.
fn timestamps(stored: &[u8], lifetime: Option<EntryLifetime>, now: u64) -> Envelope {
    let header = EntryHeader::read(stored);
    let expires = match (lifetime, header) {
        // The store replaces this by a time of its own clock.
        (Some(lifetime), _) => lifetime.due.map(|due| now.saturating_add(due.millis())),
        // The field has the end of the claim's lease. The value was due when it was claimed.
        (None, Some(header)) if header.is_leased() => Some(now),
        (None, header) => header.and_then(|header| header.expires),
    };
    // An entry must never get its former bytes back, or a late swap would succeed.
    let created = EntryOrigin::at(stored).map_or(now, |former| now.max(former.created.saturating_add(1)));
    Envelope { created, expires, took: header.map_or(0, |header| header.took), ..Envelope::default() }
}

pub(super) fn contended(cache: &Cache, key: &str) -> Error {
    let why = UnavailableReason::Contended { key: key.to_owned(), time: cache.inner.update_timeout };
    Unavailable { store: cache.inner.store.free.address().to_owned(), why }.into()
}
