//! Caches whose entries another program names and stores in its own way.

use super::Caches;
use crate::error::{Error, Invalid};
use crate::names::KeyPrefixes;
use crate::util::setters;

/// How another program stores the entries that a cache shares with it. The cache needs [`EnvelopeChoice::None`](super::EnvelopeChoice::None).
///
/// Keep locks apart from its keys with [`Locks::apart_from`](crate::lock::Locks::apart_from). Settings that do not fit the layout are
/// reported when the cache is opened.
///
/// ```
/// # use bellwether::cache::{CacheSettings, Caches, EnvelopeChoice, ForeignLayout, KeyPrefixes};
/// # async fn example(caches: Caches) -> Result<(), bellwether::Error> {
/// let layout = ForeignLayout::default().key_prefixes(KeyPrefixes::new(["user:"])?).optional_compression(true);
/// let caches = caches.with_settings("users", CacheSettings::default().layout(layout))?;
/// let users = caches.cache("users").identity("none").serializer("json").envelope(EnvelopeChoice::None).open()?;
/// assert_eq!(users.entry_key("user:7").await?, "user:7");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use = "a layout does nothing until a cache is given it"]
#[non_exhaustive]
pub struct ForeignLayout {
    /// If there are any, the key of an entry is the platform's prefix and the identity's text, unescaped and without the cache's name. That
    /// text has to begin with one of these. Every such key counts as an entry, so [`Cache::clear`](super::Cache::clear) deletes it.
    pub key_prefixes: KeyPrefixes,
    /// Whether the compressor can leave a payload as it is, as the built-in ones do if it would not become smaller. A payload that is not
    /// in the compressor's format is then read as it is.
    pub optional_compression: bool,
}

impl ForeignLayout {
    setters! {
        key_prefixes: KeyPrefixes,
        optional_compression: bool,
    }
}

impl Caches {
    /// Refuses a layout with which a cache can have a key of another one.
    pub(super) fn check_apart(&self, name: &str, layout: &ForeignLayout) -> Result<(), Error> {
        for (other, its) in self.layouts().filter(|(other, _)| *other != name) {
            if let Some(prefix) = layout.key_prefixes.shared_with(&its.key_prefixes) {
                let why =
                    format!("keys that begin with {prefix:?} also belong to the cache {other:?}: give them to one of the two");
                return Err(unusable(name, why));
            }
        }
        Ok(())
    }

    pub(super) fn layouts(&self) -> impl Iterator<Item = (&String, &ForeignLayout)> {
        self.settings.iter().filter_map(|(name, settings)| Some((name, settings.layout.as_ref()?)))
    }

    /// The key prefixes of all caches.
    pub(crate) fn foreign_keys(&self) -> KeyPrefixes {
        self.layouts().fold(KeyPrefixes::default(), |all, (_, layout)| all.and(&layout.key_prefixes))
    }
}

pub(super) fn unusable(cache: &str, why: String) -> Error {
    Invalid::Config { what: format!("the layout of the cache {cache:?}"), why }.into()
}
