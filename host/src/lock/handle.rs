//! Names a lock, sets how it behaves, and acquires it, in one expression.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::{Guard, Kind, Lock, LockOptions, Locks, MultiGuard, MultiLock, Quorum, WaitReason};
use crate::clock::Wait;
use crate::error::{Denied, Error};
use crate::names::LockMode;

/// A lock and how it behaves, not (yet) held. [`Locks::lock`], [`Locks::read_lock`], [`Locks::write_lock`], [`Locks::permit`] and
/// [`Locks::multi_lock`] return one.
///
/// The setters can be called in any order. The default is a lock with a lease of 30 s that is renewed while the guard lives.
/// Every holder and waiter of one name should use the same settings.
///
/// The name and the settings are checked once, by [`LockHandle::check`] or by the first acquire. So keep the handle
/// where a lock is acquired again and again. Clones are cheap.
///
/// ```
/// # use std::{sync::Arc, time::Duration};
/// # use bellwether::{Locks, store::memory::MemoryStore};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), bellwether::Error> {
/// # let locks = Locks::new(Arc::new(MemoryStore::new()));
/// let stock = locks.lock("stock").lease(Duration::from_secs(60)).fair(true);
/// for order in ["7", "8"] {
///     let guard = stock.acquire().await?;
///     println!("order {order} has fence {}", guard.fence());
///     guard.release().await?;
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is locked until `acquire`, `try_acquire` or `acquire_within` is awaited"]
#[derive(Clone, derive_more::Debug)]
#[debug("LockHandle(name: {name:?}, options: {:?}, class: {class:?})", settings.options())]
pub struct LockHandle<L = Lock> {
    locks: Locks,
    /// For error messages and `Debug`.
    name: Arc<str>,
    open: Arc<Open<L>>,
    settings: Settings,
    /// The class, and why the lock is wanted.
    class: Option<(Arc<str>, Option<Arc<str>>)>,
    /// Shared by clones. A setter starts with an empty one.
    opened: Arc<OnceLock<Result<L, Error>>>,
}

/// Checks the name and the options.
type Open<L> = dyn Fn(&Locks, LockOptions) -> Result<L, Error> + Send + Sync;

/// What was set. Setters for one option each win over `options`, whichever was called first.
#[derive(Debug, Clone, Copy, Default)]
struct Settings {
    options: LockOptions,
    lease: Option<Duration>,
    no_lease: bool,
    renew: Option<bool>,
    fair: Option<bool>,
    retry: Option<Duration>,
    quorum: Option<Quorum>,
}

impl Settings {
    fn options(self) -> LockOptions {
        let Self { options, lease, no_lease, renew, fair, retry, quorum } = self;
        LockOptions {
            kind: if quorum.is_some_and(|quorum| !matches!(quorum, Quorum::Off | Quorum::One)) {
                Kind::Quorum
            } else {
                options.kind
            },
            lease: if no_lease { None } else { lease.or(options.lease) },
            renew: renew.unwrap_or(options.renew && !no_lease),
            fair: fair.unwrap_or(options.fair),
            retry: retry.unwrap_or(options.retry),
        }
    }
}

impl Locks {
    /// A lock that one holder has at a time.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use bellwether::{Locks, store::memory::MemoryStore};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), bellwether::Error> {
    /// # let locks = Locks::new(Arc::new(MemoryStore::new()));
    /// let guard = locks.lock("nightly report").acquire().await?;
    /// assert!(locks.lock("nightly report").try_acquire().await?.is_none());
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn lock(&self, name: &str) -> LockHandle {
        self.handle(name, LockMode::Alone)
    }

    /// A read-write lock, to be acquired for reading, along with other readers.
    ///
    /// It excludes the lock and the semaphore of the same name, and cannot be of kind quorum. Waiters are served in the order in
    /// which they came, over all processes, so neither readers nor writers starve. [`LockOptions::fair`](field@LockOptions::fair) says
    /// how many waiters of one process have a place in that order.
    ///
    /// Do not acquire it for reading again while holding it: the second acquire can wait behind a writer that waits for the first.
    pub fn read_lock(&self, name: &str) -> LockHandle {
        self.handle(name, LockMode::Reader)
    }

    /// A read-write lock, to be acquired for writing, by one holder alone: see [`Locks::read_lock`].
    pub fn write_lock(&self, name: &str) -> LockHandle {
        self.handle(name, LockMode::Writer)
    }

    /// One of the `of` permits of a semaphore.
    ///
    /// Each permit has a lease of its own, so the permits of a holder that died come back by themselves. Waiters are served in order,
    /// as those of a [read-write lock](Locks::read_lock) are. A semaphore cannot be of kind quorum.
    ///
    /// Everybody should pass the same number, because the store keeps none. Each caller gets a permit when fewer than its own number
    /// are taken. A waiter with a smaller number is not overtaken by those behind it.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use bellwether::{Locks, store::memory::MemoryStore};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), bellwether::Error> {
    /// # let locks = Locks::new(Arc::new(MemoryStore::new()));
    /// let connection = locks.permit("connections to the mainframe", 5);
    /// if let Some(permit) = connection.acquire_within(Duration::from_secs(10)).await? {
    ///     permit.release().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "semaphore")]
    pub fn permit(&self, name: &str, of: u32) -> LockHandle {
        let semaphore: Arc<str> = name.into();
        LockHandle::new(self, name, move |locks, options| locks.open_permit(&semaphore, of, options))
    }

    /// The locks of several names, to be acquired together: all of them or none.
    ///
    /// It has from 1 to 100 names, and cannot be of kind quorum. A repeated name counts once, and the order does not matter. In a Redis
    /// Cluster, all names have to be in one slot, as names with the same hash tag are.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use bellwether::{Locks, store::memory::MemoryStore};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), bellwether::Error> {
    /// # let locks = Locks::new(Arc::new(MemoryStore::new()));
    /// let guard = locks.multi_lock(["{order-7}:stock", "{order-7}:till"]).acquire().await?;
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn multi_lock(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> LockHandle<MultiLock> {
        let names: Vec<String> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        LockHandle::new(self, &names.join(", "), move |locks, options| MultiLock::open(locks, &names, options))
    }

    fn handle(&self, name: &str, mode: LockMode) -> LockHandle {
        let lock: Arc<str> = name.into();
        LockHandle::new(self, name, move |locks, options| locks.open_lock(&lock, mode, options))
    }
}

impl<L> LockHandle<L> {
    fn new(locks: &Locks, name: &str, open: impl Fn(&Locks, LockOptions) -> Result<L, Error> + Send + Sync + 'static) -> Self {
        let (locks, settings) = (locks.clone(), Settings::default());
        Self { locks, name: name.into(), open: Arc::new(open), settings, class: None, opened: Arc::default() }
    }

    /// The lock's name, without the prefix. Several names are joined by commas.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// How long the lock stays held if its holder dies, at least 1 ms.
    #[doc(alias = "TTL")]
    pub fn lease(self, lease: Duration) -> Self {
        self.set(|settings| (settings.lease, settings.no_lease) = (Some(lease), false))
    }

    /// Keeps the lock until it is released, even if its holder dies.
    pub fn no_lease(self) -> Self {
        self.set(|settings| (settings.lease, settings.no_lease) = (None, true))
    }

    /// Whether the lease is renewed for as long as the guard lives. It is by default.
    pub fn renew(self, renew: bool) -> Self {
        self.set(|settings| settings.renew = Some(renew))
    }

    /// Whether waiters are served in the order in which they came, over all processes. See
    /// [`LockOptions::fair`](field@LockOptions::fair).
    pub fn fair(self, fair: bool) -> Self {
        self.set(|settings| settings.fair = Some(fair))
    }

    /// The longest pause between two attempts while waiting: at least 1 ms, and less than the lease. See
    /// [`LockOptions::retry`](field@LockOptions::retry).
    pub fn retry(self, retry: Duration) -> Self {
        self.set(|settings| settings.retry = Some(retry))
    }

    /// How many replicas have to hold it too before it counts as acquired. More than [`Quorum::One`] makes it a lock of [`Kind::Quorum`].
    pub fn quorum(self, quorum: Quorum) -> Self {
        self.set(|settings| settings.quorum = Some(quorum))
    }

    /// Sets all options at once, as from a configuration. The other setters win over it, also if they were called before.
    pub fn options(self, options: LockOptions) -> Self {
        self.set(|settings| settings.options = options)
    }

    fn set(mut self, change: impl FnOnce(&mut Settings)) -> Self {
        change(&mut self.settings);
        self.opened = Arc::default();
        self
    }

    #[cfg(test)]
    pub(super) fn settings_for_test(&self) -> LockOptions {
        self.settings.options()
    }

    fn open(&self) -> Result<L, Error> {
        let options = self.settings.options();
        match self.settings.quorum {
            None => (self.open)(&self.locks, options),
            Some(quorum) => (self.open)(&self.locks.with_quorum(quorum), options),
        }
    }

    /// A wait without a limit has ended without a lock, which only a class can do.
    fn gave_up(&self) -> Error {
        Denied::ByClass { why: format!("it stopped waiting for {:?}, though the acquire has no time limit", self.name) }.into()
    }
}

/// The methods that the handles of one name and of several have alike.
macro_rules! impl_acquire {
    ($lock:ty, $guard:ty) => {
        impl LockHandle<$lock> {
            /// Checks the name and the settings now, and not at the first acquire. Sends nothing.
            ///
            /// # Errors
            /// [`Error::Invalid`] for a name or settings that cannot work; [`Error::Limit`] for a name or a note that is too long, or
            /// for too many names.
            pub fn check(&self) -> Result<(), Error> {
                self.lock().map(drop)
            }

            /// Acquires the lock, however long that takes. Dropping the future stops the wait, and a lock that it may have acquired by
            /// then is released in the background.
            ///
            /// Of several names, every acquire gets all or none.
            ///
            /// # Errors
            /// As of [`LockHandle::check`] and [`Lock::acquire`].
            pub async fn acquire(&self) -> Result<$guard, Error> {
                self.lock()?.acquire(Wait::Forever).await?.ok_or_else(|| self.gave_up())
            }

            /// Acquires the lock if it is free; `None` if it is not.
            ///
            /// # Errors
            /// As of [`LockHandle::acquire`].
            pub async fn try_acquire(&self) -> Result<Option<$guard>, Error> {
                self.lock()?.acquire(Wait::None).await
            }

            /// Acquires the lock, and waits for up to `time`. `None` if it is still held by others then.
            ///
            /// # Errors
            /// As of [`LockHandle::acquire`].
            #[doc(alias = "timeout")]
            pub async fn acquire_within(&self, time: Duration) -> Result<Option<$guard>, Error> {
                self.lock()?.acquire(Wait::UpTo(time)).await
            }

            /// Acquires the lock with a wait that is a value. `None` if it is still held by others when the wait is over.
            ///
            /// # Errors
            /// As of [`LockHandle::acquire`].
            pub async fn acquire_with(&self, wait: Wait) -> Result<Option<$guard>, Error> {
                self.lock()?.acquire(wait).await
            }

            /// What the waiters of this process wait for at the moment: other holders, or the store. `None` if there are no waiters.
            /// Sends nothing, so it can explain why an acquire that is under way takes long.
            #[must_use]
            pub fn waiting_for(&self) -> Option<WaitReason> {
                self.lock().ok()?.waiting_for()
            }
        }
    };
}

impl_acquire!(Lock, Guard);
impl_acquire!(MultiLock, MultiGuard);

impl LockHandle {
    /// Makes it a lock of a class that [`Locks::with_class`] registered. `note` tells the class why the lock is wanted, in at
    /// most [`MAX_NOTE`](super::MAX_NOTE) bytes. Read-write locks and semaphores have no classes.
    pub fn class(mut self, class: &str, note: Option<&str>) -> Self {
        self.class = Some((class.into(), note.map(Arc::from)));
        self.set(|_| {})
    }

    /// Whether the lock is held at the moment: by a reader or a writer if it is a read-write lock, or any permit of a semaphore.
    /// A lock of another type with the same name counts too.
    ///
    /// # Errors
    /// As of [`LockHandle::acquire`].
    pub async fn is_locked(&self) -> Result<bool, Error> {
        let Lock { shared, keys, owner, .. } = self.lock()?;
        owner.charge(1)?;
        Ok(shared.queues.store().count_holders(keys, 1).await? > 0)
    }

    /// Takes over the lock that [`Guard::hand_over`] gave up, with the token that it returned. The lease continues, and is
    /// renewed from now on if the options say so. The fence is a new and larger one.
    ///
    /// A token can be adopted once: of several callers with the same token, one gets the lock. If the future is dropped or fails
    /// without an answer, the token stays valid if the store has not received the request; otherwise the lock is released in the
    /// background.
    ///
    /// The lock is released if too few replicas know of the new holder after about a second.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the token does not hold this lock (any more); [`Error::Invalid`] if it is not a token, outside of a tokio
    /// runtime, or for a read-write lock or a semaphore, which cannot be handed over; [`Error::Unavailable`] if the store or a quorum
    /// of its replicas cannot be reached.
    pub async fn adopt(&self, token: &str) -> Result<Guard, Error> {
        self.lock()?.adopt(token).await
    }

    #[cfg(test)]
    #[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    pub(super) fn opened_for_test(&self) -> &Lock {
        self.lock().unwrap()
    }

    fn lock(&self) -> Result<&Lock, Error> {
        let open = || {
            let lock = self.open()?;
            let Some((class, note)) = &self.class else { return Ok(lock) };
            self.locks.put_in_class(lock, class, note.as_deref())
        };
        self.opened.get_or_init(open).as_ref().map_err(Error::clone)
    }
}

impl LockHandle<MultiLock> {
    fn lock(&self) -> Result<&MultiLock, Error> {
        self.opened.get_or_init(|| self.open()).as_ref().map_err(Error::clone)
    }
}
