//! Deletes entries by prefix and pattern.

use std::sync::atomic::{AtomicU64, Ordering};

use redis::Value;

use crate::glob::Glob;
use crate::names::is_tag;
use crate::store::redis::connection::request_error::{RequestError, integer};
use crate::store::redis::executor::Executor;
use crate::store::redis::scripts::entry_script::EntryScript;
use crate::store::redis::scripts::request::Request;
use crate::store::redis::sweep::{Visitor, escaped, sweep};

/// How many entries a server deletes in one pipeline. It answers a whole pipeline before it turns to other clients.
const DELETIONS: usize = 50;

/// Selects keys by their part after the prefix.
pub(super) type Chosen<'a> = &'a (dyn Fn(&str) -> bool + Send + Sync);

/// Deletes the selected entries whose keys begin with `prefix` on all servers in parallel, and returns their number. Tags are
/// invalidated.
pub(super) async fn delete_matching(
    executor: &Executor,
    prefix: &str,
    hint: &Glob,
    chosen: Chosen<'_>,
) -> Result<u64, RequestError> {
    let pattern = format!("{}{}", escaped(prefix), hint.as_redis_pattern());
    let deleting = Deleting { executor, prefix, chosen, deleted: AtomicU64::new(0) };
    sweep(executor, prefix, &pattern, &deleting).await?;
    Ok(deleting.deleted.into_inner())
}

struct Deleting<'a> {
    executor: &'a Executor,
    prefix: &'a str,
    chosen: Chosen<'a>,
    /// The number of deleted entries. A deleted key is not found again, so each counts once.
    deleted: AtomicU64,
}

impl Visitor for Deleting<'_> {
    async fn visit(&self, keys: Vec<String>) -> Result<(), RequestError> {
        let ours = keys.iter().filter(|key| key.strip_prefix(self.prefix).is_some_and(self.chosen));
        let (tags, entries): (Vec<_>, Vec<_>) = ours.partition(|key| key.strip_prefix(self.prefix).is_some_and(is_tag));
        for some in entries.chunks(DELETIONS) {
            let replies = self.executor.call_all(some.iter().map(|key| self.delete(key))).await;
            replies.into_iter().map(|reply| self.count(reply)).fold(Ok(()), Result::and)?;
        }
        for some in tags.chunks(DELETIONS) {
            let invalidate = some.iter().map(|key| Request::Entry(EntryScript::Invalidate(key)));
            for (key, reply) in some.iter().zip(self.executor.call_all(invalidate).await) {
                match reply {
                    // Another program's key, which is not a string. It is deleted too.
                    Err(fault) if fault.code() == "WRONGTYPE" => self.executor.call(&self.delete(key)).await?,
                    reply => reply?,
                };
            }
        }
        Ok(())
    }
}

impl Deleting<'_> {
    fn delete<'a>(&self, key: &'a str) -> Request<'a> {
        Request::Entry(EntryScript::Delete(key, self.executor.topology().publish()))
    }

    fn count(&self, reply: Result<Value, RequestError>) -> Result<(), RequestError> {
        self.deleted.fetch_add(integer(&reply?)?.unsigned_abs(), Ordering::Relaxed);
        Ok(())
    }
}
