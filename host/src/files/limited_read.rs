//! Reads the files that users name. A wrong name can be that of a huge file, or of a device without an end.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The most bytes of a configuration, a password, certificates or WIT.
const MAX_TEXT: u64 = 64 << 20;

/// Reads a file of one of those kinds.
///
/// # Errors
/// Those of the system, and [`ErrorKind::FileTooLarge`].
pub fn text_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let too_large = || io::Error::new(ErrorKind::FileTooLarge, "it is larger than 64 MiB: check that this is the right file");
    rest(&File::open(path)?, Vec::new(), MAX_TEXT)?.ok_or_else(too_large)
}

/// Adds the rest of a file to its first bytes. `None` if it has more than `max`.
pub(crate) fn rest(file: &File, mut bytes: Vec<u8>, max: u64) -> io::Result<Option<Vec<u8>>> {
    // Pipes and devices report no size.
    let size = file.metadata()?.len();
    if size > max {
        return Ok(None);
    }
    bytes.try_reserve_exact(size.try_into().unwrap_or_default())?;
    file.take(max.saturating_add(1)).read_to_end(&mut bytes)?;
    Ok(Some(bytes).filter(|bytes| bytes.len() as u64 <= max))
}
