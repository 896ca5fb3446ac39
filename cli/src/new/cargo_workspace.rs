//! The Cargo workspace around a folder.

use std::fs;
use std::path::{Component, Path, PathBuf};

use globset::GlobBuilder;
use ignore::WalkBuilder;
use toml::{Table, Value};

/// A folder whose manifest has `[workspace]`.
pub(crate) struct CargoWorkspace {
    pub(crate) root: PathBuf,
    pub(crate) manifest: Table,
}

impl CargoWorkspace {
    /// The nearest one in or above a folder, whose path is canonical.
    pub(crate) fn around(folder: &Path) -> Option<Self> {
        folder.ancestors().find_map(|root| {
            let manifest: Table = fs::read_to_string(root.join("Cargo.toml")).ok()?.parse().ok()?;
            manifest.contains_key("workspace").then(|| Self { root: root.to_owned(), manifest })
        })
    }

    /// Whether cargo expects a member in this folder.
    pub(super) fn has_member(&self, folder: &Path) -> bool {
        let Ok(folder) = folder.strip_prefix(&self.root) else { return false };
        let is_below = |key| self.paths(key).any(|path| folder.starts_with(path));
        let matches = |pattern: PathBuf| {
            let glob = GlobBuilder::new(&pattern.to_string_lossy()).literal_separator(true).build();
            glob.is_ok_and(|glob| glob.compile_matcher().is_match(folder))
        };
        // As in cargo, `exclude` wins over a pattern, but not over a name.
        self.paths("members").any(matches) && (!is_below("exclude") || is_below("members"))
    }

    /// The folder of the SDK that members already use, or that lies beside the library of their platform.
    pub(super) fn sdk(&self) -> Option<PathBuf> {
        // Cargo cannot tell: it refuses the workspace while the new member has no manifest.
        let depth = self.paths("members").map(|pattern| pattern.components().count()).max();
        let folders = WalkBuilder::new(&self.root).standard_filters(false).max_depth(depth).build().flatten();
        folders.filter(|folder| folder.depth() == 0 || self.has_member(folder.path())).find_map(|folder| {
            let manifest = Value::Table(fs::read_to_string(folder.path().join("Cargo.toml")).ok()?.parse().ok()?);
            manifest.get("workspace").into_iter().chain([&manifest]).find_map(|owner| {
                let path = |name| Some(folder.path().join(owner.get("dependencies")?.get(name)?.get("path")?.as_str()?));
                fs::canonicalize(path("bellwether-guest").or_else(|| Some(path("bellwether")?.join("../guest-sdk")))?).ok()
            })
        })
    }

    fn paths(&self, key: &str) -> impl Iterator<Item = PathBuf> {
        let list = self.manifest.get("workspace").and_then(|workspace| workspace.get(key)?.as_array());
        let paths = list.into_iter().flatten().filter_map(Value::as_str);
        paths.map(|path| Path::new(path).components().filter(|part| *part != Component::CurDir).collect())
    }
}

/// The way from a folder to a path. Both are canonical.
pub(crate) fn relative(from: &Path, to: &Path) -> PathBuf {
    let shared = from.components().zip(to.components()).take_while(|(one, other)| one == other).count();
    from.components().skip(shared).map(|_| Component::ParentDir).chain(to.components().skip(shared)).collect()
}
