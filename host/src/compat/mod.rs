//! What released programs call, and new ones should not: former names, and former ways to do a task.
//!
//! Everything here is hidden from the documentation. It is deprecated with a note that names the present way, and it calls that way.
#![allow(deprecated, reason = "the former ways use each other's types")]
#![allow(missing_docs, clippy::missing_errors_doc, reason = "the present way is documented")]

pub(crate) mod caches;
#[cfg(all(feature = "component", feature = "encryption"))]
mod config;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "component")]
mod limits;
#[cfg(feature = "component")]
mod loads;
mod locks;
pub(crate) mod renamed;
#[cfg(feature = "component")]
mod rights;
#[cfg(feature = "component")]
mod stages;
mod store;
