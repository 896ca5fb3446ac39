//! The files that host processes run.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use bellwether_tests::process;

use crate::settings;

/// Copies of programs and components, so that a build during the run does not change what is deployed.
#[derive(Debug)]
pub(crate) struct Installation {
    host: PathBuf,
    beside: Option<PathBuf>,
    plugin: PathBuf,
    serializer: PathBuf,
    /// The directory for what outlasts the run.
    pub(crate) output: PathBuf,
}

impl Installation {
    /// Takes the files from the target directory in which this program is, unless others are given.
    pub(crate) fn new(beside: Option<&Path>, components: Option<&Path>) -> Result<Self> {
        let program = std::env::current_exe()?;
        let target = program.ancestors().nth(2).context("this program is not in a target directory")?;
        let components = components.map_or_else(|| target.join("wasm32-wasip2/debug"), Path::to_owned);
        Ok(Self {
            host: copy(&program.with_file_name("bellwether-soak-host"))?,
            beside: beside.map(copy).transpose()?,
            plugin: copy(&components.join("test_soak.wasm"))?,
            serializer: copy(&components.join("example_msgpack.wasm"))?,
            output: target.join("soak"),
        })
    }

    pub(crate) fn has_other_release(&self) -> bool {
        self.beside.is_some()
    }

    /// The command that starts a host on a store.
    pub(crate) fn host_command(&self, store: &str, other_release: bool) -> Result<Command> {
        let config = process::directory()?.join("bellwether.toml");
        std::fs::write(&config, settings::config(store, &self.serializer, &self.output.join("code")))?;
        let mut command = Command::new(self.beside.as_ref().filter(|_| other_release).unwrap_or(&self.host));
        command.arg(config).arg(&self.plugin).arg(&self.serializer);
        // Otherwise glibc keeps the memory of large values after they are freed, which looks like a leak.
        command.env("MALLOC_MMAP_THRESHOLD_", "131072");
        Ok(command)
    }
}

fn copy(file: &Path) -> Result<PathBuf> {
    let copy = process::directory()?.join(file.file_name().unwrap_or_default());
    std::fs::copy(file, &copy).with_context(|| format!("cannot copy {}: `cargo xtask soak` builds it", file.display()))?;
    Ok(copy)
}
