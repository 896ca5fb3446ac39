//! Components in OCI registries. Every asynchronous load takes a [`Reference`], or its text, in place of a file.
//!
//! The library contacts only the [`Registries`] that its platform lists. Pulling and pushing need the feature `oci`.
//!
//! ```no_run
//! # async fn example() -> Result<(), bellwether::Error> {
//! use bellwether::oci::{Registries, Registry};
//! use bellwether::{GuestPolicy, Runtime};
//!
//! let registries = Registries::default().with(Registry::new("registry.example.com")?);
//! let runtime = Runtime::builder().registries(registries).build().await?;
//! let tenant = runtime.tenant("shop", GuestPolicy::default())?;
//! let guest = tenant.load("oci://registry.example.com/shop/report:1.2").await?;
//! # Ok(()) }
//! ```

#[cfg(feature = "oci")]
mod auth;
#[cfg(feature = "oci")]
mod cache;
#[cfg(feature = "oci")]
mod client;
#[cfg(feature = "oci")]
mod faults;
#[cfg(feature = "oci")]
mod layout;
#[cfg(feature = "oci")]
mod pull;
#[cfg(feature = "oci")]
mod push;
mod reference;
#[cfg_attr(not(feature = "oci"), allow(dead_code, reason = "only transfers read the settings"))]
mod registries;
#[cfg(feature = "oci")]
mod session;
#[cfg(feature = "oci")]
mod transport;

#[cfg(feature = "oci")]
pub(crate) use pull::{Pulled, Puller};
pub use reference::Reference;
pub use registries::{Login, Registries, Registry};
