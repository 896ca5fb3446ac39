//! From bytes to a guest that can be called: [`loader`] fetches a component, [`code`] compiles it, [`linker`] gives it its imports,
//! and [`builds`] starts it once for a trial.

use std::sync::Arc;
use std::time::Duration;

use tracing::Span;

use self::code::Code;
use super::cpu::threads::Placement;
use super::{GuestError, GuestRun, Tenant};
use crate::account::Account;
use crate::error::TenantClosed;
use crate::spans::step_span;

pub(super) mod accepted;
pub(super) mod builds;
pub(super) mod check;
pub(super) mod code;
pub(super) mod compile;
pub(super) mod linker;
pub(super) mod loader;
pub(super) mod platform_imports;
mod pool_overflow;
pub(super) mod pooled_code;
pub(super) mod source;
pub(super) mod unknown_imports;

/// The name and the tenant of a compiled component. Clones share them.
#[derive(Clone)]
pub(crate) struct Loaded {
    pub(super) tenant: Tenant,
    pub(super) name: Arc<str>,
    /// `program`, `plugin` or `http`, for spans.
    kind: &'static str,
    pub(super) placement: Arc<Placement>,
}

impl Loaded {
    pub(super) fn new(tenant: Tenant, kind: &'static str, name: &str) -> Self {
        Self { name: name.into(), kind, placement: Placement::of(&tenant.state.account, name), tenant }
    }

    /// The same component in another tenant, or under another policy of the same one.
    pub(super) fn in_tenant(&self, tenant: Tenant) -> Self {
        if Arc::ptr_eq(&tenant.state, &self.tenant.state) {
            Self { tenant, ..self.clone() }
        } else {
            Self::new(tenant, self.kind, &self.name)
        }
    }

    pub(super) fn account(&self) -> &Arc<Account> {
        &self.tenant.state.account
    }

    pub(super) fn code(&self) -> &Code {
        &self.tenant.runtime.code
    }

    pub(super) fn span(&self) -> Span {
        let (kind, guest) = (self.kind, &*self.name);
        // A filter that lets a warning pass also has to keep the span that names its tenant.
        self.account()
            .label()
            .map_or_else(|| step_span!(DEBUG, "guest", kind, guest), |tenant| step_span!(WARN, "guest", tenant, kind, guest))
    }

    pub(super) fn closed(&self, why: TenantClosed) -> GuestError {
        GuestError::closed(&self.name, why)
    }

    /// The time limit that a call would get now.
    pub(super) fn deadline(&self, run: &GuestRun) -> Option<Duration> {
        run.former_limits_over(&self.tenant.current_policy()).deadline
    }
}
