//! The library keeps to the table of layers in `CONTRIBUTING.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::markdown::root;

/// The modules of each layer.
fn layers(page: &str) -> Vec<Vec<&str>> {
    let rows = page.lines().skip_while(|line| !line.starts_with("| layer |")).skip(2).take_while(|line| line.starts_with('|'));
    rows.map(|row| row.split('|').nth(2).unwrap().split('`').skip(1).step_by(2).collect()).collect()
}

fn children(folder: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())
}

fn stem(path: &Path) -> &str {
    path.file_stem().unwrap().to_str().unwrap()
}

/// The files of a module, without those of its tests.
fn sources(path: PathBuf) -> Vec<PathBuf> {
    match stem(&path) {
        name if name.ends_with("tests") => Vec::new(),
        _ if path.is_dir() => children(&path).flat_map(sources).collect(),
        _ => vec![path],
    }
}

/// What follows `crate::` outside of comments, macros, tests, and the re-exports of former names.
fn used_modules(code: &str) -> impl Iterator<Item = &str> {
    let lines = code.lines().take_while(|line| *line != "mod tests {");
    let lines = lines.filter(|line| !line.contains("$crate") && !line.starts_with("pub use crate::compat::renamed::"));
    let paths = lines.flat_map(|line| line.split("//").next().unwrap().split("crate::").skip(1));
    paths.map(|path| path.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap())
}

#[test]
fn layers_use_only_what_comes_before_them() {
    let page = fs::read_to_string(root().join("CONTRIBUTING.md")).unwrap();
    let layers = layers(&page);
    let (order, mut found, mut faults) = (layers.concat(), BTreeSet::new(), BTreeSet::new());
    for module in children(&root().join("host/src")).filter(|module| !["lib", "compat"].contains(&stem(module))) {
        let at =
            order.iter().position(|name| *name == stem(&module)).unwrap_or_else(|| panic!("{} is in no layer", module.display()));
        found.insert(order[at]);
        let allowed = &order[..layers[0].len().max(at + 1)];
        for file in sources(module) {
            let code = fs::read_to_string(&file).unwrap();
            faults.extend(
                used_modules(&code)
                    .filter(|used| !allowed.contains(used))
                    .map(|used| format!("{}: crate::{used}", file.display())),
            );
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert_eq!(found, order.into_iter().collect());
}
