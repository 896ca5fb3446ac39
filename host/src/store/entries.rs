//! The operations of a store on cache entries and their tags, with their requests and answers.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _, join_all};
use tokio::sync::mpsc;

use super::browse::{Browse, ScanCallback, ScannedEntry};
use super::{InvalidationListener, LockKeys, Reply, TakeRequest, Token, Tracking, Watch};
use crate::clock::Millis;
use crate::envelope::{Claim, Envelope, Generation, Tag};
use crate::error::{Error, Invalid};
use crate::glob::Glob;

/// The operations on cache entries and on their tags.
///
/// An entry is computed by one client at a time: the one whose claim the entry has. Until there is a value, a placeholder with the claim
/// stands for it; a failed computation can leave a failure in its place. "One round trip per node" means that nodes are asked in parallel.
pub trait EntryStore: Send + Sync {
    /// The bytes of an entry, of a placeholder or of a failure.
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Bytes>>;

    /// The bytes of several entries, in the order of the keys, in one round trip per node.
    fn get_many<'a>(&'a self, keys: &'a [String]) -> Reply<'a, Vec<Option<Bytes>>>;

    /// [`EntryStore::get_many`] for a caller with little memory: an entry that is larger than its part of `sizes` is not sent, and its size
    /// is returned as the error. An entry without any bytes can be returned as missing.
    ///
    /// The default reads all entries, and then drops those that are too large.
    fn get_within<'a>(&'a self, keys: &'a [String], sizes: &'a [usize]) -> Reply<'a, Vec<Result<Option<Bytes>, usize>>> {
        Box::pin(async move { Ok(self.get_many(keys).await?.into_iter().zip(sizes).map(within).collect()) })
    }

    /// The first `size` bytes of several entries, in one round trip per node. A key that holds no bytes counts as missing.
    ///
    /// The default reads the whole entries.
    fn get_starts<'a>(&'a self, keys: &'a [String], size: usize) -> Reply<'a, Vec<Option<Bytes>>> {
        let start = move |stored: Bytes| stored.slice(..size.min(stored.len()));
        Box::pin(async move { Ok(self.get_many(keys).await?.into_iter().map(|stored| stored.map(start)).collect()) })
    }

    /// Stores the bytes of an entry. Without `expire` it stays until it is deleted. Not repeated on a lost connection.
    fn set<'a>(&'a self, entry: &'a Entry, expire: Option<Millis>) -> Reply<'a, ()>;

    /// Stores several entries in one round trip per node. After an error some may have been stored.
    fn set_many<'a>(&'a self, entries: &'a [Entry], expire: Option<Millis>) -> Reply<'a, ()>;

    /// Finds out whether an entry needs to be computed, and claims it if so and if nobody else computes it. Repeating it has the same
    /// answer. But a request without a reply can arrive after a deletion, and put its claim back. So it is not repeated on a lost
    /// connection: abandon that claim, and ask with a new one.
    fn claim<'a>(&'a self, key: &'a str, request: &'a ClaimRequest) -> Reply<'a, ClaimOutcome>;

    /// [`EntryStore::claim`] for a caller with little memory: if the answer would contain an entry of more than `size` bytes that the caller
    /// does not have, the entry is neither sent nor claimed, and its size is returned as the error.
    ///
    /// The default claims the entry, and drops one that is too large and was not claimed.
    fn claim_within<'a>(
        &'a self,
        key: &'a str,
        request: &'a ClaimRequest,
        size: usize,
    ) -> Reply<'a, Result<ClaimOutcome, usize>> {
        Box::pin(async move {
            Ok(match self.claim(key, request).await? {
                ClaimOutcome::Hit(bytes) if bytes.len() > size && request.seen.as_ref() != Some(&bytes) => Err(bytes.len()),
                outcome => Ok(outcome),
            })
        })
    }

    /// Claims entries that the caller has just found missing, independently of each other. The answers are those of
    /// [`EntryStore::claim`], or with a `size` those of [`EntryStore::claim_within`]. A store can be faster because it expects no
    /// entries: one round trip per node, and another one only for those that exist by now. No key may occur twice.
    ///
    /// The default claims each entry by itself. With a `size` of 0 it reads the entry first, so that it claims none that exists.
    fn claim_missing<'a>(
        &'a self,
        keys: &'a [&'a str],
        request: &'a ClaimRequest,
        size: Option<usize>,
    ) -> BoxFuture<'a, Vec<Result<Result<ClaimOutcome, usize>, Error>>> {
        let claim = move |key: &&'a str| match size {
            Some(0) => {
                let key = *key;
                Box::pin(async move {
                    match self.get(key).await? {
                        Some(stored) => Ok(Err(stored.len())),
                        None => self.claim_within(key, request, 0).await,
                    }
                })
            }
            Some(size) => self.claim_within(key, request, size),
            None => self.claim(key, request).map(|outcome| outcome.map(Ok)).boxed(),
        };
        join_all(keys.iter().map(claim).collect::<Vec<_>>()).boxed()
    }

    /// Stores values, independently of each other, in one round trip per node, and notifies clients that wait for them. False for a value
    /// that may not replace what is stored ([`WriteCondition`]): nothing has changed then. It is repeated on a lost connection
    /// only for [`WriteCondition::Claimed`], which cannot undo a later write.
    fn fill<'a>(&'a self, requests: &'a [FillRequest]) -> BoxFuture<'a, Vec<Result<bool, Error>>>;

    /// Extends a claim. False if the entry no longer has it.
    fn prolong<'a>(&'a self, renewal: ClaimRenewal<'a>) -> Reply<'a, bool>;

    /// Gives up a claim, so that somebody else can compute the entry, and notifies clients that wait for it. An old value stays for as long
    /// as it would have without the claim. False if the entry no longer has the claim.
    fn abandon<'a>(&'a self, release: ClaimRelease<'a>) -> Reply<'a, bool>;

    /// Subscribes to an entry that is being computed. Every notification means that its claim was filled, given up or deleted, or that such an
    /// event may have been missed. On return the subscription is active. All watches of one entry in a process share one subscription.
    fn watch_entry<'a>(&'a self, key: &'a str) -> Reply<'a, Watch>;

    /// Tells the watches of an entry that a computation was in vain, and returns about how many there are in all processes.
    /// The processes then take turns on its claim. Repeating it is harmless.
    ///
    /// The default is 0, with which the fastest process gets each claim.
    fn announce_step_back<'a>(&'a self, key: &'a str) -> Reply<'a, usize> {
        let _ = key;
        Box::pin(async { Ok(0) })
    }

    /// The remaining time to live of an entry, and the tags on which it depends. [`Ttl::Absent`] for a placeholder or failure.
    fn left<'a>(&'a self, key: &'a str) -> Reply<'a, (Ttl, Vec<Tag>)>;

    /// The remaining time to live of an entry, even if its tags have been invalidated.
    fn ttl<'a>(&'a self, key: &'a str) -> Reply<'a, Ttl> {
        Box::pin(async move { Ok(self.left(key).await?.0) })
    }

    /// Whether the entry exists, even if its tags have been invalidated.
    fn exists<'a>(&'a self, key: &'a str) -> Reply<'a, bool> {
        Box::pin(async move { Ok(self.ttl(key).await? != Ttl::Absent) })
    }

    /// Deletes an entry if it is still the one in `seen`, whatever claim it has by now, and notifies clients that wait for it. Does nothing for
    /// an entry of envelope version 1, which cannot be claimed. Repeating it is harmless. `seen` can end after its header.
    fn discard<'a>(&'a self, key: &'a str, seen: &'a Bytes) -> Reply<'a, ()>;

    /// The version of each tag, in one round trip per node. A tag without a generation gets a new one. Not repeated on a lost
    /// connection. The stored value of a tag's key, a [`TagState`](crate::envelope::TagState), is read by [`EntryStore::get_many`].
    fn tag<'a>(&'a self, tags: &'a [TagRequest]) -> Reply<'a, Vec<TagVersion>>;

    /// Ends the current generation of a tag, in one round trip, and remembers the time for [`INVALIDATION_RETENTION`]. False if it had no
    /// generation. `tag` is its key. Not repeated on a lost connection.
    fn invalidate<'a>(&'a self, tag: &'a str) -> Reply<'a, bool>;

    /// Adds to an entry that is a decimal number, and returns the sum. An entry that does not exist counts as 0, and only then gets the time to
    /// live. [`Invalid::NotANumber`] if the entry or the sum is not a number of 64 bits. Not repeated on a lost connection.
    ///
    /// The default is an error.
    fn increment<'a>(&'a self, key: &'a str, by: i64, expire: Option<Millis>) -> Reply<'a, i64> {
        let _ = (key, by, expire);
        Box::pin(async { Err(without_support("an atomic increment on a store without `EntryStore::increment`")) })
    }

    /// Stores the bytes of an entry if those in the store are still the ones in `seen`; `None`: if there is no entry. Returns whether it did.
    /// Not repeated on a lost connection.
    ///
    /// The default is an error.
    fn replace<'a>(&'a self, entry: &'a Entry, seen: Option<&'a Bytes>, expire: Option<Millis>) -> Reply<'a, bool> {
        let _ = (entry, seen, expire);
        Box::pin(async { Err(without_support("an atomic replacement on a store without `EntryStore::replace`")) })
    }

    /// Replaces or deletes an entry if it is still the one that was read, and returns whether it did. Not repeated on a lost connection.
    ///
    /// The default calls [`EntryStore::replace`], and is an error for what that cannot do.
    fn swap<'a>(&'a self, request: SwapRequest<'a>) -> Reply<'a, bool> {
        Box::pin(async move {
            let SwapRequest { key, seen, is_exact: true, new: Replacement::NewExpiry { bytes, due: None, kept } } = request
            else {
                return Err(without_support("an update on a store without `EntryStore::swap`"));
            };
            self.replace(&Entry { key: key.to_owned(), bytes: bytes.clone() }, seen, kept).await
        })
    }

    /// Whether one operation can use any two keys at the moment. Only then are [`EntryStore::swap_if_held`] and
    /// [`EntryStore::discard_if_invalidated`] called. The default is false.
    fn has_all_keys(&self) -> bool {
        false
    }

    /// [`EntryStore::swap`], if this token is the only holder of a lock in the same store. False does not prove that the lock is lost.
    fn swap_if_held<'a>(&'a self, request: SwapRequest<'a>, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, bool> {
        let _ = (request, lock, token);
        Box::pin(async { Ok(false) })
    }

    /// [`EntryStore::discard`], unless the tag with the key `tag` has this generation.
    fn discard_if_invalidated<'a>(
        &'a self,
        key: &'a str,
        seen: &'a Bytes,
        tag: &'a str,
        generation: Generation,
    ) -> Reply<'a, ()> {
        let _ = (key, seen, tag, generation);
        Box::pin(async { Ok(()) })
    }

    /// [`EntryStore::swap`] for several entries, independently of each other. After an error some may have been replaced.
    ///
    /// The default swaps each entry by itself.
    fn swap_many<'a>(&'a self, requests: &'a [SwapRequest<'a>]) -> Reply<'a, Vec<bool>> {
        let swaps: Vec<_> = requests.iter().map(|request| self.swap(*request)).collect();
        Box::pin(async move { join_all(swaps).await.into_iter().collect() })
    }

    /// Adds to a counter in an envelope of version 1, in one round trip, and returns the sum. `None` leaves the increment to
    /// [`EntryStore::swap`], and nothing has changed. Not repeated on a lost connection.
    ///
    /// The default is `None`.
    fn add_to_counter<'a>(&'a self, key: &'a str, request: &'a AddRequest) -> Reply<'a, Option<i64>> {
        let _ = (key, request);
        Box::pin(async { Ok(None) })
    }

    /// [`EntryStore::add_to_counter`] for a counter in an envelope of version 2 or 3 that has exactly these tags and generations. It
    /// keeps its expiry, and a claim is voided as by [`Replacement::SameExpiry`]. A missing counter is left to [`EntryStore::swap`].
    ///
    /// The default is `None`, so a store that wraps another one should pass this on.
    fn add_to_claimable_counter<'a>(&'a self, key: &'a str, request: &'a AddRequest, tags: &'a [Tag]) -> Reply<'a, Option<i64>> {
        let _ = (key, request, tags);
        Box::pin(async { Ok(None) })
    }

    /// Restarts the expiry of an entry, in one round trip and without its value. A running refresh can still store its result. Not
    /// repeated on a lost connection.
    ///
    /// The default is [`TouchOutcome::Declined`].
    fn touch_entry<'a>(&'a self, key: &'a str, request: &'a TouchRequest) -> Reply<'a, TouchOutcome> {
        let _ = (key, request);
        Box::pin(async { Ok(TouchOutcome::Declined) })
    }

    /// Adds a cost to the backlog of a rate limiter's key, unless the backlog is above the tolerance. Returns the backlog from before, in
    /// ticks, which is at most the tolerance plus the cost. The key expires with its backlog, or after
    /// [`TakeRequest::max_kept`]. Not repeated on a lost connection.
    ///
    /// The default is an error.
    fn take<'a>(&'a self, key: &'a str, request: &'a TakeRequest) -> Reply<'a, u128> {
        let _ = (key, request);
        Box::pin(async { Err(without_support("a rate limiter on a store without `EntryStore::take`")) })
    }

    /// Deletes entries in one round trip per node, and returns how many existed. Placeholders and failures are deleted too but not counted;
    /// clients that wait for them are notified. Not repeated on a lost connection.
    fn delete<'a>(&'a self, keys: &'a [String]) -> Reply<'a, u64>;

    /// Deletes the entries whose key begins with `prefix` (literally) and for which `chosen` returns true, given the rest of the key: on every
    /// node, in bounded batches. After an error some may have been deleted. An entry that exists during the whole scan is deleted, also if a
    /// node fails over or keys move to another node. After a failover the returned number can be wrong: by the entries that were being
    /// deleted at that moment, and by those that the new primary had not received.
    ///
    /// Tags can be among the keys (they have `{}tag:` after the prefix). They are invalidated instead, since a value that is being computed may get one
    /// of them, and are not counted. `hint` is a pattern that every chosen rest matches; it only saves work.
    fn delete_matching<'a>(
        &'a self,
        prefix: &'a str,
        hint: &'a Glob,
        chosen: &'a (dyn Fn(&str) -> bool + Send + Sync),
    ) -> Reply<'a, u64>;

    /// Scans entries on every node, in bounded batches and in no particular order, and reports each batch. An entry that exists during the whole
    /// scan is reported, also if a node fails over or keys move to another node. In these cases, and while other entries come and go, some
    /// are reported more than once. Foreign data under such a key is left out where details are read. Placeholders and failures are
    /// reported like values.
    fn browse<'a>(&'a self, which: Browse<'a>, report: ScanCallback<'a>) -> Reply<'a, ()>;

    /// Sends the keys that [`EntryStore::browse`] finds, and waits while the channel is full. It ends early if the channel is closed.
    ///
    /// The default collects all keys first.
    fn scan_keys<'a>(&'a self, prefix: &'a str, hint: &'a Glob, pages: mpsc::Sender<Vec<String>>) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut found = Vec::new();
            let mut collect = |batch: Vec<ScannedEntry>| {
                found.push(batch.into_iter().map(|entry| entry.key).collect());
                ControlFlow::Continue(())
            };
            self.browse(Browse { prefix, hint, chosen: &|_| true, closely: 0 }, &mut collect).await?;
            for page in found {
                _ = pages.send(page).await;
            }
            Ok(())
        })
    }

    /// Notifies a listener of changes to the entries whose keys begin with `prefix`, by any client, until the returned value is dropped: soon
    /// after each change, and with [`InvalidationListener::doubt`] whenever some may have been missed. Has to be called inside a tokio
    /// runtime. `None` for a store from which copies would save nothing.
    fn track(&self, prefix: &str, listener: Arc<dyn InvalidationListener>) -> Option<Tracking> {
        let _ = (prefix, listener);
        None
    }
}

fn without_support(what: &'static str) -> Error {
    Invalid::NotYet { what, instead: "implement that method; a store that wraps another one has to pass it on" }.into()
}

/// An entry as [`EntryStore::get_within`] returns it.
pub(super) fn within((stored, size): (Option<Bytes>, &usize)) -> Result<Option<Bytes>, usize> {
    match stored {
        Some(bytes) if bytes.len() > *size => Err(bytes.len()),
        stored => Ok(stored),
    }
}

/// An entry's key in the store and its bytes.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The whole key, including the prefix and the cache's name.
    pub key: String,
    /// Envelope and payload.
    pub bytes: Bytes,
}

/// The remaining time to live of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ttl {
    /// There is no such entry.
    Absent,
    /// It stays until it is deleted.
    Persistent,
    /// It lives for this much longer.
    Remaining(Duration),
}

/// A request to compute the value of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimRequest {
    /// The claim that marks the entry while its value is computed.
    pub claim: Claim,
    /// How long the claim lasts without a renewal.
    pub lease: Millis,
    /// Whether to claim the entry even if it does not exist. A placeholder then stands for it for as long as the claim lasts. An old value, if
    /// there is one, stays for at least that long.
    pub cold: bool,
    /// How many milliseconds before its expiry the entry is due, if nobody computes it yet.
    pub early: u64,
    /// The bytes of the entry as the client knows them. The store need not send them again if they are unchanged.
    pub seen: Option<Bytes>,
}

/// The answer to a [`ClaimRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The entry does not exist, and the request did not ask to claim it in that case.
    Absent,
    /// The entry has a value, which is either not due or being refreshed by somebody else.
    Hit(Bytes),
    /// The entry is claimed.
    Yours {
        /// The old value, if there is one.
        stale: Option<StaleValue>,
    },
    /// Somebody else computes the entry, and there is no old value.
    Busy {
        /// How long that claim lasts without a renewal.
        lease_left: Duration,
    },
}

/// A value that is due to be refreshed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaleValue {
    /// Envelope and payload.
    pub bytes: Bytes,
    /// For how much longer readers may get it; `None`: until it is deleted.
    pub kept: Option<Duration>,
}

/// A request to store a value.
#[derive(Debug, Clone)]
pub struct FillRequest {
    /// The key, the envelope and the payload.
    pub entry: Entry,
    /// What the value may replace.
    pub replaces: WriteCondition,
    /// When the value is due to be refreshed, from now and by the store's clock. It replaces the expiry in the envelope, which has to have one.
    /// `None`: as the envelope says.
    pub due: Option<Millis>,
    /// How long the entry stays; `None`: until it is deleted.
    pub kept: Option<Millis>,
}

/// What a value may replace. If anything else is stored, the value is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteCondition {
    /// Anything, including nothing.
    Anything,
    /// An entry that still has this claim, under which the value was computed.
    Claimed(Claim),
    /// The same, or nothing at all. A placeholder, failure or value of somebody else is not replaced. For a computation that took so long that
    /// the entry may have expired completely.
    ClaimedOrNothing(Claim),
}

impl WriteCondition {
    /// The claim under which the value was computed, if there was one.
    #[must_use]
    pub fn claim(self) -> Option<Claim> {
        match self {
            Self::Anything => None,
            Self::Claimed(claim) | Self::ClaimedOrNothing(claim) => Some(claim),
        }
    }
}

/// A request to replace an entry that has not changed.
#[derive(Debug, Clone, Copy)]
pub struct SwapRequest<'a> {
    /// The key of the entry.
    pub key: &'a str,
    /// The bytes that were read; `None`: there was no entry.
    pub seen: Option<&'a Bytes>,
    /// Whether all bytes are compared. Otherwise the expiry and the claim in an envelope can differ, and clients that wait for that
    /// claim are notified.
    pub is_exact: bool,
    /// What takes its place.
    pub new: Replacement<'a>,
}

/// What takes the place of an entry.
#[derive(Debug, Clone, Copy)]
pub enum Replacement<'a> {
    /// The entry is deleted.
    Nothing,
    /// These bytes, which stay for as long as the entry would have. Unless the request is exact, the expiry in the envelope stays too.
    /// So does a claim, which can then be renewed and abandoned, but no longer filled.
    SameExpiry(&'a Bytes),
    /// Bytes with times of their own.
    NewExpiry {
        /// Envelope and payload.
        bytes: &'a Bytes,
        /// As [`FillRequest::due`].
        due: Option<Millis>,
        /// As [`FillRequest::kept`].
        kept: Option<Millis>,
    },
}

impl<'a> SwapRequest<'a> {
    /// The request that [`EntryStore::replace`] stands for.
    pub(super) fn exact(entry: &'a Entry, seen: Option<&'a Bytes>, kept: Option<Millis>) -> Self {
        Self { key: &entry.key, seen, is_exact: true, new: Replacement::NewExpiry { bytes: &entry.bytes, due: None, kept } }
    }

    /// What it counts for in quotas.
    pub(crate) fn written_bytes(&self) -> usize {
        self.new.bytes().map_or(0, |bytes| self.key.len() + bytes.len())
    }
}

impl<'a> Replacement<'a> {
    pub(crate) fn bytes(self) -> Option<&'a Bytes> {
        match self {
            Self::Nothing => None,
            Self::SameExpiry(bytes) | Self::NewExpiry { bytes, .. } => Some(bytes),
        }
    }
}

/// A request to add to a counter.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct AddRequest {
    /// What is added.
    pub by: i64,
    /// The envelope to write. An entry that exists has the same one, except for `created`, which has to rise.
    pub envelope: Envelope,
    /// Whether the number is in ASCII, and not in CBOR.
    pub is_text: bool,
    /// How long a new entry stays; `None`: until it is deleted.
    pub kept: Option<Millis>,
}

/// A request to restart the expiry of an entry.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TouchRequest {
    /// When the value is due to be refreshed, from now; `None`: never.
    pub due: Option<Millis>,
    /// As [`FillRequest::kept`].
    pub kept: Option<Millis>,
    /// If the entry has tags, they have to be these. `None` for an entry without an envelope.
    pub tags: Option<Vec<Tag>>,
}

/// The answer to a [`TouchRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TouchOutcome {
    /// The expiry has restarted. With every other answer, nothing has changed.
    Done,
    /// There is no value.
    Absent,
    /// The entry has these tags, and not those of the request.
    Tagged(Vec<Tag>),
    /// The entry has to be written again, by [`EntryStore::swap`].
    Declined,
}

/// A request to extend a claim.
#[derive(Debug, Clone, Copy)]
pub struct ClaimRenewal<'a> {
    /// The key of the entry.
    pub key: &'a str,
    /// The claim.
    pub claim: Claim,
    /// How long the claim lasts from now on.
    pub lease: Millis,
    /// Whether readers may still get the old value. Otherwise a placeholder replaces it.
    pub serves: bool,
}

/// A request to give up a claim.
#[derive(Debug, Clone, Copy)]
pub struct ClaimRelease<'a> {
    /// The key of the entry.
    pub key: &'a str,
    /// The claim.
    pub claim: Claim,
    /// For how much longer readers get the old value, if there is one, before somebody else computes a new one.
    pub rest: Option<Millis>,
    /// The remaining lifetime of the old value from before the claim ([`StaleValue::kept`]). If the claim has extended it, the extension is
    /// undone. `None` for a claim that extended nothing, and for a value without an end.
    pub left: Option<Duration>,
}

impl<'a> ClaimRelease<'a> {
    /// Gives up a claim, so that somebody else can compute the entry at once.
    #[must_use]
    pub const fn of(key: &'a str, claim: Claim) -> Self {
        Self { key, claim, rest: None, left: None }
    }
}

/// A tag for an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagRequest {
    /// The tag's key.
    pub key: String,
    /// A new generation, which begins if the tag has none.
    pub fresh: Generation,
    /// How long the entry is kept; `None`: until it is deleted. The generation is remembered for at least as long.
    pub kept: Option<Millis>,
}

/// The version of a tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TagVersion {
    /// The current generation.
    pub generation: Generation,
    /// How long ago the tag was last invalidated, by the clock of the server that has it. `None`: never, or longer ago than
    /// [`INVALIDATION_RETENTION`].
    pub invalidated: Option<Duration>,
}

/// How long the time of a tag's last invalidation is remembered.
pub const INVALIDATION_RETENTION: Duration = Duration::from_hours(1);
