//! Readiness, and the end of a process behind a load balancer.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use bellwether_tests::process::{Process, directory};

use super::*;
use crate::support::http_get;

/// The status of a probe; 0 if nobody listens.
fn probe(port: u16, path: &str) -> u16 {
    http_get(&format!("127.0.0.1:{port}"), path).map_or(0, |response| response[9..12].parse().unwrap())
}

fn ask(stream: &mut TcpStream, path: &str) -> String {
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: example.com\r\n\r\n").as_bytes()).unwrap();
    next_response(stream)
}

#[test]
fn serve_is_ready_from_its_load_until_sigterm_whatever_the_store_does() {
    let (mut redis, port, folder) = (redis(), free_port(), tempfile::tempdir().unwrap());
    // The load waits until something is written to this pipe.
    let pipe = folder.path().join("bellwether.toml");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let mut command = Serving::command(&["--store", &redis.url(), "--metrics", &format!("127.0.0.1:{port}"), "--config"]);
    let (mut serving, unready) = std::thread::scope(|scope| {
        let starting = scope.spawn(|| Serving::of(command.arg(&pipe)));
        until("the process is alive", || probe(port, "/health") == 200);
        let unready = probe(port, "/ready");
        fs::write(&pipe, "version = 1\nhttp.shutdown_delay = \"1h\"\n[guest]\nlocks = [\"*\"]\ncaches = [\"*\"]").unwrap();
        (starting.join().unwrap(), unready)
    });
    assert_eq!((unready, probe(port, "/ready"), metric(port, "bellwether_ready")), (503, 200, 1));
    assert_eq!(body(&serving.get("/count/home", "")), "1");

    redis.kill();
    let _waits_for_the_store = serving.send("GET", "/count/home", "");
    until("the outage is noticed", || {
        scrape(port).lines().any(|it| it.starts_with("bellwether_store_down") && it.ends_with(" 1"))
    });
    assert_eq!(probe(port, "/ready"), 200);

    let mut kept = TcpStream::connect(&serving.address).unwrap();
    assert!(!ask(&mut kept, "/hello").contains("connection: close"));
    terminate(&serving.child);
    until("it is unready", || probe(port, "/ready") == 503);
    assert_eq!(probe(port, "/health"), 200);
    for mut stream in [kept, TcpStream::connect(&serving.address).unwrap()] {
        let head = ask(&mut stream, "/hello");
        assert!(head.starts_with("HTTP/1.1 200") && head.contains("connection: close"), "{head}");
    }
    before_default_timeouts("further signals end it", || {
        terminate(&serving.child);
        serving.child.try_wait().unwrap().is_some()
    });
}

#[test]
fn connections_that_are_left_open_at_the_metrics_address_take_nothing_from_probes_and_requests() {
    let port = free_port();
    let serving = Serving::of(clients::limited("-n 96").args(["--metrics", &format!("127.0.0.1:{port}")]));
    let left_open: Vec<_> = (0..120).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    left_open[0].set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    assert_eq!((&left_open[0]).read(&mut [0]).ok(), Some(0), "the oldest connection is closed");
    assert_eq!(probe(port, "/ready"), 200);
    assert_eq!(body(&serving.get("/hello", "")), "hello from example.com");
}

#[test]
fn serve_ends_by_itself_after_its_delay() {
    let mut serving = Serving::start(&["--shutdown-delay", "1500ms"]);
    let began = Instant::now();
    terminate(&serving.child);
    assert!(serving.child.wait().unwrap().success() && began.elapsed() >= Duration::from_millis(1500));
}

#[test]
fn serve_answers_requests_that_cross_its_end() {
    let serving = Serving::start(&[]);
    let mut idle = TcpStream::connect(&serving.address).unwrap();
    ask(&mut idle, "/hello");
    // The process learns of the signal and of these clients at the same time. They are still in the queue of its listener.
    signal(&serving.child, Signal::STOP);
    let queued: Vec<_> = (0..50).map(|_| serving.send("GET", "/hello", "")).collect();
    terminate(&serving.child);
    let began = Instant::now();
    signal(&serving.child, Signal::CONT);
    before_default_timeouts("it has stopped listening", || TcpStream::connect(&serving.address).is_err());
    let _ = idle.write_all(b"GET /hello HTTP/1.1\r\nHost: example.com\r\n\r\n");
    // On a busy machine, this client can miss the second for which its connection stays open.
    let is_late = began.elapsed() >= Duration::from_secs(1);
    let answer = std::io::read_to_string(idle).unwrap_or_default();
    assert!(is_late || (answer.starts_with("HTTP/1.1 200") && answer.contains("connection: close")), "{answer:?}");
    for stream in queued {
        assert!(std::io::read_to_string(stream).unwrap().starts_with("HTTP/1.1 200"));
    }
}

/// One of the processes behind the balancer.
struct Backend {
    port: u16,
    probes: u16,
    serving: Serving,
}

impl Backend {
    fn start(port: u16, delay: &str) -> Self {
        let (guest, probes) = (component("test-http-0-2"), free_port());
        let mut command = bellwether(&["serve", guest.to_str().unwrap(), "--reuse", "1000", "--shutdown-delay", delay]);
        command.args(["--listen", &format!("127.0.0.1:{port}"), "--metrics", &format!("127.0.0.1:{probes}")]);
        Self { port, probes, serving: Serving::of(&mut command) }
    }

    fn wait_for_requests(&self) {
        let answered = || metric(self.probes, "bellwether_guest_runs_total{end=\"returned\"}");
        let before = answered();
        until("it gets requests", || answered() > before + 50);
    }

    /// Waits for its end, and starts the next process on its port.
    fn restart(&mut self, delay: &str) {
        assert!(self.serving.child.wait().unwrap().success());
        *self = Self::start(self.port, delay);
    }
}

/// wrk, which sends POST requests through nginx. Such requests are never repeated once they are sent.
struct Load {
    wrk: Process,
    _nginx: Process,
    folder: PathBuf,
}

impl Load {
    /// `location` chooses among the upstreams `first`, `second` and `both`.
    fn start([first, second]: &[Backend; 2], location: &str) -> Self {
        let (folder, port) = (directory().unwrap(), free_port());
        let [first, second] = [first, second].map(|backend| format!("server 127.0.0.1:{} max_fails=0;", backend.port));
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path .;")).concat();
        let config = format!(
            "daemon off; master_process off; pid pid; events {{}}
            http {{
                access_log off; keepalive_requests 100000000; {temporary}
                upstream first {{ {first} keepalive 16; }}
                upstream second {{ {second} keepalive 16; }}
                upstream both {{ {first} {second} keepalive 16; }}
                server {{
                    listen 127.0.0.1:{port};
                    location / {{ proxy_http_version 1.1; proxy_set_header Connection \"\"; {location} }}
                }}
            }}"
        );
        fs::write(folder.join("nginx.conf"), config).unwrap();
        fs::write(folder.join("post.lua"), "wrk.method = 'POST'\nwrk.body = 'x'").unwrap();
        let mut nginx = Command::new(nginx());
        let nginx =
            Process::spawn(nginx.args(["-e", "log", "-c", "nginx.conf", "-p"]).arg(&folder).current_dir(&folder)).unwrap();
        until("nginx listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        let mut wrk = Command::new("wrk");
        wrk.args(["-t1", "-c8", "-d3m", "--timeout", "1m", "-s", "post.lua", &format!("http://127.0.0.1:{port}/upload")]);
        Self { wrk: Process::spawn(wrk.current_dir(&folder).stdout(Stdio::piped())).unwrap(), _nginx: nginx, folder }
    }

    fn assert_none_failed(mut self) {
        self.wrk.signal("INT").unwrap();
        let report = std::io::read_to_string(self.wrk.child().stdout.take().unwrap()).unwrap();
        let is_clean = report.contains(" requests in ") && !report.contains("Non-2xx") && !report.contains("Socket errors");
        let log = fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        assert!(is_clean, "{report}\n{:#?}", log.lines().take(20).collect::<Vec<_>>());
    }
}

/// Where `cargo xtask test` unpacks it, where Debian installs it, or else on the PATH.
fn nginx() -> PathBuf {
    let unpacked = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../nginx/usr/sbin/nginx");
    [unpacked, "/usr/sbin/nginx".into()].into_iter().find(|path| path.exists()).unwrap_or_else(|| "nginx".into())
}

mod floods {
    use super::*;

    #[test]
    fn rolling_restart_behind_nginx_loses_no_request() {
        let mut backends = [(); 2].map(|()| Backend::start(free_port(), "0s"));
        let load = Load::start(&backends, "proxy_pass http://both;");
        for at in [0, 1] {
            backends.iter().for_each(Backend::wait_for_requests);
            terminate(&backends[at].serving.child);
            backends[at].restart("0s");
        }
        backends.iter().for_each(Backend::wait_for_requests);
        load.assert_none_failed();
    }

    /// This nginx tries no other process, and has no health checks. The test makes those, and is as late as a real balancer.
    #[test]
    fn rolling_restart_behind_health_checks_needs_no_retry() {
        let mut backends = [(); 2].map(|()| Backend::start(free_port(), "1h"));
        let choice =
            "set $up first; if (-f first-is-unready) { set $up second; } proxy_pass http://$up; proxy_next_upstream off;";
        let load = Load::start(&backends, choice);
        let mark = load.folder.join("first-is-unready");
        for (leaving, staying) in [(0, 1), (1, 0)] {
            backends[leaving].wait_for_requests();
            terminate(&backends[leaving].serving.child);
            until("it is unready", || probe(backends[leaving].probes, "/ready") == 503);
            backends[leaving].wait_for_requests();
            if leaving == 0 { fs::write(&mark, "") } else { fs::remove_file(&mark) }.unwrap();
            backends[staying].wait_for_requests();
            // This ends the delay.
            terminate(&backends[leaving].serving.child);
            backends[leaving].restart("1h");
            assert_eq!(probe(backends[leaving].probes, "/ready"), 200);
        }
        load.assert_none_failed();
    }
}
