//! Requests to a server: their command, their key, and what they do.

use std::borrow::Cow;

use bytes::Bytes;
use redis::{Cmd, Value};

use super::entry_script::EntryScript;
use super::lock_batch::{LockBatch, Operation};
use super::repetition::Repetition;
use super::{LockScript, Script, time_or_empty};
use crate::clock::Millis;
use crate::names::{LockKeys, LockMode};
use crate::store::locks::fence_ttl;
use crate::store::redis::connection::Effect;
use crate::store::redis::connection::backlog::Lane;
use crate::store::redis::connection::request_error::BAD_FENCE;
use crate::store::{AcquireRequest, Entry, Fingerprint, MAX_HOLDERS, QueueMode, Release, Token};

/// A request. It borrows its parts, so that it can be sent again without a copy.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Request<'a> {
    /// The bytes of a key.
    Get(&'a str),
    /// This many of a key's first bytes, at least 1.
    Start(&'a str, usize),
    /// The length of a key's value.
    Length(&'a str),
    /// Sets a key, with an optional time to live.
    Set(&'a Entry, Option<Millis>),
    /// Sets a key that does not exist, for this long. Its bytes have a claim.
    SetNew(&'a str, &'a Bytes, Millis),
    /// Whether a key exists.
    Exists(&'a str),
    /// Runs a script on an entry.
    Entry(EntryScript<'a>),
    /// The run id of the server that a key leads to.
    ServerId(&'a str),
    /// Writes a key that no one else uses and that expires at once.
    Probe,
    /// Runs a script on a lock.
    Run(&'static Script, &'a LockKeys, &'a Token, Argument<'a>),
    /// Runs a step of `step.lua` on one key of a lock. The last part is the name of the step and its arguments.
    Step(&'a str, &'a [&'a str]),
    /// Takes many locks of one slot. Overtakes waiters unless it is fair.
    AcquireAll { locks: &'a [LockKeys], token: &'a Token, lease: Option<Millis>, fair: bool },
    /// Runs the attempts or the releases of several callers.
    Batch(LockBatch<'a>),
    /// Reports that the waiter with this token is ready for its turn.
    Ready(&'a LockKeys, &'a Token),
    /// Publishes a message to a channel. The last part is the command.
    Publish(&'a str, &'a str, &'static str),
    /// Counts the holders of a shared lock.
    Count(&'a LockKeys),
    /// Who holds a lock.
    Inspect(&'a LockKeys),
    /// Takes a lock away from this holder. The last part is the publish command.
    Break(&'a LockKeys, &'a Fingerprint, &'static str),
    /// Finds the key of these locks that holds a value of another type.
    FindWrongType(&'a [LockKeys]),
}

/// The arguments of a script after its keys and the token.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Argument<'a> {
    /// Nothing.
    None,
    /// Another token.
    Token(&'a Token),
    /// A change of the lease.
    Lease(LeaseChange),
    /// An acquire: the client, how it queues, and its request.
    Queueing(Waiter<'a>, QueueMode, &'a AcquireRequest),
    /// A release: the client, and which waiter is next.
    Next(Waiter<'a>, Release<'a>),
}

/// What a request does to a lease. `None` is a lease without an end.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LeaseChange {
    /// Makes it last for at least this long.
    Renew(Option<Millis>),
    /// The same for a grant, and asks for the fence.
    Confirm(Option<Millis>),
    /// Makes it last for exactly this long.
    Reset(Millis),
    /// Adds this much.
    Extend(Millis),
}

/// How a hold ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hold {
    /// With its lease.
    Leased,
    /// Only by its release.
    Unlimited,
}

/// What a script needs to put this process into a queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Waiter<'a> {
    /// The name of this process in queues.
    pub(crate) client: &'a str,
    /// The command that publishes to a channel.
    pub(crate) publish: &'static str,
}

impl Waiter<'_> {
    /// A place in the queue, in the format of `queue.lua`. Empty without a request.
    pub(crate) fn place(self, lock: &LockKeys, request: Option<&AcquireRequest>) -> String {
        let Some(AcquireRequest { token, lease, kept }) = request else { return String::new() };
        let (token, kept, share) = (token.as_str(), kept.millis(), share(lock));
        match lease {
            Some(lease) => format!("{token} {} {kept} {} {share}", lease.millis(), self.client),
            None => format!("{token} - {kept} {} {share}", self.client),
        }
    }
}

/// The share of a lock that is requested, in the format of `queue.lua` and `shared.lua`.
pub(crate) fn share(lock: &LockKeys) -> Cow<'static, str> {
    match lock.share() {
        LockMode::Alone => "-".into(),
        LockMode::Reader => "r".into(),
        LockMode::Writer => "w".into(),
        LockMode::Permit { of } => of.to_string().into(),
    }
}

/// The argument that has a release remembered for longer, if the token needs that.
pub(crate) fn pin(token: &Token) -> &'static str {
    if token.has_stray_request() { "pin" } else { "" }
}

/// Whether an attempt may take a free lock ahead of its waiters.
pub(crate) fn may_overtake(lock: &LockKeys, mode: QueueMode) -> bool {
    lock.share().is_alone() && !mode.fair
}

/// No lock can have this name, because it begins like a companion key, and no entry either, because it is in no cache.
const PROBE: &str = ":bellwether:probe";

/// For how long a waiter counts as ready, from when the server has its report. If it is cut off by then, it blocks the lock as a
/// holder would.
const READY_FOR_MS: u64 = 20;

/// The number of a lock's keys that an acquire without queueing needs.
const LOCK_AND_FENCE: usize = 2;

impl<'a> Request<'a> {
    /// The key that selects the server in a cluster.
    pub(crate) fn key(&self) -> &'a str {
        match self {
            Self::Get(key)
            | Self::Start(key, _)
            | Self::Length(key)
            | Self::SetNew(key, ..)
            | Self::Publish(key, ..)
            | Self::Step(key, _)
            | Self::ServerId(key)
            | Self::Exists(key) => key,
            Self::Entry(script) => script.key(),
            Self::Set(entry, _) => &entry.key,
            Self::Run(_, lock, ..) | Self::Count(lock) | Self::Inspect(lock) | Self::Break(lock, ..) => lock.key(),
            Self::AcquireAll { locks, .. } | Self::FindWrongType(locks) => locks.first().map_or(PROBE, LockKeys::key),
            Self::Batch(batch) => batch.key(),
            Self::Ready(lock, _) => lock.channel(),
            Self::Probe => PROBE,
        }
    }

    /// The key that caused an error reply with this code, as far as the code tells.
    pub(crate) fn key_at_fault(&self, code: &str) -> &'a str {
        match self {
            Self::Run(_, lock, ..) | Self::Break(lock, ..) if code == BAD_FENCE => lock.fence(),
            _ => self.key(),
        }
    }

    /// The locks that it concerns.
    pub(crate) fn locks(&self) -> &'a [LockKeys] {
        match self {
            Self::Run(_, lock, ..) | Self::Count(lock) | Self::Inspect(lock) | Self::Break(lock, ..) => {
                std::slice::from_ref(*lock)
            }
            Self::AcquireAll { locks, .. } | Self::FindWrongType(locks) => locks,
            _ => &[],
        }
    }

    /// Records on its tokens that a copy of it has had no reply.
    pub(crate) fn mark_stray(&self) {
        match self {
            Self::Run(.., Argument::Token(token))
            | Self::Run(_, _, token, Argument::Queueing(..) | Argument::Next(..))
            | Self::AcquireAll { token, .. } => token.mark_stray_request(),
            Self::Batch(batch) => batch.0.iter().for_each(|request| request.token.mark_stray_request()),
            _ => {}
        }
    }

    /// Whether its caller can do the same key by key. Then it does not wait for the end of a slot's move, but fails at once.
    pub(crate) fn has_steps(&self) -> bool {
        match self {
            Self::Run(_, lock, _, Argument::Queueing(_, mode, _)) => may_overtake(lock, *mode),
            Self::Run(script, _, _, Argument::Lease(_) | Argument::Next(..) | Argument::Token(_)) => script.keys > 1,
            Self::AcquireAll { fair, .. } => !fair,
            _ => false,
        }
    }

    /// What it does, as far as it matters when its reply is late.
    pub(crate) fn effect(&self) -> Effect {
        let writes = !self.reads();
        Effect {
            writes,
            writes_entry: writes && self.lane().is_some(),
            can_be_paused: writes || self.script().is_some(),
            is_repeatable: self.repetition() != Repetition::Never,
        }
    }

    /// Whether it adds time to a lease or a claim. It waits for the end of a pause of writes, however long that has lasted.
    pub(crate) fn renews(&self) -> bool {
        matches!(self, Self::Run(.., Argument::Lease(_)) | Self::Entry(EntryScript::Renew(_)))
    }

    /// Whether it has the keys of several slots, which only a server with all keys can serve.
    pub(crate) fn needs_all_keys(&self) -> bool {
        matches!(self, Self::Batch(_) | Self::Entry(EntryScript::FillMany(..)))
            || matches!(self, Self::Entry(script) if script.has_condition())
    }

    /// Whether this reply says that a lock or a claim has ended. The script has not written anything then, so a replica gives it too.
    pub(crate) fn is_denied_by(&self, reply: &Value) -> bool {
        match (self, reply) {
            (Self::Run(.., Argument::None | Argument::Lease(_)), Value::Int(-2))
            | (Self::Entry(EntryScript::Renew(_) | EntryScript::Fill(..)), Value::Int(0)) => true,
            (Self::Run(.., Argument::Token(_)), Value::Array(adopted)) => adopted.is_empty(),
            _ => false,
        }
    }

    /// Whether it only reads. Then it does no harm if the server gets it twice, however late.
    pub(crate) fn reads(&self) -> bool {
        matches!(self, Self::Get(_) | Self::Start(..) | Self::Length(_) | Self::Exists(_) | Self::Entry(EntryScript::Ttl(_)))
    }

    /// Whether it fails at once while the server is known to be down. Requests for locks are always tried, and so is the result of
    /// a claim, because a caller relies on them already.
    pub(crate) fn is_refusable(&self) -> bool {
        match self {
            Self::Get(_) | Self::Start(..) | Self::Length(_) | Self::Set(..) | Self::SetNew(..) => true,
            Self::Entry(EntryScript::Fill(fill, _)) => fill.replaces.claim().is_none(),
            Self::Entry(script) => {
                !matches!(script, EntryScript::FillMany(..) | EntryScript::Renew(_) | EntryScript::Abandon(..))
            }
            _ => false,
        }
    }

    /// Whether it concerns a lock.
    pub(crate) fn is_for_lock(&self) -> bool {
        self.lane().is_none() && !matches!(self, Self::Probe)
    }

    /// The hold that it may begin, for its own token or for the waiter that it names.
    pub(crate) fn new_hold(&self) -> Option<Hold> {
        let has_lease = match self {
            Self::Run(.., Argument::Queueing(_, _, request)) => request.lease.is_some(),
            Self::Run(.., Argument::Next(_, release)) => release.next?.lease.is_some(),
            Self::AcquireAll { lease, .. } => lease.is_some(),
            Self::Batch(_) if !self.releases() => true,
            Self::Step(_, ["reserve", .., lease]) => !lease.is_empty(),
            _ => return None,
        };
        Some(if has_lease { Hold::Leased } else { Hold::Unlimited })
    }

    /// The same release without the waiter that it names. `None` for other requests.
    pub(crate) fn without_handoff(&self) -> Option<Self> {
        let Self::Run(script, lock, token, Argument::Next(waiter, release)) = *self else { return None };
        let release = Release { withdraws: release.withdraws, ..Release::of(release.token) };
        Some(Self::Run(script, lock, token, Argument::Next(waiter, release)))
    }

    /// Whether it ends a hold.
    pub(crate) fn releases(&self) -> bool {
        match self {
            Self::Batch(batch) => batch.0.first().is_some_and(|request| matches!(request.operation, Operation::Release)),
            _ => matches!(self, Self::Run(.., Argument::Next(..))),
        }
    }

    /// Where it waits while many others are on their way. Requests for locks do not.
    pub(crate) fn lane(&self) -> Option<Lane> {
        match self {
            // Each computation with tags reads them twice while it has its claim.
            Self::Entry(EntryScript::Tag(_)) => Some(Lane::Claims),
            Self::SetNew(..) | Self::Entry(EntryScript::Claim(..)) => Some(Lane::NewClaims),
            _ if self.is_refusable() => Some(Lane::Calls),
            Self::Entry(_) => Some(Lane::Claims),
            _ => None,
        }
    }

    /// The script that it runs.
    pub(crate) fn script(&self) -> Option<&'static Script> {
        match self {
            Self::Run(script, ..) => Some(script),
            Self::Step(..) => Some(&super::STEP),
            Self::AcquireAll { .. } => Some(&super::ACQUIRE_ALL),
            Self::Batch(batch) => Some(batch.script()),
            Self::ServerId(_) => Some(&super::SERVER_ID),
            Self::Count(_) => Some(&super::SHARED_HOLDERS),
            Self::Inspect(lock) => Some(LockScript::INSPECT.script(lock)),
            Self::Break(lock, ..) => Some(LockScript::BREAK.script(lock)),
            Self::FindWrongType(_) => Some(&super::FIND_WRONG_TYPE),
            Self::Entry(script) => Some(script.script()),
            Self::Get(_)
            | Self::Start(..)
            | Self::Length(_)
            | Self::Set(..)
            | Self::SetNew(..)
            | Self::Exists(_)
            | Self::Probe
            | Self::Publish(..)
            | Self::Ready(..) => None,
        }
    }

    /// The command to send.
    pub(crate) fn command(&self) -> Cmd {
        match self {
            Self::Get(key) => simple("GET", key),
            Self::Start(key, size) => simple("GETRANGE", key).arg(0).arg(size.saturating_sub(1)).take(),
            Self::Length(key) => simple("STRLEN", key),
            Self::Exists(key) => simple("EXISTS", key),
            Self::Entry(script) => script.command(),
            Self::Set(entry, expire) => set(&entry.key, &entry.bytes, expire.map(Millis::millis)),
            Self::SetNew(key, bytes, expire) => set(key, bytes, Some(expire.millis())).arg("NX").take(),
            Self::ServerId(key) => simple("EVALSHA", super::SERVER_ID.digest()).arg(1).arg(key).take(),
            Self::Probe => set(PROBE, &Bytes::new(), Some(1)),
            Self::Run(script, lock, token, argument) => run(script, lock, token, *argument),
            Self::Step(key, step) => simple("EVALSHA", super::STEP.digest()).arg(1).arg(key).arg(step).take(),
            Self::AcquireAll { locks, token, lease, fair } => {
                let fair = if *fair { "fair" } else { "" };
                evaluate(&super::ACQUIRE_ALL, locks).arg(token.as_str()).arg(time_or_empty(*lease)).arg(fair).take()
            }
            Self::Batch(batch) => batch.command(),
            Self::Ready(lock, token) => {
                simple("SET", lock.channel()).arg(token.as_str()).arg("NX").arg("PX").arg(READY_FOR_MS).take()
            }
            Self::Publish(channel, message, publish) => simple(publish, channel).arg(message).take(),
            Self::Count(_) => evaluate(&super::SHARED_HOLDERS, self.locks()),
            Self::Inspect(lock) => evaluate(LockScript::INSPECT.script(lock), self.locks()).arg(MAX_HOLDERS).take(),
            Self::Break(lock, seen, publish) => {
                evaluate(LockScript::BREAK.script(lock), self.locks()).arg(seen.as_str()).arg(publish).take()
            }
            Self::FindWrongType(locks) => {
                let alone = locks.first().is_none_or(|lock| lock.share().is_alone());
                evaluate(&super::FIND_WRONG_TYPE, locks).arg(if alone { "GET" } else { "ZCARD" }).take()
            }
        }
    }
}

fn simple(name: &str, key: &str) -> Cmd {
    Cmd::with_capacity(2, name.len() + key.len()).arg(name).arg(key).take()
}

fn set(key: &str, bytes: &Bytes, millis: Option<u64>) -> Cmd {
    let mut command = Cmd::with_capacity(6, key.len() + bytes.len() + 32);
    command.arg("SET").arg(key).arg(&bytes[..]);
    if let Some(millis) = millis {
        command.arg("PX").arg(millis);
    }
    command
}

/// A script with all the keys of each lock that it takes, and no arguments yet.
fn evaluate(script: &Script, locks: &[LockKeys]) -> Cmd {
    evaluate_on(script, locks, script.keys)
}

/// A script with the first `count` keys of each lock and the rivals that it takes, and no arguments yet.
fn evaluate_on(script: &Script, locks: &[LockKeys], count: usize) -> Cmd {
    let room: usize = locks.iter().map(|lock| (7 + script.rivals) * lock.channel().len()).sum();
    let all = (count + script.rivals) * locks.len();
    let mut command = Cmd::with_capacity(12 + all, 256 + room);
    command.arg("EVALSHA").arg(script.digest()).arg(all);
    for lock in locks {
        for key in keys(lock).into_iter().take(count).chain(lock.rival_keys().into_iter().take(script.rivals)) {
            command.arg(key);
        }
    }
    command
}

/// The keys of a lock, in the order in which the scripts take them.
pub(crate) fn keys(lock: &LockKeys) -> [&str; 6] {
    [lock.key(), lock.fence(), lock.queue(), lock.alive(), lock.channel(), lock.fences()]
}

fn run(script: &Script, lock: &LockKeys, token: &Token, argument: Argument<'_>) -> Cmd {
    let alone = lock.share().is_alone();
    // Each key and argument costs the server up to a fifth of a bare command, so the script gets only those that it needs.
    let count = match argument {
        Argument::Queueing(_, QueueMode { joins: false, fair: false, .. }, _) if alone => LOCK_AND_FENCE,
        _ => script.keys,
    };
    let mut command = evaluate_on(script, std::slice::from_ref(lock), count);
    command.arg(token.as_str());
    match argument {
        Argument::None => {}
        Argument::Token(token) => {
            command.arg(token.as_str());
        }
        Argument::Lease(change) => {
            let (time, purpose) = match change {
                LeaseChange::Renew(lease) => (lease, None),
                LeaseChange::Confirm(lease) => (lease, Some("confirm")),
                LeaseChange::Reset(lease) => (Some(lease), Some("reset")),
                LeaseChange::Extend(by) => (Some(by), None),
            };
            command.arg(time_or_empty(time)).arg(purpose);
        }
        Argument::Queueing(waiter, queueing @ QueueMode { joins, fair, .. }, request) => {
            let lease = request.taken(queueing);
            command.arg(time_or_empty(lease)).arg(lease.map_or(0, fence_ttl));
            if !alone || joins || fair {
                command.arg(waiter.place(lock, (joins || fair).then_some(request)));
                command.arg(if joins { "join" } else { "" }).arg(if fair { "fair" } else { "" }).arg(waiter.publish);
            }
        }
        Argument::Next(waiter, Release { withdraws, next, yields, in_full, .. }) => {
            command.arg(waiter.publish);
            if !alone || withdraws.is_some() || next.is_some() || token.has_stray_request() {
                command.arg(waiter.place(lock, withdraws)).arg(waiter.place(lock, next)).arg(if yields { "yield" } else { "" });
                command.arg(pin(token)).arg((in_full && alone && next.is_some()).then_some("full"));
            }
        }
    }
    if !alone {
        command.arg(&*share(lock));
    }
    command
}
