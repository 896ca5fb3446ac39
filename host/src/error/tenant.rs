//! Errors about tenants.

use std::fmt;
use std::time::Duration;

use thiserror::Error as ThisError;

use super::{Denied, Error, Limit};
use crate::units::show_time;

/// A quota of a tenant that has no room for a call.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub struct SpentQuota {
    /// The tenant's id.
    pub tenant: String,
    /// The quota's name in `TenantQuotas`, such as `write_bytes`.
    pub setting: &'static str,
    /// What the quota allows, in words.
    pub allowed: String,
    /// The time until the quota's next period. `None` for a quota on what is used at once.
    pub renews_in: Option<Duration>,
}

impl fmt::Display for SpentQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tenant, setting, allowed, renews_in, .. } = self;
        write!(f, "the tenant {tenant:?} would exceed its quota of {allowed} (`{setting}`): raise it, or ")?;
        match renews_in {
            Some(time) => write!(f, "wait for {}", show_time(Duration::from_secs(time.as_secs().saturating_add(1)))),
            None => f.write_str("use less at once"),
        }
    }
}

impl From<Box<SpentQuota>> for Error {
    fn from(quota: Box<SpentQuota>) -> Self {
        Limit::Quota(quota).into()
    }
}

/// Why a tenant is no longer served.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum TenantClosed {
    /// The tenant was removed.
    #[error("the tenant {tenant:?} was removed: add it again with `Runtime::tenant`, and use the new handle")]
    Removed {
        /// The tenant's id.
        tenant: String,
    },
    /// The runtime was shut down.
    #[error("the runtime was shut down, so it no longer serves the tenant {tenant:?}: use another runtime")]
    ShutDown {
        /// The tenant's id.
        tenant: String,
    },
}

impl From<TenantClosed> for Error {
    fn from(why: TenantClosed) -> Self {
        Denied::Closed(why).into()
    }
}

#[cfg(feature = "component")]
impl Error {
    /// Adds the tenant to the error of a load.
    pub(crate) fn of_tenant(mut self, tenant: &str) -> Self {
        use super::{Invalid, Unavailable, UnavailableReason};

        match &mut self {
            Self::Invalid(Invalid::Component { why, .. }) => *why = format!("of the tenant {tenant:?} {why}"),
            Self::Invalid(Invalid::Config { what, .. }) => *what = format!("{what} of the tenant {tenant:?}"),
            Self::Invalid(Invalid::WrongDigest(wrong)) => wrong.tenant = Some(tenant.to_owned()),
            Self::Invalid(Invalid::Registry(error))
            | Self::Denied(Denied::Registry(error))
            | Self::Limit(Limit::Registry(error))
            | Self::Unavailable(Unavailable { why: UnavailableReason::Registry(error), .. }) => {
                error.tenant = Some(tenant.to_owned());
            }
            _ => {}
        }
        self
    }
}

/// The words that name a tenant after the name of its component, if it has one.
#[cfg(feature = "component")]
pub(super) struct OfTenant<'a>(pub(super) Option<&'a str>);

#[cfg(feature = "component")]
impl fmt::Display for OfTenant<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |tenant| write!(f, " of the tenant {tenant:?}"))
    }
}
