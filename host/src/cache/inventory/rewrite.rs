//! Moves entries to the present key and stages while they are in use.
//!
//! An entry is replaced only if all its bytes are still as they were read. So no write is lost, and no deleted entry comes back. Its tags
//! keep their generations, and its claim stays, so an invalidation and a running refresh apply to the new bytes too.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use tokio::task::consume_budget;
use tokio::time::{Instant, sleep};

use super::Inventory;
use super::decision::{Change, decide, is_foreign};
use super::owners::OwnedCache;
use super::plan::{RewriteAction, RewriteGroup, SeenEntry, Tallies, without_values};
use super::scan::{Page, Scan, WHOLE_HEADER, read_heads};
use crate::cache::Cache;
use crate::cache::budget::metered_store::MeteredStore;
use crate::cache::pipeline::conversion::Finding;
use crate::envelope::Stamp;
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::glob::Glob;
use crate::names::is_entry;
use crate::store::{ReadLimit, ReadOutcome, Replacement, SwapRequest};
use crate::util::backoff::{conflict_pause, random};
use crate::util::{lock, setters};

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
    pub(super) keys_only: bool,
    pub(super) unknown_tenants: bool,
    pub(super) decrypt: bool,
    accept_added_fields: bool,
}

impl RewriteOptions {
    setters! {
        /// Converts the entries, but stores nothing.
        dry_run: bool,
        /// Changes only the encryption. That needs no stages, so it also suits callers that choose their own.
        keys_only: bool,
        /// Gives the platform's keys and stages to the prefixes of tenants that the inventory lacks. Otherwise their entries are left.
        ///
        /// That includes another deployment whose prefix begins with the platform's. [`Inventory::with_unknown_tenants`] takes a pattern.
        unknown_tenants: bool,
        /// Stores encrypted entries plain if their cache writes plain ones. Otherwise they are left, because those settings may be out of date.
        decrypt: bool,
        /// Also converts an entry that the new serializer reads back with further fields, such as the defaults of a schema. An entry with
        /// a lost or changed field is always left.
        accept_added_fields: bool,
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
    /// All entries that were not current, by prefix and cache. That includes the skipped data of other programs.
    pub plan: Vec<RewriteGroup>,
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
    /// The reason for that one. The words of a stage can quote the value: [`RewriteReport::plan`] has the reasons without them.
    pub why: Error,
}

impl Inventory {
    /// Moves each entry to the key, serializer and compressor with which its owner writes now. The caches can be in use, and the call
    /// can be dropped and repeated. Values, expiries, staleness and tags stay.
    ///
    /// An entry keeps its stages unless its cache [reads them](crate::cache::CacheSettings::reads_serializers), and the new ones
    /// return the same value. Data without an envelope in an encrypted cache is another program's, and is skipped.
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

struct Rewrite {
    /// Neither the reads nor the writes may make an unused entry look used.
    store: MeteredStore,
    options: RewriteOptions,
    tallies: Mutex<Tallies>,
}

struct Swap {
    entry: SeenEntry,
    seen: Bytes,
    new: Bytes,
    /// With an error if it changes only the key.
    finding: Finding,
}

/// One attempt at the entries of a page.
#[derive(Default)]
struct Attempt {
    swaps: Vec<Swap>,
    swap_bytes: usize,
    rewritten: u64,
    conflicts: Vec<SeenEntry>,
}

impl Rewrite {
    fn new(store: &MeteredStore, options: RewriteOptions) -> Self {
        Self { store: store.untouching(), options, tallies: Mutex::default() }
    }

    async fn run(&self, scan: Scan<'_>, progress: &(dyn Fn(u64) + Sync)) -> Result<RewriteReport, Error> {
        let mut pages = scan.map(|page| async move { Ok((page.0.len() as u64, self.page(page).await?)) });
        let mut report = RewriteReport::default();
        while let Some((examined, rewritten)) = pages.try_next().await? {
            report.examined += examined;
            report.rewritten += rewritten;
            progress(report.examined);
        }
        let (plan, left) = std::mem::take(&mut *lock(&self.tallies)).finish(self.options.keys_only);
        Ok(RewriteReport { left, plan, ..report })
    }

    /// Returns how many entries it has rewritten.
    async fn page(&self, page: Page) -> Result<u64, Error> {
        let began = Instant::now();
        let Attempt { mut rewritten, mut conflicts, .. } = self.attempt(page).await?;
        for attempts in 1..ATTEMPTS {
            if conflicts.is_empty() {
                break;
            }
            sleep(conflict_pause(attempts, std::time::Duration::ZERO, random())).await;
            let attempt = self.attempt(conflicts.into_iter().map(|entry| (entry.key, entry.cache)).collect()).await?;
            (conflicts, rewritten) = (attempt.conflicts, rewritten + attempt.rewritten);
        }
        for entry in conflicts {
            let why = UnavailableReason::Contended { key: entry.key.clone(), time: began.elapsed() };
            let why = Error::from(Unavailable { store: self.store.free.address().to_owned(), why });
            self.record(entry, RewriteAction::Leave, why.into());
        }
        Ok(rewritten)
    }

    /// Small entries arrive whole with their headers. Large ones are read only if they have to change.
    async fn attempt(&self, (keys, caches): Page) -> Result<Attempt, Error> {
        let (mut attempt, mut large, mut large_bytes) = (Attempt::default(), Page::default(), 0_usize);
        for ((head, key), cache) in read_heads(&self.store, &keys, WHOLE_HEADER).await?.into_iter().zip(keys).zip(caches) {
            let Some(head) = head else { continue };
            let entry = SeenEntry { key, cache, stamp: head.stamp };
            if head.bytes.len() < WHOLE_HEADER {
                self.convert(&mut attempt, entry, head.bytes).await?;
            } else if self.change_of(&entry, &head.bytes).is_some() {
                large.extend([(entry.key, entry.cache)]);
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
        for ((stored, key), cache) in self.store.get_many(&keys, ReadLimit::Whole).await?.into_iter().zip(keys).zip(caches) {
            if let ReadOutcome::Found(stored) = stored {
                self.convert(attempt, SeenEntry { key, cache, stamp: Stamp::of(&stored) }, stored).await?;
            }
        }
        Ok(())
    }

    async fn convert(&self, attempt: &mut Attempt, entry: SeenEntry, seen: Bytes) -> Result<(), Error> {
        let Some(change) = self.change_of(&entry, &seen) else { return Ok(()) };
        consume_budget().await;
        match self.converted(&entry.key, &seen, change).await {
            (Some(new), finding) => {
                attempt.swap_bytes += new.len();
                attempt.swaps.push(Swap { entry, seen, new, finding });
            }
            (None, finding) => self.record(entry, RewriteAction::Leave, finding),
        }
        if attempt.swap_bytes < BATCH_BYTES { Ok(()) } else { self.write(attempt).await }
    }

    /// The new bytes, if anything can change.
    async fn converted(&self, key: &str, seen: &Bytes, change: Change<'_>) -> (Option<Bytes>, Finding) {
        let pipeline = &change.writer.inner.pipeline;
        let (new, finding) = match change.changes_stages {
            Ok(true) => pipeline.convert(key, seen, self.options.accept_added_fields).await,
            Ok(false) => (None, Finding::default()),
            Err(why) => (None, why.into()),
        };
        if new.is_some() || !change.changes_key {
            return (new, finding);
        }
        // The former key may be retired long before the former stage.
        match pipeline.change_key(key, seen) {
            Ok(new) => (Some(new), finding),
            Err(why) => (None, why.into()),
        }
    }

    async fn write(&self, attempt: &mut Attempt) -> Result<(), Error> {
        let swaps = std::mem::take(&mut attempt.swaps);
        attempt.swap_bytes = 0;
        let conflicts = if self.options.dry_run || swaps.is_empty() {
            Vec::new()
        } else {
            self.store.swap(&swaps.iter().map(Swap::request).collect::<Vec<_>>()).await?
        };
        for (position, Swap { entry, finding, .. }) in swaps.into_iter().enumerate() {
            if conflicts.contains(&position) {
                attempt.conflicts.push(entry);
            } else {
                attempt.rewritten += 1;
                self.record(entry, if finding.why.is_some() { RewriteAction::KeyOnly } else { RewriteAction::Rewrite }, finding);
            }
        }
        Ok(())
    }

    /// `None` if the entry stays. It is recorded then, unless it needs no change.
    fn change_of<'a>(&self, entry: &'a SeenEntry, head: &[u8]) -> Option<Change<'a>> {
        decide(entry, self.options).unwrap_or_else(|why| {
            let action = if is_foreign(entry, head, &why) { RewriteAction::Skip } else { RewriteAction::Leave };
            self.record(entry.clone(), action, why.into());
            None
        })
    }

    fn record(&self, entry: SeenEntry, action: RewriteAction, finding: Finding) {
        match (&finding.why, entry.key.as_str()) {
            (Some(_), key) if action == RewriteAction::Skip => tracing::info!(key, "a key is another program's"),
            (Some(why), key) => {
                let difference = finding.difference.as_ref().map(tracing::field::display);
                tracing::info!(key, why = %without_values(why), difference, "an entry cannot be rewritten");
                if let Error::Stage(why) = why {
                    tracing::debug!(key, %why, "the words of the stage");
                }
            }
            (None, _) => {}
        }
        lock(&self.tallies).add(entry, action, finding);
    }
}

impl Swap {
    fn request(&self) -> SwapRequest<'_> {
        SwapRequest {
            key: &self.entry.key,
            seen: Some(&self.seen),
            is_exact: true,
            new: Replacement::SameExpiry(&self.new),
            if_held: None,
        }
    }
}
