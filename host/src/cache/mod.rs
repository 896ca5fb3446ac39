//! Caches: named collections of entries, shared by all processes that open them by the same name.
//!
//! ```
//! use std::time::Duration;
//!
//! use bellwether::Caches;
//! use bellwether::store::StoreBuilder;
//!
//! # async fn fetch_price(_: &str) -> Result<u64, std::io::Error> { Ok(120) }
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let caches = Caches::new(StoreBuilder::new("memory:").open().await?);
//!     let prices = caches.cache("prices").expire(Duration::from_secs(600)).open()?;
//!
//!     // Computed by one caller among all processes; the others wait for the value.
//!     let price: u64 = prices.get_or_try_insert_with("apple", || fetch_price("apple")).await?;
//!     assert_eq!(prices.get("apple").await?, Some(price));
//!
//!     prices.set("pear", &95, Some(Duration::from_secs(60))).await?;
//!     prices.delete("apple").await?;
//!     Ok(())
//! }
//! ```
//!
//! | to | use |
//! | --- | --- |
//! | compute a missing value once | [`Cache::get_or_try_insert_with`], [`Cache::get_or_insert_with`], [`Cache::lookup`] |
//! | compute many missing values in one batch | [`Cache::get_or_try_insert_many_with`], [`Cache::lookup_many`] |
//! | change a value that others change too | [`Cache::update`], [`Cache::update_under`], [`Cache::increment`], [`Cache::set_if_absent`] |
//! | limit a rate on all machines together | [`Caches::rate_limiter`] |
//! | give each value an expiry of its own | [`Cache::get_or_try_insert_with_expiry`], [`Cache::set`] |
//! | serve a stale value during a refresh | [`CacheBuilder::herd`], [`Cache::get_or_refresh_with`] |
//! | cache failures, refresh early, spread expiries | [`CacheSettings::cache_failures`], [`CacheSettings::refresh_ahead`], [`CacheSettings::expiry_jitter`] |
//! | delete related entries together | [`Cache::with_tags`], [`Cache::invalidate_tag`] |
//! | tell values apart that one key has for different inputs | [`Key::with_content`] |
//! | keep the entries of two releases apart | [`CacheBuilder::version`] |
//! | encrypt values | `CacheSettings::encryption`, with the feature `encryption` |
//! | list all caches, or move their entries to another key or stage | [`Caches::inventory`] |
//! | share entries with another program | [`EnvelopeChoice::None`], [`ForeignLayout`] |
//! | decide what happens while the store is unavailable | [`CacheSettings::compute_without_store`], [`CacheSettings::stale_copies`] |
//! | decide for all callers and guests | [`Caches::with_defaults`], [`Caches::with_settings`] |
//!
//! A value passes through three stages: the identity names the entry, the serializer turns the value into bytes, and the
//! compressor makes them smaller. The result is stored in an envelope, which names these stages.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use self::budget::metered_store::MeteredStore;
use self::budget::read_memory::{ReadMemory, TenantReadMemory};
use self::budget::write_quota::WriteQuota;
use self::claim::in_process::InProcess;
use self::claim::owner::ClaimOwner;
use self::claim::pending::PendingClaims;
use self::compute::pending_fills::{self, PendingFills};
use self::fallbacks::Warnings;
use self::key::KeyParts;
use self::metrics::{Metrics, Operation};
use self::near::{LazyNearCache, NearCaches};
use self::pipeline::format::Formats;
use self::pipeline::named_keys::NamedKeys;
use self::pipeline::{Pipeline, ReadyOrLater, check_size, immediate, stage_id};
use self::policy::Expiry;
use self::rate_limiter::RateSetting;
use self::read::history::{ReadWindow, RecentMisses};
use self::read::sharing::SharedReads;
use self::update::increment::WaitingIncrements;
use self::update::turns::KeyTurns;
use crate::account::Account;
use crate::error::{Error, Limit, StageKind, limited};
use crate::names::{Prefix, entry_prefix};
use crate::spans::{self, step_span};
use crate::stage::{Stages, one_build};
use crate::store::Store;

#[cfg(any(test, feature = "component"))]
mod bucket;
#[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only a runtime sets the quotas of guests"))]
mod budget;
mod builder;
mod claim;
mod compute;
#[doc(hidden)]
pub mod contract;
mod deletions;
#[cfg_attr(not(feature = "encryption"), allow(dead_code, unused_imports, unreachable_pub, reason = "no cache can get keys"))]
pub(crate) mod encryption;
mod fallbacks;
mod faults;
mod foreign_layout;
mod freshness;
#[cfg(feature = "http-cache")]
mod http_hooks;
mod inspect;
mod inventory;
mod key;
pub mod metrics;
mod near;
mod options;
mod ordered_futures;
pub(crate) mod outage;
mod pipeline;
mod policy;
mod rate_limiter;
mod read;
mod settings;
mod tags;
#[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only a runtime has tenants"))]
mod tenant;
#[cfg(feature = "component")]
pub(crate) mod transport;
mod update;
mod version;
mod write;

pub use bellwether_cbor::{AsChange, Change, Replace};
#[cfg(feature = "component")]
pub(crate) use bucket::KeyPage;
pub use builder::CacheBuilder;
pub use claim::vacancy::Vacancy;
pub use compute::ComputeError;
#[cfg(feature = "encryption")]
pub use encryption::{EncryptionKey, KeySet, Keyring, PlainEntries};
pub use foreign_layout::ForeignLayout;
pub use inspect::{EntryDetails, EntryForm, FoundEntry, Lifetime, Listing, Peeked, Stats};
pub use inventory::{
    EntryGroup, EntryState, Inventory, LeftEntries, RewriteAction, RewriteGroup, RewriteOptions, RewriteReport, StoredCache,
    StoredFormat, StoredStage,
};
pub use key::{Content, Key};
pub use options::{CacheLimits, EnvelopeChoice, Herd, NearLimits};
pub use rate_limiter::RateLimiter;
pub use read::lookup::Found;
pub(crate) use settings::UPDATE_TIMEOUT;
pub use settings::{CacheSettings, Pinned};

pub use crate::envelope::KeyId;
#[doc(inline)]
pub use crate::glob::Glob;
#[doc(inline)]
pub use crate::names::KeyPrefixes;
pub use crate::rate::{Decision, Rate};
pub use crate::stage::StageChoice;
pub use crate::store::Ttl;

/// The caches of one store. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Caches({:?}, {prefix:?}, {stages:?}, tenant: {tenant:?}, defaults: {defaults:?}, settings: {settings:?})", store.free)]
pub struct Caches {
    store: MeteredStore,
    prefix: Prefix,
    /// As `tenant` uses them.
    stages: Stages,
    tenant: Option<Arc<str>>,
    account: Option<Arc<Account>>,
    /// See [`Pipeline::stage_set`].
    stage_set: u64,
    /// A tenant's own stages, and the platform's defaults that they replace. So a change of its default loses no entry.
    further_reads: Arc<[(StageKind, StageChoice)]>,
    /// For the reads of all guests of the tenant together.
    tenant_memory: Option<Arc<TenantReadMemory>>,
    named_keys: Arc<NamedKeys>,
    /// The platform's settings for all caches.
    defaults: Arc<CacheSettings>,
    /// By the names of caches.
    settings: Arc<BTreeMap<String, CacheSettings>>,
    metrics: metrics::ByName,
    ongoing: Arc<Ongoing>,
    near: NearCaches,
    warnings: Arc<Warnings>,
    read_memory: Option<Arc<ReadMemory>>,
    write_quota: Option<Arc<WriteQuota>>,
}

/// A named cache. Cheap to clone.
///
/// Every call can be dropped at any await; a dropped write may or may not have been done. If a read was to compute a value, and
/// it fails or is dropped, the next reader is asked to.
#[derive(Clone)]
pub struct Cache {
    inner: Arc<Inner>,
    /// The tags that entries are set with.
    tags: Arc<[String]>,
}

struct Inner {
    store: MeteredStore,
    pipeline: Pipeline,
    metrics: Arc<Metrics>,
    expiry: Expiry,
    rate: RateSetting,
    max_wait: Option<Duration>,
    update_timeout: Duration,
    fills_in_background: bool,
    pending_claims: PendingClaims,
    recent_misses: RecentMisses,
    read_window: ReadWindow,
    ongoing: Arc<Ongoing>,
    near: LazyNearCache,
    outage: outage::OutageRules,
    warnings: Arc<Warnings>,
    /// For the reads of a guest; `None`: without a limit.
    read_memory: Option<Arc<ReadMemory>>,
    /// For the writes of a guest; `None`: without a limit.
    write_quota: Option<Arc<WriteQuota>>,
}

/// The work that all handles of one store have under way. It is behind one pointer, because each new instance of a guest clones it.
#[derive(Default)]
struct Ongoing {
    claims: Arc<ClaimOwner>,
    in_process: InProcess,
    key_turns: KeyTurns,
    increments: WaitingIncrements,
    reads: SharedReads,
    fills: PendingFills,
}

/// How many entries one request to the store reads or writes. Of a larger call, the first requests are on their way while the
/// next are prepared, and their replies are decoded while the others arrive. On a cluster of three nodes this is one pipeline for
/// each; smaller requests would become many short ones.
const CHUNK_ENTRIES: usize = 384;

/// The same for claims and fills, which cost both sides several times as much.
const CHUNK_CLAIMS: usize = 128;

impl Caches {
    /// Caches in this store, without a prefix, with the built-in stages and the default settings.
    #[must_use]
    pub fn new(store: Arc<dyn Store>) -> Self {
        metrics::describe();
        let metrics = metrics::ByName::new(&[]);
        let (prefix, stages, tenant) = (Prefix::default(), Stages::builtin(), None);
        let store = MeteredStore::new(store);
        let near = NearCaches::new(NearLimits::default()).following(&store.deletions);
        Self {
            store,
            prefix,
            stages,
            tenant,
            account: None,
            stage_set: 0,
            further_reads: Arc::default(),
            tenant_memory: None,
            named_keys: Arc::default(),
            defaults: Arc::default(),
            settings: Arc::default(),
            metrics,
            ongoing: Arc::default(),
            near,
            warnings: Arc::default(),
            read_memory: None,
            write_quota: None,
        }
    }

    /// Caches in the same store with another prefix. Caches with different prefixes never share entries, unless one prefix is the
    /// start of the other: see [`Prefix`].
    #[must_use]
    pub fn with_prefix(&self, prefix: Prefix) -> Self {
        Self { prefix, ..self.clone() }
    }

    /// The same caches with a choice of these stages.
    #[must_use]
    pub fn with_stages(&self, stages: Stages) -> Self {
        let stages = match (&self.tenant, &self.account) {
            (Some(tenant), Some(account)) => stages.for_account(tenant, account),
            (Some(tenant), None) => stages.for_tenant(tenant),
            (None, _) => stages,
        };
        // A name can mean another stage now, so copies that were decoded by the former one must not be served, and the names that it gave
        // to keys no longer count.
        let near = NearCaches::new(self.near.limits).following(&self.store.deletions);
        Self { stages, near, named_keys: Arc::default(), ..self.clone() }
    }

    /// The same caches for one of several tenants who do not trust each other, such as guests. A stage that is a component gets
    /// instances of its own for each tenant, so that it cannot put what it remembers of one tenant's values into another's
    /// entries. Callers without a tenant count as one more. Entries are the same for all tenants: to separate them, use
    /// [`Caches::with_prefix`].
    #[must_use]
    pub fn with_tenant(&self, tenant: &str) -> Self {
        Self { stages: self.stages.clone().for_tenant(tenant), tenant: Some(tenant.into()), ..self.clone() }
    }

    /// The same caches for one guest, whose reads use at most this much memory of the host at once: for entries on their way from
    /// the store, for values that are being unpacked, and for results that the guest has not taken yet. Further reads wait. One
    /// that needs more than that by itself runs alone.
    #[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only a runtime has guests"))]
    pub(crate) fn for_guest(self, bytes: u64) -> Self {
        let tenant = self.tenant_memory.as_ref().and_then(|tenant| tenant.current());
        let memory = tenant.map_or_else(|| ReadMemory::new(bytes), |tenant| tenant.part(bytes));
        Self { store: self.store.taking_turns(), read_memory: Some(memory), ..self }
    }

    /// The start of their keys in the store.
    #[must_use]
    pub fn prefix(&self) -> &Prefix {
        &self.prefix
    }

    /// The stages to choose from.
    #[must_use]
    pub fn stages(&self) -> &Stages {
        &self.stages
    }

    /// Whether metrics name this cache.
    #[cfg(feature = "http-cache")]
    pub(crate) fn is_in_metrics(&self, name: &str) -> bool {
        self.metrics.named.contains_key(name)
    }

    /// The compressor that the platform means for an HTTP cache or a bucket, which have none by default: one that is chosen for this
    /// name, is pinned, or is not built in. Such a compressor may do more than save memory, as a cipher does.
    #[cfg(any(test, feature = "component", feature = "http-cache"))]
    fn meant_compressor(&self, name: &str) -> Option<StageChoice> {
        let policy = self.policy_of(name);
        let choice = policy.stage(StageKind::Compressor);
        let is_own = policy.named.is_some_and(|named| named.chosen_stage(StageKind::Compressor).is_some());
        let is_custom = self.stages.compressor(choice).is_ok_and(|stage| stage.is_some_and(|stage| !stage.id().is_built_in()));
        (*choice != StageChoice::None && (is_own || policy.pins(Pinned::Compressor) || is_custom)).then(|| choice.clone())
    }

    /// `own` are the settings of the caller.
    pub(crate) fn open_with(&self, name: &str, own: &CacheSettings) -> Result<Cache, Error> {
        let policy = self.policy_of(name);
        let own_prefix = entry_prefix(&self.prefix, name)?;
        let layout = policy.named.and_then(|named| named.layout.clone()).unwrap_or_default();
        let key_prefix = if layout.key_prefixes.is_empty() { own_prefix } else { self.prefix.as_str().to_owned() };
        let mut settings = policy.resolve(own)?;
        policy.add_reads(&self.stages, &self.further_reads, own, &mut settings);
        let (identity, serializer) = (self.stages.identity(&settings.identity)?, self.stages.serializer(&settings.serializer)?);
        let compressor = self.stages.compressor(&settings.compressor)?;
        let pipeline = Pipeline {
            cache: name.to_owned(),
            identity,
            serializer,
            compress_from: policy.compress_from(own, &settings.compressor, stage_id(compressor.as_ref()))?,
            compressor,
            keyring: policy.keyring(own)?.cloned(),
            formats: Formats::new(&self.stages, settings.bare, &settings.reads_serializers, &settings.reads_compressors)?,
            stages: self.stages.clone(),
            stage_set: self.stage_set,
            named_keys: Arc::clone(&self.named_keys),
            limits: settings.limits,
            key_prefix,
            key_suffix: version::key_suffix(settings.version)?,
            layout,
        };
        pipeline.check_layout(settings.near)?;
        let pending_claims = PendingClaims::new(pipeline.limits.batch_entries);
        let inner = Inner {
            store: self.store.clone(),
            pipeline,
            metrics: self.metrics.of(name),
            expiry: settings.expiry,
            rate: settings.rate,
            max_wait: settings.max_wait,
            update_timeout: settings.update_timeout,
            fills_in_background: settings.fills_in_background,
            pending_claims,
            recent_misses: RecentMisses::default(),
            read_window: ReadWindow::default(),
            ongoing: Arc::clone(&self.ongoing),
            near: LazyNearCache::new(self.near.clone(), settings.near, self.account.clone()),
            outage: settings.outage,
            warnings: self.warnings.clone(),
            read_memory: self.read_memory.clone(),
            write_quota: self.write_quota.clone(),
        };
        Ok(Cache { inner: Arc::new(inner), tags: Arc::default() })
    }

    /// Waits until the background has finished: the releases of vacancies that were dropped and of lookups that were given up,
    /// [pending fills](CacheSettings::fill_in_background), [refreshes](Cache::get_or_refresh_with), and the work of HTTP caches.
    /// Await it before the process exits. A refresh that hangs takes until its [`CacheSettings::refresh_timeout`].
    ///
    /// Deletions that an outage has failed are repeated at once. If the store is still away, they are tried for its
    /// `response_timeout` and 1 s more.
    pub async fn wait_idle(&self) {
        Box::pin(self.store.deletions.flush_beside(self.ongoing.claims.background.wait_idle())).await;
    }
}

impl Cache {
    /// The cache's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.inner.pipeline.cache
    }

    /// The name of this cache's stage of a kind; `none` if it has none.
    #[must_use]
    pub fn stage(&self, kind: StageKind) -> &str {
        self.inner.pipeline.stage(kind)
    }

    /// The names of the further stages of a kind whose entries it reads: see [`CacheSettings::reads_serializers`].
    #[must_use]
    pub fn read_stages(&self, kind: StageKind) -> Vec<&str> {
        let Pipeline { formats, stages, .. } = &self.inner.pipeline;
        formats.ids(kind).into_iter().filter_map(|id| stages.name_of(kind, id)).collect()
    }

    /// The size from which it compresses values: see [`CacheSettings::compress_from`].
    #[must_use]
    pub fn compress_from(&self) -> usize {
        self.inner.pipeline.compress_from
    }

    /// How long entries live that are set without an expiry of their own; `None`: until they are deleted. For computed values, see
    /// [`CacheSettings::expire`].
    #[must_use]
    pub fn expire(&self) -> Option<Duration> {
        self.inner.expiry.default()
    }

    /// The largest sizes of its keys, values and calls.
    #[must_use]
    pub fn limits(&self) -> CacheLimits {
        self.inner.pipeline.limits
    }

    /// Whether entries are stored with an envelope around the payload: see [`EnvelopeChoice`].
    #[must_use]
    pub fn has_envelope(&self) -> bool {
        !self.inner.pipeline.formats.bare
    }

    /// How another program stores its entries. It is the default if the cache has [no such layout](CacheSettings::layout).
    #[must_use]
    pub fn layout(&self) -> &ForeignLayout {
        &self.inner.pipeline.layout
    }

    /// The store's key of an entry, for tools that look into the store itself.
    ///
    /// # Errors
    /// As [`Cache::exists`], without [`Error::Unavailable`].
    pub async fn entry_key(&self, key: impl Into<Key<'_>>) -> Result<String, Error> {
        self.stored_key(key.into().parts()).await
    }

    /// The field `tenant` of logs and spans.
    pub(crate) fn tenant(&self) -> Option<&str> {
        self.inner.store.account()?.label()
    }

    /// Runs a call in a span and with one build of each stage, and records its duration and its error. Not an async function, because
    /// that would reserve room for the call twice: as an argument, and where it is awaited.
    fn timed<'a, T>(
        &'a self,
        operation: Operation,
        call: impl Future<Output = Result<T, Error>> + 'a,
    ) -> impl Future<Output = Result<T, Error>> + 'a {
        let (span, began, metrics) = (self.span(operation), Instant::now(), &*self.inner.metrics);
        let call = one_build(call).inspect(move |outcome| metrics.record(operation, began.elapsed(), outcome.as_ref().err()));
        spans::in_span(span, call)
    }

    fn span(&self, operation: Operation) -> tracing::Span {
        step_span!(DEBUG, "cache", cache = self.name(), operation = operation.name(), tenant = self.tenant())
    }

    /// A typed value as the CBOR that this cache's serializer gets.
    fn value_to_cbor<T: Serialize + ?Sized>(&self, value: &T) -> Result<Bytes, Error> {
        Ok(self.inner.pipeline.value_format().write(value)?.into())
    }

    /// The reverse of [`Cache::value_to_cbor`].
    fn value_from_cbor<T: DeserializeOwned>(&self, value: &[u8]) -> Result<T, Error> {
        Ok(self.inner.pipeline.value_format().read(value)?)
    }

    fn stored_key<'a>(&'a self, (key, content): KeyParts<'a>) -> ReadyOrLater<'a, String> {
        // Here, because a read of a copy never reaches the store.
        if let Some(Err(closed)) = self.inner.store.account().map(Account::check_open) {
            return immediate(Err(closed.into()));
        }
        let (named, fills) = (self.inner.pipeline.stored_key(key, content.map(Content::as_cbor)), &self.inner.ongoing.fills);
        if fills.is_empty() {
            return named;
        }
        // Here, because every call on an entry begins with its key.
        ReadyOrLater::Right(Box::pin(async move {
            let key = named.await?;
            pending_fills::wait_for(self.inner.ongoing.in_process.await_fill(&key)).await;
            Ok(key)
        }))
    }

    /// What a call on all entries does first.
    async fn wait_for_fills(&self) {
        if !self.inner.ongoing.fills.is_empty() {
            pending_fills::wait_for(self.inner.ongoing.in_process.await_fills(&self.inner.pipeline.key_prefix)).await;
        }
    }

    /// Checks a caller's content, which can be any bytes.
    fn parse_content(&self, content: Option<&[u8]>) -> Result<Option<Content>, Error> {
        let Some(content) = content else { return Ok(None) };
        check_size(limited::CONTENT, content.len(), self.inner.pipeline.limits.content_bytes)?;
        Content::from_cbor(content).map(Some)
    }

    /// Refuses more entries than one call can have.
    fn check_count(&self, entries: usize) -> Result<(), Error> {
        let max = self.inner.pipeline.limits.batch_entries;
        if entries > max { Err(Limit::Count { what: limited::BATCH_ENTRIES, max: max as u64 }.into()) } else { Ok(()) }
    }

    /// Collects the items of one call, unless they are too many. An endless iterator is not read to its end.
    fn collect_batch<T>(&self, items: impl Iterator<Item = T>) -> Result<Vec<T>, Error> {
        let items: Vec<T> = items.take(self.inner.pipeline.limits.batch_entries.saturating_add(1)).collect();
        self.check_count(items.len())?;
        Ok(items)
    }

    /// Adds a value's size to the `total` of its call, and refuses a total above the limit.
    fn add_size(&self, total: &mut usize, value: &Bytes) -> Result<(), Limit> {
        *total = total.saturating_add(value.len());
        check_size(limited::BATCH_BYTES, *total, self.inner.pipeline.limits.batch_bytes)
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache")
            .field("name", &self.name())
            .field("identity", &self.stage(StageKind::Identity))
            .field("serializer", &self.stage(StageKind::Serializer))
            .field("compressor", &self.stage(StageKind::Compressor))
            .field("expire", &self.expire())
            .field("rules", &self.inner.expiry.rules)
            .field("tags", &self.tags)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests;
