//! Adds the lines of the author's source to the backtraces of debug builds.
//!
//! Wasmtime can do that too, but only for code that was compiled for it. `call` would then miss what `compile` has stored.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

use bellwether::runtime::ComponentInfo;
use parking_lot::Mutex;

use super::line_table::{LineTable, SourceLine};

/// With 1, wasmtime adds the lines to all backtraces. With 0, nobody does.
pub(crate) const VARIABLE: &str = "WASMTIME_BACKTRACE_DETAILS";

/// The file of the one guest of `call` or `run`, and the time of its last change.
static GUEST: OnceLock<(PathBuf, SystemTime)> = OnceLock::new();

/// Names the file from which all later backtraces come. It is read only after a failure.
pub(super) fn come_from(component: &Path) {
    if let Some(changed) = last_change(component) {
        GUEST.get_or_init(|| (component.to_owned(), changed));
    }
}

fn last_change(file: &Path) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}

/// Whether a component has lines, and the user has not chosen with [`VARIABLE`].
pub(crate) fn are_wanted(component: &Path) -> bool {
    // A pipe can be read only once.
    std::env::var_os(VARIABLE).is_none()
        && component.is_file()
        && ComponentInfo::read(component).is_ok_and(|info| info.has_source_lines())
}

/// Gives each frame its lines. The backtrace ends with the innermost one that is in no library, which is hard to find among the others.
///
/// `was_computing` says that the guest was stopped in its own code, and has neither trapped nor called the host.
pub(crate) fn add_to(backtrace: &str, was_computing: bool) -> String {
    /// Parallel callers mostly fail at one place, and their deadlines run while the file is read.
    static LAST: Mutex<Option<(String, String)>> = Mutex::new(None);
    let mut last = LAST.lock();
    last.take_if(|(known, _)| known != backtrace);
    last.get_or_insert_with(|| (backtrace.to_owned(), look_up(backtrace, was_computing))).1.clone()
}

fn look_up(backtrace: &str, was_computing: bool) -> String {
    // After another build, the lines would be wrong.
    let guest =
        GUEST.get().filter(|(file, changed)| !backtrace.is_empty() && last_change(file) == Some(*changed) && are_wanted(file));
    let backtrace = match guest.and_then(|(file, _)| std::fs::read(file).ok()) {
        Some(wasm) => with_lines(backtrace, &LineTable::of(&wasm), was_computing),
        None => backtrace.to_owned(),
    };
    match own_line(&backtrace, Path::is_file) {
        Some(line) => format!("{backtrace}\nin the guest's own source: {line}"),
        None => backtrace,
    }
}

fn with_lines(backtrace: &str, table: &LineTable<'_>, was_computing: bool) -> String {
    // Wasmtime's last line recommends the variable.
    let frames = backtrace.lines().filter(|frame| !frame.contains(VARIABLE)).map(|frame| {
        let mut text = frame.to_owned();
        let lines = number_and_offset(frame).map(|(number, offset)| table.lines_at(offset, was_computing && number == 0));
        for SourceLine { function, place } in lines.unwrap_or_default() {
            // The texts come from the component, and go to a terminal.
            let _ = write!(text, "\n{:20}{}", "", bellwether::printable::line(&format!("at {place} in {function}")));
        }
        text
    });
    frames.collect::<Vec<_>>().join("\n")
}

/// Reads a line such as `3: 0x1f4 - name`.
fn number_and_offset(frame: &str) -> Option<(usize, usize)> {
    let mut words = frame.split_whitespace();
    Some((words.next()?.strip_suffix(':')?.parse().ok()?, usize::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()?))
}

/// The files of a standard library are not at the paths where it was built.
fn own_line(backtrace: &str, exists: impl Fn(&Path) -> bool) -> Option<&str> {
    const LIBRARIES: [&str; 6] = ["/registry/src/", "/git/checkouts/", "/rustlib/", "/vendor/", "/guest-sdk/", "/bindings/"];
    // The project itself can be below a folder with such a name.
    let here = std::env::current_dir().unwrap_or_default().to_string_lossy().into_owned();
    let places = backtrace.lines().filter_map(|line| line.trim_start().strip_prefix("at "));
    places.map(|place| place.rsplit_once(" in ").map_or(place, |(place, _)| place)).find(|place| {
        let file = place.trim_end_matches(|letter: char| letter == ':' || letter.is_ascii_digit());
        file != *place
            && !LIBRARIES.iter().any(|folder| file.strip_prefix(&here).unwrap_or(file).contains(folder))
            && exists(Path::new(file))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_line_is_the_innermost_outside_of_libraries() {
        let places =
            ["/rustc/1/a.rs:1", "/shop/vendor/b.rs:2:1", "/shop/src/lib.rs", "/shop/src/lib.rs:3:9", "/shop/src/lib.rs:4:1"];
        let backtrace = places.map(|place| format!("  0: 0x1 - f\n      at {place}")).join("\n");
        assert_eq!(own_line(&backtrace, |file| file.starts_with("/shop")), Some("/shop/src/lib.rs:3:9"));
        assert_eq!(own_line(&backtrace, |_| false), None);
    }
}
