//! Lets concurrent readers of one entry share a request and its decoding.
//!
//! A reader sends its request at once, unless another read of its key is under way. Then the key is popular, and the reader becomes a
//! *leader*: it lets the tasks that are ready run first. Those that want the same entry become its *followers*. They can join only
//! until the request is sent, so each gets what the store had after its call began.

use std::future::poll_fn;
use std::hash::BuildHasher as _;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use foldhash::quality::RandomState;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::fetch::Fetched;
use super::rules::{Event, Purpose};
use crate::cache::Cache;
use crate::cache::budget::read_memory::Reservation;
use crate::cache::freshness::Freshness;
use crate::cache::tags::InvalidatedEntry;
use crate::envelope::is_tagged;
use crate::error::Error;
use crate::util::lock;

/// After this time, a follower sends its own request too. The leader's thread may be blocked, or its future may not be polled.
const PATIENCE: Duration = Duration::from_millis(50);

/// The reads that are under way, by one byte of their key's hash. Readers of different keys take no lock.
#[derive(educe::Educe)]
#[educe(Default)]
pub(in crate::cache) struct SharedReads {
    #[educe(Default = std::array::from_fn(|_| Shard::default()))]
    shards: [Shard; 256],
    hasher: RandomState,
}

#[derive(Default)]
struct Shard {
    /// The mark of the key that was requested last. It is only a hint that waiting for other readers may pay.
    ///
    /// A mark is the key's hash, with a serial number in place of the byte that chose the shard. So a reply clears only the mark of its
    /// own request, and the key stays marked while a later request is under way.
    awaited: AtomicU64,
    unsent: Mutex<Vec<Arc<SharedRead>>>,
}

struct SharedRead {
    /// The leader's handle.
    cache: Cache,
    key: String,
    /// `None` if the leader has failed or given up. The cause may be its own, such as a deadline.
    reply: SetOnce<Option<SharedReply>>,
}

#[derive(Clone)]
struct SharedReply {
    stored: Option<Bytes>,
    /// The value, if the leader has decoded it.
    value: Option<Bytes>,
}

enum Role<'a> {
    Leader(Leader<'a>),
    Follower(Arc<SharedRead>),
}

/// Dropping it lets the followers go on.
struct Leader<'a> {
    shard: &'a Shard,
    read: Arc<SharedRead>,
}

impl Cache {
    /// Reads an entry, and decodes it if it is fresh. Memory is reserved for both. [`Cache::fetch_one`] explains `invalidated`.
    pub(super) async fn read_shared(
        &self,
        key: &str,
        purpose: Purpose,
        reserved: &mut Reservation,
        invalidated: &mut Option<Box<InvalidatedEntry>>,
    ) -> (Event, Option<Result<Bytes, Error>>) {
        let (shard, hash) = self.inner.ongoing.reads.shard_of(key);
        let (mut leader, mut followed) = (None, None);
        if shard.is_marked(hash) && Handle::try_current().is_ok() {
            match shard.join(self, key) {
                Role::Leader(own) => {
                    shard.mark(hash);
                    yield_now().await;
                    shard.close(&leader.insert(own).read);
                }
                // Boxed, so that readers of different keys do not reserve room for its timer.
                Role::Follower(read) => followed = Box::pin(self.follow(shard, read, reserved)).await,
            }
        }
        let (fetched, shared_value) = if let Some(followed) = followed {
            followed
        } else {
            // A follower can be a get, which needs a final answer.
            let claims = matches!(purpose, Purpose::Lookup(_)) && !leader.as_ref().is_some_and(Leader::has_followers);
            let (mut fetch, mut mark) = (pin!(self.fetch_one(key, None, reserved, claims.then_some(invalidated))), None);
            let fetched = poll_fn(|cx| {
                let polled = fetch.as_mut().poll(cx);
                // A store in memory answers at once, so its readers never wait for each other.
                if polled.is_pending() {
                    mark.get_or_insert_with(|| shard.mark(hash));
                }
                polled
            })
            .await;
            // Followers wake together, and are likely to come back together.
            if let Some(mark) = mark
                && !leader.as_ref().is_some_and(Leader::has_followers)
            {
                shard.clear_mark(mark);
            }
            (fetched, None)
        };
        // Each reader judges the freshness by its own settings.
        let (event, _) = self.read_event(fetched, purpose);
        let value = match (&event, shared_value) {
            (Event::Read(_, Freshness::Fresh), Some(value)) => Some(Ok(value)),
            (Event::Read(stored, Freshness::Fresh), None) => Some(self.inner.pipeline.decode(key, stored.clone()).await),
            _ => None,
        };
        if let Some(leader) = leader {
            leader.answer(&event, value.as_ref().and_then(|value| value.as_ref().ok()));
        }
        (event, value)
    }

    /// The entry, and its value if the leader has decoded it. `None` if this reader has to read the entry itself.
    async fn follow(&self, shard: &Shard, read: Arc<SharedRead>, reserved: &mut Reservation) -> Option<(Fetched, Option<Bytes>)> {
        let reply = if let Ok(reply) = timeout(PATIENCE, read.reply.wait()).await {
            reply.as_ref()?
        } else {
            shard.close(&read);
            // If only the store is slow, the leader's reply still comes first. A tenant would pay for both requests, or for neither.
            tokio::select! {
                biased;
                Some(reply) = read.reply.wait(), if self.inner.store.account().is_none() => reply,
                own = Box::pin(self.fetch_one(&read.key, None, reserved, None)) => return Some((own, None)),
            }
        };
        let SharedReply { stored, value } = reply.clone();
        let bytes = stored.as_deref().unwrap_or_default();
        if !self.try_reserve_for(bytes, reserved) {
            return None;
        }
        // The tags of an entry take a second request.
        let requests = 1 + u64::from(self.has_envelope() && is_tagged(bytes));
        Some(match self.inner.store.charge_shared_read(requests, bytes.len()) {
            Ok(()) => (Fetched::of(stored), value),
            Err(refusal) => (Fetched::Failed(refusal), None),
        })
    }

    /// Whether both handles get the same value from an entry, at the expense of the same tenant.
    fn reads_like(&self, other: &Self) -> bool {
        let payer = |cache: &Self| cache.inner.store.account().map(std::ptr::from_ref);
        Arc::ptr_eq(&self.inner, &other.inner)
            || payer(self) == payer(other) && self.inner.pipeline.decodes_like(&other.inner.pipeline)
    }
}

impl SharedReads {
    fn shard_of(&self, key: &str) -> (&Shard, u64) {
        let hash = self.hasher.hash_one(key);
        (&self.shards[usize::from(hash.to_le_bytes()[0])], hash)
    }

    /// Whether a read of this key is probably under way.
    pub(super) fn is_awaited(&self, key: &str) -> bool {
        let (shard, hash) = self.shard_of(key);
        shard.is_marked(hash)
    }

    #[cfg(test)]
    pub(in crate::cache) fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| lock(&shard.unsent).is_empty())
    }
}

impl Shard {
    const SERIAL: u64 = 0xff;

    fn is_marked(&self, hash: u64) -> bool {
        self.awaited.load(Relaxed) & !Self::SERIAL == hash & !Self::SERIAL
    }

    fn mark(&self, hash: u64) -> u64 {
        let mark = hash & !Self::SERIAL | self.awaited.load(Relaxed).wrapping_add(1) & Self::SERIAL;
        self.awaited.store(mark, Relaxed);
        mark
    }

    fn clear_mark(&self, mark: u64) {
        _ = self.awaited.compare_exchange(mark, 0, Relaxed, Relaxed);
    }

    fn join(&self, cache: &Cache, key: &str) -> Role<'_> {
        let mut unsent = lock(&self.unsent);
        if let Some(read) = unsent.iter().find(|read| read.key == key && read.cache.reads_like(cache)) {
            return Role::Follower(Arc::clone(read));
        }
        let read = Arc::new(SharedRead { cache: cache.clone(), key: key.to_owned(), reply: SetOnce::new() });
        unsent.push(Arc::clone(&read));
        Role::Leader(Leader { shard: self, read })
    }

    /// Lets no further reader join.
    fn close(&self, read: &Arc<SharedRead>) {
        lock(&self.unsent).retain(|other| !Arc::ptr_eq(other, read));
    }
}

impl Leader<'_> {
    fn has_followers(&self) -> bool {
        Arc::strong_count(&self.read) > 1
    }

    fn answer(self, event: &Event, value: Option<&Bytes>) {
        let stored = match event {
            Event::Read(stored, _) => Some(stored.clone()),
            Event::Missing => None,
            _ => return,
        };
        _ = self.read.reply.set(Some(SharedReply { stored, value: value.cloned() }));
    }
}

impl Drop for Leader<'_> {
    fn drop(&mut self) {
        if !self.read.reply.initialized() {
            self.shard.close(&self.read);
            _ = self.read.reply.set(None);
        }
    }
}
