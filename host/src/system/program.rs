//! Finds the file of this program, to start it again.

use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

/// The path of this program. Without `/proc`, the first call has to come before the current directory changes.
///
/// # Errors
/// If the system does not tell it.
pub fn path() -> io::Result<PathBuf> {
    static AT_START: OnceLock<Option<PathBuf>> = OnceLock::new();
    std::env::current_exe().or_else(|why| AT_START.get_or_init(|| started_as()?.canonicalize().ok()).clone().ok_or(why))
}

/// A path that leads to this version of the program even after an upgrade has replaced its file, or else [`path`].
///
/// # Errors
/// As [`path`].
pub fn running_version() -> io::Result<PathBuf> {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() { Ok(link) } else { path() }
}

/// The file that the kernel was asked to run. The first argument would not do, because the parent can choose it freely.
fn started_as() -> Option<PathBuf> {
    cfg_select! {
        target_os = "linux" => {
            use std::ffi::{CStr, OsStr};
            use std::os::unix::ffi::OsStrExt as _;
            // SAFETY: `getauxval` has no preconditions.
            let name = unsafe { libc::getauxval(libc::AT_EXECFN) } as *const libc::c_char;
            // SAFETY: unless it is null, it points to a terminated text on the first stack, which stays until the process ends.
            (!name.is_null()).then(|| OsStr::from_bytes(unsafe { CStr::from_ptr(name) }.to_bytes()).into())
        }
        _ => None,
    }
}
