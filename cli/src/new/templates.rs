//! The files of a new component, for each kind and language.

use std::collections::BTreeMap;

use super::{Kind, Language, name_of};

include!(concat!(env!("OUT_DIR"), "/embedded.rs"));

/// The files of a component, whose texts can have placeholders. Those of its kind take the place of the common ones.
pub(super) fn files(language: Language, kind: Kind) -> BTreeMap<String, &'static str> {
    // The crates for Rust have the interfaces of programs and handlers.
    let has_world = language != Language::Rust;
    let (language, kind) = (name_of(language), name_of(kind));
    let world = has_world.then(|| (format!("wit/{kind}/"), "wit/"));
    of_folders(world.into_iter().chain([(format!("{language}/common/"), ""), (format!("{language}/{kind}/"), "")]))
}

/// The files of a plugin for the world of a platform, without its WIT and its code.
pub(super) fn files_for_world(language: Language) -> BTreeMap<String, &'static str> {
    of_folders(["common", "world"].map(|folder| (format!("{}/{folder}/", name_of(language)), "")))
}

/// Each folder of the templates comes with its place in the project.
fn of_folders(folders: impl IntoIterator<Item = (String, &'static str)>) -> BTreeMap<String, &'static str> {
    let mut files = BTreeMap::new();
    for (from, to) in folders {
        for (path, text) in TEMPLATES {
            // Cargo packs no folder that has a manifest, so those end in `.in`.
            files.extend(path.strip_prefix(&from).map(|path| (format!("{to}{}", path.trim_end_matches(".in")), *text)));
        }
    }
    files
}

/// The text of one file; empty if there is no such file.
pub(super) fn text(file: &str) -> &'static str {
    TEMPLATES.iter().find(|(path, _)| *path == file).map_or("", |(_, text)| text)
}

/// The paths and texts of the SDK for Rust; none if this program is a published one.
pub(super) fn crates() -> &'static [(&'static str, &'static str)] {
    RUST_SDK
}

/// The same for the SDKs of other languages. That for Python has a compiled file.
pub(super) fn sdk(language: Language) -> &'static [(&'static str, &'static [u8])] {
    match language {
        Language::Python => PYTHON_SDK,
        Language::TypeScript => TYPESCRIPT_SDK,
        Language::Rust | Language::C => &[],
    }
}
