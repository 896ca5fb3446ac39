//! What a new plugin has because of the world of its platform.

use bellwether::printable::shell_word;
use wit_bindgen_core::wit_parser::Resolve;

use super::{Language, stubs, templates};
use crate::failure::Failure;
use crate::wit::VERSION;
use crate::world::World;
use crate::world_source::WitFiles;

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
        let (mut lines, mut package) = (vec![format!("include {};", escaped(&platform.name()))], Vec::new());
        // The SDK for Rust brings its imports along. The others use those of the world.
        if language != Language::Rust {
            lines.push(format!("include bellwether:sync/imports@{VERSION};"));
            let mut packages = platform.resolve.packages.iter().map(|(_, package)| package);
            match packages.find(|package| package.name.namespace == "wasi" && package.name.name == "config") {
                // It makes no difference if the platform's world imports it too.
                Some(own) if own.interfaces.contains_key("store") => {
                    lines.push(format!("import {};", own.name.interface_id("store")));
                }
                Some(_) => {}
                None => {
                    lines.push("import wasi:config/store@0.2.0-rc.1;".to_owned());
                    package.push(("config.wit".into(), templates::text("wit/plugin/config.wit").to_owned()));
                }
            }
        }
        // The world can be that of another plugin's project.
        let mut own = "plugin".to_owned();
        while platform.resolve.package_names.keys().any(|package| package.namespace == "local" && package.name == own) {
            own += "-too";
        }
        package
            .push(("plugin.wit".into(), format!("package local:{own};\n\nworld plugin {{\n    {}\n}}\n", lines.join("\n    "))));
        let (world, wit) = files.below(package)?;
        let mut files = stubs::generate(language, &world)?;
        files.extend(wit.layout()?.into_iter().map(|(path, text)| (format!("wit/{path}"), text.to_owned())));
        let example = world.callable().first().map(|function| shell_word(&function.example()).into_owned());
        Ok(Self { files, example: example.unwrap_or_default() })
    }
}

/// The name of a world, with `%` before each part that is a keyword of WIT.
fn escaped(name: &str) -> String {
    let is_keyword = |word: &str| Resolve::default().push_source("", &format!("package a:{word};")).is_err();
    let parts = name.split_inclusive([':', '/', '@']).enumerate().map(|(number, part)| {
        // The fourth part is the version.
        if number < 3 && is_keyword(part.trim_end_matches([':', '/', '@'])) { format!("%{part}") } else { part.to_owned() }
    });
    parts.collect()
}
