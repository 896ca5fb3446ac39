//! Shares the CPU among the calls that compute. It knows nothing of guests: a call is a future here.
//!
//! [`threads`] moves such a call away from its caller's thread, also when [`starvation`] asks for it. The [`scheduler`] then gives the
//! call its [time slices](time_slice).

pub(super) mod route;
pub(super) mod scheduler;
mod starvation;
pub(super) mod threads;
pub(super) mod time_slice;
