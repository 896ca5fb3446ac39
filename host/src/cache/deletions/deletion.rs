//! A deletion or an invalidation, in a form that can be sent again without the handle that asked for it.

use std::sync::Arc;

use crate::error::Error;
use crate::glob::Glob;
use crate::store::Store;
use crate::store::swept::Swept;

/// What is to be deleted. Keys are those of the store. Cheap to clone.
#[derive(Clone)]
pub(in crate::cache) enum Deletion {
    Key(Arc<str>),
    /// The key of a tag.
    Tag(Arc<str>),
    Matching(Arc<Matching>),
}

/// The arguments of [`EntryStore::delete_matching`](crate::store::EntryStore::delete_matching).
pub(in crate::cache) struct Matching {
    /// Equal for two scans that delete the same keys.
    pub(in crate::cache) name: Arc<str>,
    pub(in crate::cache) prefix: String,
    pub(in crate::cache) hint: Glob,
    pub(in crate::cache) chosen: Box<dyn Fn(&str) -> bool + Send + Sync>,
    /// The keys of these slots are neither held back nor deleted again.
    pub(in crate::cache) swept: Swept,
}

/// The keys that a request uses.
pub(in crate::cache) enum Used<'a> {
    Keys(Vec<&'a str>),
    /// Any key with this prefix.
    Under(&'a str),
}

impl Deletion {
    pub(super) fn name(&self) -> &Arc<str> {
        match self {
            Self::Key(key) | Self::Tag(key) => key,
            Self::Matching(matching) => &matching.name,
        }
    }

    /// The server that has its key; `None` if it needs all servers.
    pub(super) fn server(&self, store: &dyn Store) -> Option<usize> {
        match self {
            Self::Key(key) | Self::Tag(key) => Some(store.locate(key).server),
            Self::Matching(_) => None,
        }
    }

    pub(super) async fn send(&self, store: &dyn Store) -> Result<(), Error> {
        match self {
            Self::Key(key) => store.delete(&[key.to_string()]).await.map(drop),
            Self::Tag(key) => store.invalidate(key).await.map(drop),
            Self::Matching(it) => it.swept.resume(store.delete_matching(&it.prefix, &it.hint, &*it.chosen)).await.map(drop),
        }
    }
}

impl Matching {
    /// Whether it may still delete one of these keys.
    pub(super) fn concerns(&self, used: &Used<'_>, slot_of: impl Fn(&str) -> u16) -> bool {
        let is_left = |key: &str| key.strip_prefix(&self.prefix).is_some_and(&self.chosen) && !self.swept.contains(slot_of(key));
        match used {
            Used::Keys(keys) => keys.iter().copied().any(is_left),
            Used::Under(prefix) => self.may_delete_under(prefix),
        }
    }

    pub(in crate::cache) fn may_delete_under(&self, prefix: &str) -> bool {
        prefix.starts_with(&self.prefix) || self.prefix.starts_with(prefix)
    }
}

impl<'a> Used<'a> {
    pub(in crate::cache) fn keys(keys: impl IntoIterator<Item = &'a str>) -> Self {
        Self::Keys(keys.into_iter().collect())
    }
}
