//! A deletion or an invalidation, in a form that can be sent again without the handle that asked for it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::error::{Error, UnavailableReason};
use crate::glob::Glob;
use crate::store::Store;

/// How many keys are tried to find one on each node of a cluster.
const PROBE_KEYS: usize = 1024;

/// What is to be deleted. Keys are those of the store. Cheap to clone.
#[derive(Debug, Clone)]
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
}

/// The keys that a request uses.
#[derive(Debug)]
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
            Self::Matching(matching) => {
                // While one node is down, each attempt would delete what other processes have written to the other nodes.
                match matching.probe(store).await {
                    Err(error) if error.is_transient() => Err(error),
                    _ => store.delete_matching(&matching.prefix, &matching.hint, &*matching.chosen).await.map(drop),
                }
            }
        }
    }

    /// Whether this error of the deletion comes from an outage. Some proxies and users can delete keys, but can never scan them.
    pub(super) async fn has_met_outage(&self, error: &Error, store: &dyn Store) -> bool {
        let Error::Unavailable(unavailable) = error else { return false };
        match (self, &unavailable.why) {
            (Self::Matching(matching), UnavailableReason::Forbidden(_) | UnavailableReason::Failed(_)) => {
                matches!(matching.probe(store).await, Err(Error::Unavailable(_)))
            }
            _ => true,
        }
    }
}

impl Matching {
    /// Deletes a key on each server that no entry can have.
    async fn probe(&self, store: &dyn Store) -> Result<(), Error> {
        let count = if store.locate(&self.prefix).has_all_keys { 1 } else { PROBE_KEYS };
        let keys = (0..count).map(|number| format!("{}{{}}probe:{number}", self.prefix));
        let by_server: BTreeMap<_, _> = keys.map(|key| (store.locate(&key).server, key)).collect();
        store.delete(&by_server.into_values().collect::<Vec<_>>()).await.map(drop)
    }

    /// Whether it may delete one of these keys.
    pub(super) fn concerns(&self, used: &Used<'_>) -> bool {
        match used {
            Used::Keys(keys) => keys.iter().any(|key| key.strip_prefix(&self.prefix).is_some_and(&self.chosen)),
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

impl fmt::Debug for Matching {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Matching").field("name", &self.name).finish_non_exhaustive()
    }
}
