//! The operations on entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use redis::Value;

use super::RedisStore;
use super::connection::request_error::{RequestError, integer, unexpected_reply};
use super::scripts::entry_script::{self, EntryScript, EntryTtl};
use super::scripts::request::Request;
use crate::clock::Millis;
use crate::envelope::Tag;
use crate::error::{Corrupt, Error};
use crate::glob::Glob;
use crate::store::browse::{Browse, ScanCallback};
use crate::store::{
    ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Counter, DiscardRequest, Entry, EntryStore, FillRequest,
    IncrementRequest, InvalidationListener, Presence, ReadLimit, ReadOutcome, Reply, SwapRequest, TagRequest, TagVersion,
    TakeRequest, TouchOutcome, TouchRequest, Tracking, Ttl, Watch,
};

mod browse;
mod delete_matching;
mod fill;
pub(super) mod tracking;

impl EntryStore for RedisStore {
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Bytes>> {
        async move { bytes(self.ask(Request::Get(key)).await?).map_err(|fault| self.error(fault, key)) }.boxed()
    }

    fn get_many<'a>(&'a self, keys: &'a [String], limit: ReadLimit<'a>) -> Reply<'a, Vec<ReadOutcome>> {
        async move {
            let (is_whole, is_start) = (matches!(limit, ReadLimit::Whole), matches!(limit, ReadLimit::Start(_)));
            if is_start {
                self.warn_of_touches().await;
            }
            let requests = keys.iter().enumerate().map(|(position, key)| match limit {
                ReadLimit::Whole => Request::Get(key),
                // One byte more than wanted shows whether there is more.
                ReadLimit::Within(sizes) => Request::Start(key, sizes.get(position).map_or(0, |size| size.saturating_add(1))),
                ReadLimit::Start(size) => Request::Start(key, size),
            });
            let mut found = Vec::with_capacity(keys.len());
            for (key, reply) in keys.iter().zip(self.executor.call_all(requests).await) {
                found.push(match reply.and_then(bytes) {
                    // `GETRANGE` gives no bytes for a missing key.
                    Ok(stored) => limit.apply(found.len(), stored.filter(|stored| is_whole || !stored.is_empty())),
                    Err(fault) if is_start && fault.code() == "WRONGTYPE" => ReadOutcome::Absent,
                    Err(fault) => return Err(self.error(fault, key)),
                });
            }
            let mut large = Vec::new();
            for (key, found) in keys.iter().zip(&mut found) {
                if let ReadOutcome::TooLarge(size) = found {
                    large.push((key, size));
                }
            }
            let requests: Vec<_> = large.iter().map(|(key, _)| Request::Length(key)).collect();
            let lengths = self.executor.call_all(requests.into_iter()).await;
            for ((key, size), length) in large.into_iter().zip(lengths) {
                let length = length.and_then(|length| integer(&length)).map_err(|fault| self.error(fault, key))?;
                *size = usize::try_from(length).unwrap_or(0).max(*size);
            }
            Ok(found)
        }
        .boxed()
    }

    fn set<'a>(&'a self, entries: &'a [Entry], expire: Option<Millis>) -> Reply<'a, ()> {
        // Here and below, a single request builds no lists.
        if let [entry] = entries {
            return self.ask(Request::Set(entry, expire)).map(|reply| reply.map(drop)).boxed();
        }
        async move {
            let replies = self.executor.call_all(entries.iter().map(|entry| Request::Set(entry, expire))).await;
            entries
                .iter()
                .zip(replies)
                .try_for_each(|(entry, reply)| reply.map(drop).map_err(|fault| self.error(fault, &entry.key)))
        }
        .boxed()
    }

    fn claim<'a>(&'a self, keys: &'a [&'a str], request: &'a ClaimRequest) -> BoxFuture<'a, Vec<Result<ClaimOutcome, Error>>> {
        if let ([key], Presence::Any) = (keys, request.presence) {
            return Box::pin(async move {
                let reply = self.executor.call(&Request::Entry(EntryScript::Claim(key, request))).await;
                vec![reply.and_then(|reply| entry_script::claim_outcome(reply, request)).map_err(|fault| self.error(fault, key))]
            });
        }
        async move {
            let placeholder = entry_script::placeholder(request.cold.then_some(request.claim));
            let placed = if request.cold && request.presence != Presence::Any {
                self.executor.call_all(keys.iter().map(|key| Request::SetNew(key, &placeholder, request.lease))).await
            } else {
                vec![Ok(Value::Nil); keys.len()]
            };
            // The script tells what is there. That can be this very placeholder, if the first reply was lost.
            let asks = request.presence != Presence::OnlyMissing;
            let taken = keys.iter().zip(&placed).filter(|(_, placed)| asks && matches!(placed, Ok(Value::Nil)));
            let scripts: Vec<_> = taken.map(|(key, _)| Request::Entry(EntryScript::Claim(key, request))).collect();
            let mut replies = self.executor.call_all(scripts.into_iter()).await.into_iter();
            let outcomes = keys.iter().zip(placed).map(|(key, placed)| {
                let outcome = placed.and_then(|placed| match placed {
                    Value::Okay => Ok(ClaimOutcome::Yours { stale: None }),
                    Value::Nil if !asks => Ok(ClaimOutcome::Exists),
                    Value::Nil => entry_script::claim_outcome(replies.next().unwrap_or(Ok(Value::Nil))?, request),
                    other => Err(unexpected_reply("OK or nil", &other)),
                });
                outcome.map_err(|fault| self.error(fault, key))
            });
            outcomes.collect()
        }
        .boxed()
    }

    fn fill<'a>(&'a self, fills: &'a [FillRequest]) -> BoxFuture<'a, Vec<Result<bool, Error>>> {
        self.fill_all(fills).boxed()
    }

    fn renew_claim<'a>(&'a self, renewal: ClaimRenewal<'a>) -> Reply<'a, bool> {
        async move { Ok(self.number(Request::Entry(EntryScript::Renew(renewal))).await? != 0) }.boxed()
    }

    fn release_claim<'a>(&'a self, release: ClaimRelease<'a>) -> Reply<'a, bool> {
        async move {
            let script = EntryScript::Abandon(release, self.waiter().publish);
            Ok(self.number(Request::Entry(script)).await? != 0)
        }
        .boxed()
    }

    fn watch_entry<'a>(&'a self, key: &'a str) -> Reply<'a, Watch> {
        async move {
            self.executor.is_there(Some(key)).map_err(|fault| self.error(fault, key))?;
            self.subscriptions.watch(key).await.map_err(|fault| self.error(fault, key))
        }
        .boxed()
    }

    fn announce_step_back<'a>(&'a self, key: &'a str) -> Reply<'a, usize> {
        async move {
            self.executor.is_there(Some(key)).map_err(|fault| self.error(fault, key))?;
            self.subscriptions.announce_step_back(key).await.map_err(|fault| self.error(fault, key))
        }
        .boxed()
    }

    fn ttl_and_tags<'a>(&'a self, key: &'a str) -> Reply<'a, (Ttl, Vec<Tag>)> {
        async move {
            let reply = self.ask(Request::Entry(EntryScript::Ttl(key))).await?;
            Ok(match entry_script::entry_ttl(&reply).map_err(|fault| self.error(fault, key))? {
                EntryTtl::Entry(ttl, tags) => (ttl, tags),
                EntryTtl::NoValue(_) => (Ttl::Absent, Vec::new()),
            })
        }
        .boxed()
    }

    fn discard<'a>(&'a self, request: DiscardRequest<'a>) -> Reply<'a, ()> {
        async move {
            let reply = self.executor.call(&Request::Entry(EntryScript::Discard(&request, self.waiter().publish))).await;
            self.has_written(reply, request.unless_current.is_some()).map(drop).map_err(|fault| self.error(fault, request.key))
        }
        .boxed()
    }

    fn tag<'a>(&'a self, tags: &'a [TagRequest]) -> Reply<'a, Vec<TagVersion>> {
        async move {
            let replies = self.executor.call_all(tags.iter().map(|tag| Request::Entry(EntryScript::Tag(tag)))).await;
            let tagged = |(tag, reply): (&TagRequest, Result<Value, RequestError>)| {
                reply.and_then(|reply| entry_script::tag_version(&reply)).map_err(|fault| self.error(fault, &tag.key))
            };
            tags.iter().zip(replies).map(tagged).collect()
        }
        .boxed()
    }

    fn invalidate<'a>(&'a self, tag: &'a str) -> Reply<'a, bool> {
        async move { Ok(self.number(Request::Entry(EntryScript::Invalidate(tag))).await? != 0) }.boxed()
    }

    fn increment<'a>(&'a self, request: &'a IncrementRequest<'a>) -> Reply<'a, Option<i64>> {
        async move {
            let sum = match (self.write_once(EntryScript::Increment(request, self.waiter().publish)).await?, request.counter) {
                (Value::Nil, _) => Ok(None),
                (sum, Counter::Bare) => bytes(sum).map(|sum| std::str::from_utf8(&sum?).ok()?.parse().ok()),
                (sum, _) => integer(&sum).map(Some),
            };
            sum.map_err(|fault| self.error(fault, request.key))
        }
        .boxed()
    }

    fn swap<'a>(&'a self, requests: &'a [SwapRequest<'a>]) -> Reply<'a, Vec<usize>> {
        let publish = self.waiter().publish;
        if let [swap] = requests {
            return Box::pin(async move {
                let reply = self.executor.call(&Request::Entry(EntryScript::Swap(swap, publish))).await;
                let is_done =
                    self.has_written(reply, swap.if_held.is_some()).map_err(|fault| self.write_error(fault, swap.key))?;
                Ok(if is_done { Vec::new() } else { vec![0] })
            });
        }
        async move {
            let scripts: Vec<_> = requests.iter().map(|swap| Request::Entry(EntryScript::Swap(swap, publish))).collect();
            let mut conflicts = Vec::new();
            for (position, (swap, reply)) in requests.iter().zip(self.executor.call_all(scripts.into_iter()).await).enumerate() {
                if !self.has_written(reply, swap.if_held.is_some()).map_err(|fault| self.error(fault, swap.key))? {
                    conflicts.push(position);
                }
            }
            Ok(conflicts)
        }
        .boxed()
    }

    fn touch<'a>(&'a self, key: &'a str, request: &'a TouchRequest) -> Reply<'a, TouchOutcome> {
        async move {
            let reply = self.write_once(EntryScript::Touch(key, request)).await?;
            entry_script::touch_outcome(&reply).map_err(|fault| self.error(fault, key))
        }
        .boxed()
    }

    fn take<'a>(&'a self, key: &'a str, request: &'a TakeRequest) -> Reply<'a, u128> {
        async move {
            let reply = self.write_once(EntryScript::Take(key, request)).await?;
            let backlog = entry_script::backlog(&reply, request).map_err(|fault| self.error(fault, key))?;
            backlog.ok_or_else(|| Corrupt::Foreign { key: key.to_owned() }.into())
        }
        .boxed()
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Reply<'a, u64> {
        async move {
            let publish = self.waiter().publish;
            let replies = self.executor.call_all(keys.iter().map(|key| Request::Entry(EntryScript::Delete(key, publish)))).await;
            let counts = keys.iter().zip(replies).map(|(key, reply)| {
                let count = reply.and_then(|reply| integer(&reply)).map_err(|fault| self.error(fault, key))?;
                Ok(count.unsigned_abs())
            });
            counts.sum()
        }
        .boxed()
    }

    fn delete_matching<'a>(
        &'a self,
        prefix: &'a str,
        hint: &'a Glob,
        chosen: &'a (dyn Fn(&str) -> bool + Send + Sync),
    ) -> Reply<'a, u64> {
        async move {
            self.executor.is_there(None).map_err(|fault| self.error(fault, prefix))?;
            let deleted = delete_matching::delete_matching(&self.executor, prefix, hint, chosen).await;
            deleted.map_err(|fault| self.error(fault, prefix))
        }
        .boxed()
    }

    fn scan<'a>(&'a self, which: Browse<'a>, tell: ScanCallback<'a>) -> Reply<'a, ()> {
        async move { browse::browse(self.untouching(), which, tell).await.map_err(|fault| self.error(fault, which.prefix)) }
            .boxed()
    }

    fn track(&self, prefix: &str, mirror: Arc<dyn InvalidationListener>) -> Option<Tracking> {
        Some(Tracking::new(self.tracker.track(prefix, mirror)))
    }
}

impl RedisStore {
    /// Runs a script that is not repeated after a lost reply. So a refusal of the server proves that it has not happened.
    async fn write_once(&self, script: EntryScript<'_>) -> Result<Value, Error> {
        self.executor.call(&Request::Entry(script)).await.map_err(|fault| self.write_error(fault, script.key()))
    }

    /// Whether a script has written. A server may refuse one that has a condition, because of its further keys.
    fn has_written(&self, reply: Result<Value, RequestError>, has_condition: bool) -> Result<bool, RequestError> {
        match reply {
            // A proxy can have shards, and the user can have the keys through different selectors.
            Err(fault) if has_condition && matches!(fault.code(), "CROSSSLOT" | "NOPERM") => {
                self.has_shards.store(true, Ordering::Relaxed);
                Ok(false)
            }
            reply => Ok(integer(&reply?)? != 0),
        }
    }

    fn write_error(&self, fault: RequestError, key: &str) -> Error {
        let (is_uncertain, error) = (fault.leaves_stray_request(), self.error(fault, key));
        if is_uncertain { error } else { error.not_written() }
    }
}

/// A reply that is bytes or nil.
fn bytes(reply: Value) -> Result<Option<Bytes>, RequestError> {
    match reply {
        Value::Nil => Ok(None),
        // Takes over the driver's buffer without copying it.
        Value::BulkString(bytes) => Ok(Some(bytes.into())),
        other => Err(unexpected_reply("bytes", &other)),
    }
}
