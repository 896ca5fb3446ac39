//! How many connections and instances the limits of this process have room for.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::Semaphore;

/// The address space of one instance with its guard pages, its tables and its stacks.
const INSTANCE: u64 = (4 << 30) + (128 << 20);

/// The address space for everything else: the program, its threads and its heap.
const REST: u64 = 4 << 30;

/// Raises the limit of open files as far as this process may, and returns how many can be connections. Instances, the store and the
/// requests of handlers need files too.
pub(super) fn connections() -> usize {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If the system refuses, the present limit holds.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let files = getrlimit(Resource::Nofile).current.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX));
    files.saturating_sub((files / 4).max(64)).clamp(1, Semaphore::MAX_PERMITS)
}

/// How many instances fit into the address space, if that is limited.
pub(super) fn instances() -> Option<usize> {
    // The reservation has a quarter more memories than instances.
    let fitting = getrlimit(Resource::As).current?.saturating_sub(REST) / INSTANCE;
    Some(usize::try_from(fitting - fitting / 5).unwrap_or(usize::MAX).max(1))
}
