//! Derives the size of the budget from what the system allows this process, and from what the process uses.

use super::ledger::Amount;
use crate::system::limits;

/// The part of each limit that stays free for the service around the library: one in this many.
const RESERVE: u64 = 12;

/// The largest reserve of a small address space. A larger one would cost whole instances, and a service's heap is counted as it grows.
const SMALL_ADDRESS_RESERVE: u64 = 256 << 20;

/// One look at the system. It takes some 10 ms if the process has many mappings.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) limit: Amount,
    pub(super) used: Amount,
}

impl Reading {
    /// The size of the budget, if this much of what is used was drawn from it.
    pub(super) fn capacity(self, drawn: Amount) -> Amount {
        let [mappings, addresses, descriptors] = self.limit.0.map(|limit| limit / RESERVE);
        let addresses = if addresses < Amount::MEMORY.0[1] { addresses.min(SMALL_ADDRESS_RESERVE) } else { addresses };
        let left = self.limit - (self.used - drawn);
        // A service that is near a limit by itself must still be able to run guests.
        left - Amount([mappings, addresses, descriptors]).combine(left, |reserve, left| reserve.min(left / 3))
    }

    /// `None` if the system does not tell what is used.
    pub(super) fn take() -> Option<Self> {
        Some(Self { used: Amount(limits::used()?), ..Self::assumed() })
    }

    /// Stands in for a first reading that has failed.
    pub(super) fn assumed() -> Self {
        Self { limit: Amount([limits::mappings(), limits::addresses(), limits::descriptors()]), used: Amount::default() }
    }
}
