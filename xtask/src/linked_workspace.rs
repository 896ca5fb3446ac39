//! A second workspace that uses the dependencies that this one has compiled.
//!
//! The members of this workspace are in it too, by links, but only their manifests are used: cargo chooses the features of a dependency by
//! all members, and with others would compile wasmtime again.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use toml::{Table, Value};
use xshell::cmd;

use crate::steps::Steps;

/// The directory of the members in the second workspace. Cargo names what it builds after the member's path within its
/// workspace. With the same paths as here, both workspaces would overwrite each other's files in the target directory.
pub(crate) const MEMBERS: &str = "unpacked";

/// Writes the workspace, with further members and a table `[patch]`. Directories that are in [`MEMBERS`] already take the place of links.
pub(crate) fn create(steps: &Steps, workspace: &Path, further: &[String], overrides: Table) -> Result<()> {
    fs::create_dir_all(workspace.join(MEMBERS))?;
    let root = steps.shell().current_dir();
    let mut manifest: Table = fs::read_to_string(root.join("Cargo.toml"))?.parse()?;
    let table = manifest.get_mut("workspace").and_then(Value::as_table_mut).context("the manifest has no workspace")?;
    table.remove("default-members");
    let members = table.get_mut("members").and_then(Value::as_array_mut).context("the workspace has no members")?;
    for member in members.iter_mut() {
        let path = member.as_str().context("a member is no text")?;
        let top = path.split('/').next().unwrap_or(path);
        // A packed crate lacks the members within its directory that are not published.
        for directory in [top, path.trim_end_matches("/*")] {
            let link = workspace.join(MEMBERS).join(directory);
            if !link.exists() {
                let (shell, original) = (steps.shell(), root.join(directory));
                shell.create_dir(link.parent().unwrap_or(&link))?;
                cmd!(shell, "ln -s {original} {link}").quiet().run()?;
            }
        }
        *member = format!("{MEMBERS}/{path}").into();
    }
    members.extend(further.iter().cloned().map(Value::from));
    let dependencies = table.get_mut("dependencies").and_then(Value::as_table_mut);
    for dependency in dependencies.into_iter().flat_map(|table| table.iter_mut().map(|(_, dependency)| dependency)) {
        if let Some(path) = dependency.get_mut("path") {
            *path = format!("{MEMBERS}/{}", path.as_str().unwrap_or_default()).into();
        }
    }
    manifest.insert("patch".to_owned(), overrides.into());
    write(&workspace.join("Cargo.toml"), &toml::to_string(&manifest)?)?;
    write(&workspace.join("Cargo.lock"), &fs::read_to_string(root.join("Cargo.lock"))?)
}

/// Writes a file unless it is like that already: cargo would compile it again.
pub(crate) fn write(file: &Path, text: &str) -> Result<()> {
    if fs::read_to_string(file).is_ok_and(|there| there == text) {
        return Ok(());
    }
    fs::create_dir_all(file.parent().unwrap_or(file))?;
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Writes files of a commit into a directory. They get the date of the commit each time, so cargo compiles them only once.
pub(crate) fn extract(steps: &Steps, commit: &str, paths: &[&str], to: &Path) -> Result<()> {
    let shell = steps.shell();
    shell.create_dir(to)?;
    let archive = cmd!(shell, "git archive {commit} {paths...}").quiet().output()?.stdout;
    Ok(cmd!(shell, "tar -xf - -C {to}").stdin(archive).quiet().run()?)
}

/// Reads a manifest, and gives its package another name. Members of a workspace need different names.
pub(crate) fn renamed_manifest(file: &Path, name: &str) -> Result<Table> {
    let mut manifest = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?.parse()?;
    section(&mut manifest, "package")?.insert("name".into(), name.into());
    Ok(manifest)
}

/// A table of a manifest.
pub(crate) fn section<'a>(manifest: &'a mut Table, name: &str) -> Result<&'a mut Table> {
    manifest.get_mut(name).and_then(Value::as_table_mut).with_context(|| format!("a manifest has no [{name}]"))
}
