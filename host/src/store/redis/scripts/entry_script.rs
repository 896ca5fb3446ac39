//! Requests that run a script on an entry or a tag, and their replies.

use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use redis::{Cmd, Value};

use super::{OrEmpty, Script, time_or_empty};
use crate::clock::{Millis, millis};
use crate::envelope::{CLAIMABLE_HEADER, Claim, EntryHeader, Envelope, Generation, StageId, Tag, tag_section, tags};
use crate::store::redis::connection::request_error::{RequestError, integer, time_left, unexpected_reply};
use crate::store::{
    ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Counter, DiscardRequest, FillRequest, INVALIDATION_RETENTION,
    IncrementRequest, Replacement, StaleValue, SwapRequest, TagRequest, TagVersion, TakeRequest, TouchOutcome, TouchRequest, Ttl,
    WriteCondition,
};

/// A script on one entry or tag. Those that notify waiters have the publish command.
#[derive(Debug, Clone, Copy)]
pub(crate) enum EntryScript<'a> {
    /// See `entry_claim.lua`.
    Claim(&'a str, &'a ClaimRequest),
    /// See `entry_fill.lua` and `entry_fill_tagged.lua`.
    Fill(&'a FillRequest, &'static str),
    /// See `entry_fill_many.lua`. Each value has a claim.
    FillMany(&'a [FillRequest], &'static str),
    /// See `entry_renew.lua`.
    Renew(ClaimRenewal<'a>),
    /// See `entry_abandon.lua`.
    Abandon(ClaimRelease<'a>, &'static str),
    /// See `entry_delete.lua`.
    Delete(&'a str, &'static str),
    /// See `entry_discard.lua` and `if_invalidated.lua`.
    Discard(&'a DiscardRequest<'a>, &'static str),
    /// See `entry_ttl.lua`.
    Ttl(&'a str),
    /// See `entry_increment.lua`, `entry_add.lua` and `entry_add_claimable.lua`.
    Increment(&'a IncrementRequest<'a>, &'static str),
    /// See `entry_swap.lua` and `if_held.lua`.
    Swap(&'a SwapRequest<'a>, &'static str),
    /// See `entry_touch.lua`.
    Touch(&'a str, &'a TouchRequest),
    /// See `rate_take.lua`.
    Take(&'a str, &'a TakeRequest),
    /// See `tag_begin.lua`.
    Tag(&'a TagRequest),
    /// See `tag_invalidate.lua`.
    Invalidate(&'a str),
}

impl<'a> EntryScript<'a> {
    /// Whether it compares further keys with a token or with generations before it begins.
    pub(crate) fn has_condition(self) -> bool {
        match self {
            Self::Discard(discard, _) => discard.unless_current.is_some(),
            Self::Swap(swap, _) => swap.if_held.is_some(),
            Self::Fill(fill, _) => !fill.if_current.is_empty(),
            _ => false,
        }
    }

    pub(crate) fn key(self) -> &'a str {
        match self {
            Self::Claim(key, ..)
            | Self::Delete(key, _)
            | Self::Ttl(key)
            | Self::Touch(key, _)
            | Self::Take(key, _)
            | Self::Invalidate(key) => key,
            Self::Increment(increment, _) => increment.key,
            Self::Discard(discard, _) => discard.key,
            Self::Swap(swap, _) => swap.key,
            Self::Tag(tag) => &tag.key,
            Self::Fill(fill, _) => &fill.entry.key,
            Self::FillMany(fills, _) => fills.first().map_or("", |fill| &fill.entry.key),
            Self::Renew(renewal) => renewal.key,
            Self::Abandon(release, _) => release.key,
        }
    }

    pub(crate) fn script(self) -> &'static Script {
        match self {
            Self::Claim(..) => &super::ENTRY_CLAIM,
            Self::Fill(..) if self.has_condition() => &super::ENTRY_FILL_TAGGED,
            Self::Fill(..) => &super::ENTRY_FILL,
            Self::FillMany(..) => &super::ENTRY_FILL_MANY,
            Self::Renew(_) => &super::ENTRY_RENEW,
            Self::Abandon(..) => &super::ENTRY_ABANDON,
            Self::Delete(..) => &super::ENTRY_DELETE,
            Self::Discard(..) if self.has_condition() => &super::ENTRY_DISCARD_IF_INVALIDATED,
            Self::Discard(..) => &super::ENTRY_DISCARD,
            Self::Ttl(_) => &super::ENTRY_TTL,
            Self::Increment(increment, _) => match increment.counter {
                Counter::Bare => &super::ENTRY_INCREMENT,
                Counter::Plain(_) => &super::ENTRY_ADD,
                Counter::Claimable(..) => &super::ENTRY_ADD_CLAIMABLE,
            },
            Self::Swap(..) if self.has_condition() => &super::ENTRY_SWAP_IF_HELD,
            Self::Swap(..) => &super::ENTRY_SWAP,
            Self::Touch(..) => &super::ENTRY_TOUCH,
            Self::Take(..) => &super::RATE_TAKE,
            Self::Tag(_) => &super::TAG_BEGIN,
            Self::Invalidate(_) => &super::TAG_INVALIDATE,
        }
    }

    pub(crate) fn command(self) -> Cmd {
        let (payload, tags) = match self {
            Self::Fill(fill, _) => (fill.entry.bytes.len(), fill.if_current.len()),
            Self::FillMany(fills, publish) => return fill_many(fills, publish),
            Self::Swap(swap, ..) => (swap.written_bytes() + swap.seen.map_or(0, Bytes::len), 0),
            _ => (0, 0),
        };
        let mut command = Cmd::with_capacity(12, 192 + self.key().len() + payload);
        command.arg("EVALSHA").arg(self.script().digest()).arg(self.script().keys + tags).arg(self.key());
        self.add_arguments(&mut command).take()
    }

    /// Adds what follows the first key.
    fn add_arguments(self, command: &mut Cmd) -> &mut Cmd {
        match self {
            Self::Claim(_, ClaimRequest { claim, lease, cold, early, seen, largest, .. }) => {
                let identity = seen.as_ref().and_then(|seen| EntryHeader::identity(seen));
                command.arg(&claim.to_bytes()).arg(lease.millis()).arg(&placeholder(cold.then_some(*claim))[..]);
                command.arg(*early).arg(OrEmpty(identity.as_ref())).arg(OrEmpty(*largest))
            }
            Self::Fill(FillRequest { entry, replaces, due, kept, if_current }, publish) => {
                if !if_current.is_empty() {
                    let (keys, generations): (Vec<_>, Vec<_>) = if_current.iter().map(|(key, of)| (key, of.to_bytes())).unzip();
                    command.arg(keys).arg(generations.as_flattened());
                }
                command.arg(OrEmpty(replaces.claim().map(Claim::to_bytes).as_ref())).arg(&entry.bytes[..]).arg(publish);
                let is_late = matches!(replaces, WriteCondition::ClaimedOrNothing(_));
                if kept.is_some() || due.is_some() || is_late {
                    command.arg(time_or_empty(*kept));
                }
                if due.is_some() || is_late {
                    command.arg(time_or_empty(*due));
                }
                command.arg(is_late.then_some("late"))
            }
            Self::Renew(ClaimRenewal { claim, lease, serves, .. }) => {
                command.arg(&claim.to_bytes()).arg(lease.millis()).arg(&placeholder((!serves).then_some(claim))[..])
            }
            Self::Abandon(ClaimRelease { claim, rest, left, .. }, publish) => {
                command.arg(&claim.to_bytes()).arg(rest.map_or(0, Millis::millis)).arg(publish).arg(OrEmpty(left.map(millis)))
            }
            Self::Delete(_, publish) => command.arg(publish),
            Self::Discard(DiscardRequest { seen, unless_current, .. }, publish) => {
                if let Some((tag, generation)) = unless_current {
                    command.arg(tag).arg(&generation.to_bytes());
                }
                command.arg(OrEmpty(EntryHeader::identity(seen).as_ref())).arg(publish)
            }
            Self::Ttl(_) | Self::FillMany(..) => command,
            Self::Increment(&IncrementRequest { by, counter, kept, .. }, publish) => match counter {
                Counter::Bare => command.arg(by).arg(time_or_empty(kept)),
                Counter::Plain(envelope) => {
                    counter_arguments(command, by, envelope, &envelope.seal(&[]).unwrap_or_default()).arg(time_or_empty(kept))
                }
                Counter::Claimable(envelope, tags) => {
                    // Any expiry gives an envelope without tags the version 2.
                    let empty = Envelope { expires: Some(1), ..envelope }.seal_with(tags, &[]).unwrap_or_default();
                    counter_arguments(command, by, envelope, &empty)
                        .arg(empty.get(CLAIMABLE_HEADER..).unwrap_or_default())
                        .arg(publish)
                }
            },
            Self::Swap(swap, publish) => swap_arguments(command, swap, publish),
            Self::Touch(_, TouchRequest { due, kept, tags }) => {
                let tags = tags.as_ref().map(|tags| tag_section(tags).unwrap_or_default());
                command.arg(kept.millis()).arg(time_or_empty(*due)).arg(tags)
            }
            Self::Take(_, take) => command.arg(&pack_rate(take)),
            Self::Tag(TagRequest { fresh, kept, .. }) => command.arg(&fresh.to_bytes()).arg(time_or_empty(*kept)),
            Self::Invalidate(_) => command.arg(millis(INVALIDATION_RETENTION)),
        }
    }
}

fn swap_arguments<'c>(command: &'c mut Cmd, swap: &SwapRequest<'_>, publish: &str) -> &'c mut Cmd {
    let SwapRequest { seen, is_exact, new, if_held, .. } = *swap;
    if let Some((lock, token)) = if_held {
        command.arg(lock.key()).arg(token.as_str());
    }
    let [read, bytes] = [seen, new.bytes()].map(|bytes| bytes.map_or(&[][..], |bytes| &bytes[..]));
    command.arg(read).arg(bytes).arg(publish);
    let is_claimed = EntryHeader::read(read).is_some_and(|header| header.claim.is_some());
    let comparison = match (seen, new) {
        (None, _) => "absent",
        _ if is_exact => "exact",
        (_, Replacement::SameExpiry(_)) if !is_claimed => return command,
        _ => "envelope",
    };
    match new {
        Replacement::Nothing => command.arg(comparison).arg("delete"),
        Replacement::SameExpiry(_) => command.arg(comparison).arg("keep"),
        Replacement::NewExpiry { due, kept, .. } => command.arg(comparison).arg(time_or_empty(kept)).arg(time_or_empty(due)),
    }
}

/// The arguments of `counter.lua`. `empty` is the counter's envelope without a payload.
fn counter_arguments<'c>(command: &'c mut Cmd, by: i64, envelope: Envelope, empty: &[u8]) -> &'c mut Cmd {
    // The fields before `created`.
    let begin = empty.get(..14).unwrap_or_default();
    let form = if envelope.serializer == StageId::CBOR { "" } else { "text" };
    command.arg(begin).arg(crc32fast::hash(begin)).arg(by).arg(envelope.created).arg(form)
}

/// Parses the reply of `entry_touch.lua`.
pub(crate) fn touch_outcome(reply: &Value) -> Result<TouchOutcome, RequestError> {
    Ok(match reply {
        Value::Nil => TouchOutcome::Declined,
        Value::BulkString(head) => TouchOutcome::Tagged(tags(head)),
        found if integer(found)? == 0 => TouchOutcome::Absent,
        _ => TouchOutcome::Done,
    })
}

fn pack_rate(&TakeRequest { ticks, cost, tolerance }: &TakeRequest) -> [u8; 28] {
    let mut packed = [0; 28];
    let mut rest = &mut packed[..];
    rest.put_u32_le(ticks);
    for time in [cost, tolerance] {
        rest.put_u64_le(u64::try_from(time / u128::from(ticks)).unwrap_or(u64::MAX));
        rest.put_u32_le(u32::try_from(time % u128::from(ticks)).unwrap_or(0));
    }
    packed
}

/// Parses the reply of `rate_take.lua`. `None` if the key holds other data.
pub(crate) fn backlog(reply: &Value, request: &TakeRequest) -> Result<Option<u128>, RequestError> {
    let (micros, ticks) = match (reply, reply.as_sequence()) {
        (Value::Nil, _) => return Ok(None),
        (Value::Int(micros), _) => (micros, &0),
        (_, Some([Value::Int(micros), Value::Int(ticks)])) => (micros, ticks),
        _ => return Err(unexpected_reply("the backlog of a rate limiter", reply)),
    };
    Ok(Some(u128::from(micros.unsigned_abs()) * u128::from(request.ticks) + u128::from(ticks.unsigned_abs())))
}

fn fill_many(fills: &[FillRequest], publish: &str) -> Cmd {
    let bytes: usize = fills.iter().map(|fill| fill.entry.key.len() + fill.entry.bytes.len() + 32).sum();
    let mut command = Cmd::with_capacity(4 + 5 * fills.len(), 64 + bytes);
    command.arg("EVALSHA").arg(super::ENTRY_FILL_MANY.digest()).arg(fills.len());
    for fill in fills {
        command.arg(&fill.entry.key);
    }
    for fill in fills {
        command.arg(&fill.entry.bytes[..]);
    }
    command.arg(publish);
    let terms = fills.iter().map(|fill| (fill.replaces.claim(), fill.kept, fill.due));
    let are_alike = terms.clone().zip(terms.clone().skip(1)).all(|(one, next)| one == next);
    for (claim, kept, due) in terms.take(if are_alike { 1 } else { fills.len() }) {
        // No entry has a claim of this length.
        command.arg(claim.map(Claim::to_bytes).as_ref().map_or(&b"no claim at all"[..], |claim| &claim[..]));
        command.arg(time_or_empty(kept)).arg(time_or_empty(due));
    }
    command
}

/// The placeholder with this claim; no bytes without one.
pub(crate) fn placeholder(claim: Option<Claim>) -> Bytes {
    // An empty payload is never too large.
    claim.and_then(|claim| Envelope::vacant(claim).seal(&[]).ok()).unwrap_or_default()
}

/// Parses the reply of `entry_claim.lua`.
pub(crate) fn claim_outcome(reply: Value, request: &ClaimRequest) -> Result<ClaimOutcome, RequestError> {
    let Value::Array(mut parts) = reply else { return Err(unexpected_reply("the state of an entry", &reply)) };
    let sent = match parts.pop() {
        Some(Value::BulkString(bytes)) => Some(Bytes::from(bytes)),
        other => {
            parts.extend(other);
            None
        }
    };
    // The reply omits bytes that the request has.
    let bytes = || {
        let bytes = sent.or_else(|| request.seen.clone());
        bytes.ok_or_else(|| RequestError::Unexpected("the reply leaves out the bytes of an entry".into()))
    };
    match parts.as_slice() {
        [Value::Int(0)] => Ok(ClaimOutcome::Absent),
        [Value::Int(1)] => Ok(ClaimOutcome::Hit(bytes()?)),
        [Value::Int(2)] => Ok(ClaimOutcome::Yours { stale: None }),
        [Value::Int(2), Value::Int(kept)] => {
            Ok(ClaimOutcome::Yours { stale: Some(StaleValue { bytes: bytes()?, kept: time_left(*kept) }) })
        }
        [Value::Int(3), Value::Int(left)] => {
            Ok(ClaimOutcome::Busy { lease_left: Duration::from_millis(u64::try_from(*left).unwrap_or(0)) })
        }
        [Value::Int(4), Value::Int(size)] => Ok(ClaimOutcome::TooLarge(usize::try_from(*size).unwrap_or(usize::MAX))),
        _ => Err(unexpected_reply("the state of an entry", &Value::Array(parts))),
    }
}

/// The reply of `entry_ttl.lua`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum EntryTtl {
    /// The time to live of an entry, or that there is none, and its tags.
    Entry(Ttl, Vec<Tag>),
    /// The time to live of a placeholder or failure.
    NoValue(Ttl),
}

/// Parses the reply of `entry_ttl.lua`.
pub(crate) fn entry_ttl(reply: &Value) -> Result<EntryTtl, RequestError> {
    let ttl = |left| match left {
        -2 => Ttl::Absent,
        left => time_left(left).map_or(Ttl::Persistent, Ttl::Remaining),
    };
    match reply {
        Value::Array(parts) => match parts.as_slice() {
            [Value::Int(-2), Value::Int(left)] => Ok(EntryTtl::NoValue(ttl(*left))),
            [Value::Int(left), Value::BulkString(head)] => Ok(EntryTtl::Entry(ttl(*left), tags(head))),
            _ => Err(unexpected_reply("the remaining time of an entry", reply)),
        },
        left => Ok(EntryTtl::Entry(ttl(integer(left)?), Vec::new())),
    }
}

/// Parses the reply of `tag_begin.lua`.
pub(crate) fn tag_version(reply: &Value) -> Result<TagVersion, RequestError> {
    let strange = || unexpected_reply("the generation of a tag", reply);
    let Value::Array(parts) = reply else { return Err(strange()) };
    let [Value::BulkString(generation), Value::Int(ago)] = parts.as_slice() else { return Err(strange()) };
    let generation = generation.as_slice().try_into().ok().and_then(Generation::of_bytes).ok_or_else(strange)?;
    Ok(TagVersion { generation, invalidated: u64::try_from(*ago).ok().map(Duration::from_micros) })
}
