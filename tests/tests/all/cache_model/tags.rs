//! A model of the documented rules for tags. Generations and moments are numbers.

use std::collections::HashMap;

use super::operations::Tag;

pub(crate) type Generation = u64;

pub(crate) type Moment = u64;

/// The tags of an entry, each with its generation when the entry was written.
pub(crate) type Tagged = Vec<(Tag, Generation)>;

#[derive(Debug, Default)]
pub(crate) struct Tags {
    states: HashMap<Tag, State>,
    begun: Generation,
}

#[derive(Debug, Clone, Copy, Default)]
struct State {
    generation: Option<Generation>,
    /// When the tag was last invalidated.
    invalidated: Option<Moment>,
    /// How many calls have needed this generation.
    uses: u32,
}

impl Tags {
    /// Returns the current generations for a new entry with these tags. If the entry is `gone` at once, a tag that only it would
    /// have is forgotten with it.
    pub(crate) fn assign(&mut self, tags: &[Tag], gone: bool) -> Tagged {
        let generation = |tag: &Tag| {
            let state = self.states.entry(tag).or_default();
            state.uses += 1;
            if let Some(generation) = state.generation {
                return (*tag, generation);
            }
            self.begun += 1;
            if !gone || state.invalidated.is_some() {
                state.generation = Some(self.begun);
            }
            (*tag, self.begun)
        };
        tags.iter().map(generation).collect()
    }

    /// For a computation that began at `since`, and has just been assigned these tags. An invalidated one has ended it, so it has
    /// not needed that tag's new generation.
    pub(crate) fn forget_use(&mut self, tags: &[Tag], since: Moment) {
        for (_, state) in self.states.iter_mut().filter(|(tag, state)| tags.contains(tag) && state.invalidated > Some(since)) {
            state.uses -= 1;
        }
    }

    /// Whether a store may or may not have begun the generation. One that checks the tags in the request of the fill has not.
    pub(crate) fn is_unused(&self, tag: Tag) -> bool {
        self.states.get(tag).is_some_and(|state| state.generation.is_some() && state.uses == 0)
    }

    /// Returns whether an entry can have had the tag.
    pub(crate) fn invalidate(&mut self, tag: Tag, now: Moment) -> bool {
        let state = self.states.entry(tag).or_default();
        (state.invalidated, state.uses) = (Some(now), 0);
        state.generation.take().is_some()
    }

    /// Invalidates all known tags.
    pub(crate) fn clear(&mut self, now: Moment) {
        for state in self.states.values_mut().filter(|state| state.generation.is_some() || state.invalidated.is_some()) {
            *state = State { generation: None, invalidated: Some(now), uses: 0 };
        }
    }

    /// Whether an entry with these tags and generations is still valid.
    pub(crate) fn are_valid(&self, tags: &[(Tag, Generation)]) -> bool {
        tags.iter().all(|(tag, generation)| self.states.get(tag).is_some_and(|state| state.generation == Some(*generation)))
    }

    /// Whether one of these tags was invalidated after `since`.
    pub(crate) fn were_invalidated_since<'t>(&self, mut tags: impl Iterator<Item = &'t Tag>, since: Moment) -> bool {
        tags.any(|tag| self.states.get(tag).is_some_and(|state| state.invalidated > Some(since)))
    }
}
