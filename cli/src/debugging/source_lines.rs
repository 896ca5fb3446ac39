//! The lines of the author's source in the backtraces of debug builds.

use std::path::Path;

use bellwether::runtime::ComponentInfo;

/// Wasmtime reads it for each engine. The compiler's process inherits it.
pub(crate) const VARIABLE: &str = "WASMTIME_BACKTRACE_DETAILS";

/// Whether [`VARIABLE`] should be set to 1 for this component. The variable changes the key of compiled code, so a build without
/// lines would only miss the code cache.
pub(crate) fn are_wanted(component: &Path) -> bool {
    // A pipe can be read only once.
    std::env::var_os(VARIABLE).is_none()
        && component.is_file()
        && ComponentInfo::read(component).is_ok_and(|info| info.has_source_lines())
}

/// Ends a backtrace with its innermost line that is in no library. That line is hard to find among the others.
pub(crate) fn with_own_line(backtrace: &str) -> String {
    match own_line(backtrace, Path::is_file) {
        Some(line) => format!("{backtrace}\nin the guest's own source: {line}"),
        None => backtrace.to_owned(),
    }
}

/// The files of a standard library are not at the paths where it was built.
fn own_line(backtrace: &str, exists: impl Fn(&Path) -> bool) -> Option<&str> {
    const LIBRARIES: [&str; 6] = ["/registry/src/", "/git/checkouts/", "/rustlib/", "/vendor/", "/guest-sdk/", "/bindings/"];
    backtrace.lines().filter_map(|line| line.trim_start().strip_prefix("at ")).find(|place| {
        let file = place.trim_end_matches(|letter: char| letter == ':' || letter.is_ascii_digit());
        file != *place && !LIBRARIES.iter().any(|folder| file.contains(folder)) && exists(Path::new(file))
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
