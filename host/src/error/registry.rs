//! Errors of registries.

use std::time::Duration;

use thiserror::Error as ThisError;

use super::tenant::OfTenant;
use super::{Denied, Error, Invalid, Limit, Unavailable, UnavailableReason};
use crate::units::show_time;

/// A component that could not be pulled from a registry, or pushed to one: see [`Error::registry`].
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[error("the component {reference:?}{} {why}{}", OfTenant(tenant.as_deref()), show_pause(*retry_after))]
#[non_exhaustive]
pub struct RegistryError {
    /// The reference.
    pub reference: String,
    /// The tenant that loads it.
    pub tenant: Option<String>,
    /// What happened.
    pub why: RegistryFault,
    /// How long the registry has asked to be left alone, by `Retry-After`.
    pub retry_after: Option<Duration>,
}

fn show_pause(pause: Option<Duration>) -> String {
    pause.map_or_default(|pause| format!("; the registry asks for a pause of {}", show_time(pause)))
}

/// Why a component could not be pulled or pushed.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum RegistryFault {
    /// The text is no reference. This is [`Error::Invalid`].
    #[error("{0}: write oci://REGISTRY/NAME:TAG or oci://REGISTRY/NAME@sha256:DIGEST")]
    Malformed(&'static str),
    /// The registry has no such repository, tag or manifest. This is [`Error::Invalid`].
    #[error(
        "is not in its registry: push it, or correct the reference; `@sha256:` takes the digest of a manifest, not of a file"
    )]
    NotFound,
    /// The reference names something else, such as the image of a container. This is [`Error::Invalid`].
    #[error("is no WebAssembly component ({0}): push one with `bellwether push`")]
    NoComponent(String),
    /// The registry has sent bytes that do not have the digest by which they were requested. This is [`Error::Invalid`].
    #[error("came with other bytes than its digest names: repair the registry, or push it again")]
    Damaged,
    /// The platform does not list this registry. This is [`Error::Denied`].
    #[error("is in the registry {0}, which is not listed: add it to `Registries`, or as a table [registries.\"{0}\"]")]
    NotListed(String),
    /// The component has more bytes than may be compiled. This is [`Error::Limit`].
    #[error("has {size} bytes, more than {max}: raise `max_size` under [code] or `CompileLimits::size`, or make it smaller")]
    TooLarge {
        /// Its size.
        size: u64,
        /// The limit.
        max: u64,
    },
    /// The registry wants other credentials. This is [`Error::Unavailable`], and so are all that follow.
    #[error("is refused by its registry ({0}): check the reference, and the credentials for that registry")]
    Refused(String),
    /// No connection could be made, or it broke, or the registry is overloaded.
    #[error(
        "cannot be transferred now ({0}): check the {culprit} and try again; a pinned component starts from the cache",
        culprit = if .0.contains(Self::PROXY_IS_DOWN) { "proxy" } else { "registry" }
    )]
    Unreachable(String),
    /// The transfer took longer than its limit.
    #[error("was not transferred within {}: try again, or raise `transfer_time`", show_time(*.0))]
    TimedOut(Duration),
    /// The answer is not that of a working registry. The text has the cause and its remedy.
    #[error("cannot be transferred: {0}")]
    Failed(String),
}

impl RegistryFault {
    /// Marks the text of [`Self::Unreachable`]. A variant of its own would escape the programs that match on that one.
    pub(crate) const PROXY_IS_DOWN: &str = "no connection to the proxy";

    /// Whether the load is worth retrying after a pause.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable(_) | Self::TimedOut(_))
    }

    /// The error of a reference in this registry.
    pub(crate) fn of(self, registry: &str, reference: String) -> Error {
        let error = Box::new(RegistryError { reference, tenant: None, why: self, retry_after: None });
        match error.why {
            Self::Malformed(_) | Self::NotFound | Self::NoComponent(_) | Self::Damaged => Invalid::Registry(error).into(),
            Self::NotListed(_) => Denied::Registry(error).into(),
            Self::TooLarge { .. } => Limit::Registry(error).into(),
            Self::Refused(_) | Self::Unreachable(_) | Self::TimedOut(_) | Self::Failed(_) => {
                Unavailable { store: registry.to_owned(), why: UnavailableReason::Registry(error) }.into()
            }
        }
    }
}

impl Error {
    /// What went wrong with a registry, whichever variant this is. `None` for other errors.
    #[must_use]
    pub fn registry(&self) -> Option<&RegistryError> {
        match self {
            Self::Invalid(Invalid::Registry(error))
            | Self::Denied(Denied::Registry(error))
            | Self::Limit(Limit::Registry(error))
            | Self::Unavailable(Unavailable { why: UnavailableReason::Registry(error), .. }) => Some(error),
            _ => None,
        }
    }
}
