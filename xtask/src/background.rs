//! Runs tests while other steps compile. Tests with servers mostly wait, and the compiler can use that time.

use std::fs::File;
use std::io::Read as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::steps::{Steps, all};
use crate::{os, progress};

/// How many lines of its output the error of a command repeats.
const LAST_LINES: usize = 60;

/// A step whose programs are built already. They must not build anything: the other steps keep the target directory locked.
pub(crate) struct Job {
    pub(crate) title: String,
    pub(crate) commands: Vec<Command>,
}

/// Runs the jobs in turn, and `compile` at the same time with the lowest priority.
pub(crate) fn run_beside(steps: &Steps, jobs: Vec<Job>, compile: impl FnOnce(&Steps) -> Result<()> + Send) -> Result<()> {
    let (ours, theirs) = (steps.overlapping(), steps.overlapping());
    std::thread::scope(|scope| {
        let compiling = scope.spawn(move || {
            os::lower_thread_priority();
            compile(&theirs)
        });
        let tested = all(jobs.into_iter().map(|job| job.run(&ours)));
        all([tested, compiling.join().unwrap_or_else(|_| Err(anyhow!("a step panicked")))])
    })
}

impl Job {
    /// Runs all commands, also after one has failed. Prints the output of each at its end, so that it does not mix with the compiler's.
    pub(crate) fn run(self, steps: &Steps) -> Result<()> {
        steps.step(&self.title, || {
            let name = self.title.replace(|letter: char| !letter.is_alphanumeric(), "-");
            let log = steps.shell().create_dir(steps.target().join("logs"))?.join(format!("{name}.log"));
            Steps::note(&format!("the output goes to {}", log.display()));
            let (output, mut unread) = (File::create(&log)?, File::open(&log)?);
            let results = self.commands.into_iter().map(|mut command| {
                let status = command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?).status();
                let program = command.get_program().display();
                let status = status.with_context(|| format!("cannot start {program}"))?;
                let mut printed = Vec::new();
                unread.read_to_end(&mut printed)?;
                let printed = String::from_utf8_lossy(&printed);
                print!("{printed}");
                // Again at the end of the run, because other steps may print thousands of lines after it.
                ensure!(status.success(), "{program} ended with {status}: see {}\n{}", log.display(), last_lines(&printed));
                Ok(())
            });
            progress::show(&self.title, &log, || all(results))
        })
    }
}

/// The end of a command's output, where a test program says why its tests have failed.
fn last_lines(printed: &str) -> &str {
    let begin = printed.rmatch_indices('\n').nth(LAST_LINES).map_or(0, |(at, _)| at + 1);
    printed.get(begin..).unwrap_or(printed)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn run(programs: &[&str], compiled: Result<()>) -> Result<()> {
        let job = Job { title: "trial".into(), commands: programs.iter().map(Command::new).collect() };
        run_beside(&Steps::new()?, vec![job], |_| compiled)
    }

    #[test]
    fn background_failure_ends_with_the_last_lines_of_the_output() {
        let mut command = Command::new("sh");
        command.args(["-c", "seq 100; false"]);
        let why = Job { title: "counting".into(), commands: vec![command] }.run(&Steps::new().unwrap()).unwrap_err();
        let why = format!("{why:#}");
        assert!(why.contains(".log\n41\n") && why.ends_with("\n100\n"), "{why}");
    }

    #[test]
    fn background_failure_keeps_no_other_program_from_running() {
        let failing = |word: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", "echo printed $0; false", word]);
            command
        };
        let job =
            |title: &str, words: &[&str]| Job { title: title.into(), commands: words.iter().map(|it| failing(it)).collect() };
        let jobs = vec![job("failing twice", &["a", "b"]), job("failing later", &["c"])];
        let why = run_beside(&Steps::new().unwrap(), jobs, |_| Err(anyhow!("printed d"))).unwrap_err().to_string();
        let printed: Vec<_> = why.lines().filter_map(|line| line.strip_prefix("printed ")).collect();
        assert_eq!(printed, ["a", "b", "c", "d"], "{why}");
    }

    #[test]
    fn background_run_fails_if_either_side_fails() {
        run(&["true"], Ok(())).unwrap();
        assert!(run(&["true", "false", "true"], Ok(())).unwrap_err().to_string().starts_with("failed: trial: false ended"));
        assert_eq!(run(&["true"], Err(anyhow!("a lint"))).unwrap_err().to_string(), "a lint");
    }
}
