//! Stops work whose lock is lost. This needs two things at once, so the guards of [`crate::blocking`] do not have it.

use std::future::Future;
use std::pin::pin;

use futures_util::future::{Either, FutureExt, select};

use crate::imports::asynchronous::lock as wit;
use crate::{Error, Guard, MultiGuard, Result};

/// The methods that both guards have.
macro_rules! methods {
    () => {
        /// Returns when the guard is known to have lost a lock: the lease ended, or somebody else broke or took the lock. The latter is
        /// noticed when the lease is renewed or another call asks the store.
        ///
        /// It also returns if the guest has no quota left for this call, because a loss would then go unnoticed.
        pub async fn lost(&self) {
            let _ = self.inner.lost().await;
        }

        /// Runs `work`, and drops it unfinished as soon as a lock is known to be lost.
        ///
        /// # Errors
        /// [`Error::NotHeld`] if a lock was lost before the work ended, even during its last step. [`Error::Limit`] if the guest
        /// has no quota left for the call that watches the lock.
        pub async fn while_held<F: Future>(&self, work: F) -> Result<F::Output> {
            while_not_lost(work, &self.inner).await
        }
    };
}

impl Guard {
    methods!();
}

impl MultiGuard {
    methods!();
}

/// The output of the work, unless the lock is lost first.
async fn while_not_lost<F: Future>(work: F, guard: &wit::Guard) -> Result<F::Output> {
    let lost = || guard.lost().map(|lost| lost.map_or_else(Error::from, |()| Error::NotHeld));
    let output = match select(pin!(lost()), pin!(work)).await {
        Either::Left((error, _)) => return Err(error),
        Either::Right((output, _)) => output,
    };
    // A guest gets no answers while it computes. The host answers a new call at once if it knows of a loss.
    lost().now_or_never().map_or(Ok(output), Err)
}
