//! Finds what a project uses from other folders: the dependencies that cargo, npm and pip know by a path.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use crate::new::CargoWorkspace;

/// The folders and files outside a project, also those that its dependencies name. All paths are canonical.
///
/// It reads the manifests itself, because the tools name no dependency while one has an error.
pub(super) fn of(project: &Path) -> BTreeSet<PathBuf> {
    let (mut found, mut open) = (BTreeSet::new(), vec![project.to_owned()]);
    while let Some(path) = open.pop() {
        if found.insert(path.clone()) {
            let named = [of_cargo(&path), of_npm(&path), of_pip(&path)].into_iter().flatten().flatten();
            open.extend(named.filter_map(|named| fs::canonicalize(path.join(named)).ok()));
        }
    }
    found.retain(|path| !path.starts_with(project));
    found
}

fn of_cargo(folder: &Path) -> Option<Vec<PathBuf>> {
    let manifest = Value::Table(fs::read_to_string(folder.join("Cargo.toml")).ok()?.parse().ok()?);
    let path = |dependency: &Value| dependency.get("path")?.as_str().map(PathBuf::from);
    let patches =
        |all: Option<&Value>| -> Vec<_> { values(all).flat_map(|source| values(Some(source))).filter_map(path).collect() };
    let owners = values(manifest.get("target")).chain([&manifest]);
    let tables = owners.flat_map(|owner| [owner.get("dependencies"), owner.get("build-dependencies")]);
    let dependencies: Vec<_> = tables.filter_map(|table| table?.as_table()).flatten().collect();
    let mut paths = patches(manifest.get("patch"));
    paths.extend(dependencies.iter().filter_map(|(_, dependency)| path(dependency)));
    if let Some(CargoWorkspace { root, manifest }) = CargoWorkspace::around(folder) {
        let inherited = dependencies.iter().filter(|(_, dependency)| dependency.get("workspace").is_some());
        let inherited = inherited.filter_map(|(name, _)| path(manifest.get("workspace")?.get("dependencies")?.get(name)?));
        paths.extend(inherited.chain(patches(manifest.get("patch"))).chain(["Cargo.toml".into()]).map(|path| root.join(path)));
    }
    Some(paths)
}

fn values(table: Option<&Value>) -> impl Iterator<Item = &Value> {
    table.and_then(Value::as_table).into_iter().flat_map(Table::values)
}

fn of_npm(folder: &Path) -> Option<Vec<PathBuf>> {
    let manifest: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("package.json")).ok()?).ok()?;
    let dependencies = ["dependencies", "devDependencies"].into_iter().filter_map(|key| manifest[key].as_object()).flatten();
    let paths = dependencies.filter_map(|(name, source)| {
        // A member of an npm workspace is a link in `node_modules`.
        let linked = || folder.ancestors().find_map(|above| fs::canonicalize(above.join("node_modules").join(name)).ok());
        local_path(source.as_str()?).or_else(|| linked().filter(|path| path.iter().all(|part| part != "node_modules")))
    });
    Some(paths.collect())
}

fn of_pip(folder: &Path) -> Option<Vec<PathBuf>> {
    let requirements = fs::read_to_string(folder.join("requirements.txt")).ok()?;
    let lines = requirements.lines().filter_map(|line| line.split(['#', ';']).next());
    Some(lines.filter_map(|line| line.split([' ', '\t', '[']).find_map(local_path)).collect())
}

fn local_path(source: &str) -> Option<PathBuf> {
    source.strip_prefix("file:").or_else(|| source.starts_with(['.', '/']).then_some(source)).map(PathBuf::from)
}
