//! Everything that a store holds for a platform and its tenants: whose it is, how it was written, and its move to other keys and stages.

use std::collections::BTreeMap;
use std::sync::Arc;

use self::owners::Owner;
use super::Caches;
use crate::glob::Glob;
use crate::util::setters;

mod decision;
mod list;
mod owners;
mod plan;
mod rewrite;
mod scan;

pub use list::{EntryGroup, EntryState, StoredCache, StoredFormat, StoredStage};
pub use plan::{RewriteAction, RewriteGroup};
pub use rewrite::{LeftEntries, RewriteOptions, RewriteReport};

/// All caches under a prefix, including those of tenants, HTTP caches and older versions. It needs no list of their names.
///
/// It has to know the tenants, to use their keys and stages. `Runtime::inventory` has those of a runtime.
///
/// ```
/// use bellwether::cache::RewriteOptions;
///
/// # async fn example(caches: bellwether::Caches, of_shop: bellwether::Caches) -> Result<(), bellwether::Error> {
/// let inventory = caches.inventory().with_tenant("shop", of_shop);
/// for cache in inventory.list().await? {
///     println!("{}{}: {} entries", cache.prefix, cache.name, cache.entries());
/// }
/// let report = inventory.rewrite(RewriteOptions::default()).await?;
/// assert!(report.left.is_empty(), "keep the former keys and stages: {:?}", report.left);
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct Inventory {
    platform: Caches,
    /// By their whole prefixes.
    owners: Arc<BTreeMap<String, Vec<Owner>>>,
    /// Whether the platform's prefix may really be that of a tenant.
    pub(crate) doubts_prefix: bool,
    /// The prefixes of the tenants that it lacks. Empty if nobody has told.
    unknown_tenants: Vec<Glob>,
    only_prefix: Option<String>,
    /// Whether prefixes count that only begin with that one.
    has_longer_prefixes: bool,
    only_cache: Option<String>,
    only_tenant: Option<String>,
}

impl Caches {
    /// All caches whose prefix begins with that of these caches.
    pub fn inventory(&self) -> Inventory {
        let (owners, only_prefix, only_cache, only_tenant) = Default::default();
        Inventory {
            platform: self.clone(),
            owners,
            doubts_prefix: false,
            unknown_tenants: Vec::new(),
            only_prefix,
            has_longer_prefixes: true,
            only_cache,
            only_tenant,
        }
    }
}

impl Inventory {
    /// Adds a tenant. The entries under the prefix of its `caches` have their keys and stages.
    pub fn with_tenant(self, name: &str, caches: Caches) -> Self {
        self.with_granted(name, caches, vec![Glob::any()])
    }

    /// The same for a tenant that can open only some caches. That tells it from others with the same prefix.
    pub(crate) fn with_granted(self, name: &str, caches: Caches, granted: Vec<Glob>) -> Self {
        self.with_owner(Owner { tenant: Some(name.to_owned()), caches, granted, http_cache: None })
    }

    /// Says that the whole prefixes which match this pattern are those of tenants with the platform's keys and stages. Patterns add up.
    ///
    /// A [rewrite](Inventory::rewrite) then moves their entries, and no others of unknown owners, whatever
    /// [`RewriteOptions::unknown_tenants`] says. It skips the others, or leaves them if they have one of the platform's keys.
    pub fn with_unknown_tenants(mut self, prefixes: Glob) -> Self {
        self.unknown_tenants.push(prefixes);
        self
    }

    /// Says that a cache has HTTP responses, which have stages of their own. `caches` are those that opened it.
    #[cfg(feature = "http-cache")]
    pub fn with_http_cache(self, tenant: Option<&str>, caches: Caches, name: &str) -> Self {
        self.with_owner(Owner {
            tenant: tenant.map(str::to_owned),
            caches,
            granted: Vec::new(),
            http_cache: Some(name.to_owned()),
        })
    }

    setters! {
        /// Leaves out the caches with another name.
        only_cache: &str => Some,
        /// Leaves out the entries of other tenants. An entry that several tenants can read counts as this one's.
        only_tenant: &str => Some,
    }

    /// Leaves out the caches with another whole prefix.
    pub fn only_prefix(self, prefix: &str) -> Self {
        Self { only_prefix: Some(prefix.to_owned()), has_longer_prefixes: false, ..self }
    }

    /// Leaves out the caches whose prefix does not begin with this one.
    #[cfg(feature = "component")]
    pub(crate) fn under_prefix(self, prefix: &str) -> Self {
        Self { has_longer_prefixes: true, ..self.only_prefix(prefix) }
    }

    fn with_owner(mut self, owner: Owner) -> Self {
        Arc::make_mut(&mut self.owners).entry(owner.caches.prefix.as_str().to_owned()).or_default().push(owner);
        self
    }
}
