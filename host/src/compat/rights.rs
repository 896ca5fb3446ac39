//! Rights and limits that are given to a runtime, to a loaded guest or to a run, in place of a tenant.

use crate::error::Error;
use crate::guest::Grant;
use crate::runtime::former_rights::GuestLimits;
use crate::runtime::{Guest, GuestPolicy, GuestRun, Plugin, PluginWorld, Runtime, RuntimeBuilder, Tenant};

impl RuntimeBuilder {
    #[doc(hidden)]
    #[deprecated(
        since = "0.1.0",
        note = "this does not reach tenants: give the policy to `Runtime::tenant` or `Runtime::unlisted_tenant`"
    )]
    pub fn guest_policy(mut self, policy: GuestPolicy) -> Self {
        self.former_rights.set_policy(policy);
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "this does not reach tenants: use `GuestPolicy::grant` for each tenant")]
    pub fn grant(mut self, grant: Grant) -> Self {
        self.former_rights.grant = Some(grant.clone());
        self.former_rights.policy.grant = grant;
        self
    }

    #[doc(hidden)]
    #[deprecated(
        since = "0.1.0",
        note = "for tenants this only lowers the limits that their policy leaves at the default: use `GuestPolicy::call_limits`"
    )]
    pub fn guest_limits(mut self, limits: GuestLimits) -> Self {
        self.former_rights.limits = Some(limits.clone());
        self.former_rights.policy.limits = limits;
        self
    }
}

impl Runtime {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `Tenant::current_policy`, or `Config::guest_policy`")]
    pub fn guest_policy(&self) -> &GuestPolicy {
        &self.inner.former_rights.policy
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use the `grant` of `Tenant::current_policy`")]
    pub fn grant(&self) -> &Grant {
        &self.guest_policy().grant
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `get_call_limits` of `Tenant::current_policy`")]
    pub fn guest_limits(&self) -> &GuestLimits {
        &self.guest_policy().limits
    }
}

impl Tenant {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "this lacks the changes since the handle was made: use `current_policy`")]
    pub fn policy(&self) -> &GuestPolicy {
        &self.policy
    }
}

/// The guest of a listed tenant never leaves it. Any other one gets a new tenant.
pub(super) fn under_policy(tenant: &Tenant, guest: &str, mut policy: GuestPolicy) -> Result<Tenant, Error> {
    policy.keyring = policy.keyring.or_else(|| tenant.policy.keyring.clone());
    if tenant.is_listed() { tenant.with_policy(policy) } else { Tenant::unlisted(&tenant.runtime, tenant.id(), guest, policy) }
}

impl Guest {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "load it with a tenant that has this policy, or with `Tenant::with_policy`")]
    pub fn with_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        Ok(self.in_tenant(under_policy(self.tenant(), self.name(), policy)?))
    }
}

impl<W: PluginWorld> Plugin<W> {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "load it with a tenant that has this policy, or with `Tenant::with_policy`")]
    pub fn with_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        Ok(self.in_tenant(under_policy(self.tenant(), self.name(), policy)?))
    }
}

impl GuestRun {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give the grant to the tenant's policy, or use `Tenant::with_policy`")]
    pub fn grant(self, grant: Grant) -> Self {
        Self { grant: Some(grant), ..self }
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `CallLimits` to the tenant's policy, or use `Tenant::with_policy`")]
    pub fn limits(self, limits: GuestLimits) -> Self {
        Self { limits: Some(limits), ..self }
    }
}
