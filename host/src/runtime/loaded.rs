//! What a load leaves for the calls of a guest: its name, its tenant and its code.

use std::sync::Arc;

use tracing::Span;

use super::cpu::threads::Placement;
use super::{GuestError, Tenant};
use crate::account::Account;
use crate::component_info::ComponentDigest;
use crate::engine::CompiledComponent;
use crate::error::TenantClosed;
use crate::spans::step_span;

/// What all loads of the same bytes share, and their instances.
pub(crate) struct GuestCode {
    pub(crate) component: CompiledComponent,
    pub(crate) has_platform_resources: bool,
    pub(crate) is_interpreted: bool,
    pub(crate) digest: ComponentDigest,
}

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

    pub(super) fn account(&self) -> &Arc<Account> {
        &self.tenant.state.account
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
}
