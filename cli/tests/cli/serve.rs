//! `bellwether serve`, asked by clients while it runs.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bellwether_tests::OciRegistry;
use bellwether_tests::wait::PATIENCE;
use rustix::process::{Pid, Signal, kill_process};

use crate::metrics::{free_port, scrape};
use crate::shared::component;
use crate::support::{before_default_timeouts, bellwether, finish, redis, run, until};

mod awkward_texts;
mod clients;
mod disconnects;
mod encryption;
mod handlers;
mod http2;
mod http_cache;
mod large_bytes;
mod limits;
mod migrations;
mod outgoing;
mod refusals;
mod reloads;
mod rollouts;
mod signals_of_trouble;
mod traces;

/// A program that serves, until this is dropped.
pub(crate) struct Serving {
    child: Child,
    address: String,
    notes: Option<JoinHandle<Vec<String>>>,
}

impl Serving {
    /// Serves the handler of WASI 0.2.
    fn start(args: &[&str]) -> Self {
        Self::of(&mut Self::command(args))
    }

    fn command(args: &[&str]) -> Command {
        let guest = component("test-http-0-2");
        bellwether(&[&["serve", guest.to_str().unwrap(), "--listen", "127.0.0.1:0"], args].concat())
    }

    pub(crate) fn of(command: &mut Command) -> Self {
        let (child, address, notes) = listening(command);
        Self { child, address, notes: Some(notes) }
    }

    /// Begins a request that has these further lines in its head.
    fn send(&self, method: &str, path: &str, lines: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        write!(stream, "{method} {path} HTTP/1.1\r\nHost: example.com\r\nConnection: close\r\n{lines}\r\n").unwrap();
        stream
    }

    fn get(&self, path: &str, lines: &str) -> String {
        std::io::read_to_string(self.send("GET", path, lines)).unwrap()
    }

    /// Ends it, and returns its standard error.
    fn notes(mut self) -> String {
        terminate(&self.child);
        self.notes.take().unwrap().join().unwrap().join("\n")
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn serve_says_at_its_start_that_an_evicting_server_refuses_locks() {
    let redis = redis();
    redis.command::<()>(&["CONFIG", "SET", "maxmemory", "100mb"]).unwrap();
    redis.command::<()>(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]).unwrap();
    let (plugin, folder) = (component("example-tickets"), tempfile::tempdir().unwrap());
    let with_plan = folder.path().join("bellwether.toml");
    let admin = "version = 1\n[admin]\nlisten = 'unix:admin.sock'\ndirectory = 'state'\n[plans.basic]\nlocks = ['*']";
    std::fs::write(&with_plan, admin).unwrap();
    for guests in [&[plugin.to_str().unwrap()][..], &["--config", with_plan.to_str().unwrap()]] {
        let mut child =
            bellwether(&[&["serve", "--listen", "127.0.0.1:0", "--store", &redis.url()], guests].concat()).spawn().unwrap();
        let (sender, lines) = std::sync::mpsc::channel();
        let notes = BufReader::new(child.stderr.take().unwrap()).lines();
        std::thread::spawn(move || notes.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let is_warning = |line: &String| line.contains("locks are refused") && line.contains("allow_lock_eviction");
        let warning = std::iter::from_fn(|| lines.recv_timeout(PATIENCE).ok()).find(is_warning);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(warning.is_some(), "{guests:?}");
    }
}

/// The program, and the address that it listens on.
fn serve(args: &[&str]) -> (Child, String) {
    let (child, address, _) = serve_with_notes(args);
    (child, address)
}

/// The same, and the other lines of its standard error.
fn serve_with_notes(args: &[&str]) -> (Child, String, JoinHandle<Vec<String>>) {
    listening(&mut bellwether(&[&["serve", "--listen", "127.0.0.1:0"], args].concat()))
}

fn listening(command: &mut Command) -> (Child, String, JoinHandle<Vec<String>>) {
    let mut child = command.spawn().unwrap();
    let mut notes = BufReader::new(child.stderr.take().unwrap()).lines();
    // Other threads can print before the address, as when the first export of spans fails.
    let mut early_notes = Vec::new();
    let address = loop {
        let line = notes.next().expect("it listens").unwrap();
        match line.split_once("listening on http://") {
            // In a log of JSON, a quote ends it.
            Some((_, address)) => break address.split('"').next().unwrap().to_owned(),
            None => early_notes.push(line),
        }
    };
    (child, address, std::thread::spawn(move || early_notes.into_iter().chain(notes.map(Result::unwrap)).collect()))
}

/// The response to a request on a connection of its own.
pub(crate) fn get(address: &str, path: &str) -> String {
    get_from(address, "example.com", path)
}

fn get_from(address: &str, host: &str, path: &str) -> String {
    let mut answer = String::new();
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// The body of a whole response that has a length or one chunk. Which of them depends on how soon its handler ends.
fn body(response: &str) -> &str {
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    if head.contains(&format!("content-length: {}\r\n", body.len())) {
        return body;
    }
    body.strip_suffix("\r\n0\r\n\r\n").and_then(|chunk| chunk.split_once("\r\n")).expect(response).1
}

pub(crate) fn terminate(child: &Child) {
    signal(child, Signal::TERM);
}

fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).unwrap();
}

/// The head of the next response on a connection that stays open. Its body is skipped.
fn next_response(stream: &mut TcpStream) -> String {
    let mut read_until = |end: &str| {
        let mut text = Vec::new();
        while !text.ends_with(end.as_bytes()) {
            let mut byte = [0];
            stream.read_exact(&mut byte).expect("the response is whole");
            text.extend(byte);
        }
        String::from_utf8(text).unwrap()
    };
    let head = read_until("\r\n\r\n");
    match head.lines().find_map(|line| line.strip_prefix("content-length: ")) {
        Some(length) => stream.read_exact(&mut vec![0; length.parse().unwrap()]).unwrap(),
        None => drop(read_until("0\r\n\r\n")),
    }
    head
}

/// The value of a metric, or 0 if it has none yet.
fn metric(port: u16, name: &str) -> u64 {
    scrape(port).lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).unwrap_or(0)
}

#[test]
fn serve_answers_requests_and_ends_without_losing_any() {
    let (redis, guest) = (redis(), component("test-http"));
    let args = [guest.to_str().unwrap(), "--store", &redis.url(), "--access-log"];
    let ((one, here), (two, there)) = (serve(&args), serve(&args));
    for (at, expected) in [(&here, "1"), (&there, "2"), (&here, "3")] {
        let answer = get(at, "/count/home");
        assert!(answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.contains(expected), "{answer}");
    }
    // An idle connection does not delay the end, and a request that has begun is answered.
    let _idle = TcpStream::connect(&here).unwrap();
    let held = run(&["acquire", "busy", "--lease", "1m", "--store", &redis.url()]).ok();
    let waiting = std::thread::spawn(move || get(&here, "/wait/busy"));
    until("the guest waits for the lock", || !redis.command::<Vec<String>>(&["PUBSUB", "CHANNELS"]).unwrap().is_empty());
    terminate(&one);
    let released =
        bellwether(&["release", "busy", "--store", &redis.url()]).env("BELLWETHER_TOKEN", held.trim()).status().unwrap();
    assert!(released.success());
    assert_eq!(body(&waiting.join().unwrap()), "waited");
    terminate(&two);
    let log = finish(one).stdout;
    assert!(log.contains("\"GET /count/home HTTP/1.1\" 200 1 ") && log.lines().all(|line| line.ends_with(" -")), "{log}");
    finish(two);
}

#[test]
fn serve_uses_instances_again_as_the_flag_or_the_configuration_says() {
    let (guest, config) = (component("test-http"), tempfile::NamedTempFile::new().unwrap());
    let (guest, file) = (guest.to_str().unwrap(), config.path().to_str().unwrap());
    std::fs::write(file, format!("version = 1\n[guests.shop]\ncomponent = {guest:?}\nreuse = 3")).unwrap();
    for (args, most) in [
        (&[guest][..], 1),
        (&[guest, "--reuse", "2"], 2),
        (&["shop", "--config", file], 3),
        (&["shop", "--config", file, "--reuse", "1"], 1),
    ] {
        let (child, address) = serve(args);
        let served = |_| body(&get(&address, "/served")).parse::<u32>().unwrap();
        assert_eq!((0..20).map(served).max(), Some(most), "{args:?}");
        terminate(&child);
        finish(child);
    }
    assert!(run(&["serve", guest, "--reuse", "0"]).failed(2).contains("--reuse"));
}

/// Another build of `test-http`, whose code is cached.
fn second_build() -> tempfile::NamedTempFile {
    let (wasm, file) = (std::fs::read(component("test-http")).unwrap(), tempfile::NamedTempFile::new().unwrap());
    let at = wasm.windows(7).position(|bytes| bytes == b"build 1").unwrap();
    std::fs::write(&file, [&wasm[..at], b"build 2", &wasm[at + 7..]].concat()).unwrap();
    run(&["compile", file.path().to_str().unwrap()]).ok();
    file
}

#[test]
fn serve_loads_a_changed_component_again() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("app.wasm");
    std::fs::copy(component("test-http"), &file).unwrap();
    let (child, address) = serve(&[file.to_str().unwrap(), "--watch"]);
    assert!(get(&address, "/build").contains("build 1"));
    std::fs::copy(second_build(), &file).unwrap();
    let began = Instant::now();
    while !get(&address, "/build").contains("build 2") {
        assert!(began.elapsed() < PATIENCE, "it is not loaded again");
        std::thread::sleep(Duration::from_millis(100));
    }
    terminate(&child);
    finish(child);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn serve_follows_a_tag_in_a_registry() {
    let (registry, next) = (OciRegistry::start().unwrap(), second_build());
    let (first, tag) = (component("test-http"), registry.reference("app:live"));
    run(&["push", first.to_str().unwrap(), &tag]).ok();
    let serving = Serving::of(&mut bellwether(&["serve", &tag, "--watch", "--listen", "127.0.0.1:0"]));
    assert!(serving.get("/build", "").contains("build 1"));
    run(&["push", next.path().to_str().unwrap(), &tag]).ok();
    let began = Instant::now();
    while !serving.get("/build", "").contains("build 2") {
        assert!(began.elapsed() < PATIENCE, "it is not loaded again");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn serve_keeps_responses_in_a_shared_http_cache() {
    let (redis, guest) = (redis(), component("test-http"));
    let args = [guest.to_str().unwrap(), "--store", &redis.url(), "--http-cache", "pages"];
    let ((one, here), (two, there)) = (serve(&args), serve(&args));
    for at in [&here, &there, &here] {
        let answer = get(at, "/cacheable");
        assert!(answer.contains("computed 1"), "{answer}");
    }
    for child in [one, two] {
        terminate(&child);
        finish(child);
    }
}

#[test]
fn serve_gives_requests_to_the_guests_of_the_configuration() {
    let directory = tempfile::tempdir().unwrap();
    let [new, old] = ["test-http", "test-http-0-2"].map(component);
    let config = directory.path().join("bellwether.toml");
    let text = format!(
        r#"
        version = 1
        store.url = "memory:"
        [guests.new]
        component = {new:?}
        [guests.old]
        component = {old:?}
        caches = ["visits"]
        locks = ["*"]
        [http]
        max_body = 0
        [[http.route]]
        host = "*.example.com"
        guest = "new"
        [[http.route]]
        path = "/count"
        guest = "old"
        "#
    );
    std::fs::write(&config, text).unwrap();
    let (child, address) = serve(&["--config", config.to_str().unwrap()]);
    assert!(get_from(&address, "www.example.com", "/build").contains("build 1"));
    assert_eq!(body(&get_from(&address, "other.org", "/count/home")), "1");
    let refused = get_from(&address, "www.example.com", "/count/home");
    assert!(refused.starts_with("HTTP/1.1 500"), "this guest may open no cache: {refused}");
    assert!(get_from(&address, "other.org", "/build").starts_with("HTTP/1.1 404"));
    terminate(&child);
    finish(child);
    let nothing = run(&["serve", "--listen", "127.0.0.1:0"]).failed(2);
    assert!(nothing.contains("there is nothing to serve") && nothing.contains("[[http.route]]"), "{nothing}");
}

#[test]
fn serve_keeps_the_quotas_output_and_metrics_of_tenants_apart() {
    let (guest, config) = (component("test-http"), tempfile::NamedTempFile::new().unwrap());
    let guest = guest.to_str().unwrap();
    let text = format!(
        r#"
        version = 1
        metrics.tenants = 2
        http.route = [{{ host = "noisy.test", guest = "noisy" }}, {{ host = "quiet.test", guest = "quiet" }}]
        [guests.noisy]
        component = {guest:?}
        quotas.processor_time = "20ms/d"
        [guests.quiet]
        component = {guest:?}
        "#
    );
    std::fs::write(&config, text).unwrap();
    let port = free_port();
    let args = ["--config", config.path().to_str().unwrap(), "--metrics", &format!("127.0.0.1:{port}")];
    let (child, address, notes) = serve_with_notes(&args);
    for path in ["/loop", "/hello"] {
        let answer = get_from(&address, "noisy.test", path);
        assert!(answer.starts_with("HTTP/1.1 429") && answer.contains("retry-after: "), "{answer}");
    }
    assert!(get_from(&address, "quiet.test", "/hello").starts_with("HTTP/1.1 200"));
    assert!(get_from(&address, "quiet.test", "/trap").starts_with("HTTP/1.1 500"));
    until("the calls are counted", || scrape(port).contains("bellwether_tenant_calls_total{tenant=\"quiet\"} 2\n"));
    terminate(&child);
    finish(child);
    let notes = notes.join().unwrap();
    assert!(notes.iter().any(|line| line == "[quiet] on purpose"), "{notes:#?}");
}

#[test]
fn serve_names_no_tenant_for_a_component_without_configuration() {
    let (child, address, notes) = serve_with_notes(&[component("test-http").to_str().unwrap()]);
    assert!(get(&address, "/trap").starts_with("HTTP/1.1 500"));
    terminate(&child);
    finish(child);
    let notes = notes.join().unwrap();
    assert!(notes.iter().any(|line| line == "on purpose") && !notes.concat().contains("tenant="), "{notes:#?}");
}

mod floods {
    use super::*;

    #[test]
    fn serve_loses_no_request_while_its_component_and_the_store_change() {
        let mut redis = redis();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("app.wasm");
        let second = second_build();
        std::fs::copy(component("test-http"), &file).unwrap();
        let (child, address) = serve(&[file.to_str().unwrap(), "--watch", "--store", &redis.url()]);
        let (has_ended, store_is_away) = (AtomicBool::new(false), AtomicBool::new(false));
        let paths = [("/hello", false), ("/build", false), ("/count/home", true), ("/count/other", true)];
        let answered = paths.map(|_| AtomicU32::new(0));
        let client = |index: usize| {
            let ((path, needs_store), began) = (paths[index], Instant::now());
            while !has_ended.load(Relaxed) {
                assert!(began.elapsed() < PATIENCE, "the changes do not end");
                let was_away = store_is_away.load(Relaxed);
                let answer = get(&address, path);
                let can_fail = needs_store && (was_away || store_is_away.load(Relaxed));
                assert!(
                    answer.starts_with("HTTP/1.1 200") || can_fail && answer.starts_with("HTTP/1.1 50"),
                    "{path}: {answer:?}"
                );
                answered[index].fetch_add(1, Relaxed);
            }
        };
        std::thread::scope(|scope| {
            let clients = [0, 1, 2, 3].map(|index| scope.spawn(move || client(index)));
            let wait_for_answers = || {
                let before = answered.each_ref().map(|count| count.load(Relaxed));
                // A client that has ended has failed, and the scope reports that.
                let is_done = |index: usize| clients[index].is_finished() || answered[index].load(Relaxed) > before[index] + 200;
                until("each client has further answers", || (0..clients.len()).all(is_done));
            };
            wait_for_answers();
            std::fs::copy(&second, &file).unwrap();
            until("the component is replaced", || get(&address, "/build").contains("build 2"));
            wait_for_answers();
            store_is_away.store(true, Relaxed);
            redis.kill();
            std::thread::sleep(Duration::from_secs(1));
            redis.restart().unwrap();
            // Connections come back within the time for one.
            std::thread::sleep(Duration::from_secs(3));
            store_is_away.store(false, Relaxed);
            wait_for_answers();
            has_ended.store(true, Relaxed);
        });
        terminate(&child);
        finish(child);
    }
}
