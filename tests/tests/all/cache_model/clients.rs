//! The clients of the model test. On a Redis store, each has its own connections.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bellwether::Locks;
use bellwether::cache::{
    self, Cache, CacheSettings, Caches, Change, Content, EncryptionKey, Found, Herd, KeySet, Keyring, NearLimits, Rate,
    RewriteOptions, Ttl, Vacancy, contract,
};
use bellwether::store::{Store, StoreBuilder};
use bellwether_tests::commands::Counting;
use bellwether_tests::wait::PATIENCE;
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::operations::{
    BRIEF, CAPACITY, CLIENTS, ClientId, Key, Lifetime, NEAR, Operation, Outcome, PLAIN, STEP, TOGETHER, Tag, Update,
};

/// Longer than the test takes.
const LONG: Duration = Duration::from_hours(1);

const MOMENT: Duration = Duration::from_millis(1);

/// A reply slower than this leaves open whether a tag was invalidated before or after a computation began.
const AMBIGUOUS: Duration = Duration::from_millis(5);

/// After this time, an entry with a life of [`MOMENT`] has expired on any clock that counts whole milliseconds.
const EXPIRY_PAUSE: Duration = Duration::from_millis(4);

pub(crate) async fn stores(url: &str) -> Vec<Arc<dyn Store>> {
    let builder = StoreBuilder::new(url).connect_timeout(Duration::from_secs(20)).response_timeout(Duration::from_secs(20));
    let mut stores = Vec::new();
    for _ in 0..CLIENTS {
        stores.push(builder.clone().open().await.unwrap());
    }
    if url == "memory:" { vec![stores.remove(0); CLIENTS] } else { stores }
}

pub(crate) struct Clients {
    clients: Vec<Client>,
    ambiguous: bool,
}

struct Client {
    caches: Caches,
    cache: Cache,
    /// Every second client updates under a lock, which changes no result.
    locks: Option<Locks>,
    vacancies: HashMap<Key, VecDeque<Vacancy>>,
}

impl Clients {
    /// Opens an empty cache for every client.
    pub(crate) fn new(stores: &[Arc<dyn Store>], name: &str, is_encrypted: bool) -> Self {
        let client = |(who, store): (ClientId, &Arc<dyn Store>)| {
            let extend_timeout = if who == BRIEF { MOMENT } else { LONG };
            let herd = (who != PLAIN).then_some(Herd { herd_timeout: LONG, extend_timeout });
            // With the default age, a copy that was never invalidated would go away by itself and hide the bug.
            let near = NearLimits { age: LONG, ..NearLimits::default() };
            let caches = Caches::new(store.clone()).with_near_limits(near);
            // The clients are in the middle of a rotation, and of a change of the compressor.
            let [own, other] = [who % 2 == 0, who % 2 == 1].map(|is_new| EncryptionKey::from_bytes([is_new.into(); 32]));
            let keyring = is_encrypted.then(|| Keyring::new(KeySet::new(own).reads(other)));
            let settings = CacheSettings::default().fill_in_background(true).encryption(keyring);
            let compressors = ["zlib", "lz4"];
            let caches = caches.with_defaults(settings.compressor(compressors[who % 2]).reads_compressors(compressors)).unwrap();
            let cache = caches.cache(name).herd(herd).near(who == NEAR).open().unwrap();
            Client { caches, cache, locks: (who % 2 == 0).then(|| Locks::new(store.clone())), vacancies: HashMap::new() }
        };
        Self { clients: stores.iter().enumerate().map(client).collect(), ambiguous: false }
    }

    /// Waits until the near cache works: the server tracks its reads, and a second read sends no request.
    pub(crate) async fn has_near_copies(&self, servers: &mut [Counting]) {
        const PROBE: &str = "probe";
        self.of(PLAIN).set(PROBE, &0, None).await.unwrap();
        let end = Instant::now() + PATIENCE;
        loop {
            assert!(Instant::now() < end, "the near cache keeps no copies");
            let near = self.of(NEAR);
            near.get::<u64>(PROBE).await.unwrap();
            for server in servers.iter_mut() {
                server.restart().unwrap();
            }
            near.get::<u64>(PROBE).await.unwrap();
            if servers.iter_mut().all(|server| server.so_far().unwrap().of("get") == 0) {
                break;
            }
            sleep(Duration::from_millis(10)).await;
        }
        assert!(self.of(PLAIN).delete(PROBE).await.unwrap());
    }

    /// Whether a slow reply has made the expected result ambiguous.
    pub(crate) fn is_ambiguous(&self) -> bool {
        self.ambiguous
    }

    pub(crate) async fn perform(&mut self, operation: &Operation, value: u64) -> Outcome {
        // Only its own process is promised to see a pending fill.
        for (_, other) in self.clients.iter().enumerate().filter(|(who, _)| *who != operation.client()) {
            other.caches.wait_idle().await;
        }
        match operation {
            Operation::GetTogether(key) => {
                Outcome::Values(try_join_all([(); TOGETHER].map(|()| self.of(PLAIN).get(key.full()))).await.unwrap())
            }
            Operation::Compute(who, key, tags) => {
                Outcome::Hit(self.with_tags(*who, tags).get_or_insert_with(key.full(), || async { value }).await.unwrap())
            }
            Operation::Set(who, key, life, tags) => {
                let cache = self.with_tags(*who, tags);
                self.timed(tags, cache.set(key.full(), &value, life.expire())).await;
                life.wait_for_expiry().await;
                Outcome::Nothing
            }
            Operation::SetMany(who, keys, life, tags) => {
                let cache = self.with_tags(*who, tags);
                self.timed(tags, cache.set_many(keys.iter().map(|key| (key.full(), value)), life.expire())).await;
                life.wait_for_expiry().await;
                Outcome::Nothing
            }
            Operation::Get(who, key) => {
                let values = vec![self.of(*who).get(key.full()).await.unwrap()];
                wait_for_claim_expiry(*who).await;
                Outcome::Values(values)
            }
            Operation::GetMany(who, keys) => {
                let values = self.of(*who).get_many(keys.iter().map(Key::full)).await.unwrap();
                wait_for_claim_expiry(*who).await;
                Outcome::Values(values)
            }
            Operation::Exists(who, key) => Outcome::Is(self.of(*who).exists(key.full()).await.unwrap()),
            Operation::Ttl(who, key) => match self.of(*who).ttl(key.full()).await.unwrap() {
                Ttl::Absent => Outcome::Absent,
                Ttl::Persistent => Outcome::Persistent,
                Ttl::Remaining(_) => Outcome::Remaining,
            },
            Operation::Delete(who, key) => Outcome::Is(self.of(*who).delete(key.full()).await.unwrap()),
            Operation::DeleteMany(who, names, content) => {
                let names: Vec<_> = names.iter().map(ToString::to_string).collect();
                let content = content.map(|content| Content::new(&content).unwrap());
                Outcome::Count(self.of(*who).delete_many(&names, content.as_ref().map(Content::as_cbor)).await.unwrap())
            }
            Operation::DeletePattern(who, pattern) => Outcome::Count(self.of(*who).delete_pattern(pattern).await.unwrap()),
            Operation::Rewrite(who) => {
                let inventory = self.clients[*who].caches.inventory().only_cache(self.of(*who).name());
                assert_eq!(inventory.rewrite(RewriteOptions::default()).await.unwrap().left, []);
                Outcome::Nothing
            }
            Operation::Clear(who) => {
                let cleared = self.of(*who).clear().await.unwrap();
                sleep(AMBIGUOUS).await;
                Outcome::Count(cleared)
            }
            Operation::Invalidate(who, tag) => {
                // The clock of a store in memory stands still.
                sleep(MOMENT).await;
                let invalidated = self.of(*who).invalidate_tag(tag).await.unwrap();
                sleep(AMBIGUOUS).await;
                Outcome::Is(invalidated)
            }
            Operation::Update(who, key, update, life, tags) => {
                let (cache, locks) = (self.with_tags(*who, tags), self.clients[*who].locks.as_ref());
                let outcome = update.perform(&cache, locks, key.full(), value, life.expire()).await.unwrap();
                life.wait_for_expiry().await;
                outcome
            }
            Operation::Limit(who, name, action) => {
                let decision =
                    contract::limit(self.of(*who), name, *action, Some(Rate::new(1, LONG).capacity(CAPACITY))).await.unwrap();
                Outcome::Decision { allowed: decision.allowed, remaining: decision.remaining }
            }
            Operation::Lookup(who, key, tags) => self.lookup(*who, *key, tags).await,
            Operation::Fill(who, key, life, tags) => match self.vacancy(*who, *key) {
                None => Outcome::Nothing,
                Some(vacancy) => {
                    let filled = self.timed(tags, vacancy.fill_tagged(&value, life.expire(), tags)).await;
                    life.wait_for_expiry().await;
                    Outcome::Is(filled)
                }
            },
            Operation::Fail(who, key) => match self.vacancy(*who, *key) {
                None => Outcome::Nothing,
                Some(vacancy) => Outcome::Is(vacancy.fail(&value.to_string(), LONG).await.unwrap()),
            },
            Operation::GiveUp(who, key) => {
                drop(self.vacancy(*who, *key));
                self.clients[*who].caches.wait_idle().await;
                Outcome::Nothing
            }
        }
    }

    async fn lookup(&mut self, who: ClientId, key: Key, tags: &[Tag]) -> Outcome {
        match self.with_tags(who, tags).lookup(key.full(), Duration::ZERO).await.unwrap() {
            Found::Hit(value) => Outcome::Hit(value),
            Found::Vacant(vacancy) => {
                self.clients[who].vacancies.entry(key).or_default().push_back(vacancy);
                Outcome::Vacancy
            }
            Found::Busy => Outcome::Busy,
            Found::Failed(why) => Outcome::Failed(why.parse().unwrap()),
        }
    }

    fn of(&self, who: ClientId) -> &Cache {
        &self.clients[who].cache
    }

    fn with_tags(&self, who: ClientId, tags: &[Tag]) -> Cache {
        self.of(who).with_tags(tags).unwrap()
    }

    /// Records whether a reply about these tags was too slow for the expected result to be certain.
    async fn timed<T>(&mut self, tags: &[Tag], call: impl Future<Output = Result<T, bellwether::Error>>) -> T {
        let asked = Instant::now();
        let answer = call.await.unwrap();
        self.ambiguous |= !tags.is_empty() && asked.elapsed() >= AMBIGUOUS;
        answer
    }

    fn vacancy(&mut self, who: ClientId, key: Key) -> Option<Vacancy> {
        self.clients[who].vacancies.get_mut(&key)?.pop_front()
    }
}

impl Update {
    pub(crate) async fn perform(
        self,
        cache: &Cache,
        locks: Option<&Locks>,
        key: cache::Key<'_>,
        value: u64,
        expire: Option<Duration>,
    ) -> Result<Outcome, bellwether::Error> {
        let change = match self {
            Self::Increment => return Ok(Outcome::Count(cache.increment(key, STEP.into(), expire).await?.unsigned_abs())),
            Self::Touch => return cache.touch(key, expire).await.map(Outcome::Is),
            Self::SetIfAbsent => return cache.set_if_absent(key, &value, expire).await.map(Outcome::Is),
            Self::Set => expire.map_or(Change::Set(value), |expire| Change::SetFor(value, expire)),
            Self::Delete => Change::Delete,
            Self::Keep => Change::Keep,
        };
        let mut seen = None;
        let function = |old: Option<u64>| {
            seen = old;
            change
        };
        if let Some(locks) = locks {
            let guard = locks.lock(cache.name()).acquire().await?;
            cache.update_under(&guard, key, function).await?;
            guard.release().await?;
        } else {
            cache.update(key, function).await?;
        }
        Ok(Outcome::Values(vec![seen]))
    }
}

impl Key {
    fn full(&self) -> cache::Key<'static> {
        cache::Key::new(self.name, self.content.map(|content| Content::new(&content).unwrap()))
    }
}

impl Lifetime {
    fn expire(self) -> Option<Duration> {
        match self {
            Self::Endless => None,
            Self::Long => Some(LONG),
            Self::Moment => Some(MOMENT),
        }
    }

    async fn wait_for_expiry(self) {
        if self == Self::Moment {
            sleep(EXPIRY_PAUSE).await;
        }
    }
}

async fn wait_for_claim_expiry(who: ClientId) {
    if who == BRIEF {
        sleep(EXPIRY_PAUSE).await;
    }
}
