//! The keys that a cache shares with another program.

use std::sync::Arc;

use super::{CACHES, COMPANION, check_name, is_tag};
use crate::error::{Error, Invalid};

/// The starts of the keys that a cache shares with another program, after the platform's [`Prefix`](super::Prefix). Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Default, derive_more::Display)]
#[display("{:?}", self.0)]
pub struct KeyPrefixes(Arc<[String]>);

impl KeyPrefixes {
    /// Checks each prefix as a name.
    ///
    /// # Errors
    /// [`Error::Invalid`] for one that is empty, has control characters, or is reserved; [`Error::Limit`] for one that is too long.
    pub fn new(prefixes: impl IntoIterator<Item = impl Into<String>>) -> Result<Self, Error> {
        const WHAT: &str = "key prefix";
        let check = |prefix: String| {
            check_name(WHAT, &prefix)?;
            match reserved(&prefix) {
                Some(reserved) => Err(Invalid::Reserved { what: WHAT, name: prefix, reserved }.into()),
                None => Ok(prefix),
            }
        };
        prefixes.into_iter().map(Into::into).map(check).collect::<Result<_, _>>().map(Self)
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a key begins with one of them, and cannot belong to a lock or to another cache.
    #[must_use]
    pub fn contains(&self, key: &str) -> bool {
        self.start_of(key).is_some() && reserved(key).is_none()
    }

    /// The one that a name begins with.
    pub(crate) fn start_of(&self, name: &str) -> Option<&str> {
        self.iter().find(|prefix| name.starts_with(prefix))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// A prefix with which keys of both can begin.
    pub(crate) fn shared_with<'a>(&'a self, other: &'a Self) -> Option<&'a str> {
        let within = |inner: &'a Self, outer: &Self| inner.0.iter().find(|prefix| outer.start_of(prefix).is_some());
        within(self, other).or_else(|| within(other, self)).map(String::as_str)
    }

    /// Those of both.
    pub(crate) fn and(&self, other: &Self) -> Self {
        Self(self.0.iter().chain(other.0.iter()).cloned().collect())
    }
}

/// The part of a key that marks it as one of bellwether's own.
fn reserved(key: &str) -> Option<&'static str> {
    let marks = [(key.starts_with(CACHES), CACHES), (key.contains(COMPANION), COMPANION), (is_tag(key), "{}")];
    marks.into_iter().find_map(|(has, mark)| has.then_some(mark))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn key_prefixes_never_reach_locks_or_other_caches() {
        let prefixes = KeyPrefixes::new(["c", "{"]).unwrap();
        assert!(prefixes.contains("cart:1") && prefixes.contains("{a}:b"));
        for key in ["a", "cache:pages:a", "{job}:bellwether:fence", "{}tag:a"] {
            assert!(!prefixes.contains(key), "{key}");
        }
        for prefix in ["", "cache:a", "a:bellwether:", "a\n"] {
            assert!(KeyPrefixes::new([prefix]).is_err(), "{prefix:?}");
        }
    }
}
