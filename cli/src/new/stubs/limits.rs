//! What the tools of each language cannot build. Their own errors do not name the cause.

use wit_bindgen_core::wit_parser::WorldItem;

use super::{Language, python, scopes, wit_name};
use crate::world::{Function, World};

/// The functions of the C library that Rust's standard library links. An export of a world itself has its bare name in the linker.
const C_FUNCTIONS: &str = "abort accept access bind calloc chdir chmod close closedir connect exit free fstat fsync getcwd getenv link \
    listen lseek lstat malloc mkdir open opendir poll read readdir readlink realloc realpath recv remove rename rmdir scandir send setenv \
    shutdown socket stat strlen symlink unlink write";

/// Python links the whole C library. These are the further names that a world is likely to have.
const FURTHER_C_FUNCTIONS: &str = "abs basename ceil clock cos crypt dirname div encrypt exp finite floor getline glob index log pow \
    printf puts rand random remainder rewind round select sin sleep sqrt tan time tolower toupper trunc truncate";

/// The modules of a project, and those of Python that an interface is likely to be named after.
const PYTHON_MODULES: &str = "app conftest test_app abc array ast base64 calendar cmd code codecs collections compression copy csv \
    datetime decimal email encodings enum glob gzip hmac html http inspect io json locale logging mailbox math numbers operator os \
    platform profile queue random re secrets select selectors signal site socket stat statistics string struct sys time token tokenize \
    trace types typing uuid warnings xml zlib";

/// The first thing in a world that this language cannot have, with the remedy.
pub(super) fn obstacle(language: Language, world: &World) -> Option<String> {
    let of_function = world.functions(world.exports()).iter().find_map(|function| of_export(language, function));
    of_function.or_else(|| if language == Language::Python { of_python_resources(world) } else { None })
}

/// Whether an export of this name collides in Rust. `check_exports!` of the SDK has the same names.
pub(super) fn is_c_function(name: &str) -> bool {
    has(C_FUNCTIONS, name)
}

fn of_export(language: Language, function: &Function<'_>) -> Option<String> {
    let (name, is_async) = (function.name(), function.wit.kind.is_async());
    let is_taken = match language {
        Language::TypeScript if is_async => {
            let remedy = "declare it without `async`, or choose another language";
            return Some(format!("the engine of JavaScript cannot export the `async func` `{name}`: {remedy}"));
        }
        Language::Rust => is_c_function(&name),
        Language::Python => has(C_FUNCTIONS, &name) || has(FURTHER_C_FUNCTIONS, &name),
        Language::TypeScript | Language::C => false,
    };
    let remedy = "move it into an interface, give it another name, or choose TypeScript";
    (is_taken && !is_async).then(|| format!("the export `{name}` collides with a function of the C library: {remedy}"))
}

fn of_python_resources(world: &World) -> Option<String> {
    let mut own =
        world.imports().values().filter(|item| matches!(item, WorldItem::Type { .. })).flat_map(|item| world.resources(item));
    if let Some(name) = own.next() {
        let remedy = "move it into an interface, or choose another language";
        return Some(format!("componentize-py has no class for the resource `{name}` of the world itself: {remedy}"));
    }
    scopes(world).iter().filter(|scope| !scope.resources.is_empty()).find_map(|scope| {
        let module = python::resource_module(world, scope.interface?);
        if has(PYTHON_MODULES, &module) {
            let remedy = "give the interface another name, or choose another language";
            return Some(format!("the resources of the interface `{module}` would need a second {module}.py: {remedy}"));
        }
        // The class in the bindings would have no body.
        let (empty, _) =
            scope.resources.iter().find(|(id, functions)| functions.is_empty() && world.resolve.types[*id].docs.is_empty())?;
        let name = wit_name(world, *empty);
        Some(format!("componentize-py cannot export the empty resource `{name}`: give it a `///` comment or a function"))
    })
}

fn has(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|listed| listed == name)
}
