//! Finds held locks by the keys of their fences and holders.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Mutex;

use futures_util::FutureExt as _;
use redis::Value;

use crate::names::{COMPANION, Holder, LockKeys, Prefix};
use crate::store::redis::connection::request_error::{
    BAD_FENCE, RequestError, digits, integer, time_left, unexpected_reply, utf8,
};
use crate::store::redis::executor::Executor;
use crate::store::redis::scripts::request::Request;
use crate::store::redis::sweep::{Visited, escaped, sweep};
use crate::store::{Fingerprint, HolderAccess, HolderInfo, LockInfo};
use crate::util;

/// Inspects the locks with a prefix on all servers in parallel.
pub(super) async fn inspect_all(executor: &Executor, prefix: &Prefix) -> Result<Vec<LockInfo>, RequestError> {
    // The first `*` matches an optional brace, the one before the last an optional `at:`. The end matches the last letters of
    // `fence`, `rw` and `permits`; no other companion key ends like that.
    let pattern = format!("*{}*{COMPANION}*[crt][ews]", escaped(prefix.as_str()));
    // By key, because a lock may be found more than once.
    let found = Mutex::default();
    sweep(executor, prefix.as_str(), &pattern, &|keys| inspect(executor, prefix, keys, &found).boxed()).await?;
    Ok(util::lock(&found).drain().map(|(_, seen)| seen).collect())
}

async fn inspect(executor: &Executor, prefix: &Prefix, keys: Vec<String>, found: &Mutex<HashMap<String, LockInfo>>) -> Visited {
    let locks: Vec<_> = keys.iter().filter_map(|key| LockKeys::from_discovery_key(prefix, key)).collect();
    let replies = executor.call_all(locks.iter().map(Request::Inspect)).await;
    for (lock, reply) in locks.iter().zip(replies) {
        let seen = match reply {
            Ok(reply) => lock_info(lock, &reply)?,
            // A key that holds something else does not hide the other locks.
            Err(fault) if matches!(fault.code(), "WRONGTYPE" | BAD_FENCE) => {
                tracing::debug!(lock = lock.name(), ?fault, "not a lock");
                None
            }
            Err(fault) => return Err(fault),
        };
        if let Some(seen) = seen {
            util::lock(found).insert(lock.key().to_owned(), seen);
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Parses the reply of `inspect.lua` or `shared_inspect.lua`.
pub(super) fn lock_info(lock: &LockKeys, reply: &Value) -> Result<Option<LockInfo>, RequestError> {
    let strange = || unexpected_reply("the holders of a lock", reply);
    let Value::Array(parts) = reply else { return Err(strange()) };
    if parts.is_empty() {
        return Ok(None);
    }
    let [fence, waiters, count, now, holders @ ..] = parts.as_slice() else { return Err(strange()) };
    let (holders, []) = holders.as_chunks() else { return Err(strange()) };
    let holders = holders.iter().filter_map(|parts| holder(parts).transpose()).collect::<Result<_, _>>()?;
    let number = |value| integer(value).map(|number| u64::try_from(number).unwrap_or(0));
    let (count, fence, waiters) = (number(count)?, digits(fence), number(waiters)?);
    Ok(Some(LockInfo { lock: lock.clone(), holders, count, fence, waiters, read_at: digits(now) }))
}

/// Parses one holder of `inspect_common.lua`; `None` for one that another program has added.
fn holder([share, label, digest, left, fence]: &[Value; 5]) -> Result<Option<HolderInfo>, RequestError> {
    let part = match utf8(share) {
        Some("-") => HolderAccess::All,
        Some("r") => HolderAccess::Reads,
        Some("w") => HolderAccess::Writes,
        Some("p") => HolderAccess::Permit,
        _ => return Ok(None),
    };
    // Labels of other programs may be any bytes.
    let label = utf8(label).and_then(|label| Holder::new(label).ok());
    let fingerprint = utf8(digest).and_then(Fingerprint::parse).ok_or_else(|| unexpected_reply("a digest", digest))?;
    Ok(Some(HolderInfo { label, fingerprint, part, fence: digits(fence), lease_left: time_left(integer(left)?) }))
}
