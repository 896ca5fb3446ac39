//! Notices edits of the project in the current folder.
//!
//! It compares the files from time to time. Unlike notifications of the system, that also works on mounted and shared folders.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use ignore::WalkBuilder;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use tokio::time::sleep;

use crate::new;

/// The pause between two looks at the files.
const PAUSE: Duration = Duration::from_millis(200);

/// What belongs into a repository but is written by builds, and what editors and shells leave behind.
const NO_SOURCES: [&str; 6] = ["Cargo.lock", "package-lock.json", "*~", "\\#*#", "*.log", "nohup.out"];

/// The files of the project, as they were when a change was last reported.
pub(super) struct Sources {
    seen: Versions,
    never: Gitignore,
}

/// The time, the size and the inode of each file.
type Versions = BTreeMap<PathBuf, (Option<SystemTime>, u64, u64)>;

impl Sources {
    pub(super) fn here() -> Self {
        let mut never = GitignoreBuilder::new(".");
        for line in new::IGNORED.lines().chain(NO_SOURCES) {
            // The lines are constants, and valid.
            let _ = never.add_line(None, line);
        }
        let mut sources = Self { seen: Versions::new(), never: never.build().unwrap_or_else(|_| Gitignore::empty()) };
        sources.seen = sources.versions();
        sources
    }

    /// Waits for a change, and returns one of the changed files. Can be dropped and called again without missing one.
    pub(super) async fn changed(&mut self) -> PathBuf {
        let mut earlier = self.versions();
        loop {
            sleep(PAUSE).await;
            let now = self.versions();
            // An editor saves in several steps, so the files have to stay the same for a moment.
            let changed = now.keys().chain(self.seen.keys()).find(|file| now.get(*file) != self.seen.get(*file));
            if let Some(changed) = changed.filter(|_| now == earlier).cloned() {
                self.seen = now;
                return changed;
            }
            earlier = now;
        }
    }

    fn versions(&self) -> Versions {
        // After `bellwether dev > output`, each message would start a build.
        let outputs: Vec<_> = ["/dev/stdout", "/dev/stderr"].into_iter().filter_map(|name| fs::metadata(name).ok()).collect();
        let never = self.never.clone();
        let mut walk = WalkBuilder::new(".");
        walk.parents(false).git_global(false).require_git(false).follow_links(true);
        walk.filter_entry(move |entry| !never.matched(entry.path(), entry.file_type().is_some_and(|it| it.is_dir())).is_ignore());
        let files = walk.build().flatten().filter_map(|entry| {
            let file = entry.metadata().ok().filter(fs::Metadata::is_file)?;
            let is_output = outputs.iter().any(|output| (output.dev(), output.ino()) == (file.dev(), file.ino()));
            let path = entry.path().strip_prefix(".").ok().filter(|_| !is_output)?;
            Some((path.to_owned(), (file.modified().ok(), file.len(), file.ino())))
        });
        files.collect()
    }
}
