//! Lists entries, one bounded batch at a time.

use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::FutureExt as _;
use redis::Value;

use crate::envelope::has_no_value;
use crate::store::Ttl;
use crate::store::browse::{Browse, HEAD, ScanCallback, ScannedDetails, ScannedEntry};
use crate::store::redis::RedisStore;
use crate::store::redis::connection::request_error::{RequestError, integer, unexpected_reply};
use crate::store::redis::executor::Executor;
use crate::store::redis::scripts::entry_script::{self, EntryScript, EntryTtl};
use crate::store::redis::scripts::request::Request;
use crate::store::redis::sweep::{escaped, sweep};
use crate::util::lock;

/// Lists the matching entries of all servers in parallel.
pub(crate) async fn browse(store: &RedisStore, which: Browse<'_>, callback: ScanCallback<'_>) -> Result<(), RequestError> {
    // How many more entries to describe.
    let closely = &AtomicU64::new(which.closely);
    let callback = &Mutex::new(callback);
    let visit = |mut keys: Vec<String>| async move {
        keys.retain(|key| key.strip_prefix(which.prefix).is_some_and(which.chosen));
        if keys.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        let seen = if closely.load(Ordering::Relaxed) > 0 {
            store.warn_of_touches().await;
            let seen = describe(&store.executor, keys).await?;
            closely.update(Ordering::Relaxed, Ordering::Relaxed, |left| left.saturating_sub(seen.len() as u64));
            seen
        } else {
            keys.into_iter().map(|key| ScannedEntry { key, about: None }).collect()
        };
        let answer = (*lock(callback))(seen);
        Ok(answer.await)
    };
    let pattern = format!("{}{}", escaped(which.prefix), which.hint.as_redis_pattern());
    sweep(&store.executor, which.prefix, &pattern, &|keys| visit(keys).boxed()).await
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
