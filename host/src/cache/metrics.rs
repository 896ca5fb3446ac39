//! Metrics of caches, reported through the [`metrics`](https://docs.rs/metrics) facade.
//!
//! | name | | labels besides `cache` | |
//! | --- | --- | --- | --- |
//! | `bellwether_cache_reads_total` | counter | `outcome` | entries that were requested; a call for many entries counts each |
//! | `bellwether_cache_writes_total` | counter | | entries that were stored, fills included |
//! | `bellwether_cache_deletes_total` | counter | | entries that were deleted |
//! | `bellwether_cache_tag_invalidations_total` | counter | | tags that were invalidated and may have had entries |
//! | `bellwether_cache_read_bytes_total` | counter | | bytes of entries that came from the store |
//! | `bellwether_cache_written_bytes_total` | counter | | bytes of entries that went to the store |
//! | `bellwether_cache_fills_total` | counter | `outcome` | values that were computed for an entry which this process had claimed |
//! | `bellwether_cache_conflicts_total` | counter | | attempts of updates that found their entry changed |
//! | `bellwether_cache_takes_total` | counter | `outcome` | decisions of rate limiters: `allowed` or `refused` |
//! | `bellwether_cache_wait_seconds` | histogram | `outcome` | waits for a value that another caller computes |
//! | `bellwether_cache_long_waits` | gauge | | lookups that have waited for over 10 s, and still do |
//! | `bellwether_cache_errors_total` | counter | `stage` | calls that failed |
//! | `bellwether_cache_operation_seconds` | histogram | `operation` | duration of calls, including failed ones |
//!
//! `bellwether_cache_undecryptable_total` counts the reads that fail because of encryption. Its only label is `reason`: `unknown_key`,
//! `retired_key`, `not_authentic` or `not_encrypted`.
//!
//! - `cache`: the name if it is in [`super::Caches::with_names_in_metrics`], else `other`. Programs can create any number of names, and
//!   recorders keep every combination of labels for ever.
//! - `outcome` of a read:
//!   - `hit`: a value. One from a copy in this process adds no bytes.
//!   - `miss`: no value.
//!   - `stale`: a stale value, while another caller computes a fresh one.
//!   - `claim`: no value, because the caller is to compute it.
//!   - `outage_copy`: an old copy in this process, because the store was unavailable.
//!   - `outage_compute`: no value, because the store was unavailable. It is computed in this process, and not stored.
//! - `outcome` of a fill: `stored`; `void`, because the entry was deleted or set meanwhile, or the claim had expired.
//! - `outcome` of a wait: `filled`; `vacant`, because it became the caller's turn to compute the value; `busy`, because the wait
//!   was over.
//! - `stage`: `identity`, `serializer` or `compressor`, if that stage failed; `store`, if it was unavailable or full; `corrupt`,
//!   if an entry could not be read; `caller`, if the request was invalid, denied or too large, or an update ran out of time.
//! - `operation`: `get`, `get_many`, `set`, `set_many`, `exists`, `ttl`, `delete`, `delete_many`, `delete_pattern`, `clear`,
//!   `lookup`, `lookup_many`, `fill`, `fill_many`, `invalidate_tag`, `increment`, `touch`, `set_if_absent`, `take`, `peek`, `reset`.
//!   An update is one `revise`, and one `commit` for each attempt.
//!
//! Bytes include the envelope. A call that is dropped is not counted. Every call looks its metrics up in the recorder again, as
//! for locks ([`crate::lock::metrics`]), by keys that are created once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::envelope::EntryHeader;
use crate::error::{Corrupt, Error, Limit, StageKind, UnavailableReason};
use crate::telemetry::recorders::{Metric, to_recorders};

const READS: &str = "bellwether_cache_reads_total";
const WRITES: &str = "bellwether_cache_writes_total";
const DELETES: &str = "bellwether_cache_deletes_total";
const INVALIDATIONS: &str = "bellwether_cache_tag_invalidations_total";
const READ_BYTES: &str = "bellwether_cache_read_bytes_total";
const WRITTEN_BYTES: &str = "bellwether_cache_written_bytes_total";
const FILLS: &str = "bellwether_cache_fills_total";
const CONFLICTS: &str = "bellwether_cache_conflicts_total";
const TAKES: &str = "bellwether_cache_takes_total";
const WAIT: &str = "bellwether_cache_wait_seconds";
const LONG_WAITS: &str = "bellwether_cache_long_waits";
const ERRORS: &str = "bellwether_cache_errors_total";
const UNDECRYPTABLE: &str = "bellwether_cache_undecryptable_total";
const SECONDS: &str = "bellwether_cache_operation_seconds";

/// Describes the metrics to the recorder. [`super::Caches::new`] does that; call it again if the recorder is installed later.
pub fn describe() {
    to_recorders! {
        describe_counter!(READS, Unit::Count, "entries that were requested");
        describe_counter!(WRITES, Unit::Count, "entries that were stored");
        describe_counter!(DELETES, Unit::Count, "entries that were deleted");
        describe_counter!(INVALIDATIONS, Unit::Count, "tags that were invalidated and may have had entries");
        describe_counter!(READ_BYTES, Unit::Bytes, "bytes of entries that came from the store");
        describe_counter!(WRITTEN_BYTES, Unit::Bytes, "bytes of entries that went to the store");
        describe_counter!(FILLS, Unit::Count, "values that were computed for an entry which this process had claimed");
        describe_counter!(CONFLICTS, Unit::Count, "attempts of updates that found their entry changed");
        describe_counter!(TAKES, Unit::Count, "decisions of rate limiters");
        describe_histogram!(WAIT, Unit::Seconds, "waits for a value that another caller computes");
        describe_gauge!(LONG_WAITS, Unit::Count, "lookups that have waited for over 10 s, and still do");
        describe_counter!(ERRORS, Unit::Count, "calls that failed");
        describe_counter!(UNDECRYPTABLE, Unit::Count, "reads of entries that cannot be decrypted");
        describe_histogram!(SECONDS, Unit::Seconds, "duration of calls");
    }
}

const UNDECRYPTABLE_REASONS: [&str; 4] = ["unknown_key", "retired_key", "not_authentic", "not_encrypted"];

/// Counts an entry that cannot be decrypted, also if its caller gets a computed value instead of the error.
pub(super) fn count_undecryptable(why: &Error) {
    let [unknown_key, retired_key, not_authentic, not_encrypted] = UNDECRYPTABLE_REASONS;
    let reason = match why {
        Error::Corrupt(Corrupt::UnknownEncryptionKey { .. }) => unknown_key,
        Error::Corrupt(Corrupt::RetiredEncryptionKey { .. }) => retired_key,
        Error::Corrupt(Corrupt::NotAuthentic { .. }) => not_authentic,
        Error::Corrupt(Corrupt::NotEncrypted { .. }) => not_encrypted,
        _ => return,
    };
    Metric::new(UNDECRYPTABLE, &[("reason", reason)]).count(1);
}

/// Gives those counters a value, so that an alert sees their first change.
#[cfg(feature = "component")]
pub(crate) fn start_undecryptable() {
    for reason in UNDECRYPTABLE_REASONS {
        Metric::new(UNDECRYPTABLE, &[("reason", reason)]).count(0);
    }
}

macro_rules! operations {
    ($($operation:ident $name:literal),*) => {
        /// The calls that are timed.
        #[derive(Debug, Clone, Copy)]
        pub(super) enum Operation { $($operation),* }

        const OPERATIONS: [&str; [$($name),*].len()] = [$($name),*];
    };
}

operations! {
    Get "get", GetMany "get_many", Set "set", SetMany "set_many", Exists "exists", Ttl "ttl", Delete "delete",
    DeleteMany "delete_many", DeletePattern "delete_pattern", Clear "clear", Lookup "lookup", Fill "fill",
    InvalidateTag "invalidate_tag", LookupMany "lookup_many", FillMany "fill_many", Revise "revise", Commit "commit",
    Take "take", Peek "peek", Reset "reset", Increment "increment", Touch "touch", SetIfAbsent "set_if_absent"
}

impl Operation {
    pub(super) fn name(self) -> &'static str {
        OPERATIONS.get(self as usize).copied().unwrap_or_default()
    }
}

/// The metrics of all caches that share one label.
#[derive(Debug)]
pub(super) struct Metrics {
    hits: Metric,
    pub(super) misses: Metric,
    stale: Metric,
    pub(super) claims: Metric,
    pub(super) outage_copies: Metric,
    pub(super) outage_computes: Metric,
    writes: Metric,
    deletes: Metric,
    pub(super) invalidations: Metric,
    read_bytes: Metric,
    written_bytes: Metric,
    /// Void and stored ones. A stored one is also counted by [`Metrics::written`].
    pub(super) fills: [Metric; 2],
    pub(super) conflicts: Metric,
    /// Refused and allowed ones.
    pub(super) takes: [Metric; 2],
    /// Those that have ended as filled, vacant and busy.
    pub(super) waits: [Metric; 3],
    pub(super) long_waits: Metric,
    errors: [Metric; 6],
    seconds: [Metric; OPERATIONS.len()],
}

/// The metrics of caches, by name.
#[derive(Debug, Clone)]
pub(super) struct ByName {
    pub(super) named: Arc<BTreeMap<String, Arc<Metrics>>>,
    other: Arc<Metrics>,
}

impl ByName {
    /// Separate metrics for the caches with these names, and common ones for all others.
    pub(super) fn new(names: &[String]) -> Self {
        let by_name = names.iter().map(|name| (name.clone(), Arc::new(Metrics::new(name)))).collect();
        Self { named: Arc::new(by_name), other: Arc::new(Metrics::new("other")) }
    }

    pub(super) fn of(&self, name: &str) -> Arc<Metrics> {
        Arc::clone(self.named.get(name).unwrap_or(&self.other))
    }
}

impl Metrics {
    fn new(cache: &str) -> Self {
        let alone = |name| Metric::new(name, &[("cache", cache)]);
        let with = |name, label, value| Metric::new(name, &[("cache", cache), (label, value)]);
        Self {
            hits: with(READS, "outcome", "hit"),
            misses: with(READS, "outcome", "miss"),
            stale: with(READS, "outcome", "stale"),
            claims: with(READS, "outcome", "claim"),
            outage_copies: with(READS, "outcome", "outage_copy"),
            outage_computes: with(READS, "outcome", "outage_compute"),
            writes: alone(WRITES),
            deletes: alone(DELETES),
            invalidations: alone(INVALIDATIONS),
            read_bytes: alone(READ_BYTES),
            written_bytes: alone(WRITTEN_BYTES),
            fills: ["void", "stored"].map(|outcome| with(FILLS, "outcome", outcome)),
            conflicts: alone(CONFLICTS),
            takes: ["refused", "allowed"].map(|outcome| with(TAKES, "outcome", outcome)),
            waits: ["filled", "vacant", "busy"].map(|outcome| with(WAIT, "outcome", outcome)),
            long_waits: alone(LONG_WAITS),
            errors: ["identity", "serializer", "compressor", "store", "corrupt", "caller"]
                .map(|stage| with(ERRORS, "stage", stage)),
            seconds: OPERATIONS.map(|operation| with(SECONDS, "operation", operation)),
        }
    }

    /// Records a call that has ended.
    pub(super) fn record(&self, operation: Operation, took: Duration, error: Option<&Error>) {
        if let Some(metric) = self.seconds.get(operation as usize) {
            metric.record(took);
        }
        if let Some(error) = error {
            self.errors_like(error).count(1);
        }
    }

    fn errors_like(&self, error: &Error) -> &Metric {
        let [identity, serializer, compressor, store, corrupt, caller] = &self.errors;
        match error {
            Error::Stage(why) => match why.kind {
                StageKind::Identity => identity,
                StageKind::Serializer => serializer,
                StageKind::Compressor => compressor,
            },
            Error::Unavailable(unavailable) if matches!(unavailable.why, UnavailableReason::Contended { .. }) => caller,
            Error::Unavailable(_) | Error::Limit(Limit::StoreFull { .. }) => store,
            Error::Corrupt(_) => corrupt,
            Error::Invalid(_) | Error::Denied(_) | Error::Limit(_) | Error::NotHeld(_) => caller,
        }
    }

    /// Counts a read that found an entry of this size.
    pub(super) fn hit(&self, bytes: usize) {
        self.hits.count(1);
        self.read_bytes.count(bytes as u64);
    }

    /// Counts a read that was served this entry. It is stale if another caller has its claim.
    pub(super) fn served(&self, stored: &[u8]) {
        let is_stale = EntryHeader::read(stored).is_some_and(|header| header.is_leased());
        if is_stale { self.stale(stored.len()) } else { self.hit(stored.len()) }
    }

    /// Counts a read of a stale value of this size, while another caller computes a fresh one.
    pub(super) fn stale(&self, bytes: usize) {
        self.stale.count(1);
        self.read_bytes.count(bytes as u64);
    }

    /// Counts stored entries and their total size.
    pub(super) fn written(&self, entries: usize, bytes: usize) {
        self.writes.count(entries as u64);
        self.written_bytes.count(bytes as u64);
    }

    /// Counts deleted entries.
    pub(super) fn deleted(&self, entries: u64) {
        if entries > 0 {
            self.deletes.count(entries);
        }
    }
}
