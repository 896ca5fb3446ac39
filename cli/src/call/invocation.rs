//! A call as it is typed: which function it means, and with which arguments.

use bellwether::printable::shell_word;
use wasmtime::component::wasm_wave::ast::Node;
use wasmtime::component::wasm_wave::untyped::UntypedFuncCall;
use wasmtime::component::{Type, Val};

use super::{reader, values};
use crate::failure::Failure;
use crate::world::{Function, World};

/// A call whose function exists, and whose arguments are WAVE.
pub(super) struct Invocation<'a> {
    pub(super) function: Function<'a>,
    parsed: UntypedFuncCall<'static>,
}

impl<'a> Invocation<'a> {
    /// # Errors
    /// For a function that the world does not export, and for arguments that are no WAVE. The message shows what is expected.
    pub(super) fn parse(world: &'a World, text: &str) -> Result<Self, Failure> {
        let (name, arguments) = text.find('(').map_or((text, "()"), |at| text.split_at(at));
        let (name, functions) = (name.trim(), world.functions(world.exports()));
        let function = find(&functions, name)?.ok_or_else(|| {
            let signatures: Vec<_> = functions.iter().map(Function::signature).collect();
            Failure::usage(format!("the plugin has no function {name:?}. It exports:\n  {}", signatures.join("\n  ")))
        })?;
        if let Some(ty) = function.special_type() {
            let (ty, signature) = (world.type_name(ty), function.signature());
            return Err(Failure::usage(format!(
                "{name} needs a host: a value of `{ty}` cannot be written as text\n  {signature}"
            )));
        }
        // The parser knows fewer forms of a name than `find`.
        let source = format!("f{arguments}");
        let parsed = UntypedFuncCall::parse(&source);
        let parsed =
            parsed.map_err(|why| wrong(function, &format!("the call is no WAVE: {}", values::explain(&why, &source))))?;
        Ok(Self { function, parsed: parsed.into_owned() })
    }

    /// The arguments as values of the function's parameters. Options at the end can be left out.
    ///
    /// # Errors
    /// If one does not fit. The message shows what is expected.
    pub(super) fn arguments(&self, types: &[Type]) -> Result<Vec<Val>, Failure> {
        let (function, source) = (self.function, self.parsed.source());
        let nodes: Vec<&Node> = self.parsed.params_node().and_then(|all| all.as_tuple().ok()).into_iter().flatten().collect();
        if nodes.len() > types.len() {
            return Err(wrong(function, &format!("there are too many arguments: {} in place of {}", nodes.len(), types.len())));
        }
        let values = types.iter().zip(&function.wit.params).enumerate().map(|(at, (ty, param))| match nodes.get(at) {
            Some(node) => reader::read(node, source, ty).map_err(|why| format!("the argument `{}` is wrong: {why}", param.name)),
            None if matches!(ty, Type::Option(_)) => Ok(Val::Option(None)),
            None => Err(format!("the argument `{}` is missing", param.name)),
        });
        values.collect::<Result<_, _>>().map_err(|why| wrong(function, &why))
    }
}

/// The function with this name. Its version, its package and its interface can be left out, as long as only one function fits.
///
/// # Errors
/// If several fit.
pub(super) fn find<'a>(functions: &[Function<'a>], name: &str) -> Result<Option<Function<'a>>, Failure> {
    let forms: [fn(&Function<'_>) -> String; 5] = [
        |function| function.full_name(),
        |function| format!("{}#{}", function.interface_name().unwrap_or_default(), function.wit.name),
        |function| function.full_name().split('@').next().unwrap_or_default().to_owned(),
        |function| function.name(),
        |function| function.wit.name.clone(),
    ];
    for form in forms {
        match functions.iter().filter(|function| form(function) == name).collect::<Vec<_>>()[..] {
            [] => {}
            [function] => return Ok(Some(*function)),
            ref several => {
                let names: Vec<_> = several.iter().map(|function| function.full_name()).collect();
                return Err(Failure::usage(format!("several functions have the name {name:?}: write {}", names.join(" or "))));
            }
        }
    }
    Ok(None)
}

fn wrong(function: Function<'_>, why: &str) -> Failure {
    Failure::usage(format!("{why}\n  {}\nfor example: {}", function.description().join("\n  "), shell_word(&function.example())))
}
