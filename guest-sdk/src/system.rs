//! Requests, settings and pauses, as plain functions. They need the feature `system`, which a new plugin has.
//!
//! A test answers them with the functions of the module `testing`.
//!
//! ```
//! use bellwether_guest::system::{http::Request, send, setting};
//!
//! fn notify(text: &str) -> Result<(), Box<dyn std::error::Error>> {
//!     let request = Request::post(setting("chat-url")?).header("content-type", "text/plain").body(text)?;
//!     let response = send(request)?;
//!     eprintln!("the chat has answered {}", response.status());
//!     Ok(())
//! }
//! ```
//!
//! The log of a guest is its standard error, so `eprintln!` writes to it.
//!
//! A component imports `wasi:http` only if it calls [`send`] or [`send_within`], and `wasi:config` only if it reads a setting.
//! While one of these functions waits, nothing else happens in the guest, but the host goes on to renew its leases.

// The condition is here, because the copy that `bellwether new` writes leaves out a module whose declaration names a feature.
#![cfg(feature = "system")]

use std::time::Duration;

#[cfg(not(target_family = "wasm"))]
pub(crate) mod answers;
mod request;
mod settings;
#[cfg(target_family = "wasm")]
mod wasi_http;

pub use http;
pub use request::{RequestError, send, send_within};
pub use settings::{setting, setting_or};

/// Waits, for example until a rate limiter allows the next call. In a test, it moves the clock of expiries, leases and rates instead.
///
/// ```
/// use bellwether_guest::blocking::{Rate, RateLimiter};
/// use bellwether_guest::system::sleep;
///
/// let limiter = RateLimiter::open("api", Rate::per_minute(1))?;
/// for _ in 0..3 {
///     while let decision = limiter.take("all", 1)?
///         && !decision.allowed
///     {
///         sleep(decision.retry_after);
///     }
/// }
/// # Ok::<_, bellwether_guest::Error>(())
/// ```
pub fn sleep(time: Duration) {
    #[cfg(target_family = "wasm")]
    std::thread::sleep(time);
    #[cfg(not(target_family = "wasm"))]
    crate::testing::advance(time);
}
