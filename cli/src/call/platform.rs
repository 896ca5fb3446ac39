//! Stands in for the platform of a plugin: its functions give the answers of the command line.

use std::str::FromStr;

use bellwether::Runtime;
use bellwether::printable::shell_word;
use bellwether::runtime::{ComponentInfo, Host, Plugins};
use wasmtime::component::types::ComponentFunc;
use wasmtime::component::wasm_wave::untyped::UntypedValue;
use wasmtime::component::{Linker, LinkerInstance, ResourceType, Val};
use wit_bindgen_core::wit_parser::{WorldItem, WorldKey};

use super::{invocation, reader, values};
use crate::failure::Failure;
use crate::output;
use crate::world::{Function, World};

/// What a function of the platform returns.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    function: String,
    value: UntypedValue<'static>,
}

impl FromStr for Answer {
    type Err = String;

    fn from_str(given: &str) -> Result<Self, String> {
        let (function, value) = given.split_once('=').ok_or("write FUNCTION=VALUE, such as stock=3")?;
        let parsed =
            UntypedValue::parse(value).map_err(|why| format!("the value is no WAVE: {}", values::explain(&why, value)))?;
        Ok(Self { function: function.trim().to_owned(), value: parsed.into_owned() })
    }
}

/// Defines all imports of a component that the runtime does not have. `world` is the component's own.
pub(super) fn imports(runtime: &Runtime, info: &ComponentInfo, world: &World, answers: &[Answer]) -> Result<Plugins, Failure> {
    let is_of_platform = |key: &WorldKey| info.platform_imports().any(|name| name == world.resolve.name_world_key(key));
    let items: Vec<_> = world.imports().iter().filter(|(key, _)| is_of_platform(key)).collect();
    let functions = world.functions(items.iter().copied());
    let mut stand_ins: Vec<_> = functions.iter().map(|function| (*function, StandIn::of(*function))).collect();
    for Answer { function: name, value } in answers {
        let meant = invocation::find(&functions, name)?.map(|function| function.full_name());
        match stand_ins.iter_mut().find(|(function, _)| Some(function.full_name()) == meant) {
            Some((_, stand_in)) => stand_in.answer = Some(value.clone()),
            // A component has only the imports that its code uses, so the next edit can bring this one.
            None => output::note(&format!("--import {name} has no effect: the plugin does not import such a function")),
        }
    }
    Ok(runtime.platform_functions(|linker| {
        define_resources(linker, world, &items)?;
        for (function, stand_in) in stand_ins {
            stand_in.define(&mut instance(linker, function.interface_name().as_deref())?, function)?;
        }
        Ok(())
    })?)
}

/// No function returns a resource, but a component cannot be linked without its types.
fn define_resources(linker: &mut Linker<Host>, world: &World, items: &[(&WorldKey, &WorldItem)]) -> wasmtime::Result<()> {
    let mut defined = 0;
    for (key, item) in items {
        let interface = matches!(item, WorldItem::Interface { .. }).then(|| world.resolve.name_world_key(key));
        for name in world.resources(item) {
            defined += 1;
            instance(linker, interface.as_deref())?.resource(name, ResourceType::host_dynamic(defined), |_, _| Ok(()))?;
        }
    }
    Ok(())
}

fn instance<'a>(linker: &'a mut Linker<Host>, interface: Option<&str>) -> wasmtime::Result<LinkerInstance<'a, Host>> {
    match interface {
        Some(name) => linker.instance(name),
        None => Ok(linker.root()),
    }
}

/// One function of the platform.
#[derive(Clone)]
struct StandIn {
    name: String,
    /// The type of its result, and a value of that type.
    result: Option<(String, String)>,
    /// The first of its types that has no text form.
    special_type: Option<String>,
    answer: Option<UntypedValue<'static>>,
}

impl StandIn {
    fn of(function: Function<'_>) -> Self {
        let world = function.world;
        Self {
            name: function.name(),
            result: function.wit.result.map(|ty| (world.type_name(ty), world.example(ty))),
            special_type: function.special_type().map(|ty| world.type_name(ty)),
            answer: None,
        }
    }

    fn define(self, instance: &mut LinkerInstance<'_, Host>, function: Function<'_>) -> wasmtime::Result<()> {
        let reply = move |ty: ComponentFunc, arguments: &[Val], results: &mut [Val]| {
            self.reply(&ty, arguments, results).map_err(|why| wasmtime::Error::msg(format!("it called `{}`{why}", self.name)))
        };
        if function.wit.kind.is_async() {
            instance.func_new_concurrent(&function.wit.name, move |_, ty, arguments, results| {
                Box::pin(std::future::ready(reply(ty, arguments, results)))
            })
        } else {
            instance.func_new(&function.wit.name, move |_, ty, arguments, results| reply(ty, arguments, results))
        }
    }

    /// An error continues the sentence that names the function.
    fn reply(&self, ty: &ComponentFunc, arguments: &[Val], results: &mut [Val]) -> Result<(), String> {
        if let Some(special) = &self.special_type {
            return Err(format!(", which only its platform can answer: a value of `{special}` cannot be written as text"));
        }
        if let (Some(result), Some(ty), Some((type_name, example))) = (results.first_mut(), ty.results().next(), &self.result) {
            let remedy = || format!("give --import {}", shell_word(&format!("{}={example}", self.name)));
            let answer =
                self.answer.as_ref().ok_or_else(|| format!(" of its platform, which returns `{type_name}`: {}", remedy()))?;
            *result = reader::read(answer.node(), answer.source(), &ty)
                .map_err(|why| format!(", whose answer is no `{type_name}` ({why}): {}", remedy()))?;
        }
        let arguments: Vec<_> = arguments.iter().map(|argument| values::to_wave(Some(argument))).collect();
        let result = results.first().map_or_default(|result| format!(" -> {}", values::to_wave(Some(result))));
        output::note(&format!("the plugin calls {}({}){result}", self.name, arguments.join(", ")));
        Ok(())
    }
}
