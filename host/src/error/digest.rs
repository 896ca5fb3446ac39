//! The error of a pin.

use thiserror::Error as ThisError;

use super::tenant::OfTenant;
use super::{Error, Invalid};
use crate::component_info::ComponentDigest;

/// A component that has another digest than its pin.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[error("the component {name:?}{} {}", OfTenant(tenant.as_deref()), self.why())]
#[non_exhaustive]
pub struct WrongDigest {
    /// The file, the reference, or the name that was given with its bytes.
    pub name: String,
    /// The tenant that loads it.
    pub tenant: Option<String>,
    /// The pin.
    pub expected: ComponentDigest,
    /// The component's digest.
    pub found: ComponentDigest,
}

impl WrongDigest {
    pub(crate) fn check(name: &str, pin: Option<ComponentDigest>, found: ComponentDigest) -> Result<(), Error> {
        let Some(expected) = pin.filter(|pin| *pin != found) else { return Ok(()) };
        Err(Invalid::WrongDigest(Box::new(Self { name: name.to_owned(), tenant: None, expected, found })).into())
    }

    /// Continues a sentence about the component.
    pub(crate) fn why(&self) -> String {
        let Self { expected, found, .. } = self;
        format!("has the sha256 {found}, and is pinned to {expected}: load the pinned build, or pin this one if you trust it")
    }
}
