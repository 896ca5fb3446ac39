//! Walks over a stored item together with what its reader has made of it.

use super::hashing::QuickMap;
use super::ignored::Field;
use super::pairing;
use super::pass::{Keys, has_converted_keys};
use crate::items::{Container, is_container};

/// A stored item, and how its reader writes it.
#[derive(Clone, Copy)]
pub(super) struct Counterparts<'a> {
    /// The innermost stored field that has the item.
    pub(super) field: Option<Field<'a>>,
    pub(super) stored: &'a [u8],
    pub(super) read: &'a [u8],
}

impl<'a> Counterparts<'a> {
    pub(super) fn name(&self) -> Option<&'a [u8]> {
        self.field.map(|field| field.key)
    }

    /// Visits these and all inner counterparts that differ, outer ones first. `visit` says whether it wants those within.
    ///
    /// The recursion follows what was read, whose depth the encoder has limited.
    pub(super) fn visit(self, visit: &mut dyn FnMut(Self) -> bool) {
        if self.stored != self.read && visit(self) {
            self.parts().into_iter().flatten().for_each(|part| part.visit(visit));
        }
    }

    fn parts(self) -> Option<Vec<Self>> {
        let (stored, read) = (Container::of(self.stored)?, Container::of(self.read)?);
        let paired = |stored: &[&'a [u8]], read: &[&'a [u8]]| {
            let pairs = pairing::partners(read, stored)?.items.into_iter().zip(read);
            Some(pairs.map(|(stored, &read)| Self { stored, read, ..self }).collect())
        };
        match (stored.is_map, read.is_map) {
            (true, true) if has_converted_keys(&stored, &read) => {
                let [stored, read] = [stored, read].map(|map| map.pairs().map(|(_, value)| value).collect::<Vec<_>>());
                paired(&stored, &read)
            }
            (true, true) => {
                let keys = Keys::of(&read);
                let part = |(key, value)| {
                    Some(Self { field: Some(Field { map: self.stored, key, value }), stored: value, read: keys.find(key)?.1 })
                };
                Some(stored.pairs().filter_map(part).collect())
            }
            (false, false) => paired(&stored.items, &read.items),
            _ => None,
        }
    }
}

/// The containers within the removed items that the update has put in another place.
pub(super) fn moved<'a>(removed: &[Counterparts<'a>], before: &'a [u8], after: &'a [u8]) -> Vec<Counterparts<'a>> {
    fn count(item: &[u8], by: isize, surplus: &mut QuickMap<&[u8], isize>) {
        let Some(container) = Container::of(item) else { return };
        if let Some(surplus) = surplus.get_mut(item) {
            *surplus += by;
        }
        container.items.iter().for_each(|item| count(item, by, surplus));
    }
    // How many more of each the result has than the removals alone would leave.
    let (mut parts, mut surplus) = (Vec::new(), QuickMap::<_, isize>::default());
    for item in removed {
        item.visit(&mut |part| {
            if is_container(part.stored) && is_container(part.read) {
                *surplus.entry(part.read).or_default() += 1;
                parts.push(part);
            }
            true
        });
    }
    if !parts.is_empty() {
        count(before, -1, &mut surplus);
        count(after, 1, &mut surplus);
    }
    parts.retain(|part| surplus.get(part.read) > Some(&0));
    parts
}
