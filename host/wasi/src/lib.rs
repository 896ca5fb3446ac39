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

#[cfg(feature = "http")]
pub use self::http::BODY_CHUNK;
use self::usage::Usage;

mod files;
#[cfg(feature = "http")]
mod http;
mod outcome;
mod sockets;
mod usage;

/// The data of a guest's store: its locks, caches and limits, and what belongs to the platform.
///
/// Dropping it releases the locks that the guest still holds.
pub struct Host {
    table: ResourceTable,
    /// The table of a guest that has exceeded its limit. Its locks have to stay held for as long as it runs.
    withdrawn: Option<ResourceTable>,
    usage: Usage,
    /// Without files and sockets, only calls of `wasi:http` can make large resources.
    has_descriptors: bool,
    wasi: WasiCtx,
    state: Box<dyn RuntimeState>,
    #[cfg(feature = "http")]
    http: WasiHttpCtx,
    own: PlatformValues,
    kept: PlatformValues,
    platform_state: Option<Box<dyn Any + Send>>,
}

/// At most one value of each type.
#[derive(Default)]
struct PlatformValues(Vec<Box<dyn Any + Send>>);

impl PlatformValues {
    #[allow(clippy::expect_used, reason = "the value that is found has this type")]
    fn get<X: Default + Send + 'static>(&mut self) -> &mut X {
        let at = self.0.iter().position(|value| value.is::<X>()).unwrap_or_else(|| {
            self.0.push(Box::new(X::default()));
            self.0.len() - 1
        });
        self.0.get_mut(at).and_then(|value| value.downcast_mut()).expect("it was found by its type")
    }
}

/// What the runtime keeps in a [`Host`]. A type parameter would move the compilation of WASI back to the runtime's crate.
pub trait RuntimeState: Any + Send {
    /// Takes note of the bytes that the guest's WASI resources use now, and returns whether they may. If not, the guest traps when it next
    /// uses or creates any resource.
    fn allow_resources(&mut self, bytes: u64) -> bool;

    /// Whether the guest may use every address for every purpose. No other guest may listen.
    fn has_whole_network(&self) -> bool;

    /// Sends the guest's HTTP requests.
    #[cfg(feature = "http")]
    fn http_hooks(&mut self) -> &mut dyn WasiHttpHooks;
}

impl Host {
    /// The platform's value of this type, for its own imports: pass this function to the `add_to_linker` that `bindgen!` generates.
    /// Each instance has a value of its own, which is the default at first. With reuse, each call has a new one.
    ///
    /// If the guest imports a resource of the platform, its handles may name objects in this value. So an instance that has used the
    /// value serves no further call. [`Host::kept`] avoids that.
    pub fn own<X: Default + Send + 'static>(&mut self) -> &mut X {
        self.own.get()
    }

    /// The same as [`Host::own`], but the value stays for all calls of the instance, as the guest's handles do. Keep the objects of your
    /// resources here. The value can end while the runtime holds a lock, so its `Drop` must neither block nor use the runtime.
    pub fn kept<X: Default + Send + 'static>(&mut self) -> &mut X {
        self.kept.get()
    }

    /// This instance's clone of the state that `Runtime::platform_functions_with_state` was given; `None` without a state of this type.
    /// The clone lasts as the value of [`Host::kept`] does, and has the same rule for its `Drop`.
    pub fn platform_state<S: 'static>(&mut self) -> Option<&mut S> {
        self.platform_state.as_mut()?.downcast_mut()
    }

    #[inline]
    fn count_call(&mut self) {
        if self.usage.count_call() {
            self.measure();
        }
    }

    fn measure(&mut self) {
        if self.withdrawn.is_none() && !self.state.allow_resources(self.usage.measure(&mut self.table)) {
            // A view cannot fail, and a call hook would slow down every call. An empty table without room makes the function fail.
            self.withdrawn = Some(std::mem::take(&mut self.table));
            self.table.set_max_capacity(0);
        }
    }
}

// The next functions are not methods, because `bellwether` exports `Host` with all its methods.

/// Creates the data of a store. `has_descriptors`: whether the guest may open files or sockets.
#[must_use]
pub fn new_host(table: ResourceTable, wasi: WasiCtx, has_descriptors: bool, state: Box<dyn RuntimeState>) -> Host {
    Host {
        table,
        withdrawn: None,
        usage: Usage::default(),
        has_descriptors,
        wasi,
        state,
        #[cfg(feature = "http")]
        http: WasiHttpCtx::new(),
        own: PlatformValues::default(),
        kept: PlatformValues::default(),
        platform_state: None,
    }
}

/// Sets the value of [`Host::platform_state`].
pub fn set_platform_state(host: &mut Host, state: Box<dyn Any + Send>) {
    host.platform_state = Some(state);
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

/// Ends a call of a guest that is to serve another one.
///
/// # Errors
/// The reason why its resources do not allow that.
pub fn end_call(host: &mut Host, has_platform_resources: bool) -> Result<(), &'static str> {
    // Far below the limit, because each measurement looks at all of them.
    const KEPT_HANDLES: usize = 1_000;
    // Wasmtime does not tell which handles a guest still has. In a new value, they would name the objects of another call.
    if has_platform_resources && !host.own.0.is_empty() {
        return Err("its handles may name objects in the value of `Host::own`, which ends with the call: use `Host::kept`");
    }
    host.own.0.clear();
    // What the last measurement saw may be gone, and must not count against the tenant while the instance waits.
    host.measure();
    if host.withdrawn.is_some() || host.table.iter_mut().nth(KEPT_HANDLES).is_some() {
        return Err("it has kept too many handles");
    }
    // Its reader would wait for ever.
    #[cfg(feature = "http")]
    if host.table.iter_mut().any(|resource| resource.is::<wasmtime_wasi_http::p2::body::HostOutgoingBody>()) {
        return Err("it has not finished a body");
    }
    Ok(())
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
    linker.allow_shadowing(true);
    files::replace_in(linker)?;
    sockets::replace_in(linker)?;
    #[cfg(feature = "http")]
    http::replace_in(linker)?;
    linker.allow_shadowing(false);
    Ok(())
}

impl WasiView for Host {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        if self.has_descriptors {
            self.count_call();
        }
        split(self).1
    }
}

#[cfg(feature = "http")]
impl WasiHttpView for Host {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        self.count_call();
        WasiHttpCtxView { ctx: &mut self.http, table: &mut self.table, hooks: self.state.http_hooks() }
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").finish_non_exhaustive()
    }
}
