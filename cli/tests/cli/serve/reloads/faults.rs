//! The fault or the delay of one guest stays with that guest.

use super::plugins::{JSON, plugin, with_plugin_files};
use super::*;

/// A plugin with `ping`, whose start runs these instructions.
fn starting_with(instructions: &str) -> Vec<u8> {
    wat::parse_str(format!(
        r#"(component
            (core module $m (func $start {instructions}) (start $start) (func (export "f") (result i32) i32.const 1))
            (core instance $i (instantiate $m))
            (func (export "ping") (result u32) (canon lift (core func $i "f"))))"#
    ))
    .unwrap()
}

const ENDLESS: &str = "(loop br 0)";

fn of_file(name: &str, file: &str, settings: &str) -> String {
    guest(name, settings).replace("app.wasm", file)
}

impl Reloading {
    fn has_loaded(&self, guest: &str) -> bool {
        let series = format!("\nbellwether_guest_last_load_successful{{guest={guest:?}}} ");
        scrape(self.metrics).split_once(&series).unwrap().1.starts_with('1')
    }

    fn ping(&self, guest: &str, token: &str) -> u16 {
        self.serving.ask(&format!("POST /{guest}/ping"), &format!("{JSON}Authorization: Bearer {token}\r\n"), "{}").status
    }
}

#[test]
fn guest_that_does_not_load_answers_503_and_everything_else_applies() {
    let first = guest("a", "reuse = 100");
    let server = Reloading::start(&first, &[]);
    server.write("text.wasm", "no component");
    server.write("stage.wasm", fs::read(component("example-msgpack")).unwrap());
    let faults = [
        (of_file("z", "missing.wasm", ""), "missing.wasm"),
        (of_file("z", "text.wasm", ""), "text.wasm"),
        (of_file("z", "stage.wasm", ""), "stage.wasm"),
        (guest("z", "memory = '64KiB'"), "the guest z: invalid: the component \"app.wasm\" does not start"),
        (guest("z", "config.key.file = 'missing.key'"), "`guests.z.config.key`"),
        (guest("z", "token.file = 'missing.token'"), "`guests.z.token`"),
        (guest("z", "encryption.key_file = 'missing.keys'").replace("guest = ", "cache = 'pages'\nguest = "), "missing.keys"),
    ];
    for (round, (fault, told)) in (1..).zip(faults) {
        let notes =
            server.try_reload_keeping("a", &format!("{first}{fault}{}", guest("b", &format!("config.round = '{round}'"))));
        assert!(
            notes.ends_with("new or changed: the guest b; not reloaded: the guest z\n") && notes.contains(told),
            "{told}: {notes}"
        );
        assert!(server.get("b", "/config/round").starts_with(&format!("Some(\"{round}\")")));
        assert_eq!(
            (server.get("z", "/hello").as_str(), server.has_loaded("z"), server.has_loaded("b")),
            ("503", false, true),
            "{told}"
        );
        assert_eq!(metric(server.metrics, "bellwether_config_reloads_total{outcome=\"partial\"}"), round);
        assert!(server.reload(&(first.clone() + &guest("b", ""))).contains("removed: the guest z"));
    }
}

#[test]
fn damaged_build_keeps_the_former_one_with_the_new_rights() {
    let server = Reloading::start(&guest("a", ""), &["--watch"]);
    assert_eq!(server.get("a", "/count/x"), "1");
    server.write("app.wasm", &build(b"howdy")[..10_000]);
    server.notes_until("the former build goes on: the guest a: ");
    assert!(!server.has_loaded("a"));
    server.reload_without("the guest a", &guest("a", "").replace("caches = [\"*\"]", ""));
    assert_eq!([server.get("a", "/hello"), server.get("a", "/count/x")], ["hello from a", "500"]);
    server.write("app.wasm", build(b"howdy"));
    server.notes_until("app.wasm again");
    assert!(server.has_loaded("a") && server.get("a", "/hello") == "howdy from a");
}

#[test]
fn start_fails_only_if_no_guest_loads_and_the_check_if_any_does_not() {
    let bad = of_file("y", "missing.wasm", "") + &guest("z", "memory = '64KiB'");
    let server = Reloading::start(&(guest("a", "") + &bad), &[]);
    assert_eq!(["a", "y", "z"].map(|name| server.get(name, "/hello")), ["hello from a", "503", "503"]);
    let checked = server.run_beside(&["config", "check", "--serve"]).failed(78);
    assert!(checked.contains("the guest y") && checked.contains("the guest z"), "{checked}");
    server.run_beside(&["config", "check", "--serve", "--skip-builds"]).ok();
    server.write("bellwether.toml", format!("version = 1\n[http]\nlisten = '0.0.0.0:80'\n{}", plugin("a", "")));
    assert!(server.run_beside(&["config", "check", "--serve", "--skip-builds"]).failed(78).contains("everybody"));
    server.write("bellwether.toml", format!("version = 1\n{bad}"));
    let start = server.run_beside(&["serve", "--listen", "127.0.0.1:0"]);
    assert!(start.status != 0 && start.stderr.contains("the guest y") && start.stderr.contains("the guest z"), "{start:?}");
}

#[test]
fn server_runs_without_a_guest() {
    let server = Reloading::start("", &["--watch"]);
    assert_eq!(server.serving.call("/a/count", "{}").problem(), (404, "bad-request"));
    server.run_beside(&["config", "check", "--serve"]).ok();
    server.write("a.wasm", starting_with(""));
    server.reload(&(plugin("a", "") + &plugin("b", "")).replace("b.wasm", "a.wasm"));
    assert_eq!((server.ping("a", ""), server.serving.call("/c/ping", "{}").problem()), (200, (404, "bad-request")));
    assert!(server.reload("").ends_with("removed: the guest a, the guest b\n"));
    assert_eq!(server.ping("a", ""), 404);
}

#[test]
fn slow_build_delays_no_token_and_no_other_build() {
    // The endless start would take an hour.
    let config = |token: &str| plugin("a", &format!("token = '{token}'")) + &plugin("b", "deadline = '1h'");
    let server = with_plugin_files(&[]);
    for file in ["a.wasm", "b.wasm", "c.wasm"] {
        server.write(file, starting_with(""));
    }
    server.reload(&config("old"));
    server.write("b.wasm", starting_with(ENDLESS));
    signal(&server.serving.child, Signal::HUP);
    server.notes_until("still being loaded: b");
    server.write("bellwether.toml", format!("version = 1\n{}{}", config("new"), plugin("c", "")));
    signal(&server.serving.child, Signal::HUP);
    until("the token is withdrawn", || server.ping("a", "old") == 401);
    assert_eq!([server.ping("a", "new"), server.ping("b", ""), server.ping("c", "")], [200; 3]);
    // A corrected upload does not wait for the one before it.
    server.write("b.wasm", starting_with("nop"));
    assert!(server.reload(&config("new")).ends_with("new or changed: the guest a, the guest b\n"));
}

#[test]
fn slow_build_delays_a_start_only_for_a_while() {
    let folder = tempfile::tempdir().unwrap();
    let [quick, slow] = [("a", ""), ("b", ENDLESS)].map(|(name, start)| {
        let file = folder.path().join(name);
        fs::write(&file, starting_with(start)).unwrap();
        plugin(name, "deadline = '1h'").replace(&format!("{name}.wasm"), file.to_str().unwrap())
    });
    let server = Reloading::start(&(quick + &slow), &["--timeout", "1s"]);
    assert_eq!((server.ping("a", ""), server.serving.call("/b/ping", "{}").problem()), (200, (503, "refused")));
}

#[test]
fn token_file_that_is_gone_closes_only_its_guest() {
    let (server, config) = (with_plugin_files(&[]), plugin("a", "token.file = 'a.token'") + &plugin("b", ""));
    for file in ["a.wasm", "b.wasm"] {
        server.write(file, starting_with(""));
    }
    server.write("a.token", "leaked");
    server.reload(&config);
    fs::remove_file(server.folder.path().join("a.token")).unwrap();
    server.reload_without("the guest a", &config);
    assert_eq!([server.ping("a", "leaked"), server.ping("a", ""), server.ping("b", "")], [503, 503, 200]);
}

#[test]
fn reload_reads_only_the_files_that_have_changed() {
    let server = Reloading::start(&guest("a", ""), &["-v"]);
    let file = server.folder.path().join("app.wasm");
    let modified = fs::metadata(&file).unwrap().modified().unwrap();
    until("the file is no longer new", || modified.elapsed().unwrap() > Duration::from_secs(3));
    server.reload(&guest("a", ""));
    let read = || {
        let io = fs::read_to_string(format!("/proc/{}/io", server.serving.child.id())).unwrap_or_default();
        io.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok()).unwrap_or(0)
    };
    let before = read();
    assert!(server.reload(&guest("a", "")).ends_with("reloaded the configuration\n"));
    assert!(read() - before < 10_000, "{} bytes were read", read() - before);
    // As `cp -p` leaves it: the same inode, length and time of modification.
    server.write("app.wasm", build(b"howdy"));
    fs::File::options().write(true).open(&file).unwrap().set_modified(modified).unwrap();
    server.reload(&guest("a", ""));
    assert_eq!(server.get("a", "/hello"), "howdy from a");
}

#[test]
fn removal_is_logged_after_the_last_call_and_frees_a_label() {
    let config = |name: &str| format!("metrics.tenants = 1\n{}", guest(name, ""));
    let server = Reloading::start(&config("a"), &["--timeout", "1h"]);
    let mut nap = TcpStream::connect(&server.serving.address).unwrap();
    nap.write_all(b"GET /nap/3600000 HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
    until("the call runs", || metric(server.metrics, "bellwether_guests_running") == 1);
    let notes = server.reload(&config("b"));
    assert!(notes.contains("answering the last calls: the guest a") && !notes.contains("removed"), "{notes}");
    assert!(notes.contains("further ones count as `other`"), "{notes}");
    drop(nap);
    server.notes_until("removed: the guest a");
    server.get("b", "/hello");
    assert_eq!(metric(server.metrics, "bellwether_tenant_calls_total{tenant=\"b\"}"), 1);
}
