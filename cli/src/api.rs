//! The API that `serve` offers for a world.

use bellwether::runtime::PluginFunction;
use bytes::Bytes;
use serde_json::Value;

use crate::openapi::{self, Document};
use crate::world::{Function, World};

/// The functions of a world that JSON can call, and their description.
#[derive(PartialEq)]
pub(crate) struct Api {
    pub(crate) functions: Vec<PluginFunction>,
    /// A sentence for each function that JSON cannot call.
    pub(crate) left_out: Vec<String>,
    document: Document,
}

impl Api {
    /// An error continues a sentence about the plugin or the world.
    pub(crate) fn of(world: &World) -> Result<Self, String> {
        let (callable, left_out) = openapi::callable(world);
        let parts = |it: &Function<'_>| {
            (it.interface_name(), it.wit.name.clone(), it.wit.params.iter().map(|it| it.name.clone()).collect())
        };
        let named = PluginFunction::named(callable.iter().map(parts).collect());
        let (functions, callable): (Vec<_>, Vec<_>) =
            named.into_iter().zip(callable).filter_map(|(named, it)| Some((named?, it))).unzip();
        if functions.is_empty() {
            let reasons = left_out.iter().fold(String::new(), |text, why| text + "\n  " + why);
            return Err(format!("exports no function that JSON can call: export one without resources and streams{reasons}"));
        }
        let document = Document::of(world, functions.iter().map(PluginFunction::name).zip(callable))?;
        Ok(Self { functions, left_out, document })
    }

    /// A sentence for each type and function that has another name in generated clients.
    pub(crate) fn renamed(&self) -> &[String] {
        &self.document.renamed
    }

    /// The parts of the document for a route at this path, with these requirements of security.
    pub(crate) fn document(&self, path: &str, security: &Value) -> [Bytes; 2] {
        self.document.for_route(path, security)
    }
}
