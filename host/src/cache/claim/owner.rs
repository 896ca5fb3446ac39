//! The owner of a process's claims. It renews each one from the moment of sending, whenever the caller reads the reply.
//!
//! Most values are computed long before the first renewal. A task for each claim would wake the thread for renewals twice, which
//! costs as much as a request. So the claims wait in a schedule, and one timer sends those that are due together.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use foldhash::{HashMap, HashSet};
use futures_util::future::{join, join_all};
use tokio::runtime::{Handle, Id};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::background::Background;
use super::lease::OwnedClaim;
use crate::cache::CHUNK_CLAIMS;
use crate::util::lock;
use crate::util::schedule::{Schedule, ScheduleEntry};

#[derive(Debug, Default)]
pub(in crate::cache) struct ClaimOwner {
    /// By the runtime that renews. Most stores have one for all callers.
    timetables: Mutex<HashMap<Id, Timetable>>,
    next_timetable: AtomicU64,
    /// Until when the pending fills of each runtime keep their claims.
    fills_until: Mutex<HashMap<Id, Instant>>,
    pub(in crate::cache) background: Background,
}

#[derive(Debug)]
struct Timetable {
    number: u64,
    claims: Schedule<Arc<OwnedClaim>>,
    /// The timer, and when it fires.
    timer: Option<(AbortOnDropHandle<()>, Instant)>,
}

/// Where a claim waits for its renewal.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    runtime: Id,
    timetable: u64,
    entry: ScheduleEntry,
}

impl ClaimOwner {
    /// Has `runtime` renew a claim at `due`, or up to `slack` later.
    pub(super) fn schedule(self: &Arc<Self>, claim: Arc<OwnedClaim>, runtime: &Handle, due: Instant, slack: Duration) -> Place {
        let mut timetables = lock(&self.timetables);
        let timetable = timetables.entry(runtime.id()).or_insert_with(|| Timetable {
            number: self.next_timetable.fetch_add(1, Ordering::Relaxed),
            claims: Schedule::new(due),
            timer: None,
        });
        let entry = timetable.claims.add(due, slack, claim);
        if timetable.timer.as_ref().is_none_or(|(_, fires)| entry.due() < *fires) {
            timetable.timer = Some(self.timer(runtime, entry.due()));
        }
        Place { runtime: runtime.id(), timetable: timetable.number, entry }
    }

    /// `caller` is the runtime of the claim's caller. No timer stays there, because that runtime may end or pause its clock.
    pub(super) fn cancel(&self, place: Place, caller: Id) {
        let mut timetables = lock(&self.timetables);
        if let Some(timetable) = timetables.get_mut(&place.runtime).filter(|timetable| timetable.number == place.timetable) {
            timetable.claims.remove(place.entry);
            if place.runtime == caller && timetable.claims.first_due().is_none() {
                timetables.remove(&caller);
            }
        }
    }

    fn timer(self: &Arc<Self>, runtime: &Handle, fires: Instant) -> (AbortOnDropHandle<()>, Instant) {
        let owner = Arc::clone(self);
        let timer = runtime.spawn(async move {
            sleep_until(fires).await;
            for batch in owner.take_due(&Handle::current()).chunks(CHUNK_CLAIMS) {
                tokio::spawn(renew(batch.to_vec()));
            }
        });
        (AbortOnDropHandle::new(timer), fires)
    }

    /// Also sets the next timer.
    fn take_due(self: &Arc<Self>, runtime: &Handle) -> Vec<Arc<OwnedClaim>> {
        let mut timetables = lock(&self.timetables);
        let Some(timetable) = timetables.get_mut(&runtime.id()) else { return Vec::new() };
        let due = timetable.claims.take_due(Instant::now());
        timetable.timer = timetable.claims.first_due().map(|next| self.timer(runtime, next));
        if timetable.timer.is_none() {
            timetables.remove(&runtime.id());
        }
        due
    }

    /// Notes that a runtime still runs. Its pending fills are only late, so their claims are renewed until `end`.
    pub(in crate::cache) fn keep_fills(&self, runtime: Id, end: Instant) {
        let mut ends = lock(&self.fills_until);
        if ends.insert(runtime, end).is_none() {
            ends.retain(|_, end| *end > Instant::now());
        }
    }

    pub(super) fn fills_until(&self, runtime: Id) -> Option<Instant> {
        lock(&self.fills_until).get(&runtime).copied()
    }
}

/// Sends renewals together, so that each connection writes them as one pipeline. A silent server delays only its own.
async fn renew(claims: Vec<Arc<OwnedClaim>>) {
    let (mut renewals, mut tag_renewals, mut known_tags) = (Vec::new(), Vec::new(), HashSet::default());
    for claim in &claims {
        let Some(renewal) = claim.begin_renewal() else { continue };
        renewals.push(claim.store.charged(claim.renew(renewal)));
        if let Some(cache) = claim.tagged.get().filter(|_| renewal.has_tags)
            && known_tags.insert((&cache.inner.pipeline.key_prefix, &cache.tags))
        {
            tag_renewals.push(claim.store.charged(cache.renew_tags()));
        }
    }
    join(join_all(renewals), join_all(tag_renewals)).await;
}
