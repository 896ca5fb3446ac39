//! Keeps the code cache within its size. It deletes only files with the names that this release and earlier ones give them.

use std::collections::HashMap;
use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::files::own_files::OwnFolder;

/// The folder around the next three. Earlier releases have a folder there for each version of wasmtime.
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

/// The code of one part, a mark, or a pulled file. The code of earlier releases has a second file, with statistics.
#[derive(Debug)]
struct Entry {
    files: Vec<PathBuf>,
    size: u64,
    used: SystemTime,
}

/// Deletes the entries that were not used for the longest time, until the rest fits into `size`. Pulled files have that
/// size once more: code can be compiled again, and must not push out what starts without its registry.
pub(super) fn shrink(folder: &OwnFolder, size: u64) {
    let mut entries = HashMap::<PathBuf, Entry>::new();
    let mut drafts = Vec::new();
    for file in list(&folder.path().join(CODE)).flat_map(|version| list(&version.path())) {
        let (path, Ok(found)) = (file.path(), file.metadata()) else { continue };
        let Some(used) = found.modified().ok().filter(|_| found.is_file() && is_ours(&path)) else { continue };
        if path.extension().is_none_or(|extension| extension == "stats") {
            let entry = entries.entry(path.with_extension("")).or_insert(Entry { files: Vec::new(), size: 0, used });
            entry.size = entry.size.saturating_add(found.len().max(BLOCK));
            entry.used = entry.used.max(used);
            entry.files.push(path);
        } else if used.elapsed().is_ok_and(|age| age > ABANDONED) {
            drafts.push(path);
        }
    }
    let is_pulled = |entry: &Entry| entry.files.iter().any(|file| file.parent().is_some_and(|folder| folder.ends_with(PULLED)));
    let (pulled, code) = entries.into_values().partition(is_pulled);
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
    entries.into_iter().flat_map(|entry| entry.files).collect()
}

fn list(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

/// Whether a file is named by a SHA-256: in hexadecimal digits at its end, or in Base64 for the code of earlier releases.
fn is_ours(file: &Path) -> bool {
    let folder = file.parent().and_then(Path::file_name).and_then(|name| name.to_str()).unwrap_or_default();
    let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if [COMPILED, MARKS, PULLED].contains(&folder) {
        // A draft has an extension.
        let name = name.split_once('.').filter(|_| folder != MARKS).map_or(name, |(name, _)| name);
        let digest = name.rsplit_once('-').map_or("", |(_, digest)| digest);
        return digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
    }
    let (digest, extension) = name.split_once('.').unwrap_or((name, "stats"));
    folder.starts_with("wasmtime-")
        && digest.len() == 43
        && digest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        && (extension == "stats" || extension.starts_with("wip-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_keeps_what_was_used_last() {
        let evicted = |sizes: [u64; 3]| {
            let entry = |(name, size, used): (&str, u64, u64)| Entry {
                files: vec![name.into()],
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
