//! Tests of guests, natively: on targets that have no host, locks and caches are in memory.
//!
//! Every call then works as in a component that runs alone on its platform, with any executor. Each test has locks and caches of its own:
//!
//! ```
//! use bellwether_guest::{Cache, Result};
//!
//! async fn greet(name: &str) -> Result<String> {
//!     let greetings = Cache::open("greetings")?;
//!     greetings.get_or_insert_with(name, async || format!("Hello {name}")).await
//! }
//!
//! # /*
//! #[cfg(test)]
//! mod tests {
//!     use super::*;
//!     use bellwether_guest::testing::block_on;
//!
//!     #[test]
//!     # */
//!     # use bellwether_guest::testing::block_on;
//!     fn greeting_is_cached() -> Result<()> {
//!         assert_eq!(block_on(greet("Ann"))?, "Hello Ann");
//!         assert!(block_on(Cache::open("greetings")?.exists("Ann"))?);
//!         Ok(())
//!     }
//! # /*
//! }
//! # */
//! # greeting_is_cached().unwrap();
//! ```
//!
//! `#[tokio::test]` and the [blocking](crate::blocking) types work too. `cargo test` needs no other set-up, but a test in a file of its own
//! can use the guest only if its `crate-type` also has `"rlib"`.
//!
//! # Several threads
//! Each thread, and so each test, begins with an empty [`Host`]. Threads that are to compete for locks have to share one:
//!
//! ```
//! use std::thread;
//!
//! use bellwether_guest::blocking::{Cache, Lock, LockOptions, Result};
//! use bellwether_guest::testing::Host;
//!
//! fn count() -> Result<()> {
//!     let guard = Lock::open("counter", LockOptions::default())?.acquire()?;
//!     Cache::open("counter")?.update_under(&guard, "value", |count: Option<u32>| count.unwrap_or(0) + 1)?;
//!     guard.release()
//! }
//!
//! let host = Host::current();
//! let threads: Vec<_> = (0..4)
//!     .map(|_| {
//!         let host = host.clone();
//!         thread::spawn(move || host.enter(count))
//!     })
//!     .collect();
//! for thread in threads {
//!     thread.join().unwrap()?;
//! }
//! assert_eq!(Cache::open("counter")?.get("value")?, Some(4));
//! # Ok::<_, bellwether_guest::Error>(())
//! ```
//!
//! # Time and outages
//! ```
//! use std::time::Duration;
//!
//! use bellwether_guest::blocking::Cache;
//! use bellwether_guest::testing::{advance, set_outage};
//!
//! let tokens = Cache::open("tokens")?;
//! tokens.set_for("api", "t1", Duration::from_hours(1))?;
//! advance(Duration::from_hours(1));
//! assert!(!tokens.exists("api")?);
//!
//! set_outage(true);
//! assert!(tokens.set("api", "t2").is_err());
//! # Ok::<_, bellwether_guest::Error>(())
//! ```
//!
//! # Requests, settings and the platform's functions
//! A test sends nothing. With the feature `system`, it has `answer_requests` and `set_setting`.
//! [`platform_functions!`](crate::platform_functions) lets it answer the functions that a plugin imports from its platform.
//!
//! # What differs from a host
//! Names, keys, sizes and leases have a host's default limits. Grants and quotas do not apply.
//! There are no stages except the built-in ones, and no lock classes except those of
//! [`Host::with_lock_class`].

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake};
use std::thread::{self, Thread};
use std::time::Duration;

use bellwether::lock::LockClass;
use bellwether::store::unreliable::{Fate, UnreliableStore};
use bellwether::{Caches, Locks};

use crate::Result;
use crate::memory::{Runtime, error};
#[cfg(feature = "system")]
pub use crate::system::answers::{answer_requests, set_setting};

thread_local! {
    static CURRENT: RefCell<Option<Host>> = const { RefCell::new(None) };
}

/// Locks and caches in memory, in place of those of a platform. A clone has the same ones, and the same clock, settings and answers.
///
/// A lock or a cache is on the host that was current when it was opened.
#[derive(Debug, Clone)]
pub struct Host {
    pub(crate) locks: Locks,
    pub(crate) caches: Caches,
    pub(crate) runtime: Arc<Runtime>,
    /// What a test has prepared for the calls of its guest. The answer to each function has a type of its own.
    answers: Arc<Mutex<Answers>>,
}

type Answers = BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>;

impl Host {
    /// A host without any entries, where no lock is held.
    #[must_use]
    pub fn new() -> Self {
        let runtime = Arc::new(Runtime::default());
        let is_down = Arc::clone(&runtime.is_down);
        let store =
            Arc::new(UnreliableStore::new(move |_, _| if is_down.load(Ordering::SeqCst) { Fate::Away } else { Fate::Done }));
        let (locks, caches) = (Locks::new(store.clone()), Caches::new(store));
        Self { locks, caches, runtime, answers: Arc::default() }
    }

    /// The host of this thread.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.with_borrow_mut(|current| current.get_or_insert_default().clone())
    }

    /// Runs a function with this host as that of the thread.
    pub fn enter<T>(&self, run: impl FnOnce() -> T) -> T {
        /// Restores the previous host, also after a panic.
        struct RestoreOnDrop(Option<Host>);

        impl Drop for RestoreOnDrop {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }

        let _restore = RestoreOnDrop(CURRENT.replace(Some(self.clone())));
        run()
    }

    /// The same host with a lock class of this name, for [`Lock::open_as`](crate::Lock::open_as). It adds no behaviour.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid) for a name that is taken or not allowed.
    pub fn with_lock_class(self, name: &str) -> Result<Self> {
        #[derive(Debug)]
        struct Ordinary;

        impl LockClass for Ordinary {}

        Ok(Self { locks: self.locks.with_class(name, Arc::new(Ordinary)).map_err(|why| error(&why))?, ..self })
    }

    pub(crate) fn answers(&self) -> MutexGuard<'_, Answers> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn answer<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        Arc::clone(self.answers().get(&TypeId::of::<T>())?).downcast().ok()
    }
}

impl Default for Host {
    fn default() -> Self {
        Self::new()
    }
}

/// Moves the clock of expiries, leases, waits and rates forward, without waiting. Locks that renew their leases stay held.
///
/// The clock also goes on by itself, so leave a margin before an expiry. The clocks of `std::time` do not move.
pub fn advance(time: Duration) {
    Host::current().runtime.advance(time);
}

/// Begins or ends an outage of the store. The entries outlast it.
///
/// An acquire that begins in an outage fails at once, so that the test ends. On a host, it keeps trying until its wait is over.
pub fn set_outage(is_down: bool) {
    Host::current().runtime.is_down.store(is_down, Ordering::SeqCst);
}

/// For [`platform_functions!`](crate::platform_functions).
#[doc(hidden)]
pub fn set_answer<T: Any + Send + Sync>(answer: T) {
    // What the previous answer owns is dropped after the mutex is free.
    let _previous = Host::current().answers().insert(TypeId::of::<T>(), Arc::new(answer));
}

/// For [`platform_functions!`](crate::platform_functions).
#[doc(hidden)]
#[must_use]
#[track_caller]
#[allow(clippy::panic, reason = "the function has no error to return, and a test fails by panicking")]
pub fn import_answer<T: Any + Send + Sync>(name: &str) -> Arc<T> {
    let answer = Host::current().answer();
    let Some(answer) = answer else { panic!("the import `{name}` has no answer: call `{name}::answer(…)` in the test") };
    answer
}

/// Runs a future to its end. This is an executor for tests that need no other.
pub fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Arc::new(Unpark(thread::current())).into();
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        thread::park();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use crate::{Lock, LockOptions, blocking};

    use super::*;

    fn lock() -> Lock {
        Lock::open("lock", LockOptions::default()).unwrap()
    }

    #[tokio::test]
    async fn tasks_of_a_tokio_test_compete_for_a_lock() {
        let (lock, other) = (lock(), lock());
        let guard = lock.acquire().await.unwrap();
        let task = tokio::spawn(async move { other.acquire().await.unwrap().fence() });
        // A call that is dropped is withdrawn, and does not keep others waiting.
        assert!(tokio::time::timeout(Duration::from_millis(20), lock.acquire()).await.is_err());
        assert!(!task.is_finished());
        let fence = guard.fence();
        guard.release().await.unwrap();
        assert!(task.await.unwrap() > fence);
        assert!(lock.acquire_within(Duration::from_mins(1)).await.unwrap().is_some());
    }

    #[test]
    fn blocking_lock_excludes_an_asynchronous_one() {
        let held = blocking::Lock::open("lock", LockOptions::default()).unwrap().acquire().unwrap();
        assert!(block_on(lock().try_acquire()).unwrap().is_none());
        held.release().unwrap();
        assert!(block_on(lock().try_acquire()).unwrap().is_some());
    }

    #[test]
    fn host_of_a_thread_is_its_own_unless_it_is_shared() {
        let _held = block_on(lock().acquire()).unwrap();
        let is_locked = || block_on(lock().is_locked()).unwrap();
        assert!(is_locked() && !Host::new().enter(is_locked) && is_locked());
        assert!(!thread::spawn(is_locked).join().unwrap());
        let host = Host::current();
        assert!(thread::spawn(move || host.enter(is_locked)).join().unwrap());
    }
}
