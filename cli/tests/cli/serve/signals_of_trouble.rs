//! What probes, metrics and the access log say under load, and when requests do not end well.

use super::*;
use crate::support::http_get;

fn with_metrics(args: &[&str]) -> (Command, u16) {
    let port = free_port();
    (Serving::command(&[&["--metrics", &format!("127.0.0.1:{port}")], args].concat()), port)
}

/// The sum of the series of a metric that have this text in their labels.
fn sum(port: u16, name: &str, label: &str) -> u64 {
    let page = scrape(port);
    let series = page.lines().filter(|line| line.starts_with(name) && line.contains(label));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn every_request_is_counted_once_however_it_ends() {
    let (mut command, port) = with_metrics(&["--access-log", "--timeout", "1h"]);
    let mut serving = Serving::of(&mut command);
    let requests = |label: &str| sum(port, "bellwether_http_requests_total", label);
    let incomplete = |label: &str| sum(port, "bellwether_http_incomplete_responses_total", label);

    let impatient = serving.send("GET", "/nap/3600000", "");
    until("the handler hangs", || metric(port, "bellwether_guests_running") == 1);
    drop(impatient);
    for _ in 0..20 {
        drop(serving.send("GET", "/nap/3600000", ""));
    }
    before_default_timeouts("the clients have left", || requests("\"499\"") == 21);

    serving.send("GET", "/hang-later", "").read_exact(&mut [0; 12]).unwrap();
    before_default_timeouts("the client has left during the body", || incomplete("\"client\"") == 1);
    for (method, path) in [("GET", "/hello"), ("HEAD", "/hello"), ("GET", "/announced"), ("GET", "/big/1000000")] {
        std::io::read_to_string(serving.send(method, path, "")).unwrap();
    }
    // A handler that is quick enough fails before its head is sent.
    let _ = std::io::read_to_string(serving.send("GET", "/trap-later", ""));
    until("the handler has failed", || incomplete("\"handler\"") + requests("\"500\"") == 1);

    let endless = format!("/{}", "a".repeat(70_000));
    for (path, lines, status) in [("/", "no header\r\n", "400"), ("/", &"a: b\r\n".repeat(2_100), "431"), (&endless, "", "414")] {
        assert_eq!(&serving.get(path, lines)[9..12], status);
        until(status, || requests(&format!("{status:?}")) == 1);
    }
    assert_eq!([requests(""), sum(port, "bellwether_http_response_seconds_count", ""), incomplete("\"client\"")], [30, 30, 1]);
    terminate(&serving.child);
    let log = std::io::read_to_string(serving.child.stdout.take().unwrap()).unwrap();
    assert_eq!([log.lines().count(), log.matches("\" 499 0 ").count()], [27, 21], "{log}");
}

#[test]
fn upload_that_stands_still_counts_as_the_timeout_of_its_client() {
    let (mut command, port) = with_metrics(&["--idle-timeout", "2s", "--timeout", "1h"]);
    let serving = Serving::of(&mut command);
    let _upload = serving.send("POST", "/upload", "Content-Length: 10\r\n");
    before_default_timeouts("it is counted", || sum(port, "bellwether_http_requests_total", "\"408\"") == 1);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems lack some of the series")]
fn metrics_show_the_process_and_its_version() {
    let (mut command, port) = with_metrics(&[]);
    let _serving = Serving::of(&mut command);
    for name in ["open_fds", "max_fds", "resident_memory_bytes", "virtual_memory_bytes", "start_time_seconds", "threads"] {
        assert!(metric(port, &format!("process_{name}")) > 0, "{name}");
    }
    assert!(scrape(port).contains("# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total "));
    assert_eq!(metric(port, concat!("bellwether_build_info{version=\"", env!("CARGO_PKG_VERSION"), "\"}")), 1);
}

#[test]
fn probes_overtake_the_requests_of_a_busy_worker() {
    let (mut command, port) = with_metrics(&["--timeout", "1h"]);
    let serving = Serving::of(command.env("TOKIO_WORKER_THREADS", "1"));
    // The requests arrive together, and each is too short to be moved off the worker.
    let mut clients: Vec<_> = (0..500).map(|_| TcpStream::connect(&serving.address).unwrap()).collect();
    serving.get("/hello", "");
    signal(&serving.child, Signal::STOP);
    for client in &mut clients {
        client.write_all(b"GET /compute/3 HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
    }
    signal(&serving.child, Signal::CONT);
    for path in ["/health", "/ready", "/metrics"].repeat(5) {
        assert!(http_get(&format!("127.0.0.1:{port}"), path).unwrap().contains(" 200 "));
    }
    assert!(sum(port, "bellwether_guest_starts_total", "") < 500, "the probes have waited until all requests had begun");
}
