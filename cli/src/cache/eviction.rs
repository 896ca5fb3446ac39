//! Warns where looking at entries changes what a server evicts.

use bellwether::Runtime;

use crate::output;

/// For a command that is about to read many entries.
pub(crate) async fn warn(runtime: &Runtime) {
    // A store that cannot answer this fails the command itself.
    if let Ok(Some(policy)) = runtime.store().eviction_by_scans().await {
        output::warn(&format!(
            "this command makes the entries look just used, so a full server evicts other keys first (maxmemory-policy is {policy}): \
             use Redis 7.2 or later, and allow CLIENT NO-TOUCH"
        ));
    }
}
