//! What `bellwether cache rewrite` advises. No advice may cost any caller its entries, and nothing tells which caller wrote one.

use std::collections::BTreeSet;

use bellwether::cache::{RewriteAction, RewriteGroup, StoredFormat};
use bellwether::cbor::DifferenceKind;
use bellwether::error::{Corrupt, Error, Invalid, StageFault, StageKind};

use super::{MAX_NOTES, plan};

const PATTERN: &str = "--unknown-tenants=GLOB, which has to match only the prefixes of tenants with these keys and stages";

/// Why the entries of a group stay, and what to do.
pub(super) struct Advice {
    problem: String,
    /// It continues that text.
    remedy: String,
}

impl Advice {
    /// `None` for entries that are rewritten. `has_patterns` if the command has some for unknown tenants.
    pub(super) fn of(group: &RewriteGroup, has_patterns: bool) -> Option<Self> {
        let why = group.why.as_ref()?;
        if group.action == RewriteAction::Skip {
            let problem = if group.has_known_owner {
                "they have no envelope, so they count as another program's and stay plain. If they are a guest's bucket, give that \
                 name `encryption = \"none\"`"
            } else {
                "no pattern of --unknown-tenants matches the prefix, so they count as another program's"
            };
            return Some(Self { problem: problem.to_owned(), remedy: String::new() });
        }
        let mut advice = Self::for_error(group, why, has_patterns);
        if !group.has_known_owner && !has_patterns && !matches!(why, Error::Invalid(_) | Error::Stage(_)) {
            advice.remedy = format!("{}. If the prefix is another program's, skip it with {PATTERN}", advice.remedy);
        }
        Some(advice)
    }

    fn for_error(group: &RewriteGroup, why: &Error, has_patterns: bool) -> Self {
        let remedy = match why {
            Error::Stage(error) if error.why == StageFault::Inexact && group.difference.is_some() => {
                return Self::for_difference(group, &error.name);
            }
            Error::Stage(error) if matches!(error.why, StageFault::Refused(_) | StageFault::Trapped(_)) => {
                let place = plan::first_difference(group).map_or_default(|place| format!(": {place}"));
                let remedy =
                    ". Let the stage accept the value, or set the entry again in a form that it accepts. -vv logs its words";
                return Self { problem: format!("{why}{place}"), remedy: remedy.to_owned() };
            }
            Error::Corrupt(Corrupt::OtherStage { kind, wrote, .. }) => return Self::for_other_stage(group, *kind, wrote),
            Error::Corrupt(Corrupt::OtherFormat { .. }) => {
                ". If it has, register the former build under this name, and the new one under another".to_owned()
            }
            Error::Invalid(Invalid::UnclearOwner { .. }) => {
                " with --guest NAME, but only when all others can read that guest's keys and stages".to_owned()
            }
            Error::Invalid(Invalid::WouldDecrypt) => " with --decrypt".to_owned(),
            Error::Invalid(Invalid::UnknownOwner { .. }) if has_patterns => {
                ". The entries have one of these keys: if they are a tenant's, let --unknown-tenants=GLOB match it".to_owned()
            }
            Error::Invalid(Invalid::UnknownOwner { .. }) => format!(", or give {PATTERN}"),
            _ => String::new(),
        };
        Self { problem: why.to_string(), remedy }
    }

    fn for_difference(group: &RewriteGroup, serializer: &str) -> Self {
        let difference = plan::first_difference(group).unwrap_or_default();
        let remedy = match group.difference.as_ref().map(|it| it.kind) {
            Some(DifferenceKind::Added) => ". Nothing is lost: if all readers accept further fields, give --accept-added-fields",
            _ => ". Let that serializer keep it, or set the entry again in a form that it keeps",
        };
        Self {
            problem: format!("the serializer {serializer:?} reads back another value: {difference}"),
            remedy: remedy.to_owned(),
        }
    }

    fn for_other_stage(group: &RewriteGroup, kind: StageKind, wrote: &str) -> Self {
        let name = |format: Option<&StoredFormat>, unknown: &str| {
            format.and_then(|format| stage_name(format, kind)).map_or_else(|| unknown.to_owned(), |name| format!("{name:?}"))
        };
        let (former, present) = (name(Some(&group.from), "that stage"), name(group.to.as_ref(), "the present one"));
        Self {
            problem: format!("they were written with {kind} {wrote}, and the cache does not read that"),
            remedy: format!(
                ". To move them, list both {former} and {present} in `reads_{kind}s`, and restart all processes first. Keep both there \
                 while any caller chooses {former} itself. --keys-only changes only their key, so they keep needing all their stages"
            ),
        }
    }

    pub(super) fn text(&self) -> String {
        format!("{}{}", self.problem, self.remedy)
    }
}

/// The notes on entries that stay. There is a limit, but each remedy comes at least once.
pub(super) fn notes<'a>(groups: impl Iterator<Item = &'a RewriteGroup>, has_patterns: bool) -> Vec<String> {
    let (mut notes, mut remedies) = (Vec::new(), BTreeSet::new());
    for group in groups {
        let Some(advice) = Advice::of(group, has_patterns) else { continue };
        if remedies.insert(advice.remedy.clone()) || notes.len() < MAX_NOTES {
            let RewriteGroup { prefix, cache, entries, first_key, action, .. } = group;
            let done = if *action == RewriteAction::Skip { "skipped" } else { "left" };
            notes.push(format!("{entries} {done} in {cache:?} under {prefix:?}, such as {first_key:?}: {}", advice.text()));
        }
    }
    notes
}

/// What the callers need that choose a former stage themselves. `is_unlisted` selects the changes for which they lack it.
pub(super) fn for_callers(plan: &[RewriteGroup], is_unlisted: bool) -> BTreeSet<String> {
    let moved = plan.iter().filter(|group| group.action == RewriteAction::Rewrite);
    let changes = moved.flat_map(|group| [StageKind::Serializer, StageKind::Compressor].map(|kind| (group, kind)));
    let changes = changes.filter(|(group, kind)| group.unlisted.contains(kind) == is_unlisted);
    let advice = changes.filter_map(|(group, kind)| {
        let (former, present) = (stage_name(&group.from, kind)?, stage_name(group.to.as_ref()?, kind)?);
        let verb = if is_unlisted { "list" } else { "keep" };
        (former != present).then(|| {
            format!(
                "while any caller chooses the {kind} {former:?} itself, {verb} both {former:?} and {present:?} in `reads_{kind}s`"
            )
        })
    });
    advice.collect()
}

fn stage_name(format: &StoredFormat, kind: StageKind) -> Option<&str> {
    if kind == StageKind::Serializer { &format.serializer } else { &format.compressor }.as_ref()?.name.as_deref()
}
