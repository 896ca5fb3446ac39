//! Notices edits of the project in the current folder, and of its path dependencies.
//!
//! It compares the files from time to time. Unlike notifications of the system, that also works on mounted and shared folders.

use std::collections::BTreeMap;
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use ignore::WalkBuilder;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use tokio::time::sleep;

use super::path_dependencies;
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
    /// The canonical path of the project.
    project: PathBuf,
    trees: Vec<Tree>,
    /// The file of the last change, and how many builds in a row it has changed in.
    repeated: (PathBuf, u32),
}

/// The time, the size and the inode of each file.
type Versions = BTreeMap<PathBuf, (Option<SystemTime>, u64, u64)>;

impl Sources {
    pub(super) fn here() -> Self {
        let project = fs::canonicalize(".").unwrap_or_else(|_| ".".into());
        let mut sources = Self { seen: Versions::new(), project, trees: Vec::new(), repeated: (PathBuf::new(), 0) };
        sources.look_again();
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
                self.repeated = (changed.clone(), times);
                self.look_again();
                return new::relative(&self.project, &changed);
            }
            earlier = now;
        }
    }

    /// Whether the last change looks like the work of the build itself.
    pub(super) fn changes_with_each_build(&self) -> bool {
        self.repeated.1 >= SUSPECT
    }

    /// Each edit can add or remove a dependency.
    fn look_again(&mut self) {
        let roots = path_dependencies::of(&self.project).into_iter().chain([self.project.clone()]);
        self.trees = roots.map(|root| Tree::new(root, &self.project)).collect();
        self.seen = self.versions();
    }

    fn versions(&self) -> Versions {
        self.trees.iter().flat_map(|tree| tree.versions(&self.project)).collect()
    }
}

/// The project, or one of its dependencies.
struct Tree {
    root: PathBuf,
    never: Gitignore,
    /// Whether the `.gitignore` files of the repository above the root count.
    in_repository: bool,
}

impl Tree {
    fn new(root: PathBuf, project: &Path) -> Self {
        let mut never = GitignoreBuilder::new(&root);
        let usual = match (root == project, root.join(".gitignore").exists()) {
            (true, true) => "",
            (true, false) => new::IGNORED,
            // pip builds a dependency in that one's folder.
            (false, _) => "/build/",
        };
        for line in NO_SOURCES.split(' ').chain(usual.lines()) {
            // The lines are constants, and valid.
            let _ = never.add_line(None, line);
        }
        let never = never.build().unwrap_or_else(|_| Gitignore::empty());
        let in_repository = root.ancestors().any(|folder| folder.join(".git").exists());
        let mut tree = Self { root, never, in_repository };
        // A repository of a home folder often ignores everything.
        tree.in_repository &= !tree.versions(project).is_empty();
        tree
    }

    fn versions(&self, project: &Path) -> Versions {
        // After `bellwether dev > output`, each message would start a build.
        let outputs = [io::stdout().as_fd().try_clone_to_owned(), io::stderr().as_fd().try_clone_to_owned()];
        let outputs: Vec<_> = outputs.into_iter().flat_map(|output| fs::File::from(output?).metadata()).collect();
        let (never, project) = (self.never.clone(), project.to_owned());
        let mut walk = WalkBuilder::new(&self.root);
        walk.parents(self.in_repository).require_git(self.in_repository).git_global(false).follow_links(true);
        // The project can lie within a dependency, and has its own rules. The filter is not asked about the root.
        walk.filter_entry(move |entry| {
            entry.path() != project && !never.matched(entry.path(), entry.file_type().is_some_and(|it| it.is_dir())).is_ignore()
        });
        let files = walk.build().flatten().filter_map(|entry| {
            let file = entry.metadata().ok().filter(fs::Metadata::is_file)?;
            let is_output = outputs.iter().any(|output| (output.dev(), output.ino()) == (file.dev(), file.ino()));
            (!is_output).then(|| (entry.into_path(), (file.modified().ok(), file.len(), file.ino())))
        });
        files.collect()
    }
}
