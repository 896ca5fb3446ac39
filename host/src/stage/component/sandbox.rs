//! The imports of stages: an implementation of WASI 0.2 and 0.3 that gives access to nothing.
//!
//! wasmtime-wasi cannot be used. It blocks on tokio where a component may wait, and stages are called on tokio's workers, where blocking
//! panics. Nothing in this file waits, does I/O, or returns different results on different machines.

use wasmtime::component::types::{ComponentFunc, ComponentInstance, ComponentItem, Type};
use wasmtime::component::{ComponentType, InstancePre, Lift, Linker, LinkerInstance, Lower, Resource, ResourceType, Val};
use wasmtime::{Engine, StoreContextMut};

use super::state::InstanceState;
use crate::engine::CompiledComponent;

/// The packages of WASI that the standard libraries of languages import.
const PACKAGES: [&str; 6] = ["wasi:io", "wasi:cli", "wasi:clocks", "wasi:filesystem", "wasi:random", "wasi:sockets"];

/// The most bytes that a stage can print in one call.
const PRINT: u64 = 4096;

/// The most random bytes that a stage can get in one call.
const RANDOM: u64 = 64 * 1024;

/// Links a component to everything that it imports. An error continues a sentence about the component.
pub(super) fn link(component: &CompiledComponent) -> Result<InstancePre<InstanceState>, String> {
    let mismatch =
        |error: wasmtime::Error| format!("imports WASI interfaces whose types differ from the published ones: {error:#}");
    let engine = component.engine();
    let mut linker = Linker::new(engine);
    let mut ungranted = Vec::new();
    for (name, import) in component.component_type().imports(engine) {
        match (interface(name), import.ty) {
            (interface, ComponentItem::ComponentInstance(instance)) if interface.is_some() || only_types(engine, &instance) => {
                let mut inert = linker.instance(name).map_err(mismatch)?;
                for (item, export) in instance.exports(engine) {
                    match export.ty {
                        // The host needs only one resource type, because no resource has any data.
                        ComponentItem::Resource(_) => inert.resource(item, ResourceType::host::<()>(), |_, _| Ok(())),
                        ComponentItem::ComponentFunc(_) => define(&mut inert, interface.unwrap_or_default(), name, item),
                        _ => Ok(()),
                    }
                    .map_err(mismatch)?;
                }
            }
            (_, ComponentItem::Type(_)) => {}
            (_, ComponentItem::Module(_)) if component.is_split() => {}
            _ => ungranted.push(name.to_owned()),
        }
    }
    if ungranted.is_empty() { component.link(&linker).map_err(mismatch) } else { Err(ungranted_imports(&ungranted)) }
}

/// The text for imports that stages cannot have.
pub(super) fn ungranted_imports(names: &[impl AsRef<str>]) -> String {
    format!(
        "imports {}, which stages cannot import: a stage is pure, and can import only the WASI interfaces that the standard library of its \
         language needs",
        names.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(", ")
    )
}

/// Whether a stage can import an interface with this name.
pub(super) fn has(name: &str) -> bool {
    interface(name).is_some()
}

/// Shortens `wasi:io/streams@0.2.6` to `io/streams`. `None` if it is not a WASI interface that stages can import.
fn interface(name: &str) -> Option<&str> {
    let (path, version) = name.split_once('@')?;
    let (package, _) = path.split_once('/')?;
    let is_published = version.starts_with("0.2.") || (version.starts_with("0.3.") && package != "wasi:io");
    (PACKAGES.contains(&package) && is_published).then(|| path.strip_prefix("wasi:"))?
}

/// Whether an interface contains only type names, as `types` of `bellwether:core` does.
fn only_types(engine: &Engine, instance: &ComponentInstance) -> bool {
    instance.exports(engine).all(|(_, export)| matches!(export.ty, ComponentItem::Type(_)))
}

/// The error type of streams.
#[derive(ComponentType, Lift, Lower)]
#[component(variant)]
enum StreamError {
    #[component(name = "last-operation-failed")]
    LastOperationFailed(Resource<()>),
    #[component(name = "closed")]
    Closed,
}

/// A time of the wall clock.
#[derive(ComponentType, Lift, Lower)]
#[component(record)]
struct Datetime {
    seconds: u64,
    nanoseconds: u32,
}

/// The same in WASI 0.3.
#[derive(ComponentType, Lift, Lower)]
#[component(record)]
struct SystemInstant {
    seconds: i64,
    nanoseconds: u32,
}

/// A stream or a future of WASI 0.3, which `engine::without_async` has made a number. Libraries take 0 for no handle.
const HANDLE: u32 = 1;

type Cx<'a> = StoreContextMut<'a, InstanceState>;
type Streamed<T> = (Result<T, StreamError>,);

/// Defines one function.
fn define(inert: &mut LinkerInstance<'_, InstanceState>, interface: &str, full: &str, name: &str) -> wasmtime::Result<()> {
    let is_secure = interface == "random/random";
    match (interface, name) {
        ("io/poll", "poll") => inert.func_wrap(name, |_: Cx<'_>, (all,): (Vec<Resource<()>>,)| {
            Ok(((0..u32::try_from(all.len()).unwrap_or(u32::MAX)).collect::<Vec<u32>>(),))
        }),
        ("io/poll", "[method]pollable.ready") => inert.func_wrap(name, |_: Cx<'_>, (_,): (Resource<()>,)| Ok((true,))),
        ("io/poll", "[method]pollable.block") => inert.func_wrap(name, |_: Cx<'_>, (_,): (Resource<()>,)| Ok(())),
        ("io/streams", "[method]input-stream.read" | "[method]input-stream.blocking-read") => inert
            .func_wrap(name, |_: Cx<'_>, (_, _): (Resource<()>, u64)| -> wasmtime::Result<Streamed<Vec<u8>>> {
                Ok((Err(StreamError::Closed),))
            }),
        ("io/streams", "[method]output-stream.check-write") => {
            inert.func_wrap(name, |_: Cx<'_>, (_,): (Resource<()>,)| -> wasmtime::Result<Streamed<u64>> { Ok((Ok(PRINT),)) })
        }
        ("io/streams", "[method]output-stream.write" | "[method]output-stream.blocking-write-and-flush") => {
            inert.func_wrap(name, |mut cx: Cx<'_>, (_, bytes): (Resource<()>, Vec<u8>)| -> wasmtime::Result<Streamed<()>> {
                cx.data_mut().print(&bytes);
                Ok((Ok(()),))
            })
        }
        ("io/streams", "[method]output-stream.flush" | "[method]output-stream.blocking-flush") => {
            inert.func_wrap(name, |_: Cx<'_>, (_,): (Resource<()>,)| -> wasmtime::Result<Streamed<()>> { Ok((Ok(()),)) })
        }
        ("io/streams", "[method]output-stream.subscribe" | "[method]input-stream.subscribe") => {
            inert.func_wrap(name, |_: Cx<'_>, (_,): (Resource<()>,)| Ok((Resource::<()>::new_own(0),)))
        }
        ("clocks/monotonic-clock", "subscribe-instant" | "subscribe-duration") => {
            inert.func_wrap(name, |_: Cx<'_>, (_,): (u64,)| Ok((Resource::<()>::new_own(0),)))
        }
        ("cli/stdin", "get-stdin")
        | ("cli/stdout", "get-stdout")
        | ("cli/stderr", "get-stderr")
        | ("sockets/instance-network", "instance-network") => {
            inert.func_wrap(name, |_: Cx<'_>, (): ()| Ok((Resource::<()>::new_own(0),)))
        }
        ("cli/stdin", "read-via-stream") => inert.func_wrap(name, |_: Cx<'_>, (): ()| Ok(((HANDLE, HANDLE),))),
        ("cli/stdout" | "cli/stderr", "write-via-stream") => inert.func_wrap(name, |_: Cx<'_>, (_,): (u32,)| Ok((HANDLE,))),
        ("cli/exit", "exit") => inert.func_wrap(name, |_: Cx<'_>, (status,): (Result<(), ()>,)| exit(status.is_ok())),
        ("cli/exit", "exit-with-code") => inert.func_wrap(name, |_: Cx<'_>, (code,): (u8,)| exit(code == 0)),
        ("clocks/monotonic-clock", "now") => inert.func_wrap(name, |_: Cx<'_>, (): ()| Ok((0_u64,))),
        ("clocks/monotonic-clock" | "clocks/system-clock", "resolution" | "get-resolution") => {
            inert.func_wrap(name, |_: Cx<'_>, (): ()| Ok((1_u64,)))
        }
        ("clocks/system-clock", "now") => {
            inert.func_wrap(name, |_: Cx<'_>, (): ()| Ok((SystemInstant { seconds: 0, nanoseconds: 0 },)))
        }
        ("clocks/wall-clock", "now") => inert.func_wrap(name, |_: Cx<'_>, (): ()| Ok((Datetime { seconds: 0, nanoseconds: 0 },))),
        ("clocks/wall-clock", "resolution") => {
            inert.func_wrap(name, |_: Cx<'_>, (): ()| Ok((Datetime { seconds: 1, nanoseconds: 0 },)))
        }
        ("random/random", "get-random-bytes") | ("random/insecure", "get-insecure-random-bytes") => {
            inert.func_wrap(name, move |mut cx: Cx<'_>, (len,): (u64,)| {
                if is_secure {
                    cx.data_mut().count_secure(len);
                }
                wasmtime::ensure!(len <= RANDOM, "it asked for {len} random bytes, but at most {RANDOM} are available");
                let mut bytes = Vec::new();
                while (bytes.len() as u64) < len {
                    bytes.extend(cx.data_mut().random().to_le_bytes());
                }
                bytes.truncate(usize::try_from(len)?);
                Ok((bytes,))
            })
        }
        ("random/random", "get-random-u64") | ("random/insecure", "get-insecure-random-u64") => {
            inert.func_wrap(name, move |mut cx: Cx<'_>, (): ()| {
                if is_secure {
                    cx.data_mut().count_secure(8);
                }
                Ok((cx.data_mut().random(),))
            })
        }
        ("random/insecure-seed", "insecure-seed" | "get-insecure-seed") => {
            inert.func_wrap(name, |mut cx: Cx<'_>, (): ()| Ok(((cx.data_mut().random(), cx.data_mut().random()),)))
        }
        _ => {
            let text = format!("it called {full} {name}, which is not available to stages");
            inert.func_new(name, move |_, ty, _, results| nothing(&ty, results).ok_or_else(|| wasmtime::Error::msg(text.clone())))
        }
    }
}

fn exit(is_success: bool) -> wasmtime::Result<()> {
    let status = if is_success { "success" } else { "failure" };
    wasmtime::bail!("it called exit with {status}, which ends a program, not a stage")
}

/// The answer that stands for "nothing there", if the function's type has one: none, an empty list, or access denied.
fn nothing(ty: &ComponentFunc, results: &mut [Val]) -> Option<()> {
    const DENIALS: [&str; 2] = ["access-denied", "not-permitted"];
    for (ty, result) in ty.results().zip(results) {
        *result = match ty {
            Type::Option(_) => Val::Option(None),
            Type::List(_) => Val::List(Vec::new()),
            Type::Result(ty) => match ty.err() {
                Some(Type::Enum(codes)) => {
                    let denied = codes.names().find(|code| DENIALS.contains(code))?;
                    Val::Result(Err(Some(Box::new(Val::Enum(denied.to_owned())))))
                }
                Some(Type::Variant(codes)) => {
                    let denied = codes.cases().find(|code| DENIALS.contains(&code.name))?;
                    Val::Result(Err(Some(Box::new(Val::Variant(denied.name.to_owned(), None)))))
                }
                _ => return None,
            },
            _ => return None,
        };
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandbox_has_only_what_standard_libraries_import() {
        assert_eq!(interface("wasi:cli/stdout@0.3.0"), Some("cli/stdout"));
        assert_eq!(interface("wasi:io/streams@0.2.6"), Some("io/streams"));
        for name in ["wasi:io/streams@0.3.0", "wasi:http/types@0.2.3", "bellwether:core/lock@0.1.0", "wasi:io/streams", "log"] {
            assert_eq!(interface(name), None, "{name}");
        }
    }
}
