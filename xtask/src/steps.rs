//! How a chore runs its steps: from the workspace's root, announced and timed.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail};
use xshell::{Shell, cmd};

use crate::os::processor_time;
use crate::report::{Outcome, Report, Time, in_words};

/// Runs the steps of one chore. Clones share the report.
#[derive(Clone)]
pub(crate) struct Steps {
    shell: Shell,
    target: PathBuf,
    began: Instant,
    colours: bool,
    /// Whether other steps run at the same time. The system counts the processor time of all of them together.
    overlapping: bool,
    report: Arc<Mutex<Report>>,
}

impl Steps {
    /// Finds the workspace, and makes its root the directory that commands run in.
    pub(crate) fn new() -> Result<Self> {
        let shell = Shell::new().context("cannot tell the current directory")?;
        let root = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .canonicalize()
            .context("the workspace has moved: run `cargo clean -p xtask`")?;
        shell.change_dir(&root);
        // Configuration and environment can move the target directory; this program is in it: <target>/debug/xtask.
        let program = std::env::current_exe().context("cannot tell where this program is")?;
        let target = program
            .ancestors()
            .nth(2)
            .context("this program is not in a target directory: start it as `cargo xtask`")?
            .to_owned();
        let colours = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
        Ok(Self { shell, target, began: Instant::now(), colours, overlapping: false, report: Arc::default() })
    }

    /// A clone for steps that run at the same time as others.
    pub(crate) fn overlapping(&self) -> Self {
        Self { overlapping: true, ..self.clone() }
    }

    /// Does the work for all items at the same time. Each starts with a copy of this shell's directory and variables.
    pub(crate) fn side_by_side<I: Send, T: Send, const N: usize>(
        &self,
        items: [I; N],
        work: impl Fn(&Self, I) -> Result<T> + Sync,
    ) -> [Result<T>; N] {
        std::thread::scope(|scope| {
            let threads = items.map(|item| {
                let (steps, work) = (self.overlapping(), &work);
                scope.spawn(move || work(&steps, item))
            });
            threads.map(|thread| thread.join().unwrap_or_else(|_| Err(anyhow!("a step panicked"))))
        })
    }

    /// Runs commands from the workspace's root.
    pub(crate) fn shell(&self) -> &Shell {
        &self.shell
    }

    /// The directory that cargo builds into.
    pub(crate) fn target(&self) -> &Path {
        &self.target
    }

    /// Announces a step and runs it; its failure is named after it.
    pub(crate) fn step<T>(&self, title: &str, step: impl FnOnce() -> Result<T>) -> Result<T> {
        self.say(title);
        let (began, before) = (Instant::now(), processor_time().filter(|_| !self.overlapping));
        let done = step().with_context(|| format!("failed: {title}"));
        let processor = before.and_then(|before| processor_time()?.checked_sub(before));
        let time = Time { elapsed: began.elapsed(), processor };
        self.report().add(title, if done.is_ok() { Outcome::Passed(time) } else { Outcome::Failed(time) });
        Self::note(&format!("{title}: {time}"));
        done
    }

    /// Notes a step that cannot run here.
    pub(crate) fn skip(&self, title: &str, why: &str) {
        self.say(&format!("skipped {title}: {why}"));
        self.report().add(title, Outcome::Skipped(why.to_owned()));
    }

    /// Ends a run of checks with the table of its steps. With `strict`, a skipped step is an error.
    pub(crate) fn finish(&self, result: Result<()>, strict: bool) -> Result<()> {
        self.say(&format!("the run took {}", Time { elapsed: self.began.elapsed(), processor: processor_time() }));
        eprint!("{}", self.report());
        result?;
        self.say(&self.report().verdict(strict)?);
        Ok(())
    }

    fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prints a headline.
    pub(crate) fn say(&self, text: &str) {
        let (bold, plain) = if self.colours { ("\x1b[1;32m", "\x1b[0m") } else { ("", "") };
        eprintln!("{bold}==> {text}{plain}");
    }

    /// Prints a remark below a headline.
    pub(crate) fn note(text: &str) {
        eprintln!("    {text}");
    }

    /// How long the chore has been running, in words.
    pub(crate) fn elapsed(&self) -> String {
        in_words(self.began.elapsed())
    }

    /// The hash of the commit that an option of the command line names.
    pub(crate) fn commit_id(&self, option: &str, name: &str) -> Result<String> {
        let revision = format!("{name}^{{commit}}");
        cmd!(self.shell, "git rev-parse --quiet --verify --short=12 --end-of-options {revision}").read().ok().with_context(|| {
            format!("{name:?} is not a commit of this checkout: give {option} a hash, a branch or a tag, or fetch the history")
        })
    }

    /// Whether a program can be found and started with these arguments, and says that all is well.
    pub(crate) fn works(&self, program: &str, args: &[&str]) -> bool {
        let command = cmd!(self.shell, "{program} {args...}").quiet().ignore_status().ignore_stderr();
        command.output().is_ok_and(|output| output.status.success())
    }
}

/// Joins the results of steps that do not depend on each other. All of them run, and the error has every failure.
pub(crate) fn all(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let failures: Vec<_> = results.into_iter().filter_map(Result::err).map(|why| format!("{why:#}")).collect();
    if failures.is_empty() { Ok(()) } else { bail!("{}", failures.join("\n\n")) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn steps_after_a_failure_run_and_every_failure_is_reported() {
        let steps = Steps::new().unwrap();
        let outcomes = [("first", false), ("second", true), ("third", false)];
        let results =
            outcomes.iter().map(|(title, passes)| steps.step(title, || if *passes { Ok(()) } else { bail!("a fault") }));
        assert_eq!(all(results).unwrap_err().to_string(), "failed: first: a fault\n\nfailed: third: a fault");
        assert_eq!(steps.report().verdict(false).unwrap_err().to_string(), "failed: first; third");
    }

    #[test]
    fn steps_side_by_side_overlap_and_keep_their_own_variables_and_results() {
        let steps = Steps::new().unwrap();
        let _inherited = steps.shell().push_env("GREETING", "hello");
        let both = std::sync::Barrier::new(2);
        let [first, second] = steps.side_by_side(["first", "second"], |steps, name| {
            let _own = steps.shell().push_env("NAME", name);
            both.wait();
            let printed = cmd!(steps.shell(), "sh -c 'echo $GREETING $NAME'").read()?;
            steps.step(name, || if name == "first" { bail!("{printed}") } else { Ok(printed) })
        });
        assert_eq!(format!("{:#}", first.unwrap_err()), "failed: first: hello first");
        assert_eq!(second.unwrap(), "hello second");
        assert_eq!(steps.report().verdict(false).unwrap_err().to_string(), "failed: first");
    }
}
