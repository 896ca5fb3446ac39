//! Applies the policy that a guest has now, also to the handles that it opened under a former one.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::futures::Notified;

use super::grant::Grant;
use super::limits::CallLimits;
use super::quota::LockRules;
use super::view::BellwetherCtx;
use crate::cache::contract::Revision;
use crate::cache::{Cache, Vacancy};
use crate::error::Denied;
use crate::lock::contract::{AnyGuard, AnyLock};

/// A policy that can change while its guests run.
pub(crate) trait PolicySource: fmt::Debug + Send + Sync {
    /// How often it has changed.
    fn changes(&self) -> u64;

    /// Ends with the next change after this call.
    fn changed(&self) -> Notified<'_>;

    /// Applies a check to the current grant.
    fn check(&self, check: &dyn Fn(&Grant) -> Result<(), Denied>) -> Result<(), Denied>;

    /// The current limits.
    fn limits(&self) -> CallLimits;
}

/// What a guest can use only while it is granted.
pub(super) trait Granted: Send + Sync + 'static {
    fn check(&self, grant: &Grant) -> Result<(), Denied>;
}

/// The grant of an instance.
#[derive(Debug)]
pub(super) enum Rights {
    Fixed(Grant),
    Live {
        policy: FollowedPolicy,
        /// The number of changes up to which the instance has the policy's limits.
        limited: AtomicU64,
    },
}

/// A policy, and the number of its changes when an instance began to follow it.
#[derive(Debug, Clone)]
pub(super) struct FollowedPolicy {
    source: Arc<dyn PolicySource>,
    began: u64,
}

impl FollowedPolicy {
    /// Refuses a handle whose grant was withdrawn.
    pub(super) fn check(&self, handle: &impl Granted) -> Result<(), Denied> {
        // The handle was checked when it was opened.
        if self.source.changes() == self.began { Ok(()) } else { self.source.check(&|grant| handle.check(grant)) }
    }

    /// Returns when the grant of a handle is withdrawn.
    pub(super) async fn withdrawn(&self, handle: &impl Granted) -> Denied {
        loop {
            let changed = self.source.changed();
            if let Err(why) = self.check(handle) {
                return why;
            }
            changed.await;
        }
    }
}

impl Rights {
    pub(super) fn followed(&self) -> Option<&FollowedPolicy> {
        match self {
            Self::Fixed(_) => None,
            Self::Live { policy, .. } => Some(policy),
        }
    }
}

impl BellwetherCtx {
    /// Takes the grant and the limits from a policy that can change. Until its first change, it has the limits of this context.
    pub(crate) fn following(mut self, source: Arc<dyn PolicySource>) -> Self {
        self.caches.count_writes();
        self.rights = Rights::Live { policy: FollowedPolicy { began: source.changes(), source }, limited: AtomicU64::new(0) };
        self
    }

    /// Checks something that the guest wants to open.
    pub(super) fn check_grant(&self, check: impl Fn(&Grant) -> Result<(), Denied>) -> Result<(), Denied> {
        self.update_limits();
        match &self.rights {
            Rights::Fixed(grant) => check(grant),
            Rights::Live { policy, .. } => policy.source.check(&check),
        }
    }

    /// Checks a handle that the guest wants to use.
    pub(super) fn check_handle(&self, handle: &impl Granted) -> Result<(), Denied> {
        self.update_limits();
        self.rights.followed().map_or(Ok(()), |policy| policy.check(handle))
    }

    pub(super) fn update_limits(&self) {
        let Rights::Live { policy, limited } = &self.rights else { return };
        let changes = policy.source.changes();
        if limited.load(Relaxed) != changes {
            limited.store(changes, Relaxed);
            let limits = policy.source.limits();
            self.quota.set_limits(&limits);
            self.lock_use.set_rules(LockRules::of(&limits));
            self.caches.set_write_quota(limits.write_bytes);
        }
    }
}

impl Granted for AnyLock {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        self.class().map_or(Ok(()), |class| grant.lock_class(class))?;
        self.names().try_for_each(|name| grant.lock(name))
    }
}

impl Granted for AnyGuard {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        self.class().map_or(Ok(()), |class| grant.lock_class(class))?;
        self.names().try_for_each(|name| grant.lock(name))
    }
}

impl Granted for Cache {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        grant.cache(self.name())
    }
}

impl Granted for Vacancy {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        self.cache().check(grant)
    }
}

impl Granted for Revision {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        self.cache().check(grant)
    }
}

impl Granted for Vec<Arc<Vacancy>> {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        self.iter().try_for_each(|vacancy| vacancy.check(grant))
    }
}
