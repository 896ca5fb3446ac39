//! Processes for groups of kinds: nothing else uses their memory and their processors, and they cannot take all memory of the machine if a
//! limit fails.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bellwether_tests::process::Process;
use bellwether_tests::wait::PATIENCE;

use crate::compiled::compiled;

/// The environment variables of a child process: the directory of the components, and the file for its table.
const COMPONENTS: &str = "BELLWETHER_TEST_COMPONENTS";
const TABLE: &str = "BELLWETHER_TEST_TABLE";

/// The memory that a child process can allocate, in KiB.
const MEMORY: u32 = 6 << 20;

/// How long a child process may run. It has many steps, and guests with a low priority.
const ALL_STEPS: Duration = PATIENCE.saturating_mul(4);

/// The last line of a table.
const COMPLETE: &str = "complete";

/// A standard stream of a child process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stream {
    Stdout,
    Stderr,
}

/// Runs an ignored test of this program in a process of its own, and prints its table. Nobody reads the stream `unread`.
pub(super) fn run(test: &str, unread: Option<Stream>) {
    let components = compiled("test-hostile");
    let (log, table) = (tempfile::NamedTempFile::new().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let output = |stream| {
        // Both streams append to one file.
        if unread == Some(stream) { Stdio::piped() } else { File::options().append(true).open(log.path()).unwrap().into() }
    };
    let mut command = Command::new("sh");
    command.args(["-c", &format!("ulimit -d {MEMORY}; exec \"$0\" \"$@\"")]).arg(std::env::current_exe().unwrap());
    command.args(["--exact", test, "--ignored", "--nocapture"]);
    command.env(COMPONENTS, components.parent().unwrap()).env(TABLE, table.path());
    // The priorities are a part of what protects the neighbour.
    command.env_remove("BELLWETHER_TEST_USUAL_PRIORITY");
    command.stdin(Stdio::null()).stdout(output(Stream::Stdout)).stderr(output(Stream::Stderr));
    let mut process = Process::spawn(&mut command).unwrap();
    let end = Instant::now() + ALL_STEPS;
    let status = loop {
        match process.child().try_wait().unwrap() {
            None if Instant::now() < end => std::thread::sleep(Duration::from_millis(20)),
            status => break status,
        }
    };
    let table = std::fs::read_to_string(table.path()).unwrap();
    println!("{table}");
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(
        status.is_some_and(|status| status.success()) && table.ends_with(&format!("{COMPLETE}\n")),
        "{test}: {status:?}\n{log}"
    );
}

/// The component of a package, in a child process.
pub(super) fn component_file(package: &str) -> PathBuf {
    let directory = std::env::var_os(COMPONENTS).expect("only other tests start this");
    PathBuf::from(directory).join(package.replace('-', "_")).with_extension("wasm")
}

/// The hostile guest.
pub(super) static GUEST: LazyLock<PathBuf> = LazyLock::new(|| component_file("test-hostile"));

/// Adds a line to the table.
pub(super) fn print(line: &str) {
    use std::io::Write;
    let file = std::env::var_os(TABLE).expect("only other tests start this");
    writeln!(File::options().append(true).open(file).unwrap(), "{line}").unwrap();
}

/// Ends a child process that has done everything. It cannot return to the test harness, whose output may have no reader.
pub(super) fn end() -> ! {
    print(COMPLETE);
    std::process::exit(0)
}
