//! Moves entries to the present key and stages while they are in use.
//!
//! An entry is replaced only if all its bytes are still as they were read. So no write is lost, and no deleted entry comes back. Its tags
//! keep their generations, and its claim stays, so an invalidation and a running refresh apply to the new bytes too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use tokio::task::consume_budget;
use tokio::time::{Instant, sleep};

use super::Inventory;
use super::owners::{OwnedCache, Verdict};
use super::scan::{Page, Scan, WHOLE_HEADER, read_heads};
use crate::cache::Cache;
use crate::cache::budget::metered_store::MeteredStore;
use crate::envelope::Stamp;
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::glob::Glob;
use crate::names::is_entry;
use crate::store::{Replacement, SwapRequest};
use crate::util::backoff::{conflict_pause, random};
use crate::util::lock;

/// How many bytes of a page are read or written at a time, unless one entry has more.
const BATCH_BYTES: usize = 1 << 20;

/// A writer with the present settings ends the need for a rewrite. So only touches, claims and outdated writers cause further attempts.
const ATTEMPTS: u32 = 20;

/// The options of [`Inventory::rewrite`].
#[derive(Debug, Clone, Copy, Default)]
#[must_use]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct RewriteOptions {
    dry_run: bool,
    keys_only: bool,
    unknown_tenants: bool,
    decrypt: bool,
}

impl RewriteOptions {
    /// Converts the entries, but stores nothing.
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }

    /// Changes only the encryption. That needs no stages, so it also suits callers that choose their own.
    pub fn keys_only(self, keys_only: bool) -> Self {
        Self { keys_only, ..self }
    }

    /// Gives the platform's keys and stages to the prefixes of tenants that the inventory lacks. Otherwise their entries are left.
    pub fn unknown_tenants(self, unknown_tenants: bool) -> Self {
        Self { unknown_tenants, ..self }
    }

    /// Stores encrypted entries plain if their cache writes plain ones. Otherwise they are left, because those settings may be out of date.
    pub fn decrypt(self, decrypt: bool) -> Self {
        Self { decrypt, ..self }
    }
}

/// What a rewrite has done.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use = "entries may be left that need the former key or stage"]
#[non_exhaustive]
pub struct RewriteReport {
    /// How many entries, placeholders and failures it has found.
    pub examined: u64,
    /// How many entries it has written, or would have without [`RewriteOptions::dry_run`].
    pub rewritten: u64,
    /// What still has another key or stage. An entry that can change only its key is rewritten, and also counts here.
    pub left: Vec<LeftEntries>,
}

/// The entries of one cache that a rewrite could not convert.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeftEntries {
    /// The whole prefix of the cache.
    pub prefix: String,
    /// Its name.
    pub cache: String,
    /// Their number.
    pub entries: u64,
    /// The store's key of the first one.
    pub first_key: String,
    /// The reason for that one.
    pub why: Error,
}

impl Inventory {
    /// Moves each entry to the key, serializer and compressor with which its owner writes now. The caches can be in use, and the call
    /// can be dropped and repeated. Values, expiries, staleness and tags stay.
    ///
    /// An entry keeps its stages unless its cache [reads them](crate::cache::CacheSettings::reads_serializers), and the new ones
    /// return the same value.
    ///
    /// # Errors
    /// Those of the store. The faults of single entries are in [`RewriteReport::left`].
    pub async fn rewrite(&self, options: RewriteOptions) -> Result<RewriteReport, Error> {
        self.rewrite_with_progress(options, &|_| ()).await
    }

    /// [`Inventory::rewrite`], which reports how many entries it has examined so far. [`Inventory::count`] has their total.
    ///
    /// # Errors
    /// As [`Inventory::rewrite`].
    pub async fn rewrite_with_progress(
        &self,
        options: RewriteOptions,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<RewriteReport, Error> {
        Rewrite::new(&self.platform.store, options).run(self.scan().await?, progress).await
    }
}

impl Cache {
    /// Writes the entries again that do not have the key with which this cache encrypts now, and returns their number. It is a
    /// [rewrite](Inventory::rewrite) of the keys of this one cache, and leaves out those of tenants with the same name.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a cache without keys, and those of [`Cache::update`].
    /// An entry that cannot be decrypted stays, and its error is returned when all others are done.
    #[cfg_attr(not(feature = "encryption"), doc(hidden))]
    pub async fn reencrypt(&self) -> Result<u64, Error> {
        let (store, pipeline) = (&self.inner.store, &self.inner.pipeline);
        if pipeline.keyring.is_none() {
            let why = "has no encryption keys: open it with the keys that its entries are to have".to_owned();
            return Err(Invalid::Config { what: format!("the cache {:?}", self.name()), why }.into());
        }
        pipeline.writing_id()?;
        let (cache, prefix) = (Arc::new(OwnedCache::of(self)), &pipeline.key_prefix);
        let cache_of = Box::new(|key: &str| key.strip_prefix(prefix).is_some_and(is_entry).then(|| Arc::clone(&cache)));
        let scan = Scan { store, prefix, hint: Glob::any(), cache_of };
        let mut report = Rewrite::new(store, RewriteOptions::default().keys_only(true).decrypt(true)).run(scan, &|_| ()).await?;
        report.left.pop().map_or(Ok(report.rewritten), |left| Err(left.why))
    }
}

struct Rewrite<'a> {
    store: &'a MeteredStore,
    options: RewriteOptions,
    left: Mutex<BTreeMap<(String, String), LeftEntries>>,
}

/// What changes of an entry.
struct Plan<'a> {
    writer: &'a Cache,
    changes_key: bool,
    /// An error: they stay, although they are not the present ones.
    changes_stages: Result<bool, Error>,
}

struct Swap {
    key: String,
    cache: Arc<OwnedCache>,
    seen: Bytes,
    new: Bytes,
    /// Why it changes only the key.
    shortfall: Option<Error>,
}

/// One attempt at the entries of a page.
#[derive(Default)]
struct Attempt {
    swaps: Vec<Swap>,
    swap_bytes: usize,
    rewritten: u64,
    conflicts: Page,
}

impl<'a> Rewrite<'a> {
    fn new(store: &'a MeteredStore, options: RewriteOptions) -> Self {
        Self { store, options, left: Mutex::default() }
    }

    async fn run(&self, scan: Scan<'_>, progress: &(dyn Fn(u64) + Sync)) -> Result<RewriteReport, Error> {
        let mut pages = scan.map(|page| async move { Ok((page.0.len() as u64, self.page(page).await?)) });
        let mut report = RewriteReport::default();
        while let Some((examined, rewritten)) = pages.try_next().await? {
            report.examined += examined;
            report.rewritten += rewritten;
            progress(report.examined);
        }
        Ok(RewriteReport { left: std::mem::take(&mut *lock(&self.left)).into_values().collect(), ..report })
    }

    /// Returns how many entries it has rewritten.
    async fn page(&self, mut page: Page) -> Result<u64, Error> {
        let (began, mut rewritten) = (Instant::now(), 0);
        for attempts in 1..=ATTEMPTS {
            let attempt = self.attempt(page).await?;
            (page, rewritten) = (attempt.conflicts, rewritten + attempt.rewritten);
            if page.0.is_empty() {
                break;
            }
            sleep(conflict_pause(attempts, std::time::Duration::ZERO, random())).await;
        }
        for (key, cache) in page.0.iter().zip(&page.1) {
            let why = UnavailableReason::Contended { key: key.clone(), time: began.elapsed() };
            self.leave(key, cache, Unavailable { store: self.store.free.address().to_owned(), why }.into());
        }
        Ok(rewritten)
    }

    /// Small entries arrive whole with their headers. Large ones are read only if they have to change.
    async fn attempt(&self, (keys, caches): Page) -> Result<Attempt, Error> {
        let (mut attempt, mut large, mut large_bytes) = (Attempt::default(), Page::default(), 0_usize);
        for ((head, key), cache) in read_heads(self.store, &keys, WHOLE_HEADER).await?.into_iter().zip(keys).zip(caches) {
            let Some(head) = head else { continue };
            if head.bytes.len() < WHOLE_HEADER {
                self.convert(&mut attempt, key, cache, head.bytes).await?;
            } else if self.plan(&key, &cache, head.stamp).is_some() {
                large.extend([(key, cache)]);
                large_bytes = large_bytes.saturating_add(head.size);
            }
            if large_bytes >= BATCH_BYTES {
                large_bytes = 0;
                self.convert_large(&mut attempt, std::mem::take(&mut large)).await?;
            }
        }
        if large_bytes > 0 {
            self.convert_large(&mut attempt, large).await?;
        }
        self.write(&mut attempt).await?;
        Ok(attempt)
    }

    async fn convert_large(&self, attempt: &mut Attempt, (keys, caches): Page) -> Result<(), Error> {
        for ((stored, key), cache) in self.store.get_many(&keys).await?.into_iter().zip(keys).zip(caches) {
            if let Some(stored) = stored {
                self.convert(attempt, key, cache, stored).await?;
            }
        }
        Ok(())
    }

    async fn convert(&self, attempt: &mut Attempt, key: String, cache: Arc<OwnedCache>, seen: Bytes) -> Result<(), Error> {
        let Some(Plan { writer, changes_key, changes_stages }) = self.plan(&key, &cache, Stamp::of(&seen)) else { return Ok(()) };
        consume_budget().await;
        let pipeline = &writer.inner.pipeline;
        let converted = match changes_stages {
            Ok(changes_stages) => pipeline.convert(&key, &seen, changes_stages).await.map_err(|why| (why, changes_stages)),
            Err(why) => Err((why, true)),
        };
        let converted = match converted {
            Ok(new) => Ok((new, None)),
            // The former key may be retired long before the former stage.
            Err((why, true)) if changes_key => pipeline.convert(&key, &seen, false).await.map(|new| (new, Some(why))),
            Err((why, _)) => Err(why),
        };
        match converted {
            Ok((new, shortfall)) => {
                attempt.swap_bytes += new.len();
                attempt.swaps.push(Swap { key, cache, seen, new, shortfall });
            }
            Err(why) => self.leave(&key, &cache, why),
        }
        if attempt.swap_bytes < BATCH_BYTES { Ok(()) } else { self.write(attempt).await }
    }

    async fn write(&self, attempt: &mut Attempt) -> Result<(), Error> {
        let swaps = std::mem::take(&mut attempt.swaps);
        attempt.swap_bytes = 0;
        let swapped = if self.options.dry_run || swaps.is_empty() {
            vec![true; swaps.len()]
        } else {
            self.store.swap_many(&swaps.iter().map(Swap::request).collect::<Vec<_>>()).await?
        };
        for (Swap { key, cache, shortfall, .. }, is_swapped) in swaps.into_iter().zip(swapped) {
            attempt.rewritten += u64::from(is_swapped);
            if !is_swapped {
                attempt.conflicts.extend([(key, cache)]);
            } else if let Some(why) = shortfall {
                self.leave(&key, &cache, why);
            }
        }
        Ok(())
    }

    /// `None` if the entry stays. It counts as left then, unless it needs no change.
    fn plan<'c>(&self, key: &str, cache: &'c OwnedCache, stamp: Stamp) -> Option<Plan<'c>> {
        plan(cache, cache.verdict(key, stamp)?, self.options).map_err(|why| self.leave(key, cache, why)).ok()?
    }

    fn leave(&self, key: &str, OwnedCache { prefix, name, .. }: &OwnedCache, why: Error) {
        tracing::info!(key, %why, "an entry cannot be rewritten");
        let first = || LeftEntries { prefix: prefix.clone(), cache: name.clone(), entries: 0, first_key: key.to_owned(), why };
        lock(&self.left).entry((prefix.clone(), name.clone())).or_insert_with(first).entries += 1;
    }
}

impl Swap {
    fn request(&self) -> SwapRequest<'_> {
        SwapRequest { key: &self.key, seen: Some(&self.seen), is_exact: true, new: Replacement::SameExpiry(&self.new) }
    }
}

/// Changes only what all possible owners would change alike. `None` for an entry that needs no change.
fn plan<'a>(cache: &OwnedCache, verdict: Verdict<'a>, options: RewriteOptions) -> Result<Option<Plan<'a>>, Error> {
    let Verdict { owner, outdated, rivals } = verdict;
    let (changes_key, mut changes_stages) = (outdated.key?, if options.keys_only { Ok(false) } else { outdated.stages });
    if !changes_key && changes_stages == Ok(false) {
        return Ok(None);
    }
    let writer = owner.cache.as_ref().map_err(Clone::clone)?;
    let (own, rivals) = (&writer.inner.pipeline, || rivals.iter().flat_map(|it| &it.cache).map(|it| &it.inner.pipeline));
    // Even its key proves nothing: a tenant's own keyring can include a former key of the platform.
    if !cache.is_known && !options.unknown_tenants {
        return Err(Invalid::UnknownOwner { prefix: cache.prefix.clone() }.into());
    }
    if changes_key && rivals().any(|rival| rival.writing_id() != own.writing_id()) {
        return Err(cache.unclear());
    }
    if changes_key && !options.decrypt && own.writing_id()?.is_none() {
        return Err(Invalid::WouldDecrypt.into());
    }
    if changes_stages == Ok(true) && rivals().any(|rival| !rival.has_writing_stages_of(own)) {
        changes_stages = Err(cache.unclear());
    }
    match changes_stages {
        Err(why) if !changes_key => Err(why),
        changes_stages => Ok(Some(Plan { writer, changes_key, changes_stages })),
    }
}
