//! Lists entries, one bounded batch at a time.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use redis::Value;

use crate::envelope::has_no_value;
use crate::store::Ttl;
use crate::store::browse::{Browse, HEAD, ScanCallback, ScannedDetails, ScannedEntry};
use crate::store::redis::RedisStore;
use crate::store::redis::connection::request_error::{RequestError, integer, unexpected_reply};
use crate::store::redis::executor::Executor;
use crate::store::redis::scripts::entry_script::{self, EntryScript, EntryTtl};
use crate::store::redis::scripts::request::Request;
use crate::store::redis::sweep::{Visitor, escaped, sweep};

/// One listing of all servers.
struct Listing<'a> {
    store: &'a RedisStore,
    which: Browse<'a>,
    /// How many more entries to describe.
    closely: AtomicU64,
    over: AtomicBool,
    callback: Mutex<ScanCallback<'a>>,
}

/// Lists the matching entries of all servers in parallel.
pub(crate) async fn browse(store: &RedisStore, which: Browse<'_>, callback: ScanCallback<'_>) -> Result<(), RequestError> {
    let listing = Listing {
        store,
        which,
        closely: AtomicU64::new(which.closely),
        over: AtomicBool::new(false),
        callback: Mutex::new(callback),
    };
    let pattern = format!("{}{}", escaped(which.prefix), which.hint.as_redis_pattern());
    sweep(&store.executor, which.prefix, &pattern, &listing).await
}

impl Visitor for Listing<'_> {
    async fn visit(&self, keys: Vec<String>) -> Result<(), RequestError> {
        let ours = |key: &String| key.strip_prefix(self.which.prefix).is_some_and(self.which.chosen);
        let keys: Vec<_> = keys.into_iter().filter(ours).collect();
        if keys.is_empty() {
            return Ok(());
        }
        let seen = if self.closely.load(Ordering::Relaxed) > 0 {
            self.store.warn_of_touches().await;
            let seen = describe(&self.store.executor, keys).await?;
            let closely = |left: u64| Some(left.saturating_sub(seen.len() as u64));
            let _ = self.closely.try_update(Ordering::Relaxed, Ordering::Relaxed, closely);
            seen
        } else {
            keys.into_iter().map(|key| ScannedEntry { key, about: None }).collect()
        };
        let answer = (*self.callback.lock().unwrap_or_else(PoisonError::into_inner))(seen);
        if answer.await == ControlFlow::Break(()) {
            self.over.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }
}

/// Describes those of these entries that still exist.
async fn describe(executor: &Executor, keys: Vec<String>) -> Result<Vec<ScannedEntry>, RequestError> {
    let requests =
        keys.iter().flat_map(|key| [Request::Start(key, HEAD), Request::Length(key), Request::Entry(EntryScript::Ttl(key))]);
    let mut replies = executor.call_all(requests).await.into_iter();
    let mut seen = Vec::with_capacity(keys.len());
    for key in keys {
        let (Some(head), Some(length), Some(left)) = (replies.next(), replies.next(), replies.next()) else { break };
        let about = match (head, length) {
            // A key that is not an entry does not hide the others.
            (Err(fault), _) | (_, Err(fault)) if fault.code() == "WRONGTYPE" => {
                tracing::debug!(key, "not an entry");
                continue;
            }
            (head, length) => about(head?, &length?, &left?)?,
        };
        if about.is_some() {
            seen.push(ScannedEntry { key, about });
        }
    }
    Ok(seen)
}

/// Describes an entry; `None` if it has gone in the meantime.
fn about(head: Value, length: &Value, left: &Value) -> Result<Option<ScannedDetails>, RequestError> {
    let Value::BulkString(head) = head else { return Err(unexpected_reply("bytes", &head)) };
    let (ttl, tags) = match entry_script::entry_ttl(left)? {
        EntryTtl::Entry(ttl, tags) => (ttl, tags),
        // It was an entry when its first bytes were read, and no longer is one.
        EntryTtl::NoValue(_) if !has_no_value(&head) => return Ok(None),
        EntryTtl::NoValue(ttl) => (ttl, Vec::new()),
    };
    let tags = tags.into_iter().map(|tag| tag.name).collect();
    let about = ScannedDetails { bytes: integer(length)?.unsigned_abs(), head: Bytes::from(head), ttl, tags };
    Ok((ttl != Ttl::Absent).then_some(about))
}
