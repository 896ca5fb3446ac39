//! The log of `serve`, and the manual's table of refusals, name only settings that an operator can type.

use std::collections::BTreeSet;

use bellwether::config::Config;
use serde_json::Value;

use super::*;

/// The options of `serve`, and the keys of the configuration with and without their tables.
fn settings() -> BTreeSet<String> {
    fn keys(schema: &Value, table: &str) -> Vec<String> {
        let fields = schema["properties"].as_object().into_iter().flatten();
        let with_inner =
            |(key, inner): (&String, _)| [vec![key.clone(), format!("{table}{key}")], keys(inner, &format!("{table}{key}."))];
        fields.flat_map(with_inner).flatten().collect()
    }
    let help = run(&["serve", "--help"]).ok();
    let options = help.lines().filter_map(|line| line.split_whitespace().next()).filter(|word| word.starts_with("--"));
    options.map(str::to_owned).chain(keys(&serde_json::from_str(&Config::schema()).unwrap(), "")).collect()
}

/// What a text has between backticks.
fn named(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

fn with_config(guest: &str, options: &[&str]) -> Serving {
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, format!("version = 1\n[guest]\nlocks = ['*']\ncaches = ['*']\n{guest}")).unwrap();
    Serving::start(&[&["--config", config.path().to_str().unwrap()], options].concat())
}

/// The line that the log has for a status.
#[track_caller]
fn logged(serving: Serving, status: u16) -> String {
    // A shutdown would wait for the handlers that still run.
    signal(&serving.child, Signal::INT);
    let (notes, settings) = (serving.notes(), settings());
    let line = notes.lines().find(|line| line.contains(&format!("status={status}"))).expect(&notes);
    // What follows is the text of a trap.
    let line = line.split(", then: ").next().unwrap();
    assert!(named(line).all(|name| settings.contains(name)), "{line}");
    line.to_owned()
}

#[test]
fn limit_that_fails_a_request_is_named_as_serve_has_it() {
    for (guest, options, path, lines, status, setting) in [
        ("", &["--timeout", "200ms"][..], "/nap/60000", "", 504, "`--timeout`"),
        ("", &["--timeout", "1s"], "/upload", "Content-Length: 9\r\n", 408, "`--timeout`"),
        ("", &["--max-body", "4"], "/upload", "Content-Length: 9\r\n", 413, "`--max-body`"),
        ("deadline = '2s'", &[], "/nap/60000", "", 504, "`deadline`"),
        ("processor_time = '500ms'", &[], "/compute/60000", "", 504, "`processor_time`"),
        ("quotas.processor_time = '500ms/1h'", &[], "/compute/60000", "", 429, "`processor_time`"),
        ("", &[], "/hungry", "", 500, "`memory`"),
    ] {
        let serving = with_config(guest, options);
        serving.send("POST", path, lines).read_exact(&mut [0; 12]).unwrap();
        let line = logged(serving, status);
        assert!(line.contains(setting), "{line}");
    }
}

#[test]
fn refused_request_is_not_logged_as_stopped_and_the_log_counts_departed_clients() {
    for (guest, option, status, expected) in [
        ("", "--concurrency=2", 503, "(`--concurrency` or `concurrency` under [http]); 1 of them have lost their client"),
        ("quotas.calls = 2", "--concurrency=9", 429, "could not be started: the tenant"),
    ] {
        let serving = with_config(guest, &[option, "--disconnect-grace=1h"]);
        let mut clients = [(); 2].map(|()| serving.send("GET", "/hang-later", ""));
        for client in &mut clients {
            client.read_exact(&mut [0; 12]).unwrap();
        }
        let [_staying, leaving] = clients;
        drop(leaving);
        // The request waits for a second before it is refused.
        assert!(serving.get("/hello", "").starts_with(&format!("HTTP/1.1 {status}")));
        let line = logged(serving, status);
        assert!(line.contains(expected) && !line.contains("stopped"), "{line}");
    }
}

#[test]
fn refusal_for_overload_names_the_timeout_of_serve() {
    let serving = with_config("quotas.cores = 0.05", &["--timeout", "4s"]);
    // The host refuses only calls whose cost it knows. On a slow machine, no call of a burst would end and show that.
    until("a call that ends", || serving.get("/steps/2000000", "").starts_with("HTTP/1.1 200"));
    until("a refusal", || {
        // It refuses only once a queue has stood for a while, so calls that all come at once would get 504.
        let pause = |_: &TcpStream| std::thread::sleep(Duration::from_millis(30));
        let requests: Vec<_> = (0..100).map(|_| serving.send("GET", "/steps/2000000", "")).inspect(pause).collect();
        requests.into_iter().any(|request| std::io::read_to_string(request).unwrap().starts_with("HTTP/1.1 503"))
    });
    let line = logged(serving, 503);
    assert!(line.contains("is overloaded") && line.contains("`--timeout`"), "{line}");
}

#[test]
fn table_of_refusals_has_the_settings_of_serve() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/refusals.md")).unwrap();
    let rows = page.lines().skip_while(|line| !line.starts_with("| limit | setting of `serve`")).skip(2);
    let cells = rows.take_while(|line| line.starts_with('|')).map(|row| row.split('|').nth(2).unwrap());
    // The limits of the system are no settings of the program.
    let names: Vec<_> = cells.filter(|cell| !cell.contains("ulimit")).flat_map(named).collect();
    let settings = settings();
    assert!(names.len() > 10 && names.iter().all(|name| settings.contains(*name)), "{names:?}");
}
