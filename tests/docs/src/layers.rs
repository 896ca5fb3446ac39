//! The library keeps to the layers, and to the order of folders, in `CONTRIBUTING.md`.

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

/// What follows `crate::` outside of comments, macros and tests.
fn used_modules(code: &str) -> impl Iterator<Item = &str> {
    let lines = code.lines().take_while(|line| *line != "mod tests {");
    let lines = lines.filter(|line| !line.contains("$crate"));
    let paths = lines.flat_map(|line| line.split("//").next().unwrap().split("crate::").skip(1));
    paths.map(|path| path.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap())
}

#[test]
fn layers_use_only_what_comes_before_them() {
    let page = fs::read_to_string(root().join("CONTRIBUTING.md")).unwrap();
    let layers = layers(&page);
    let (order, mut found, mut faults) = (layers.concat(), BTreeSet::new(), BTreeSet::new());
    for module in children(&root().join("host/src")).filter(|module| stem(module) != "lib") {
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

/// The files of `runtime/` that use a later folder, and that folder. Do not add one.
const BACKWARD: [(&str, &str); 10] = [
    ("tenant/mod.rs", "instance"),
    ("tenant/mod.rs", "load"),
    ("tenant/mod.rs", "stages"),
    ("tenant/mod.rs", "http"),
    ("wasi/config.rs", "instance"),
    ("wasi/logging.rs", "instance"),
    ("wasi/network.rs", "instance"),
    ("wasi/output_quota.rs", "instance"),
    ("instance/state.rs", "http"),
    ("load/linker.rs", "http"),
];

/// The modules of `runtime/` that a file uses. `depth` is the number of `super::` that lead from the file to `runtime/`.
fn used_in_runtime<'a>(code: &'a str, depth: usize, root: &'a str) -> Vec<&'a str> {
    let words = |text: &'a str| text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|it| !it.is_empty());
    let exports = || root.lines().filter_map(|line| line.strip_prefix("pub use "));
    let module = |name| exports().find(|path| words(path).any(|it| it == name)).and_then(|path| words(path).next());
    let (supers, mut used) = ("super::".repeat(depth), Vec::new());
    for line in code.lines().take_while(|line| *line != "mod tests {").map(|line| line.split("//").next().unwrap()) {
        for path in line.split("crate::runtime::").skip(1).chain(line.split(&supers).skip(1)) {
            let names = words(path).take(if path.starts_with('{') { usize::MAX } else { 1 });
            used.extend(names.map(|name| if name.starts_with(char::is_uppercase) { module(name).unwrap_or(name) } else { name }));
        }
    }
    used
}

#[test]
fn folders_of_the_runtime_use_only_those_before_them() {
    let (page, runtime) = (fs::read_to_string(root().join("CONTRIBUTING.md")).unwrap(), root().join("host/src/runtime"));
    let sentence = page.split_once("The folders of `runtime/` have an order too:").unwrap().1.split_once(". ").unwrap().0;
    let order: Vec<_> = sentence.split('`').skip(1).step_by(2).collect();
    let (exports, mut backward) = (fs::read_to_string(runtime.join("mod.rs")).unwrap(), BTreeSet::new());
    for module in children(&runtime).filter(|module| module.is_dir() || order.contains(&stem(module))) {
        let at = order
            .iter()
            .position(|name| *name == stem(&module))
            .unwrap_or_else(|| panic!("{} is not in the order", module.display()));
        for file in sources(module) {
            let (code, path) = (fs::read_to_string(&file).unwrap(), file.strip_prefix(&runtime).unwrap());
            let used = used_in_runtime(&code, path.components().count() - usize::from(stem(path) == "mod"), &exports);
            backward.extend(order[at + 1..].iter().filter(|it| used.contains(it)).map(|it| (path.display().to_string(), *it)));
        }
    }
    assert_eq!(backward, BACKWARD.map(|(file, folder)| (file.to_owned(), folder)).into());
}
