//! What the programs that count tell the bench.

use serde::{Deserialize, Serialize};

/// The mean counts of a call in one batch.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    /// How often the server has read from a connection.
    pub(crate) round_trips: f64,
    pub(crate) allocations: f64,
    /// The bytes of all allocations.
    pub(crate) allocated: f64,
    /// The allocations of over 1 KiB.
    pub(crate) large_allocations: f64,
    /// The bytes of the keys and values that the first call has left on the server.
    pub(crate) stored: f64,
}
