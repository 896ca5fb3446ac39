//! Child processes, and the shell that kills them if this process ends early.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::{Context, Result, anyhow, bail};

pub use crate::ports::free_port;

/// Keeps a list of processes. When its input ends, it kills them and removes the directory. It ignores signals that are sent to
/// the whole process group.
const REAPER: &str = r#"
trap '' INT TERM HUP
pids=' '
while read -r what pid; do
  if [ "$what" = add ]; then
    pids="$pids$pid "
  else
    case "$pids" in *" $pid "*) pids="${pids%% $pid *} ${pids#* $pid }";; esac
  fi
done
for pid in $pids; do kill -KILL "$pid" 2>/dev/null; done
rm -rf -- "$0"
"#;

/// A running process, killed when dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
}

impl Process {
    /// Starts a program that writes its output to a file in `dir`.
    pub(crate) fn start(program: &str, arguments: &[String], dir: &Path) -> Result<Self> {
        let log = File::options().create(true).append(true).open(dir.join("log"))?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir(dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // Cargo sets it for the compiler, and Redis has the same allocator.
        Self::spawn(command.env_remove("MALLOC_CONF"))
    }

    /// Starts a process.
    ///
    /// # Errors
    /// If the program is not installed, or cannot be started.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let reaper = reaper()?;
        let program = command.get_program().display().to_string();
        let child = command.spawn().map_err(|why| match why.kind() {
            std::io::ErrorKind::NotFound => anyhow!("{program} is not installed: `cargo xtask test` installs it, or says how to"),
            _ => anyhow!("{program} cannot be started: {why}"),
        })?;
        reaper.notify("add", child.id())?;
        Ok(Self { child })
    }

    /// The child process, to take its pipes or to wait for it.
    pub fn child(&mut self) -> &mut Child {
        &mut self.child
    }

    /// Fails if the process has ended.
    pub(crate) fn check(&mut self, dir: &Path) -> Result<()> {
        match self.child.try_wait()? {
            None => Ok(()),
            Some(status) => {
                let log = std::fs::read_to_string(dir.join("log")).unwrap_or_default();
                bail!("the server ended at once ({status}):\n{log}")
            }
        }
    }

    /// Sends a signal, such as `STOP` or `CONT`.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn signal(&self, name: &str) -> Result<()> {
        let status = Command::new("sh").arg("-c").arg(format!("kill -{name} {}", self.child.id())).status()?;
        if status.success() { Ok(()) } else { bail!("the signal {name} was not delivered") }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended by itself, and `drop` cannot report other errors.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = reaper().and_then(|reaper| reaper.notify("remove", self.child.id()));
    }
}

/// Creates a directory that is removed when this process ends.
///
/// # Errors
/// If it cannot be created.
pub fn directory() -> Result<PathBuf> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let dir = reaper()?.root.join(NEXT.fetch_add(1, Ordering::Relaxed).to_string());
    std::fs::create_dir(&dir)?;
    Ok(dir)
}

struct Reaper {
    root: PathBuf,
    input: Mutex<ChildStdin>,
}

impl Reaper {
    fn start() -> Result<Self> {
        let root = tempfile::Builder::new().prefix("bellwether-").tempdir()?.keep();
        let mut shell = Command::new("sh").arg("-c").arg(REAPER).arg(&root).stdin(Stdio::piped()).spawn().context("no shell")?;
        let input = shell.stdin.take().context("the shell has no input")?;
        Ok(Self { root, input: Mutex::new(input) })
    }

    fn notify(&self, what: &str, pid: u32) -> Result<()> {
        let mut input = self.input.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(input, "{what} {pid}").context("the shell that ends processes is gone")
    }
}

fn reaper() -> Result<&'static Reaper> {
    static REAPER: OnceLock<std::result::Result<Reaper, String>> = OnceLock::new();
    REAPER.get_or_init(|| Reaper::start().map_err(|why| why.to_string())).as_ref().map_err(|why| anyhow!("{why}"))
}
