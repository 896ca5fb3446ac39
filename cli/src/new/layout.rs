//! Where a new project gets its SDK, and how it fits into a Cargo workspace.

use std::fs;
use std::path::{Path, PathBuf};

use toml::Value;

use super::cargo_workspace::{CargoWorkspace, relative};
use super::folder::NewFolder;
use super::git_origin::GitOrigin;
use super::{Kind, Language, copied_crates, templates};
use crate::failure::Failure;

/// Where a project has its copy of the SDK, so that it builds on other machines.
const VENDOR: &str = "vendor/bellwether-guest";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The place of a new project.
pub(super) struct Layout {
    /// The workspace of which it is a member.
    workspace: Option<CargoWorkspace>,
    folder: PathBuf,
    /// What its author should know.
    pub(super) notes: Vec<String>,
}

impl Layout {
    /// The folder has to exist.
    pub(super) fn of(folder: &Path, language: Language) -> Result<Self, Failure> {
        let folder =
            fs::canonicalize(folder).map_err(|why| Failure::system(&format!("cannot find {}", folder.display()), &why))?;
        let Some(workspace) = CargoWorkspace::around(&folder) else {
            return Ok(Self { workspace: None, folder, notes: Vec::new() });
        };
        let (manifest, path) = (workspace.root.join("Cargo.toml"), relative(&workspace.root, &folder));
        let (manifest, path, is_member) = (manifest.display(), path.display(), workspace.has_member(&folder));
        let note = match language {
            Language::Rust => format!("the project is a member of the workspace {manifest}, and has its profiles"),
            _ => format!("cargo expects a crate in this folder: add \"{path}\" to `exclude` of the workspace {manifest}"),
        };
        Ok(Self { notes: Vec::from_iter(is_member.then_some(note)), workspace: is_member.then_some(workspace), folder })
    }

    pub(super) fn is_member(&self) -> bool {
        self.workspace.is_some()
    }

    /// Where cargo builds, seen from the project.
    pub(super) fn target(&self) -> String {
        let root = self.workspace.as_ref().map_or(&self.folder, |workspace| &workspace.root);
        relative(&self.folder, &root.join("target")).display().to_string()
    }

    /// Copies the SDK if it has no other source. Returns how the manifest of the project names it.
    pub(super) fn provide_sdk(
        &mut self,
        new: &mut NewFolder<'_>,
        kind: Kind,
        language: Language,
        given: Option<&Path>,
    ) -> Result<String, Failure> {
        if language == Language::Rust {
            let source = self.provide_crate(new, given)?;
            let features = if kind == Kind::Plugin { r#", features = ["system"]"# } else { "" };
            return Ok(format!("{{ {source}{features} }}"));
        }
        let files = templates::sdk(language);
        files.iter().try_for_each(|(path, text)| new.write(&format!("{VENDOR}/{path}"), text))?;
        Ok(match (language, files.is_empty()) {
            (Language::Python, true) => format!("bellwether-guest=={VERSION}"),
            (Language::Python, false) => format!("./{VENDOR}"),
            (_, true) => VERSION.to_owned(),
            (_, false) => format!("file:{VENDOR}"),
        })
    }

    /// Returns the keys of the dependency that say where it is.
    fn provide_crate(&mut self, new: &mut NewFolder<'_>, given: Option<&Path>) -> Result<String, Failure> {
        let by_path = |sdk: &Path| format!("path = {}", Value::from(sdk.display().to_string()));
        if let Some(sdk) = given {
            return Ok(by_path(&fs::canonicalize(sdk).unwrap_or_else(|_| sdk.to_owned())));
        }
        // A lock file cannot have two copies of a crate, so members share one.
        if let Some(workspace) = &self.workspace
            && let Some(sdk) =
                workspace.sdk().or_else(|| Some(workspace.root.join(VENDOR).join("guest-sdk")).filter(|sdk| sdk.is_dir()))
        {
            self.notes.push(format!("it uses the SDK that the workspace has in {}", sdk.display()));
            return Ok(by_path(&relative(&self.folder, &sdk)));
        }
        if templates::crates().is_empty() {
            return Ok(format!("version = {}", Value::from(VERSION)));
        }
        if let Some(GitOrigin { address, commit }) = GitOrigin::of_this_program() {
            if address.scheme() == "file" {
                self.notes.push(format!("the SDK comes from {address}: for other machines, change that address in Cargo.toml"));
            }
            return Ok(format!("git = {}, rev = {}", Value::from(address.as_str()), Value::from(commit)));
        }
        let mut copy = self.folder.join(VENDOR);
        if let Some(workspace) = &self.workspace {
            // A `vendor` that exists can be that of `cargo vendor`, which deletes what else is there.
            let (vendor, shared) = (workspace.root.join("vendor"), workspace.root.join(VENDOR));
            if !vendor.exists() && !workspace.has_member(&vendor) && !workspace.has_member(&shared) {
                copy = shared;
            }
            self.notes.push(format!("the members share the copy of the SDK in {}: commit it", copy.display()));
        }
        let copy = relative(&self.folder, &copy);
        let files = copied_crates::files(!self.is_member());
        for (path, text) in files.ok_or_else(|| Failure::usage("this program has no usable copy of the SDK: give --sdk"))? {
            new.write(&copy.join(path).to_string_lossy(), text)?;
        }
        Ok(by_path(&copy.join("guest-sdk")))
    }
}
