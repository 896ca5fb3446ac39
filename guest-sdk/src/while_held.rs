//! Stops work whose lock is lost. This needs two things at once, so the guards of [`crate::blocking`] do not have it.

use std::future::Future;
use std::pin::pin;

use futures_util::future::{Either, FutureExt, select};

use crate::{Error, Guard, MultiGuard, Result};

/// The methods that both guards have. Their bindings have the same functions, but different types.
macro_rules! methods {
    () => {
        /// Returns when the guard is known to have lost a lock: the lease ended, or somebody else broke or took the lock. The latter is
        /// noticed when the lease is renewed or another call asks the store.
        pub async fn lost(&self) {
            self.inner.lost().await;
        }

        /// Runs `work`, and drops it unfinished as soon as a lock is known to be lost.
        ///
        /// # Errors
        /// [`Error::NotHeld`] if a lock was lost before the work ended, even during its last step.
        pub async fn while_held<F: Future>(&self, work: F) -> Result<F::Output> {
            while_not_lost(work, || self.lost()).await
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
async fn while_not_lost<F: Future, L: Future<Output = ()>>(work: F, lost: impl Fn() -> L) -> Result<F::Output> {
    let output = match select(pin!(lost()), pin!(work)).await {
        Either::Left(_) => return Err(Error::NotHeld),
        Either::Right((output, _)) => output,
    };
    // A guest gets no answers while it computes. The host answers a new call at once if it knows of a loss.
    lost().now_or_never().map_or(Ok(output), |()| Err(Error::NotHeld))
}
