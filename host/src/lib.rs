//! Distributed locks and caches with stampede protection, on Redis, for Rust programs and WebAssembly components.
//!
//! ```
//! use std::time::Duration;
//!
//! use bellwether::store::StoreBuilder;
//! use bellwether::{Caches, Locks};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), bellwether::Error> {
//!     // Or redis://host, redis+sentinel://host,host/service, redis+cluster://host,host
//!     let store = StoreBuilder::new("memory:").open().await?;
//!     let (locks, caches) = (Locks::new(store.clone()), Caches::new(store));
//!
//!     // One holder at a time. The lease is renewed until the guard is released.
//!     let guard = locks.lock("nightly report").acquire().await?;
//!     println!("{} is held, with fence {}", guard.name(), guard.fence());
//!     guard.release().await?;
//!
//!     // One caller computes a missing value, and all others wait for it.
//!     let answers = caches.cache("answers").expire(Duration::from_secs(600)).open()?;
//!     let answer: u32 = answers.get_or_insert_with("everything", || async { 42 }).await?;
//!     assert_eq!(answer, 42);
//!     Ok(())
//! }
//! ```
//!
//! # Where to begin
//! - [`lock`]: leases, renewal, fences, hand-over.
//! - [`cache`]: entries that are computed once, expire, and are invalidated by tags. [`stage`]: how they are serialized and compressed.
//! - [`store`]: where both are kept: in memory, on a Redis server, behind Sentinels, or on a Redis Cluster.
#![cfg_attr(
    feature = "component",
    doc = "- [`runtime`]: runs guests, which are components that import locks and caches. [`config`] reads its settings from a file.",
    doc = "- [`guest`]: the same for programs with their own wasmtime linker.",
    doc = "- [`oci`]: components in registries.",
    doc = "- [`stage::component`]: stages that are sandboxed components."
)]
#![cfg_attr(feature = "http-cache", doc = "- [`http_cache`]: a shared cache in front of HTTP handlers, as a tower layer.")]
//! - [`error`]: all errors, as types.
//!
//! # Features
//! `redis` (stores on Redis) and `component` (guests and stages as WebAssembly components, run by wasmtime) are on by default. Without
//! them this is a small library with a store in memory. `http` adds guests that handle or send HTTP requests. `http-cache` adds a
//! shared cache for HTTP services (tower, axum, hyper). `oci` adds components in OCI registries. `libdeflate` makes `zlib` faster
//! and needs a C compiler. `redis` and `component` include it.

/// The examples of the README are compiled as tests.
#[cfg(all(doctest, feature = "redis"))]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg_attr(not(feature = "component"), allow(dead_code, unreachable_pub, reason = "only a runtime has tenants"))]
mod account;
pub mod cache;
#[doc(hidden)]
pub mod cbor;
#[doc(hidden)]
pub mod clock;
#[cfg(feature = "component")]
mod component_info;
#[cfg(feature = "component")]
pub mod config;
#[cfg(feature = "component")]
mod engine;
#[doc(hidden)]
pub mod envelope;
pub mod error;
mod files;
#[doc(hidden)]
pub mod glob;
#[cfg(feature = "component")]
pub mod guest;
#[cfg(feature = "http-cache")]
pub mod http_cache;
#[doc(hidden)]
pub mod json_forms;
pub mod lock;
#[doc(hidden)]
pub mod names;
#[cfg(feature = "component")]
pub mod oci;
#[doc(hidden)]
pub mod printable;
mod rate;
#[cfg(feature = "component")]
pub mod runtime;
#[doc(hidden)]
pub mod spans;
pub mod stage;
pub mod store;
#[doc(hidden)]
pub mod system;
mod telemetry;
#[cfg(any(feature = "redis", feature = "http", feature = "oci"))]
#[doc(hidden)]
pub mod tls;
#[doc(hidden)]
pub mod units;
mod util;

/// The version of wasmtime that runs components, for `bindgen!` and for [`runtime::PluginWorld`].
#[cfg(feature = "component")]
pub use wasmtime;

pub use cache::{Cache, Caches};
pub use error::Error;
#[cfg(feature = "component")]
#[doc(hidden)]
pub use files::own_files;
#[doc(hidden)]
pub use files::{limited_read, text};
pub use lock::Locks;
#[doc(inline)]
pub use names::Prefix;
#[cfg(feature = "component")]
pub use runtime::{CallLimits, Guest, GuestError, GuestPolicy, GuestRun, Runtime, RuntimeBuilder, Tenant, TenantQuotas};
