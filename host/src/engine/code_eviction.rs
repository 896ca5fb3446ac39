//! Keeps the code cache within its size. It deletes only files that are named as the cache names its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::files::own_files::OwnFolder;

/// The folder around the next three.
pub(super) const CODE: &str = "modules";

/// The folder with the code.
pub(super) const COMPILED: &str = "bellwether-compiled";

/// The folder with the marks of components that have passed their trial.
pub(super) const MARKS: &str = "bellwether-known";

/// The folder with the manifests and components that were pulled from registries.
pub(super) const PULLED: &str = "bellwether-pulled";

/// The least that a file counts for, so that the size also limits the number of marks.
const BLOCK: u64 = 4096;

/// A draft of this age has lost its writer.
const ABANDONED: Duration = Duration::from_hours(1);

/// The code of one part, a mark, or a pulled file.
#[derive(Debug)]
struct Entry {
    file: PathBuf,
    size: u64,
    used: SystemTime,
}

/// Deletes the entries that were not used for the longest time, until the rest fits into `size`. Pulled files have that
/// size once more: code can be compiled again, and must not push out what starts without its registry.
pub(super) fn shrink(folder: &OwnFolder, size: u64) {
    let (mut code, mut pulled, mut drafts) = (Vec::new(), Vec::new(), Vec::new());
    for kind in [COMPILED, MARKS, PULLED] {
        for file in fs::read_dir(folder.path().join(CODE).join(kind)).into_iter().flatten().flatten() {
            let (file, Ok(found)) = (file.path(), file.metadata()) else { continue };
            let Some(used) = found.modified().ok().filter(|_| found.is_file() && is_ours(kind, &file)) else { continue };
            if file.extension().is_none() {
                if kind == PULLED { &mut pulled } else { &mut code }.push(Entry { file, size: found.len().max(BLOCK), used });
            } else if used.elapsed().is_ok_and(|age| age > ABANDONED) {
                drafts.push(file);
            }
        }
    }
    for file in [excess(code, size), excess(pulled, size), drafts].concat() {
        if let Err(why) = folder.remove(&file) {
            tracing::debug!(file = %file.display(), "compiled code is not deleted: {why}");
        }
    }
}

/// The files of the entries that do not fit.
fn excess(mut entries: Vec<Entry>, size: u64) -> Vec<PathBuf> {
    entries.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.used));
    let mut left = size;
    // An entry that is too large by itself does not push all others out.
    entries.retain(|entry| {
        let is_excess = entry.size > left;
        if entry.size <= size {
            left = left.saturating_sub(entry.size);
        }
        is_excess
    });
    entries.into_iter().map(|entry| entry.file).collect()
}

/// Whether a file's name ends with a SHA-256 in hexadecimal digits.
fn is_ours(kind: &str, file: &Path) -> bool {
    let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    // A draft has an extension.
    let name = name.split_once('.').filter(|_| kind != MARKS).map_or(name, |(name, _)| name);
    let digest = name.rsplit_once('-').map_or("", |(_, digest)| digest);
    digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_keeps_what_was_used_last() {
        let evicted = |sizes: [u64; 3]| {
            let entry = |(name, size, used): (&str, u64, u64)| Entry {
                file: name.into(),
                size,
                used: SystemTime::UNIX_EPOCH + Duration::from_secs(used),
            };
            let entries = [("old", sizes[0], 1), ("middle", sizes[1], 2), ("new", sizes[2], 3)].map(entry);
            excess(entries.into(), 10).iter().map(|file| file.display().to_string()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(evicted([3, 3, 4]), "");
        assert_eq!(evicted([4, 3, 4]), "old");
        assert_eq!(evicted([1, 7, 4]), "middle old");
        assert_eq!(evicted([3, 3, 11]), "new");
    }
}
