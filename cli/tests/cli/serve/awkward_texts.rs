//! The same awkward texts in each place that prints a name or a guest's text.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;

use super::*;
use crate::support::{on, shell};

/// Some of them would print alike without escapes.
const NAMES: [&str; 12] =
    ["a", "a ", "a\u{200b}", "\u{e9}", "e\u{301}", "a\"b", "a\\\"b", "a\\b", "a\\\\b", "a\u{202e}b", "a\u{2028}b", "$(id)`id`;'"];

/// Only keys and the texts of guests can have these.
const CONTROLS: [&str; 4] = ["a\nforged", "a\\nforged", "a\x1b[2Jb", "a\u{9b}2J\r"];

#[track_caller]
fn assert_plain(printed: &str) {
    assert!(!printed.contains(['\x1b', '\r', '\u{9b}', '\u{200b}', '\u{202e}', '\u{2028}']), "{printed:?}");
    assert!(!printed.contains("\nforged"), "{printed:?}");
}

#[track_caller]
fn assert_distinct<'a>(lines: impl Iterator<Item = &'a str>, count: usize) {
    let lines: BTreeSet<_> = lines.inspect(|line| assert_plain(line)).map(|line| line.replace("e\u{301}", "\u{e9}")).collect();
    assert_eq!(lines.len(), count, "{lines:#?}");
}

#[test]
fn awkward_names_stay_apart_in_tables_and_whole_in_json() {
    let (redis, keys) = (redis(), [&NAMES[..], &CONTROLS].concat());
    let print = |args: &[&str]| on(&redis.url(), args).ok();
    for key in &keys {
        print(&["set", "texts", key, "--text", key]);
        let value = print(&["get", "texts", key]);
        assert_plain(&value);
        assert_eq!(serde_json::from_str::<String>(&value).unwrap(), *key);
    }
    for name in NAMES {
        print(&["set", name, "key", "1"]);
        print(&["acquire", name, "--lease", "10m", "--holder", "test"]);
    }
    assert_distinct(print(&["cache", "keys", "texts"]).lines(), keys.len());
    assert_distinct(
        print(&["cache", "list"]).lines().map(|row| row.split("  ").filter(|it| !it.is_empty()).nth(2).unwrap()),
        NAMES.len() + 2,
    );
    assert_distinct(print(&["locks"]).lines().map(|row| row.split("  ").next().unwrap()), NAMES.len() + 1);
    for args in [
        &["cache", "keys", "texts", "--long"][..],
        &["cache", "keys", "texts", "--json"],
        &["cache", "list", "--json"],
        &["locks", "--json"],
    ] {
        assert_plain(&print(args));
    }
}

#[test]
fn awkward_key_does_not_widen_a_table() {
    let redis = redis();
    for key in ["short", &"\x1b".repeat(16_000)] {
        on(&redis.url(), &["set", "texts", key, "1"]).ok();
    }
    let table = on(&redis.url(), &["cache", "keys", "texts", "--long"]).ok();
    assert!(table.lines().find(|row| row.starts_with("short")).unwrap().len() < 200);
}

#[test]
fn awkward_names_of_guests_stay_apart_in_metrics_and_logs() {
    let (folder, port, mut config) =
        (tempfile::tempdir().unwrap(), free_port(), "version = 1\n[metrics]\ntenants = 100\n".to_owned());
    fs::copy(component("test-http-0-2"), folder.path().join("app.wasm")).unwrap();
    for (at, name) in NAMES.into_iter().map(serde_json::Value::from).enumerate() {
        writeln!(config, "[guests.{name}]\ncomponent = 'app.wasm'\n[[http.route]]\nhost = 'host{at}'\nguest = {name}").unwrap();
    }
    fs::write(folder.path().join("bellwether.toml"), config).unwrap();
    for format in ["text", "json"] {
        let mut command =
            bellwether(&["serve", "--config", "bellwether.toml", "--listen", "127.0.0.1:0", "--log-format", format]);
        let mut child = command.args(["--metrics", &format!("127.0.0.1:{port}")]).current_dir(&folder).spawn().unwrap();
        let mut notes = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        let address: String =
            notes.find_map(|line| Some(line.split_once("listening on http://")?.1.split('"').next()?.to_owned())).unwrap();
        let log = std::thread::spawn(move || notes.collect::<Vec<_>>().join("\n"));
        for at in 0..NAMES.len() {
            assert!(get_from(&address, &format!("host{at}"), "/trap").starts_with("HTTP/1.1 500"));
        }
        let page = scrape(port);
        for (metric, label) in [("http_requests_total", "guest"), ("guest_info", "guest"), ("tenant_calls_total", "tenant")] {
            for name in NAMES {
                let label = format!("{label}=\"{}\"", name.replace('\\', r"\\").replace('"', "\\\""));
                assert!(
                    page.lines().any(|line| line.starts_with(&format!("bellwether_{metric}{{")) && line.contains(&label)),
                    "{metric} {label}"
                );
            }
        }
        terminate(&child);
        child.wait().unwrap();
        assert_plain(&log.join().unwrap());
    }
}

#[test]
fn awkward_texts_of_a_guest_stay_text_in_backtraces_and_errors() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("plugin.wasm");
    for name in [NAMES.concat(), CONTROLS.concat(), "x".repeat(90_000)] {
        let name = name.bytes().fold(String::new(), |text, byte| text + &format!("\\{byte:02x}"));
        let text = format!(
            r#"(component (core module $m (func (@name "{name}") (export "f") unreachable)) (core instance $i (instantiate $m))
                (func (export "crash") (canon lift (core func $i "f"))))"#
        );
        fs::write(&file, wat::parse_str(text).unwrap()).unwrap();
        let error = run(&["call", file.to_str().unwrap(), "crash()"]).failed(134);
        assert_plain(&error);
        assert!(error.contains("0: ") && error.len() < 10_000, "{error}");
    }
}

#[test]
fn awkward_paths_stay_inside_the_quotes_of_the_access_log() {
    let mut serving = Serving::start(&["--access-log"]);
    let paths = ["/a\"b", "/a\\x22b", "/a%22b", "/a\u{9b}2J", "/a\u{202e}b"];
    for path in paths {
        serving.get(path, "");
    }
    let log = serving.child.stdout.take().unwrap();
    serving.notes();
    let log = std::io::read_to_string(log).unwrap();
    assert!(log.lines().all(|line| line.matches('"').count() == 2), "{log}");
    assert_distinct(log.lines().map(|line| line.split('"').nth(1).unwrap()), paths.len());
}

#[test]
fn awkward_hosts_are_suggested_only_as_one_word() {
    let serving = Serving::start(&[]);
    for host in ["$(id).invalid", "a;id;b.invalid", "*.invalid", "-v.invalid", "a'b.invalid", "[::1]", "plain.invalid"] {
        assert!(serving.get(&format!("/fetch/http/{host}/"), "").contains("HttpRequestDenied"));
    }
    let notes = serving.notes();
    let options: Vec<_> = notes.split("`--allow ").skip(1).map(|rest| rest.split('`').next().unwrap()).collect();
    let words = finish(shell(&format!("printf '%s|' {}", options.join(" "))).spawn().unwrap()).ok();
    assert_eq!(words, "[::1]:80|plain.invalid:80|");
}
