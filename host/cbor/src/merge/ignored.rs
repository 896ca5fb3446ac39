//! Finds out which stored fields a type reads, and which it ignores.
//!
//! The decoder cannot see that under `flatten` or `tag`, where serde copies all fields into its buffer. So the type reads a *probe*: the
//! value with a second copy of some fields. A struct refuses a known field that comes twice. Maps and flattened enums do not, so the
//! copies in a second probe have content that fits no type. An ignored field causes no error in either.

use std::cell::Cell;
use std::collections::{HashSet, VecDeque};
use std::hash::Hash;

use ciborium_ll::Header;

use super::pairing::hash;
use crate::items::{Parts, put, untagged};

/// `{[]: null}`.
const MISFIT: &[u8] = b"\xa1\x80\xf6";

/// The search tries as many groups of fields as the value fits into this size, but at least [`MIN_TRIALS`].
const TRIAL_BYTES: usize = 1 << 20;
const MIN_TRIALS: usize = 32;

thread_local! {
    static FAULTS: Cell<usize> = const { Cell::new(0) };
}

/// A field of a stored value. The slices are parts of that value.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) path: Path,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    pub(super) map: &'a [u8],
}

/// The place of a map. The items of a list share theirs. Maps at one place are taken to have one type.
#[derive(Clone, Copy, Default)]
pub(super) struct Path {
    depth: usize,
    hash: u64,
}

/// The type that reads a value.
pub(super) struct Reader<'r> {
    pub(super) accepts: &'r dyn Fn(&[u8]) -> bool,
    /// Whether only `serde_json` can read it, as with a `RawValue`.
    pub(super) needs_json: bool,
}

/// Untagged enums and flattened options hide errors. The only sign is that one was built.
pub(crate) fn count_fault() {
    FAULTS.set(FAULTS.get().wrapping_add(1));
}

impl Path {
    pub(super) fn join(self, step: impl Hash) -> Self {
        Self { depth: self.depth + 1, hash: hash((self.hash, step)) }
    }
}

impl Reader<'_> {
    /// The fields that are not shown to be ignored, by the addresses of their keys. One trial is enough if there are none.
    pub(super) fn read_fields(&self, value: &[u8], fields: &mut [Field<'_>]) -> HashSet<*const u8> {
        if fields.is_empty() {
            return HashSet::new();
        }
        fields.sort_by_key(|field| (field.path.depth, field.key, field.path.hash));
        let (usual, mut open, mut read) = (self.faults(value), VecDeque::from([&*fields]), Vec::new());
        for _ in 0..(TRIAL_BYTES / value.len()).max(MIN_TRIALS) {
            let Some(group) = open.pop_front() else { break };
            let passes = |content| usual.is_some() && probe(value, group, content).and_then(|probe| self.faults(&probe)) == usual;
            // In this order, so that no `deserialize_with` of a field gets the misfit.
            if passes(None) && (self.needs_json || passes(Some(MISFIT))) {
                continue;
            }
            // Fields of one name mostly have one answer, so they are split last.
            if let Some(halves) = split(group, |field| (field.path.depth, field.key)) {
                halves.into_iter().rev().for_each(|half| open.push_front(half));
            } else if let Some(halves) = split(group, |field| field.path.hash) {
                open.extend(halves);
            } else {
                read.extend(group);
            }
        }
        open.into_iter().flatten().chain(read).map(|field| field.key.as_ptr()).collect()
    }

    /// How many errors the reader hides. `None` if it refuses the value.
    fn faults(&self, value: &[u8]) -> Option<usize> {
        let earlier = FAULTS.get();
        (self.accepts)(value).then(|| FAULTS.get().wrapping_sub(earlier))
    }
}

/// Splits sorted items so that each part has half of the keys. `None` if there is only one key.
fn split<T, K: PartialEq>(items: &[T], key: impl Fn(&T) -> K) -> Option<[&[T]; 2]> {
    let runs: Vec<_> = items.chunk_by(|a, b| key(a) == key(b)).map(<[_]>::len).collect();
    (runs.len() > 1).then(|| items.split_at(runs.iter().take(runs.len() / 2).sum()).into())
}

/// The value with a copy of each of these fields at the start of its map. A copy has this content, or else that of its field.
fn probe(value: &[u8], fields: &[Field<'_>], content: Option<&[u8]>) -> Option<Vec<u8>> {
    let (mut fields, mut rest, mut out) = (fields.to_vec(), Parts(value), Vec::new());
    fields.sort_unstable_by_key(|field| field.map.as_ptr());
    for siblings in fields.chunk_by(|a, b| std::ptr::eq(a.map, b.map)) {
        let distance = untagged(siblings.first()?.map).as_ptr().addr().checked_sub(rest.0.as_ptr().addr())?;
        out.extend(rest.0.split_off(..distance)?);
        let (Header::Map(length), _) = rest.next()? else { return None };
        put(&mut out, Header::Map(length.map(|length| length.saturating_add(siblings.len()))));
        for field in siblings {
            out.extend(field.key);
            out.extend(content.unwrap_or(field.value));
        }
    }
    out.extend(rest.0);
    Some(out)
}
