//! `wasi:config`, by which components for other hosts read their settings.
//!
//! Wasmtime's crate for it has one draft only, and the SDKs that are in use import several.

use wasmtime::StoreContextMut;
use wasmtime::component::{ComponentType, Linker, Lower};

use crate::runtime::instance::state::{GuestState, Host};

/// The names of the interface. All have the same functions.
pub(crate) const INTERFACES: [&str; 4] = [
    "wasi:config/store@0.2.0-rc.1",
    "wasi:config/store@0.2.0-draft",
    "wasi:config/store@0.2.0-draft-2024-09-27",
    "wasi:config/runtime@0.2.0-draft",
];

#[derive(ComponentType, Lower)]
#[component(variant)]
#[allow(dead_code, reason = "the values are in memory, so no call fails")]
enum ConfigError {
    #[component(name = "upstream")]
    Upstream(String),
    #[component(name = "io")]
    Io(String),
}

pub(crate) fn add_to_linker(linker: &mut Linker<Host>, name: &str) -> wasmtime::Result<()> {
    let mut interface = linker.instance(name)?;
    interface.func_wrap("get", |store: StoreContextMut<'_, Host>, (key,): (String,)| {
        Ok((Ok::<_, ConfigError>(GuestState::of(store.data()).config.get(&key).cloned()),))
    })?;
    interface.func_wrap("get-all", |store: StoreContextMut<'_, Host>, (): ()| {
        let all = GuestState::of(store.data()).config.iter().map(|(name, value)| (name.clone(), value.clone()));
        Ok((Ok::<Vec<_>, ConfigError>(all.collect()),))
    })
}
