//! The rules. Each is a pure function from a history to the promises that were broken.
//!
//! The recorded span of a call contains the real one. A slow machine therefore makes fewer calls comparable, and never
//! puts two in the wrong order.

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
