//! Reads a world that names any 1.x of the contract as if it named the current version.
//!
//! Minor versions only add, so the world means the same. A new project needs the current version for its SDK, and gets the changed text.

use wit_bindgen_core::wit_parser::{PackageName, UnresolvedPackageGroup};

use crate::failure::Failure;
use crate::wit::VERSION;

const PACKAGES: [&str; 2] = ["bellwether:core", "bellwether:sync"];

/// The text with the current version in each name like `bellwether:sync/imports@1.0.0`.
pub(super) fn with_current_version(text: &str) -> String {
    let mut parts = text.split('@');
    let mut changed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let name = changed.trim_end().rsplit(|letter: char| !letter.is_ascii_alphanumeric() && !"-:/%".contains(letter)).next();
        let is_ours = name.and_then(|name| name.split_once('/')).is_some_and(|(package, _)| PACKAGES.contains(&package));
        // In `use`, a dot follows the version.
        let version = part.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next().unwrap_or_default();
        match part.strip_prefix(version.trim_end_matches('.')) {
            Some(rest) if is_ours && version.starts_with("1.") => changed.extend(["@", VERSION, rest]),
            _ => changed.extend(["@", part]),
        }
    }
    changed
}

/// Whether these files are only a copy of a package of the contract, in any version.
pub(super) fn is_copy(group: &UnresolvedPackageGroup) -> bool {
    group.nested.is_empty() && is_ours(&group.main.name)
}

/// # Errors
/// If a package uses a contract before 1.0.
pub(super) fn check_versions(groups: &[UnresolvedPackageGroup]) -> Result<(), Failure> {
    let packages = groups.iter().flat_map(|group| group.nested.iter().chain([&group.main]));
    let mut used = packages.flat_map(|package| package.foreign_deps.keys());
    match used.find(|name| is_ours(name) && name.version.as_ref().is_some_and(|version| version.major == 0)) {
        Some(name) => Err(Failure::usage(format!(
            "the world uses {name}, and guests of a contract before 1.0 no longer run: name version {VERSION} in the world, and \
             rebuild its plugins. `bellwether wit DIR` writes the files of that version"
        ))),
        None => Ok(()),
    }
}

fn is_ours(package: &PackageName) -> bool {
    PACKAGES.contains(&format!("{}:{}", package.namespace, package.name).as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_changes_only_in_names_of_the_contract_1() {
        for text in [
            "include bellwether:sync/imports@1.0.0;",
            "use bellwether:core/types@1.0.0.{error}; // größe@1",
            "{bellwether:sync/lock@1.0.0",
            "include bellwether:sync/%imports @1.0.0;",
        ] {
            for version in ["1.0.0", "1.2.10", "1.40.0"] {
                assert_eq!(with_current_version(&text.replace("1.0.0", version)), text.replace("1.0.0", VERSION));
            }
        }
        let others = "@since(version = 1.0.0) import my:shop/lock@1.0.0; import my-bellwether:sync/lock@1.0.0; @@
            package bellwether:sync@1.0.0 {} import bellwether:sync/lock@0.2.1; import bellwether:sync/lock@10.0.0; bellwether:sync/a@";
        assert_eq!(with_current_version(others), others);
    }
}
