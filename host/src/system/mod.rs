//! All that differs between Linux, macOS and Windows. This is public for the command line only.
//!
//! Each function exists on every system, and says what it does where the system lacks the means.

#[cfg(feature = "component")]
pub(crate) mod files;
#[cfg(feature = "component")]
pub(crate) mod huge_pages;
#[cfg(feature = "component")]
pub mod limits;
#[cfg(feature = "component")]
pub(crate) mod priority;
pub mod processor;
#[cfg(feature = "component")]
pub mod program;
#[cfg(feature = "redis")]
pub mod sockets;
