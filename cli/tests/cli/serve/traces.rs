//! Traces as a collector gets them, and the log as JSON.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt::Write as _;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use prost::Message as _;
use serde_json::Value;

use super::*;

mod conventions;
mod export;

/// The span of the caller, in all traces.
const CALLER: &str = "00f067aa0ba902b7";

/// Receives spans by OTLP. Any other request gets its own headers of the trace as the answer.
struct Collector {
    address: String,
    received: Arc<Mutex<Vec<ExportTraceServiceRequest>>>,
    _runtime: tokio::runtime::Runtime,
}

impl Collector {
    fn start() -> Self {
        let (runtime, received) = (tokio::runtime::Runtime::new().unwrap(), Arc::<Mutex<Vec<_>>>::default());
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let (address, all) = (listener.local_addr().unwrap().to_string(), Arc::clone(&received));
        let answer = move |request: http::Request<Incoming>| {
            let all = Arc::clone(&all);
            async move {
                let (head, body) = request.into_parts();
                if head.uri.path() != "/v1/traces" {
                    let values = ["traceparent", "tracestate"].into_iter().flat_map(|name| head.headers.get_all(name));
                    return Ok(http::Response::new(values.map(|value| value.to_str().unwrap()).collect::<Vec<_>>().join(" ")));
                }
                assert_eq!(head.headers["x-key"], "open");
                let export = ExportTraceServiceRequest::decode(body.collect().await.unwrap().to_bytes()).unwrap();
                all.lock().unwrap().push(export);
                Ok::<_, Infallible>(http::Response::new(String::new()))
            }
        };
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let service = hyper::service::service_fn(answer.clone());
                tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Self { address, received, _runtime: runtime }
    }

    fn of<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{}", self.address));
        command.env("OTEL_EXPORTER_OTLP_HEADERS", "x-key=open").env("OTEL_BSP_SCHEDULE_DELAY", "50")
    }

    fn spans(&self, trace: &str) -> Vec<Span> {
        let received = self.received.lock().unwrap();
        let scopes = received.iter().flat_map(|export| &export.resource_spans).flat_map(|spans| &spans.scope_spans);
        scopes.flat_map(|scope| &scope.spans).filter(|span| hex(&span.trace_id) == trace).cloned().collect()
    }

    /// Waits for the end of a trace, and returns the names of its spans with those of their ancestors.
    fn paths(&self, trace: &str) -> Vec<String> {
        until("the trace has ended", || self.spans(trace).iter().any(|span| ["request", "command"].contains(&step(span))));
        let spans = self.spans(trace);
        let path = |span| {
            let parent = |span: &&Span| spans.iter().find(|other| other.span_id == span.parent_span_id);
            let line: Vec<_> = std::iter::successors(Some(span), parent).collect();
            assert!([CALLER, ""].contains(&&*hex(&line.last().unwrap().parent_span_id)), "{span:?} has no parent");
            line.iter().rev().map(|span| step(span)).collect::<Vec<_>>().join(" ")
        };
        let mut paths: Vec<_> = spans.iter().map(path).collect();
        paths.sort();
        paths
    }

    fn span(&self, trace: &str, name: &str) -> Span {
        self.paths(trace);
        self.spans(trace).into_iter().find(|span| step(span) == name).expect(name)
    }

    fn all_as_text(&self) -> String {
        format!("{:?}", self.received.lock().unwrap())
    }
}

/// The name of a span in the log. Those of HTTP are exported under their method.
fn step(span: &Span) -> &str {
    match span.kind() {
        SpanKind::Server => "request",
        SpanKind::Client => "outgoing_request",
        _ => &span.name,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn trace(number: u32) -> String {
    format!("{number:032x}")
}

fn traceparent(number: u32) -> String {
    format!("traceparent: 00-{}-{CALLER}-01\r\n", trace(number))
}

fn objects(lines: &str) -> Vec<Value> {
    lines.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

#[test]
fn trace_of_each_request_is_whole_with_reused_instances_and_contended_locks() {
    let (redis, collector, msgpack) = (redis(), Collector::start(), component("example-msgpack"));
    for (first, package) in [(100, "test-http"), (200, "test-http-0-2")] {
        let mut command = bellwether(&["serve", "--listen", "127.0.0.1:0", "--reuse", "100", "--store", &redis.url()]);
        command.arg(component(package)).args(["--prefix", package, "--serializer"]).arg(&msgpack);
        let serving = &Serving::of(collector.of(&mut command));
        // From now on each request finds a value, and so has the same spans.
        serving.get("/count/home", "");
        std::thread::scope(|scope| {
            for client in 0..4 {
                let numbers = (0..4).map(move |turn| first + 4 * client + turn);
                scope.spawn(|| numbers.for_each(|number| drop(serving.get("/count/home", &traceparent(number)))));
            }
        });
        for number in first..first + 16 {
            let within = ["acquire", "acquire hold", "acquire hold release", "cache", "cache", "cache stage", "cache stage"];
            let outer = ["request", "request http", "request http guest"].map(str::to_owned);
            let expected = [&outer[..], &within.map(|path| format!("request http guest {path}"))].concat();
            assert_eq!(collector.paths(&trace(number)), expected, "{package}");
            let root = collector.span(&trace(number), "request");
            assert_eq!((hex(&root.parent_span_id).as_str(), root.kind()), (CALLER, SpanKind::Server));
        }
    }
}

#[test]
fn trace_goes_on_in_the_requests_of_a_handler_and_has_no_secrets() {
    let collector = Collector::start();
    let target = &collector.address;
    // The first of them passes the headers of its request on by itself.
    for (number, package, last) in [(1, "test-http", "60000"), (2, "test-http-0-2", "there?secret")] {
        let mut command = bellwether(&["serve", "--listen", "127.0.0.1:0", "--allow", target, "--env", "KEY=secret"]);
        let serving = Serving::of(collector.of(command.arg(component(package))));
        let lines = traceparent(number) + "tracestate: shop=1\r\nauthorization: secret\r\n";
        let response = serving.get(&format!("/fetch/http/{target}/{last}"), &lines);
        let sent = collector.span(&trace(number), "outgoing_request");
        assert_eq!(body(&response), format!("00-{}-{}-01 shop=1", trace(number), hex(&sent.span_id)));
        assert_eq!((sent.kind(), sent.status.unwrap_or_default().code()), (SpanKind::Client, StatusCode::Unset));
        assert!(collector.paths(&trace(number)).contains(&"request http guest outgoing_request".to_owned()));

        let begun = serving.get(&format!("/fetch/http/{target}/60000"), "traceparent: wrong\r\ntracestate: shop=1\r\n");
        let new = body(&begun).strip_suffix("-01").expect("a new trace is sampled, and has no state").split('-').nth(1).unwrap();
        assert!(collector.span(new, "request").parent_span_id.is_empty());

        let unsampled = serving.get(&format!("/fetch/http/{target}/60000"), &traceparent(9).replace("-01", "-00"));
        assert!(body(&unsampled).starts_with(&format!("00-{}-", trace(9))) && body(&unsampled).ends_with("-00"), "{unsampled}");
        serving.get("/trap", &traceparent(10 + number));
        assert_eq!(collector.span(&trace(10 + number), "request").status.unwrap().code(), StatusCode::Error);
    }
    let all = collector.all_as_text();
    assert!(collector.spans(&trace(9)).is_empty() && !all.contains("secret") && !all.contains("on purpose"), "{all}");
}

#[test]
fn trace_ends_although_its_instance_keeps_a_released_guard() {
    let collector = Collector::start();
    let serving = Serving::of(collector.of(&mut Serving::command(&["--reuse", "1000000"])));
    serving.get("/keep-released/a", &traceparent(1));
    // The requests keep the instance from ending.
    until("the trace has ended", || {
        serving.get("/served", "");
        collector.spans(&trace(1)).iter().any(|span| step(span) == "request")
    });
    let [hold, request] = ["hold", "request"].map(|name| collector.span(&trace(1), name));
    assert!(hold.end_time_unix_nano <= request.end_time_unix_nano);
}

#[test]
fn trace_of_a_run_continues_that_of_its_environment_and_is_sent_at_the_end() {
    let (collector, probe) = (Collector::start(), component("test-probe"));
    let mut command = bellwether(&["run", probe.to_str().unwrap(), "--", "cache", "set", "pages", "secret", "secret"]);
    collector.of(&mut command).env("OTEL_BSP_SCHEDULE_DELAY", "3600000").env("OTEL_SERVICE_NAME", "nightly");
    finish(command.env("TRACEPARENT", format!("00-{}-{CALLER}-01", trace(1))).spawn().unwrap()).ok();
    assert_eq!(collector.paths(&trace(1)), ["command", "command guest", "command guest cache", "command load"]);
    let all = collector.all_as_text();
    assert!(all.contains("nightly") && !all.contains("secret"), "{all}");
}

#[test]
fn trace_of_a_call_has_the_locks_of_its_plugin() {
    let collector = Collector::start();
    let mut command = bellwether(&["call", &crate::call::built("example-tickets"), r#"sell("Hamlet")"#]);
    collector.of(&mut command).env("TRACEPARENT", format!("00-{}-{CALLER}-01", trace(1)));
    assert_eq!(finish(command.spawn().unwrap()).status, 0);
    let paths = collector.paths(&trace(1));
    assert!(paths.contains(&"command guest acquire".to_owned()), "{paths:?}");
}

#[test]
fn collector_that_is_absent_or_hangs_holds_nothing_up() {
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    for (port, warnings) in [(free_port(), 1), (hanging.local_addr().unwrap().port(), 0)] {
        let mut command = Serving::command(&["--reuse", "1000"]);
        command
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://127.0.0.1:{port}"))
            .env("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000");
        let serving = Serving::of(command.env("OTEL_BSP_MAX_QUEUE_SIZE", "16").env("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "4"));
        (0..100).for_each(|_| assert!(serving.get("/hello", "").starts_with("HTTP/1.1 200")));
        let notes = serving.notes();
        assert!(notes.matches("spans are lost").count() == warnings && notes.lines().count() < 6, "{notes}");
    }
}

#[test]
fn export_needs_certificates_only_for_https() {
    let (collector, probe) = (Collector::start(), component("test-probe"));
    let mut command = bellwether(&["run", probe.to_str().unwrap(), "--", "cache", "set", "pages", "key", "value"]);
    // As in a small container.
    let empty = tempfile::tempdir().unwrap();
    collector.of(&mut command).env("SSL_CERT_DIR", empty.path()).env_remove("SSL_CERT_FILE");
    let ended = finish(command.env("TRACEPARENT", format!("00-{}-{CALLER}-01", trace(1))).spawn().unwrap());
    assert!(!ended.stderr.contains("not exported"), "{ended:?}");
    assert!(collector.paths(&trace(1)).contains(&"command guest cache".to_owned()));
    if cfg!(target_os = "linux") {
        let ended = finish(command.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("https://{}", collector.address)).spawn().unwrap());
        assert!(ended.status == 0 && ended.stderr.contains("not exported") && ended.stderr.contains("certificates"), "{ended:?}");
    }
}

#[test]
fn export_by_another_protocol_is_named_and_the_guest_runs() {
    let probe = component("test-probe");
    let mut command = bellwether(&["run", probe.to_str().unwrap(), "--", "cache", "set", "pages", "key", "value"]);
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://127.0.0.1:{}", free_port()));
    let ended = finish(command.env("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc").spawn().unwrap());
    assert!(ended.status == 0 && ended.stderr.contains("not exported: OTEL_EXPORTER_OTLP_PROTOCOL is \"grpc\""), "{ended:?}");
}

#[test]
fn json_log_has_the_trace_in_every_line_of_a_request() {
    let (collector, config) = (Collector::start(), tempfile::NamedTempFile::new().unwrap());
    let guest = component("test-http-0-2");
    std::fs::write(&config, format!("version = 1\nguests.shop.component = {:?}", guest.to_str().unwrap())).unwrap();
    for exports in [false, true] {
        let (port, mut command) = (free_port(), bellwether(&["serve", "shop", "--access-log", "--config"]));
        command.arg(config.path()).args(["--listen", &format!("127.0.0.1:{port}")]);
        if exports {
            collector.of(&mut command).env("BELLWETHER_LOG_FORMAT", "json")
        } else {
            command.arg("--log-format=json")
        };
        let mut child = command.spawn().unwrap();
        let mut notes = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        assert_eq!(objects(&notes.find(|line| line.contains("listening on")).unwrap())[0]["level"], "INFO");
        let mut serving = Serving { child, address: format!("127.0.0.1:{port}"), notes: None };
        serving.get("/trap", &traceparent(1));
        serving.get("/log", "");
        serving.get("/nothing", "traceparent: 00-abc-1-01\r\n");
        serving.get("/log-later", &traceparent(2));
        let _ = serving.send("GET", "/trap-later", &traceparent(3)).read_to_end(&mut Vec::new());
        terminate(&serving.child);
        let notes = objects(&notes.collect::<Vec<_>>().join("\n"));
        let requests = objects(&std::io::read_to_string(serving.child.stdout.take().unwrap()).unwrap());
        let request = |uri: &str| requests.iter().find(|line| line["uri"] == uri).expect(uri);
        let note = |name: &str, value: Value| notes.iter().find(|line| line[name] == value).expect(name);
        let of_trap = [request("/trap"), note("message", "on purpose".into()), note("status", 500.into())];
        assert!(of_trap.iter().all(|line| line["trace_id"] == trace(1) && line["timestamp"].is_string()), "{of_trap:#?}");
        assert_eq!((&of_trap[2]["level"], of_trap[2]["span_id"].is_string()), (&"WARN".into(), exports));
        let of_log = [request("/log"), note("message", "WARN stock: it is low".into())];
        let ids: BTreeSet<_> = of_log.iter().map(|line| line["trace_id"].as_str().unwrap()).collect();
        assert!(ids.len() == 1 && !ids.contains(&*trace(1)), "{of_log:#?}");
        assert_eq!(note("message", "INFO afterwards".into())["trace_id"], trace(2), "the handler has moved to another task");
        let broke_off = notes.iter().find(|line| line["message"].as_str().unwrap().contains("broke off")).unwrap();
        assert_eq!(broke_off["trace_id"], trace(3));
        let restarted = &request("/nothing")["trace_id"];
        assert!(*restarted != trace(0xabc) && notes.iter().any(|line| line["trace_id"] == *restarted), "{restarted}: {notes:#?}");
    }
    let failure = objects(&run(&["get", "pages", "a", "--log-format", "json"]).failed(2));
    assert_eq!((failure.len(), &failure[0]["level"]), (1, &"ERROR".into()));
}
