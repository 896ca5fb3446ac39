//! The ways of a request to its server.

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::store::home::Home;
use crate::store::renewal_thread;

/// Which connection to a server a request takes, and which runtime drives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    /// The connection of all callers. The store's [`Home`] drives it.
    Shared,
    /// The connection for locks. It is the shared one, until a request for a lock would wait behind entries there.
    Locks,
    /// The connection for renewals, which must not wait behind large values or a blocked runtime. The thread for renewals drives it.
    Renewals,
}

impl Path {
    /// The runtime that drives its connections; `None`: the store's home.
    pub(super) fn runtime(self) -> Option<&'static Handle> {
        match self {
            Self::Shared | Self::Locks => None,
            Self::Renewals => renewal_thread::runtime(),
        }
    }

    /// Starts a task that other callers of this path wait for. It is dropped if the home moves or ends.
    pub(crate) fn spawn_for_all(self, home: &Home, task: impl Future<Output = ()> + Send + 'static) {
        home.spawn_on(task, &self.runtime().cloned().unwrap_or_else(|| home.runtime()));
    }

    /// Starts a task on its own runtime, or else on the caller's.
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
