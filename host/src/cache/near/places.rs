//! Which caches have copies. Places are few, because the server checks the prefix of each for every write.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::NearCache;
use crate::account::{Account, Budget, Holding as _, Spending};

const MAX_PLACES: usize = 64;
const MAX_PER_TENANT: usize = 32;

/// How long a cache of a living owner keeps its place without a read.
const IDLE: Duration = Duration::from_mins(1);

/// How often a place can change hands. Without a limit, 65 caches that take turns would never have a hit.
const EVICTIONS: Budget<u64> = Budget { amount: 8, period: Duration::from_secs(1) };

#[derive(educe::Educe)]
#[educe(Default)]
pub(super) struct TrackedCaches {
    taken: Vec<TrackedCache>,
    #[educe(Default = Spending::new(EVICTIONS))]
    evictions: Spending,
}

struct TrackedCache {
    near: Arc<NearCache>,
    /// `None`: the platform.
    owner: Option<Weak<Account>>,
    party: Party,
}

/// The address of a metered account, which a place keeps from being used again. All others count as one party.
type Party = Option<usize>;

fn party_of(account: Option<&Arc<Account>>) -> Party {
    account.filter(|account| account.is_metered()).map(|account| Arc::as_ptr(account).addr())
}

impl TrackedCache {
    fn new(near: &Arc<NearCache>, account: Option<&Arc<Account>>) -> Self {
        if let Some(account) = account {
            account.hold(near);
        }
        Self { near: Arc::clone(near), owner: account.map(Arc::downgrade), party: party_of(account) }
    }

    fn is_abandoned(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.strong_count() == 0)
    }
}

impl TrackedCaches {
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<NearCache>> {
        self.taken.iter().map(|place| &place.near)
    }

    /// Finds a near cache. One whose owner was dropped passes to the caller with its copies, because a program can make a new
    /// tenant for each request.
    pub(super) fn find(&mut self, account: Option<&Arc<Account>>, is_it: impl Fn(&NearCache) -> bool) -> Option<Arc<NearCache>> {
        let place = self.taken.iter_mut().find(|place| is_it(&place.near) && place.near.has_place())?;
        if place.is_abandoned() {
            *place = TrackedCache::new(&place.near, account);
        }
        Some(Arc::clone(&place.near))
    }

    /// Whether the account can add a near cache. Another one may have to give way.
    pub(super) fn make_room(&mut self, account: Option<&Arc<Account>>, now: Instant) -> bool {
        self.taken.retain(|place| place.near.has_place());
        let count = |party| self.taken.iter().filter(|place| place.party == party).count();
        let party = party_of(account);
        let own = count(party);
        let is_capped = party.is_some() && own >= MAX_PER_TENANT;
        if !is_capped && self.taken.len() < MAX_PLACES {
            return true;
        }
        if self.evictions.check(1, now).is_err() {
            return false;
        }
        let candidates = || self.taken.iter().filter(|place| !is_capped || place.party == party);
        let unused = candidates().filter(|place| place.is_abandoned() || place.near.unused_for(now) >= IDLE);
        let of_larger_tenants = candidates().filter(|place| place.party.is_some() && count(place.party) > own + 1);
        let evicted = unused.max_by_key(|place| place.near.unused_for(now));
        let evicted = evicted.or_else(|| of_larger_tenants.max_by_key(|place| (count(place.party), place.near.unused_for(now))));
        let Some(evicted) = evicted else { return false };
        evicted.near.close();
        self.evictions.add(1, now);
        true
    }

    pub(super) fn add(&mut self, near: &Arc<NearCache>, account: Option<&Arc<Account>>) {
        self.taken.push(TrackedCache::new(near, account));
    }
}
