//! Links the imports that this host does not have to traps. The SDKs of some languages import much that a program never calls.

use wasmtime::component::types::{ComponentFunc, ComponentItem};
use wasmtime::component::{Component, Linker, LinkerInstance, ResourceType};

use super::accepted::is_accepted;
use crate::runtime::instance::state::Host;

/// What becomes of a component with imports that this host does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum UnknownImports {
    #[default]
    Refuse,
    Trap,
}

/// Wasmtime's own function for this would hide the interfaces that the linker has in a later patch version.
pub(crate) fn define_as_traps(linker: &mut Linker<Host>, component: &Component) -> wasmtime::Result<()> {
    let (engine, ty) = (component.engine(), component.component_type());
    // An interface can use the resource of an earlier one, which must not be defined a second time.
    let mut resources: Vec<ResourceType> = Vec::new();
    let mut is_new = |resource| {
        !resources.contains(&resource) && {
            resources.push(resource);
            true
        }
    };
    for (import, item) in ty.imports(engine) {
        match item.ty {
            ComponentItem::ComponentFunc(function) => define(&mut linker.root(), import, import, &function)?,
            ComponentItem::ComponentInstance(instance) => {
                let mut unknown = (!is_accepted(import)).then(|| linker.instance(import)).transpose()?;
                for (name, item) in instance.exports(engine) {
                    match (item.ty, &mut unknown) {
                        (ComponentItem::Resource(resource), unknown) => {
                            if let (true, Some(unknown)) = (is_new(resource), unknown) {
                                unknown.resource(name, ResourceType::host::<()>(), |_, _| Ok(()))?;
                            }
                        }
                        (ComponentItem::ComponentFunc(function), Some(unknown)) => define(unknown, import, name, &function)?,
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn define(instance: &mut LinkerInstance<'_, Host>, import: &str, name: &str, function: &ComponentFunc) -> wasmtime::Result<()> {
    let why = format!("it called `{name}` of `{import}`, which this host does not have");
    let trap = move || Err(wasmtime::Error::msg(why.clone()));
    if function.async_() {
        instance.func_new_concurrent(name, move |_, _, _, _| Box::pin(std::future::ready(trap())))
    } else {
        instance.func_new(name, move |_, _, _, _| trap())
    }
}
