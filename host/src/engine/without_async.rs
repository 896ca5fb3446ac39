//! Rewrites a stage so that it needs none of the component model's asynchronous features.
//!
//! A standard library for WASI 0.3 declares them, although a stage never waits. Wasmtime would give each call of such a component a
//! fiber and an event loop, which is slow and cannot run inside the call of a guest. So asynchronous function types become plain ones,
//! streams and futures become numbers, and the built-in functions for them become [stubs](Stub). Core modules stay as they are.
//!
//! The sandbox does not rest on this file, because the compiler validates the result.

use std::convert::Infallible;
use std::ops::Range;

use wasm_encoder::reencode::{Error, Reencode, ReencodeComponent, component_utils};
use wasm_encoder::{
    Alias, CanonicalFunctionSection, CodeSection, Component, ComponentAliasSection, ComponentDefinedTypeEncoder,
    ComponentFuncTypeEncoder, ComponentSectionId, ConstExpr, ExportKind, ExportSection, FuncType, Function, FunctionSection,
    GlobalSection, GlobalType, InstanceSection, Module, ModuleSection, NameMap, NameSection, PrimitiveValType, RawSection,
    TypeSection, ValType,
};
use wasmparser::types::TypesRef;
use wasmparser::{
    CanonicalFunction, CanonicalOption, ComponentCanonicalSectionReader, ComponentDefinedType, ComponentFuncType,
    CompositeInnerType, Encoding, Payload, Validator, WasmFeatures,
};

use super::images::{MAX_DEPTH, moves};
use super::split::{Move, has_valid_structure, parser};

/// The index of the stubs among the modules of each component, and among its core instances.
const STUBS: u32 = 0;

/// The variables of a task. A standard library keeps its stack pointer in one.
const CONTEXT_SLOTS: u32 = 2;

/// What a backtrace shows for a stub that traps.
const TRAP_NAME: &str = "an asynchronous function, which is not available to stages";

/// The rewritten component, and where its code was in the file. `None` if it needs no change, or is not valid.
///
/// A hostile component can make this as slow as its validation, so call it within the compiler's limits.
pub(super) fn rewrite(wasm: &[u8]) -> Option<(Vec<u8>, Vec<Move>)> {
    if has_valid_structure(wasm, WasmFeatures::all().difference(WasmFeatures::CM_ASYNC)) {
        return None;
    }
    let changed = write(wasm)?;
    let moves = moves(wasm, code_without_stubs(&changed));
    Some((changed, moves))
}

fn write(wasm: &[u8]) -> Option<Vec<u8>> {
    let mut validator = Validator::new_with_features(WasmFeatures::all());
    // The components that have begun, the outermost first.
    let (mut open, mut is_in_module) = (Vec::<OpenComponent>::new(), false);
    for payload in parser(0).parse_all(wasm) {
        let payload = payload.ok().filter(|_| open.len() <= MAX_DEPTH)?;
        let earlier_functions = validator.types(0).map_or(0, |types| types.function_count());
        validator.payload(&payload).ok()?;
        match payload {
            _ if is_in_module => is_in_module = !matches!(payload, Payload::End(_)),
            Payload::Version { encoding: Encoding::Component, .. } => open.push(OpenComponent::default()),
            Payload::ComponentSection { .. } | Payload::CustomSection(_) => {}
            Payload::ModuleSection { unchecked_range, .. } => {
                open.last_mut()?.add_raw(ComponentSectionId::CoreModule, wasm.get(unchecked_range)?);
                is_in_module = true;
            }
            Payload::ComponentCanonicalSection(functions) => {
                open.last_mut()?.add_functions(functions, earlier_functions, validator.types(0)?)?;
            }
            Payload::End(_) => {
                let ended = open.pop()?.finish();
                let Some(outer) = open.last_mut() else { return Some(ended) };
                outer.add_raw(ComponentSectionId::Component, &ended);
            }
            other => Reencoder.parse_component_payload(&mut open.last_mut()?.sections, other, wasm).ok()?,
        }
    }
    None
}

fn code_without_stubs(changed: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut are_stubs_next = false;
    parser(0).parse_all(changed).map_while(Result::ok).filter_map(move |payload| {
        are_stubs_next |= matches!(payload, Payload::Version { encoding: Encoding::Component, .. });
        let Payload::CodeSectionStart { range, .. } = payload else { return None };
        (!std::mem::take(&mut are_stubs_next)).then_some(range)
    })
}

#[derive(Default)]
struct OpenComponent {
    sections: Component,
    /// Each is exported under its index.
    stubs: Vec<(Stub, FuncType)>,
}

impl OpenComponent {
    fn add_raw(&mut self, id: ComponentSectionId, data: &[u8]) {
        self.sections.section(&RawSection { id: id.into(), data });
    }

    /// `index` is that of the next core function. A stub takes the index of the function that it replaces.
    fn add_functions(
        &mut self,
        functions: ComponentCanonicalSectionReader<'_>,
        mut index: u32,
        types: TypesRef<'_>,
    ) -> Option<()> {
        for function in functions {
            let function = function.ok()?;
            let is_core_function = !matches!(function, CanonicalFunction::Lift { .. });
            if let Some(stub) = Stub::of(&function) {
                let CompositeInnerType::Func(ty) = &types[types.core_function_at(index)].composite_type.inner else {
                    return None;
                };
                let name = &self.stubs.len().to_string();
                let alias = Alias::CoreInstanceExport { instance: STUBS, kind: ExportKind::Func, name };
                self.sections.section(ComponentAliasSection::new().alias(alias));
                self.stubs.push((stub, Reencoder.func_type(ty.clone()).ok()?));
            } else {
                let mut section = CanonicalFunctionSection::new();
                Reencoder.parse_component_canonical(&mut section, function).ok()?;
                self.sections.section(&section);
            }
            index += u32::from(is_core_function);
        }
        Some(())
    }

    fn finish(self) -> Vec<u8> {
        let (mut start, mut instances) = (Component::new(), InstanceSection::new());
        if self.stubs.is_empty() {
            // It takes the index, and costs nothing when an instance starts.
            instances.export_items::<_, &str>([]);
        } else {
            instances.instantiate::<_, &str>(STUBS, []);
        }
        start.section(&ModuleSection(&module_of(&self.stubs))).section(&instances);
        [start.as_slice(), &self.sections.as_slice()[Component::HEADER.len()..]].concat()
    }
}

/// What replaces a built-in function. A stage can write to a stream, so that printing does not end it. Every read traps, so no stage
/// can miss what was written.
struct Stub {
    code: Function,
    traps: bool,
}

impl Stub {
    /// `None` for a function that stays. The compiler then refuses an asynchronous export.
    fn of(function: &CanonicalFunction) -> Option<Self> {
        use CanonicalFunction as F;
        let mut stub = Self { code: Function::new([]), traps: false };
        let mut code = stub.code.instructions();
        match function {
            F::Lift { .. } | F::ResourceNew { .. } | F::ResourceDrop { .. } | F::ResourceRep { .. } => return None,
            F::Lower { options, .. } if !options.contains(&CanonicalOption::Async) => return None,
            F::ContextGet { slot, .. } => code.global_get(*slot).end(),
            F::ContextSet { slot, .. } => code.local_get(0).global_set(*slot).end(),
            // The handles of its two ends. Libraries take 0 for no handle.
            F::StreamNew { .. } => code.i64_const(2 << 32 | 1).end(),
            // It discards the items, and returns their number above four bits with the status "completed".
            F::StreamWrite { .. } => code.local_get(2).i32_const(4).i32_shl().end(),
            F::StreamDropReadable { .. } | F::StreamDropWritable { .. } | F::FutureDropReadable { .. } => code.end(),
            _ => {
                stub.traps = true;
                code.unreachable().end()
            }
        };
        Some(stub)
    }
}

fn module_of(stubs: &[(Stub, FuncType)]) -> Module {
    let (mut types, mut functions, mut globals) = (TypeSection::new(), FunctionSection::new(), GlobalSection::new());
    let (mut exports, mut code, mut traps) = (ExportSection::new(), CodeSection::new(), NameMap::new());
    for _ in 0..CONTEXT_SLOTS {
        globals.global(GlobalType { val_type: ValType::I32, mutable: true, shared: false }, &ConstExpr::i32_const(0));
    }
    for (index, (stub, ty)) in (0..).zip(stubs) {
        types.ty().func_type(ty);
        functions.function(index);
        exports.export(&index.to_string(), ExportKind::Func, index);
        code.function(&stub.code);
        if stub.traps {
            traps.append(index, TRAP_NAME);
        }
    }
    let (mut module, mut names) = (Module::new(), NameSection::new());
    names.functions(&traps);
    module.section(&types).section(&functions).section(&globals).section(&exports).section(&code).section(&names);
    module
}

/// Changes the types, and makes room for [`STUBS`].
struct Reencoder;

impl Reencode for Reencoder {
    type Error = Infallible;
}

impl ReencodeComponent for Reencoder {
    fn module_index(&mut self, index: u32) -> u32 {
        index + 1
    }

    fn instance_index(&mut self, index: u32) -> u32 {
        index + 1
    }

    fn parse_component_func_type(&mut self, to: ComponentFuncTypeEncoder<'_>, ty: ComponentFuncType<'_>) -> Result<(), Error> {
        component_utils::parse_component_func_type(self, to, ComponentFuncType { async_: false, ..ty })
    }

    fn parse_component_defined_type(
        &mut self,
        to: ComponentDefinedTypeEncoder<'_>,
        ty: ComponentDefinedType<'_>,
    ) -> Result<(), Error> {
        if matches!(ty, ComponentDefinedType::Stream(_) | ComponentDefinedType::Future(_)) {
            // A core module sees a handle as such a number.
            to.primitive(PrimitiveValType::U32);
            return Ok(());
        }
        component_utils::parse_component_defined_type(self, to, ty)
    }
}
