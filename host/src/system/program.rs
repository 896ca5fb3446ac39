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

/// Whether the executable of [`running_version`] contains this function, and gains no privileges when it starts, as by setuid. Only then may
/// the function trust environment variables before `main`. False in a shared library, and on systems other than Linux.
pub(crate) fn starts_with(function: extern "C" fn()) -> bool {
    cfg_select! {
        target_os = "linux" => {
            /// The loader lists the program first, and a result other than 0 ends the list.
            unsafe extern "C" fn in_program(object: *mut libc::dl_phdr_info, _: usize, address: *mut libc::c_void) -> libc::c_int {
                // SAFETY: the loader passes a valid description.
                let object = unsafe { &*object };
                // SAFETY: the description has the address and the number of the object's headers.
                let headers = unsafe { std::slice::from_raw_parts(object.dlpi_phdr, object.dlpi_phnum.into()) };
                let Ok(address) = address.addr().try_into() else { return -1 };
                let mut segments = headers.iter().filter(|header| header.p_type == libc::PT_LOAD).map(|header| {
                    let start = object.dlpi_addr.wrapping_add(header.p_vaddr);
                    start..start.saturating_add(header.p_memsz)
                });
                if segments.any(|segment| segment.contains(&address)) { 1 } else { -1 }
            }
            // SAFETY: `getauxval` has no preconditions, and `in_program` only compares its last argument.
            unsafe {
                libc::getauxval(libc::AT_SECURE) == 0 && libc::dl_iterate_phdr(Some(in_program), function as *mut libc::c_void) == 1
            }
        }
        _ => {
            let _ = function;
            false
        }
    }
}

/// Ends this process without the exit handlers of its libraries, which may not have been initialized.
pub(crate) fn exit_at_once(status: i32) -> ! {
    cfg_select! {
        // SAFETY: `_exit` has no preconditions.
        target_os = "linux" => unsafe { libc::_exit(status) },
        _ => std::process::exit(status),
    }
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
