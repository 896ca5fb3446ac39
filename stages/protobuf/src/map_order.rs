//! Puts the entries of a map into the order of their keys, so that equal messages are equal values.
//!
//! A map can have millions of entries. So only a number stands for each key, and a text is compared seven bytes at a time.

use crate::misfit::Misfit;
use crate::schema::Kind;
use crate::wire::{Item, low, signed};

/// An entry of a map.
pub(crate) struct Entry {
    /// The halves of its rank. A `u64` would add padding.
    rank: [u32; 2],
    start: u32,
}

/// The start of an entry that a later one has replaced.
const REPLACED: u32 = u32::MAX;

/// How many bytes of a text one rank has. Its last byte is their number, or one more if the text goes on.
const STEP: usize = 7;

impl Entry {
    /// The entry whose field begins at this position.
    pub(crate) fn at(start: usize) -> Self {
        Self { rank: [0; 2], start: low(start as u64) }
    }

    /// Its bytes, among those that are stored for the map.
    pub(crate) fn content<'a>(&self, stored: &'a [u8]) -> Result<&'a [u8], Misfit> {
        Ok(Item::of_field(&mut &stored[self.start as usize..])?.1.bytes)
    }

    fn rank(&self) -> u64 {
        u64::from(self.rank[0]) << 32 | u64::from(self.rank[1])
    }
}

/// Sorts entries whose keys have this type. Of those with the same key, only the last one stays.
pub(crate) fn sort(entries: &mut Vec<Entry>, kind: Kind, stored: &[u8]) -> Result<(), Misfit> {
    if entries.len() < 2 {
        return Ok(());
    }
    // A run is a range of entries, with the number of bytes in which their keys agree.
    let mut runs = vec![(0..entries.len(), 0)];
    while let Some((places, skipped)) = runs.pop() {
        let (mut place, run) = (places.start, &mut entries[places]);
        for entry in &mut *run {
            let rank = rank(kind, entry.content(stored)?, skipped)?;
            entry.rank = [low(rank >> 32), low(rank)];
        }
        run.sort_unstable_by_key(Entry::rank);
        for equal in run.chunk_by_mut(|one, other| one.rank() == other.rank()) {
            if equal.len() > 1 && kind == Kind::String && equal[0].rank() & 0xff > STEP as u64 {
                runs.push((place..place + equal.len(), skipped + STEP));
            } else {
                let last = equal.iter().map(|entry| entry.start).max();
                equal.iter_mut().filter(|entry| Some(entry.start) != last).for_each(|entry| entry.start = REPLACED);
            }
            place += equal.len();
        }
    }
    entries.retain(|entry| entry.start != REPLACED);
    Ok(())
}

/// A number that has the order of the keys.
fn rank(kind: Kind, mut entry: &[u8], skipped: usize) -> Result<u64, Misfit> {
    let mut key = Item::empty(kind.wire_type());
    while !entry.is_empty() {
        if let (1, item) = Item::of_field(&mut entry)? {
            key = item;
        }
    }
    Ok(match kind {
        Kind::String => {
            let rest = key.bytes.get(skipped..).unwrap_or_default();
            let bytes = (0..STEP).fold(0, |bytes, at| bytes << 8 | u64::from(rest.get(at).copied().unwrap_or_default()));
            bytes << 8 | rest.len().min(STEP + 1) as u64
        }
        Kind::Uint64 | Kind::Fixed64 => key.bits,
        Kind::Bool => key.bits.min(1),
        _ => signed(kind, key.bits).cast_unsigned() ^ (1 << 63),
    })
}
