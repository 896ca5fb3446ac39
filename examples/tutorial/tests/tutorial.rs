//! Follows `docs/tutorial.md`: types the commands of its `console` blocks into shells, and compares their outputs with the page.
//!
//! Only the builds are left out. The workspace has built the same code, which `tests/docs` compares with the page.
#![cfg(unix)]

use std::collections::hash_map::{Entry, HashMap};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;
use std::{env, fs, iter, thread};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bellwether_tests::component::{component, target};
use bellwether_tests::process::{directory, free_port};
use bellwether_tests::wait::{BEFORE_TIMEOUTS, PATIENCE, until, with_limit};
use bellwether_tests::{Server, ServerOptions};

#[allow(dead_code, reason = "this test reads one page")]
#[path = "../../../tests/docs/src/markdown.rs"]
mod markdown;

const PAGE: &str = include_str!("../../../docs/tutorial.md");

/// The page's ports. The test uses free ones in their place.
const PORTS: [&str; 7] = ["3000", "7001", "7002", "7003", "7004", "7005", "7006"];

/// The line that follows the output of a command.
const PROMPT: &str = "<the command has ended>";

#[test]
fn docs_tutorial_shows_what_its_commands_print() -> Result<()> {
    let folder = directory()?;
    install(&folder)?;
    let page = with_free_ports(PAGE)?;
    let mut terminals = HashMap::new();
    for block in markdown::parse("docs/tutorial.md", &page).map_err(|why| anyhow!(why))? {
        if let Some(file) = block.marker("file").and_then(|file| file.strip_prefix("examples/tutorial/")) {
            fs::write(folder.join(file), &block.code)?;
        }
        if block.language != "console" {
            continue;
        }
        let name = block.marker("terminal");
        let terminal = match terminals.entry(name.map(str::to_owned)) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(Terminal::open(&folder)?),
        };
        for step in format!("\n{}", block.code.trim_end()).split("\n$ ").skip(1) {
            let (command, shown) = step.split_once('\n').unwrap_or((step, ""));
            // A server in a terminal of its own, or a job in the background, continues after its output.
            let continues = command.ends_with('&') || (name.is_some() && !shown.is_empty());
            let printed = if continues { terminal.start(command, shown.lines().count()) } else { terminal.run(command) };
            let printed = printed.with_context(|| format!("{}: {command}", block.location))?;
            if !matches(shown, &printed) {
                bail!("{}: {command}\nshown:\n{shown}\nprinted:\n{printed}\n{}", block.location, terminal.later_output());
            }
        }
    }
    ensure!(terminals.len() == 3, "the page has three terminals");
    Ok(())
}

#[test]
fn docs_tutorial_call_goes_on_when_its_client_leaves() -> Result<()> {
    let (folder, redis, port) = (directory()?, Server::start()?, free_port()?);
    let _replica = Server::start_with(ServerOptions::following(redis.port()))?;
    until("the replica", || Ok(redis.command::<String>(&["INFO"])?.contains("state=online").then_some(())))?;
    install(&folder)?;
    let mut terminal = Terminal::open(&folder)?;
    terminal.start(&format!("BELLWETHER_STORE={} desks 127.0.0.1:{port}", redis.url()), 1)?;
    let warm = format!("curl -X POST 127.0.0.1:{port}/bakery/take/warm --silent --fail --retry 40 --retry-delay 1");
    ensure!(terminal.run(&warm)? == "1");

    // The call waits at its first write, until the service has closed the connection of its client.
    redis.command::<()>(&["CLIENT", "PAUSE", "60000", "WRITE"])?;
    let mut client = TcpStream::connect(("127.0.0.1", port))?;
    client.write_all(b"POST /bakery/take/pickup HTTP/1.1\r\nhost: desks\r\n\r\n")?;
    until("the call to begin", || Ok((redis.info("blocked_clients")? > 0).then_some(())))?;
    client.shutdown(Shutdown::Write)?;
    ensure!(client.read_to_end(&mut Vec::new())? == 0, "the service has answered");
    redis.command::<()>(&["CLIENT", "UNPAUSE"])?;

    let is_taken = || Ok(redis.command::<bool>(&["EXISTS", "tenant:bakery:cache:last:pickup"])?.then_some(()));
    with_limit(BEFORE_TIMEOUTS, || until("the call to take its number", is_taken))
}

#[test]
fn docs_tutorial_output_differs_only_where_it_is_left_out() {
    assert!(matches("", "") && matches("a …\nc", "a b\nc") && matches("a\n…\nd…", "a\nb\nc\nd"));
    for (shown, printed) in [("", "a"), ("1", "12"), ("a…", "ba"), ("…a", "ab"), ("a…b…c", "ac"), ("a…a", "a")] {
        assert!(!matches(shown, printed), "{shown} matches {printed}");
    }
}

/// Puts the results of the page's builds into the folder.
fn install(folder: &Path) -> Result<()> {
    let program = target()?.join("debug/bellwether");
    ensure!(program.exists(), "{} is missing: `cargo xtask test tutorial` builds it, and runs this test", program.display());
    fs::create_dir(folder.join("src"))?;
    fs::create_dir(folder.join("bin"))?;
    symlink(program, folder.join("bin/bellwether"))?;
    symlink(env!("CARGO_BIN_EXE_example-desks"), folder.join("bin/desks"))?;
    fs::copy(component("example-numbers")?, folder.join("numbers.wasm"))?;
    fs::copy(component("example-readable")?, folder.join("readable.wasm"))?;
    Ok(())
}

/// Replaces whole numbers only, so that one port is not found within the replacement of another.
fn with_free_ports(page: &str) -> Result<String> {
    let free: HashMap<_, _> = PORTS.iter().map(|&port| Ok((port, free_port()?.to_string()))).collect::<Result<_>>()?;
    let is_separator = |letter: char| !letter.is_ascii_digit();
    let parts = page.split_inclusive(is_separator).flat_map(|part| {
        let (number, separator) = part.split_at(part.trim_end_matches(is_separator).len());
        [free.get(number).map_or(number, String::as_str), separator]
    });
    Ok(parts.collect())
}

/// Whether the texts are equal, if each `…` of the page stands for any text.
fn matches(shown: &str, printed: &str) -> bool {
    let Some((start, shown)) = shown.split_once('…') else { return shown == printed };
    let Some(rest) = printed.strip_prefix(start) else { return false };
    (0..=rest.len()).filter_map(|skipped| rest.get(skipped..)).any(|rest| matches(shown, rest))
}

/// A shell. All that it has started ends when its input ends, so also if the test is killed.
///
/// That takes SIGKILL. After SIGTERM, Redis saves its data first, and goes on running if its folder is removed by then.
struct Terminal {
    shell: Child,
    lines: Receiver<String>,
}

impl Terminal {
    fn open(folder: &Path) -> Result<Self> {
        let mut shell = Command::new("bash")
            .current_dir(folder)
            // Neither a proxy nor a configuration of the user may change the commands.
            .env_clear()
            .env("PATH", format!("{}:{}", folder.join("bin").display(), env::var("PATH")?))
            .env("HOME", folder)
            .envs(env::vars_os().filter(|(name, _)| name == "XDG_CACHE_HOME" || name == "BELLWETHER_TEST_USUAL_PRIORITY"))
            // Warnings depend on the speed of the machine.
            .env("BELLWETHER_LOG", "error")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(shell.stdout.take().context("the shell has no output")?);
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut terminal = Self { shell, lines };
        // Unless it writes to a terminal, curl shows its progress.
        terminal.enter("exec 2>&1; trap 'kill -9 0' EXIT; curl() { command curl --no-progress-meter --max-time 60 \"$@\"; }")?;
        Ok(terminal)
    }

    /// Returns all that the command prints.
    fn run(&mut self, command: &str) -> Result<String> {
        self.enter(&format!("{command}; echo '{PROMPT}'"))?;
        self.read(|lines| lines.pop_if(|line| line == PROMPT).is_some())
    }

    /// Leaves the command running, and returns its first lines.
    fn start(&mut self, command: &str, count: usize) -> Result<String> {
        self.enter(&format!("{} &", command.trim_end_matches('&').replace("cargo run --quiet --", "desks")))?;
        self.read(|lines| lines.len() == count)
    }

    /// The lines after those that were read. They can explain a failure: the first line of a panic is empty.
    fn later_output(&self) -> String {
        let lines = iter::from_fn(|| self.lines.recv_timeout(Duration::from_secs(2)).ok());
        lines.take(100).collect::<Vec<_>>().join("\n")
    }

    fn enter(&mut self, line: &str) -> Result<()> {
        Ok(writeln!(self.shell.stdin.as_ref().context("the shell has no input")?, "{line}")?)
    }

    fn read(&self, is_complete: impl Fn(&mut Vec<String>) -> bool) -> Result<String> {
        let mut lines = Vec::new();
        while !is_complete(&mut lines) {
            lines.push(self.lines.recv_timeout(PATIENCE).with_context(|| format!("no more output after {lines:?}"))?);
        }
        Ok(lines.join("\n"))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // A command that hangs would keep the shell from seeing the end of its input. `drop` cannot report errors.
        let _ = Command::new("bash").args(["-c", &format!("kill -9 -- -{}", self.shell.id())]).status();
        let _ = self.shell.wait();
    }
}
