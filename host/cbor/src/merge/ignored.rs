//! Finds out which stored fields a type reads, and which it ignores.
//!
//! The decoder cannot see that under `flatten` or `tag`, where serde copies all fields into its buffer. So the type reads a *probe*: the
//! value with a second copy of some fields, whose content fits no type. A struct refuses a known field that comes twice, and a map
//! refuses the content. An ignored field causes no error.

use std::cell::Cell;
use std::collections::{HashSet, VecDeque};

use ciborium_ll::Header;

use crate::items::{Parts, put, untagged};

/// `{[]: null}`, and null for a reader that needs JSON.
const MISFIT: &[u8] = b"\xa1\x80\xf6";
const NULL: &[u8] = b"\xf6";

/// The probes of one value have at most this many bytes together, but a large value still gets [`MIN_PROBES`].
const PROBE_BYTES: usize = 1 << 20;
const MIN_PROBES: usize = 32;

thread_local! {
    static FAULTS: Cell<usize> = const { Cell::new(0) };
}

/// A field of a stored value. Both slices are parts of that value.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) depth: usize,
    pub(super) key: &'a [u8],
    pub(super) map: &'a [u8],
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

impl Reader<'_> {
    /// The fields that are not shown to be ignored, by the addresses of their keys. One probe is enough if there are none.
    pub(super) fn read_fields(&self, value: &[u8], fields: &mut [Field<'_>]) -> HashSet<*const u8> {
        if fields.is_empty() {
            return HashSet::new();
        }
        fields.sort_by_key(|field| (field.depth, field.key));
        let (usual, mut open, mut read) = (self.faults(value), VecDeque::from([&*fields]), Vec::new());
        for _ in 0..(PROBE_BYTES / value.len()).max(MIN_PROBES) {
            let Some(group) = open.pop_front() else { break };
            if usual.is_some() && self.probe(value, group).and_then(|probe| self.faults(&probe)) == usual {
                continue;
            }
            // Fields of one name mostly have one answer, so they are split last.
            let names: Vec<_> = group.chunk_by(|a, b| (a.depth, a.key) == (b.depth, b.key)).map(<[_]>::len).collect();
            match group.split_at(names[..names.len() / 2].iter().sum()) {
                ([], [field]) => read.push(field),
                ([], _) => open.extend(group.chunks(group.len().div_ceil(2))),
                (first, second) => [second, first].into_iter().for_each(|half| open.push_front(half)),
            }
        }
        open.into_iter().flatten().chain(read).map(|field| field.key.as_ptr()).collect()
    }

    /// How many errors the reader hides. `None` if it refuses the value.
    fn faults(&self, value: &[u8]) -> Option<usize> {
        let earlier = FAULTS.get();
        (self.accepts)(value).then(|| FAULTS.get().wrapping_sub(earlier))
    }

    /// The value with a copy of each of these fields at the start of its map.
    fn probe(&self, value: &[u8], fields: &[Field<'_>]) -> Option<Vec<u8>> {
        let (mut fields, mut rest, mut out) = (fields.to_vec(), Parts(value), Vec::new());
        fields.sort_unstable_by_key(|field| field.map.as_ptr());
        for siblings in fields.chunk_by(|a, b| std::ptr::eq(a.map, b.map)) {
            let distance = untagged(siblings.first()?.map).as_ptr().addr().checked_sub(rest.0.as_ptr().addr())?;
            out.extend(rest.0.split_off(..distance)?);
            let (Header::Map(length), _) = rest.next()? else { return None };
            put(&mut out, Header::Map(length.map(|length| length.saturating_add(siblings.len()))));
            for field in siblings {
                out.extend(field.key);
                out.extend(if self.needs_json { NULL } else { MISFIT });
            }
        }
        out.extend(rest.0);
        Some(out)
    }
}
