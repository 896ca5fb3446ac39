//! Locks and guards.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bellwether::clock::millis;
use bellwether::lock;

use super::{Asynchronous, Mode, convert, error};
use crate::bindings::guest::bellwether::core::lock::{Options, Wait};
use crate::bindings::guest::bellwether::core::types::Error;
use crate::testing::Host;

/// The types of this module: each has an object of the library, which calls share.
macro_rules! types {
    ($($name:ident: $native:path,)*) => {
        $(
            #[derive(Debug)]
            pub(crate) struct $name<M> {
                native: Arc<$native>,
                mode: PhantomData<M>,
            }

            impl<M> From<$native> for $name<M> {
                fn from(native: $native) -> Self {
                    Self { native: Arc::new(native), mode: PhantomData }
                }
            }
        )*
    };
}

types! {
    Lock: lock::Lock,
    ReadWriteLock: lock::RwLock,
    Semaphore: lock::Semaphore,
    MultiLock: lock::MultiLock,
    Guard: lock::Guard,
    MultiGuard: lock::MultiGuard,
}

/// Opens a lock of any type on the current host.
fn open<N, L: From<N>>(
    options: Options,
    open: impl FnOnce(&lock::Locks, lock::LockOptions) -> Result<N, bellwether::Error>,
) -> Result<L, Error> {
    open(&Host::current().locks, convert::lock_options(options)).map(L::from).map_err(|why| error(&why))
}

impl<M: Mode> Lock<M> {
    pub(crate) fn open(name: &str, options: Options) -> Result<Self, Error> {
        open(options, |locks, options| locks.open(name, options))
    }

    pub(crate) fn open_as(class: &str, name: &str, note: Option<&str>, options: Options) -> Result<Self, Error> {
        open(options, |locks, options| locks.open_as(class, name, note, options))
    }

    pub(crate) fn acquire(&self, wait: Wait) -> M::Call<Option<Guard<M>>> {
        let lock = Arc::clone(&self.native);
        M::call(async move { Ok(lock.acquire(convert::wait(wait)).await?.map(Guard::from)) })
    }

    pub(crate) fn is_locked(&self) -> M::Call<bool> {
        let lock = Arc::clone(&self.native);
        M::call(async move { lock.is_locked().await })
    }

    pub(crate) fn adopt(&self, token: String) -> M::Call<Guard<M>> {
        let lock = Arc::clone(&self.native);
        M::call(async move { Ok(lock.adopt(&token).await?.into()) })
    }
}

impl<M: Mode> ReadWriteLock<M> {
    pub(crate) fn open(name: &str, options: Options) -> Result<Self, Error> {
        open(options, |locks, options| locks.open_rw(name, options))
    }

    pub(crate) fn read(&self, wait: Wait) -> M::Call<Option<Guard<M>>> {
        let lock = Arc::clone(&self.native);
        M::call(async move { Ok(lock.read(convert::wait(wait)).await?.map(Guard::from)) })
    }

    pub(crate) fn write(&self, wait: Wait) -> M::Call<Option<Guard<M>>> {
        let lock = Arc::clone(&self.native);
        M::call(async move { Ok(lock.write(convert::wait(wait)).await?.map(Guard::from)) })
    }

    pub(crate) fn is_locked(&self) -> M::Call<bool> {
        let lock = Arc::clone(&self.native);
        M::call(async move { lock.is_locked().await })
    }
}

impl<M: Mode> Semaphore<M> {
    pub(crate) fn open(name: &str, permits: u32, options: Options) -> Result<Self, Error> {
        open(options, |locks, options| locks.open_semaphore(name, permits, options))
    }

    pub(crate) fn acquire(&self, wait: Wait) -> M::Call<Option<Guard<M>>> {
        let semaphore = Arc::clone(&self.native);
        M::call(async move { Ok(semaphore.acquire(convert::wait(wait)).await?.map(Guard::from)) })
    }

    pub(crate) fn available(&self) -> M::Call<u32> {
        let semaphore = Arc::clone(&self.native);
        M::call(async move { semaphore.available().await })
    }
}

impl<M: Mode> MultiLock<M> {
    pub(crate) fn open(names: &[String], options: Options) -> Result<Self, Error> {
        open(options, |locks, options| locks.open_many(names, options))
    }

    pub(crate) fn acquire(&self, wait: Wait) -> M::Call<Option<MultiGuard<M>>> {
        let locks = Arc::clone(&self.native);
        M::call(async move { Ok(locks.acquire(convert::wait(wait)).await?.map(MultiGuard::from)) })
    }
}

/// The functions that both guards have.
macro_rules! guard {
    ($guard:ident) => {
        impl<M: Mode> $guard<M> {
            pub(crate) fn fence(&self) -> u64 {
                self.native.fence()
            }

            pub(crate) fn extend(&self, by: u64) -> M::Call<()> {
                let guard = Arc::clone(&self.native);
                M::call(async move { guard.extend(Duration::from_millis(by)).await })
            }

            pub(crate) fn renew(&self) -> M::Call<()> {
                let guard = Arc::clone(&self.native);
                M::call(async move { guard.renew().await })
            }

            pub(crate) fn remaining(&self) -> M::Call<Option<u64>> {
                let guard = Arc::clone(&self.native);
                M::call(async move { Ok(guard.remaining().await?.map(millis)) })
            }

            pub(crate) fn held(&self) -> M::Call<bool> {
                let guard = Arc::clone(&self.native);
                M::call(async move { guard.held().await })
            }

            pub(crate) fn release(&self) -> M::Call<()> {
                let guard = Arc::clone(&self.native);
                M::call(async move { guard.release().await })
            }
        }

        impl $guard<Asynchronous> {
            pub(crate) async fn lost(&self) {
                // As the host does, this answers at once for a known loss.
                if self.native.loss().is_some() {
                    return;
                }
                let guard = Arc::clone(&self.native);
                let lost = Asynchronous::call(async move {
                    guard.lost().await;
                    Ok(())
                });
                // Without the runtime there would be no guard.
                let _ = lost.await;
            }
        }
    };
}

guard!(Guard);
guard!(MultiGuard);

impl<M: Mode> Guard<M> {
    pub(crate) fn hand_over(&self) -> M::Call<String> {
        let guard = Arc::clone(&self.native);
        M::call(async move { guard.hand_over().await })
    }
}
