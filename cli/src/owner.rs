//! Whose caches or locks a command uses, and so which prefix and keys it has.

use bellwether::cache::{Cache, Inventory};
use bellwether::{Caches, Error, Runtime};
use clap::Args;

use crate::failure::Failure;
use crate::output;
use crate::settings::Settings;
use crate::stages::Stages;

/// How many prefixes a note names.
const NAMED_PREFIXES: usize = 5;

/// The option that names the owner.
#[derive(Debug, Args)]
pub(crate) struct Owner {
    /// Uses the caches of this guest or tenant of the configuration, with its prefix, keys and stages.
    #[arg(long, value_name = "NAME")]
    pub(crate) guest: Option<String>,
}

/// The same for locks.
#[derive(Debug, Args)]
pub(crate) struct LockOwner {
    /// Uses the locks of this guest or tenant of the configuration, with its prefix.
    #[arg(long, value_name = "NAME", global = true)]
    guest: Option<String>,
}

impl LockOwner {
    pub(crate) fn guest(&self) -> Option<&str> {
        self.guest.as_deref()
    }
}

/// The options that say whose caches a command uses, and with which stages.
#[derive(Debug, Args)]
pub(crate) struct CacheAccess {
    #[command(flatten)]
    owner: Owner,

    #[command(flatten)]
    stages: Stages,
}

/// One cache of one owner.
pub(crate) struct OwnedCache<'a> {
    pub(crate) runtime: Runtime,
    pub(crate) caches: Caches,
    name: &'a str,
    stages: &'a Stages,
    /// All caches with this name.
    namesakes: Inventory,
    /// Why no value may be written.
    unclear: Option<Error>,
}

impl Owner {
    pub(crate) fn of(guest: Option<String>) -> Self {
        Self { guest }
    }

    pub(crate) async fn cache<'a>(
        &self,
        settings: &Settings,
        name: &'a str,
        stages: &'a Stages,
    ) -> Result<OwnedCache<'a>, Failure> {
        let (runtime, inventory) = settings.shared_caches(self.guest.as_deref(), stages, false).await?;
        let (caches, unclear) = inventory.owner_of(name)?;
        Ok(OwnedCache { runtime, caches, name, stages, namesakes: inventory.only_cache(name), unclear })
    }
}

impl CacheAccess {
    /// All caches that the options mean.
    pub(crate) async fn inventory(&self, settings: &Settings) -> Result<(Runtime, Inventory), Failure> {
        settings.shared_caches(self.owner.guest.as_deref(), &self.stages, true).await
    }

    pub(crate) async fn cache<'a>(&'a self, settings: &Settings, name: &'a str) -> Result<OwnedCache<'a>, Failure> {
        self.owner.cache(settings, name, &self.stages).await
    }
}

impl OwnedCache<'_> {
    /// For a command that reads or deletes.
    pub(crate) fn open(&self) -> Result<Cache, Failure> {
        let mut cache = self.caches.cache(self.name);
        // The option also takes the place of a version that the configuration gives to this cache.
        if let Some(version) = &self.stages.cache_version {
            cache = cache.version(version);
        }
        Ok(cache.open()?)
    }

    /// For a command that stores values, which must not guess their key.
    pub(crate) fn open_to_write(&self) -> Result<Cache, Failure> {
        match &self.unclear {
            Some(why) => Err(Failure::usage(format!("{why} with --guest NAME. Nothing was written"))),
            None => self.open(),
        }
    }

    /// This cache alone.
    pub(crate) fn inventory(&self) -> Inventory {
        self.namesakes.clone().only_prefix(self.caches.prefix().as_str())
    }

    pub(crate) fn note_empty(&self) {
        let (name, prefix) = (self.name, self.caches.prefix().as_str());
        output::note(&format!("found nothing in the cache {name:?} under the prefix {prefix:?}: `cache list` shows all caches"));
    }

    /// Says which tenants also have a cache with this name. That takes a scan of all keys.
    pub(crate) async fn note_other_tenants(&self) {
        let mut others = match self.namesakes.count().await {
            Ok(counts) => counts,
            Err(why) => return output::note(&format!("tenants with a cache of this name may be left out: {why}")),
        };
        others.remove(self.caches.prefix().as_str());
        if others.is_empty() {
            return;
        }
        let mut named: Vec<_> = others.keys().take(NAMED_PREFIXES).map(|prefix| format!("{prefix:?}")).collect();
        named.extend((others.len() > NAMED_PREFIXES).then(|| format!("and {} more", others.len() - NAMED_PREFIXES)));
        output::warn(&format!(
            "this leaves out the cache {:?} of tenants, under {}: give --guest or --prefix for one. `cache list` and `cache rewrite` cover all",
            self.name,
            named.join(", ")
        ));
    }
}
