//! The names, attributes and statuses of spans, and the headers of W3C Trace Context.

use opentelemetry_proto::tonic::common::v1::any_value::Value as Attribute;

use super::*;

fn attribute(span: &Span, key: &str) -> Option<String> {
    match span.attributes.iter().find(|pair| pair.key == key)?.value.clone()?.value? {
        Attribute::StringValue(text) => Some(text),
        Attribute::IntValue(number) => Some(number.to_string()),
        other => panic!("{other:?}"),
    }
}

fn assert_has(span: &Span, name: &str, attributes: &str) {
    assert_eq!(span.name, name);
    for (key, value) in attributes.split(' ').map(|pair| pair.split_once('=').unwrap()) {
        assert_eq!(attribute(span, key).unwrap_or_default(), value, "{key}");
    }
}

/// The steps of a trace that have failed, each with its `error.type`.
fn failures(collector: &Collector, number: u32) -> String {
    collector.paths(&trace(number));
    let failure = |span: &Span| {
        let error_type = attribute(span, "error.type");
        assert_eq!(span.status.clone().unwrap_or_default().code() == StatusCode::Error, error_type.is_some(), "{span:?}");
        Some(format!("{}={}", step(span), error_type?))
    };
    let mut failures: Vec<_> = collector.spans(&trace(number)).iter().filter_map(failure).collect();
    failures.sort();
    failures.join(" ")
}

#[test]
fn spans_of_http_follow_the_conventions() {
    let collector = Collector::start();
    let target = &collector.address;
    let serving = Serving::of(collector.of(&mut Serving::command(&["--allow", target])));
    let lines = traceparent(1) + "user-agent: test\r\nx-forwarded-proto: https\r\nx-forwarded-host: other\r\n";
    serving.get(&format!("/fetch/http/{target}/there?sig=secret&secret=="), &lines);
    let [server, client] = ["request", "outgoing_request"].map(|name| collector.span(&trace(1), name));
    assert_has(&server, "GET /", "http.route=/ url.scheme=http url.query=sig=REDACTED&REDACTED user_agent.original=test");
    assert_has(&server, "GET /", "server.address=example.com server.port=80 client.address=127.0.0.1");
    assert_has(&client, "GET", "http.request.method_original= http.response.status_code=200 network.protocol.version=1.1");
    assert!(attribute(&client, "url.full").unwrap().starts_with(&format!("http://{target}/REDACTED")), "{client:?}");
    std::io::read_to_string(serving.send("PURGE", "/hello", &traceparent(2))).unwrap();
    assert_has(&collector.span(&trace(2), "request"), "HTTP /", "http.request.method=_OTHER http.request.method_original=PURGE");
}

#[test]
fn spans_follow_the_variables_for_methods_and_lengths() {
    let (collector, mut command) = (Collector::start(), Serving::command(&[]));
    command.env("OTEL_INSTRUMENTATION_HTTP_KNOWN_METHODS", "GET, PURGE").env("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", "5");
    let serving = Serving::of(collector.of(&mut command));
    std::io::read_to_string(serving.send("PURGE", "/hello", &traceparent(1))).unwrap();
    assert_has(&collector.span(&trace(1), "request"), "PURGE /", "http.request.method=PURGE url.path=/hell");
}

#[test]
fn spans_of_the_steps_that_fail_are_marked_and_no_others() {
    let (redis, collector) = (redis(), Collector::start());
    let mut command = bellwether(&["serve", "--listen", "127.0.0.1:0", "--store", &redis.url()]);
    let serving = Serving::of(collector.of(command.arg(component("test-http"))));
    let failed = |number, method, path: &str| {
        let _ = serving.send(method, path, &traceparent(number)).read_to_end(&mut Vec::new());
        failures(&collector, number)
    };
    assert_eq!([failed(1, "GET", "/count/a"), failed(2, "HEAD", "/hello"), failed(3, "GET", "/nothing")], ["", "", ""]);
    let trapped = "guest=trapped http=trapped request=500";
    assert_eq!(failed(4, "GET", "/trap"), trapped);
    let denied = failed(5, "GET", &format!("/fetch/http/{}/60000", collector.address));
    assert_eq!(denied, "http=502 outgoing_request=HttpRequestDenied request=502");
    assert_eq!(failed(6, "GET", "/trap-later"), "guest=trapped request=body_broken");
    redis.command::<()>(&["ACL", "SETUSER", "default", "-@scripting", "-@read"]).unwrap();
    assert_eq!(failed(7, "GET", "/wait/b"), format!("acquire=unavailable {trapped}"));
    assert_eq!(failed(8, "GET", "/read/b"), format!("cache=unavailable {trapped}"));
}

#[test]
fn span_of_a_handler_that_is_given_up_is_marked() {
    let (redis, collector) = (redis(), Collector::start());
    run(&["acquire", "busy", "--lease", "10m", "--store", &redis.url()]).ok();
    let mut command = bellwether(&["serve", "--listen", "127.0.0.1:0", "--store", &redis.url()]);
    let serving = Serving::of(collector.of(command.arg(component("test-http"))));
    let client = serving.send("GET", "/wait/busy", &traceparent(1));
    until("the guest waits for the lock", || !redis.command::<Vec<String>>(&["PUBSUB", "CHANNELS"]).unwrap().is_empty());
    drop(client);
    assert_eq!(failures(&collector, 1), "acquire=cancelled guest=cancelled http=cancelled request=client_closed");
}

#[test]
fn spans_of_a_run_that_fails_are_marked() {
    let (collector, probe) = (Collector::start(), component("test-probe"));
    let mut command = bellwether(&["run", probe.to_str().unwrap(), "--", "exit", "1"]);
    finish(collector.of(&mut command).env("TRACEPARENT", format!("00-{}-{CALLER}-01", trace(1))).spawn().unwrap());
    assert_eq!(failures(&collector, 1), "command=1 guest=exit_status");
}

#[test]
fn span_of_a_stage_that_fails_is_marked() {
    let (collector, probe) = (Collector::start(), component("test-probe"));
    let mut command = bellwether(&["run", probe.to_str().unwrap(), "--identity"]);
    command.arg(component("test-misbehaving")).args(["--", "cache", "set", "pages", "refuse secret", "value"]);
    finish(collector.of(&mut command).env("TRACEPARENT", format!("00-{}-{CALLER}-01", trace(1))).spawn().unwrap());
    let failures = failures(&collector, 1);
    assert!(failures.contains("cache=stage") && failures.contains("stage=refused"), "{failures}");
    assert!(!collector.all_as_text().contains("secret"));
}

#[test]
fn trace_context_joins_states_and_refuses_two_parents() {
    let collector = Collector::start();
    let serving = Serving::of(collector.of(&mut Serving::command(&["--allow", &collector.address])));
    let sent = |lines: String| body(&serving.get(&format!("/fetch/http/{}/there", collector.address), &lines)).to_owned();
    let joined = sent(traceparent(1) + "tracestate: a=1\r\ntracestate:\r\ntracestate: b=2, c=3\r\n");
    assert!(joined.ends_with("-01 a=1,b=2,c=3"), "{joined}");
    let new = sent(traceparent(1) + &traceparent(2) + "tracestate: a=1\r\n");
    assert!(new.ends_with("-01") && !new.contains(&trace(1)) && !new.contains(&trace(2)), "{new}");
}

#[test]
fn traceparent_is_not_invented_without_an_export_or_a_propagator() {
    let collector = Collector::start();
    for (format, name, value) in
        [("text", "OTEL_SDK_DISABLED", "true"), ("json", "OTEL_TRACES_EXPORTER", "none"), ("text", "OTEL_PROPAGATORS", "None")]
    {
        let mut command = bellwether(&["serve", "--allow", &collector.address, "--log-format", format]);
        let address = format!("127.0.0.1:{}", free_port());
        // This handler passes the headers of its request on.
        collector.of(&mut command).env(name, value).args(["--listen", &address]).arg(component("test-http"));
        let serving = Serving { child: command.spawn().unwrap(), address, notes: None };
        until("it listens", || TcpStream::connect(&serving.address).is_ok());
        let sent = |lines: &str| serving.get(&format!("/fetch/http/{}/60000", collector.address), lines);
        let without = sent("");
        assert!(without.starts_with("HTTP/1.1 200") && !without.contains("00-"), "{name}: {without}");
        assert_eq!(body(&sent(&traceparent(1))), format!("00-{}-{CALLER}-01", trace(1)));
    }
}
