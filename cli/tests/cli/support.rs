//! Runs the program and checks the outcome.

use std::io::{self, ErrorKind, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use bellwether_tests::Server;
use bellwether_tests::wait::{BEFORE_TIMEOUTS, PATIENCE};

/// The path of the program.
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_bellwether");

/// The program, without inherited variables that could change its behaviour.
pub(crate) fn bellwether(args: &[&str]) -> Command {
    // Tests in the background of a script or under perf start with some signals ignored, and the program keeps them ignored.
    let mut command = if cfg!(target_os = "linux") {
        let mut command = Command::new("env");
        command.args(["--default-signal=HUP,INT,QUIT,TSTP,TTIN,TTOU,USR2", PROGRAM]);
        command
    } else {
        Command::new(PROGRAM)
    };
    // In the foreground of a terminal, the program would not give its command a process group of its own.
    command.process_group(0);
    command.args(args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    for variable in [
        "BELLWETHER_STORE",
        "BELLWETHER_PASSWORD",
        "BELLWETHER_PASSWORD_FILE",
        "BELLWETHER_LOCK_STORE",
        "BELLWETHER_PREFIX",
        "BELLWETHER_CONFIG",
        "BELLWETHER_LOG",
        "BELLWETHER_LOG_FORMAT",
        "BELLWETHER_GUEST_PRIORITY",
        "BELLWETHER_ALLOW_LOCK_EVICTION",
        "BELLWETHER_HELD",
        "BELLWETHER_TOKEN",
    ] {
        command.env_remove(variable);
    }
    for (variable, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"OTEL_")) {
        command.env_remove(variable);
    }
    for variable in ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"] {
        command.env_remove(variable).env_remove(variable.to_lowercase());
    }
    command
}

/// A script of the shell that finds the program as `bellwether`, and ends at the first failure.
pub(crate) fn shell(script: &str) -> Command {
    let path = format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    for (variable, _) in bellwether(&[]).get_envs() {
        shell.env_remove(variable);
    }
    shell.args(["-ec", script]).env("PATH", path).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

/// The blocks of a language in one section of a guide.
pub(crate) fn guide_blocks<const N: usize>(guide: &str, heading: &str, language: &str) -> [String; N] {
    let page = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(guide)).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let blocks = section.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(language));
    blocks.map(|code| code.trim().to_owned()).collect::<Vec<_>>().try_into().unwrap()
}

/// A new server for one test.
pub(crate) fn redis() -> Server {
    Server::start().expect("redis-server is installed")
}

/// Whether the server has this key.
pub(crate) fn has(redis: &Server, key: &str) -> bool {
    redis.command::<u64>(&["EXISTS", key]).expect("the server answers") == 1
}

/// How a run of the program ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) status: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Ended {
    pub(crate) fn of(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).expect("this output is text");
        Self {
            status: output.status.code().expect("no signal ended it"),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }

    /// The output of a run that succeeded and printed nothing on stderr, except that a component had to be compiled.
    pub(crate) fn ok(self) -> String {
        let printed = self.stderr.lines().find(|line| !line.contains("compiling it, which takes a while"));
        assert_eq!((self.status, printed), (0, None), "{self:?}");
        self.stdout
    }

    /// The error message of a run that failed with this status and printed nothing on stdout.
    pub(crate) fn failed(self, status: i32) -> String {
        assert_eq!((self.status, self.stdout.as_str()), (status, ""), "{self:?}");
        self.stderr
    }
}

/// Runs the program to its end.
pub(crate) fn run(args: &[&str]) -> Ended {
    Ended::of(bellwether(args).output().expect("the program starts"))
}

/// Runs the program on a store.
pub(crate) fn on(store: &str, args: &[&str]) -> Ended {
    Ended::of(bellwether(args).env("BELLWETHER_STORE", store).output().expect("the program starts"))
}

/// Runs the program on a store with this standard input, and returns its raw output.
pub(crate) fn feed(store: &str, args: &[&str], input: &[u8]) -> Output {
    let mut child = bellwether(args).env("BELLWETHER_STORE", store).stdin(Stdio::piped()).spawn().expect("the program starts");
    let mut stdin = child.stdin.take().expect("it is piped");
    // A program that does not read its input may have ended already.
    let written = stdin.write_all(input).map_err(|why| why.kind());
    assert!(matches!(written, Ok(()) | Err(ErrorKind::BrokenPipe)), "{written:?}");
    drop(stdin);
    child.wait_with_output().expect("the program ends")
}

/// Starts the program on a store.
pub(crate) fn start(store: &str, args: &[&str]) -> Child {
    bellwether(args).env("BELLWETHER_STORE", store).spawn().expect("the program starts")
}

/// Closes the program's standard input, and waits for its end.
pub(crate) fn finish(child: Child) -> Ended {
    Ended::of(child.wait_with_output().expect("the program ends"))
}

/// Sends a request of HTTP 1.0, whose response ends with the connection.
pub(crate) fn http_request(address: &str, path: &str) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: example.com\r\n\r\n")?;
    Ok(stream)
}

/// The response to such a request, with its head.
pub(crate) fn http_get(address: &str, path: &str) -> io::Result<String> {
    io::read_to_string(http_request(address, path)?)
}

/// Waits until a condition holds.
pub(crate) fn until(what: &str, so: impl FnMut() -> bool) {
    within(PATIENCE, what, so);
}

/// The same for a condition that a default time-out of the program would also bring about.
pub(crate) fn before_default_timeouts(what: &str, so: impl FnMut() -> bool) {
    within(BEFORE_TIMEOUTS, what, so);
}

fn within(limit: Duration, what: &str, mut so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !so() {
        assert!(began.elapsed() < limit, "not within {limit:?}: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}
