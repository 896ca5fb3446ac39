//! Grants: what a guest may do.

use std::path::PathBuf;

use crate::error::{Denied, Error, Right};
use crate::glob::Glob;

/// What a guest may do. By default nothing: no locks, no caches, no files, no network.
///
/// Arguments, environment and standard streams are not part of a grant. They are set for each run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Grant {
    /// The locks that the guest may open, of any type.
    pub locks: Names,
    /// The lock classes that it may use.
    pub lock_classes: Names,
    /// The caches that it may open.
    pub caches: Names,
    /// The directories that it can access.
    pub directories: Vec<Directory>,
    /// Whether it may use the host's network: TCP, UDP and name lookup.
    pub network: bool,
}

impl Grant {
    /// Grants nothing.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// Grants all locks, lock classes and caches under the platform's prefix, but no files and no network.
    #[must_use]
    pub fn all() -> Self {
        Self { locks: Names::All, lock_classes: Names::All, caches: Names::All, ..Self::default() }
    }

    pub(super) fn lock(&self, name: &str) -> Result<(), Denied> {
        allow(&self.locks, Right::Lock, "lock", name)
    }

    pub(super) fn lock_class(&self, name: &str) -> Result<(), Denied> {
        allow(&self.lock_classes, Right::LockClass, "lock class", name)
    }

    pub(super) fn cache(&self, name: &str) -> Result<(), Denied> {
        allow(&self.caches, Right::Cache, "cache", name)
    }
}

/// A set of names of locks, lock classes or caches, as the guest gives them: without the platform's prefix.
///
/// If a guest's prefix is empty, or is the start of another tenant's prefix, [`Names::All`] locks include that tenant's locks and the keys
/// of its entries, because those are names under the shorter prefix too. See [`Prefix`](crate::Prefix).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Names {
    /// No name.
    #[default]
    None,
    /// All names.
    All,
    /// The names that match any of these patterns.
    Matching(Vec<Glob>),
}

impl Names {
    /// The names that match any of these patterns. In a pattern, `*` matches any number of characters, `?` one character, and `[abc]` one
    /// character of a set. `\` escapes the next character.
    ///
    /// # Errors
    /// [`crate::error::Invalid::Pattern`] for an unfinished pattern.
    pub fn matching<P: AsRef<str>>(patterns: impl IntoIterator<Item = P>) -> Result<Self, Error> {
        let globs = patterns.into_iter().map(|pattern| Glob::new(pattern.as_ref()));
        Ok(Self::Matching(globs.collect::<Result<_, _>>()?))
    }

    /// Whether the set contains the name.
    #[must_use]
    pub fn contain(&self, name: &str) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Matching(globs) => globs.iter().any(|glob| glob.matches(name)),
        }
    }

    /// Whether it has no name at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match self {
            Self::None => true,
            Self::All => false,
            Self::Matching(globs) => globs.is_empty(),
        }
    }

    /// Whether the set contains all names of another one. In doubt it does not.
    #[doc(hidden)]
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let own = self.patterns();
        other.patterns().iter().all(|pattern| own.iter().any(|own| own.covers(pattern)))
    }

    /// The same set as patterns.
    pub(crate) fn patterns(&self) -> Vec<Glob> {
        match self {
            Self::None => Vec::new(),
            Self::All => vec![Glob::any()],
            Self::Matching(globs) => globs.clone(),
        }
    }

    /// The reverse of [`Names::patterns`].
    pub(crate) fn of_patterns(patterns: Vec<Glob>) -> Self {
        if patterns.is_empty() {
            Self::None
        } else if patterns.contains(&Glob::any()) {
            Self::All
        } else {
            Self::Matching(patterns)
        }
    }
}

/// A directory of the host that a guest can access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Directory {
    /// Its path on the host.
    pub host: PathBuf,
    /// Its path for the guest.
    pub guest: String,
    /// Whether the guest may write to it.
    pub write: bool,
}

impl Directory {
    /// Whether this gives a guest all that the other one does.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.host == other.host && self.guest == other.guest && (self.write || !other.write)
    }
}

fn allow(names: &Names, right: Right, what: &str, name: &str) -> Result<(), Denied> {
    /// The most characters of a name that an error repeats.
    const SHOWN: usize = 128;
    if names.contain(name) {
        return Ok(());
    }
    let end = name.char_indices().nth(SHOWN).map_or(name.len(), |(at, _)| at);
    let shown = name.get(..end).unwrap_or_default();
    let more = if end < name.len() { "…" } else { "" };
    Err(Denied::NotGranted { right, what: format!("the {what} {shown:?}{more}") })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn grant_allows_nothing_by_default() {
        assert!(Grant::none().lock("a").is_err());
        assert!(Grant::none().cache("a").is_err() && Grant::none().lock_class("a").is_err());
        assert!(Grant::all().lock("a").is_ok() && Grant::all().lock_class("a").is_ok());
        assert!(!Grant::all().network);
        let grant = Grant { locks: Names::matching(["jobs-*", "one"]).unwrap(), ..Grant::none() };
        assert!(grant.lock("jobs-7").is_ok() && grant.lock("one").is_ok());
        assert!(grant.lock("two").is_err() && grant.lock("xjobs-7").is_err() && grant.cache("one").is_err());
    }

    #[test]
    fn grant_error_has_the_name_and_shortens_long_ones() {
        let text = Grant::none().lock(&"é".repeat(10_000)).unwrap_err().to_string();
        assert!(text.starts_with("the lock \"éé") && text.contains('…') && text.len() < 400, "{text}");
    }
}
