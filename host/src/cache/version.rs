//! Versions of a cache: releases that store different types under one key keep separate entries.
//!
//! The version is the end of an entry's key. So all versions have the same prefix, and share their tags and patterns.

use crate::error::Error;
use crate::names::{check_name, escape, unescape};

/// Stands between an identity and the version. No identity contains braces, and empty ones do not choose a slot.
const MARK: &str = ":{}v:";

/// The end of the keys of a version's entries. An empty text is no version.
pub(super) fn key_suffix(version: &str) -> Result<String, Error> {
    if version.is_empty() {
        return Ok(String::new());
    }
    check_name("cache version", version)?;
    Ok(format!("{MARK}{}", escape(version)))
}

/// Splits the store's key of an entry, without its prefix, into the identity and the suffix of its version.
pub(super) fn split_version(rest: &str) -> (&str, &str) {
    rest.split_at(rest.find(MARK).unwrap_or(rest.len()))
}

/// The version in the store's key of an entry, or an empty text.
pub(super) fn version_of(key: &str) -> String {
    // The search for one character is much faster, and most keys have no version.
    let escaped = key.rfind('{').and_then(|at| key.get(at.checked_sub(1)?..)?.strip_prefix(MARK));
    escaped.and_then(unescape).unwrap_or_default().into_owned()
}
