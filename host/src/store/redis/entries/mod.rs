//! The operations on entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use redis::Value;
use tokio::sync::mpsc;

use super::connection::request_error::{RequestError, integer, unexpected_reply};
use super::scripts::entry_script::{self, Condition, EntryScript, EntryTtl};
use super::scripts::request::Request;
use super::{RedisStore, proxy};
use crate::clock::Millis;
use crate::envelope::{Generation, Tag};
use crate::error::{Corrupt, Error, Invalid};
use crate::glob::Glob;
use crate::store::browse::{Browse, ScanCallback};
use crate::store::entries::within;
use crate::store::{
    AddRequest, ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Entry, EntryStore, FillRequest, InvalidationListener,
    LockKeys, Reply, SwapRequest, TagRequest, TagVersion, TakeRequest, Token, TouchOutcome, TouchRequest, Tracking, Ttl, Watch,
};

mod browse;
mod delete_matching;
mod fill;
pub(super) mod tracking;

impl EntryStore for RedisStore {
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Bytes>> {
        async move { bytes(self.ask(Request::Get(key)).await?).map_err(|fault| self.error(fault, key)) }.boxed()
    }

    fn get_many<'a>(&'a self, keys: &'a [String]) -> Reply<'a, Vec<Option<Bytes>>> {
        async move {
            let replies = self.executor.call_all(keys.iter().map(|key| Request::Get(key))).await;
            keys.iter().zip(replies).map(|(key, reply)| reply.and_then(bytes).map_err(|fault| self.error(fault, key))).collect()
        }
        .boxed()
    }

    fn get_within<'a>(&'a self, keys: &'a [String], sizes: &'a [usize]) -> Reply<'a, Vec<Result<Option<Bytes>, usize>>> {
        async move {
            // One byte more than wanted shows whether there is more.
            let starts = keys.iter().zip(sizes).map(|(key, size)| Request::Start(key, size.saturating_add(1)));
            let replies = self.executor.call_all(starts).await;
            let found = keys.iter().zip(replies).zip(sizes).map(|((key, reply), size)| {
                let stored = reply.and_then(bytes).map_err(|fault| self.error(fault, key))?;
                Ok(within((stored.filter(|stored| !stored.is_empty()), size)))
            });
            let mut found = found.collect::<Result<Vec<_>, Error>>()?;
            let large = || keys.iter().zip(&found).filter(|(_, found)| found.is_err()).map(|(key, _)| key);
            let lengths = self.executor.call_all(large().map(|key| Request::Length(key))).await;
            let lengths = large().zip(lengths).map(|(key, length)| {
                let length = length.and_then(|length| integer(&length)).map_err(|fault| self.error(fault, key))?;
                Ok(usize::try_from(length).unwrap_or(0))
            });
            let lengths = lengths.collect::<Result<Vec<_>, Error>>()?;
            for (size, length) in found.iter_mut().filter_map(|found| found.as_mut().err()).zip(lengths) {
                *size = length.max(*size);
            }
            Ok(found)
        }
        .boxed()
    }

    fn get_starts<'a>(&'a self, keys: &'a [String], size: usize) -> Reply<'a, Vec<Option<Bytes>>> {
        async move {
            self.warn_of_touches().await;
            let replies = self.executor.call_all(keys.iter().map(|key| Request::Start(key, size))).await;
            let starts = keys.iter().zip(replies).map(|(key, reply)| match reply.and_then(bytes) {
                Ok(start) => Ok(start.filter(|start| !start.is_empty())),
                Err(fault) if fault.code() == "WRONGTYPE" => Ok(None),
                Err(fault) => Err(self.error(fault, key)),
            });
            starts.collect()
        }
        .boxed()
    }

    fn set<'a>(&'a self, entry: &'a Entry, expire: Option<Millis>) -> Reply<'a, ()> {
        self.ask(Request::Set(entry, expire)).map(|reply| reply.map(drop)).boxed()
    }

    fn set_many<'a>(&'a self, entries: &'a [Entry], expire: Option<Millis>) -> Reply<'a, ()> {
        async move {
            let replies = self.executor.call_all(entries.iter().map(|entry| Request::Set(entry, expire))).await;
            entries
                .iter()
                .zip(replies)
                .try_for_each(|(entry, reply)| reply.map(drop).map_err(|fault| self.error(fault, &entry.key)))
        }
        .boxed()
    }

    fn claim<'a>(&'a self, key: &'a str, request: &'a ClaimRequest) -> Reply<'a, ClaimOutcome> {
        async move {
            let reply = self.ask(Request::Entry(EntryScript::Claim(key, request, None))).await?;
            let outcome = entry_script::claim_outcome(reply, request).and_then(|outcome| {
                outcome.map_err(|_| RequestError::Unexpected("the reply leaves out an entry that was asked for".into()))
            });
            outcome.map_err(|fault| self.error(fault, key))
        }
        .boxed()
    }

    fn claim_within<'a>(
        &'a self,
        key: &'a str,
        request: &'a ClaimRequest,
        size: usize,
    ) -> Reply<'a, Result<ClaimOutcome, usize>> {
        async move {
            let reply = self.ask(Request::Entry(EntryScript::Claim(key, request, Some(size)))).await?;
            entry_script::claim_outcome(reply, request).map_err(|fault| self.error(fault, key))
        }
        .boxed()
    }

    fn claim_missing<'a>(
        &'a self,
        keys: &'a [&'a str],
        request: &'a ClaimRequest,
        size: Option<usize>,
    ) -> BoxFuture<'a, Vec<Result<Result<ClaimOutcome, usize>, Error>>> {
        async move {
            let placeholder = entry_script::placeholder(request.cold.then_some(request.claim));
            let placed = if request.cold {
                self.executor.call_all(keys.iter().map(|key| Request::SetNew(key, &placeholder, request.lease))).await
            } else {
                vec![Ok(Value::Nil); keys.len()]
            };
            // The script tells what is there. That can be this very placeholder, if the first reply was lost.
            let taken = keys.iter().zip(&placed).filter(|(_, placed)| matches!(placed, Ok(Value::Nil)));
            let scripts: Vec<_> = taken.map(|(key, _)| Request::Entry(EntryScript::Claim(key, request, size))).collect();
            let mut replies = self.executor.call_all(scripts.into_iter()).await.into_iter();
            let outcomes = keys.iter().zip(placed).map(|(key, placed)| {
                let outcome = placed.and_then(|placed| match placed {
                    Value::Okay => Ok(Ok(ClaimOutcome::Yours { stale: None })),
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

    fn prolong<'a>(&'a self, renewal: ClaimRenewal<'a>) -> Reply<'a, bool> {
        async move { Ok(self.number(Request::Entry(EntryScript::Renew(renewal))).await? != 0) }.boxed()
    }

    fn abandon<'a>(&'a self, release: ClaimRelease<'a>) -> Reply<'a, bool> {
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

    fn left<'a>(&'a self, key: &'a str) -> Reply<'a, (Ttl, Vec<Tag>)> {
        async move {
            let reply = self.ask(Request::Entry(EntryScript::Ttl(key))).await?;
            Ok(match entry_script::entry_ttl(&reply).map_err(|fault| self.error(fault, key))? {
                EntryTtl::Entry(ttl, tags) => (ttl, tags),
                EntryTtl::NoValue(_) => (Ttl::Absent, Vec::new()),
            })
        }
        .boxed()
    }

    fn discard<'a>(&'a self, key: &'a str, seen: &'a Bytes) -> Reply<'a, ()> {
        async move {
            let script = EntryScript::Discard(key, seen, self.waiter().publish, None);
            self.number(Request::Entry(script)).await.map(drop)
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

    fn increment<'a>(&'a self, key: &'a str, by: i64, expire: Option<Millis>) -> Reply<'a, i64> {
        async move {
            let sum = bytes(self.ask(Request::Entry(EntryScript::Increment(key, by, expire))).await?);
            let sum = sum.map_err(|fault| self.error(fault, key))?;
            let sum = sum.and_then(|sum| std::str::from_utf8(&sum).ok()?.parse().ok());
            sum.ok_or_else(|| Invalid::NotANumber { key: key.to_owned() }.into())
        }
        .boxed()
    }

    fn replace<'a>(&'a self, entry: &'a Entry, seen: Option<&'a Bytes>, expire: Option<Millis>) -> Reply<'a, bool> {
        self.swap(SwapRequest::exact(entry, seen, expire))
    }

    fn swap<'a>(&'a self, request: SwapRequest<'a>) -> Reply<'a, bool> {
        async move {
            let reply = self.write_once(EntryScript::Swap(&request, self.waiter().publish, None)).await?;
            Ok(integer(&reply).map_err(|fault| self.error(fault, request.key))? != 0)
        }
        .boxed()
    }

    fn has_all_keys(&self) -> bool {
        proxy::has_all_keys(&self.executor) && !self.has_shards.load(Ordering::Relaxed)
    }

    fn swap_if_held<'a>(&'a self, request: SwapRequest<'a>, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, bool> {
        async move {
            let condition = Condition { key: lock.key(), value: token.as_str().as_bytes() };
            self.write_if(EntryScript::Swap(&request, self.waiter().publish, Some(&condition))).await
        }
        .boxed()
    }

    fn discard_if_invalidated<'a>(
        &'a self,
        key: &'a str,
        seen: &'a Bytes,
        tag: &'a str,
        generation: Generation,
    ) -> Reply<'a, ()> {
        async move {
            let condition = Condition { key: tag, value: &generation.to_bytes() };
            self.write_if(EntryScript::Discard(key, seen, self.waiter().publish, Some(&condition))).await.map(drop)
        }
        .boxed()
    }

    fn swap_many<'a>(&'a self, requests: &'a [SwapRequest<'a>]) -> Reply<'a, Vec<bool>> {
        async move {
            let publish = self.waiter().publish;
            let scripts: Vec<_> = requests.iter().map(|swap| Request::Entry(EntryScript::Swap(swap, publish, None))).collect();
            let replies = self.executor.call_all(scripts.into_iter()).await;
            let swapped = requests.iter().zip(replies).map(|(swap, reply)| {
                Ok(reply.and_then(|reply| integer(&reply)).map_err(|fault| self.error(fault, swap.key))? != 0)
            });
            swapped.collect()
        }
        .boxed()
    }

    fn add_to_counter<'a>(&'a self, key: &'a str, request: &'a AddRequest) -> Reply<'a, Option<i64>> {
        self.add(EntryScript::Add(key, request)).boxed()
    }

    fn add_to_claimable_counter<'a>(&'a self, key: &'a str, request: &'a AddRequest, tags: &'a [Tag]) -> Reply<'a, Option<i64>> {
        self.add(EntryScript::AddClaimable(key, request, tags, self.waiter().publish)).boxed()
    }

    fn touch_entry<'a>(&'a self, key: &'a str, request: &'a TouchRequest) -> Reply<'a, TouchOutcome> {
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

    fn browse<'a>(&'a self, which: Browse<'a>, tell: ScanCallback<'a>) -> Reply<'a, ()> {
        async move { browse::browse(self.untouching(), which, tell).await.map_err(|fault| self.error(fault, which.prefix)) }
            .boxed()
    }

    fn scan_keys<'a>(&'a self, prefix: &'a str, hint: &'a Glob, pages: mpsc::Sender<Vec<String>>) -> Reply<'a, ()> {
        async move { browse::scan(&self.executor, prefix, hint, &pages).await.map_err(|fault| self.error(fault, prefix)) }.boxed()
    }

    fn track(&self, prefix: &str, mirror: Arc<dyn InvalidationListener>) -> Option<Tracking> {
        Some(Tracking::new(self.tracker.track(prefix, mirror)))
    }
}

impl RedisStore {
    /// Runs a script that adds to a counter. `None` if it has declined.
    async fn add(&self, script: EntryScript<'_>) -> Result<Option<i64>, Error> {
        match self.write_once(script).await? {
            Value::Nil => Ok(None),
            sum => integer(&sum).map(Some).map_err(|fault| self.error(fault, script.key())),
        }
    }

    /// Runs a script that is not repeated after a lost reply. So a refusal of the server proves that it has not happened.
    async fn write_once(&self, script: EntryScript<'_>) -> Result<Value, Error> {
        self.executor.call(&Request::Entry(script)).await.map_err(|fault| self.write_error(fault, script.key()))
    }

    /// Runs a script with a condition, and returns whether it has written. A server may refuse the two keys together.
    async fn write_if(&self, script: EntryScript<'_>) -> Result<bool, Error> {
        match self.executor.call(&Request::Entry(script)).await {
            Ok(reply) => Ok(integer(&reply).map_err(|fault| self.error(fault, script.key()))? != 0),
            Err(fault) if fault.code() == "CROSSSLOT" => {
                self.has_shards.store(true, Ordering::Relaxed);
                Ok(false)
            }
            // The user can have the two keys through different selectors.
            Err(fault) if fault.code() == "NOPERM" => Ok(false),
            Err(fault) => Err(self.write_error(fault, script.key())),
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
