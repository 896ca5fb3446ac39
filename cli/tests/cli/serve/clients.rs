//! Clients that are slow, silent, numerous, or behind a proxy.

use std::process::Stdio;
use std::thread::sleep;

use super::*;
use crate::support::PROGRAM;

const IDLE: Duration = Duration::from_secs(3);

#[test]
fn serve_frees_the_places_of_clients_that_stand_still() {
    let serving = Serving::start(&["--idle-timeout", "3s", "--concurrency", "2"]);
    let mut silent = TcpStream::connect(&serving.address).unwrap();
    let mut download = serving.send("GET", "/big/50000000", "");
    let mut upload = serving.send("POST", "/upload", "Content-Length: 10\r\n");
    for stream in [&mut silent, &mut upload] {
        stream.set_read_timeout(Some(8 * IDLE)).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    before_default_timeouts("both places are free", || {
        let naps = [(); 2].map(|()| serving.send("GET", "/nap/1500", ""));
        naps.into_iter().all(|nap| std::io::read_to_string(nap).unwrap().starts_with("HTTP/1.1 200"))
    });
    assert!(std::io::copy(&mut download, &mut std::io::sink()).map_or(true, |bytes| bytes < 50_000_000));
}

#[test]
fn serve_lets_slow_transfers_and_slow_handlers_go_on() {
    let serving = Serving::start(&["--idle-timeout", "3s", "--timeout", "6s"]);
    let (mut download, nap) = (serving.send("GET", "/big/9000000", ""), serving.send("GET", "/nap/4500", ""));
    let (mut upload, mut downloaded) = (serving.send("POST", "/upload", "Content-Length: 16\r\n"), 0);
    for _ in 0..16 {
        sleep(IDLE / 6);
        upload.write_all(b"x").unwrap();
        downloaded += std::io::copy(&mut (&mut download).take(100_000), &mut std::io::sink()).unwrap();
    }
    assert!(downloaded + std::io::copy(&mut download, &mut std::io::sink()).unwrap() > 9_000_000);
    assert_eq!(body(&std::io::read_to_string(upload).unwrap()), "16");
    assert_eq!(body(&std::io::read_to_string(nap).unwrap()), "awake");
}

#[test]
fn serve_blames_the_client_for_an_upload_that_stalls() {
    let serving = Serving::start(&["--timeout", "2s"]);
    let answer = std::io::read_to_string(serving.send("POST", "/upload", "Content-Length: 10\r\n")).unwrap();
    assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
}

#[test]
fn serve_ends_an_upload_that_trickles() {
    let serving = Serving::start(&["--timeout", "2s"]);
    let upload = serving.send("POST", "/upload", "Content-Length: 1000000\r\n");
    let mut trickle = upload.try_clone().unwrap();
    std::thread::spawn(move || {
        while trickle.write_all(b"x").is_ok() {
            sleep(Duration::from_millis(100));
        }
    });
    let answer = BufReader::new(upload).lines().next().unwrap().unwrap();
    assert!(answer.starts_with("HTTP/1.1 408") && serving.notes().contains("less than 1 kB a second for 8s"), "{answer}");
}

/// Serves under a limit of the shell's `ulimit`.
pub(super) fn limited(limit: &str) -> Command {
    let guest = component("test-http-0-2");
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit {limit} && exec \"$0\" serve \"$@\" --listen 127.0.0.1:0 --store memory:"), PROGRAM]);
    shell.arg(guest).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    shell
}

#[test]
fn serve_answers_a_crowd_that_is_larger_than_its_limit_of_files() {
    let serving = Serving::of(&mut limited("-n 128"));
    let mut crowd: Vec<_> = (0..128).map(|_| TcpStream::connect(&serving.address).unwrap()).collect();
    sleep(Duration::from_millis(500));
    for mut client in crowd.drain(..) {
        write!(client, "GET /hello HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n").unwrap();
        assert_eq!(body(&std::io::read_to_string(client).unwrap()), "hello from shop");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems do not limit the address space")]
fn serve_has_as_many_instances_as_its_address_space_allows() {
    let serving = Serving::of(&mut limited("-v 16000000"));
    let naps: Vec<_> = (0..10).map(|_| serving.send("GET", "/nap/1500", "")).collect();
    let statuses: Vec<_> = naps.into_iter().map(|nap| std::io::read_to_string(nap).unwrap()[9..12].to_owned()).collect();
    assert!(
        statuses.contains(&"200".into()) && statuses.iter().all(|status| ["200", "503"].contains(&status.as_str())),
        "{statuses:?}"
    );

    let mut child = limited("-v 16000000").spawn().unwrap();
    let notes = std::io::BufRead::lines(std::io::BufReader::new(child.stderr.take().unwrap())).map(Result::unwrap);
    let first_notes: String = notes.take_while(|note| !note.contains("listening on")).collect();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(first_notes.contains("raise `ulimit -v`"), "{first_notes}");
}

#[test]
fn serve_believes_forwarded_headers_of_trusted_proxies_only() {
    let claims = "X-Forwarded-For: 192.0.2.9, 192.0.2.1\r\nX-Forwarded-Proto: https\r\n";
    let direct = Serving::start(&["--trusted-proxy", "10.0.0.0/8"]);
    for target in ["/seen", "https://example.com/seen"] {
        assert_eq!(body(&direct.get(target, claims)), "Scheme::Http 127.0.0.1 http");
    }
    let proxied = Serving::start(&["--trusted-proxy", "127.0.0.1", "--reuse", "10"]);
    assert_eq!(body(&proxied.get("/seen", claims)), "Scheme::Https 192.0.2.1 https");
    assert_eq!(body(&proxied.get("/seen", "")), "Scheme::Http 127.0.0.1 http");
    assert!(run(&["serve", "app.wasm", "--trusted-proxy", "proxy:80"]).failed(2).contains("write 10.0.0.7 or"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads the length of the queue from /proc")]
fn burst_of_connections_waits_in_the_queue_of_the_system() {
    let most: usize = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap().trim().parse().unwrap();
    let serving = Serving::start(&[]);
    signal(&serving.child, Signal::STOP);
    for _ in 0..most.min(500) {
        TcpStream::connect_timeout(&serving.address.parse().unwrap(), Duration::from_secs(10)).unwrap();
    }
    signal(&serving.child, Signal::CONT);
    assert!(serving.get("/hello", "").starts_with("HTTP/1.1 200"));
}
