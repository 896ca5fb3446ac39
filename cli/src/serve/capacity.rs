//! How many connections and instances the limits of this process have room for.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::Semaphore;

/// The address space of one memory.
const INSTANCE: u64 = 4 << 30;

/// Raises the limit of open files as far as this process may, and returns how many can be connections. Instances, the store and the
/// requests of handlers need files too.
pub(super) fn connections() -> usize {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If the system refuses, the present limit holds.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let files = getrlimit(Resource::Nofile).current.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX));
    files.saturating_sub((files / 4).max(64)).clamp(1, Semaphore::MAX_PERMITS)
}

/// The most instances in the address space, if that is limited. It is only for a warning: the library's budget decides.
pub(super) fn instances() -> Option<usize> {
    usize::try_from(getrlimit(Resource::As).current? / INSTANCE).ok()
}
