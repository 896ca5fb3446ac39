//! What explains the call of a plugin: its answer, the log, the metrics, and its repetition in the shell.

use serde_json::Value;

use super::decisions::sha256;
use super::plugins::{Answer, JSON, WORLD, plugin, with_plugin_files};
use super::*;

fn header<'a>(answer: &'a Answer, name: &str) -> &'a str {
    answer.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).expect(&answer.head)
}

#[test]
fn answer_and_log_have_the_id_of_their_call() {
    let parent = "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\r\n";
    for (format, lines) in [("text", ""), ("json", ""), ("json", parent)] {
        let serving = Serving::of_plugin(&["--explain", "--log-format", format]);
        let [good, trap] = ["count", "crash"].map(|name| serving.ask(&format!("POST /{name}"), &format!("{JSON}{lines}"), "{}"));
        let id = header(&trap, "bellwether-call-id");
        assert!(id.len() == 32 && id != header(&good, "bellwether-call-id"));
        for answer in [&good, &trap] {
            assert_eq!(header(answer, "bellwether-digest"), format!("sha256:{}", sha256(&component("test-json"))));
            assert!(header(answer, "bellwether-cpu-time").parse::<f64>().unwrap() > 0.0, "{}", answer.head);
        }
        let notes = serving.notes();
        let of_call: Vec<_> = notes.lines().filter(|line| line.contains(id) && line.contains("crash")).collect();
        assert!(of_call.iter().any(|line| line.contains("a secret of the guest") && line.contains("500")), "{notes}");
        assert!(of_call.iter().any(|line| line.contains("stack: ") && line.contains("Guest>::crash")), "{notes}");
        let printed = notes.lines().filter(|line| line.contains("\"stream\":\"stderr\""));
        let ids: Vec<_> = printed.map(|line| serde_json::from_str::<Value>(line).unwrap()["call_id"].clone()).collect();
        assert!(format == "text" || !ids.is_empty() && ids.iter().all(|it| it == id), "{notes}");
    }
}

#[test]
fn metrics_tell_functions_and_outcomes_apart() {
    let server = with_plugin_files(&[]);
    server.reload(&plugin("a", ""));
    for (function, body, label, outcome) in [
        ("echo.checked", r#"{"data": "AA=="}"#, "echo.checked", "ok"),
        ("echo.checked", r#"{"data": ""}"#, "echo.checked", "err"),
        ("echo.checked", "{}", "echo.checked", "bad-request"),
        ("crash", "{}", "crash", "trap"),
        ("nothing", "{}", "_other", "bad-request"),
    ] {
        server.serving.call(&format!("/a/{function}"), body);
        let series = format!("bellwether_plugin_calls_total{{guest=\"a\",function={label:?},outcome={outcome:?}}}");
        assert_eq!(metric(server.metrics, &series), 1, "{series}");
    }
    assert!(metric(server.metrics, "bellwether_plugin_processor_microseconds_total{guest=\"a\",function=\"crash\"}") > 0);
}

#[test]
fn call_repeats_the_body_of_a_request() {
    let server = with_plugin_files(&[]);
    server.write("sizes.wit", WORLD);
    server.write("request.json", "\u{feff}{\"length\": 3}\r\n");
    server.reload(&(plugin("a", "world = 'sizes.wit'") + &plugin("b", "")));
    let call = |args: &[&str]| server.run_beside(&[&["call"], args].concat());
    assert_eq!(call(&["a", "zeros", "--body", "@request.json"]).ok(), "\"AAAA\"\n");
    assert!(call(&["b", "zeros", "--body", "@request.json"]).failed(2).contains("\"length\" is wrong"));
    let own_error = call(&["b", "/echo.checked", "--body", r#"{"data": ""}"#]);
    assert_eq!((own_error.status, own_error.stdout.as_str()), (1, "{\"err\":\"no bytes\"}\n"));
    assert!(call(&["b", "crash", "--body", "{}"]).failed(134).contains("Guest>::crash"));
    assert!(call(&["a", "crash", "--body", "{}"]).failed(2).contains("one function, without arguments: zeros"));
}
