//! The rights, types and usual places of files.

use std::fs::{File, Metadata};
use std::io;
use std::path::Path;

/// Creates a file that only its owner can read, from its first moment on. It fails if the file exists.
#[cfg(not(windows))]
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

/// The same on Windows, where the standard library would give it the rights of its folder.
#[cfg(windows)]
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    use std::os::windows::ffi::OsStrExt as _;
    use std::os::windows::io::FromRawHandle as _;
    use std::ptr::null_mut;

    use windows_sys::Win32::Foundation::{GENERIC_WRITE, INVALID_HANDLE_VALUE, LocalFree};
    use windows_sys::Win32::Security::Authorization::{ConvertStringSecurityDescriptorToSecurityDescriptorW, SDDL_REVISION_1};
    use windows_sys::Win32::Security::SECURITY_ATTRIBUTES;
    use windows_sys::Win32::Storage::FileSystem::{CREATE_NEW, CreateFileW, FILE_ATTRIBUTE_NORMAL, FILE_SHARE_DELETE};

    // This fails for a path with a NUL.
    let path = std::path::absolute(path)?;
    let (folder, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidFilename)?;
    // The canonical form can have more than 260 characters.
    let name: Vec<u16> = folder.canonicalize()?.join(name).as_os_str().encode_wide().chain([0]).collect();
    // It inherits nothing (P), and allows (A) full access (FA) to the owner (OW).
    let rights = windows_sys::w!("D:P(A;;FA;;;OW)");
    let size = size_of::<SECURITY_ATTRIBUTES>().try_into().map_err(io::Error::other)?;
    let mut descriptor = null_mut();
    // SAFETY: both texts end with a NUL and outlive the calls. The descriptor is used only after the first call has allocated it, and
    // is freed once, after its last use. A valid handle is new, so the file is its only owner.
    unsafe {
        if ConvertStringSecurityDescriptorToSecurityDescriptorW(rights, SDDL_REVISION_1, &raw mut descriptor, null_mut()) == 0 {
            return Err(io::Error::last_os_error());
        }
        let security = SECURITY_ATTRIBUTES { nLength: size, lpSecurityDescriptor: descriptor, bInheritHandle: 0 };
        // A draft is renamed while it is open, which needs this kind of sharing.
        let handle = CreateFileW(
            name.as_ptr(),
            GENERIC_WRITE,
            FILE_SHARE_DELETE,
            &raw const security,
            CREATE_NEW,
            FILE_ATTRIBUTE_NORMAL,
            null_mut(),
        );
        let file =
            if handle == INVALID_HANDLE_VALUE { Err(io::Error::last_os_error()) } else { Ok(File::from_raw_handle(handle)) };
        LocalFree(descriptor);
        file
    }
}

/// Whether it is a terminal, another device of characters, or a pipe.
pub(crate) fn is_stream(found: &Metadata) -> bool {
    cfg_select! {
        unix => {
            use std::os::unix::fs::FileTypeExt as _;
            found.file_type().is_char_device() || found.file_type().is_fifo()
        }
        _ => {
            let _ = found;
            false
        }
    }
}

/// Sets the time of a file's last change to now.
pub(crate) fn touch(file: &Path) -> io::Result<()> {
    // Windows needs a handle that may write. Elsewhere, the owner can also touch a read-only file.
    File::options().read(true).write(cfg!(windows)).open(file)?.set_modified(std::time::SystemTime::now())
}

/// Where the programs of this user keep their caches.
pub(crate) fn user_cache_directory() -> Option<std::path::PathBuf> {
    let variable = |name| std::env::var_os(name).map(std::path::PathBuf::from).filter(|path| path.is_absolute());
    let in_home = |folder| std::env::home_dir().filter(|home| home.is_absolute()).map(|home| home.join(folder));
    if cfg!(windows) {
        variable("LOCALAPPDATA")
    } else {
        variable("XDG_CACHE_HOME").or_else(|| in_home(if cfg!(target_os = "macos") { "Library/Caches" } else { ".cache" }))
    }
}
