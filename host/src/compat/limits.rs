//! The former types and setters of limits, which are all parts of [`CallLimits`].

use std::time::Duration;

use crate::cache::Caches;
use crate::guest::{BellwetherCtx, CallLimits, Grant};
use crate::lock::Locks;
use crate::runtime::{GuestMeter, GuestPolicy, TenantQuotas};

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

    fn over(&self, rest: &CallLimits) -> CallLimits {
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

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `call_limits`")]
    pub fn limits(self, limits: GuestLimits) -> Self {
        Self { limits, ..self }
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CallLimits::output`")]
    pub fn output(self, output: u64) -> Self {
        Self { output, ..self }
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CallLimits::write_bytes`")]
    pub fn write_bytes(self, bytes: impl Into<Option<u64>>) -> Self {
        Self { write_bytes: bytes.into(), ..self }
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CallLimits::lock_names`")]
    pub fn lock_names(self, lock_names: u64) -> Self {
        Self { lock_names, ..self }
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CallLimits::max_lease`")]
    pub fn max_lease(self, max_lease: Duration) -> Self {
        Self { max_lease, ..self }
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CallLimits::min_retry`")]
    pub fn min_retry(self, min_retry: Duration) -> Self {
        Self { min_retry, ..self }
    }
}

impl GuestMeter {
    #[must_use]
    #[allow(clippy::needless_pass_by_value, reason = "the signature is released")]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_limits`")]
    pub fn new(limits: GuestLimits) -> Self {
        Self::with_limits(&limits.over(&CallLimits::default()))
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "keep the `CallLimits` that `with_limits` got")]
    pub fn limits(&self) -> &GuestLimits {
        &self.former_limits
    }
}

impl BellwetherCtx {
    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_limits`")]
    pub fn new(locks: Locks, caches: Caches, grant: Grant, quotas: Quotas) -> Self {
        let Quotas { resources, calls, bytes } = quotas;
        Self::with_own_caches(locks, caches, grant, &CallLimits { resources, calls, bytes, ..CallLimits::default() })
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `CallLimits::write_bytes` to `with_limits`")]
    pub fn write_bytes(self, bytes: impl Into<Option<u64>>) -> Self {
        self.limit_writes(bytes.into())
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `CallLimits::lock_names` to `with_limits`")]
    pub fn lock_names(self, names: u64) -> Self {
        self.with_rules(|rules| rules.names = names)
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `CallLimits::max_lease` to `with_limits`")]
    pub fn max_lease(self, lease: Duration) -> Self {
        self.with_rules(|rules| rules.max_lease = lease)
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `CallLimits::min_retry` to `with_limits`")]
    pub fn min_retry(self, retry: Duration) -> Self {
        self.with_rules(|rules| rules.min_retry = retry)
    }
}
