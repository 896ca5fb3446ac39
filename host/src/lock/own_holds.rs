//! Finds out whether a caller would wait for its own guards. That wait cannot end if the caller does nothing else meanwhile.

use std::time::Duration;

use tokio::time::Instant;

use super::contract::{AnyGuard, AnyLock};
use crate::clock::Wait;
use crate::error::{Error, Invalid};
use crate::names::LockMode;

/// The longest wait for one's own lock that simply runs out. A guest with promises asks in such slices, and releases in between.
const SHORT_WAIT: Duration = Duration::from_secs(1);

/// An acquire that the caller's own guards stand in the way of.
#[derive(Debug)]
pub(crate) struct OwnHold {
    name: String,
    /// What is tried in place of the caller's wait. Somebody may have broken the lock, and its guard would not know that yet.
    pub(crate) wait: Wait,
}

impl OwnHold {
    /// `guards` are all that the caller has.
    pub(crate) fn find<'g>(lock: &AnyLock, wait: Wait, guards: impl Iterator<Item = &'g AnyGuard>) -> Option<Self> {
        if matches!(wait, Wait::None) || matches!(wait, Wait::UpTo(time) if time <= SHORT_WAIT) {
            return None;
        }
        let wanted = |key: &str| lock.parts().iter().find(|part| part.keys.key() == key || part.keys.rival_keys().contains(&key));
        let own: Vec<_> = guards
            .flat_map(AnyGuard::parts)
            .filter_map(|guard| Some((wanted(guard.held.lock.key())?, &guard.held)))
            .filter(|(_, held)| held.is_lasting(Instant::now()))
            .collect();
        // Only plain locks are taken together, so the first one decides for all.
        let (first, _) = own.first()?;
        let wait = match first.keys.share() {
            mode if !mode.fits(own.iter().map(|(_, held)| held.lock.share())) => Wait::None,
            // Only a writer can keep a reader out for long, and that writer waits for the caller's first guard.
            LockMode::Reader => Wait::UpTo(SHORT_WAIT),
            _ => return None,
        };
        Some(Self { name: first.name().to_owned(), wait })
    }

    pub(crate) fn into_error(self) -> Error {
        Invalid::OwnLock { name: self.name }.into()
    }
}
