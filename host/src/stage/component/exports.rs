//! Finds the stages that a component exports.
//!
//! A built stage is the only reader of its entries, so stages of every contract have to load. Their functions have never changed, and
//! must not. They are found by name and checked by type, because generated bindings would serve only one version.

use bytes::Bytes;
use wasmtime::Store;
use wasmtime::component::{Component, ComponentExportIndex, Instance, TypedFunc};

use super::settings::LoadedSettings;
use super::state::InstanceState;
use crate::component_info::{CONTRACT_VERSION, version_numbers, without_version};

/// The interfaces of stages.
const STAGES: [&str; 3] = ["identity", "serializer", "compressor"];

/// The answer of a stage: the result, or the stage's own error text.
pub(super) type Answer<T> = Result<T, String>;

/// The stages of a component, as indices of its exports.
pub(super) struct Exports {
    pub(super) identity: Option<[ComponentExportIndex; 1]>,
    pub(super) serializer: Option<[ComponentExportIndex; 2]>,
    pub(super) compressor: Option<[ComponentExportIndex; 2]>,
    /// The function that takes the settings.
    pub(super) configure: Option<ComponentExportIndex>,
    /// The function after which the values of the serializer can be JSON.
    pub(super) use_json: Option<ComponentExportIndex>,
}

/// The stages of an instance, as functions that can be called.
pub(super) struct Functions {
    pub(super) identity: Option<Identity>,
    pub(super) serializer: Option<Serializer>,
    pub(super) compressor: Option<Compressor>,
}

type Function<P, R> = TypedFunc<P, (Answer<R>,)>;

pub(super) struct Identity {
    pub(super) generate: Function<(String, String, Option<Bytes>), String>,
}

pub(super) struct Serializer {
    pub(super) serialize: Function<(Bytes,), Bytes>,
    pub(super) deserialize: Function<(Bytes,), Bytes>,
}

pub(super) struct Compressor {
    pub(super) compress: Function<(Bytes,), Option<Bytes>>,
    pub(super) decompress: Function<(Bytes, u64), Bytes>,
}

impl Exports {
    /// Finds the stages of a component. An error says what is wrong with it.
    pub(super) fn of(component: &Component) -> Result<Self, String> {
        let find = |stage| Exported::find(component, stage);
        let identity = find("identity").map(|it| Ok::<_, String>([it.function("generate")?])).transpose()?;
        let serializer = find("serializer").map(|it| Ok::<_, String>([it.function("serialize")?, it.function("deserialize")?]));
        let compressor = find("compressor").map(|it| Ok::<_, String>([it.function("compress")?, it.function("decompress")?]));
        let (serializer, compressor) = (serializer.transpose()?, compressor.transpose()?);
        if identity.is_none() && serializer.is_none() && compressor.is_none() {
            return Err(no_stage());
        }
        let configure = find("settings").map(|it| it.function("configure")).transpose()?;
        let use_json = find("json-values").map(|it| it.function("use-json")).transpose()?;
        Ok(Self { identity, serializer, compressor, configure, use_json })
    }

    /// Gives an instance its settings, if it takes any.
    pub(super) fn configure(
        &self,
        store: &mut Store<InstanceState>,
        instance: &Instance,
        settings: &LoadedSettings,
    ) -> wasmtime::Result<Answer<()>> {
        let Some(configure) = &self.configure else { return Ok(Ok(())) };
        let configure: Function<(&[(String, Bytes)],), ()> = instance.get_typed_func(&mut *store, configure)?;
        Ok(configure.call(store, (&settings.0,))?.0)
    }

    /// Loads the functions of an instance, and checks their types.
    pub(super) fn load(&self, store: &mut Store<InstanceState>, instance: &Instance) -> wasmtime::Result<Functions> {
        let mut functions = Functions { identity: None, serializer: None, compressor: None };
        if let Some(use_json) = &self.use_json {
            instance.get_typed_func::<(), ()>(&mut *store, use_json)?.call(&mut *store, ())?;
        }
        if let Some([generate]) = &self.identity {
            functions.identity = Some(Identity { generate: instance.get_typed_func(&mut *store, generate)? });
        }
        if let Some([serialize, deserialize]) = &self.serializer {
            functions.serializer = Some(Serializer {
                serialize: instance.get_typed_func(&mut *store, serialize)?,
                deserialize: instance.get_typed_func(&mut *store, deserialize)?,
            });
        }
        if let Some([compress, decompress]) = &self.compressor {
            functions.compressor = Some(Compressor {
                compress: instance.get_typed_func(&mut *store, compress)?,
                decompress: instance.get_typed_func(&mut *store, decompress)?,
            });
        }
        Ok(functions)
    }
}

/// The text for a component that exports no stage.
pub(super) fn no_stage() -> String {
    let [identity, serializer, compressor] = STAGES.map(|stage| format!("{}@{CONTRACT_VERSION}", interface(stage)));
    format!("exports no stage: export {identity}, {serializer} or {compressor}")
}

/// One stage that a component exports.
struct Exported<'a> {
    component: &'a Component,
    name: String,
    index: ComponentExportIndex,
}

impl<'a> Exported<'a> {
    /// Finds a stage in the newest version that the component exports.
    fn find(component: &'a Component, stage: &str) -> Option<Self> {
        let (ty, wanted) = (component.component_type(), interface(stage));
        let names = ty.exports(component.engine()).map(|(name, _)| name).filter(|name| without_version(name) == wanted);
        let name = names.max_by_key(|name| version_numbers(name.split_once('@')?.1))?;
        Some(Self { component, name: name.to_owned(), index: component.get_export_index(None, name)? })
    }

    fn function(&self, function: &str) -> Result<ComponentExportIndex, String> {
        self.component
            .get_export_index(Some(&self.index), function)
            .ok_or_else(|| format!("exports a stage that differs from the WIT: {} lacks the function {function}", self.name))
    }
}

/// The name under which a stage is exported, without its version.
fn interface(stage: &str) -> String {
    format!("bellwether:core/{stage}")
}
