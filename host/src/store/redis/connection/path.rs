//! The ways of a request to its server.

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::store::renewal_thread;

/// Which connection to a server a request takes, and which runtime drives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    /// The connection of all callers. The runtime of the caller who opens it drives it.
    Shared,
    /// The connection for locks. It is the shared one, until a request for a lock would wait behind entries there.
    Locks,
    /// The connection for renewals, which must not wait behind large values or a blocked runtime. The thread for renewals drives it.
    Renewals,
}

impl Path {
    /// The runtime that drives its connections; `None`: that of the caller.
    pub(super) fn runtime(self) -> Option<&'static Handle> {
        match self {
            Self::Shared | Self::Locks => None,
            Self::Renewals => renewal_thread::runtime(),
        }
    }

    /// Starts a task that its connections depend on.
    pub(crate) fn spawn<T: Send + 'static>(self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        match self.runtime() {
            Some(runtime) => runtime.spawn(task),
            None => tokio::spawn(task),
        }
    }

    /// Its part of something that the callers and the thread for renewals each have.
    pub(crate) fn of<T>(self, [shared, renewals]: &[T; 2]) -> &T {
        match self {
            Self::Shared | Self::Locks => shared,
            Self::Renewals => renewals,
        }
    }
}
