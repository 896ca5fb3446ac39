//! `wasi:logging`, by which components for other hosts write their log.
//!
//! Each message becomes a line of the guest's standard error. So it has the same destination, mark and quota as all that the guest prints.

use wasmtime::StoreContextMut;
use wasmtime::component::{ComponentType, Lift, Linker};
use wasmtime_wasi::WasiView as _;
use wasmtime_wasi::cli::WasiCliView as _;
use wasmtime_wasi::p2::bindings::cli::stderr::Host as _;

use crate::runtime::instance::state::Host;

/// The names of the interface.
pub(crate) const INTERFACES: [&str; 2] = ["wasi:logging/logging@0.1.0-draft", "wasi:logging/logging"];

#[derive(Clone, Copy, ComponentType, Lift, strum::Display)]
#[component(enum)]
#[repr(u8)]
#[allow(dead_code, reason = "only guests create levels")]
#[strum(serialize_all = "UPPERCASE")]
enum Level {
    #[component(name = "trace")]
    Trace,
    #[component(name = "debug")]
    Debug,
    #[component(name = "info")]
    Info,
    #[component(name = "warn")]
    Warn,
    #[component(name = "error")]
    Error,
    #[component(name = "critical")]
    Critical,
}

pub(crate) fn add_to_linker(linker: &mut Linker<Host>, name: &str) -> wasmtime::Result<()> {
    linker.instance(name)?.func_wrap_async("log", |store, message| Box::new(log(store, message)))
}

async fn log(mut store: StoreContextMut<'_, Host>, (level, context, message): (Level, String, String)) -> wasmtime::Result<()> {
    let line = format!("{level} {context}{}{message}\n", if context.is_empty() { "" } else { ": " });
    let stderr = store.data_mut().cli().get_stderr()?;
    let mut stderr = store.data_mut().ctx().table.delete(stderr)?;
    // The function has no way to report that the reader has gone, or that the quota is spent.
    let _ = stderr.blocking_write_and_flush(line.into()).await;
    Ok(())
}
