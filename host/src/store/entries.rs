//! The operations of a store on cache entries and their tags, with their requests and answers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::browse::{Browse, ScanCallback};
use super::{InvalidationListener, LockKeys, Reply, TakeRequest, Token, Tracking, Watch};
use crate::clock::Millis;
use crate::envelope::{Claim, Envelope, Generation, Tag};
use crate::error::Error;
use crate::glob::Glob;

/// The operations on cache entries and on their tags.
///
/// An entry is computed by one client at a time: the one whose claim the entry has. Until there is a value, a placeholder with the claim
/// stands for it; a failed computation can leave a failure in its place. "One round trip per node" means that nodes are asked in parallel.
pub trait EntryStore: Send + Sync {
    /// The bytes of an entry, of a placeholder or of a failure. This is the most frequent request, so it builds no lists.
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Bytes>>;

    /// Reads several entries, in the order of the keys, in one round trip per node.
    fn get_many<'a>(&'a self, keys: &'a [String], limit: ReadLimit<'a>) -> Reply<'a, Vec<ReadOutcome>>;

    /// Stores entries in one round trip per node. Without `expire` they stay until they are deleted. After an error some may have been
    /// stored. Not repeated on a lost connection.
    fn set<'a>(&'a self, entries: &'a [Entry], expire: Option<Millis>) -> Reply<'a, ()>;

    /// Finds out whether entries need to be computed, and claims those that nobody else computes: independently of each other, in one
    /// round trip per node. No key may occur twice.
    ///
    /// Repeating it has the same answer. But a request without a reply can arrive after a deletion, and put its claim back. So it is not
    /// repeated on a lost connection: release that claim, and ask with a new one.
    fn claim<'a>(&'a self, keys: &'a [&'a str], request: &'a ClaimRequest) -> BoxFuture<'a, Vec<Result<ClaimOutcome, Error>>>;

    /// Stores values, independently of each other, in one round trip per node, and notifies clients that wait for them. False for a value
    /// that may not replace what is stored ([`WriteCondition`]): nothing has changed then. It is repeated on a lost connection
    /// only for [`WriteCondition::Claimed`], which cannot undo a later write.
    fn fill<'a>(&'a self, requests: &'a [FillRequest]) -> BoxFuture<'a, Vec<Result<bool, Error>>>;

    /// Extends a claim. False if the entry no longer has it.
    fn renew_claim<'a>(&'a self, renewal: ClaimRenewal<'a>) -> Reply<'a, bool>;

    /// Gives up a claim, so that somebody else can compute the entry, and notifies clients that wait for it. An old value stays for as long
    /// as it would have without the claim. False if the entry no longer has the claim.
    fn release_claim<'a>(&'a self, release: ClaimRelease<'a>) -> Reply<'a, bool>;

    /// Subscribes to an entry that is being computed. Every notification means that its claim was filled, given up or deleted, or that such an
    /// event may have been missed. On return the subscription is active. All watches of one entry in a process share one subscription.
    fn watch_entry<'a>(&'a self, key: &'a str) -> Reply<'a, Watch>;

    /// Tells the watches of an entry that a computation was in vain, and returns about how many there are in all processes.
    /// The processes then take turns on its claim. Repeating it is harmless.
    fn announce_step_back<'a>(&'a self, key: &'a str) -> Reply<'a, usize>;

    /// The remaining time to live of an entry, and the tags on which it depends, even if they have been invalidated.
    /// [`Ttl::Absent`] for a placeholder or failure.
    fn ttl_and_tags<'a>(&'a self, key: &'a str) -> Reply<'a, (Ttl, Vec<Tag>)>;

    /// Deletes an entry if it is still the one that was read, whatever claim it has by now, and notifies clients that wait for it. Does
    /// nothing for an entry of envelope version 1, which cannot be claimed. Repeating it is harmless.
    fn discard<'a>(&'a self, request: DiscardRequest<'a>) -> Reply<'a, ()>;

    /// The version of each tag, in one round trip per node. A tag without a generation gets a new one. Not repeated on a lost
    /// connection. The stored value of a tag's key, a [`TagState`](crate::envelope::TagState), is read by [`EntryStore::get_many`].
    fn tag<'a>(&'a self, tags: &'a [TagRequest]) -> Reply<'a, Vec<TagVersion>>;

    /// Ends the current generation of a tag, in one round trip, and remembers the time for [`INVALIDATION_RETENTION`]. False if it had no
    /// generation. `tag` is its key. Not repeated on a lost connection.
    fn invalidate<'a>(&'a self, tag: &'a str) -> Reply<'a, bool>;

    /// Adds to a counter in one round trip, and returns the sum. `None` if the entry is no such counter, or if the sum does not fit:
    /// nothing has changed then. Not repeated on a lost connection.
    fn increment<'a>(&'a self, request: &'a IncrementRequest<'a>) -> Reply<'a, Option<i64>>;

    /// Replaces or deletes the entries that are still those that were read, independently of each other, in one round trip per node.
    /// Returns the positions of the conflicts: the requests that have changed nothing. After an error some entries may have been
    /// replaced. Not repeated on a lost connection.
    fn swap<'a>(&'a self, requests: &'a [SwapRequest<'a>]) -> Reply<'a, Vec<usize>>;

    /// Restarts the expiry of an entry, in one round trip and without its value. A running refresh can still store its result. Not
    /// repeated on a lost connection.
    fn touch<'a>(&'a self, key: &'a str, request: &'a TouchRequest) -> Reply<'a, TouchOutcome>;

    /// Adds a cost to the backlog of a rate limiter's key, unless the backlog is above the tolerance. Returns the backlog from before, in
    /// ticks, which is at most the tolerance plus the cost. The key expires with its backlog. Not repeated on a lost connection.
    fn take<'a>(&'a self, key: &'a str, request: &'a TakeRequest) -> Reply<'a, u128>;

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
    fn scan<'a>(&'a self, which: Browse<'a>, report: ScanCallback<'a>) -> Reply<'a, ()>;

    /// Notifies a listener of changes to the entries whose keys begin with `prefix`, by any client, until the returned value is dropped: soon
    /// after each change, and with [`InvalidationListener::doubt`] whenever some may have been missed. Has to be called inside a tokio
    /// runtime. `None` for a store from which copies would save nothing.
    fn track(&self, prefix: &str, listener: Arc<dyn InvalidationListener>) -> Option<Tracking>;
}

/// How much of each entry is read.
#[derive(Debug, Clone, Copy)]
pub enum ReadLimit<'a> {
    /// All of it.
    Whole,
    /// For a caller with little memory: an entry that is larger than the size at its position is not sent. An entry without any bytes
    /// can be reported as absent.
    Within(&'a [usize]),
    /// This many of its first bytes. A key that holds no bytes can be reported as absent, and is no error.
    Start(usize),
}

/// What a read has found under one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadOutcome {
    /// Nothing.
    Absent,
    /// The bytes of an entry, of a placeholder or of a failure.
    Found(Bytes),
    /// An entry of this size, which is beyond [`ReadLimit::Within`].
    TooLarge(usize),
}

impl ReadLimit<'_> {
    /// What a read gives for the key at this position, if these bytes are stored there.
    #[must_use]
    pub fn apply(self, position: usize, stored: Option<Bytes>) -> ReadOutcome {
        let Some(bytes) = stored else { return ReadOutcome::Absent };
        match self {
            Self::Within(sizes) if sizes.get(position).is_some_and(|size| bytes.len() > *size) => {
                ReadOutcome::TooLarge(bytes.len())
            }
            Self::Start(size) if bytes.len() > size => ReadOutcome::Found(bytes.slice(..size)),
            _ => ReadOutcome::Found(bytes),
        }
    }
}

impl ReadOutcome {
    /// The bytes, if they were sent.
    #[must_use]
    pub fn into_bytes(self) -> Option<Bytes> {
        if let Self::Found(bytes) = self { Some(bytes) } else { None }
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
    /// For a caller with little memory: an entry of more bytes that the caller does not have is neither sent nor claimed.
    pub largest: Option<usize>,
    /// Whether the entries exist, as far as the caller knows or cares.
    pub presence: Presence,
}

/// Which entries a [`ClaimRequest`] is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// They can exist or not.
    Any,
    /// The caller has just found them missing. A store can be faster then, and take another round trip for those that exist by now.
    ProbablyMissing,
    /// Only a key that does not exist is claimed. Any other is [`ClaimOutcome::Exists`], also for a repeated request.
    OnlyMissing,
}

/// The answer to a [`ClaimRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The entry does not exist, and the request did not ask to claim it in that case.
    Absent,
    /// The key exists, and the request was for [`Presence::OnlyMissing`].
    Exists,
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
    /// The entry has this size, which is beyond [`ClaimRequest::largest`].
    TooLarge(usize),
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
    /// The keys of tags. The value is dropped unless each has this generation, which then lasts at least as long as the entry. It is
    /// also dropped if the store cannot use all these keys at once, which [`KeyLocation`](super::KeyLocation) then says.
    pub if_current: Vec<(String, Generation)>,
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
    /// A lock in the same store, of which this token has to be the only holder. A conflict does not prove that the lock is lost: a store
    /// that cannot use both keys at once reports one too.
    pub if_held: Option<(&'a LockKeys, &'a Token)>,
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

impl SwapRequest<'_> {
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

/// A request to delete an entry that has not changed.
#[derive(Debug, Clone, Copy)]
pub struct DiscardRequest<'a> {
    /// The key of the entry.
    pub key: &'a str,
    /// The bytes that were read. They can end after the header.
    pub seen: &'a Bytes,
    /// The key of a tag: the entry stays if that tag has this generation. It also stays if the store cannot use both keys at once.
    pub unless_current: Option<(&'a str, Generation)>,
}

impl<'a> DiscardRequest<'a> {
    /// Deletes the entry whatever its tags say.
    #[must_use]
    pub const fn of(key: &'a str, seen: &'a Bytes) -> Self {
        Self { key, seen, unless_current: None }
    }
}

/// A request to add to a counter.
#[derive(Debug, Clone, Copy)]
pub struct IncrementRequest<'a> {
    /// The key of the entry.
    pub key: &'a str,
    /// What is added.
    pub by: i64,
    /// How the number is stored.
    pub counter: Counter<'a>,
    /// How long a new entry stays; `None`: until it is deleted. One that exists keeps its expiry.
    pub kept: Option<Millis>,
}

/// How a counter is stored.
///
/// An envelope is the one to write. An entry that exists has the same one, except for `created`, which has to rise. The number in it is
/// CBOR if that is its serializer, and otherwise ASCII. A store may refuse any counter in an envelope: [`EntryStore::swap`] changes it then.
#[derive(Debug, Clone, Copy)]
pub enum Counter<'a> {
    /// As a decimal number of 64 bits, without an envelope. A missing entry counts as 0.
    Bare,
    /// In an envelope of version 1. A missing entry counts as 0.
    Plain(Envelope),
    /// In an envelope of version 2 or 3 that has exactly these tags and generations. A claim is voided as by
    /// [`Replacement::SameExpiry`]. A missing entry is refused.
    Claimable(Envelope, &'a [Tag]),
}

/// A request to restart the expiry of an entry.
#[derive(Debug, Clone)]
pub struct TouchRequest {
    /// When the value is due to be refreshed, from now; `None`: never. An entry that has no such time in its envelope gets none, and
    /// expires then instead.
    pub due: Option<Millis>,
    /// How long the store keeps any other entry.
    pub kept: Millis,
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
    /// The entry has to be written again, by [`EntryStore::swap`]. So has one whose envelope says that it has the default expiry.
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
