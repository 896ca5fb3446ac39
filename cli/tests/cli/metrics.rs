//! `--metrics`, scraped while the program runs.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Child;

use crate::shared::component;
use crate::support::{bellwether, finish, has, redis, run, start, until};

/// The answer to `GET /metrics`, once there is one.
pub(crate) fn scrape(port: u16) -> String {
    let mut answer = String::new();
    let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) else { return answer };
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// A port that is free, and that no other test gets.
pub(crate) fn free_port() -> u16 {
    bellwether_tests::process::free_port().unwrap()
}

fn end(child: Child) {
    let sent = std::process::Command::new("kill").arg(child.id().to_string()).status().unwrap();
    assert!(sent.success());
    finish(child);
}

#[test]
fn metrics_of_caches_are_served_while_a_guest_runs() {
    let probe = component("test-probe");
    // The wait below is for the metrics, not for the compiler.
    run(&["compile", probe.to_str().unwrap()]).ok();
    let port = free_port();
    let address = format!("127.0.0.1:{port}");
    let again = ["--repeat", "1000000", "--metrics", &address, "--", "cache", "set", "pages", "key", "value"];
    let child = bellwether(&[&["run", probe.to_str().unwrap()], &again[..]].concat())
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap();
    // A metric appears before it has counted, and the time of a call is the last one.
    until("a call has ended", || scrape(port).contains("bellwether_cache_operation_seconds_count"));
    let answer = scrape(port);
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    for line in [
        "bellwether_cache_writes_total{cache=\"other\"} ",
        "# TYPE bellwether_cache_operation_seconds histogram",
        "bellwether_cache_operation_seconds_bucket{cache=\"other\",operation=\"set\",le=\"+Inf\"} ",
        "# HELP bellwether_cache_written_bytes_total bytes of entries that went to the store",
    ] {
        assert!(answer.contains(line), "{line} in {answer}");
    }
    end(child);
}

#[test]
fn metrics_of_locks_are_served_while_a_command_runs() {
    let redis = redis();
    let port = free_port();
    let address = format!("localhost:{port}");
    let child = start(&redis.url(), &["lock", "l", "--metrics", &address, "--", "sleep", "60"]);
    until("the lock is held", || has(&redis, "l"));
    let acquired = "bellwether_lock_wait_seconds_count{kind=\"simple\",outcome=\"acquired\",type=\"lock\"} 1\n";
    until("that is served", || scrape(port).contains(acquired));
    end(child);
}

#[test]
fn metrics_address_in_use_is_reported() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let complaint = run(&["run", "guest.wasm", "--metrics", &address]).failed(71);
    assert!(complaint.contains(&address) && complaint.contains("in use"), "{complaint}");
    for wrong in ["9464", "no such host.invalid:1", "localhost"] {
        assert!(run(&["run", "guest.wasm", "--metrics", wrong]).failed(2).contains("HOST:PORT"), "{wrong}");
    }
}
