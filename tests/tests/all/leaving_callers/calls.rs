//! The calls of a case, in one process.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{CacheLimits, CacheSettings, Found, Herd, Vacancy};
use bellwether::clock::Wait;
use bellwether::lock::{Guard, LockHandle, Quorum};
use bellwether::store::{Store, StoreBuilder};
use bellwether::{Cache, Caches, Locks};
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::table::{CacheCall, Call, Case, Ending, LockCall};

/// Far longer than the test waits.
const LEASE: Duration = Duration::from_mins(2);

const MOMENT: Duration = Duration::from_millis(20);
const STALE: &str = "stale";

/// The keys of a batch, and the names of a lock over several names. Holders have only the last one.
const NAMES: [&str; 2] = ["a", "b"];

/// A process's view of one case.
#[derive(Clone)]
pub(super) struct Client {
    case: Case,
    locks: Locks,
    caches: Caches,
    cache: Cache,
}

/// What a holder has.
pub(super) enum Hold {
    Guard(Guard),
    Vacancy(Box<Vacancy>),
}

impl Client {
    pub(super) async fn open(url: &str, prefix: &str, case: Case) -> Self {
        let store: Arc<dyn Store> =
            StoreBuilder::new(url).connect_timeout(PATIENCE).response_timeout(PATIENCE).open().await.unwrap();
        let prefix = bellwether::Prefix::new(prefix).unwrap();
        let (locks, caches) = (Locks::new(store.clone()).with_prefix(prefix.clone()), Caches::new(store).with_prefix(prefix));
        let settings = CacheSettings::default()
            .herd(Herd { herd_timeout: LEASE, extend_timeout: LEASE })
            .limits(CacheLimits { value_bytes: 100, ..CacheLimits::default() })
            .refresh_timeout(Duration::from_secs(1))
            .fill_in_background(matches!(case.call, Call::Cache(CacheCall::FillInBackground | CacheCall::FillManyInBackground)));
        let cache = caches.cache("cache").settings(settings).open().unwrap();
        Self { case, locks, caches, cache }
    }

    pub(super) async fn prepare(&self) {
        if self.case.call == Call::Cache(CacheCall::RefreshStale) {
            self.cache.set("b", STALE, Some(MOMENT)).await.unwrap();
            sleep(2 * MOMENT).await;
        }
    }

    pub(super) async fn hold(&self) -> Hold {
        match self.case.call {
            Call::Lock(call) => Hold::Guard(self.excluding(call, "b").acquire().await.unwrap()),
            Call::Cache(_) => match self.cache.lookup::<String>("b", Duration::ZERO).await.unwrap() {
                Found::Vacant(vacancy) => Hold::Vacancy(Box::new(vacancy)),
                found => panic!("{found:?}"),
            },
        }
    }

    /// Gets the lock or the keys, as another process does afterwards.
    pub(super) async fn take_all(&self) {
        for name in NAMES {
            if let Call::Lock(call) = self.case.call {
                self.excluding(call, name).acquire().await.unwrap().release().await.unwrap();
                continue;
            }
            while self.cache.get_or_insert_with(name, || async { "new".to_owned() }).await.unwrap() == STALE {
                sleep(5 * MOMENT).await;
            }
        }
        self.wait_idle().await;
    }

    pub(super) async fn wait_idle(&self) {
        tokio::join!(self.locks.wait_idle(), self.caches.wait_idle());
    }

    /// The call of the case. A call with a time limit has `wait`.
    pub(super) async fn call(self, wait: Duration) {
        let wait = if self.case.ending == Ending::Timeout { wait } else { Duration::MAX };
        match self.case.call {
            Call::Lock(call) => {
                Box::pin(self.lock(call, if wait == Duration::MAX { Wait::Forever } else { Wait::UpTo(wait) })).await;
            }
            Call::Cache(call) => Box::pin(self.compute(call, wait)).await,
        }
    }

    /// A lock that cannot be held together with that of the call.
    fn excluding(&self, call: LockCall, name: &str) -> LockHandle {
        match call {
            LockCall::Read | LockCall::Write => self.locks.write_lock(name),
            LockCall::Permit => self.locks.permit(name, 1),
            _ => self.locks.lock(name),
        }
        .lease(LEASE)
    }

    async fn lock(&self, call: LockCall, wait: Wait) {
        let plain = self.excluding(call, "b");
        let guard = match call {
            LockCall::Plain | LockCall::Write | LockCall::Permit => plain.acquire_with(wait).await,
            LockCall::Try => plain.try_acquire().await,
            LockCall::Fair => plain.fair(true).acquire_with(wait).await,
            LockCall::WithoutLease => plain.no_lease().acquire_with(wait).await,
            LockCall::ShortGrant => self.locks.with_full_lease(false).lock("b").lease(LEASE).acquire_with(wait).await,
            LockCall::Quorum => plain.quorum(Quorum::All).acquire_with(wait).await,
            LockCall::Read => self.locks.read_lock("b").lease(LEASE).acquire_with(wait).await,
            LockCall::Adopt => plain.adopt(&plain.acquire().await.unwrap().hand_over().await.unwrap()).await.map(Some),
            LockCall::Multi => {
                let Some(guard) = self.locks.multi_lock(NAMES).lease(LEASE).acquire_with(wait).await.unwrap() else { return };
                if self.work_succeeds() {
                    guard.release().await.unwrap();
                }
                return;
            }
        };
        if let Some(guard) = guard.unwrap().filter(|_| self.work_succeeds()) {
            guard.release().await.unwrap();
        }
    }

    fn work_succeeds(&self) -> bool {
        if self.case.ending == Ending::Panic {
            // This does not print a message.
            std::panic::resume_unwind(Box::new(()));
        }
        self.case.ending != Ending::Failure
    }

    async fn value(self) -> Result<String, &'static str> {
        sleep(MOMENT).await;
        match (self.case.ending, self.case.call) {
            _ if !self.work_succeeds() => Err("it has failed"),
            (Ending::Timeout, Call::Cache(CacheCall::RefreshMissing | CacheCall::RefreshStale)) => pending().await,
            (Ending::UnstorableValue, _) => Ok("large".repeat(100)),
            _ => Ok("value".to_owned()),
        }
    }

    async fn compute(&self, call: CacheCall, wait: Duration) {
        let (cache, own) = (&self.cache, self.clone());
        let value = || self.clone().value();
        let values = |keys: Vec<_>| async move { value().await.map(|value| vec![value; keys.len()]) };
        match call {
            CacheCall::InsertWith => _ = cache.get_or_insert_with("b", || async { value().await.unwrap() }).await,
            CacheCall::TryInsertWith | CacheCall::FillInBackground => _ = cache.get_or_try_insert_with("b", value).await,
            CacheCall::WithExpiryAndTag => {
                let with_expiry = || async { value().await.map(|value| (value, LEASE)) };
                _ = cache.with_tags(["tag"]).unwrap().get_or_try_insert_with_expiry("b", with_expiry).await;
            }
            CacheCall::InsertMany => _ = cache.get_or_insert_many_with(NAMES, |keys| async { values(keys).await.unwrap() }).await,
            CacheCall::TryInsertMany | CacheCall::FillManyInBackground => {
                _ = cache.get_or_try_insert_many_with(NAMES, values).await;
            }
            CacheCall::RefreshMissing | CacheCall::RefreshStale => _ = cache.get_or_refresh_with("b", || own.value()).await,
            CacheCall::Lookup => {
                let Found::<String>::Vacant(vacancy) = cache.lookup("b", wait).await.unwrap() else { return };
                match value().await {
                    Ok(value) => _ = vacancy.fill(&value, None).await,
                    Err(why) => _ = vacancy.computation_failed::<String>(why).await,
                }
            }
            CacheCall::LookupMany => {
                // A call that finds a free entry does not wait.
                let keys = if wait == Duration::MAX { &NAMES[..] } else { &NAMES[1..] };
                let found = cache.lookup_many::<String, _>(keys.iter().copied(), wait).await.unwrap();
                let vacancies: Vec<_> =
                    found.into_iter().filter_map(|it| if let Found::Vacant(it) = it { Some(it) } else { None }).collect();
                if vacancies.is_empty() {
                    return;
                }
                match value().await {
                    Ok(value) => _ = Vacancy::fill_many(vacancies.into_iter().map(|vacancy| (vacancy, &value)), None).await,
                    Err(why) => {
                        _ = join_all(vacancies.into_iter().map(|vacancy| vacancy.computation_failed::<String>(why))).await;
                    }
                }
            }
        }
    }
}

impl Hold {
    /// Lets go without leaving a value.
    pub(super) async fn end(self, client: &Client) {
        match self {
            Self::Guard(guard) => guard.release().await.unwrap(),
            Self::Vacancy(vacancy) => {
                drop(vacancy);
                client.caches.wait_idle().await;
            }
        }
    }
}
