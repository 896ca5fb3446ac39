//! Wrong calls.

use std::time::Duration;

use thiserror::Error as ThisError;

use super::StageKind;

/// A wrong call: it fails each time it is made.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum Invalid {
    /// A call outside a tokio runtime. One is needed to release locks and claims in the background.
    #[error("this call needs a tokio runtime: make it inside one")]
    NoRuntime,
    /// A name, key or prefix with no bytes.
    #[error("the {what} is empty: give it at least one character")]
    Empty {
        /// What is empty: `lock name`, `cache name`, `key` …
        what: &'static str,
    },
    /// A name with a control character (NUL and newline among them).
    #[error("the {what} {name:?} has a control character at byte {at}: use printable characters")]
    ControlCharacter {
        /// What the name names.
        what: &'static str,
        /// The name.
        name: String,
        /// Where the character is.
        at: usize,
    },
    /// A lock name whose fence and channel cannot be put in the same Redis Cluster slot.
    #[error(
        "the lock name {name:?} has a `}}` outside a hash tag, so its fence cannot be kept in the same cluster slot: remove the `}}`"
    )]
    Slot {
        /// The name.
        name: String,
    },
    /// A name that is reserved for bellwether's own keys.
    #[error("the {what} {name:?} contains {reserved:?}, which is reserved for bellwether's own keys: choose another")]
    Reserved {
        /// What the name names.
        what: &'static str,
        /// The name.
        name: String,
        /// The reserved part.
        reserved: &'static str,
    },
    /// An entry whose key is not among those that its cache shares with another program.
    #[error(
        "the key {key:?} is not one of the cache {cache:?}: begin it with one of its `key_prefixes`, {prefixes}, and leave out `:bellwether:`"
    )]
    OutsideKeyPrefixes {
        /// The cache's name.
        cache: String,
        /// The text that the identity returned.
        key: String,
        /// The prefixes of the cache, as a list.
        prefixes: String,
    },
    /// A lock whose key can be that of an entry.
    #[error("the lock name {name:?} begins with {prefix:?}, which is one of the `key_prefixes` of a cache: choose another")]
    WithinKeyPrefixes {
        /// The lock's name.
        name: String,
        /// The prefix.
        prefix: String,
    },
    /// A holder's label that is not one printable word.
    #[error("the holder label {label:?} contains {character:?}: use printable ASCII without spaces and `@`")]
    Holder {
        /// The label.
        label: String,
        /// The first character that is not allowed.
        character: char,
    },
    /// A time of zero, or under a millisecond, where one is needed.
    #[error("the {what} is under 1 ms: give at least 1 ms")]
    TooShort {
        /// Which time: `lease`, `retry`, `expire` …
        what: &'static str,
    },
    /// A time that is longer than 100 years.
    #[error("the {what} of {given:?} is over 100 years: choose a shorter one, or leave it out")]
    TooLong {
        /// Which time.
        what: &'static str,
        /// What was given.
        given: Duration,
    },
    /// A pause between attempts that is not shorter than the lease.
    #[error("the retry of {retry:?} is not shorter than the lease of {lease:?}: shorten the retry or lengthen the lease")]
    Retry {
        /// The longest pause between attempts.
        retry: Duration,
        /// The lease.
        lease: Duration,
    },
    /// `renew` without a lease: there is nothing to renew.
    #[error("renew needs a lease: give one, or leave renew out for a lock that lasts until it is released")]
    RenewWithoutLease,
    /// A lock of kind quorum without a lease. If its release never reached the replicas, it would stay there for ever.
    #[error("a lock of kind quorum needs a lease: give one, or use kind simple")]
    QuorumWithoutLease,
    /// A lock of kind quorum on a store without replicas.
    #[error("a lock of kind quorum needs replicas, and the store {store} has none for it: add replicas, or use kind simple")]
    NoReplicas {
        /// The store, without its password.
        store: String,
    },
    /// A quorum larger than the number of replicas.
    #[error(
        "the quorum needs {wanted} replicas, and the store {store} has {replicas} for this lock: add replicas, or lower the quorum"
    )]
    TooFewReplicas {
        /// The store, without its password.
        store: String,
        /// How many replicas the quorum needs.
        wanted: u32,
        /// The largest number of replicas that was ever in service.
        replicas: usize,
    },
    /// A guest that can do nothing else meanwhile waits for a lock that it holds.
    #[error("the guest holds the lock {name:?} already, and would wait for itself: release the guard first, or pass it on")]
    OwnLock {
        /// The lock's name.
        name: String,
    },
    /// A lookup of an entry inside the computation of the same entry.
    #[error(
        "the entry {key:?} of the cache {cache:?} is looked up within its own computation, which would wait for itself: compute it \
         without that lookup"
    )]
    Recursive {
        /// The cache's name.
        cache: String,
        /// The entry's key.
        key: String,
    },
    /// The computation of a batch returned too many or too few values.
    #[error("the computation got {keys} keys and returned {values} values: return one value for each key, in their order")]
    ValueCount {
        /// How many keys it got.
        keys: usize,
        /// How many values it returned.
        values: usize,
    },
    /// A semaphore without permits.
    #[error("a semaphore with 0 permits can never be acquired: give at least 1")]
    NoPermits,
    /// A lock over several names without a name.
    #[error("there are no names to lock: give at least one")]
    NoNames,
    /// Names that cannot be locked in one step.
    #[error(
        "the lock names {one:?} and {other:?} are in different slots of the cluster, so they cannot be locked in one step: give all \
         names the same {{hash tag}}"
    )]
    Apart {
        /// One name.
        one: String,
        /// Another name.
        other: String,
    },
    /// A lock class that nobody registered.
    #[error("no lock class is registered as {name:?}: {known}")]
    UnknownClass {
        /// The name asked for.
        name: String,
        /// Which names are registered, in words.
        known: String,
    },
    /// A name under which a lock class is registered already.
    #[error("the lock class name {name:?} is taken: choose another")]
    ClassTaken {
        /// The name.
        name: String,
    },
    /// A lock class that acquired the wrong lock.
    #[error(
        "the lock class {class:?} returned a guard of {given:?} for the lock {lock:?}: it has to acquire the lock that it is asked for"
    )]
    ForeignGuard {
        /// The class.
        class: String,
        /// The lock whose guard it returned.
        given: String,
        /// The lock that it was asked for.
        lock: String,
    },
    /// A cache option that has no effect without herd protection.
    #[error("{what} needs herd protection: open the cache with it, or leave this out")]
    NeedsHerd {
        /// Which option.
        what: &'static str,
    },
    /// More jitter than allowed.
    #[error("a jitter of {given} % is over the maximum of {max} %: choose a smaller one")]
    Jitter {
        /// What was given.
        given: u8,
        /// The most that is allowed.
        max: u8,
    },
    /// A part of the contract that this version does not implement yet.
    #[error("{what} is not available in this version: {instead}")]
    NotYet {
        /// What was asked for.
        what: &'static str,
        /// What to use instead.
        instead: &'static str,
    },
    /// Bytes that are not exactly one CBOR data item.
    #[error("the {what} is not one CBOR data item: {why}")]
    Cbor {
        /// What the bytes are: `value`, `content` …
        what: &'static str,
        /// What is wrong with them.
        why: CborFault,
    },
    /// A value that serde could not turn into CBOR, CBOR that is not the type asked for, or an update that would lose stored data.
    #[error("the value does not fit its type: {why}")]
    Type {
        /// What serde said.
        why: String,
    },
    /// A cache option or call that needs an envelope, on a cache without one.
    #[error("{what} needs the envelope around entries, and this cache has none: leave one of the two out")]
    NeedsEnvelope {
        /// Which one: `herd`, `lookup` …
        what: &'static str,
    },
    /// Settings of one cache that cannot be used.
    #[error("the settings of the cache {cache:?} cannot be used: {why}")]
    CacheSettings {
        /// The cache's name.
        cache: String,
        /// What is wrong, and what to do.
        why: Box<Self>,
    },
    /// A value that is not a CBOR byte string, with serializer `none`.
    #[error("serializer `none` takes only CBOR byte strings, and this value is not one: wrap it in one, or name a serializer")]
    NotByteString,
    /// A guest asked a lock over several names for what only a lock of one name has.
    #[error("{what} needs a lock of one name: open it with the target `one`")]
    NeedsOneName {
        /// What was asked for.
        what: &'static str,
    },
    /// A guest gave one vacancy several values in one call.
    #[error("a vacancy is in the list twice: give each vacancy one value")]
    VacancyTwice,
    /// An increment of an entry that is not a number, or beyond the largest one.
    #[error(
        "the entry {key:?} and its increment are no whole numbers of 64 bits: delete the entry, or use another key for the counter"
    )]
    NotANumber {
        /// The entry's key in the store.
        key: String,
    },
    /// A call with content, with identity `none`.
    #[error("identity `none` takes no content: leave it out, or name an identity")]
    ContentWithoutIdentity,
    /// A stage that is not registered.
    #[error("no {kind} is registered as {name:?}: choose one of {known}")]
    UnknownStage {
        /// Which stage.
        kind: StageKind,
        /// The name asked for.
        name: String,
        /// The names that are registered.
        known: String,
    },
    /// A name under which no stage can be registered.
    #[error("the {kind} name {name:?} {why}: choose another")]
    StageName {
        /// Which stage.
        kind: StageKind,
        /// The name.
        name: String,
        /// What is wrong with it.
        why: String,
    },
    /// A purge of the HTTP cache that no response can match.
    #[error("nothing is purged, because the {what} {text:?} {why}")]
    Purge {
        /// `URI` or `tag`.
        what: &'static str,
        /// The text that was given.
        text: String,
        /// What is wrong, and what to do.
        why: &'static str,
    },
    /// A place in a list of keys that the list did not return.
    #[error("the cursor does not come from a list of keys: pass it on unchanged")]
    Cursor,
    /// A text that cannot be a hand-over token.
    #[error("the token does not come from a hand-over: pass on the token unchanged")]
    Token,
    /// A pattern with an unfinished set or escape.
    #[error("the pattern {pattern:?} ends within a {part}: close it")]
    Pattern {
        /// The pattern.
        pattern: String,
        /// `set` or `escape`.
        part: &'static str,
    },
    /// A store's address that cannot be used.
    #[error("the store {url:?} {why}")]
    StoreUrl {
        /// The address, without its password.
        url: String,
        /// What is wrong, and what to do.
        why: String,
    },
    /// A key that holds something other than a lock or a cache entry.
    #[error("the store's key {key:?} holds other data than expected ({why}): choose another name")]
    ForeignKey {
        /// The key.
        key: String,
        /// The server's own text.
        why: String,
    },
    /// A configuration that cannot be used.
    #[error("{what}: {why}")]
    Config {
        /// The file or setting.
        what: String,
        /// What is wrong, and what to do.
        why: String,
    },
    /// A component that cannot be used.
    #[error("the component {name:?} {why}")]
    Component {
        /// The file or registered name.
        name: String,
        /// What is wrong, and what to do.
        why: String,
    },
    /// A text that is no digest.
    #[error("{text:?} {why}")]
    Digest {
        /// The text.
        text: String,
        /// What is wrong, and what to do.
        why: &'static str,
    },
    /// A component that has another digest than its pin.
    #[cfg(feature = "component")]
    #[error(transparent)]
    WrongDigest(Box<super::WrongDigest>),
    /// A reference that is malformed, or names no component.
    #[cfg(feature = "component")]
    #[error(transparent)]
    Registry(Box<super::RegistryError>),
    /// An id that no tenant has.
    #[error("there is no tenant {tenant:?}: add it with `Runtime::tenant`")]
    UnknownTenant {
        /// The id.
        tenant: String,
    },
    /// An id that is taken.
    #[error("the tenant {tenant:?} exists already: get it with `Runtime::find_tenant`, or wait until it is removed")]
    DuplicateTenant {
        /// The id.
        tenant: String,
    },
    /// A setting of a tenant that cannot be used.
    #[error("the tenant {tenant:?}: `{setting}` {why}")]
    TenantSetting {
        /// The tenant's id.
        tenant: String,
        /// The setting's name.
        setting: &'static str,
        /// What is wrong, and what to do.
        why: String,
    },
    /// A guest committed a revision that has ended.
    #[error("the revision has ended, or is being committed: call `revise` again")]
    RevisionEnded,
    /// The rate of a rate limiter cannot be used.
    #[error("the rate {why}")]
    Rate {
        /// The problem and the remedy.
        why: &'static str,
    },
    /// A cost that a rate limiter could never allow.
    #[error("a cost of {cost} is never allowed with a capacity of {capacity}: lower the cost, or raise the capacity")]
    Cost {
        /// The cost.
        cost: u32,
        /// The capacity of the rate.
        capacity: u32,
    },
    /// A cache has several possible owners, which would write an entry differently.
    #[error(
        "the cache {cache:?} under the prefix {prefix:?} can belong to {owners}, whose keys or stages differ: name its owner"
    )]
    UnclearOwner {
        /// The whole prefix of the cache.
        prefix: String,
        /// Its name.
        cache: String,
        /// The owners, in words.
        owners: String,
    },
    /// A rewrite has found entries under a prefix that none of its tenants has.
    #[error("the owner of the prefix {prefix:?} is unknown, and may have other keys or stages: rewrite with its settings")]
    UnknownOwner {
        /// The whole prefix.
        prefix: String,
    },
    /// A rewrite would store an encrypted entry plain.
    #[error("the entry would be stored plain, because `plain_entries` is \"write\": correct that setting, or ask to decrypt")]
    WouldDecrypt,
}

/// What is wrong with bytes that should be one CBOR data item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum CborFault {
    /// No bytes at all.
    #[error("there are no bytes")]
    Empty,
    /// The bytes end within the item.
    #[error("the bytes end within the item")]
    Truncated,
    /// More bytes follow the item.
    #[error("more bytes follow the item, from byte {at}")]
    Trailing {
        /// Where they begin.
        at: usize,
    },
    /// Bytes that RFC 8949 does not allow.
    #[error("byte {at} is not allowed there")]
    Malformed {
        /// Where it is.
        at: usize,
    },
    /// A text string that is not UTF-8.
    #[error("the text string at byte {at} is not UTF-8")]
    NotUtf8 {
        /// Where the string begins.
        at: usize,
    },
    /// Items nested deeper than 128 levels.
    #[error("items are nested over {max} deep", max = crate::cbor::MAX_DEPTH)]
    TooDeep,
    /// A map with the same key twice. This is checked only where a canonical form is needed.
    #[error("a map has the same key twice")]
    DuplicateKey,
}
