//! `top` in a real terminal, which is tmux, on real servers.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bellwether::Runtime;
use bellwether::lock::Guard;
use bellwether::store::StoreBuilder;
use bellwether_tests::commands::Counting;
use bellwether_tests::process::{Process, directory};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Server, ServerOptions};

use crate::metrics::free_port;
use crate::shared::component;
use crate::support::{PROGRAM, bellwether, http_get, on, redis, run, until};

/// A shell in a tmux of its own.
struct Terminal {
    folder: PathBuf,
    _tmux: Process,
}

impl Terminal {
    fn open() -> Self {
        let folder = directory().unwrap();
        let mut tmux = Command::new("tmux");
        tmux.env_clear().envs([("PATH", std::env::var("PATH").unwrap().as_str()), ("LANG", "C.UTF-8")]).current_dir(&folder);
        let tmux = Process::spawn(tmux.args(["-u", "-D", "-f", "/dev/null", "-S", "socket"]).stdin(Stdio::null())).unwrap();
        let terminal = Self { folder, _tmux: tmux };
        let mut shell = vec!["new-session", "-d", "-x", "140", "-y", "40", "env"];
        // Only the env of GNU can undo that signals were ignored at the start of the tests.
        shell.extend(cfg!(target_os = "linux").then_some("--default-signal"));
        shell.extend(["PS1=$ ", "BASH_SILENCE_DEPRECATION_WARNING=1", "bash", "--norc", "--noediting"]);
        until("tmux has a window", || terminal.client(&shell).output().unwrap().status.success());
        terminal
    }

    /// Opens one, and starts `top` there.
    fn top(args: &str) -> Self {
        let terminal = Self::open();
        terminal.start(args);
        terminal
    }

    /// Starts `top`. When it ends, the shell prints its status, and whether the terminal's modes are as before.
    fn start(&self, args: &str) {
        let top = format!("sh -c 'echo $$ >pid; exec {PROGRAM} top --interval 100ms {args}'");
        let modes = "[ $(stty -g) = $modes ] && echo restored || echo changed";
        self.keys(&[&format!("modes=$(stty -g); {top}; echo \"status $? $({modes})\""), "Enter"]);
        self.shows(" bellwether top ");
    }

    fn client(&self, args: &[&str]) -> Command {
        let mut client = Command::new("tmux");
        client.current_dir(&self.folder).args(["-u", "-N", "-S", "socket"]).args(args);
        client
    }

    fn tmux(&self, args: &[&str]) -> String {
        let output = self.client(args).output().unwrap();
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn keys(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }

    fn pid(&self) -> String {
        std::fs::read_to_string(self.folder.join("pid")).unwrap().trim().to_owned()
    }

    /// Waits until the screen is so, and returns it.
    #[track_caller]
    fn until(&self, what: &str, mut so: impl FnMut(&str) -> bool) -> String {
        let began = Instant::now();
        loop {
            let screen = self.tmux(&["capture-pane", "-p"]);
            if so(&screen) {
                return screen;
            }
            assert!(began.elapsed() < PATIENCE, "not within {PATIENCE:?}: {what}\n{screen}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    #[track_caller]
    fn shows(&self, text: &str) -> String {
        self.until(text, |screen| screen.contains(text))
    }

    /// Waits for a line that has all these words.
    #[track_caller]
    fn shows_line(&self, words: &[&str]) -> String {
        let has = |line: &str| words.iter().all(|word| line.split_whitespace().any(|found| found == *word));
        self.until(&words.join(" "), |screen| screen.lines().any(has))
    }

    #[track_caller]
    fn is_restored_with(&self, status: u8) {
        self.shows(&format!("status {status} restored"));
        assert_eq!(self.tmux(&["display-message", "-p", "#{alternate_on} #{cursor_flag}"]), "0 1\n");
    }
}

/// Holds locks with long leases, so that it sends nothing meanwhile.
struct Holder {
    guards: Vec<Guard>,
    tokio: tokio::runtime::Runtime,
}

impl Holder {
    fn of(store: &str, names: impl IntoIterator<Item = String>) -> Self {
        let tokio = tokio::runtime::Runtime::new().unwrap();
        let guards = tokio.block_on(async {
            let (locks, mut guards) =
                (Runtime::builder().store(StoreBuilder::new(store)).build().await.unwrap().locks(), Vec::new());
            for name in names {
                guards.push(locks.lock(&name).lease(Duration::from_hours(1)).acquire().await.unwrap());
            }
            guards
        });
        Self { guards, tokio }
    }

    fn release_first(&mut self) {
        self.tokio.block_on(self.guards.remove(0).release()).unwrap();
    }
}

#[test]
fn top_without_a_terminal_says_what_to_use() {
    let complaint = on("redis://127.0.0.1:1", &["top"]).failed(2);
    assert!(complaint.contains("needs a terminal") && complaint.contains("bellwether locks --json"), "{complaint}");
    assert!(run(&["top", "--metrics", "9464"]).failed(2).contains("HOST:PORT"));
    assert!(run(&["top", "--interval", "1ms"]).failed(2).contains("from 100ms"));
}

#[test]
fn top_follows_holders_and_waiters_and_shows_names_as_text() {
    let redis = redis();
    let terminal = Terminal::top(&format!("--store {}", redis.url()));
    terminal.shows("No lock is held.");
    let mut holder = Holder::of(&redis.url(), ["nightly", "a\u{202e}b"].map(str::to_owned));
    let args = ["lock", "nightly", "--holder", "second", "--store", &redis.url(), "--", "cat"];
    let _waiter = Process::spawn(bellwether(&args).stdin(Stdio::piped())).unwrap();
    terminal.shows("Held locks: 2, waiters: 1");
    let screen = terminal.shows_line(&["nightly", "lock", "all", "1"]);
    let escaped = screen.find(r"a\u{202e}b").expect(&screen);
    assert!(screen.find("nightly").unwrap() < escaped, "the lock with a waiter is first:\n{screen}");
    holder.release_first();
    terminal.shows_line(&["nightly", "second", "0"]);

    for (width, height) in [("1", "1"), ("12", "3"), ("50", "12")] {
        terminal.tmux(&["resize-window", "-x", width, "-y", height]);
    }
    terminal.until("it fits", |screen| screen.contains("second") && !screen.contains("FENCE") && screen.contains("─╮"));
    terminal.tmux(&["resize-window", "-x", "140", "-y", "40"]);
    terminal.shows("FENCE");
}

#[test]
fn top_restores_the_terminal_however_it_ends() {
    let (redis, terminal) = (redis(), Terminal::open());
    let start = || {
        terminal.tmux(&["send-keys", "-R"]);
        terminal.start(&format!("--store {}", redis.url()));
    };
    let signal = |name: &str| assert!(Command::new("kill").args(["-s", name, &terminal.pid()]).status().unwrap().success());
    for key in ["q", "C-c"] {
        start();
        signal("USR1");
        terminal.keys(&[key]);
        terminal.is_restored_with(0);
    }
    for (name, status) in [("TERM", 143), ("INT", 130), ("HUP", 129), ("QUIT", 131)] {
        start();
        signal(name);
        terminal.is_restored_with(status);
    }
    start();
    terminal.keys(&["C-z"]);
    terminal.is_restored_with(148);
    terminal.keys(&["fg", "Enter"]);
    terminal.shows("No lock is held.");
}

#[test]
fn top_ends_when_its_terminal_is_gone_even_without_a_signal() {
    let (redis, terminal) = (redis(), Terminal::open());
    let top = format!("trap '' HUP; ({PROGRAM} top --store {}; echo $? >status)", redis.url());
    terminal.keys(&[&top, "Enter"]);
    terminal.shows("No lock is held.");
    terminal.tmux(&["kill-window"]);
    let status = || std::fs::read_to_string(terminal.folder.join("status")).unwrap_or_default();
    until("it has ended", || status().ends_with('\n'));
    // It notices either that it cannot read, or that it cannot write.
    assert!(["0\n", "71\n"].contains(&status().as_str()), "{}", status());
}

#[test]
fn top_outlives_outages_of_its_store() {
    let mut redis = redis();
    redis.kill();
    let terminal = Terminal::top(&format!("--store {}", redis.url()));
    terminal.shows("Waiting for the store");
    redis.restart().unwrap();
    let _holder = Holder::of(&redis.url(), ["nightly".to_owned()]);
    terminal.shows("Held locks: 1,");
    redis.pause().unwrap();
    let screen = terminal.shows("Held locks, as last seen");
    assert!(screen.contains("nightly") && !screen.contains("WARN"), "{screen}");
    redis.resume().unwrap();
    terminal.until("the warning is gone", |screen| screen.contains("Held locks: 1,") && !screen.contains(" ! "));
}

#[test]
fn top_shows_the_metrics_of_serve_through_its_restart() {
    let (folder, guest) = (directory().unwrap(), component("test-http"));
    let guest = guest.to_str().unwrap();
    let config = format!(
        "version = 1\nstore.url = 'memory:'\ncache.in_metrics = ['visits']\nmetrics.tenants = 5\nhttp.route = [{{ guest = 'shop' }}]\n\
         guests.shop = {{ component = {guest:?}, locks = ['*'], caches = ['*'] }}"
    );
    let file = folder.join("bellwether.toml");
    std::fs::write(&file, config).unwrap();
    let (listen, metrics) = (format!("127.0.0.1:{}", free_port()), format!("127.0.0.1:{}", free_port()));
    let terminal = Terminal::top(&format!("--metrics {metrics}"));
    for _ in 0..2 {
        terminal.shows(&format!("no metrics from {metrics}: Connection refused"));
        let args = ["serve", "--config", file.to_str().unwrap(), "--listen", &listen, "--metrics", &metrics];
        let _serve = Process::spawn(bellwether(&args).stderr(Stdio::null())).unwrap();
        terminal.until("it has rates", |screen| {
            let _ = http_get(&listen, "/count/home");
            let row = |name| screen.split('│').find(|cell| cell.trim_start().starts_with(name)).unwrap_or_default();
            let is_busy = row("shop").split_whitespace().nth(1).is_some_and(|calls| calls != "0");
            row("visits").contains("100%") && is_busy && !screen.contains(" ! ")
        });
    }
}

/// The option for a server that answers each request with this status, and with a body that repeats these bytes.
fn answering(status: &'static str, body: &'static [u8], times: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let _ =
                write!(stream, "HTTP/1.0 {status}\r\n\r\n").and_then(|()| (0..times).try_for_each(|_| stream.write_all(body)));
        }
    });
    format!("--metrics {address}")
}

#[test]
fn top_names_addresses_that_have_no_metrics() {
    let addresses =
        [answering("404 Not Found", b"", 0), answering("200 OK", b"<html>\xff", 1), answering("200 OK", &[b'#'; 1 << 14], 1100)];
    let terminal = Terminal::top(&addresses.join(" "));
    for complaint in ["answers with 404 Not Found", "has no metrics of bellwether", "has more than 16 MiB"] {
        terminal.shows(complaint);
    }
}

#[test]
fn top_shows_control_characters_of_labels_as_text() {
    let page = b"bellwether_store_down{server=\"a\x1b]2;title\x07\\n\xc2\x9bb\"} 1\n\
        bellwether_tenant_calls_total{tenant=\"c\x1b[2Jd\"} 1\n";
    let terminal = Terminal::top(&answering("200 OK", page, 1));
    terminal.shows(r"the server a\u{1b}]2;title\u{7}\n\u{9b}b: 1");
    terminal.shows(r"c\u{1b}[2Jd");
}

mod floods {
    use super::*;

    /// With a million keys and 300 locks, one scan is followed by updates that read only the locks on the screen.
    fn load_is_bounded(store: &str, primaries: &[&Server]) {
        const KEYS: u64 = 1_000_000;
        const PART: u64 = 20_000;
        let mut holder = Holder::of(store, (0..300).map(|n| format!("job-{n:03}")));
        for (part, primary) in (0..KEYS / PART).zip(primaries.iter().cycle()) {
            primary.command::<()>(&["DEBUG", "POPULATE", &PART.to_string(), &part.to_string()]).unwrap();
        }
        let mut countings: Vec<_> = primaries.iter().map(|primary| Counting::on(primary).unwrap()).collect();
        let mut count = |command| countings.iter_mut().map(|counting| counting.so_far().unwrap().of(command)).sum::<u64>();
        let terminal = Terminal::top(&format!("--store {store}"));
        let started = Instant::now();
        let screen = terminal.shows("1 to 35 of 300");
        let scan_time = started.elapsed();
        assert!(screen.contains("next scan for new locks in "), "{screen}");
        let (began, scans, scripts) = (Instant::now(), count("scan"), count("evalsha"));
        assert!((KEYS / 510..KEYS / 490).contains(&scans), "{scans} commands are not one scan");

        holder.release_first();
        terminal.until("the released lock is gone", |screen| !screen.contains("job-000") && screen.contains("Held locks: 299,"));
        let _again = Holder::of(store, ["job-000".to_owned()]);
        terminal.shows("job-000");
        // The pause is 20 times as long as the scan. Counting a part of it leaves room for a loaded machine.
        std::thread::sleep((scan_time * 3).saturating_sub(began.elapsed()));
        let scripts = count("evalsha") - scripts;
        assert_eq!(count("scan"), scans);
        // An update reads 35 locks and the released one. This test has sent a few scripts too.
        let updates = u64::try_from(began.elapsed().as_millis() / 100 + 2).unwrap();
        assert!(scripts <= 36 * updates + 4, "{scripts} scripts in at most {updates} updates");
    }

    fn with_debug() -> ServerOptions {
        ServerOptions::default().with(&["enable-debug-command", "yes"])
    }

    #[test]
    fn top_has_a_bounded_load_on_a_server_with_a_million_keys() {
        let redis = Server::start_with(with_debug()).unwrap();
        load_is_bounded(&redis.url(), &[&redis]);
    }

    #[test]
    fn top_has_a_bounded_load_on_a_cluster_with_a_million_keys() {
        let cluster = Cluster::start_with(&with_debug()).unwrap();
        load_is_bounded(&cluster.url(), &cluster.primaries().unwrap());
    }
}
