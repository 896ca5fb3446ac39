//! Tells that a file is unchanged, without reading it.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Some file systems round the time of a change down by this much.
const COARSEST_CLOCK: Duration = Duration::from_secs(2);

/// What changes with the content of a file. `cp -p` and `rsync` keep the time of the modification, but not that of the inode's change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileVersion {
    inode: (u64, u64),
    length: u64,
    modified: SystemTime,
    changed: SystemTime,
}

impl FileVersion {
    /// `None` for anything but a file, such as a reference or a pipe.
    pub(super) fn of(file: &Path) -> Option<Self> {
        let file = file.metadata().ok().filter(std::fs::Metadata::is_file)?;
        let changed = UNIX_EPOCH.checked_add(Duration::new(file.ctime().try_into().ok()?, file.ctime_nsec().try_into().ok()?))?;
        Some(Self { inode: (file.dev(), file.ino()), length: file.len(), modified: file.modified().ok()?, changed })
    }

    /// `None` also for a file that is so new that a further change could have the same version.
    pub(super) fn settled(file: &Path) -> Option<Self> {
        Self::of(file).filter(|version| version.changed.elapsed().is_ok_and(|age| age > COARSEST_CLOCK))
    }
}
