//! What a rewrite does with the entries of each cache: from which key and stages, to which, and with what difference.

use std::collections::{BTreeMap, HashMap};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use super::owners::OwnedCache;
use super::{EntryState, LeftEntries, StoredFormat};
use crate::cache::pipeline::conversion::Finding;
use crate::cbor::{Difference, DifferenceKind};
use crate::envelope::Stamp;
use crate::error::{Corrupt, Error, Invalid, StageError, StageFault, StageKind};

/// The entries of a cache that have the same key and stages, and that a rewrite treats alike. It has no part of any value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RewriteGroup {
    /// The whole prefix of the cache.
    pub prefix: String,
    /// Its name.
    pub cache: String,
    /// As [`StoredCache::tenants`](super::StoredCache::tenants).
    pub tenants: Vec<String>,
    /// As [`StoredCache::has_known_owner`](super::StoredCache::has_known_owner).
    pub has_known_owner: bool,
    /// Their number.
    pub entries: u64,
    /// The store's key of the first one.
    pub first_key: String,
    /// How they were stored.
    pub from: StoredFormat,
    /// How they are to be stored, also if they are left. `None` if that is not known, or they are skipped.
    pub to: Option<StoredFormat>,
    /// What happens to them.
    pub action: RewriteAction,
    /// What the new serializer reads back differently of the first one. The differences of the others have the same kind.
    pub difference: Option<Difference>,
    /// The field of the first one that the new serializer has refused, if its reason quotes the path.
    pub refused_path: Option<String>,
    /// Why the first one is not converted. The words of a stage are left out, because they can quote the value.
    pub why: Option<Error>,
    /// The kinds of their new stages that the cache does not list among those that it reads. A caller that chooses the former stage
    /// itself may need that.
    pub unlisted: Vec<StageKind>,
}

/// What a rewrite does with entries, or would do without [`RewriteOptions::dry_run`](super::RewriteOptions::dry_run).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum RewriteAction {
    /// They get all that was asked for.
    Rewrite,
    /// They get the present key and keep their stages. So they also count as left.
    KeyOnly,
    /// They stay, and need their former key or stages.
    Leave,
    /// They stay, because they are another program's.
    Skip,
}

/// An entry that a rewrite has read.
#[derive(Clone)]
pub(super) struct SeenEntry {
    pub(super) key: String,
    pub(super) cache: Arc<OwnedCache>,
    pub(super) stamp: Stamp,
}

/// Counts entries with memory for only the first of each group.
#[derive(Default)]
pub(super) struct Tallies {
    groups: HashMap<(usize, Stamp, RewriteAction, Cause), Tally>,
    left: BTreeMap<(String, String), LeftEntries>,
}

struct Tally {
    first: SeenEntry,
    action: RewriteAction,
    finding: Finding,
    entries: u64,
}

/// Tells findings apart that have different remedies.
#[derive(PartialEq, Eq, Hash)]
enum Cause {
    None,
    Difference(DifferenceKind),
    Invalid(Discriminant<Invalid>),
    Corrupt(Discriminant<Corrupt>),
    Stage(StageKind, &'static str, Discriminant<StageFault>),
    Other(Discriminant<Error>),
}

impl Tallies {
    pub(super) fn add(&mut self, entry: SeenEntry, action: RewriteAction, finding: Finding) {
        if let (RewriteAction::KeyOnly | RewriteAction::Leave, Some(why)) = (action, &finding.why) {
            let (prefix, cache) = (entry.cache.prefix.clone(), entry.cache.name.clone());
            let place = self.left.entry((prefix.clone(), cache.clone()));
            let first = || LeftEntries { prefix, cache, entries: 0, first_key: entry.key.clone(), why: why.clone() };
            place.or_insert_with(first).entries += 1;
        }
        let group = (Arc::as_ptr(&entry.cache).addr(), entry.stamp, action, Cause::of(&finding));
        self.groups.entry(group).or_insert(Tally { first: entry, action, finding, entries: 0 }).entries += 1;
    }

    pub(super) fn finish(self, keys_only: bool) -> (Vec<RewriteGroup>, Vec<LeftEntries>) {
        let mut plan: Vec<_> = self.groups.into_values().map(|tally| tally.into_group(keys_only)).collect();
        plan.sort_by_cached_key(|RewriteGroup { prefix, cache, from, action, difference, first_key, .. }| {
            let (stages, kind) = (format!("{:?}", [&from.serializer, &from.compressor]), difference.as_ref().map(|it| it.kind));
            (prefix.clone(), cache.clone(), *action, from.key_id, stages, kind, first_key.clone())
        });
        (plan, self.left.into_values().collect())
    }
}

impl Tally {
    fn into_group(self, keys_only: bool) -> RewriteGroup {
        let Self { first: SeenEntry { key, cache, stamp }, action, finding, entries } = self;
        let without_value = StoredFormat { key_id: None, serializer: None, compressor: None, state: EntryState::Current };
        let writer = cache.verdict(&key, stamp).and_then(|verdict| verdict.owner.cache.as_ref().ok());
        let (mut to, mut unlisted) = (None, Vec::new());
        if let (Some(writer), Stamp::Value(_, wrote), false) = (writer, stamp, action == RewriteAction::Skip) {
            let pipeline = &writer.inner.pipeline;
            let stages = if keys_only || action == RewriteAction::KeyOnly { wrote } else { pipeline.stages_after(wrote) };
            to = pipeline.writing_id().ok().and_then(|id| cache.format(&key, Stamp::Value(id, stages)));
            let kinds = [
                (StageKind::Serializer, wrote.serializer, stages.serializer),
                (StageKind::Compressor, wrote.compressor, stages.compressor),
            ];
            let kinds = kinds.into_iter().filter(|(kind, old, new)| old != new && !pipeline.formats.ids(*kind).contains(new));
            unlisted.extend(kinds.map(|(kind, ..)| kind));
        }
        RewriteGroup {
            prefix: cache.prefix.clone(),
            cache: cache.name.clone(),
            tenants: cache.tenants.iter().flatten().cloned().collect(),
            has_known_owner: cache.is_known,
            entries,
            from: cache.format(&key, stamp).unwrap_or(without_value),
            first_key: key,
            to,
            action,
            difference: finding.difference,
            refused_path: finding.refused_path,
            why: finding.why.as_ref().map(without_values),
            unlisted,
        }
    }
}

impl Cause {
    fn of(finding: &Finding) -> Self {
        match (&finding.difference, &finding.why) {
            (Some(difference), _) => Self::Difference(difference.kind),
            (None, None) => Self::None,
            (None, Some(Error::Invalid(why))) => Self::Invalid(discriminant(why)),
            (None, Some(Error::Corrupt(why))) => Self::Corrupt(discriminant(why)),
            (None, Some(Error::Stage(error))) => Self::Stage(error.kind, error.doing, discriminant(&error.why)),
            (None, Some(why)) => Self::Other(discriminant(why)),
        }
    }
}

/// The error without the words of a stage, which can quote the value.
pub(super) fn without_values(error: &Error) -> Error {
    const LEFT_OUT: &str = "its own words are left out, as they can quote the value";
    let Error::Stage(stage) = error else { return error.clone() };
    let why = match &stage.why {
        StageFault::Refused(_) => StageFault::Refused(format!("it refused ({LEFT_OUT})")),
        StageFault::Trapped(_) => StageFault::Trapped(LEFT_OUT.to_owned()),
        other => other.clone(),
    };
    StageError { why, name: stage.name.clone(), ..*stage }.into()
}
