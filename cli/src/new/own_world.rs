//! What a new plugin has because of the world of its platform.

use super::{Language, stubs, templates};
use crate::failure::Failure;
use crate::world::{WitFiles, World, quoted};

/// The parts of a project that depend on the world.
pub(super) struct OwnWorld {
    /// The WIT and the stubs, with their paths.
    pub(super) files: Vec<(String, String)>,
    /// A call to try first, as a word of a shell. Empty if no function can be called from there.
    pub(super) example: String,
}

impl OwnWorld {
    /// # Errors
    /// For a world that has no stubs in this language.
    pub(super) fn new(language: Language, platform: &World, files: WitFiles) -> Result<Self, Failure> {
        // The project has a world of its own around the platform's, so the platform's files stay as they are.
        let (mut lines, mut package) = (vec![format!("include {};", platform.name())], Vec::new());
        // The SDK for Rust brings its imports along. The others use those of the world.
        if language != Language::Rust {
            if !platform.imports().keys().any(|key| platform.resolve.name_world_key(key).starts_with("bellwether:sync/")) {
                lines.push("include bellwether:sync/imports@1.0.0;".to_owned());
            }
            if !platform.resolve.package_names.keys().any(|package| package.namespace == "wasi" && package.name == "config") {
                lines.push("import wasi:config/store@0.2.0-rc.1;".to_owned());
                package.push(("config.wit".into(), templates::text("wit/plugin/config.wit").to_owned()));
            }
        }
        package
            .push(("plugin.wit".into(), format!("package local:plugin;\n\nworld plugin {{\n    {}\n}}\n", lines.join("\n    "))));
        let (world, wit) = files.below(package)?;
        let mut files = stubs::generate(language, &world)?;
        files.extend(wit.layout()?.into_iter().map(|(path, text)| (format!("wit/{path}"), text.to_owned())));
        let callable = world.functions(world.exports()).into_iter().find(|function| function.special_type().is_none());
        Ok(Self { files, example: callable.map(|function| quoted(&function.example())).unwrap_or_default() })
    }
}
