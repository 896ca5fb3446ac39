//! Builds the project in the current folder, and finds its component.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::SystemTime;

use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

use super::GRACE;
use crate::failure::{Failure, status};
use crate::lock::child::{self, Running};

/// The project in the current folder.
pub(super) struct Project {
    folder: PathBuf,
    tool: Tool,
    /// The tool while it runs.
    building: Option<Running>,
    /// The component of the last good build.
    built: Option<PathBuf>,
}

#[derive(Clone, Copy)]
enum Tool {
    Script,
    Cargo,
    Npm,
}

impl Project {
    /// # Errors
    /// If the folder has no project.
    pub(super) fn here() -> Result<Self, Failure> {
        let folder = std::env::current_dir().map_err(|why| Failure::system("cannot find the current folder", &why))?;
        let tools = [("build.sh", Tool::Script), ("Cargo.toml", Tool::Cargo), ("package.json", Tool::Npm)];
        let (_, tool) = tools.into_iter().find(|(file, _)| folder.join(file).is_file()).ok_or_else(|| {
            let remedy = "change to the folder of a project, or create one with `bellwether new`";
            Failure::new(status::NO_INPUT, format!("{} has no build.sh, Cargo.toml or package.json: {remedy}", folder.display()))
        })?;
        Ok(Self { folder, tool, building: None, built: None })
    }

    /// Returns the file of the component. The tools print to stderr.
    ///
    /// # Errors
    /// If a tool is missing or fails, or if it has built no component.
    pub(super) async fn build(&mut self) -> Result<PathBuf, Failure> {
        let before = components();
        let component = match self.tool {
            Tool::Script => {
                self.run(&["sh", "build.sh"], std::io::stderr().into()).await?;
                self.written_since(&before)
            }
            Tool::Npm => {
                // npm writes the first file at the end of each installation.
                if modified(Path::new("node_modules/.package-lock.json")) < modified(Path::new("package.json")) {
                    self.run(&["npm", "install", "--no-audit", "--no-fund"], std::io::stderr().into()).await?;
                }
                self.run(&["npm", "run", "build"], std::io::stderr().into()).await?;
                self.written_since(&before)
            }
            Tool::Cargo => {
                let build = ["cargo", "build", "--target", "wasm32-wasip2", "--message-format", "json-render-diagnostics"];
                let messages = self.run(&build, Stdio::piped()).await?;
                self.artifact(&String::from_utf8_lossy(&messages))
            }
        };
        let component = component.map_err(|why| Failure::new(status::NOT_FOUND, format!("the build has {why}")))?;
        Ok(self.built.insert(component).clone())
    }

    /// Ends a build whose future was dropped, with all its processes.
    pub(super) async fn end_build(&mut self) {
        if let Some(tool) = &mut self.building {
            tool.end(GRACE).await;
        }
    }

    /// Runs a tool to its end. Returns its output, if `stdout` is a pipe.
    async fn run(&mut self, words: &[&str], stdout: Stdio) -> Result<Vec<u8>, Failure> {
        let mut command = Command::new(words.first().copied().unwrap_or_default());
        command.args(words.iter().skip(1)).stdin(Stdio::null()).stdout(stdout);
        let (tool, mut printed) = (self.building.insert(Running::spawn(command, false)?), Vec::new());
        if let Some(mut pipe) = tool.take_stdout() {
            pipe.read_to_end(&mut printed).await.map_err(|why| Failure::system("cannot read the output of the build", &why))?;
        }
        let ended = child::exit_status(tool.ended().await?);
        self.building = None;
        let name = words.iter().take_while(|word| !word.starts_with('-')).copied().collect::<Vec<_>>().join(" ");
        if ended == 0 {
            Ok(printed)
        } else {
            Err(Failure::new(ended, format!("the build failed: `{name}` ended with status {ended}")))
        }
    }

    /// The component that a script has written. A script that finds nothing to do writes none.
    fn written_since(&self, before: &Components) -> Result<PathBuf, &'static str> {
        let ranked = components().into_iter().map(|(file, time)| {
            let is_own = self.built.as_ref() == Some(&file) || file.file_stem() == self.folder.file_name();
            (before.get(&file) != Some(&time), is_own, time, file)
        });
        let best = ranked.filter(|(is_written, is_own, ..)| *is_written || *is_own).max();
        best.map(|(.., file)| file).ok_or("written no .wasm file into this folder: let it write the component there")
    }

    /// The component that cargo's messages name.
    fn artifact(&self, messages: &str) -> Result<PathBuf, &'static str> {
        let manifest = self.folder.join("Cargo.toml");
        let messages = messages.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        let own = messages.filter(|message| message["manifest_path"].as_str().map(Path::new) == Some(&manifest));
        let files = own.filter_map(|message| message["filenames"].as_array().cloned()).flatten();
        let files: Vec<_> = files.filter_map(|file| file.as_str().map(PathBuf::from)).filter(|file| is_wasm(file)).collect();
        match &files[..] {
            [file] => Ok(file.strip_prefix(&self.folder).unwrap_or(file).to_owned()),
            [] => Err("made no component: the package of this folder needs `crate-type = [\"cdylib\"]` in [lib], or a `main`"),
            _ => Err("made several components: write a build.sh that copies one of them into this folder"),
        }
    }
}

/// The .wasm files of the current folder, with the times of their last changes.
type Components = BTreeMap<PathBuf, Option<SystemTime>>;

fn components() -> Components {
    let files = fs::read_dir(".").into_iter().flatten().flatten().map(|entry| PathBuf::from(entry.file_name()));
    files.filter(|file| is_wasm(file)).map(|file| (file.clone(), modified(&file))).collect()
}

fn is_wasm(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "wasm")
}

fn modified(file: &Path) -> Option<SystemTime> {
    fs::metadata(file).ok()?.modified().ok()
}
