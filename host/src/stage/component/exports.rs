//! Finds the stages that a component exports.
//!
//! A built stage is the only reader of its entries, so stages of every contract have to load. Their functions have never changed, and
//! must not. They are found by name and checked by type, because generated bindings would serve only one version.

use bytes::Bytes;
use wasmtime::Store;
use wasmtime::component::{Component, ComponentExportIndex, ComponentNamedList, Instance, Lift, Lower, TypedFunc};

use super::settings::LoadedSettings;
use super::state::InstanceState;
use crate::component_info::{CONTRACT_VERSION, STAGES, version_numbers, without_version};

/// The answer of a stage: the result, or the stage's own error text.
pub(super) type Answer<T> = Result<T, String>;

/// The functions of a component, as indices of its exports. It has all functions of a stage, or none.
pub(super) struct Exports {
    pub(super) generate: Option<ComponentExportIndex>,
    pub(super) serialize: Option<ComponentExportIndex>,
    deserialize: Option<ComponentExportIndex>,
    pub(super) compress: Option<ComponentExportIndex>,
    decompress: Option<ComponentExportIndex>,
    /// The function that takes the settings.
    pub(super) configure: Option<ComponentExportIndex>,
    /// The function after which the values of the serializer can be JSON.
    pub(super) use_json: Option<ComponentExportIndex>,
}

/// The stages of an instance, as functions that can be called.
pub(super) struct Functions {
    pub(super) generate: Function<(String, String, Option<Bytes>), String>,
    pub(super) serialize: Function<(Bytes,), Bytes>,
    pub(super) deserialize: Function<(Bytes,), Bytes>,
    pub(super) compress: Function<(Bytes,), Option<Bytes>>,
    pub(super) decompress: Function<(Bytes, u64), Bytes>,
}

/// `None` if the component does not export its stage.
pub(super) struct Function<P, R>(Option<TypedFunc<P, (Answer<R>,)>>);

impl<P: ComponentNamedList + Lower, R: Lift> Function<P, R> {
    fn load(
        store: &mut Store<InstanceState>,
        instance: &Instance,
        index: Option<ComponentExportIndex>,
    ) -> wasmtime::Result<Self> {
        index.map(|index| instance.get_typed_func(store, index)).transpose().map(Self)
    }

    #[inline]
    pub(super) fn call(&self, store: &mut Store<InstanceState>, arguments: P) -> wasmtime::Result<Answer<R>> {
        // This never occurs, because only the stages that a component exports can be taken from it.
        let Some(function) = &self.0 else { wasmtime::bail!("the component does not export this stage") };
        Ok(function.call(store, arguments)?.0)
    }
}

impl Exports {
    /// Finds the stages of a component. An error says what is wrong with it.
    pub(super) fn of(component: &Component) -> Result<Self, String> {
        let find = |interface, function| find_function(component, interface, function);
        let generate = find("identity", "generate")?;
        let (serialize, deserialize) = (find("serializer", "serialize")?, find("serializer", "deserialize")?);
        let (compress, decompress) = (find("compressor", "compress")?, find("compressor", "decompress")?);
        if generate.is_none() && serialize.is_none() && compress.is_none() {
            return Err(no_stage());
        }
        let (configure, use_json) = (find("settings", "configure")?, find("json-values", "use-json")?);
        Ok(Self { generate, serialize, deserialize, compress, decompress, configure, use_json })
    }

    /// Gives an instance its settings, if it takes any.
    pub(super) fn configure(
        &self,
        store: &mut Store<InstanceState>,
        instance: &Instance,
        settings: &LoadedSettings,
    ) -> wasmtime::Result<Answer<()>> {
        let Some(configure) = self.configure else { return Ok(Ok(())) };
        Function::load(store, instance, Some(configure))?.call(store, (settings.0.as_slice(),))
    }

    /// Loads the functions of an instance, and checks their types.
    pub(super) fn load(&self, store: &mut Store<InstanceState>, instance: &Instance) -> wasmtime::Result<Functions> {
        if let Some(use_json) = &self.use_json {
            instance.get_typed_func::<(), ()>(&mut *store, use_json)?.call(&mut *store, ())?;
        }
        Ok(Functions {
            generate: Function::load(store, instance, self.generate)?,
            serialize: Function::load(store, instance, self.serialize)?,
            deserialize: Function::load(store, instance, self.deserialize)?,
            compress: Function::load(store, instance, self.compress)?,
            decompress: Function::load(store, instance, self.decompress)?,
        })
    }
}

/// The text for a component that exports no stage.
pub(super) fn no_stage() -> String {
    let [identity, serializer, compressor] = STAGES.map(|(interface, _)| format!("{interface}@{CONTRACT_VERSION}"));
    format!("exports no stage: export {identity}, {serializer} or {compressor}")
}

/// Finds a function in the newest version of an interface that the component exports. `None` if it exports none.
fn find_function(component: &Component, interface: &str, function: &str) -> Result<Option<ComponentExportIndex>, String> {
    let (ty, wanted) = (component.component_type(), format!("bellwether:core/{interface}"));
    let names = ty.exports(component.engine()).map(|(name, _)| name).filter(|name| without_version(name) == wanted);
    let Some(name) = names.max_by_key(|name| version_numbers(name.split_once('@')?.1)) else { return Ok(None) };
    let lacks = || format!("exports a stage that differs from the WIT: {name} lacks the function {function}");
    let interface = component.get_export_index(None, name);
    interface.map(|interface| component.get_export_index(Some(&interface), function).ok_or_else(lacks)).transpose()
}
