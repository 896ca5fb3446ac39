//! How many connections and instances the limits of this process have room for.

use rustix::process::{Resource, getrlimit};
use tokio::sync::Semaphore;

/// The address space of one memory.
const INSTANCE: u64 = 4 << 30;

/// Enough that a few slow builds keep no other waiting.
const LOADS: usize = 16;

/// How many of the open files can be connections. Instances, the store and the requests of handlers need files too.
pub(super) fn connections() -> usize {
    let files = usize::try_from(bellwether::system::limits::descriptors()).unwrap_or(usize::MAX);
    files.saturating_sub((files / 4).max(64)).clamp(1, Semaphore::MAX_PERMITS)
}

/// The most connections to the admin API. The open files that those of guests leave free have room for them.
pub(super) fn admin_connections() -> usize {
    usize::try_from(bellwether::system::limits::descriptors() / 16).unwrap_or(usize::MAX).clamp(32, 1024)
}

/// The most instances in the address space, if that is limited. It is only an estimate: the library's budget decides.
pub(super) fn instances() -> Option<usize> {
    usize::try_from(getrlimit(Resource::As).current? / INSTANCE).ok()
}

/// How many guests are loaded at once. Each load starts an instance.
pub(super) fn loads() -> usize {
    instances().map_or(LOADS, |most| (most / 2).clamp(1, LOADS))
}
