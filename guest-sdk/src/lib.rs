//! Distributed locks and caches for WebAssembly guests of a bellwether host, and traits for the stages of its caches.
//!
//! A guest is a library crate of type `cdylib`, built for `wasm32-wasip2`. This is a complete guest:
//!
//! ```
//! use std::error::Error;
//!
//! use bellwether_guest::{Cache, Lock, LockOptions};
//!
//! bellwether_guest::main!(app);
//!
//! async fn app() -> Result<(), Box<dyn Error>> {
//!     let city = std::env::args().nth(1).ok_or("usage: give the name of a city")?;
//!
//!     // If the forecast is missing, one guest on all machines computes it. The others wait for it.
//!     let forecasts = Cache::open("forecasts")?;
//!     let forecast: String = forecasts.get_or_insert_with(&city, async || compute(&city)).await?;
//!
//!     // A lock is for work that only one guest may do at a time.
//!     let guard = Lock::open("bulletin", LockOptions::default())?.acquire().await?;
//!     println!("{forecast}");
//!     guard.release().await?;
//!     Ok(())
//! }
//!
//! fn compute(city: &str) -> String {
//!     format!("{city}: sunny")
//! }
//! # fn main() {}
//! ```
//!
//! Its `Cargo.toml` needs `crate-type = ["cdylib"]` under `[lib]` and this crate under `[dependencies]`.
//! `cargo build --target wasm32-wasip2` builds the component, and `bellwether run` runs it.
//!
//! # Locks
//! [`Lock::open`] opens a lock by its name. [`Lock::acquire`], [`Lock::try_acquire`] and [`Lock::acquire_within`] return a [`Guard`], which
//! releases the lock when it is dropped. A lock excludes all guests, processes and programs that use the same name on the same store.
//!
//! An [`RwLock`] has many readers or one writer, and a [`Semaphore`] a fixed number of permits. A [`MultiLock`] acquires several locks
//! together. [`Lock::open_as`] opens a lock of a class: the platform registers classes, which add behaviour to locks.
//!
//! # Caches
//! A [`Cache`] stores any value that serde can serialize. If a value is missing, [`Cache::get_or_insert_with`] and
//! [`Cache::get_or_try_insert_with`] have one guest compute it while all others wait. The platform decides for how long a failed
//! computation counts for others, and whether an old value is served in its place. With [`Cache::with_content`], entries also depend on the
//! content from which they are computed: the same key with different content is a different entry.
//! [`Cache::get_or_try_insert_many_with`] reads many entries, and computes the missing ones in one batch.
//!
//! # Updates and rate limits
//! A `get` and a `set` can lose the change of another caller, even under a lock. [`Cache::update`], [`Cache::update_under`] and
//! [`Cache::increment`] do not. A [`RateLimiter`] limits a rate on all machines together.
//!
//! # Many calls at once
//! Every call is an `async fn`, and a guest can have thousands of them in flight. [`join_all`] runs futures at the same time, and
//! [`join_at_most`] limits their number. [`Guard::while_held`] stops the protected work as soon as the lock is lost.
//!
//! # Plain functions
//! [`blocking`] has the same types for programs with an ordinary `fn main`, and for components whose exports are synchronous.
//!
//! # Requests, settings and the log
//! With the feature `system`, the module of that name sends HTTP requests, reads the settings of a guest, and waits.
//! `eprintln!` writes to the guest's log.
//!
//! # Stages
//! A component can be a [`Serializer`], a [`Compressor`] or an [`Identity`] for the host's caches, or several of them: implement the trait
//! and export it with [`export_serializer!`], [`export_compressor!`] or [`export_identity!`]. A stage that needs a dictionary or a schema
//! also implements [`Configure`].
//!
//! # Tests
//! On other targets than WebAssembly, locks and caches are in memory, so `cargo test` tests a guest without a host. Each test has its own.
#![cfg_attr(
    not(target_family = "wasm"),
    doc = "[`testing`] has an example, an executor, answers to requests, a clock, and an outage of the store."
)]

#[doc(hidden)]
pub mod bindings;
pub mod blocking;
mod cache;
mod cache_options;
pub mod cbor;
mod cycles;
mod error;
mod imports;
mod join;
mod lock;
mod lock_options;
mod log;
#[cfg(not(target_family = "wasm"))]
mod memory;
mod plugin;
mod rate;
mod run;
mod stage;
mod stage_settings;
#[cfg(all(test, not(target_family = "wasm")))]
mod stored_data;
pub mod system;
#[cfg(not(target_family = "wasm"))]
pub mod testing;
mod time;
mod token;
mod while_held;

pub use bellwether_cbor::{AsChange, Change, Replace};
pub use cache::{Cache, Found, RateLimiter, Vacancy};
pub use cache_options::{CacheOptions, Herd, StageChoice};
pub use error::{ComputeError, Error, Reason, Result};
pub use join::{join_all, join_at_most};
pub use lock::{Guard, Lock, LockHolder, MultiGuard, MultiLock, RwLock, Semaphore};
pub use lock_options::{Kind, LockOptions};
pub use rate::{Decision, Rate};
pub use run::{Termination, report};
pub use stage::{Compressor, Identity, Serializer};
pub use stage_settings::{Configure, Settings};
pub use time::Ttl;
pub use token::Token;

pub use ciborium;
pub use serde;
