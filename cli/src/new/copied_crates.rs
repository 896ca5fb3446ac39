//! The copy of the SDK for Rust. Its manifests inherit nothing, so that its crates can lie in any workspace.

use std::path::Path;

use toml::{Table, Value, toml};

use super::cargo_workspace::relative;
use super::templates;

const SDK: &str = "guest-sdk";

/// The paths and texts of the copy. `None` if a manifest inherits something that our workspace lacks.
pub(super) fn files(has_own_workspace: bool) -> Option<Vec<(&'static str, String)>> {
    let (roots, sources): (Vec<_>, Vec<_>) = templates::crates().iter().copied().partition(|(path, _)| *path == "Cargo.toml");
    let workspace = roots.first()?.1.parse::<Table>().ok()?.remove("workspace")?;
    let mut files = vec![("rustfmt.toml", "disable_all_formatting = true\n".to_owned())];
    if has_own_workspace {
        files.push(("Cargo.toml", "[workspace]\nresolver = \"3\"\nmembers = [\"guest-sdk\"]\n".to_owned()));
    }
    for (path, text) in sources {
        let text = match path.strip_suffix("/Cargo.toml") {
            Some(folder) => manifest(text.parse().ok()?, Path::new(folder), &workspace)?.to_string(),
            None => text.to_owned(),
        };
        files.push((path, text));
    }
    Some(files)
}

/// The copy has no tests, and only the SDK itself has the code of its features. So a manifest names no others.
fn manifest(mut original: Table, folder: &Path, workspace: &Value) -> Option<Table> {
    let mut package = workspace.get("package")?.as_table()?.clone();
    package.insert("name".to_owned(), original.get("package")?.get("name")?.clone());
    package.insert("publish".to_owned(), false.into());
    let mut manifest = toml! {
        [lib]
        test = false
        doctest = false
        bench = false
        doc = false

        [lints.rust]
        unexpected_cfgs = "allow"
        // The copy lacks modules that use some of its items.
        unused = "allow"
    };
    manifest.insert("package".to_owned(), package.into());
    if folder == Path::new(SDK) {
        manifest.extend(original.remove_entry("features"));
    }
    manifest.extend(dependencies(&original, folder, workspace)?);
    if let Some(Value::Table(mut targets)) = original.remove("target") {
        for (_, target) in &mut targets {
            *target = dependencies(target.as_table()?, folder, workspace)?.into();
        }
        manifest.insert("target".to_owned(), targets.into());
    }
    Some(manifest)
}

/// A table that has only the dependencies of `owner` that the copy can use.
fn dependencies(owner: &Table, folder: &Path, workspace: &Value) -> Option<Table> {
    let mut all = owner.get("dependencies").and_then(Value::as_table).cloned().unwrap_or_default();
    all.retain(|_, dependency| folder == Path::new(SDK) || dependency.get("optional").is_none());
    for (name, dependency) in &mut all {
        if let Value::Table(dependency) = dependency
            && dependency.remove("workspace").is_some()
        {
            let path = workspace.get("dependencies")?.get(name)?.get("path")?.as_str()?;
            dependency.insert("path".to_owned(), relative(folder, Path::new(path)).to_str()?.into());
        }
    }
    Some(Table::from_iter([("dependencies".to_owned(), all.into())]))
}
