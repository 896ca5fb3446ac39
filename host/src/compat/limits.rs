//! The former setters of limits, which are all parts of [`CallLimits`].

use std::time::Duration;

use crate::cache::Caches;
use crate::guest::{BellwetherCtx, CallLimits, Grant};
use crate::lock::Locks;
use crate::runtime::former_rights::{GuestLimits, Quotas};
use crate::runtime::{GuestMeter, GuestPolicy};

impl GuestPolicy {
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
