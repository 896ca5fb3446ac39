//! The same locks and caches with plain functions, for guests that cannot `await`: programs with an ordinary `fn main`, and components
//! whose exports are synchronous, such as plugins and WASI 0.2 HTTP handlers.
//!
//! ```
//! use bellwether_guest::blocking::{Cache, Lock, LockOptions};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let forecasts = Cache::open("forecasts")?;
//!     let guard = Lock::open("forecast of Oslo", LockOptions::default())?.acquire()?;
//!     let forecast: String = forecasts.get_or_insert_with("Oslo", || "sunny".to_owned())?;
//!     println!("{forecast}");
//!     guard.release()?;
//!     Ok(())
//! }
//! ```
//!
//! Such a program needs neither `crate-type` nor [`main!`](crate::main).
//!
//! A call returns when it is done, and until then nothing else happens in the guest, but the host goes on to renew its leases. So many
//! calls at once, and work that stops when its lock is lost, need the asynchronous types. A guest can use both, but only functions that are
//! `async` for the host can wait for the latter.
//!
//! The functions import the WIT package `bellwether:sync`. A component that does not use this module does not import it.

#[allow(clippy::useless_conversion, clippy::needless_pass_by_value, reason = "functions that are not awaited borrow what the others own")]
#[allow(clippy::redundant_closure_for_method_calls, clippy::redundant_closure, reason = "they were asynchronous")]
#[rustfmt::skip]
mod generated;

pub use generated::cache::{Cache, Found, RateLimiter, Vacancy};
pub use generated::lock::{Guard, Lock, LockHolder, MultiGuard, MultiLock, RwLock, Semaphore};

pub use crate::{
    AsChange, CacheOptions, Change, ComputeError, Decision, Error, Herd, Kind, LockOptions, Rate, Replace, Result, StageChoice,
    Token, Ttl,
};
