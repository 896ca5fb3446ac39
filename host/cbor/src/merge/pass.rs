//! One pass over a value as it is stored, as it was before the update, and as it is after it.

use std::cell::OnceCell;

use ciborium_ll::{Header, simple};

use super::comparison::is_reordered;
use super::counterparts::Counterparts;
use super::doubt::{Cause, GivenUp};
use super::hashing::{QuickMap, QuickSet};
use super::ignored::{Field, Verdicts};
use super::{fallbacks, pairing};
use crate::address;
use crate::decode::{ARRAY, TEXT};
use crate::items::{Container, head_of, is_container, offset, put, take_head, take_item, untagged};

/// A map with at most this many keys is searched sooner than it is indexed.
const FEW_KEYS: usize = 16;

/// What a merge keeps. If the result reads back differently, the next merge keeps less.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keep {
    Everything,
    /// Nothing of a list that has changed, except by appending. The items of a set cannot always be paired.
    OutsideChangedLists,
    /// No stored form. The meaning of a field can depend on another one, such as a version.
    IgnoredFields,
}

/// The result of a pass.
#[derive(Default)]
pub(super) struct Merged<'a> {
    pub(super) bytes: Vec<u8>,
    /// The fields that were kept because the reader has ignored them.
    kept: Vec<Kept>,
    pub(super) given_up: Vec<GivenUp<'a>>,
    /// The items that the update has removed or overwritten.
    pub(super) removed: Vec<Counterparts<'a>>,
}

/// Where the map of a field begins in the result, then its key and its value, and where the value ends.
type Kept = [usize; 4];

struct Pass<'a, 'v> {
    keep: Keep,
    verdicts: &'v Verdicts<'a>,
    /// The fields that were kept without a verdict.
    unseen: Vec<Field<'a>>,
    /// The unchanged items that were written as the reader has them, and not as they are stored.
    replaced: Vec<Counterparts<'a>>,
    /// The addresses of the stored items that stay, because the reader has only a fallback for them.
    fallbacks: &'v QuickSet<*const u8>,
    /// The innermost stored field around the present item.
    field: Option<Field<'a>>,
    out: Merged<'a>,
}

/// A container as it is stored, before the update, and after it.
type Versions<'a, 'c> = [&'c Container<'a>; 3];

/// Where the value of a key comes from.
enum Source<'a> {
    Ignored(&'a [u8]),
    New(&'a [u8]),
    Versions(Field<'a>, [&'a [u8]; 2]),
}

impl<'a> Merged<'a> {
    /// Merges the value of the verdicts.
    pub(super) fn of(keep: Keep, verdicts: &mut Verdicts<'a>, before: &'a [u8], after: &'a [u8]) -> Self {
        let run = |verdicts: &Verdicts<'a>, fallbacks: &QuickSet<_>| {
            let out = Self { bytes: Vec::with_capacity(verdicts.value.len()), ..Self::default() };
            let mut pass = Pass { keep, verdicts, unseen: Vec::new(), replaced: Vec::new(), fallbacks, field: None, out };
            pass.item(verdicts.value, before, after);
            (pass.out, pass.unseen, pass.replaced)
        };
        let (mut merged, unseen, mut replaced) = run(verdicts, &QuickSet::default());
        if !verdicts.are_ignored(unseen) {
            (merged, _, replaced) = run(verdicts, &QuickSet::default());
        }
        let found: QuickSet<_> = fallbacks::among(verdicts.reader, after, replaced).iter().map(|it| it.stored.as_ptr()).collect();
        if found.is_empty() { merged } else { run(verdicts, &found).0 }
    }

    /// The ignored fields that were kept, as parts of the result.
    pub(super) fn kept(&self) -> impl Iterator<Item = Field<'_>> {
        let part = |start, end| self.bytes.get(start..end);
        let field = move |&[map, key, value, end]: &Kept| {
            Some(Field { map: part(map, key)?, key: part(key, value)?, value: part(value, end)? })
        };
        self.kept.iter().filter_map(field)
    }
}

impl<'a> Pass<'a, '_> {
    /// The recursion follows `after`, whose depth the encoder has limited.
    fn item(&mut self, stored: &'a [u8], before: &'a [u8], after: &'a [u8]) {
        let is_unchanged = before == after;
        let keeps_form = is_unchanged && self.keep != Keep::IgnoredFields;
        // What is unchanged is a part of `after`, where the search for fallbacks replaces it.
        let before = if is_unchanged { after } else { before };
        let item = Counterparts { field: self.field, stored, read: before };
        let whole = if stored == before {
            after
        } else if is_unchanged && self.fallbacks.contains(&stored.as_ptr()) {
            stored
        } else if ![stored, before, after].into_iter().all(is_container) {
            if keeps_form && may_be_form_of(stored, before) {
                stored
            } else {
                if is_unchanged { &mut self.replaced } else { &mut self.out.removed }.push(item);
                after
            }
        } else if keeps_form && is_reordered(stored, before) {
            stored
        } else if is_flat_list(before) && is_reordered(stored, before) {
            // A changed set has the order of the update, and these items have no other form.
            after
        } else if self.containers(stored, before, (!is_unchanged).then_some(after)).is_some() {
            return;
        } else {
            self.replaced.extend(is_unchanged.then_some(item));
            after
        };
        self.out.bytes.extend_from_slice(whole);
    }

    /// Has written nothing if it returns `None`. An unchanged container has no `after`.
    fn containers(&mut self, stored: &'a [u8], before: &'a [u8], after: Option<&'a [u8]>) -> Option<()> {
        let (kept, old, changed) = (Container::of(stored)?, Container::of(before)?, after.and_then(Container::of));
        let new = changed.as_ref().unwrap_or(&old);
        if old.tags != new.tags || old.is_map != new.is_map {
            self.out.removed.push(Counterparts { field: self.field, stored, read: before });
            return None;
        }
        let merged = match (kept.is_map, old.is_map) {
            (true, true) if !has_converted_keys(&kept, &old) => return self.fields(stored, before, [&kept, &old, new]),
            (true, true) if self.keep != Keep::IgnoredFields && after.is_none() => self.values(&kept, &old),
            (false, false) => self.list(before, [&kept, &old, new]),
            _ => None,
        };
        if merged.is_none() {
            let cause = if kept.is_map || old.is_map { Cause::Converted } else { Cause::Unpaired };
            self.out.given_up.push(GivenUp { cause, stored: vec![stored], before, after: vec![after.unwrap_or(before)] });
        }
        merged
    }

    fn fields(&mut self, map: &'a [u8], written: &'a [u8], [stored, before, after]: Versions<'a, '_>) -> Option<()> {
        let is_unchanged = std::ptr::eq(before, after);
        let (old_keys, new_keys) = (Keys::of(before), Keys::of(after));
        let (mut fields, mut is_taken) = (Vec::with_capacity(stored.items.len() / 2), vec![false; after.items.len() / 2]);
        let (mut dropped, mut known) = (Vec::new(), 0);
        for (key, value) in stored.pairs() {
            let old = old_keys.find(key);
            let new = if is_unchanged { old } else { new_keys.find(key) };
            let new = new.filter(|(at, _)| is_taken.get_mut(*at).is_some_and(|is_taken| !std::mem::replace(is_taken, true)));
            let (place, old, new) = (new.map(|(at, _)| at), old.map(|(_, old)| old), new.map(|(_, new)| new));
            known += usize::from(old.is_some());
            let is_unwritten = old == new && old.is_none_or(|old| value != old && !may_be_form_of(value, old));
            let source = match (old, new) {
                _ if is_unwritten && self.may_be_ignored(Field { map, key, value }) => Source::Ignored(value),
                (Some(old), Some(new)) => Source::Versions(Field { map, key, value }, [old, new]),
                (None, Some(new)) => Source::New(new),
                (_, None) => {
                    dropped.extend((is_unwritten && is_container(value)).then_some(value));
                    self.out.removed.extend(old.map(|read| Counterparts { field: self.field, stored: value, read }));
                    continue;
                }
            };
            fields.push((place, key, source));
        }
        // The reader has a key that is not stored, so a dropped record may be there under another name.
        if !dropped.is_empty() && known < before.items.len() / 2 {
            self.out.given_up.push(GivenUp { cause: Cause::Renamed, stored: dropped, before: written, after: Vec::new() });
        }
        for (at, (key, new)) in after.pairs().enumerate().filter(|(at, _)| is_taken.get(*at) == Some(&false)) {
            let place = new_keys.find(key)?.0;
            // Of a key that the type writes twice, only the last one counts.
            if place == at || is_taken.get(place) == Some(&false) {
                fields.push((Some(place), key, Source::New(new)));
            }
        }
        // The function has given the keys another order. Unknown ones come last.
        let places = before.pairs().filter_map(|(key, _)| Some(new_keys.find(key)?.0));
        if !is_unchanged && places.zip(0..).any(|(now, former)| now != former) {
            fields.sort_by_key(|(place, ..)| place.unwrap_or(usize::MAX));
        }
        let map = self.open(stored, fields.len());
        for (_, key, source) in fields {
            let start = self.out.bytes.len();
            self.out.bytes.extend_from_slice(key);
            match source {
                Source::Ignored(value) => {
                    self.out.kept.push([map, start, start + key.len(), start + key.len() + value.len()]);
                    self.out.bytes.extend_from_slice(value);
                }
                Source::New(value) => self.out.bytes.extend_from_slice(value),
                Source::Versions(field, [before, after]) => {
                    let outer = self.field.replace(field);
                    self.item(field.value, before, after);
                    self.field = outer;
                }
            }
        }
        Some(())
    }

    fn may_be_ignored(&mut self, field: Field<'a>) -> bool {
        self.verdicts.is_ignored(field).unwrap_or_else(|| {
            self.unseen.push(field);
            true
        })
    }

    /// For an unchanged map whose keys have another stored form.
    fn values(&mut self, stored: &Container<'a>, before: &Container<'a>) -> Option<()> {
        let [kept, old] = [stored, before].map(|map| map.pairs().map(|(_, value)| value).collect::<Vec<_>>());
        let partners = pairing::partners(&kept, &old)?;
        self.open(stored, kept.len());
        for ((key, value), old) in stored.pairs().zip(partners.items) {
            self.out.bytes.extend_from_slice(key);
            self.item(value, old, old);
        }
        Some(())
    }

    /// A changed item is written whole, because nothing tells which of the stored ones it was.
    fn list(&mut self, written: &'a [u8], [stored, before, after]: Versions<'a, '_>) -> Option<()> {
        let is_unchanged = std::ptr::eq(before, after) || before.items == after.items;
        let may_merge =
            stored.tags == before.tags && (self.keep != Keep::OutsideChangedLists || after.items.starts_with(&before.items));
        if !is_unchanged && !may_merge {
            return None;
        }
        // Only its stored form shows in the result that a guess was wrong.
        let keeps_forms = self.keep != Keep::IgnoredFields;
        // Then nothing is unknown, and each item only has to get its stored order back.
        let is_in_place = keeps_forms
            && stored.items.len() == before.items.len()
            && stored.items.iter().zip(&before.items).all(|(kept, old)| is_reordered(kept, old));
        let partners = if is_in_place {
            stored.items.clone()
        } else {
            pairing::partners(&before.items, &stored.items).filter(|partners| keeps_forms || partners.is_certain)?.items
        };
        let origins = if is_unchanged {
            partners.iter().copied().map(Some).collect()
        } else {
            pairing::origins(&partners, &before.items, &after.items)
        };
        self.open(stored, origins.len());
        let (start, first_kept) = (self.out.bytes.len(), self.out.kept.len());
        // The order of a set is a part of its stored form.
        let mut is_as_stored = keeps_forms && is_unchanged;
        for (new, origin) in after.items.iter().zip(&origins) {
            let at = self.out.bytes.len();
            match origin {
                Some(kept) if !is_in_place => self.item(kept, new, new),
                _ => self.out.bytes.extend_from_slice(origin.unwrap_or(new)),
            }
            is_as_stored = is_as_stored && self.out.bytes.get(at..) == *origin;
        }
        if is_as_stored {
            self.restore_order(start, first_kept, &stored.items, origins.into_iter().flatten());
        } else if !is_in_place && !is_unchanged {
            let used: QuickSet<_> = origins.iter().flatten().map(|item| item.as_ptr()).collect();
            let unused = partners.iter().zip(&before.items).filter(|(item, _)| !used.contains(&item.as_ptr()));
            let after: Vec<_> = after.items.iter().zip(&origins).filter(|(_, origin)| origin.is_none()).map(|it| *it.0).collect();
            if after.is_empty() {
                self.out.removed.extend(unused.map(|(&stored, &read)| Counterparts { field: self.field, stored, read }));
            } else {
                let stored = unused.map(|(item, _)| *item).collect();
                self.out.given_up.push(GivenUp { cause: Cause::Unpaired, stored, before: written, after });
            }
        }
        Some(())
    }

    /// The result ends with the stored items, in the order of `written`.
    fn restore_order(&mut self, start: usize, first_kept: usize, stored: &[&[u8]], written: impl Iterator<Item = &'a [u8]>) {
        let (Merged { bytes, kept, .. }, mut from) = (&mut self.out, start);
        let mut kept = kept.iter_mut().skip(first_kept).peekable();
        for item in written {
            let to = start + stored.first().map_or(0, |first| offset(item, first));
            while let Some(field) = kept.next_if(|[map, ..]| (from..from + item.len()).contains(map)) {
                *field = field.map(|at| at - from + to);
            }
            from += item.len();
        }
        bytes.truncate(start);
        for item in stored {
            bytes.extend_from_slice(item);
        }
    }

    /// Begins a container like the stored one, and returns its position.
    fn open(&mut self, stored: &Container<'_>, length: usize) -> usize {
        let start = self.out.bytes.len();
        self.out.bytes.extend_from_slice(stored.tags);
        put(&mut self.out.bytes, if stored.is_map { Header::Map(Some(length)) } else { Header::Array(Some(length)) });
        start
    }
}

/// Finds the keys of a map, with or without their tags.
pub(super) struct Keys<'a, 'c> {
    pairs: &'c [[&'a [u8]; 2]],
    index: OnceCell<QuickMap<&'a [u8], usize>>,
}

impl<'a, 'c> Keys<'a, 'c> {
    pub(super) fn of(map: &'c Container<'a>) -> Self {
        Self { pairs: map.items.as_chunks().0, index: OnceCell::new() }
    }

    /// The position of a key, and its value.
    pub(super) fn find(&self, key: &[u8]) -> Option<(usize, &'a [u8])> {
        let (key, mut keys) = (untagged(key), self.pairs.iter().map(|[key, _]| untagged(key)));
        let at = if self.pairs.len() <= FEW_KEYS {
            keys.rposition(|own| own.last() == key.last() && own == key)?
        } else {
            *self.index.get_or_init(|| keys.zip(0..).collect()).get(key)?
        };
        Some((at, self.pairs.get(at)?[1]))
    }
}

/// Whether an item is an array without a container in it.
fn is_flat_list(item: &[u8]) -> bool {
    let mut rest = untagged(item);
    matches!(take_head(&mut rest), Some((ARRAY, _))) && !std::iter::from_fn(|| take_item(&mut rest)).any(is_container)
}

/// Whether keys that are no fields were read as other ones, such as the text of a UUID as its bytes.
pub(super) fn has_converted_keys(stored: &Container<'_>, before: &Container<'_>) -> bool {
    let is_field = |key: &[u8]| key.first().is_some_and(|first| first >> 5 == TEXT);
    if stored.items.len() != before.items.len() || stored.pairs().chain(before.pairs()).all(|(key, _)| is_field(key)) {
        return false;
    }
    let lacks_one =
        |map: &Container<'_>, other: Keys<'_, '_>| map.pairs().any(|(key, _)| !is_field(key) && other.find(key).is_none());
    lacks_one(stored, Keys::of(before)) || lacks_one(before, Keys::of(stored))
}

/// False if the reader has put another value in the place of the stored one, such as today's date for a null or a 0.
#[allow(clippy::cast_possible_truncation, clippy::cast_precision_loss, reason = "the reader's type can be `f32`")]
pub(super) fn may_be_form_of(stored: &[u8], read: &[u8]) -> bool {
    use Header::{Array, Float, Map, Negative, Positive, Simple, Text};

    let number = |head| match head {
        Positive(n) => Some((n as f32).to_bits()),
        Negative(n) => Some((!i128::from(n) as f32).to_bits()),
        Float(number) => Some((number as f32).to_bits()),
        _ => None,
    };
    let (Some(kept), Some(own)) = (head_of(stored), head_of(read)) else { return false };
    match (kept, own) {
        (Map(_), Map(_)) | (Simple(simple::UNDEFINED) | Text(Some(0)), Simple(simple::NULL)) => true,
        (Map(_), _) | (_, Map(_)) => address::as_text(stored).or_else(|| address::as_text(read)).is_some(),
        (Array(Some(_)), Array(Some(_)))
        | (Positive(_) | Negative(_), Positive(_) | Negative(_))
        | (Simple(_) | Text(Some(0)), _) => kept == own,
        _ => number(kept).zip(number(own)).is_none_or(|(kept, own)| kept == own),
    }
}
