//! Checks whether a component can run here, and finds its entry point.

use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, InstancePre, Linker};
use wasmtime_wasi::{p2, p3};

use super::accepted;
use super::unknown_imports::{UnknownImports, define_as_traps};
use crate::engine::CompiledComponent;
use crate::guest::keyvalue;
use crate::runtime::instance::state::Host;

/// A component that can be run, by its entry point.
pub(crate) enum Command {
    /// The asynchronous `run` of WASI 0.3.
    P3(p3::bindings::CommandPre<Host>),
    /// The synchronous `run` of WASI 0.2.
    P2(p2::bindings::CommandPre<Host>),
}

/// Finds the entry point of a component. An error says why it cannot be run, and what to do.
pub(crate) fn command(component: &CompiledComponent, linker: &Linker<Host>, unknown: UnknownImports) -> Result<Command, String> {
    let ty = component.component_type();
    let exports: Vec<&str> = ty.exports(component.engine()).map(|(name, _)| name).collect();
    let command = if exports.iter().any(|name| name.starts_with("wasi:cli/run@0.3.")) {
        p3::bindings::CommandPre::new(link(component, linker, unknown)?).map(Command::P3)
    } else if let Some(run) = exports.iter().find(|name| name.starts_with("wasi:cli/run@0.2.")) {
        refuse_async_imports(component, &format!("its synchronous `{run}`"))?;
        p2::bindings::CommandPre::new(link(component, linker, unknown)?).map(Command::P2)
    } else {
        return Err(accepted::without_run(&exports, None));
    };
    command.map_err(|why| format!("exports a `run` whose type differs from that of `wasi:cli`: {why:#}"))
}

/// Links a program or an HTTP handler, whose unknown imports can become traps.
pub(crate) fn link(
    component: &CompiledComponent,
    linker: &Linker<Host>,
    unknown: UnknownImports,
) -> Result<InstancePre<Host>, String> {
    if unknown == UnknownImports::Refuse {
        return linked(component, linker);
    }
    let mut linker = linker.clone();
    define_as_traps(&mut linker, component).map_err(|why| format!("has imports that cannot be linked to traps: {why:#}"))?;
    linked(component, &linker)
}

/// Links a component. An error says which import is missing, and what to do.
pub(crate) fn linked(component: &CompiledComponent, linker: &Linker<Host>) -> Result<InstancePre<Host>, String> {
    // The plain linker comes first, because a platform can have put its own `get-many` there.
    let outcome = component.link(linker).or_else(|why| {
        if keyvalue::expects_spin_batch(component) { component.link(&keyvalue::with_spin_batch(linker)?) } else { Err(why) }
    });
    outcome.map_err(|why| {
        let (ty, why) = (component.component_type(), format!("{why:#}"));
        let imports = || ty.imports(component.engine()).map(|(name, _)| name);
        let other_version = imports().find_map(accepted::other_version);
        let unknown: Vec<_> = imports().filter(|name| !accepted::is_accepted(name) && why.contains(name)).collect();
        let text = || format!("imports what guests cannot import: {why}. They can import {}", accepted::alternatives(&unknown));
        other_version.unwrap_or_else(text)
    })
}

/// Refuses a component that could not wait for its imports.
pub(crate) fn refuse_calls_that_trap(component: &Component) -> Result<(), String> {
    let engine = component.engine();
    let is_async = |item: ComponentItem| matches!(item, ComponentItem::ComponentFunc(function) if function.async_());
    let ty = component.component_type();
    let any_async = ty.exports(engine).any(|(_, item)| match item.ty {
        ComponentItem::ComponentInstance(instance) => instance.exports(engine).any(|(_, item)| is_async(item.ty)),
        item => is_async(item),
    });
    if any_async { Ok(()) } else { refuse_async_imports(component, accepted::SYNCHRONOUS_EXPORTS) }
}

/// Refuses a component with synchronous exports that imports asynchronous functions. It would trap when it waits for one.
fn refuse_async_imports(component: &Component, exports: &str) -> Result<(), String> {
    let (engine, ty) = (component.engine(), component.component_type());
    for (import, item) in ty.imports(engine).filter(|(import, _)| !accepted::is_of_standard_library(import)) {
        let ComponentItem::ComponentInstance(instance) = item.ty else { continue };
        for (function, item) in instance.exports(engine) {
            if matches!(item.ty, ComponentItem::ComponentFunc(func) if func.async_()) {
                return Err(accepted::cannot_wait(import, function, exports));
            }
        }
    }
    Ok(())
}
