//! Locks and caches for guests: the host's implementation of the WIT package `bellwether:core`, and of `wasi:keyvalue`.
//!
//! Most platforms use [`crate::runtime::Runtime`], which is built on this module. If you have your own wasmtime linker and store data,
//! implement [`BellwetherView`] for the data and call [`add_to_linker`]:
//!
//! ```
//! use bellwether::guest::{BellwetherCtx, BellwetherCtxView, BellwetherView, add_to_linker};
//! use wasmtime::component::{Linker, ResourceTable};
//!
//! struct State {
//!     bellwether: BellwetherCtx,
//!     table: ResourceTable,
//! }
//!
//! impl BellwetherView for State {
//!     fn bellwether(&mut self) -> BellwetherCtxView<'_> {
//!         BellwetherCtxView { ctx: &mut self.bellwether, table: &mut self.table }
//!     }
//! }
//!
//! fn main() -> wasmtime::Result<()> {
//!     let mut config = wasmtime::Config::new();
//!     config.wasm_component_model_async(true);
//!     let engine = wasmtime::Engine::new(&config)?;
//!     let mut linker = Linker::<State>::new(&engine);
//!     add_to_linker(&mut linker)?;
//!     // … add WASI, instantiate a component with a `BellwetherCtx` of its own, and run it with `Store::run_concurrent`.
//!     Ok(())
//! }
//! ```
//!
//! However a guest ends (by a trap, an exit, or because its store is dropped), its remaining guards are in the
//! [`ResourceTable`](wasmtime::component::ResourceTable). They are dropped with the table, which releases their locks in the background.

mod bindings;
#[allow(unreachable_pub, reason = "the bindings re-export its types")]
mod cache;
#[allow(unreachable_pub, reason = "the bindings re-export its types")]
mod call;
#[allow(unreachable_pub, reason = "the bindings re-export its types")]
mod convert;
mod executor;
mod grant;
mod interface;
#[allow(unreachable_pub, reason = "the bindings re-export its types")]
pub(crate) mod keyvalue;
mod limits;
#[allow(unreachable_pub, reason = "the bindings re-export its types")]
mod lock;
#[doc(hidden)]
pub mod observer;
mod quota;
mod reuse;
mod rights;
mod view;

pub use crate::account::Caller;
pub use grant::{Directory, Grant, Names};
pub use limits::CallLimits;
pub(crate) use rights::PolicySource;
pub use view::{BellwetherCtx, BellwetherCtxView, BellwetherView, HasBellwether, add_locks_and_caches_to_linker, add_to_linker};
pub(crate) use view::{INTERFACES, PACKAGES};
