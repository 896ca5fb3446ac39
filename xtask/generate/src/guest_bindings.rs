//! The bindings of the crate for guests. They are in the repository, because generating them takes longer than all else that its users compile.

use std::path::Path;

use anyhow::{Context as _, Result};
use wit_bindgen_core::wit_parser::Resolve;
use wit_bindgen_core::{Files, WorldGenerator as _};
use wit_bindgen_rust::{Opts, WithOption};

/// A module of bindings.
struct Module {
    name: &'static str,
    /// The folder or the file of the WIT package.
    package: &'static str,
    world: &'static str,
    /// The macro that exports an implementation.
    export: Option<&'static str>,
}

/// The methods that the SDK does not call. Each guest would compile their bindings.
fn unused_methods(module: &Module) -> &'static [&'static str] {
    match module.name {
        "guest" => &["cache.take"],
        "blocking" => &["cache.take", "guard.lost"],
        _ => &[],
    }
}

const MODULES: [Module; 7] = [
    Module { name: "guest", package: "wit", world: "guest", export: Some("export_guest") },
    Module { name: "blocking", package: "wit/sync", world: "imports", export: None },
    Module { name: "identity", package: "wit", world: "identity-stage", export: Some("export_identity_stage") },
    Module { name: "serializer", package: "wit", world: "serializer-stage", export: Some("export_serializer_stage") },
    Module { name: "compressor", package: "wit", world: "compressor-stage", export: Some("export_compressor_stage") },
    Module { name: "settings", package: "wit", world: "stage-settings", export: Some("export_stage_settings") },
    Module { name: "config", package: "xtask/generate/src/config.wit", world: "imports", export: None },
];

pub(crate) fn generate(root: &Path) -> Result<crate::Files> {
    let generate = |module: &Module| {
        let mut packages = Resolve::default();
        let (package, _) = packages.push_path(root.join(module.package))?;
        let world = packages.select_world(&[package], Some(module.world))?;
        let mut options = Opts {
            format: true,
            generate_all: module.name == "guest",
            pub_export_macro: module.export.is_some(),
            export_macro_name: module.export.map(str::to_owned),
            skip: unused_methods(module).iter().map(|method| format!("[method]{method}")).collect(),
            runtime_path: Some("::wit_bindgen::rt".to_owned()),
            ..Opts::default()
        };
        let types = packages.packages[package].name.interface_id("types");
        if module.name != "guest" && packages.worlds[world].imports.keys().any(|key| packages.name_world_key(key) == types) {
            // All modules share these, so that the SDK has one type of errors.
            let shared = "crate::bindings::guest::bellwether::core::types".to_owned();
            options.with.push((types, WithOption::Path(shared)));
        }
        let mut files = Files::default();
        options.build().generate(&mut packages, world, &mut files)?;
        let (_, text) = files.iter().next().context("nothing was generated")?;
        Ok((format!("{}.rs", module.name).into(), String::from_utf8(text.to_owned())?))
    };
    MODULES.iter().map(generate).collect()
}
