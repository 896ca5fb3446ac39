//! The policies of a tenant while they change: its own, and those that `with_policy` gave to some of its guests.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::error::Denied;
use crate::guest::{CallLimits, Grant, PolicySource};
use crate::runtime::GuestPolicy;
use crate::util::lock;
use crate::util::weak_set::WeakSet;

/// The policy that some guests have now.
#[derive(Debug)]
pub(crate) struct LivePolicy {
    current: RwLock<Arc<GuestPolicy>>,
    changes: AtomicU64,
    changed: Notify,
    /// What these guests were given, which they never exceed. `None` for the tenant's own policy.
    given: Option<(Mutex<GuestPolicy>, Combination)>,
}

/// Makes the policy of some guests from what they were given, and from the tenant's policy.
pub(super) type Combination = fn(&GuestPolicy, &GuestPolicy) -> GuestPolicy;

impl LivePolicy {
    pub(super) fn new(policy: GuestPolicy, given: Option<(GuestPolicy, Combination)>) -> Arc<Self> {
        // An instance takes the limits that it was made with for those of change 0. That holds only for the tenant's own policy.
        let changes = AtomicU64::new(given.is_some().into());
        let given = given.map(|(given, combine)| (Mutex::new(given), combine));
        Arc::new(Self { current: RwLock::new(Arc::new(policy)), changes, changed: Notify::new(), given })
    }

    pub(crate) fn current(&self) -> Arc<GuestPolicy> {
        Arc::clone(&self.read())
    }

    pub(super) fn is_of_tenant(&self) -> bool {
        self.given.is_none()
    }

    fn read(&self) -> RwLockReadGuard<'_, Arc<GuestPolicy>> {
        self.current.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn publish(&self, policy: GuestPolicy) {
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(policy);
        // In this order, a reader that has seen the number finds a policy that is at least as new.
        self.changes.fetch_add(1, SeqCst);
        self.changed.notify_waiters();
    }
}

impl PolicySource for LivePolicy {
    fn changes(&self) -> u64 {
        self.changes.load(SeqCst)
    }

    fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    fn check(&self, check: &dyn Fn(&Grant) -> Result<(), Denied>) -> Result<(), Denied> {
        check(&self.read().grant)
    }

    fn limits(&self) -> CallLimits {
        self.read().get_call_limits()
    }
}

/// All policies of a tenant. The lock around this puts their changes in one order.
pub(super) struct Policies {
    of_tenant: Arc<LivePolicy>,
    of_guests: WeakSet<LivePolicy>,
}

impl Policies {
    pub(super) fn new(of_tenant: &Arc<LivePolicy>) -> Mutex<Self> {
        Mutex::new(Self { of_tenant: Arc::clone(of_tenant), of_guests: WeakSet::default() })
    }

    /// Adds a policy for some guests.
    pub(super) fn add(&self, policy: GuestPolicy, combine: Combination) -> Arc<LivePolicy> {
        let live = LivePolicy::new(combine(&policy, &self.of_tenant.current()), Some((policy, combine)));
        self.of_guests.insert(Arc::downgrade(&live));
        live
    }

    /// Replaces one of the policies. If it is the tenant's own, the others follow.
    pub(super) fn replace(&self, live: &LivePolicy, policy: GuestPolicy) {
        if let Some((given, combine)) = &live.given {
            live.publish(combine(&policy, &self.of_tenant.current()));
            *lock(given) = policy;
            return;
        }
        for other in self.of_guests.members() {
            if let Some((given, combine)) = &other.given {
                other.publish(combine(&lock(given), &policy));
            }
        }
        live.publish(policy);
    }
}
