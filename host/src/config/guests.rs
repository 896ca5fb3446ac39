//! The guests of a configuration.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::error::{Error, Invalid};
use crate::names::CACHES;
use crate::runtime::{GuestPolicy, Runtime, Tenant, Wasm};

/// A guest with a table `[guests.NAME]` in the configuration.
#[derive(Debug, Clone)]
pub struct ConfiguredGuest {
    name: String,
    component: PathBuf,
    digest: Option<Digest>,
    policy: GuestPolicy,
}

impl ConfiguredGuest {
    pub(super) fn new(name: &str, component: PathBuf, digest: Option<Digest>, policy: GuestPolicy) -> Self {
        Self { name: name.to_owned(), component, digest, policy }
    }

    /// Its name in the configuration.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The file of its component.
    #[must_use]
    pub fn component(&self) -> &Path {
        &self.component
    }

    /// What it may do and use.
    pub fn policy(&self) -> &GuestPolicy {
        &self.policy
    }

    /// Reads the component, and checks its digest if the configuration has one.
    ///
    /// # Errors
    /// [`Invalid::Component`] for a file that cannot be read or has another digest.
    pub fn read(&self) -> Result<Wasm, Error> {
        let name = self.component.display().to_string();
        let refuse = |why| Error::from(Invalid::Component { name: name.clone(), why });
        let bytes = Bytes::from(std::fs::read(&self.component).map_err(|why| refuse(format!("cannot be read: {why}")))?);
        let found = Digest(Sha256::digest(&bytes).into());
        match self.digest {
            Some(expected) if expected != found => Err(refuse(format!(
                "has the sha256 {found}, and the configuration expects {expected} for the guest {:?}: it is another build, or was changed",
                self.name
            ))),
            _ => Ok(Wasm::named(name, bytes)),
        }
    }

    /// Adds the tenant with its name and its policy. Load the result of [`ConfiguredGuest::read`] with it.
    ///
    /// The prefix is that of the configuration. It is [shared](GuestPolicy::shared_prefix) if it is empty, or overlaps `cache:` or
    /// that of another guest there.
    ///
    /// # Errors
    /// As [`Runtime::tenant`], which refuses a second call: [`Runtime::find_tenant`] returns the tenant again.
    pub fn tenant(&self, runtime: &Runtime) -> Result<Tenant, Error> {
        runtime.tenant(&self.name, self.policy.clone())
    }
}

/// A configuration can give guests the same locks and caches, which tenants have only if their policies say so.
pub(super) fn mark_shared_prefixes<'a>(guests: impl Iterator<Item = &'a mut ConfiguredGuest>) {
    let mut policies: Vec<_> = guests.map(|guest| &mut guest.policy).collect();
    // In this order, a prefix is directly followed by all that begin with it.
    policies.sort_by(|one, other| one.prefix.cmp(&other.prefix));
    let mut policies = policies.into_iter().peekable();
    while let Some(first) = policies.next() {
        first.shared_prefix = CACHES.starts_with(&first.prefix) || first.prefix.starts_with(CACHES);
        while let Some(longer) = policies.next_if(|next| next.prefix.starts_with(&first.prefix)) {
            (first.shared_prefix, longer.shared_prefix) = (true, true);
        }
    }
}

/// A SHA-256 digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Digest([u8; 32]);

impl Digest {
    /// Reads the form that `sha256sum` prints.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        const WHY: &str = "is not a SHA-256 digest: write the 64 hexadecimal digits that `sha256sum` prints";
        let mut digest = [0; 32];
        let (pairs, rest) = text.as_bytes().as_chunks::<2>();
        if pairs.len() != digest.len() || !rest.is_empty() {
            return Err(WHY);
        }
        for (byte, pair) in digest.iter_mut().zip(pairs) {
            let digit = |of: u8| char::from(of).to_digit(16).and_then(|digit| u8::try_from(digit).ok()).ok_or(WHY);
            *byte = digit(pair[0])? << 4 | digit(pair[1])?;
        }
        Ok(Self(digest))
    }
}

impl std::fmt::Display for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
