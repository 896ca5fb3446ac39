//! Proxies that lead to several servers. They run a script where its first key leads, and a scan on any one server, without an
//! error. So a request for many keys is sent only if they are on one server.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::connection::OpenConnection;
use super::connection::identity::ServerKind;
use super::connection::request_error::{RequestError, lines};
use super::executor::Executor;
use super::scripts::request::Request;
use super::topology::Topology;
use crate::names::{LockKeys, hash_tag};

/// How many keys are asked where they lead before a scan. Envoy does not tell how many servers it has. One with a hundredth of the
/// keys is missed once in 30,000 times.
const SCAN_PROBES: usize = 1024;

/// Whether requests go to one server that has all keys, so that they may share a script whatever their keys are.
pub(super) fn has_all_keys(executor: &Executor) -> bool {
    let Topology::One(primary) = executor.topology() else { return false };
    primary.server.open_for_callers().is_some_and(|live| live.identity().kind == ServerKind::Single)
}

/// Fails as a cluster would, unless one script may take all of these locks. Each name is asked where it leads: a proxy can route
/// by prefix, or ignore hash tags.
pub(super) async fn check_together(executor: &Executor, locks: &[LockKeys]) -> Result<(), RequestError> {
    if locks.len() < 2 || proxy(executor).await?.is_none() {
        return Ok(());
    }
    let ids = executor.call_all(locks.iter().map(|lock| Request::ServerId(lock.key()))).await;
    let tag = |lock: &'_ LockKeys| hash_tag(lock.key()).map(str::to_owned);
    let are_together = match ids.into_iter().collect::<Result<Vec<_>, _>>() {
        Ok(ids) => are_equal(&ids),
        Err(fault) if fault.is_withheld() => {
            let tags: Option<Vec<_>> = locks.iter().map(tag).collect();
            tags.is_some_and(|tags| are_equal(&tags))
        }
        Err(fault) => return Err(fault),
    };
    if are_together { Ok(()) } else { Err(apart()) }
}

/// The error of a script whose keys may be on several servers.
pub(super) fn apart() -> RequestError {
    RequestError::as_if_answered("CROSSSLOT the keys of this request are not known to be on one server")
}

/// Fails if keys with this prefix lead to another server than a scan does.
pub(super) async fn check_scan(executor: &Executor, prefix: &str) -> Result<(), RequestError> {
    let Some(live) = proxy(executor).await? else { return Ok(()) };
    let scanned = lines(&live.send(redis::cmd("INFO").arg("server"), executor.deadline()).await?, "information on a server")?;
    let keys: Vec<_> = (0..SCAN_PROBES).map(|number| format!("{prefix}{number}")).collect();
    let ids = executor.call_all(keys.iter().map(|key| Request::ServerId(key))).await;
    let ids = ids.into_iter().map(|id| lines(&id?, "a run id")).collect::<Result<BTreeSet<_>, _>>()?;
    let problem = match ids.first() {
        _ if ids.len() > 1 => "has several servers, and scans only one of them".to_owned(),
        Some(id) if scanned.contains(&format!("run_id:{id}")) => return Ok(()),
        _ => format!("sends the keys that begin with {prefix:?} to another server than its scans"),
    };
    Err(RequestError::Unusable(format!(
        "{} is a proxy that {problem}: connect to each server to list or delete by pattern, or invalidate a tag",
        live.endpoint()
    )))
}

/// The connection for requests, if it leads to a proxy. The nodes of a cluster refuse the keys of others themselves.
async fn proxy(executor: &Executor) -> Result<Option<Arc<OpenConnection>>, RequestError> {
    let Topology::One(primary) = executor.topology() else { return Ok(None) };
    let live = primary.server.connect(executor.topology().path(), executor.deadline()).await?;
    Ok(Some(live).filter(|live| live.identity().kind == ServerKind::Proxy))
}

fn are_equal<T: PartialEq>(all: &[T]) -> bool {
    all.iter().all(|one| Some(one) == all.first())
}
