//! Notices edits of the project in the current folder.
//!
//! It compares the files from time to time. Unlike notifications of the system, that also works on mounted and shared folders.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ignore::WalkBuilder;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use tokio::time::sleep;

use crate::new;

/// The pause between two looks at the files.
const PAUSE: Duration = Duration::from_millis(200);

/// What builds, editors and shells write in any project, whatever its `.gitignore` says.
const NO_SOURCES: &str =
    "/target/ node_modules/ __pycache__/ *.egg-info/ /*.wasm Cargo.lock package-lock.json *~ \\#*# *.log nohup.out";

/// If a file changes during this number of builds in a row, the build is probably the cause.
const SUSPECT: u32 = 3;

/// The files of the project, as they were when a change was last reported.
pub(super) struct Sources {
    seen: Versions,
    never: Gitignore,
    /// Whether the `.gitignore` files of the repository above this folder count.
    in_repository: bool,
    /// The file of the last change, and how many builds in a row it has changed in.
    repeated: (PathBuf, u32),
}

/// The time, the size and the inode of each file.
type Versions = BTreeMap<PathBuf, (Option<SystemTime>, u64, u64)>;

impl Sources {
    pub(super) fn here() -> Self {
        let mut never = GitignoreBuilder::new(".");
        let usual = if Path::new(".gitignore").exists() { "" } else { new::IGNORED };
        for line in NO_SOURCES.split(' ').chain(usual.lines()) {
            // The lines are constants, and valid.
            let _ = never.add_line(None, line);
        }
        let never = never.build().unwrap_or_else(|_| Gitignore::empty());
        let in_repository = std::env::current_dir().is_ok_and(|here| here.ancestors().any(|folder| folder.join(".git").exists()));
        let mut sources = Self { seen: Versions::new(), never, in_repository, repeated: (PathBuf::new(), 0) };
        // A repository of a home folder often ignores everything.
        sources.in_repository &= !sources.versions().is_empty();
        sources.seen = sources.versions();
        sources
    }

    /// Waits for a change, and returns one of the changed files. Can be dropped and called again without missing one.
    pub(super) async fn changed(&mut self) -> PathBuf {
        let mut earlier = self.versions();
        let during_build = earlier != self.seen;
        loop {
            sleep(PAUSE).await;
            let now = self.versions();
            // An editor saves in several steps, so the files have to stay the same for a moment.
            let changed = now.keys().chain(self.seen.keys()).find(|file| now.get(*file) != self.seen.get(*file));
            if let Some(changed) = changed.filter(|_| now == earlier).cloned() {
                let times = if during_build && changed == self.repeated.0 { self.repeated.1.saturating_add(1) } else { 0 };
                (self.seen, self.repeated) = (now, (changed.clone(), times));
                return changed;
            }
            earlier = now;
        }
    }

    /// Whether the last change looks like the work of the build itself.
    pub(super) fn changes_with_each_build(&self) -> bool {
        self.repeated.1 >= SUSPECT
    }

    fn versions(&self) -> Versions {
        // After `bellwether dev > output`, each message would start a build.
        let outputs: Vec<_> = ["/dev/stdout", "/dev/stderr"].into_iter().filter_map(|name| fs::metadata(name).ok()).collect();
        let never = self.never.clone();
        let mut walk = WalkBuilder::new(".");
        walk.parents(self.in_repository).require_git(self.in_repository).git_global(false).follow_links(true);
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
