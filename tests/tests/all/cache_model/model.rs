//! A model of the documented cache rules. Claims are numbers, and an expiry has passed at once or never. `time.rs` has a clock.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use bellwether::cache::contract::LimitAction;

use super::operations::{
    BRIEF, CAPACITY, ClientId, Key, Lifetime, Operation, Outcome, PATTERNS, PLAIN, STEP, TOGETHER, Tag, Update,
};
use super::tags::{Moment, Tagged, Tags};

type Claim = u64;

#[derive(Debug, Clone)]
enum Stored {
    Value {
        value: u64,
        /// The value is stale, and the next reader gets the claim to recompute it.
        due: bool,
        /// The client that recomputes the value.
        claim: Option<Claim>,
        endless: bool,
        origin: Origin,
        tags: Tagged,
    },
    /// A client computes the first value.
    Vacant(Claim),
    /// The computation failed, for this reason.
    Failure(u64, Tagged),
}

/// How a value has come about.
#[derive(Debug, Clone, Copy, Default)]
struct Origin {
    has_stale_period: bool,
    is_computed: bool,
    /// Nobody has chosen the expiry of this computed value, so the first change gives it that of a new entry.
    has_default_expiry: bool,
}

impl Origin {
    fn new(who: ClientId, life: Lifetime, is_computed: bool) -> Self {
        Self {
            has_stale_period: who != PLAIN && life != Lifetime::Endless,
            is_computed,
            has_default_expiry: is_computed && life == Lifetime::Endless,
        }
    }

    /// After an update or a touch that gives a new expiry.
    fn restarted(self, who: ClientId) -> Self {
        Self { has_stale_period: self.has_stale_period && who != PLAIN, has_default_expiry: false, ..self }
    }

    /// Whether the entry has expired when the next operation begins.
    fn is_gone(self, life: Lifetime) -> bool {
        life == Lifetime::Moment && !self.has_stale_period
    }
}

/// A computation that a client has claimed.
#[derive(Debug)]
struct PendingClaim {
    claim: Claim,
    since: Moment,
    /// The tags given before the computation.
    tags: Vec<Tag>,
    /// The tags of the stale value that is being replaced.
    old: Vec<Tag>,
    has_stale: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    entries: BTreeMap<Key, Stored>,
    tags: Tags,
    now: Moment,
    claims: Claim,
    /// Claims that clients got from a `get` and have not answered with a `set`.
    promises: HashMap<(ClientId, Key), PendingClaim>,
    /// Claims that clients got from a `lookup`.
    vacancies: HashMap<(ClientId, Key), VecDeque<PendingClaim>>,
    /// Refreshes whose stale value was updated. Their results are discarded.
    voided: HashSet<Claim>,
    /// Refreshes whose stale value was touched. Only their results change the entry.
    touched: HashSet<Claim>,
    /// The units that each key of the rate limiter lacks.
    taken: HashMap<&'static str, u32>,
}

impl Model {
    pub(crate) fn perform(&mut self, operation: &Operation, value: u64) -> Outcome {
        self.now += 1;
        match operation {
            Operation::Set(who, key, life, tags) => self.set(*who, std::slice::from_ref(key), value, *life, tags),
            Operation::SetMany(who, keys, life, tags) => self.set(*who, keys, value, *life, tags),
            Operation::Get(who, key) => Outcome::Values(vec![self.read(*who, *key)]),
            Operation::GetTogether(key) => Outcome::Values(vec![self.read(PLAIN, *key); TOGETHER]),
            Operation::Compute(who, key, tags) => {
                assert_eq!(self.lookup(*who, *key, tags), Outcome::Vacancy);
                // The newest vacancy is filled, and not the oldest.
                self.vacancies.entry((*who, *key)).or_default().rotate_right(1);
                self.perform(&Operation::Fill(*who, *key, Lifetime::Endless, Vec::new()), value);
                Outcome::Hit(value)
            }
            Operation::GetMany(who, keys) => self.read_many(*who, keys),
            Operation::Exists(_, key) => Outcome::Is(self.is_valid(*key)),
            Operation::Ttl(_, key) => match self.entries.get(key) {
                Some(Stored::Value { endless: true, .. }) if self.is_valid(*key) => Outcome::Persistent,
                Some(Stored::Value { endless: false, .. }) if self.is_valid(*key) => Outcome::Remaining,
                _ => Outcome::Absent,
            },
            Operation::Delete(who, key) => Outcome::Is(self.delete(*who, |it| it == key) == 1),
            Operation::DeleteMany(who, names, content) => {
                Outcome::Count(self.delete(*who, |it| names.contains(&it.name) && it.content == *content))
            }
            Operation::DeletePattern(who, pattern) => {
                let (_, matches) = PATTERNS.iter().find(|(known, _)| known == pattern).unwrap();
                Outcome::Count(self.delete(*who, |it| matches(it.name)))
            }
            Operation::Rewrite(_) => Outcome::Nothing,
            Operation::Clear(who) => {
                self.taken.clear();
                self.tags.clear(self.now);
                Outcome::Count(self.delete(*who, |_| true))
            }
            Operation::Invalidate(who, tag) => {
                self.promises.retain(|(of, _), pending| of != who || !pending.old.contains(tag));
                Outcome::Is(self.tags.invalidate(tag, self.now))
            }
            Operation::Update(who, key, update, life, tags) => self.update(*who, *key, *update, value, *life, tags),
            Operation::Limit(_, name, action) => self.limit(name, *action),
            Operation::Lookup(who, key, tags) => self.lookup(*who, *key, tags),
            Operation::Fill(who, key, life, tags) => match self.vacancy(*who, *key) {
                None => Outcome::Nothing,
                Some(mut pending) => {
                    pending.tags.extend(tags.iter().filter(|tag| !pending.tags.contains(tag)).copied().collect::<Vec<_>>());
                    let origin = Origin::new(*who, *life, true);
                    let tagged = self.tags.assign(&pending.tags, origin.is_gone(*life));
                    self.tags.forget_use(&pending.tags, pending.since);
                    Outcome::Is(self.answer(origin, *key, &pending, value, *life, tagged))
                }
            },
            Operation::Fail(who, key) => match self.vacancy(*who, *key) {
                None => Outcome::Nothing,
                Some(pending) => Outcome::Is(self.fail(*key, &pending, value)),
            },
            Operation::GiveUp(who, key) => {
                if let Some(pending) = self.vacancy(*who, *key) {
                    self.give_up(*key, pending.claim, false);
                }
                Outcome::Nothing
            }
        }
    }

    /// Whether the operation may return true or false.
    pub(crate) fn allows_either(&self, operation: &Operation) -> bool {
        matches!(operation, Operation::Invalidate(_, tag) if self.tags.is_unused(tag))
    }

    /// The stored value of an entry, and whether it has tags.
    pub(crate) fn stored(&self, key: Key) -> Option<(u64, bool)> {
        match self.entries.get(&key)? {
            Stored::Value { value, tags, .. } => Some((*value, !tags.is_empty())),
            Stored::Vacant(_) | Stored::Failure(..) => None,
        }
    }

    fn update(&mut self, who: ClientId, key: Key, update: Update, new: u64, life: Lifetime, tags: &[Tag]) -> Outcome {
        let has_ended = matches!(update, Update::Increment | Update::SetIfAbsent) && self.is_stale_and_not_computed(key);
        let old = self.stored(key).filter(|_| self.is_valid(key) && !has_ended).map(|(value, _)| value);
        let sum = old.unwrap_or(0) + u64::from(STEP);
        let (writes, outcome) = match update {
            Update::Set | Update::Keep => (update == Update::Set, Outcome::Values(vec![old])),
            Update::Delete => (self.entries.contains_key(&key), Outcome::Values(vec![old])),
            Update::Increment => (true, Outcome::Count(sum)),
            Update::Touch => (old.is_some() && life != Lifetime::Endless, Outcome::Is(old.is_some())),
            Update::SetIfAbsent => (old.is_none(), Outcome::Is(old.is_none())),
        };
        if !writes {
            return outcome;
        }
        // After a client's own write, its next set takes effect. A touch leaves a valid claim, which protects that set.
        let valid = self.claim(key).filter(|claim| update == Update::Touch && !self.voided.contains(claim));
        self.promises.retain(|of, pending| *of != (who, key) || Some(pending.claim) == valid);
        let new = if update == Update::Increment { sum } else { new };
        match (update, self.entries.get_mut(&key).filter(|_| old.is_some())) {
            (Update::Touch, Some(Stored::Value { due, endless, claim, origin, .. })) if !origin.restarted(who).is_gone(life) => {
                (*due, *endless, *origin) = (life == Lifetime::Moment, false, origin.restarted(who));
                *claim = claim.filter(|claim| !self.voided.contains(claim));
                self.touched.extend(*claim);
            }
            (Update::Delete | Update::Touch, _) => _ = self.entries.remove(&key),
            (_, Some(Stored::Value { value, claim, tags: had, origin, .. }))
                if !origin.has_default_expiry && (update == Update::Increment || life == Lifetime::Endless) =>
            {
                (*value, *claim) = (new, claim.filter(|claim| !self.touched.contains(claim)));
                self.voided.extend(*claim);
                if !tags.is_empty() {
                    *had = self.tags.assign(tags, false);
                }
            }
            (_, stored) => {
                let origin =
                    if let Some(Stored::Value { origin, .. }) = stored { origin.restarted(who) } else { Origin::default() };
                let tagged = match stored {
                    Some(Stored::Value { tags: had, .. }) if tags.is_empty() => had.clone(),
                    _ => self.tags.assign(tags, origin.is_gone(life)),
                };
                self.store(origin, key, new, life, tagged);
            }
        }
        outcome
    }

    fn is_stale_and_not_computed(&self, key: Key) -> bool {
        let Some(Stored::Value { due, claim, origin, .. }) = self.entries.get(&key) else { return false };
        !origin.is_computed && (*due || claim.is_some_and(|claim| !self.touched.contains(&claim)))
    }

    fn limit(&mut self, name: &'static str, action: LimitAction) -> Outcome {
        let taken = self.taken.entry(name).or_default();
        let allowed = !matches!(action, LimitAction::Take(cost) | LimitAction::Peek(cost) if *taken + cost > CAPACITY);
        match action {
            LimitAction::Take(cost) if allowed => *taken += cost,
            LimitAction::Reset => *taken = 0,
            _ => {}
        }
        Outcome::Decision { allowed, remaining: CAPACITY - *taken }
    }

    /// Each key is written once, however often it is listed.
    fn set(&mut self, who: ClientId, keys: &[Key], value: u64, life: Lifetime, tags: &[Tag]) -> Outcome {
        if keys.is_empty() {
            return Outcome::Nothing;
        }
        let origin = Origin::new(who, life, false);
        let tagged = self.tags.assign(tags, origin.is_gone(life));
        let keys: HashSet<_> = keys.iter().collect();
        for &key in &keys {
            match self.promises.remove(&(who, *key)) {
                None => self.store(origin, *key, value, life, tagged.clone()),
                Some(pending) => {
                    if keys.len() == 1 {
                        self.tags.forget_use(tags, pending.since);
                    }
                    // A set has no default expiry, even if it answers a `get`.
                    let origin = Origin { is_computed: true, ..origin };
                    self.answer(origin, *key, &PendingClaim { tags: tags.to_vec(), ..pending }, value, life, tagged.clone());
                }
            }
        }
        Outcome::Nothing
    }

    /// Stores a computed value if its claim is still valid and none of its tags, or of the tags of the stale value, was
    /// invalidated since the claim. Returns whether it was stored.
    fn answer(&mut self, origin: Origin, key: Key, pending: &PendingClaim, value: u64, life: Lifetime, tagged: Tagged) -> bool {
        if self.voided.contains(&pending.claim)
            || self.tags.were_invalidated_since(pending.tags.iter().chain(&pending.old), pending.since)
        {
            self.give_up(key, pending.claim, false);
            return false;
        }
        let stands = self.claim(key) == Some(pending.claim);
        if stands {
            self.store(origin, key, value, life, tagged);
        }
        stands
    }

    fn store(&mut self, origin: Origin, key: Key, value: u64, life: Lifetime, tags: Tagged) {
        if origin.is_gone(life) {
            self.entries.remove(&key);
        } else {
            let (due, endless) = (life == Lifetime::Moment, life == Lifetime::Endless && !origin.has_default_expiry);
            self.entries.insert(key, Stored::Value { value, due, claim: None, endless, origin, tags });
        }
    }

    /// Each key is read once, however often it is listed.
    fn read_many(&mut self, who: ClientId, keys: &[Key]) -> Outcome {
        let mut read = HashMap::new();
        let values = keys.iter().map(|key| *read.entry(*key).or_insert_with(|| self.read(who, *key)));
        Outcome::Values(values.collect())
    }

    fn read(&mut self, who: ClientId, key: Key) -> Option<u64> {
        self.discard(key);
        match self.entries.get_mut(&key)? {
            Stored::Value { due, claim, tags, .. } if *due && who != PLAIN => {
                self.claims += 1;
                (*due, *claim) = (who == BRIEF, Some(self.claims));
                let pending =
                    PendingClaim { claim: self.claims, since: self.now, tags: Vec::new(), old: names(tags), has_stale: true };
                self.promises.insert((who, key), pending);
                None
            }
            Stored::Value { value, .. } => Some(*value),
            Stored::Vacant(_) | Stored::Failure(..) => None,
        }
    }

    fn lookup(&mut self, who: ClientId, key: Key, tags: &[Tag]) -> Outcome {
        self.discard(key);
        self.claims += 1;
        let mut old = Vec::new();
        match self.entries.get_mut(&key) {
            Some(Stored::Value { value, due: false, .. }) => return Outcome::Hit(*value),
            Some(Stored::Vacant(_)) => return Outcome::Busy,
            Some(Stored::Failure(why, _)) => return Outcome::Failed(*why),
            Some(Stored::Value { due, claim, tags, .. }) => {
                (*due, *claim) = (false, Some(self.claims));
                old = names(tags);
            }
            None => {
                self.entries.insert(key, Stored::Vacant(self.claims));
            }
        }
        self.tags.assign(tags, false);
        let has_stale = self.stored(key).is_some();
        let pending = PendingClaim { claim: self.claims, since: self.now, tags: tags.to_vec(), old, has_stale };
        self.vacancies.entry((who, key)).or_default().push_back(pending);
        Outcome::Vacancy
    }

    /// A reader deletes an entry when it finds that one of its tags was invalidated.
    fn discard(&mut self, key: Key) {
        if matches!(self.entries.get(&key), Some(Stored::Value { tags, .. } | Stored::Failure(_, tags)) if !self.tags.are_valid(tags))
        {
            self.entries.remove(&key);
        }
    }

    /// Gives up a claim. The next reader may compute the value, or after a failure none may for a while. Returns whether the
    /// claim was valid.
    fn give_up(&mut self, key: Key, given_up: Claim, has_failed: bool) -> bool {
        if self.claim(key) != Some(given_up) {
            return false;
        }
        match self.entries.get_mut(&key) {
            Some(Stored::Value { claim, .. }) if self.touched.contains(&given_up) => *claim = None,
            Some(Stored::Value { due, claim, .. }) => (*due, *claim) = (!has_failed, None),
            _ => _ = self.entries.remove(&key),
        }
        !self.voided.contains(&given_up)
    }

    /// A stale value stays. Otherwise the failure is stored like a value, with the tags of the lookup.
    fn fail(&mut self, key: Key, pending: &PendingClaim, why: u64) -> bool {
        if pending.has_stale && !self.tags.were_invalidated_since(pending.old.iter(), pending.since) {
            return self.give_up(key, pending.claim, true);
        }
        let tagged = self.tags.assign(&pending.tags, false);
        self.tags.forget_use(&pending.tags, pending.since);
        let is_current = !self.tags.were_invalidated_since(pending.tags.iter().chain(&pending.old), pending.since);
        let is_stored = self.give_up(key, pending.claim, false) && is_current;
        if is_stored {
            self.entries.insert(key, Stored::Failure(why, tagged));
        }
        is_stored
    }

    fn vacancy(&mut self, who: ClientId, key: Key) -> Option<PendingClaim> {
        self.vacancies.get_mut(&(who, key))?.pop_front()
    }

    fn claim(&self, key: Key) -> Option<Claim> {
        match self.entries.get(&key)? {
            Stored::Value { claim, .. } => *claim,
            Stored::Vacant(claim) => Some(*claim),
            Stored::Failure(..) => None,
        }
    }

    /// Whether there is a value and none of its tags was invalidated.
    fn is_valid(&self, key: Key) -> bool {
        matches!(self.entries.get(&key), Some(Stored::Value { tags, .. }) if self.tags.are_valid(tags))
    }

    /// Returns how many entries had a value. An invalidated value counts until a reader deletes it.
    fn delete(&mut self, who: ClientId, chosen: impl Fn(&Key) -> bool) -> u64 {
        // After a client's own deletion, its next set takes effect.
        self.promises.retain(|(of, key), _| *of != who || !chosen(key));
        let mut count = 0;
        self.entries.retain(|key, kept| {
            let goes = chosen(key);
            count += u64::from(goes && matches!(kept, Stored::Value { .. }));
            !goes
        });
        count
    }
}

fn names(tagged: &Tagged) -> Vec<Tag> {
    tagged.iter().map(|(tag, _)| *tag).collect()
}
