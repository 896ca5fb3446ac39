//! A fair semaphore whose size can change while it is in use.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::lock;

/// A number of turns. No turn is taken away: after the number was lowered, callers wait until enough turns have ended.
#[derive(Debug)]
pub(crate) struct Turns {
    semaphore: Arc<Semaphore>,
    size: Mutex<usize>,
    /// How many permits there are beyond the size. The callers that get them next destroy them.
    surplus: AtomicUsize,
}

impl Turns {
    pub(crate) fn new(size: usize) -> Self {
        let size = size.min(Semaphore::MAX_PERMITS);
        Self { semaphore: Arc::new(Semaphore::new(size)), size: Mutex::new(size), surplus: AtomicUsize::new(0) }
    }

    /// Waits for a turn. Never `None`, because the semaphore is never closed.
    pub(crate) async fn take(&self) -> Option<OwnedSemaphorePermit> {
        loop {
            let turn = Arc::clone(&self.semaphore).acquire_owned().await.ok()?;
            if self.surplus.fetch_update(Relaxed, Relaxed, |surplus| surplus.checked_sub(1)).is_err() {
                return Some(turn);
            }
            turn.forget();
        }
    }

    pub(crate) fn resize(&self, new: usize) {
        let (mut size, new) = (lock(&self.size), new.min(Semaphore::MAX_PERMITS));
        if let Some(more) = new.checked_sub(*size) {
            let surplus = self.surplus.fetch_update(Relaxed, Relaxed, |surplus| Some(surplus.saturating_sub(more)));
            self.semaphore.add_permits(more.saturating_sub(surplus.unwrap_or(0)));
        } else {
            let fewer = *size - new;
            self.surplus.fetch_add(fewer - self.semaphore.forget_permits(fewer), Relaxed);
        }
        *size = new;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn turns_are_given_while_fewer_than_their_number_are_taken(steps in prop::collection::vec((0..3, 1..6_usize), 0..80)) {
            let (turns, mut size, mut taken) = (Turns::new(2), 2, Vec::new());
            for (step, number) in steps {
                match step {
                    0 => {
                        let turn = turns.take().now_or_never().flatten();
                        prop_assert_eq!(turn.is_some(), taken.len() < size);
                        taken.extend(turn);
                    }
                    1 => drop(taken.pop()),
                    _ => {
                        size = number;
                        turns.resize(size);
                    }
                }
            }
        }
    }
}
