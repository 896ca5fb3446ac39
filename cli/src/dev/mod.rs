//! `bellwether dev`: builds the project in the current folder and uses its component, again after each edit.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use bellwether::runtime::{ComponentInfo, ComponentKind};
use clap::{Args, Parser as _};
use futures_util::FutureExt as _;
use rustix::process::Signal;
use tokio::process::Command;
use tokio::time::timeout;

use self::project::Project;
use self::sources::Sources;
use crate::args::Cli;
use crate::debugging::source_lines;
use crate::failure::Failure;
use crate::lock::child::{self, Running};
use crate::output;
use crate::signals::{self, Signals};

mod path_dependencies;
mod project;
mod sources;

/// Builds the project in the current folder and uses its component, again after each edit.
///
/// A plugin is called, an HTTP handler is served, a program is run, and a stage is checked. If a build fails, its error is shown, and the last
/// good build keeps running.
///
/// The build is `sh build.sh` if the folder has that file, or else that of cargo or npm. A change of a file starts it, also in a path
/// dependency. Hidden files, lock files, logs, built files and what `.gitignore` names do not count.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// Builds only once, and ends with the status of the command.
    #[arg(long)]
    once: bool,

    /// What `call`, `serve`, `run` or `check` gets after the component.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<OsString>,
}

const EXAMPLES: &str = "\
Examples:
  bellwether dev 'sell(\"Hamlet\")'                a plugin
  bellwether dev --listen 127.0.0.1:3000         an HTTP handler
  bellwether dev --dir data -- report.json       a program
  bellwether dev                                 a stage";

/// How long a build or a guest has to end by itself. A guest releases its locks in that time.
const GRACE: Duration = Duration::from_secs(5);

/// Performs [`Options`], which it takes from the command line as that was typed.
pub(crate) async fn dev() -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    let mut session = Session { project: Project::here()?, command_line: CommandLine::of(std::env::args_os()), using: None };
    let signal = tokio::select! {
        status = session.run() => return status,
        signal = signals.next() => signal,
    };
    let end_use = async {
        let Some(Use { process, .. }) = &mut session.using else { return };
        // The terminal has sent the signal to a program in its foreground too. A second signal would cut off the release of its locks.
        if process.group().is_none() && signal != Signal::TERM {
            let _ = timeout(GRACE, process.ended()).await;
        }
        process.end(GRACE).await;
    };
    tokio::join!(session.project.end_build(), end_use);
    Ok(signals::exit_status(signal.as_raw()))
}

struct Session {
    project: Project,
    command_line: CommandLine,
    using: Option<Use>,
}

/// The command that uses a build. It is a process of this program, so that it behaves exactly as it does when it is typed.
struct Use {
    command: &'static str,
    component: PathBuf,
    process: Running,
}

impl Session {
    async fn run(&mut self) -> Result<u8, Failure> {
        if self.command_line.once {
            self.build_and_use().await?;
            return self.ended().await.map(|(_, status)| status);
        }
        let mut sources = Sources::here();
        loop {
            if let Err(failure) = self.build_and_use().await {
                output::error(&failure);
                let goes_on = if self.is_using().is_some() { "the last good build keeps running; " } else { "" };
                output::note(&format!("{goes_on}waiting for an edit"));
            }
            let changed = loop {
                tokio::select! {
                    changed = sources.changed() => break changed,
                    ended = self.ended() => match ended? {
                        (_, 0) => output::note("waiting for an edit"),
                        (command, status) => output::note(&format!("`{command}` ended with status {status}; waiting for an edit")),
                    },
                }
            };
            output::note(&format!("{} has changed", changed.display()));
            if sources.changes_with_each_build() {
                output::note(&format!(
                    "if the build or the component writes {}, put that file into .gitignore",
                    changed.display()
                ));
            }
        }
    }

    async fn build_and_use(&mut self) -> Result<(), Failure> {
        let began = Instant::now();
        let component = self.project.build().await?;
        let command = match ComponentInfo::read(&component)?.kind() {
            ComponentKind::Plugin => "call",
            ComponentKind::HttpHandler { .. } => "serve",
            ComponentKind::Guest { .. } => "run",
            // It also says why a component is of no use.
            _ => "check",
        };
        output::note(&format!("built {} in {:.1} s", component.display(), began.elapsed().as_secs_f64()));
        // A reload takes the new build and the configuration. The server keeps its connections and its store in memory.
        if let Some(old) =
            self.is_using().filter(|old| command == "serve" && (old.command, &old.component) == (command, &component))
        {
            old.process.send(Signal::HUP);
            return Ok(());
        }
        if let Some(old) = &mut self.using {
            old.process.end(GRACE).await;
        }
        self.using = Some(Use { process: self.start(command, &component)?, command, component });
        Ok(())
    }

    fn start(&self, command: &str, component: &Path) -> Result<Running, Failure> {
        let program = bellwether::system::program::path().map_err(|why| Failure::system("cannot find this program", &why))?;
        let mut process = Command::new(program);
        process.args(&self.command_line.before).arg(command).args(matches!(command, "run" | "serve").then_some("--explain"));
        process.arg(component).args(&self.command_line.after);
        // `call` and `run` add the lines themselves. The backtraces of handlers and stages are printed by the library.
        if !matches!(command, "call" | "run") && source_lines::are_wanted(component) {
            process.env(source_lines::VARIABLE, "1");
        }
        // Only a program reads the terminal. The others would get Ctrl-C twice if they were in its foreground.
        let is_program = command == "run";
        if !is_program {
            process.stdin(Stdio::null());
        }
        Running::spawn(process, is_program && child::in_foreground())
    }

    /// The command, if it still runs.
    fn is_using(&mut self) -> Option<&Use> {
        let using = self.using.as_mut()?;
        using.process.ended().now_or_never().is_none().then_some(&*using)
    }

    /// Waits until the command ends, and returns its name and status. Never returns if there is none.
    async fn ended(&mut self) -> Result<(&'static str, u8), Failure> {
        let Some(using) = &mut self.using else { return std::future::pending().await };
        let ended = (using.command, child::exit_status(using.process.ended().await?));
        self.using = None;
        Ok(ended)
    }
}

/// The arguments around the word `dev`. They are passed on as they were typed, with the options of every command and with `--`.
#[derive(Debug, PartialEq, Eq)]
struct CommandLine {
    before: Vec<OsString>,
    after: Vec<OsString>,
    once: bool,
}

impl CommandLine {
    /// `all` begins with the name of the program.
    fn of(all: impl IntoIterator<Item = OsString>) -> Self {
        let (mut before, mut after) = (Vec::new(), all.into_iter());
        for arg in after.by_ref() {
            // The word can also be the value of an option, as in `--prefix dev`.
            let is_command = arg == "dev" && Cli::try_parse_from(before.iter().chain([&arg])).is_ok();
            if is_command {
                break;
            }
            before.push(arg);
        }
        let mut after: Vec<_> = after.collect();
        let own = after.iter().take_while(|arg| *arg != "--").position(|arg| arg == "--once");
        let once = own.map(|own| after.remove(own)).is_some();
        Self { before: before.into_iter().skip(1).collect(), after, once }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dev_passes_on_all_arguments_but_its_own() {
        let words = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        let found = CommandLine::of(words("bellwether --prefix dev dev -v --dir dev --once -- --once"));
        assert_eq!(found, CommandLine { before: words("--prefix dev"), after: words("-v --dir dev -- --once"), once: true });
    }
}
