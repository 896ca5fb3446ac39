//! WASI for the guests of `bellwether`. Use that crate instead: this one has no stable API.
//!
//! Wasmtime's host functions are generic over the data of the store, so they are compiled in the crate that names its type. WASI has
//! about 300 of them, which is more code than all of `bellwether`. Here they are compiled once, and not after every edit of that crate.

use std::any::Any;
use std::fmt;

use wasmtime::component::{Linker, ResourceTable};
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
#[cfg(feature = "http")]
use wasmtime_wasi_http::{WasiHttpCtx, WasiHttpCtxView, WasiHttpHooks, WasiHttpView};

/// The data of a guest's store: its locks, caches and limits, and what belongs to the platform.
///
/// Dropping it releases the locks that the guest still holds.
pub struct Host {
    table: ResourceTable,
    wasi: WasiCtx,
    state: Box<dyn RuntimeState>,
    #[cfg(feature = "http")]
    http: WasiHttpCtx,
    /// At most one value of each type.
    own: Vec<Box<dyn Any + Send>>,
}

/// What the runtime keeps in a [`Host`]. A type parameter would move the compilation of WASI back to the runtime's crate.
pub trait RuntimeState: Any + Send {
    /// Sends the guest's HTTP requests.
    #[cfg(feature = "http")]
    fn http_hooks(&mut self) -> &mut dyn WasiHttpHooks;
}

impl Host {
    /// The platform's value of this type, for its own imports: pass this function to the `add_to_linker` that `bindgen!` generates.
    /// Each instance has a value of its own, which is the default at first.
    #[allow(clippy::expect_used, clippy::missing_panics_doc, reason = "the value that is found has this type")]
    pub fn own<X: Default + Send + 'static>(&mut self) -> &mut X {
        let known = self.own.iter().position(|own| own.is::<X>());
        let at = known.unwrap_or_else(|| {
            self.own.push(Box::new(X::default()));
            self.own.len() - 1
        });
        self.own.get_mut(at).and_then(|own| own.downcast_mut()).expect("it was found by its type")
    }
}

// The next functions are not methods, because `bellwether` exports `Host` with all its methods.

/// Creates the data of a store.
#[must_use]
pub fn new_host(table: ResourceTable, wasi: WasiCtx, state: Box<dyn RuntimeState>) -> Host {
    Host {
        table,
        wasi,
        state,
        #[cfg(feature = "http")]
        http: WasiHttpCtx::new(),
        own: Vec::new(),
    }
}

/// The state that [`new_host`] was given.
#[inline]
#[must_use]
pub fn state(host: &Host) -> &dyn Any {
    &*host.state
}

/// The state that [`new_host`] was given, together with WASI's.
#[inline]
pub fn split(host: &mut Host) -> (&mut dyn Any, WasiCtxView<'_>) {
    (&mut *host.state, WasiCtxView { ctx: &mut host.wasi, table: &mut host.table })
}

/// Adds WASI 0.2 and 0.3 to a linker.
///
/// # Errors
/// If the linker already has one of their interfaces.
pub fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    wasmtime_wasi::p2::add_to_linker_async(linker)?;
    wasmtime_wasi::p3::add_to_linker(linker)?;
    #[cfg(feature = "http")]
    {
        wasmtime_wasi_http::p2::add_only_http_to_linker_async(linker)?;
        wasmtime_wasi_http::p3::add_to_linker(linker)?;
    }
    Ok(())
}

impl WasiView for Host {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        split(self).1
    }
}

#[cfg(feature = "http")]
impl WasiHttpView for Host {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        WasiHttpCtxView { ctx: &mut self.http, table: &mut self.table, hooks: self.state.http_hooks() }
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").finish_non_exhaustive()
    }
}
