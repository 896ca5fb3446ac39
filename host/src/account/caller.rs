//! The call of a guest for which the platform's code runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// One call of one guest of one tenant. Clones are cheap.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Caller {
    tenant: Arc<str>,
    guest: Arc<str>,
    call: u64,
}

impl Caller {
    /// A call with a new number.
    pub(crate) fn new(tenant: &Arc<str>, guest: &Arc<str>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self { tenant: Arc::clone(tenant), guest: Arc::clone(guest), call: NEXT.fetch_add(1, Relaxed) }
    }

    /// The id of the tenant.
    #[must_use]
    pub fn tenant(&self) -> &str {
        &self.tenant
    }

    /// The name of the guest.
    #[must_use]
    pub fn guest(&self) -> &str {
        &self.guest
    }

    /// The number of the call. No other call in this process has it.
    #[must_use]
    pub fn call(&self) -> u64 {
        self.call
    }
}
