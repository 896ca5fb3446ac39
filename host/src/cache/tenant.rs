//! The caches of a runtime's tenant.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use super::budget::read_memory::TenantReadMemory;
use super::deletions::{Deletion, Matching};
use super::{Caches, Pinned, StageChoice};
use crate::account::Account;
use crate::error::{Error, StageKind};
use crate::glob::Glob;
use crate::names::{CACHES, is_entry};
use crate::stage::Stages;
use crate::store::swept::Swept;

impl Caches {
    /// The same caches on a tenant's account. `name` is what the `for_tenant` of stages gets.
    pub(crate) fn with_account(&self, name: &str, account: &Arc<Account>) -> Self {
        Self {
            store: self.store.with_account(account),
            stages: self.stages.clone().for_account(name, account),
            tenant: Some(name.into()),
            account: Some(Arc::clone(account)),
            tenant_memory: account.is_metered().then(|| TenantReadMemory::new(account)),
            warnings: if account.is_metered() { self.warnings.for_tenant() } else { Arc::clone(&self.warnings) },
            ..self.clone()
        }
    }

    /// The same caches with stages that are bound to the account already. `defaults` replace the platform's default stages, except
    /// those that it pins.
    pub(crate) fn with_own_stages(&self, stages: Stages, defaults: &[(StageKind, String)]) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let mut caches = Self { stages, stage_set: NEXT.fetch_add(1, Relaxed), ..self.clone() };
        // A tenant's stage can have the name of a built-in one, but must not take its place where that is pinned.
        let (all, named) = (Arc::make_mut(&mut caches.defaults), Arc::make_mut(&mut caches.settings));
        let is_pinned_for_all = |setting| self.defaults.is_pinned(setting).unwrap_or(false);
        for settings in named.values_mut().chain([&mut *all]) {
            let is_pinned = |setting| settings.is_pinned(setting).unwrap_or_else(|| is_pinned_for_all(setting));
            let (pins_reads, pins_compressor) = (is_pinned(Pinned::ReadsCompressors), is_pinned(Pinned::Compressor));
            let reads = settings.reads_compressors.iter_mut().flatten().filter(|_| pins_reads);
            for choice in reads.chain(settings.compressor.as_mut().filter(|_| pins_compressor)) {
                self.stages.keep_compressor(choice, &caches.stages);
            }
        }
        for (kind, name) in defaults.iter().filter(|(kind, _)| !is_pinned_for_all(Pinned::stage(*kind))) {
            let former = all.stage_mut(*kind).replace(StageChoice::Named(name.clone())).unwrap_or_default().named(*kind);
            // A cache that is pinned to the platform's default keeps it.
            for own in named.values_mut().filter(|own| own.is_pinned(Pinned::stage(*kind)) == Some(true)) {
                if let choice @ (None | Some(StageChoice::Default)) = own.stage_mut(*kind) {
                    *choice = Some(former.clone());
                }
            }
        }
        caches
    }

    /// The same with a tenant's `own` stages, whose entries its caches can all read.
    pub(crate) fn with_stages_of_tenant(
        &self,
        stages: Stages,
        own: &[(StageKind, String)],
        defaults: &[(StageKind, String)],
    ) -> Self {
        let of_platform = |kind| (kind, self.defaults.chosen_stage(kind).unwrap_or(&StageChoice::Default).named(kind));
        let own = own.iter().map(|(kind, name)| (*kind, StageChoice::Named(name.clone())));
        let further_reads = own.chain(defaults.iter().map(|(kind, _)| of_platform(*kind))).collect();
        Self { further_reads, ..self.with_own_stages(stages, defaults) }
    }

    /// Waits for the fills that are pending now under the prefix.
    pub(crate) fn wait_for_fills(&self) -> impl Future<Output = ()> + use<> {
        Box::pin(super::pending_fills::wait_for(self.ongoing.in_process.await_fills(self.prefix.as_str())))
    }

    /// Deletes the entries, tags and rate limiters of all caches and buckets under the prefix, and returns how many entries there were.
    pub(crate) async fn clear_all(&self) -> Result<u64, Error> {
        let scan = |what: &str, prefix: &str, chosen: Box<dyn Fn(&str) -> bool + Send + Sync>| {
            let name = format!("{:?}", (prefix, what)).into();
            Arc::new(Matching { name, prefix: prefix.to_owned(), hint: Glob::any(), chosen, swept: Swept::default() })
        };
        let (prefix, has_others) = (format!("{}{CACHES}", self.prefix.as_str()), Arc::new(AtomicBool::new(false)));
        let found = Arc::clone(&has_others);
        // The store would count the keys of tags and rate limiters as entries, so they get a scan of their own.
        let is_no_other = move |rest: &str| {
            found.fetch_or(is_other(rest), Relaxed);
            !is_other(rest)
        };
        let (entries, others) = (scan("entries", &prefix, Box::new(is_no_other)), scan("others", &prefix, Box::new(is_other)));
        let foreign = Some(self.foreign_keys()).filter(|keys| !keys.is_empty());
        let foreign = foreign.map(|keys| scan("foreign", self.prefix.as_str(), Box::new(move |rest| keys.contains(rest))));
        let delete = async {
            self.wait_for_fills().await;
            let _invalidation = (self.near.invalidate_under(&prefix), self.ongoing.in_process.invalidate_all(&prefix));
            let mut deleted = self.store.sweep(&entries).await?;
            if let Some(foreign) = &foreign {
                deleted += self.store.sweep(foreign).await?;
            }
            if has_others.load(Relaxed) {
                self.store.sweep(&others).await?;
            }
            Ok(deleted)
        };
        let scans = || [&entries, &others].into_iter().chain(&foreign).cloned().map(Deletion::Matching).collect();
        self.store.ensure(delete, scans).await
    }
}

/// Whether a key, from the name of its cache on, is that of a tag or a rate limiter.
fn is_other(rest: &str) -> bool {
    rest.split_once(':').is_some_and(|(_cache, rest)| !is_entry(rest))
}
