//! The functions of a build, and their names. They are learnt once, without an instance.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use wasmtime::component::types::{ComponentFunc, ComponentItem};
use wasmtime::component::{Component, ComponentExportIndex};

use super::types::{Labels, MAX_BYTES, TypeCopier, ValueType};

/// A function of a plugin that can be called with JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginFunction {
    name: String,
    pub(super) interface: Option<String>,
    pub(super) function: String,
    pub(super) parameters: Labels,
    /// Its types in a platform's world. They can have optional fields and parameters that a build lacks.
    pub(super) in_world: Option<Arc<Signature>>,
}

impl PluginFunction {
    /// The name by which it is called: `sell`, or `pricing.quote` for a function of an interface. If two interfaces would give their
    /// functions the same name, both have their package and version too: `my:shop/pricing.quote@1.0.0`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The names of its parameters.
    #[must_use]
    pub fn parameters(&self) -> &[String] {
        &self.parameters
    }

    /// The same function with its types in a platform's world. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn with_types(self, parameters: Vec<ValueType>, result: Option<ValueType>) -> Self {
        Self { in_world: Some(Arc::new(Signature::new(self.parameters.clone(), parameters, result))), ..self }
    }

    /// Names the functions of one world, each given by its interface, its own name and its parameters. `None` is for a function
    /// that only a runtime or a toolchain may call. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn named(functions: Vec<(Option<String>, String, Vec<String>)>) -> Vec<Option<Self>> {
        let function = |(interface, function, parameters): (Option<String>, String, Vec<String>)| {
            let name = match interface.as_deref() {
                None => function.clone(),
                // Componentize-py leaves the function behind by which it has initialised the interpreter.
                Some("exports") if function == "init" => return None,
                Some(name) if name.starts_with("wasi:") || name.starts_with("bellwether:") => return None,
                Some(name) => format!("{}.{function}", name.split('@').next()?.rsplit('/').next()?),
            };
            Some(Self { name, interface, function, parameters: parameters.into_iter().collect(), in_world: None })
        };
        let mut functions: Vec<_> = functions.into_iter().map(function).collect();
        let mut uses = HashMap::<String, usize>::new();
        functions.iter().flatten().for_each(|it| *uses.entry(it.name.clone()).or_default() += 1);
        for Self { name, interface, function, .. } in functions.iter_mut().flatten() {
            if let Some(interface) = interface.as_deref().filter(|_| uses.get(name) > Some(&1)) {
                let (interface, version) = interface.split_at(interface.find('@').unwrap_or(interface.len()));
                *name = format!("{interface}.{function}{version}");
            }
        }
        functions
    }
}

/// The types of a function that can be called with JSON.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Signature {
    pub(super) names: Labels,
    pub(super) parameters: Vec<ValueType>,
    pub(super) result: Option<ValueType>,
    /// The number of the result's core values.
    pub(super) result_slots: usize,
}

impl Signature {
    fn new(names: Labels, parameters: Vec<ValueType>, result: Option<ValueType>) -> Self {
        Self { names, result_slots: result.as_ref().map_or(0, ValueType::slots), parameters, result }
    }
}

/// A checked build of a plugin whose world is not known in advance.
pub(super) struct Exports {
    component: Component,
    pub(super) functions: BTreeMap<String, Arc<PluginFunction>>,
    signatures: HashMap<ComponentExportIndex, Arc<Signature>>,
}

impl Exports {
    pub(super) fn of(component: &Component) -> wasmtime::Result<Self> {
        let mut exports = Self { component: component.clone(), functions: BTreeMap::new(), signatures: HashMap::new() };
        let (engine, ty, mut copier, mut found) = (component.engine(), component.component_type(), TypeCopier::new(), Vec::new());
        let mut add = |interface: Option<&str>, function: &str, item: ComponentItem| {
            // The functions of a resource have names such as `[static]file.count`.
            let (ComponentItem::ComponentFunc(ty), false) = (item, function.starts_with('[')) else { return None };
            let (parameters, result) =
                (copier.copy_all(ty.params().map(|it| it.1))?, copier.copy_payload(ty.results().next()).ok()?);
            let (names, _) = (copier.names(ty.params().map(|it| it.0))?, copier.names(interface.into_iter().chain([function]))?);
            let signature = Signature::new(names.clone(), parameters, result);
            exports.signatures.insert(exports.index(interface, function)?, Arc::new(signature));
            found.push((interface.map(str::to_owned), function.to_owned(), names.to_vec()));
            Some(())
        };
        for (name, item) in ty.exports(engine) {
            match item.ty {
                ComponentItem::ComponentInstance(interface) => {
                    interface.exports(engine).for_each(|(function, item)| _ = add(Some(name), function, item.ty));
                }
                item => _ = add(None, name, item),
            }
        }
        wasmtime::ensure!(!copier.is_spent(), "written out, its types take more than {} MiB: use fewer", MAX_BYTES >> 20);
        exports.functions =
            PluginFunction::named(found).into_iter().flatten().map(|it| (it.name.clone(), Arc::new(it))).collect();
        Ok(exports)
    }

    /// As in a linker, the interface can have another version that is compatible.
    pub(super) fn index(&self, interface: Option<&str>, function: &str) -> Option<ComponentExportIndex> {
        let interface = match interface {
            Some(name) => Some(self.component.get_export_index(None, name)?),
            None => None,
        };
        self.component.get_export_index(interface.as_ref(), function)
    }

    pub(super) fn signature(&self, function: &PluginFunction) -> Option<(ComponentExportIndex, &Arc<Signature>)> {
        let index = self.index(function.interface.as_deref(), &function.function)?;
        Some((index, self.signatures.get(&index)?))
    }

    /// The type of any function, also of one that JSON cannot call.
    pub(super) fn ty(&self, interface: Option<&str>, function: &str) -> Option<ComponentFunc> {
        match self.component.get_export(None, self.index(interface, function)?)?.0 {
            ComponentItem::ComponentFunc(ty) => Some(ty),
            _ => None,
        }
    }
}
