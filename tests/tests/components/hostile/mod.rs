//! Containment: what hostile guests, files and stages can do to the process that runs them.
//!
//! Each kind has to end in its typed error, within bounded time and with default limits (and a deadline, which has no default). Beside it, a
//! neighbour that behaves is served all the time, and keeps its lock and its entries. At the end, the process uses as much memory as before.
//!
//! `docs/reference/security.md` refers to these tests. They print a table:
//! `cargo test --workspace --test components hostile:: -- --nocapture`.
//!
//! To add a kind, add a command to `tests/guests/hostile` and a line to the table in [`guests`], [`files`] or [`stages`].

mod child;
mod files;
mod guests;
mod memory;
mod output;
mod platform;
mod results;
mod stages;

use std::path::Path;

/// Adds the text of all source files below a directory.
fn read_sources(directory: &Path, text: &mut String) {
    for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let path = entry.path();
        if path.is_dir() {
            read_sources(&path, text);
        } else if path.extension().is_some_and(|end| end == "rs") {
            text.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}

#[test]
fn security_page_names_a_test_for_each_promise() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut sources = String::new();
    for directory in ["host/src", "cli/src", "cli/tests", "tests/tests"] {
        read_sources(&root.join(directory), &mut sources);
    }
    let page = std::fs::read_to_string(root.join("docs/reference/security.md")).unwrap();
    let (_, promises) = page.split_once("## What is guaranteed").unwrap();
    let (promises, _) = promises.split_once("\n## ").unwrap();
    let rows =
        promises.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| ---") && *line != "| promise | tests |");
    let mut count = 0;
    for row in rows {
        let (_, tests) = row.trim_end_matches(" |").rsplit_once(" | ").unwrap();
        for test in tests.split(", ") {
            let name = test.strip_prefix('`').and_then(|test| test.strip_suffix('`')).unwrap_or_else(|| panic!("no test: {row}"));
            let is_there = sources.contains(&format!("fn {name}()")) || sources.contains(&format!("(\"{name}\", "));
            assert!(is_there, "there is no test {name}");
            count += 1;
        }
    }
    assert!(count > 20, "only {count} tests were found on the page");
}
