//! Locks and guards.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether::clock::{MAX_TIME, millis};
use bellwether::lock::contract::{AnyGuard, AnyLock, Class, DEFAULT_MAX_LEASE, check_lease};

use super::{Asynchronous, Mode, Resource, convert, error};
use crate::bindings::guest::bellwether::core::lock::{Error, Options, Target, Wait};
use crate::testing::Host;

pub(crate) type Lock<M> = Resource<AnyLock, M>;
pub(crate) type Guard<M> = Resource<AnyGuard, M>;

impl<M: Mode> Lock<M> {
    pub(crate) fn open(target: &Target, options: &Options<'_>) -> Result<Self, Error> {
        let class = options.lock_class.as_ref().map(|class| Class { name: &class.name, note: class.note.as_deref() });
        let options = convert::lock_options(options);
        let host = Host::current();
        let lock = AnyLock::open(&host.locks, &convert::target(target.clone()), class, options).map_err(|why| error(&why))?;
        check_lease(options.lease.unwrap_or_default(), DEFAULT_MAX_LEASE).map_err(|why| error(&why.into()))?;
        Ok(Self::new(lock, &host.runtime))
    }

    pub(crate) fn acquire(&self, wait: Wait) -> M::Call<Option<Guard<M>>> {
        // A test that waits cannot end its outage.
        let wait = if self.runtime.is_down.load(Ordering::SeqCst) { Wait::None } else { wait };
        let runtime = Arc::clone(&self.runtime);
        self.call(|lock| async move { Ok(lock.acquire(convert::wait(wait)).await?.map(|guard| Guard::new(guard, &runtime))) })
    }

    pub(crate) fn available(&self) -> M::Call<u32> {
        self.call(|lock| async move { lock.available().await })
    }

    pub(crate) fn adopt(&self, token: String) -> M::Call<Guard<M>> {
        let runtime = Arc::clone(&self.runtime);
        self.call(|lock| async move { lock.adopt(&token).await.map(|guard| Guard::new(guard, &runtime)) })
    }
}

impl<M: Mode> Guard<M> {
    pub(crate) fn fence(&self) -> u64 {
        self.native.fence()
    }

    pub(crate) fn extend(&self, by: u64) -> M::Call<()> {
        self.call(|guard| async move {
            let by = Duration::from_millis(by);
            if let Some(left) = guard.remaining().await?.filter(|_| by <= MAX_TIME) {
                check_lease(left + by, DEFAULT_MAX_LEASE)?;
            }
            guard.extend(by).await
        })
    }

    pub(crate) fn renew(&self) -> M::Call<()> {
        self.call(|guard| async move { guard.renew().await })
    }

    pub(crate) fn remaining(&self) -> M::Call<Option<u64>> {
        self.call(|guard| async move { Ok(guard.remaining().await?.map(millis)) })
    }

    pub(crate) fn release(&self) -> M::Call<()> {
        self.call(|guard| async move { guard.release().await })
    }

    pub(crate) fn hand_over(&self) -> M::Call<String> {
        self.call(|guard| async move { guard.hand_over().await })
    }
}

impl Guard<Asynchronous> {
    pub(crate) async fn lost(&self) -> Result<(), Error> {
        // As the host does, this answers at once for a known loss.
        let loss = {
            let _clock = self.runtime.handle()?.enter();
            self.native.loss()
        };
        if loss.is_none() {
            self.call(|guard| async move { Ok(guard.lost().await) }).await?;
        }
        Ok(())
    }
}
