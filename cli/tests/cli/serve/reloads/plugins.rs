//! Plugins whose functions are called with JSON.

use std::os::unix::net::UnixStream;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::*;

pub(super) const JSON: &str = "Host: localhost\r\nContent-Type: application/json\r\n";

/// The world of a platform, which calls the parameter of `zeros` otherwise and has no other function.
pub(super) const WORLD: &str =
    "package my:platform@2.0.0; world sizes { /// Makes bytes.\n export zeros: func(length: u32) -> list<u8>; }";

pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) head: String,
    pub(super) json: Value,
}

impl Answer {
    /// The last word of the type of its problem details.
    pub(super) fn problem(&self) -> (u16, &str) {
        assert!(
            self.head.contains("content-type: application/problem+json") && self.json["status"] == self.status,
            "{}",
            self.head
        );
        (self.status, self.json["type"].as_str().unwrap().strip_prefix("urn:bellwether:").unwrap())
    }

    pub(super) fn detail(&self) -> &str {
        self.json["detail"].as_str().unwrap()
    }
}

pub(super) fn begin<S: Write>(mut stream: S, request: &str, lines: &str, body: impl AsRef<[u8]>) -> S {
    let head = format!("{request} HTTP/1.1\r\n{lines}Connection: close\r\nContent-Length: {}\r\n\r\n", body.as_ref().len());
    stream.write_all(&[head.as_bytes(), body.as_ref()].concat()).unwrap();
    stream
}

pub(super) fn answer(stream: impl Read) -> Answer {
    let response = std::io::read_to_string(stream).unwrap();
    let head = response.split_once("\r\n\r\n").unwrap().0.to_owned();
    let status = head[9..12].parse().unwrap();
    Answer {
        status,
        head,
        json: if status == 204 { Value::Null } else { serde_json::from_str(body(&response)).unwrap_or_default() },
    }
}

impl Serving {
    pub(super) fn of_plugin(args: &[&str]) -> Self {
        Self::of(&mut bellwether(
            &[&["serve", component("test-json").to_str().unwrap(), "--listen", "127.0.0.1:0"], args].concat(),
        ))
    }

    pub(super) fn ask(&self, request: &str, lines: &str, body: &str) -> Answer {
        answer(begin(TcpStream::connect(&self.address).unwrap(), request, lines, body))
    }

    pub(super) fn call(&self, path: &str, arguments: impl std::fmt::Display) -> Answer {
        self.ask(&format!("POST {path}"), JSON, &arguments.to_string())
    }
}

/// The guest `name` of `NAME.wasm` as a plugin at `/NAME`.
pub(super) fn plugin(name: &str, settings: &str) -> String {
    let route = format!("[[http.route]]\npath = '/{name}'\nguest = {name:?}\nplugin = true\n");
    format!("{route}[guests.{name}]\ncomponent = '{name}.wasm'\nprefix = '{name}:'\ncaches = ['*']\n{settings}\n")
}

/// A server that has `a.wasm` and `b.wasm`, and the handler `app` to begin with.
pub(super) fn with_plugin_files(args: &[&str]) -> Reloading {
    let server = Reloading::start(&guest("app", "prefix = 'app:'"), args);
    for name in ["a.wasm", "b.wasm"] {
        server.write(name, fs::read(component("test-json")).unwrap());
    }
    server
}

pub(super) fn all() -> Value {
    json!({
        "truth": true, "small": [255, -128, 65535, -32768, u32::MAX, i32::MIN], "id": "18446744073709551615",
        "offset": "-9007199254740993", "ratio": "-inf", "letter": "🐑", "text": "\0é", "data": "//4=", "colour": "green",
        "rights": ["write"], "shapes": ["point", { "circle": 0.1 }, { "path": [[-1, "7"]] }], "note": null,
        "nested": { "some": null }, "outcome": { "ok": "" }, "done": { "err": null },
    })
}

#[test]
fn plugin_returns_each_type_as_it_got_it() {
    let serving = Serving::of_plugin(&[]);
    assert_eq!(serving.call("/echo.value", json!({ "value": all() })).json, all());
    let mut as_of_call = all();
    (as_of_call["id"], as_of_call["data"]) = (json!(u64::MAX), json!([255, 254]));
    as_of_call.as_object_mut().unwrap().remove("note");
    assert_eq!(serving.call("/echo.value", json!({ "value": as_of_call })).json, all());
    assert_eq!(serving.call("/echo.bytes", "\u{feff}{\"data\": [1, 2]}\r\n").json, "AQI=");
    assert_eq!(serving.call("/echo.checked", json!({ "data": "AQI=" })).json, json!({ "ok": "AQI=" }));

    let document = serving.ask("GET /openapi.json", "Host: localhost\r\n", "").json;
    let paths: Vec<_> = document["paths"].as_object().unwrap().keys().collect();
    assert_eq!(paths, ["/count", "/crash", "/echo.bytes", "/echo.checked", "/echo.value", "/zeros"]);
    let printed: Value = serde_json::from_str(&run(&["openapi", component("test-json").to_str().unwrap()]).stdout).unwrap();
    assert_eq!((&printed["paths"], &printed["components"]), (&document["paths"], &document["components"]));
    assert_eq!(serving.call("/files.open", "{}").problem(), (404, "bad-request"));
    assert!(serving.notes().contains("the function files.open is left out"));
}

#[test]
fn plugin_has_five_outcomes_that_clients_can_tell_apart() {
    let serving = Serving::of_plugin(&["--timeout", "3s", "--concurrency", "1", "--max-body", "1KiB"]);
    let own_error = serving.call("/echo.checked", json!({ "data": "" }));
    assert_eq!((own_error.status, own_error.json), (200, json!({ "err": "no bytes" })));

    for (arguments, path) in
        [(r#"{"after-ms": -1}"#, "after-ms"), (r#"{"after": 1}"#, "after"), ("", ""), ("[]", ""), ("{}{}", "")]
    {
        let wrong = serving.call("/count", arguments);
        assert_eq!((wrong.problem(), wrong.json["argument"].as_str().unwrap_or_default()), ((400, "bad-request"), path));
    }
    assert_eq!(serving.call("/echo.value", json!({ "value": { "truth": true } })).json["argument"], "value.small");
    assert!(serving.call("/count", " ".repeat(2000)).detail().contains("1024 bytes (`--max-body`"));
    assert_eq!(serving.call("/count", " ".repeat(20 << 20)).status, 413, "a client that sends first gets its answer");
    assert!(serving.ask("GET /count", JSON, "").head.contains("allow: POST"));
    assert_eq!(serving.call("/count", "{}").json, 1, "no bad request has run the plugin");

    let trap = serving.call("/crash", "{}");
    assert!(trap.problem() == (500, "trap") && !trap.json.to_string().contains("secret"));

    // One gets the only permit, and the other waits for it in vain.
    let slow = || begin(TcpStream::connect(&serving.address).unwrap(), "POST /count", JSON, r#"{"after-ms": 600000}"#);
    let mut answers = [slow(), slow()].map(answer);
    answers.sort_by_key(|answer| answer.status);
    assert_eq!(answers.each_ref().map(Answer::problem), [(503, "refused"), (504, "timeout")]);
    assert!(answers[0].head.contains("retry-after: 1"));
    assert!(serving.notes().contains("a secret of the guest"));
}

#[test]
fn plugin_finishes_after_its_client_has_left_unless_its_grace_period_is_zero() {
    for (grace, next) in [(&["--disconnect-grace=0s"][..], 1), (&["--disconnect-grace=1m"], 2), (&[], 2)] {
        let port = free_port();
        let serving = Serving::of_plugin(&[grace, &["--metrics", &format!("127.0.0.1:{port}")]].concat());
        let wait = if next == 1 { 600_000 } else { 2000 };
        let client =
            begin(TcpStream::connect(&serving.address).unwrap(), "POST /count", JSON, json!({ "after-ms": wait }).to_string());
        until("the call runs", || metric(port, "bellwether_guests_running") == 1);
        // It counts as running while its arguments are read.
        std::thread::sleep(Duration::from_millis(500));
        drop(client);
        before_default_timeouts("the call ends", || metric(port, "bellwether_guests_running") == 0);
        assert_eq!(serving.call("/count", "{}").json, next);
    }
}

#[test]
fn plugin_values_stay_within_the_memory_of_their_tenant() {
    let server = with_plugin_files(&[]);
    server.reload(&plugin("a", "quotas.memory = '32MiB'\nreuse = 100"));
    let data = STANDARD.encode(vec![7; 3_000_000]);
    assert_eq!(server.serving.call("/a/echo.bytes", json!({ "data": data })).json, data);

    // Its JSON fits, and so do its bytes, but not both.
    assert!(server.reload(&plugin("a", "quotas.memory = '6MiB'")).contains("the guest a"));
    assert_eq!(server.serving.call("/a/echo.bytes", json!({ "data": data })).problem(), (413, "bad-request"));
    server.reload(&plugin("a", "quotas.memory = '32MiB'\nreuse = 100"));

    let mut value = all();
    value["data"] = data.into();
    assert!(server.serving.call("/a/echo.value", json!({ "value": value })).json == value);
    value["shapes"] = vec!["point"; 800_000].into();
    let (arguments, result) = (
        server.serving.call("/a/echo.value", json!({ "value": value })),
        server.serving.call("/a/zeros", json!({ "count": 26_000_000 })),
    );
    assert_eq!((arguments.problem(), result.problem()), ((413, "bad-request"), (500, "trap")));
    assert!([arguments, result].iter().all(|it| it.detail().contains("more than 33554432 bytes of memory (`quotas.memory`)")));
    assert_eq!(server.serving.call("/a/zeros", json!({ "count": 3 })).json, "AAAA");

    let too_large = run(&["call", component("test-json").to_str().unwrap(), "zeros(4000000)"]).failed(73);
    assert!(too_large.contains("the result can need more than 134217728 bytes of memory (`call_bytes`)"), "{too_large}");
}

#[test]
fn plugin_token_opens_one_tenant_and_is_rotated_by_a_reload() {
    let server = with_plugin_files(&[]);
    let config = plugin("a", "token.file = 'a.token'") + &plugin("b", "token.file = 'b.token'");
    let status = |request: &str, token: &str| {
        server.serving.ask(request, &format!("{JSON}Authorization: Bearer {token}\r\n"), "{}").status
    };
    assert!(server.try_reload(&config).contains("`guests.a.token`: comes from the file"));
    server.write("a.token", "\u{feff}old\r\n");
    server.write("b.token", "other");
    server.reload(&config);
    assert_eq!(["old", "other", "", "ol"].map(|token| status("POST /a/count", token)), [200, 401, 401, 401]);
    assert_eq!(["old", "other"].map(|token| status("GET /b/openapi.json", token)), [401, 200]);
    assert_eq!(status("POST /a/../b/count", "old"), 404);
    assert!(server.serving.call("/a/count", "{}").head.contains("www-authenticate: Bearer realm=\"bellwether\"\r\n"));
    let wrong = server.serving.ask("POST /a/count", &format!("{JSON}Authorization: Bearer other\r\n"), "{}");
    assert!(wrong.head.contains("www-authenticate: Bearer realm=\"bellwether\", error=\"invalid_token\"\r\n"));
    server.write("a.token", "#theatre\n  # since May\nold\n");
    server.reload(&config);
    assert_eq!(["old", "#theatre"].map(|token| status("POST /a/count", token)), [200, 401]);
    for (tokens, expected) in [("old\nnew\n", [200, 200]), ("new\n", [401, 200])] {
        server.write("a.token", tokens);
        assert!(server.reload(&config).contains("changed: the guest a"));
        assert_eq!(["old", "new"].map(|token| status("POST /a/count", token)), expected);
    }
    server.reload(&guest("app", "prefix = 'app:'\ntoken.file = 'a.token'"));
    assert_eq!(server.get("app", "/hello"), "401");
}

#[test]
fn plugin_without_a_token_is_closed_to_web_pages_and_other_machines() {
    let serving = Serving::of_plugin(&[]);
    for (request, lines, status) in [
        ("POST /count", "Host: localhost\r\nContent-Type: text/plain\r\n", 415),
        ("POST /count", "Host: localhost\r\n", 415),
        ("POST /count", "Host: localhost\r\nContent-Type: application/json\r\nContent-Encoding: gzip\r\n", 415),
        ("OPTIONS /count", "Host: localhost\r\nOrigin: http://page.example\r\n", 403),
        ("POST /count", "Host: page.example:8080\r\nContent-Type: application/json\r\n", 403),
        ("GET /openapi.json", "Host: localhost.page.example\r\n", 403),
    ] {
        assert_eq!(serving.ask(request, lines, "{}").problem(), (status, "bad-request"), "{request} {lines}");
    }
    assert_eq!(serving.ask("POST /count", "Host: [::1]:80\r\nContent-Type: Application/JSON; charset=utf-8\r\n", "{}").json, 1);

    let (folder, file) = (tempfile::tempdir().unwrap(), component("test-json"));
    assert!(run(&["serve", file.to_str().unwrap(), "--listen", "0.0.0.0:0"]).failed(78).contains("--allow-anonymous"));
    fs::copy(file, folder.path().join("a.wasm")).unwrap();
    for (setting, status) in [("", 78), ("allow_anonymous = true", 0)] {
        let config = format!("version = 1\nstore.url = 'memory:'\n[http]\nlisten = '0.0.0.0:80'\n{setting}\n{}", plugin("a", ""));
        fs::write(folder.path().join("c.toml"), config).unwrap();
        let check = bellwether(&["config", "check", "--config", "c.toml"]).current_dir(&folder).output().unwrap();
        assert_eq!(check.status.code(), Some(status), "{check:?}");
    }
}

#[test]
fn plugin_is_served_on_a_unix_socket_that_replaces_only_a_dead_one() {
    let (folder, file) = (tempfile::tempdir().unwrap(), component("test-json"));
    let path = folder.path().join("s");
    let args = ["serve", file.to_str().unwrap(), "--listen", &format!("unix:{}", path.display())];
    fs::write(&path, "a file").unwrap();
    assert!(run(&args).failed(71).contains("cannot listen on unix:") && fs::read(&path).unwrap() == b"a file");
    fs::remove_file(&path).unwrap();
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());

    let child = bellwether(&args).spawn().unwrap();
    until("it listens", || UnixStream::connect(&path).is_ok());
    run(&args).failed(71);
    let lines = "Host: any\r\nContent-Type: application/json\r\n";
    assert_eq!(answer(begin(UnixStream::connect(&path).unwrap(), "POST /count", lines, "{}")).json, 1);
    terminate(&child);
    assert_eq!(finish(child).status, 0);
    assert!(!path.exists());
}

#[test]
fn plugin_with_a_world_keeps_its_api_whatever_a_build_exports() {
    let server = with_plugin_files(&["--watch"]);
    server.write("sizes.wit", WORLD);
    server.reload(&(plugin("a", "world = 'sizes.wit'") + &plugin("b", "")));
    let document = |name: &str| server.serving.ask(&format!("GET /{name}/openapi.json"), JSON, "").json;
    let before = document("a");
    assert_eq!(
        (&before["paths"]["/zeros"]["post"]["description"], &before["servers"][0]["url"]),
        (&json!("Makes bytes."), &json!("/a"))
    );
    assert_eq!(server.serving.call("/a/zeros", json!({ "count": 3 })).json["argument"], "count");
    assert_eq!(server.serving.call("/a/count", "{}").status, 404);

    let tickets = fs::read(component("example-tickets")).unwrap();
    server.write("a.wasm", &tickets);
    server.notes_until("does not fit the world my:platform/sizes@2.0.0: it lacks the export `zeros`");
    assert_eq!((server.serving.call("/a/zeros", json!({ "length": 3 })).json, document("a")), (json!("AAAA"), before));
    // Without a world, the API follows the build.
    server.write("b.wasm", &tickets);
    server.notes_until("b.wasm again");
    assert_eq!(document("b")["paths"].as_object().unwrap().keys().collect::<Vec<_>>(), ["/sell"]);
    assert_eq!(server.serving.call("/b/sell", "{}").json["argument"], "show");
}

#[test]
fn plugin_never_takes_the_place_of_a_handler() {
    let wasm = fs::read(component("test-json")).unwrap();
    for server in [Reloading::start(&guest("app", ""), &["--watch"]), Reloading::start("", &["app.wasm", "--watch"])] {
        let config = fs::read_to_string(server.folder.path().join("bellwether.toml")).unwrap().replace("version = 1\n", "");
        server.write("app.wasm", &wasm);
        server.notes_until("the former build goes on");
        assert!(server.try_reload(&config).contains("give it a route with `plugin = true`"));
        assert!(server.get("app", "/hello").starts_with("hello"));
    }
}

#[test]
fn plugin_that_imports_from_its_platform_is_refused_with_a_remedy() {
    let why = run(&["serve", component("example-clearance").to_str().unwrap(), "--listen", "127.0.0.1:0"]).failed(126);
    assert!(why.contains("from its platform, and no backend answers that: give the guest `world` and `imports`"), "{why}");
}
