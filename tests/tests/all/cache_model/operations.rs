//! The operations of the model test, and their results.

use bellwether::cache::contract::LimitAction;
use proptest::prelude::*;

/// The number of a client, below [`CLIENTS`].
pub(crate) type ClientId = usize;

/// One client without herd protection and three with it. One of the three has a near cache, and the claims of another end at
/// once.
pub(crate) const CLIENTS: usize = 5;

/// The client without herd protection.
pub(crate) const PLAIN: ClientId = 0;

/// The client with a near cache.
pub(crate) const NEAR: ClientId = 3;

/// The client whose claims end at once. It never calls `lookup`, because a vacancy keeps its claim alive.
pub(crate) const BRIEF: ClientId = 4;

/// A cache key: one of [`NAMES`], with or without content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) content: Option<u8>,
}

const NAMES: [&str; 3] = ["a", "b", "ab"];

pub(crate) type Tag = &'static str;

const TAGS: [Tag; 2] = ["x", "y"];

/// How long a value lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lifetime {
    /// The call gives no expiry.
    Endless,
    /// It outlives the test.
    Long,
    /// It has expired when the next operation begins.
    Moment,
}

#[derive(Debug, Clone)]
pub(crate) enum Operation {
    Set(ClientId, Key, Lifetime, Vec<Tag>),
    SetMany(ClientId, Vec<Key>, Lifetime, Vec<Tag>),
    Get(ClientId, Key),
    GetMany(ClientId, Vec<Key>),
    /// Several gets of [`PLAIN`] at once, which share a request.
    GetTogether(Key),
    /// Computes the value of a missing entry. The fill is still pending if the same client goes on.
    Compute(ClientId, Key, Vec<Tag>),
    Exists(ClientId, Key),
    Ttl(ClientId, Key),
    Delete(ClientId, Key),
    /// The names, and the content that all keys have.
    DeleteMany(ClientId, Vec<&'static str>, Option<u8>),
    DeletePattern(ClientId, &'static str),
    Clear(ClientId),
    /// Moves all entries to this client's key and compressor, which no other operation may notice.
    Rewrite(ClientId),
    /// Keeps the vacancy, if there is one. The tags are given before the computation.
    Lookup(ClientId, Key, Vec<Tag>),
    /// Fills the oldest vacancy of this client, with further tags that the computation found.
    Fill(ClientId, Key, Lifetime, Vec<Tag>),
    Fail(ClientId, Key),
    /// Drops the oldest vacancy of this client.
    GiveUp(ClientId, Key),
    Invalidate(ClientId, Tag),
    /// The tags are those of the handle.
    Update(ClientId, Key, Update, Lifetime, Vec<Tag>),
    Limit(ClientId, &'static str, LimitAction),
}

/// The calls that change an entry without losing the change of another caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Update {
    /// With an endless lifetime, it gives no expiry.
    Set,
    Delete,
    Keep,
    Increment,
    Touch,
    SetIfAbsent,
}

/// How many tasks read in [`Operation::GetTogether`].
pub(crate) const TOGETHER: usize = 4;

/// What an increment adds. No sum is the value of another operation.
pub(crate) const STEP: u16 = 10_000;

/// The capacity of the rate limiter, which gains no unit during a test.
pub(crate) const CAPACITY: u32 = 3;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Nothing,
    Values(Vec<Option<u64>>),
    Is(bool),
    Count(u64),
    Absent,
    Persistent,
    Remaining,
    Hit(u64),
    Vacancy,
    Busy,
    Failed(u64),
    Decision { allowed: bool, remaining: u32 },
}

type Matches = fn(&str) -> bool;

/// Patterns, each with a function that says whether it matches a name.
pub(crate) const PATTERNS: [(&str, Matches); 4] =
    [("a*", |name| name.starts_with('a')), ("?", |name| name.len() == 1), ("[b-z]", |name| name == "b"), ("c", |_| false)];

fn key() -> impl Strategy<Value = Key> {
    // Two keys with the same name are enough, and most operations should meet on one of them.
    let name = prop_oneof![4 => Just(NAMES[0]), 1 => Just(NAMES[1]), 1 => Just(NAMES[2])];
    (name, prop::bool::weighted(0.2)).prop_map(|(name, content)| Key { name, content: content.then_some(7) })
}

fn life() -> impl Strategy<Value = Lifetime> {
    prop_oneof![1 => Just(Lifetime::Endless), 2 => Just(Lifetime::Long), 4 => Just(Lifetime::Moment)]
}

fn tags() -> impl Strategy<Value = Vec<Tag>> {
    prop_oneof![3 => Just(Vec::new()), 2 => prop::sample::subsequence(TAGS.to_vec(), 1), 1 => Just(TAGS.to_vec())]
}

fn update_of(key: impl Strategy<Value = Key>, who: impl Strategy<Value = ClientId>) -> impl Strategy<Value = Operation> {
    use Update::{Delete, Increment, Keep, Set, SetIfAbsent, Touch};
    let update = prop::sample::select(&[Set, Set, Delete, Keep, Increment, Increment, Touch, Touch, SetIfAbsent]);
    (who, key, update, life(), tags()).prop_map(|(who, key, update, life, tags)| Operation::Update(who, key, update, life, tags))
}

fn limit() -> impl Strategy<Value = Operation> {
    let action = prop_oneof![4 => (0..3_u32).prop_map(LimitAction::Take), 2 => (0..3_u32).prop_map(LimitAction::Peek), 1 => Just(LimitAction::Reset)];
    (0..CLIENTS, key(), action).prop_map(|(who, key, action)| Operation::Limit(who, key.name, action))
}

fn operation() -> impl Strategy<Value = Operation> {
    // Clients that can call `lookup`, and all clients.
    let (some, all) = (0..BRIEF, 0..CLIENTS);
    let keys = || prop::collection::vec(key(), 0..4);
    let names = prop::collection::vec(prop::sample::select(&NAMES[..]), 0..4);
    let pattern = prop::sample::select(&PATTERNS[..]).prop_map(|(pattern, _)| pattern);
    prop_oneof![
        6 => (all.clone(), key(), life(), tags()).prop_map(|(who, key, life, tags)| Operation::Set(who, key, life, tags)),
        2 => (all.clone(), keys(), life(), tags()).prop_map(|(who, keys, life, tags)| Operation::SetMany(who, keys, life, tags)),
        10 => update_of(key(), all.clone()),
        4 => limit(),
        8 => (all.clone(), key()).prop_map(|(who, key)| Operation::Get(who, key)),
        3 => key().prop_map(Operation::GetTogether),
        3 => (all.clone(), keys()).prop_map(|(who, keys)| Operation::GetMany(who, keys)),
        1 => (all.clone(), key()).prop_map(|(who, key)| Operation::Exists(who, key)),
        2 => (all.clone(), key()).prop_map(|(who, key)| Operation::Ttl(who, key)),
        2 => (all.clone(), key()).prop_map(|(who, key)| Operation::Delete(who, key)),
        1 => (all.clone(), names, prop::bool::ANY).prop_map(|(who, names, content)| {
            Operation::DeleteMany(who, names, content.then_some(7))
        }),
        1 => (all.clone(), pattern).prop_map(|(who, pattern)| Operation::DeletePattern(who, pattern)),
        1 => all.clone().prop_map(Operation::Clear),
        5 => all.clone().prop_map(Operation::Rewrite),
        3 => (all, prop::sample::select(&TAGS[..])).prop_map(|(who, tag)| Operation::Invalidate(who, tag)),
        8 => (some.clone(), key(), tags()).prop_map(|(who, key, tags)| Operation::Lookup(who, key, tags)),
        5 => (some.clone(), key(), life(), tags()).prop_map(|(who, key, life, tags)| Operation::Fill(who, key, life, tags)),
        2 => (some.clone(), key()).prop_map(|(who, key)| Operation::Fail(who, key)),
        2 => (some, key()).prop_map(|(who, key)| Operation::GiveUp(who, key)),
    ]
}

/// A sequence that random operations rarely produce: a client sets a value, then a client reads it or gets the claim to recompute
/// it. After a tag invalidation or another operation, the same client continues.
fn invalidation_sequence() -> impl Strategy<Value = Vec<Operation>> {
    let set = (0..CLIENTS, key(), prop_oneof![Just(Lifetime::Moment), Just(Lifetime::Long)], tags());
    let between = || prop::option::weighted(0.3, operation());
    let invalidate = prop::option::weighted(0.7, prop::sample::select(&TAGS[..]));
    // A client without herd protection gets no claim from a `get`.
    let continuation = (PLAIN + 1..CLIENTS, 0..7_u8, life(), tags(), tags());
    (set, between(), invalidate, between(), continuation).prop_map(
        |((by, key, long, had), between, invalidate, after, continuation)| {
            let (who, how, life, named, tags) = continuation;
            let (reads, continuation) = match how {
                0 => (Operation::Get(who, key), Operation::Get(who, key)),
                1 => (Operation::Get(who, key), Operation::Set(who, key, life, tags)),
                2 => (Operation::Get(who, key), Operation::SetMany(who, vec![key], life, tags)),
                _ if who == BRIEF => (Operation::GetMany(who, vec![key]), Operation::SetMany(who, vec![key], life, tags)),
                3 => (Operation::Lookup(who, key, named), Operation::Lookup(who, key, tags)),
                4 => (Operation::Lookup(who, key, named), Operation::Fail(who, key)),
                _ => (Operation::Lookup(who, key, named), Operation::Fill(who, key, life, tags)),
            };
            let set = Operation::Set(by, key, long, had);
            let invalidate = invalidate.map(|tag| Operation::Invalidate(by, tag));
            let check = Operation::Get(PLAIN, key);
            [Some(set), Some(reads), between, invalidate, after, Some(continuation), Some(check)].into_iter().flatten().collect()
        },
    )
}

/// Another rare sequence: a stale value is updated while a client refreshes it.
fn refresh_sequence() -> impl Strategy<Value = Vec<Operation>> {
    (key(), PLAIN + 1..BRIEF, 0..4_u8, tags()).prop_flat_map(|(key, who, how, tags)| {
        prop::collection::vec(update_of(Just(key), prop_oneof![Just(who), 0..CLIENTS]), 1..3).prop_map(move |updates| {
            let lookup = |who| Operation::Lookup(who, key, Vec::new());
            let (begin, end) = match how {
                0 => (Operation::Get(who, key), Operation::Set(who, key, Lifetime::Long, Vec::new())),
                1 => (lookup(who), Operation::Fill(who, key, Lifetime::Long, Vec::new())),
                2 => (lookup(who), Operation::Fail(who, key)),
                _ => (lookup(who), Operation::GiveUp(who, key)),
            };
            [
                vec![Operation::Set(who, key, Lifetime::Moment, tags.clone()), begin],
                updates,
                vec![lookup(PLAIN), end, lookup(PLAIN)],
            ]
            .concat()
        })
    })
}

/// A client goes on while its fill is pending.
fn pending_fill_sequence() -> impl Strategy<Value = Vec<Operation>> {
    (key(), tags(), operation()).prop_map(|(key, tags, next)| {
        let who = if next.client() == BRIEF { PLAIN } else { next.client() };
        vec![Operation::Delete(who, key), Operation::Compute(who, key, tags), next, Operation::Get(who, key)]
    })
}

impl Operation {
    pub(crate) fn client(&self) -> ClientId {
        match self {
            Self::GetTogether(_) => PLAIN,
            Self::Set(who, ..)
            | Self::SetMany(who, ..)
            | Self::Get(who, ..)
            | Self::GetMany(who, ..)
            | Self::Compute(who, ..)
            | Self::Exists(who, ..)
            | Self::Ttl(who, ..)
            | Self::Delete(who, ..)
            | Self::DeleteMany(who, ..)
            | Self::DeletePattern(who, ..)
            | Self::Clear(who, ..)
            | Self::Rewrite(who)
            | Self::Lookup(who, ..)
            | Self::Fill(who, ..)
            | Self::Fail(who, ..)
            | Self::GiveUp(who, ..)
            | Self::Invalidate(who, ..)
            | Self::Update(who, ..)
            | Self::Limit(who, ..) => *who,
        }
    }
}

pub(crate) fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let some = prop_oneof![
        9 => operation().prop_map(|operation| vec![operation]),
        1 => invalidation_sequence(),
        1 => refresh_sequence(),
        1 => pending_fill_sequence(),
    ];
    prop::collection::vec(some, 1..65).prop_map(|some| some.concat())
}
