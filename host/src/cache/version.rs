//! Versions of a cache: releases that store different types under one key keep separate entries.
//!
//! The version is the end of an entry's key. So all versions have the same prefix, and share their tags and patterns.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Caches;
use crate::error::Error;
use crate::names::{check_name, escape};

/// Stands between an identity and the version. No identity contains braces, and empty ones do not choose a slot.
const MARK: &str = ":{}v:";

/// The versions that the platform gives to caches. An empty text is no version.
#[derive(Debug, Clone, Default)]
pub(super) struct Versions {
    default: String,
    by_name: BTreeMap<String, String>,
}

impl Caches {
    /// The same caches, which have this [version](super::CacheBuilder::version) unless they have one of their own. An invalid
    /// version is reported when a cache is opened.
    #[must_use]
    pub fn with_version(&self, version: &str) -> Self {
        let mut caches = self.clone();
        version.clone_into(&mut Arc::make_mut(&mut caches.versions).default);
        caches
    }

    /// [`Caches::with_version`] for the cache with this name, wherever it is opened, also by guests.
    #[must_use]
    pub fn with_version_of(&self, name: &str, version: &str) -> Self {
        let mut caches = self.clone();
        Arc::make_mut(&mut caches.versions).by_name.insert(name.to_owned(), version.to_owned());
        caches
    }
}

impl Versions {
    /// The end of the keys of this cache's entries.
    pub(super) fn key_suffix(&self, name: &str) -> Result<String, Error> {
        let version = self.by_name.get(name).unwrap_or(&self.default);
        if version.is_empty() {
            return Ok(String::new());
        }
        check_name("cache version", version)?;
        Ok(format!("{MARK}{}", escape(version)))
    }
}

/// Splits the store's key of an entry, without its prefix, into the identity and the suffix of its version.
pub(super) fn split_version(rest: &str) -> (&str, &str) {
    rest.split_at(rest.find(MARK).unwrap_or(rest.len()))
}
