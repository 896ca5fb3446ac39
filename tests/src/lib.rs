//! The harness for tests across crates: real Redis servers, a registry, and components built from source.
//!
//! Servers listen on free ports of 127.0.0.1, and keep their files in one temporary directory of the process. Dropping a server
//! kills it. When the process ends, even by a signal, a separate shell kills the remaining servers. All calls block.

pub mod clock;
pub mod cluster;
pub mod commands;
pub mod component;
mod envoy;
mod failovers;
pub mod ports;
pub mod process;
pub mod proxy;
mod python;
mod registry;
pub mod sentinel;
pub mod server;
pub mod stored;
mod version;
pub mod wait;
mod without_proc;

pub use cluster::Cluster;
pub use component::component;
pub use envoy::Envoy;
pub use failovers::Failovers;
pub use proxy::Proxy;
pub use python::python_with;
pub use registry::OciRegistry;
pub use sentinel::Sentinel;
pub use server::{Server, ServerOptions};
pub use wait::until;
pub use without_proc::without_proc;
