//! The rights and limits that released programs set in deprecated ways. Policies and runs have them as fields, and apply them.
#![allow(deprecated, missing_docs, reason = "the present way is documented")]

use std::time::Duration;

use super::{GuestPolicy, GuestRun, TenantQuotas};
use crate::guest::{CallLimits, Grant};

/// What a builder was given for guests.
#[derive(Debug, Default)]
pub(crate) struct FormerRights {
    /// That of guests which are loaded without a tenant. It contains the other two.
    pub(crate) policy: GuestPolicy,
    pub(crate) grant: Option<Grant>,
    pub(crate) limits: Option<GuestLimits>,
}

impl FormerRights {
    /// The grant and the limits take precedence over the policy, in whatever order they are set.
    pub(crate) fn set_policy(&mut self, policy: GuestPolicy) {
        let (grant, limits) = (self.grant.clone().unwrap_or(policy.grant), self.limits.clone().unwrap_or(policy.limits));
        self.policy = GuestPolicy { grant, limits, keyring: policy.keyring.or(self.policy.keyring.take()), ..policy };
    }

    /// The policy of a tenant, within `RuntimeBuilder::guest_limits`.
    ///
    /// Each limit that the policy leaves at its default becomes the runtime's, if that is stricter. So a tenant never gains anything.
    pub(crate) fn limit(&self, mut policy: GuestPolicy) -> GuestPolicy {
        let Some(runtime) = &self.limits else { return policy };
        let (own, default) = (&mut policy.limits, GuestLimits::default());
        own.deadline = own.deadline.or(runtime.deadline);
        for (own, default, runtime) in [
            (&mut own.memory, default.memory, runtime.memory),
            (&mut own.table, default.table, runtime.table),
            (&mut own.call_bytes, default.call_bytes, runtime.call_bytes),
            (&mut own.quotas.resources, default.quotas.resources, runtime.quotas.resources),
            (&mut own.quotas.calls, default.quotas.calls, runtime.quotas.calls),
            (&mut own.quotas.bytes, default.quotas.bytes, runtime.quotas.bytes),
        ] {
            if *own == default {
                *own = default.min(runtime);
            }
        }
        policy
    }
}

/// Programs name it by a deprecated alias. The fields that have this type use this path, and so need no `allow`.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestLimits {
    pub memory: u64,
    pub table: u64,
    pub deadline: Option<Duration>,
    pub call_bytes: u64,
    pub quotas: Quotas,
}

impl GuestLimits {
    pub(crate) fn of(limits: &CallLimits) -> Self {
        let CallLimits { memory, table, deadline, call_bytes, resources, calls, bytes, .. } = *limits;
        Self { memory, table, deadline, call_bytes, quotas: Quotas { resources, calls, bytes } }
    }

    pub(crate) fn over(&self, rest: &CallLimits) -> CallLimits {
        let Self { memory, table, deadline, call_bytes, quotas: Quotas { resources, calls, bytes } } = *self;
        CallLimits { memory, table, deadline, call_bytes, resources, calls, bytes, ..*rest }
    }
}

impl Default for GuestLimits {
    fn default() -> Self {
        Self::of(&CallLimits::default())
    }
}

#[doc(hidden)]
#[deprecated(since = "0.1.0", note = "use `CallLimits`")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quotas {
    pub resources: u64,
    pub calls: u64,
    pub bytes: u64,
}

impl Default for Quotas {
    fn default() -> Self {
        GuestLimits::default().quotas
    }
}

// It is here because it has to name the deprecated fields.
impl Default for GuestPolicy {
    fn default() -> Self {
        let call_limits @ CallLimits { output, write_bytes, lock_names, max_lease, min_retry, .. } = CallLimits::default();
        Self {
            keyring: None,
            missing_secret: None,
            grant: Grant::default(),
            hosts: Vec::new(),
            env: Vec::new(),
            config: std::sync::Arc::default(),
            prefix: String::new(),
            reuse: 1,
            tenant_quotas: TenantQuotas::default(),
            shared_prefix: false,
            call_limits,
            limits: GuestLimits::of(&call_limits),
            output,
            write_bytes,
            lock_names,
            max_lease,
            min_retry,
        }
    }
}

impl GuestPolicy {
    pub(crate) fn set_former_limits(&mut self, limits: &CallLimits) {
        self.limits = GuestLimits::of(limits);
        (self.output, self.write_bytes, self.lock_names) = (limits.output, limits.write_bytes, limits.lock_names);
        (self.max_lease, self.min_retry) = (limits.max_lease, limits.min_retry);
    }

    /// A program may have written to the deprecated fields, so they count.
    pub(crate) fn former_limits_over(&self, rest: &CallLimits) -> CallLimits {
        let Self { output, write_bytes, lock_names, max_lease, min_retry, .. } = *self;
        CallLimits { output, write_bytes, lock_names, max_lease, min_retry, ..self.limits.over(rest) }
    }
}

impl GuestRun {
    pub(crate) fn has_former_rights(&self) -> bool {
        self.grant.is_some() || self.limits.is_some()
    }

    /// The policy with the grant and the limits of this run, if it has any.
    pub(crate) fn former_rights_over(&self, policy: &GuestPolicy) -> GuestPolicy {
        let policy = policy.clone();
        GuestPolicy {
            grant: self.grant.clone().unwrap_or(policy.grant),
            limits: self.limits.clone().unwrap_or(policy.limits),
            ..policy
        }
    }

    pub(crate) fn former_limits_over(&self, policy: &GuestPolicy) -> CallLimits {
        let of_policy = policy.get_call_limits();
        self.limits.as_ref().map_or(of_policy, |limits| limits.over(&of_policy))
    }
}

#[cfg(feature = "http")]
#[doc(hidden)]
#[deprecated(since = "0.1.0", note = "use the `http_…` limits of `CallLimits`")]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpLimits {
    pub response: Duration,
    pub request_body: u64,
    pub concurrency: usize,
    pub wait: Duration,
}
