//! Runs tests while other steps compile. Tests with servers mostly wait, and the compiler can use that time.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::steps::Steps;

/// How many lines of its output the error of a job repeats.
const LAST_LINES: usize = 60;

/// A step whose programs are built already. They must not build anything: the other steps keep the target directory locked.
pub(crate) struct Job {
    pub(crate) title: String,
    pub(crate) commands: Vec<Command>,
}

/// Runs the jobs in turn, and `compile` at the same time with the lowest priority. After a failure, neither starts another step.
pub(crate) fn run_beside(steps: &Steps, jobs: Vec<Job>, compile: impl FnOnce(&Steps) -> Result<()> + Send) -> Result<()> {
    std::thread::scope(|scope| {
        let theirs = steps.clone();
        let compiling = scope.spawn(move || {
            // Only on Linux is this the priority of one thread and its children. A refusal only makes the tests slower.
            #[cfg(target_os = "linux")]
            let _ = rustix::process::nice(19);
            compile(&theirs)
        });
        let tested = jobs.into_iter().try_for_each(|job| job.run(steps));
        match (tested, compiling.join().map_err(|_| anyhow!("a step panicked"))?) {
            (Err(first), Err(second)) => Err(anyhow!("{first:#}\n{second:#}")),
            (tested, compiled) => tested.and(compiled),
        }
    })
}

impl Job {
    /// Prints the output at the end, so that it does not mix with the compiler's.
    pub(crate) fn run(self, steps: &Steps) -> Result<()> {
        steps.step(&self.title, || {
            let name = self.title.replace(|letter: char| !letter.is_alphanumeric(), "-");
            let log = steps.shell().create_dir(steps.target().join("logs"))?.join(format!("{name}.log"));
            Steps::note(&format!("the output goes to {}", log.display()));
            let output = File::create(&log)?;
            let result = self.commands.into_iter().try_for_each(|mut command| {
                let status = command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?).status();
                let program = command.get_program().display();
                let status = status.with_context(|| format!("cannot start {program}"))?;
                ensure!(status.success(), "{program} ended with {status}: see {}", log.display());
                Ok(())
            });
            let printed = fs::read(&log)?;
            let printed = String::from_utf8_lossy(&printed);
            print!("{printed}");
            // Again at the end of the run, because the steps beside this one may print thousands of lines after it.
            result.map_err(|why| anyhow!("{why:#}\n{}", last_lines(&printed)))
        })
    }
}

/// The end of a job's output, where a test program says why its tests have failed.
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
    fn background_run_fails_if_either_side_fails() {
        run(&["true"], Ok(())).unwrap();
        assert_eq!(run(&["true", "false", "true"], Ok(())).unwrap_err().to_string(), "failed: trial");
        assert_eq!(run(&["true"], Err(anyhow!("a lint"))).unwrap_err().to_string(), "a lint");
    }
}
