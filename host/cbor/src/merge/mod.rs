//! Writes the result of an update. To a reader of the same type, that is a `get` and a `set`. All SDKs have this rule.
//!
//! Another language, or a later version of the type, may have written the stored value. So the result also gets the fields that the
//! reader has ignored, and the stored form of what the update has not changed.

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

use ciborium_ll::{Header, simple};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(super) use self::ignored::count_fault;
use self::ignored::{Field, Path};
use super::encode::{Buffers, Form, write};
use super::exact::{TYPESCRIPT, plain_form};
use super::items::{Container, Parts, head_of, join, untagged};
use super::{Format, address, decode, encode};

mod comparison;
mod ignored;
mod pairing;

/// A stored value, and how its reader would have written it before the update.
#[derive(Debug)]
pub struct Original<'a> {
    stored: &'a [u8],
    before: Vec<u8>,
    format: Format,
}

/// What a merge keeps. If the result reads back differently, the next merge keeps less.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keep {
    Everything,
    /// Nothing of a list that has changed, except by appending. The items of a set cannot always be paired.
    OutsideChangedLists,
    /// No stored form. The meaning of a field can depend on another one, such as a version.
    IgnoredFields,
}

/// One pass over a value.
struct Merge<'a> {
    keep: Keep,
    /// The fields that the reader is known to read, by the addresses of their keys.
    read: HashSet<*const u8>,
    /// The fields that were kept because the reader may have ignored them.
    unwritten: Vec<Field<'a>>,
}

impl<'a> Original<'a> {
    /// `value` was read from `stored`, and `write` encodes it as the result of the update will be. `None` if there is nothing to keep.
    pub fn new<T: Serialize>(
        stored: &'a [u8],
        value: &T,
        format: Format,
        write: impl FnOnce(&T) -> Option<Vec<u8>>,
    ) -> Option<Self> {
        if encode(value, format).is_ok_and(|own| own.bytes == stored) {
            return None;
        }
        Some(Self { stored, before: write(value)?, format })
    }

    /// `after` with what it keeps of the stored bytes. `None` if `read` would not get the same value from both.
    pub fn merge<T: Serialize + DeserializeOwned>(&self, after: &[u8], read: impl Fn(&[u8]) -> Option<T>) -> Option<Vec<u8>> {
        let read_back = |bytes: &[u8]| Some(write(&read(bytes)?, Form::Text, Buffers::Ignored).ok()?.bytes);
        let (wanted, plain) = (read_back(after)?, plain_form(self.stored).ok()?);
        // Python's exact form cannot have plain items in the place of its classes.
        let (start, stored) = self.stored.strip_prefix(TYPESCRIPT).map_or((&[][..], &*plain), |content| (TYPESCRIPT, content));
        let reader = ignored::Reader {
            accepts: &|bytes| read(&[start, bytes].concat()).is_some(),
            needs_json: self.format != Format::Cbor && decode::<T>(&plain, self.format).is_err(),
        };
        [Keep::Everything, Keep::OutsideChangedLists, Keep::IgnoredFields].into_iter().find_map(|keep| {
            let (mut merged, has_ignored) = Merge::run(keep, &reader, stored, &self.before, after);
            if has_ignored && self.before != after {
                // Another variant of an enum can read a field that the former one has ignored.
                (merged, _) = Merge::run(keep, &reader, &merged, after, after);
            }
            let merged = if merged == stored { self.stored.to_vec() } else { [start, &merged].concat() };
            // A wrong item of a changed set must not pass for the right one in another order.
            let may_nest_sets = keep != Keep::Everything;
            comparison::is_same(&read_back(&merged)?, &wanted, may_nest_sets, || read_back(after)).then_some(merged)
        })
    }
}

impl<'a> Merge<'a> {
    /// The merged value, and whether it has fields that the reader has ignored.
    fn run(keep: Keep, reader: &ignored::Reader<'_>, stored: &'a [u8], before: &[u8], after: &[u8]) -> (Vec<u8>, bool) {
        let mut merge = Self { keep, read: HashSet::new(), unwritten: Vec::new() };
        let mut merged = merge.item(stored, before, after, Path::default());
        merge.read = reader.read_fields(stored, &mut merge.unwritten);
        if !merge.read.is_empty() {
            merge.unwritten.clear();
            merged = merge.item(stored, before, after, Path::default());
        }
        (merged, !merge.unwritten.is_empty())
    }

    /// The recursion follows `after`, whose depth the encoder has limited.
    fn item(&mut self, stored: &'a [u8], before: &[u8], after: &[u8], path: Path) -> Vec<u8> {
        if stored == before {
            return after.to_vec();
        }
        let keeps_forms = self.keep != Keep::IgnoredFields;
        let merged = match (Container::of(stored), Container::of(before), Container::of(after)) {
            (Some(kept), Some(old), Some(new)) if old.tags == new.tags => match (kept.is_map, old.is_map, new.is_map) {
                (true, true, true) if !has_converted_keys(&kept, &old) => Some(self.fields(stored, (kept, old, new), path)),
                (true, true, true) if keeps_forms && before == after => self.values(&kept, &old, path),
                (false, false, false) => self.list((kept, old, new), path),
                _ => None,
            },
            _ => (keeps_forms && before == after && may_be_form_of(stored, before)).then(|| stored.to_vec()),
        };
        merged.unwrap_or_else(|| after.to_vec())
    }

    fn fields(&mut self, map: &'a [u8], (stored, before, after): Versions<'a, '_>, path: Path) -> Vec<u8> {
        let [old, mut new] =
            [&before, &after].map(|map| map.pairs().map(|(key, value)| (untagged(key), value)).collect::<HashMap<_, _>>());
        // The written names tell the variants of an enum apart.
        let shape = LazyCell::new(|| path.join(before.pairs().map(|(key, _)| key).collect::<Vec<_>>()));
        let mut fields = Vec::new();
        for (key, value) in stored.pairs() {
            let (old, new) = (old.get(untagged(key)).copied(), new.remove(untagged(key)));
            let is_unwritten = old == new && old.is_none_or(|old| !may_be_form_of(value, old));
            if is_unwritten && !self.read.contains(&key.as_ptr()) {
                self.unwritten.push(Field { path: *shape, key, value, map });
                fields.push((key, value.to_vec()));
            } else if let Some(new) = new {
                fields.push((key, old.map_or_else(|| new.to_vec(), |old| self.item(value, old, new, path.join(key)))));
            }
        }
        fields.extend(after.pairs().filter(|(key, _)| new.contains_key(untagged(key))).map(|(key, new)| (key, new.to_vec())));
        // The function has given the keys another order. Unknown ones come last.
        let places: HashMap<_, _> = after.pairs().map(|(key, _)| untagged(key)).zip(0..).collect();
        let place = |key: &[u8]| places.get(untagged(key)).copied();
        if before.pairs().filter_map(|(key, _)| place(key)).zip(0..).any(|(now, former)| now != former) {
            fields.sort_by_cached_key(|(key, _)| place(key).unwrap_or(usize::MAX));
        }
        let parts: Vec<_> = fields.iter().flat_map(|(key, value)| [key, &value[..]]).collect();
        join(stored.tags, Header::Map(Some(fields.len())), &parts)
    }

    /// For an unchanged map whose keys have another stored form.
    fn values(&mut self, stored: &Container<'a>, before: &Container<'_>, path: Path) -> Option<Vec<u8>> {
        let [kept, old] = [stored, before].map(|map| map.pairs().map(|(_, value)| value).collect::<Vec<_>>());
        let pairs = stored.pairs().zip(pairing::partners(&kept, &old)?.items);
        let parts: Vec<_> = pairs.map(|((key, value), old)| [key, &self.item(value, old, old, path)].concat()).collect();
        Some(join(stored.tags, Header::Map(Some(parts.len())), &parts))
    }

    /// A changed item is written whole, because nothing tells which of the stored ones it was.
    fn list(&mut self, (stored, before, after): Versions<'a, '_>, path: Path) -> Option<Vec<u8>> {
        let is_unchanged = before.items == after.items;
        let may_merge =
            stored.tags == before.tags && (self.keep != Keep::OutsideChangedLists || after.items.starts_with(&before.items));
        if !is_unchanged && !may_merge {
            return None;
        }
        // Only its stored form shows in the result that a guess was wrong.
        let keeps_forms = self.keep != Keep::IgnoredFields;
        let partners = pairing::partners(&before.items, &stored.items).filter(|partners| keeps_forms || partners.is_certain)?;
        let origins = pairing::origins(&partners.items, &before.items, &after.items);
        let merge =
            |(new, origin): (&&[u8], &Option<_>)| origin.map_or_else(|| new.to_vec(), |kept| self.item(kept, new, new, path));
        let items: Vec<_> = after.items.iter().zip(&origins).map(merge).collect();
        let head = Header::Array(Some(items.len()));
        // The order of a set is a part of its stored form.
        let is_as_stored = keeps_forms && is_unchanged && items.iter().map(|item| Some(&item[..])).eq(origins);
        Some(if is_as_stored { join(stored.tags, head, &stored.items) } else { join(stored.tags, head, &items) })
    }
}

/// A container as it is stored, before the update, and after it.
type Versions<'a, 'b> = (Container<'a>, Container<'b>, Container<'b>);

/// Whether keys that are no fields were read as other ones, such as the text of a UUID as its bytes.
fn has_converted_keys(stored: &Container<'_>, before: &Container<'_>) -> bool {
    let is_field = |key: &[u8]| Parts(key).text().is_some();
    if stored.pairs().chain(before.pairs()).all(|(key, _)| is_field(key)) {
        return false;
    }
    let [kept, old] = [stored, before].map(|map| map.pairs().map(|(key, _)| untagged(key)).collect::<HashSet<_>>());
    let is_converted = |key| !is_field(key) && kept.contains(untagged(key)) != old.contains(untagged(key));
    kept.len() == old.len() && stored.pairs().chain(before.pairs()).any(|(key, _)| is_converted(key))
}

/// False if the reader has put another value in the place of the stored one, such as today's date for a null or a 0.
#[allow(clippy::cast_possible_truncation, clippy::cast_precision_loss, reason = "the reader's type can be `f32`")]
fn may_be_form_of(stored: &[u8], read: &[u8]) -> bool {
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
