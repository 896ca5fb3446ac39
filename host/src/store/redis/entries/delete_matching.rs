//! Deletes entries by prefix and pattern.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt as _;

use crate::glob::Glob;
use crate::names::is_tag;
use crate::store::redis::connection::request_error::{RequestError, integer};
use crate::store::redis::executor::Executor;
use crate::store::redis::scripts::entry_script::EntryScript;
use crate::store::redis::scripts::request::Request;
use crate::store::redis::sweep::{Visited, escaped, sweep};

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
    // A deleted key is not found again, so each counts once.
    let deleted = AtomicU64::new(0);
    sweep(executor, prefix, &pattern, &|keys| delete_chosen(executor, prefix, chosen, keys, &deleted).boxed()).await?;
    Ok(deleted.load(Ordering::Relaxed))
}

async fn delete_chosen(executor: &Executor, prefix: &str, chosen: Chosen<'_>, keys: Vec<String>, deleted: &AtomicU64) -> Visited {
    let publish = executor.topology().publish();
    let ours = keys.iter().filter(|key| key.strip_prefix(prefix).is_some_and(chosen));
    let (tags, entries): (Vec<_>, Vec<_>) = ours.partition(|key| key.strip_prefix(prefix).is_some_and(is_tag));
    for some in entries.chunks(DELETIONS) {
        for reply in executor.call_all(some.iter().map(|key| Request::Entry(EntryScript::Delete(key, publish)))).await {
            deleted.fetch_add(integer(&reply?)?.unsigned_abs(), Ordering::Relaxed);
        }
    }
    for some in tags.chunks(DELETIONS) {
        let invalidate = some.iter().map(|key| Request::Entry(EntryScript::Invalidate(key)));
        for (key, reply) in some.iter().zip(executor.call_all(invalidate).await) {
            match reply {
                // Another program's key, which is not a string. It is deleted too.
                Err(fault) if fault.code() == "WRONGTYPE" => {
                    executor.call(&Request::Entry(EntryScript::Delete(key, publish))).await?
                }
                reply => reply?,
            };
        }
    }
    Ok(ControlFlow::Continue(()))
}
