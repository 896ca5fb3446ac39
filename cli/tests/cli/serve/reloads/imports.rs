//! Plugins whose imports a backend answers, and worlds that grow.

use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

use serde_json::{Value, json};

use super::plugins::{JSON, all, answer, begin, plugin};
use super::*;

const WORLD: &str = include_str!("../../../../../tests/guests/asking/wit/asking.wit");

/// A request that a backend has got.
#[derive(Clone)]
pub(super) struct Asked {
    connection: usize,
    head: String,
    body: Value,
}

/// Returns the whole response. Without one, the connection is closed.
type Reply = dyn Fn(&Asked) -> Option<String> + Send + Sync;

/// A server of HTTP/1.1 that keeps its connections.
pub(super) struct Backend {
    pub(super) url: String,
    asked: Arc<Mutex<Vec<Asked>>>,
}

impl Asked {
    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(super) fn article(&self) -> &str {
        self.body["article"].as_str().unwrap_or_default()
    }
}

#[allow(clippy::unnecessary_wraps, reason = "it is what a `Reply` returns")]
pub(super) fn ok(body: impl std::fmt::Display) -> Option<String> {
    let body = body.to_string();
    Some(format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

impl Backend {
    pub(super) fn start(reply: impl Fn(&Asked) -> Option<String> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Self::of(format!("http://{}", listener.local_addr().unwrap()), move || listener.accept().unwrap().0, Arc::new(reply))
    }

    fn of<S: Read + Write + Send + 'static>(url: String, accept: impl Fn() -> S + Send + 'static, reply: Arc<Reply>) -> Self {
        let this = Self { url, asked: Arc::default() };
        let asked = Arc::clone(&this.asked);
        std::thread::spawn(move || {
            for (connection, stream) in std::iter::repeat_with(accept).enumerate() {
                let (asked, reply) = (Arc::clone(&asked), Arc::clone(&reply));
                std::thread::spawn(move || Self::converse(BufReader::new(stream), connection, &asked, &*reply));
            }
        });
        this
    }

    fn converse(
        mut stream: BufReader<impl Read + Write>,
        connection: usize,
        all: &Mutex<Vec<Asked>>,
        reply: &Reply,
    ) -> Option<()> {
        loop {
            let mut asked = Asked { connection, head: String::new(), body: Value::Null };
            while !asked.head.ends_with("\r\n\r\n") {
                stream.read_line(&mut asked.head).ok().filter(|length| *length > 0)?;
            }
            asked.body = serde_json::from_reader(stream.by_ref().take(asked.header("content-length")?.parse().ok()?)).ok()?;
            all.lock().unwrap().push(asked.clone());
            stream.get_mut().write_all(reply(&asked)?.as_bytes()).ok()?;
        }
    }

    pub(super) fn take(&self) -> Vec<Asked> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }
}

/// Writes the package of `test-asking` into the folder `wit`.
pub(super) fn write_world(folder: &Path, world: &str) {
    fs::create_dir_all(folder.join("wit/deps/json")).unwrap();
    fs::write(folder.join("wit/deps/json/json.wit"), include_str!("../../../../../tests/guests/json/wit/json.wit")).unwrap();
    fs::write(folder.join("wit/asking.wit"), world).unwrap();
}

fn config(url: &str, settings: &str) -> String {
    plugin("a", &format!("locks = ['*']\nworld = 'wit'\nimports.url = '{url}'\n{settings}"))
}

/// Serves `test-asking` at `/a`.
fn asking(url: &str, settings: &str) -> Reloading {
    let server = Reloading::start("", &[]);
    write_world(server.folder.path(), WORLD);
    server.write("a.wasm", fs::read(component("test-asking")).unwrap());
    server.reload(&config(url, settings));
    server
}

fn article(name: &str) -> Value {
    json!({ "article": name })
}

#[test]
fn imports_have_the_paths_and_values_of_the_served_api() {
    let echo = Serving::of_plugin(&[]);
    let server = asking(&format!("http://{}", echo.address), "");
    assert_eq!(server.serving.call("/a/relay", json!({ "value": all() })).json, all());
    assert_eq!(server.serving.call("/a/send-bytes", json!({ "count": 100_000 })).json, 100_000);

    let document = server.run_beside(&["openapi", "a", "--imports"]).ok();
    let (document, of_echo) = (serde_json::from_str::<Value>(&document).unwrap(), echo.ask("GET /openapi.json", JSON, "").json);
    let paths: Vec<_> = document["paths"].as_object().unwrap().keys().collect();
    assert_eq!(paths, ["/echo.bytes", "/echo.checked", "/echo.value", "/later", "/ledger.book", "/stock"]);
    assert_eq!(document["components"]["schemas"]["Shape"], of_echo["components"]["schemas"]["Shape"]);
}

#[test]
fn import_names_its_tenant_call_and_trace_and_keeps_its_connection() {
    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let backend = Backend::start(|_| ok(3));
    let server = asking(&format!("{}/imports/", backend.url), "imports.token = 'of-the-platform'\ntoken = 'of-the-client'");
    let lines = format!("{JSON}Authorization: Bearer of-the-client\r\nBellwether-Tenant: b\r\ntraceparent: {TRACE}\r\n");
    let called = server.serving.ask("POST /a/locked", &lines, &article("\"tea\" é").to_string());
    assert_eq!(called.json, 3);
    let [asked] = &backend.take()[..] else { panic!("not one request") };
    assert!(asked.head.starts_with("POST /imports/stock HTTP/1.1\r\n") && asked.body == article("\"tea\" é"), "{}", asked.head);
    let headers = ["authorization", "bellwether-tenant", "traceparent"].map(|name| asked.header(name));
    assert_eq!(headers, ["Bearer of-the-platform", "a", TRACE].map(Some));
    assert!(called.head.contains(&format!("bellwether-call-id: {}\r\n", asked.header("bellwether-call-id").unwrap())));

    for _ in 0..30 {
        server.serving.ask("POST /a/locked", &lines, &article("tea").to_string());
    }
    let asked = backend.take();
    assert!(asked.len() == 30 && asked.iter().all(|asked| asked.connection < 10));
}

#[test]
fn imports_keep_their_address_and_token_while_a_new_token_cannot_be_read() {
    let (former, next) = (Backend::start(|_| ok(3)), Backend::start(|_| ok(4)));
    let server = asking(&former.url, "imports.token = 'of-the-platform'");
    let edited = config(&next.url, "imports.token = { file = 'next.token' }");
    for _ in 0..2 {
        server.reload_without("the guest a", &edited);
        assert_eq!(server.serving.call("/a/locked", article("tea")).json, 3);
        assert_eq!(former.take()[0].header("authorization"), Some("Bearer of-the-platform"));
    }
    server.write("next.token", "of-the-next-month");
    server.reload(&edited);
    assert_eq!(server.serving.call("/a/locked", article("tea")).json, 4);
}

#[test]
fn import_reaches_a_unix_socket_from_the_command_line() {
    let folder = tempfile::tempdir().unwrap();
    write_world(folder.path(), WORLD);
    fs::write(folder.path().join("token"), "new\nold\n").unwrap();
    let listener = UnixListener::bind(folder.path().join("backend")).unwrap();
    let backend = Backend::of("unix:backend".to_owned(), move || listener.accept().unwrap().0, Arc::new(|_| ok(3)));
    let mut command = bellwether(&["serve", component("test-asking").to_str().unwrap(), "--listen", "127.0.0.1:0"]);
    command.args(["--world", "wit", "--imports", &backend.url, "--imports-token-file", "token"]).current_dir(&folder);
    assert_eq!(Serving::of(&mut command).call("/cached", article("tea")).json, 3);
    assert_eq!(backend.take()[0].header("authorization"), Some("Bearer new"));
}

#[test]
fn import_that_fails_names_the_platform_releases_the_locks_and_is_never_sent_again() {
    let is_well = Arc::new(AtomicBool::new(false));
    let recovered = Arc::clone(&is_well);
    let backend = Backend::start(move |asked| match asked.article() {
        name if name == "well" || recovered.load(Relaxed) => ok(3),
        "status" => Some("HTTP/1.1 503 Busy\r\nContent-Length: 6\r\n\r\nsecret".to_owned()),
        "redirect" => Some("HTTP/1.1 307 Moved\r\nLocation: /stock\r\nContent-Length: 0\r\n\r\n".to_owned()),
        "type" => ok("\"three\""),
        "range" => ok(-1),
        "empty" => ok(""),
        "garbage" => Some("no HTTP\r\n\r\n".to_owned()),
        "silent" => Some(String::new()),
        "half" => Some("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n3".to_owned()),
        _ => None,
    });
    let server = asking(&backend.url, "deadline = '5s'");
    let faults = [
        ("status", "the status 503"),
        ("redirect", "the status 307"),
        ("type", "its reply has another type"),
        ("range", "its reply has another type"),
        ("empty", "its reply has another type"),
        ("garbage", "invalid HTTP"),
        ("closed", "connection closed"),
        ("silent", "longer than the call's timeout"),
        ("half", "longer than the call's timeout"),
    ];
    for (fault, told) in faults {
        // A client of HTTP is most tempted to repeat a request on a connection that it has kept.
        assert_eq!(server.serving.call("/a/locked", article("well")).json, 3);
        let failed = server.serving.call("/a/locked", article(fault));
        assert_eq!(failed.problem(), (502, "platform"), "{fault}");
        let notes = server.notes_until("the platform has not answered `stock`");
        assert!(notes.contains(told) && !notes.contains("secret") && !failed.detail().contains(told), "{fault}: {notes}");
        assert_eq!(backend.take().iter().map(Asked::article).collect::<Vec<_>>(), ["well", fault]);
    }
    let series = r#"bellwether_plugin_calls_total{guest="a",function="locked",outcome="platform"}"#;
    assert_eq!(metric(server.metrics, series), faults.len() as u64);
    is_well.store(true, Relaxed);
    assert!(faults.iter().all(|(fault, _)| server.serving.call("/a/locked", article(fault)).json == 3));

    server.reload(&config(&format!("http://127.0.0.1:{}", free_port()), ""));
    assert_eq!(server.serving.call("/a/cached", article("tea")).problem(), (502, "platform"));
    server.reload(&config(&backend.url, ""));
    assert_eq!(server.serving.call("/a/cached", article("tea")).json, 3, "the failure was not cached");
}

#[test]
fn imports_stay_within_the_memory_and_the_connections_of_their_call() {
    let backend = Backend::start(|asked| match asked.body["number"].as_u64() {
        Some(number) => ok(number),
        None if asked.article() == "long" => ok(" ".repeat(20 << 20) + "3"),
        None => ok(json!(asked.body["data"].as_str().filter(|data| data.len() > 4).unwrap_or(&"AAAA".repeat(1 << 20)))),
    });
    let server = asking(&backend.url, "quotas.memory = '16MiB'");
    assert_eq!(server.serving.call("/a/sum", json!({ "count": 300 })).json, 299 * 150);
    assert!(backend.take().iter().all(|asked| asked.connection < 100));

    assert_eq!(server.serving.call("/a/send-bytes", json!({ "count": 2_000_000 })).problem(), (500, "trap"));
    assert!(server.notes_until("`quotas.memory`").contains("its arguments for `echo.bytes`") && backend.take().is_empty());
    assert_eq!(server.serving.call("/a/locked", article("long")).problem(), (500, "trap"));
    server.notes_until("it called `stock`");
    // This reply could never fit, whatever else the tenant has.
    assert_eq!(server.serving.call("/a/send-bytes", json!({ "count": 1 })).problem(), (502, "platform"));
    server.notes_until("its reply needs more than 16777216 bytes");
    assert_eq!(server.serving.call("/a/send-bytes", json!({ "count": 100_000 })).json, 100_000);
}

#[test]
fn backend_can_call_the_tenant_that_asks_it_also_at_its_quota() {
    static ADDRESS: OnceLock<String> = OnceLock::new();
    let backend = Backend::start(|asked| {
        let nested = || begin(TcpStream::connect(ADDRESS.wait()).unwrap(), "POST /a/locked", JSON, article("inner").to_string());
        ok(if asked.article() == "outer" { answer(nested()).status } else { 0 })
    });
    let server = asking(&backend.url, "quotas.calls = 2");
    ADDRESS.set(server.serving.address.clone()).unwrap();
    assert_eq!(server.serving.call("/a/locked", article("outer")).json, 200);
    server.reload(&config(&backend.url, "quotas.calls = 1"));
    assert_eq!(server.serving.call("/a/locked", article("outer")).json, 429);
}

#[test]
fn world_that_gains_what_is_optional_keeps_its_builds() {
    let backend = Backend::start(|asked| match asked.article() {
        "" => ok(json!([{ "author": "Ann", "id": 8, "note": "new", "sum": 1.5 }, { "id": "9" }])),
        _ => ok(3),
    });
    let server = asking(&backend.url, "");
    let grown = [
        ("{ id: u64, note: option<string> }", "{ author: option<string>, id: u64, note: option<string>, sum: option<f64> }"),
        ("entry: entry, times: u8", "entry: entry, urgent: option<bool>, times: u8"),
        ("stock: func(article: string", "stock: func(shop: option<u8>, article: string"),
        ("import ledger;", "import ledger; import weather: func() -> u8; export refund: func(id: u64);"),
        ("asking@1.0.0", "asking@1.1.0"),
    ];
    let grown = grown.iter().fold(WORLD.to_owned(), |world, (from, to)| world.replace(from, to));
    write_world(server.folder.path(), &grown);
    assert!(server.reload(&config(&backend.url, "")).contains("changed: the guest a"));

    let entry = |id, note| json!({ "author": null, "id": id, "note": note, "sum": null });
    let arguments = json!({ "entry": { "author": "Bob", "id": 7, "note": "old", "sum": 2 }, "urgent": true, "times": 2 });
    assert_eq!(server.serving.call("/a/post", arguments).json, json!([entry("8", json!("new")), entry("9", Value::Null)]));
    assert_eq!(backend.take()[0].body, json!({ "entry": entry("7", json!("old")), "urgent": null, "times": 2 }));
    assert_eq!(server.serving.call("/a/locked", article("tea")).json, 3);
    assert_eq!(backend.take()[0].body, json!({ "shop": null, "article": "tea" }));
    assert_eq!(
        server.serving.call("/a/post", json!({ "entry": { "id": 7, "sum": [] }, "times": 2 })).json["argument"],
        "entry.sum"
    );
    assert_eq!(server.serving.call("/a/refund", json!({ "id": 7 })).problem(), (501, "not-implemented"));

    let check = |more: &[&str]| server.run_beside(&[&["check", "a.wasm", "--world", "wit"], more].concat()).status;
    assert_eq!([check(&[]), check(&["--exact"])], [0, 1]);
    assert!(server.run_beside(&["check", "a.wasm", "--world", "wit"]).stdout.contains("it lacks the export `refund`"));
    write_world(server.folder.path(), &grown.replace("sum: option<f64>", "sum: f64"));
    assert!(server.reload_without("the guest a", &config(&backend.url, "")).contains("has the field `sum` only in the world"));
    assert_eq!(check(&[]), 1);
}
