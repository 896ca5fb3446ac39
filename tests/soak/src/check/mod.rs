//! The rules. Each is a pure function from a history to the promises that were broken.
//!
//! The recorded span of a call contains the real one. A slow machine therefore makes fewer calls comparable, and never
//! puts two in the wrong order.
//!
//! | rule | a run fails if |
//! | --- | --- |
//! | errors | a call fails or gets no answer, a value has a wrong byte, or a host dies or does not end |
//! | locks | the checker of chaos finds two holders, a fencing token that does not rise, a lost lock, or a wait of a minute for a free lock |
//! | caches | a reader gets the value of another tenant or key, an expired one, or one from before an acknowledged set, delete or invalidation; a value is missing or computed again without a reason. A near copy may lag behind another process, but most have to be gone after 300 ms. |
//! | fallbacks | `bellwether_fallbacks_total` is not 0, or a counter of store failures, lost locks, failed renewals or quorums, cache errors, or reads during an outage |
//! | resources | memory, allocations, threads, file descriptors, connections or subscriptions keep growing; idle hosts stay subscribed |
//! | keys | the store has more keys than the names of the last minutes explain; at the end a lock is held, a key never expires, or what a lock left lasts longer than its lease and 5 minutes |
//! | work | there were too few hand-offs, waits or shared values of some kind. A busy machine gets up to two more minutes for them. |

use std::collections::BTreeMap;

use bellwether_soak_host::protocol::Answer;

use crate::history::{Call, History};

pub(crate) mod caches;
pub(crate) mod fallbacks;
mod keys;
mod locks;
pub(crate) mod resources;
#[cfg(test)]
mod tests;
pub(crate) mod work;

/// The broken promises, by rule.
pub(crate) type Verdict = BTreeMap<&'static str, Vec<String>>;

pub(crate) fn check(history: &History) -> Verdict {
    Verdict::from([
        ("errors", errors(history)),
        ("locks", locks::check(history)),
        ("caches", caches::check(history)),
        ("fallbacks", fallbacks::check(history)),
        ("resources", resources::check(history)),
        ("keys", keys::check(history)),
        ("work", work::check(history)),
    ])
}

/// Nothing fails on healthy servers.
fn errors(history: &History) -> Vec<String> {
    let error = |call: &Call| if let Answer::Failed(why) = &call.answer { Some(format!("{call} failed: {why}")) } else { None };
    history.failures.iter().cloned().chain(history.calls.iter().filter_map(error)).collect()
}

/// The calls that have a key, by that key.
fn group<'a, K: Ord>(
    calls: impl IntoIterator<Item = &'a Call>,
    key: impl Fn(&'a Call) -> Option<K>,
) -> BTreeMap<K, Vec<&'a Call>> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for call in calls {
        if let Some(key) = key(call) {
            groups.entry(key).or_default().push(call);
        }
    }
    groups
}

/// Each call that got the value of another call, with that call.
fn reads(history: &History) -> impl Iterator<Item = (&Call, Option<&Call>)> {
    let by_id: BTreeMap<_, _> = history.calls.iter().map(|call| (call.id, call)).collect();
    history.calls.iter().filter_map(move |call| Some((call, by_id.get(&call.writer().filter(|id| *id != call.id)?).copied())))
}
