//! The admin API, and the tenants that it keeps.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;

use bellwether::runtime::ComponentDigest;
use serde_json::{Value, json};

use super::imports::{Backend, ok, write_world};
use super::plugins::{Answer, JSON, answer, begin, plugin};
use super::*;
use crate::serve::limits::builds;

const ADMIN: &str = "[admin]\nlisten = '127.0.0.1:0'\ntoken = 'token-of-the-platform'\ndirectory = 'state'\n";
const OF_ADMIN: &str = "Host: localhost\r\nAuthorization: Bearer token-of-the-platform\r\n";
const PLANS: &str = "[plans.basic]\nlocks = ['*']\ncaches = ['*']\n[plans.bare]\n";

struct Platform {
    server: Reloading,
    admin: String,
    store: String,
    /// What it has said at its start.
    notes: String,
}

fn token(tenant: &str) -> String {
    format!("token-of-the-tenant-{tenant}")
}

fn wasm(package: &str) -> Vec<u8> {
    fs::read(component(package)).unwrap()
}

fn digest(bytes: impl AsRef<[u8]>) -> String {
    format!("sha256:{}", ComponentDigest::of(bytes.as_ref()))
}

/// A plugin whose `version` returns this number.
fn numbered(number: u32) -> Vec<u8> {
    starting_with("", number)
}

fn starting_with(instructions: &str, number: u32) -> Vec<u8> {
    wat::parse_str(format!(
        r#"(component
            (core module $m (func $start {instructions}) (start $start) (func (export "f") (result i32) i32.const {number}))
            (core instance $i (instantiate $m))
            (func (export "version") (result u32) (canon lift (core func $i "f"))))"#
    ))
    .unwrap()
}

impl Platform {
    fn start(store: &str, config: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        write_world(folder.path(), include_str!("../../../../../tests/guests/asking/wit/asking.wit"));
        fs::write(folder.path().join("own.wasm"), numbered(0)).unwrap();
        fs::write(folder.path().join("bellwether.toml"), format!("version = 1\n{ADMIN}{PLANS}{config}")).unwrap();
        Self::start_in(folder, store)
    }

    fn start_in(folder: tempfile::TempDir, store: &str) -> Self {
        let (server, notes) = Reloading::start_in(folder, store, &[]);
        let admin =
            notes.lines().find_map(|line| Some(line.split_once("the admin API is at ")?.1.replace("http://", ""))).unwrap();
        Self { server, admin, store: store.to_owned(), notes }
    }

    /// Ends it with SIGKILL.
    fn restart(self) -> Self {
        drop(self.server.serving);
        Self::start_in(self.server.folder, &self.store)
    }

    fn send(&self, request: &str, lines: &str, body: impl AsRef<[u8]>) -> TcpStream {
        begin(TcpStream::connect(&self.admin).unwrap(), request, &format!("{OF_ADMIN}{lines}"), body)
    }

    fn ask(&self, request: &str) -> Answer {
        answer(self.send(request, "", ""))
    }

    fn ask_with(&self, request: &str, body: impl std::fmt::Display) -> Answer {
        answer(self.send(request, "Content-Type: application/json\r\n", body.to_string()))
    }

    fn add(&self, tenant: &str, plan: &str) {
        let added = self.ask_with(&format!("PUT /tenants/{tenant}"), json!({ "plan": plan, "tokens": [token(tenant)] }));
        assert_eq!(added.status, 200, "{}", added.json);
    }

    fn try_upload(&self, path: &str, build: &[u8]) -> Answer {
        answer(self.send(&format!("PUT /tenants/{path}"), "Content-Type: application/wasm\r\n", build))
    }

    fn upload(&self, path: &str, build: &[u8]) {
        let uploaded = self.try_upload(path, build).json;
        assert_eq!(uploaded["digest"], digest(build), "{uploaded}");
    }

    /// Calls `TENANT/PLUGIN/FUNCTION` with the tenant's token.
    fn call(&self, path: &str, arguments: impl std::fmt::Display) -> Answer {
        call(&self.server.serving.address, path, &token(path.split('/').next().unwrap()), &arguments.to_string())
    }

    fn files(&self) -> Vec<PathBuf> {
        let tenants =
            fs::read_dir(self.server.folder.path().join("state/bellwether-tenants")).unwrap().map(|it| it.unwrap().path());
        let tenants = tenants.filter(|folder| folder.extension().is_some_and(|extension| extension == "tenant"));
        tenants.flat_map(|folder| fs::read_dir(folder).unwrap()).map(|file| file.unwrap().path()).collect()
    }
}

fn call(address: &str, path: &str, token: &str, arguments: &str) -> Answer {
    let lines = format!("{JSON}Authorization: Bearer {token}\r\n");
    answer(begin(TcpStream::connect(address).unwrap(), &format!("POST /tenants/{path}"), &lines, arguments))
}

#[test]
fn admin_adds_tenants_that_stand_alone_and_removes_them_with_their_data() {
    let redis = redis();
    let platform = Platform::start(&redis.url(), "");
    for tenant in ["north", "north", "north.2"] {
        platform.add(tenant, "basic");
        platform.upload(&format!("{tenant}/plugins/main"), &wasm("test-json"));
    }
    platform.upload("north/plugins/second", &wasm("test-json"));
    let count = |plugin: &str| platform.call(&format!("{plugin}/count"), "{}");
    assert_eq!(["north/main", "north/second", "north.2/main"].map(|plugin| count(plugin).json), [1, 2, 1]);
    for token in [token("north.2").as_str(), "token-of-the-platform", ""] {
        assert_eq!(call(&platform.server.serving.address, "north/main/count", token, "{}").status, 401);
    }
    let shown = platform.ask("GET /tenants/north").json;
    assert_eq!(
        shown["plugins"][0],
        json!({ "name": "main", "digest": digest(wasm("test-json")), "state": "serving", "error": null })
    );
    assert_eq!((&shown["tokens"], &shown["usage"]["calls"]), (&json!([digest(token("north"))]), &json!(2)));
    assert_eq!(platform.ask("GET /tenants").json["tenants"][1]["id"], "north.2");
    assert!(scrape(platform.server.metrics).contains("bellwether_guest_info{guest=\"north/second\""));

    assert_eq!(platform.ask_with("PUT /tenants/north", json!({ "plan": "bare" })).status, 200);
    assert_eq!(count("north/main").problem(), (500, "trap"), "it has its token, and no caches");
    platform.ask_with("PUT /tenants/north", json!({ "plan": "basic", "tokens": [] }));
    assert_eq!(count("north/main").status, 401);
    platform.add("north", "basic");

    for _ in 0..2 {
        assert_eq!([platform.ask("DELETE /tenants/north/plugins/second").status, count("north/second").status], [204, 404]);
    }
    for _ in 0..2 {
        assert_eq!(platform.ask("DELETE /tenants/north").json["usage"]["calls"], 3);
    }
    assert!(!scrape(platform.server.metrics).contains("guest=\"north/"));
    assert_eq!([platform.ask("GET /tenants/north").status, count("north/main").status], [404, 404]);
    let delete = || platform.ask("DELETE /tenants/north?delete_data=true").json["deleted_entries"].clone();
    assert_eq!([delete(), delete()], [1, 0]);
    platform.add("north", "basic");
    platform.upload("north/plugins/main", &wasm("test-json"));
    assert_eq!(["north/main", "north.2/main"].map(|plugin| count(plugin).json), [1, 2]);
}

#[test]
fn admin_ends_what_a_plugin_has_cached_and_answers_a_removal_after_the_last_call() {
    let (stock, is_held) = (Arc::new(AtomicU32::new(1)), Arc::new(AtomicBool::new(true)));
    let (present, holds) = (Arc::clone(&stock), Arc::clone(&is_held));
    let backend = Backend::start(move |asked| {
        until("it may answer", || asked.article() != "slow" || !holds.load(Relaxed));
        ok(present.load(Relaxed))
    });
    let plan = format!("[plans.shop]\ncaches = ['*']\nworld = 'wit'\nimports.url = '{}'\ndeadline = '10m'", backend.url);
    let platform = Platform::start("memory:", &plan);
    for tenant in ["north", "south"] {
        platform.add(tenant, "shop");
        platform.upload(&format!("{tenant}/plugins/main"), &wasm("test-asking"));
    }
    let cached =
        || ["north", "south"].map(|tenant| platform.call(&format!("{tenant}/main/cached"), json!({ "article": "tea" })).json);
    assert_eq!(cached(), [1, 1]);
    for (request, field) in [("invalidate", "tag"), ("delete-key", "key")] {
        let before = stock.fetch_add(1, Relaxed);
        assert_eq!(cached(), [before, 1]);
        let ended = platform.ask_with(&format!("POST /tenants/north/{request}"), json!({ "cache": "stock", field: "tea" }));
        assert_eq!((ended.json, cached()), (json!({ "found": true }), [json!(before + 1), json!(1)]));
    }

    backend.take();
    std::thread::scope(|threads| {
        let address = &platform.server.serving.address;
        let slow = threads.spawn(|| call(address, "north/main/cached", &token("north"), r#"{"article": "slow"}"#));
        until("the call runs", || !backend.take().is_empty());
        let removal = platform.send("DELETE /tenants/north?delete_data=true", "", "");
        until("it takes no more calls", || platform.call("north/main/cached", "{}").status == 404);
        removal.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        assert!(removal.peek(&mut [0]).is_err(), "it has answered before the last call");
        is_held.store(false, Relaxed);
        removal.set_read_timeout(None).unwrap();
        assert_eq!((answer(removal).json["deleted_entries"].clone(), slow.join().unwrap().json), (json!(2), json!(3)));
    });
}

#[test]
fn admin_keeps_a_tenant_until_its_data_is_deleted() {
    let redis = redis();
    let mut platform = Platform::start(&redis.url(), "");
    platform.add("north", "basic");
    platform.upload("north/plugins/main", &wasm("test-json"));
    for (count, is_killed) in [(1, true), (2, false)] {
        assert_eq!(platform.call("north/main/count", "{}").json, count);
        redis.command::<()>(&["ACL", "SETUSER", "default", "-scan"]).unwrap();
        assert!(platform.ask("DELETE /tenants/north?delete_data=true").status >= 500);
        redis.command::<()>(&["ACL", "SETUSER", "default", "+scan"]).unwrap();
        assert!(platform.ask("GET /tenants/north").json["error"].as_str().unwrap().contains("repeat it"));
        assert_eq!(
            [
                platform.call("north/main/count", "{}").status,
                platform.ask_with("PUT /tenants/north", json!({ "plan": "basic" })).status
            ],
            [404, 409]
        );
        if is_killed {
            platform = platform.restart();
        }
    }
    let removal = platform.ask("DELETE /tenants/north?delete_data=true").json;
    assert_eq!([&removal["usage"]["calls"], &removal["deleted_entries"]], [1, 1]);
}

#[test]
fn admin_refuses_a_plan_or_a_stage_with_which_a_tenant_would_fail() {
    let (redis, backend) = (redis(), Backend::start(|_| ok(3)));
    let platform =
        Platform::start(&redis.url(), &format!("[plans.shop]\nworld = 'wit'\ncaches = ['*']\nimports.url = '{}'", backend.url));
    platform.add("north", "shop");
    platform.upload("north/plugins/main", &wasm("test-asking"));
    let refused = platform.ask_with("PUT /tenants/north", json!({ "plan": "basic" }));
    assert!(refused.status == 409 && refused.detail().contains("the plugin main does not load"), "{}", refused.json);
    platform.upload("north/stages/own?by_default=true", &wasm("example-msgpack"));
    assert_eq!(platform.call("north/main/cached", json!({ "article": "tea" })).json, 3);

    // This process has not used the stage.
    let platform = platform.restart();
    assert!(
        platform.try_upload("north/stages/a?by_default=true", &wasm("example-rmp")).detail().contains("only one `by_default`")
    );
    assert_eq!(platform.try_upload("north/stages/own", &wasm("example-readable")).problem(), (422, "bad-build"));
    let again = platform.try_upload("north/stages/own", &wasm("example-msgpack")).json;
    assert_eq!([&again["format"], &again["by_default"]], [&json!("1"), &json!(true)]);
    assert_eq!((platform.call("north/main/cached", json!({ "article": "tea" })).json, backend.take().len()), (json!(3), 1));
    platform.call("north/main/misbehave", json!({ "how": "panic" }));
    platform.server.notes_until("guest=\"north/main\"");
}

#[test]
fn admin_refuses_damaged_builds_while_the_former_one_serves() {
    let platform = Platform::start("memory:", "[plans.small]\nprocessor_time = '1s'\n[plans.shop]\nworld = 'wit'\n");
    platform.add("north", "small");
    platform.upload("north/plugins/main", &numbered(1));
    let whole = wasm("test-json");
    for (build, told) in [
        (Vec::new(), "north/main"),
        (b"no component".to_vec(), "north/main"),
        (whole[..whole.len() / 2].to_vec(), "north/main"),
        (include_bytes!("../../../../../tests/fuzz/corpus/worlds/damaged-function-length").to_vec(), "is damaged"),
        (wat::parse_str("(module)").unwrap(), "is a core WebAssembly module"),
        (wat::parse_str("(component)").unwrap(), "exports no function"),
        (wasm("test-http-0-2"), "is no plugin"),
        (wasm("example-clearance"), "no backend answers"),
        (starting_with("unreachable", 2), "does not start"),
        (starting_with("(loop br 0)", 2), "does not start"),
        (builds::with_sections(1_000_000), "100000 sections"),
        (builds::with_nested_types(100_000), "100 types"),
        (builds::with_nested_components(100_000), "100 levels"),
        (builds::with_copied_types(990), "cannot be read within"),
        (builds::with_sparse_memories(5), "compiled code and data"),
        (builds::with_functions(40_000), "5000 functions"),
        (builds::with_doubling_type(18), "north/main"),
    ] {
        let refused = platform.try_upload("north/plugins/main", &build);
        assert!(refused.problem() == (422, "bad-build") && refused.detail().contains(told), "{told}: {}", refused.json);
        assert_eq!(platform.call("north/main/version", "{}").json, 1);
    }
    assert_eq!(platform.try_upload("north/stages/own", &numbered(1)).problem(), (422, "bad-build"));
    platform.add("south", "shop");
    assert!(platform.try_upload("south/plugins/main", &whole).detail().contains("does not fit the world test:asking/asking"));
    assert_eq!(platform.files().len(), 3, "two records and one build");
}

#[test]
fn admin_keeps_a_hostile_upload_to_its_tenant() {
    let backend = Backend::start(|_| ok(3));
    let plan = format!("[plans.shop]\nlocks = ['*']\nworld = 'wit'\nimports.url = '{}'\nmemory = '8MiB'\n", backend.url);
    let platform = Platform::start("memory:", &format!("{plan}{}deadline = '3s'", plan.replace("shop", "short")));
    for (tenant, plan) in [("hostile", "short"), ("neighbour", "shop")] {
        platform.add(tenant, plan);
        platform.upload(&format!("{tenant}/plugins/main"), &wasm("test-asking"));
    }
    for (how, status) in [("loop", 504), ("ask", 504), ("grow", 500), ("recurse", 500), ("exit", 500), ("panic", 500)] {
        std::thread::scope(|threads| {
            let (address, arguments) = (&platform.server.serving.address, json!({ "how": how }).to_string());
            let hostile = threads.spawn(move || call(address, "hostile/main/misbehave", &token("hostile"), &arguments));
            assert_eq!(platform.call("neighbour/main/locked", json!({ "article": "held" })).json, 3, "{how}");
            // On a busy machine, the last import can take long enough for the platform to be blamed.
            let ended = hostile.join().unwrap().status;
            assert!(ended == status || (how, ended) == ("ask", 502), "{how}: {ended}");
        });
        assert_eq!(platform.call("hostile/main/locked", json!({ "article": "held" })).json, 3, "{how}");
    }
}

#[test]
fn admin_keeps_what_it_has_accepted_through_sigkill_whole_or_not_at_all() {
    let redis = redis();
    let mut platform = Platform::start(&redis.url(), "");
    for tenant in ["north", "gone"] {
        platform.add(tenant, "basic");
    }
    platform.upload("north/stages/own?format=1&by_default=true", &wasm("example-msgpack"));
    platform.upload("north/plugins/counter", &wasm("test-json"));
    assert_eq!(platform.call("north/counter/count", "{}").json, 1);
    assert!(crate::support::on(&redis.url(), &["cache", "list"]).stdout.contains("unreadable"), "its own stage has written it");
    platform.ask("DELETE /tenants/gone");

    let began = Instant::now();
    platform.upload("north/plugins/main", &numbered(0));
    let (time, mut served) = (began.elapsed(), json!(0));
    // The kills fall before, into and after an upload.
    for round in 1..=6 {
        let upload = platform.send("PUT /tenants/north/plugins/main", "", numbered(round));
        std::thread::sleep(time * round / 4);
        platform = platform.restart();
        let is_accepted = std::io::read_to_string(upload).is_ok_and(|response| response.starts_with("HTTP/1.1 200"));
        let former = std::mem::replace(&mut served, platform.call("north/main/version", "{}").json);
        assert!(served == round || served == former && !is_accepted, "{round}: {served}");
        assert_eq!(platform.files().len(), 4, "the record and three builds");
    }
    assert_eq!([platform.call("north/counter/count", "{}").json, platform.ask("GET /tenants/gone").status.into()], [2, 404]);
    let has_token = |file: &PathBuf| String::from_utf8_lossy(&fs::read(file).unwrap()).contains(&token("north"));
    assert!(!platform.files().iter().any(has_token));
    assert!(
        platform.server.run_on(&redis.url(), &["serve", "--listen", "127.0.0.1:0"]).stderr.contains("another process uses it")
    );
    assert_eq!(platform.ask("DELETE /tenants/north/stages/own").status, 204);
    assert_eq!(platform.restart().ask("GET /tenants/north").json["stages"], json!([]));
}

/// Never change the folder's name, the record or the build: 0.2.0 has written them.
#[test]
fn admin_reads_the_folder_of_version_1_and_a_damaged_tenant_stays_alone() {
    const BUILD: &str = "AGFzbQ0AAQABIgBhc20BAAAAAQUBYAABfwMCAQAHBQEBZgAACgYBBABBBwsCBAEAAAAHBQFAAAB5BgcBAAABAAFmCAYBAAAAAAALDQEAB3ZlcnNpb24BAAA=";
    const DIGEST: &str = "96f824e7494c16d1e990d31ab3bc0d69d4e52fe228be74a5d1aab371e81388cf";
    let record = format!(
        r#"{{"version": 1, "id": "north", "plan": "basic",
            "tokens": ["sha256:f88031d60be24f08f724ac92fbd14eefb17f1bfd56b47b7f25f96a4edb119a28"],
            "plugins": {{"main": "sha256:{DIGEST}"}},
            "stages": {{}}}}"#
    );
    let platform = Platform::start("memory:", "");
    for tenant in ["later", "torn", "lost"] {
        platform.add(tenant, "basic");
        platform.upload(&format!("{tenant}/plugins/main"), &numbered(1));
    }
    for file in platform.files() {
        match (file.parent().unwrap().file_name().unwrap().to_str().unwrap().split('-').next(), file.ends_with("tenant.json")) {
            (Some("later"), true) => fs::write(file, r#"{"version": 2}"#).unwrap(),
            (Some("torn"), true) | (Some("lost"), false) => fs::write(file, "{").unwrap(),
            _ => {}
        }
    }
    let north = platform.server.folder.path().join("state/bellwether-tenants/north-dc365e79d41cfae1.tenant");
    fs::create_dir(&north).unwrap();
    fs::write(north.join("tenant.json"), record).unwrap();
    fs::write(north.join(format!("{DIGEST}.wasm")), base64::Engine::decode(&base64::prelude::BASE64_STANDARD, BUILD).unwrap())
        .unwrap();

    let south = north.with_file_name("south-2daa8d4a05dfc643.tenant");
    let stages = format!(r#"{{"own": {{"digest": "sha256:{DIGEST}", "format": "2", "by_default": true}}}}"#);
    fs::create_dir(&south).unwrap();
    let record = format!(r#"{{"version": 1, "id": "south", "plan": "bare", "tokens": [], "plugins": {{}}, "stages": {stages}}}"#);
    fs::write(south.join("tenant.json"), record).unwrap();

    let platform = platform.restart();
    let stage = &platform.ask("GET /tenants/south").json["stages"][0];
    assert!(stage["format"] == "2" && stage["by_default"] == true && stage["error"].is_string(), "{stage}");
    assert_eq!(platform.call("north/main/version", "{}").json, 7);
    assert!(platform.notes.contains("has the version 2") && platform.notes.contains("is damaged"), "{}", platform.notes);
    assert_eq!(platform.ask_with("PUT /tenants/later", json!({ "plan": "basic" })).problem(), (409, "conflict"));
    assert_eq!(platform.files().len(), 9, "nothing was deleted");
    assert_eq!(platform.ask("GET /tenants/lost").json["plugins"][0]["state"], "failed");
    assert_eq!(platform.call("lost/main/version", "{}").status, 503);
    platform.upload("lost/plugins/main", &numbered(1));
    platform.ask("DELETE /tenants/torn");
    platform.add("torn", "basic");
    assert_eq!(platform.restart().call("lost/main/version", "{}").json, 1);
}

#[test]
fn admin_needs_its_token_and_cannot_reach_the_configuration() {
    let own = plugin("own", "token = 'token-of-the-tenant-own'");
    let platform = Platform::start("memory:", &own);
    platform.add("north", "basic");
    for lines in [JSON.to_owned(), format!("{JSON}Authorization: Bearer {}\r\n", token("north"))] {
        assert_eq!(answer(begin(TcpStream::connect(&platform.admin).unwrap(), "GET /tenants", &lines, "")).status, 401);
    }
    assert_eq!(platform.server.serving.ask("GET /tenants/north", OF_ADMIN, "").status, 404, "it has its own address");
    assert_eq!(
        platform.ask("GET /openapi.json").json,
        serde_json::from_str::<Value>(&run(&["openapi", "--admin"]).ok()).unwrap()
    );
    let with_token = |token: &str| json!({ "plan": "basic", "tokens": [token] });
    for (request, body, status, told) in [
        ("PUT /tenants/own", json!({ "plan": "basic" }), 409, "a tenant of the configuration"),
        ("DELETE /tenants/own?delete_data=true", json!({}), 409, "a tenant of the configuration"),
        ("PUT /tenants/own/plugins/main", json!({}), 404, "no tenant own"),
        ("POST /tenants/own/invalidate", json!({ "cache": "a", "tag": "b" }), 404, "no tenant own"),
        ("PUT /tenants/south", with_token(&token("own")), 409, "also opens"),
        ("PUT /tenants/south", with_token(&token("north")), 409, "also opens"),
        ("PUT /tenants/south", with_token("token-of-the-platform"), 409, "also opens"),
        ("PUT /tenants/south", json!({ "plan": "gold" }), 409, "[bare, basic]"),
        ("PUT /tenants/south", json!({ "plan": "basic", "prefix": "own:" }), 400, "unknown field `prefix`"),
        ("PUT /tenants/..%2Fsouth", json!({ "plan": "basic" }), 400, "is no name"),
        ("PUT /tenants/north/plugins/main/reference", json!({ "reference": "own.wasm" }), 422, "oci://"),
        (
            "PUT /tenants/north/plugins/main/reference",
            json!({ "reference": "oci://127.0.0.1:1/a:1" }),
            422,
            "[registries.\"127.0.0.1:1\"]",
        ),
        ("DELETE /tenants/north?delete-data=true", json!({}), 400, "no parameter"),
        ("POST /tenants/north", json!({}), 405, "GET, PUT, DELETE"),
        ("POST /own/version", json!({}), 404, "no such path"),
    ] {
        let refused = platform.ask_with(request, body);
        assert!(refused.problem().0 == status && refused.detail().contains(told), "{request}: {}", refused.json);
    }
    assert_eq!(platform.ask("GET /tenants").json["tenants"].as_array().unwrap().len(), 1);

    for (config, told) in [
        (own.clone(), "needs a restart"),
        (format!("{ADMIN}{PLANS}{}", own.replace("'own:'", "''")), "where the tenants of `[admin]` have their data"),
        (format!("{ADMIN}{PLANS}{}", own.replace("'/own'", "'/tenants/own'")), "begins with \"/tenants\""),
        (format!("{ADMIN}{PLANS}prefix = 'own:'"), "`plans.bare.prefix` is not for a plan"),
        (format!("{}{PLANS}", ADMIN.replace("token =", "#")), "`admin.token` is missing"),
    ] {
        let notes = platform.server.try_reload(&config);
        assert!(notes.contains("nothing has changed") && notes.contains(told), "{told}: {notes}");
    }
    platform.upload("north/plugins/main", &wasm("test-json"));
    platform.server.reload(&format!("{ADMIN}[plans.basic]\n{own}"));
    assert_eq!(platform.call("north/main/count", "{}").status, 500, "its plan has lost its caches");
    platform.server.reload(&format!("{}{PLANS}", ADMIN.replace("of-the-platform", "of-the-next-month")));
    assert_eq!(platform.ask("GET /tenants").status, 401);
}

#[test]
fn reload_waits_for_the_plugins_of_the_admin_api_and_names_those_that_fail() {
    let platform = Platform::start("memory:", "");
    for (tenant, plan) in [("north", "bare"), ("south", "basic")] {
        platform.add(tenant, plan);
        platform.upload(&format!("{tenant}/plugins/main"), &numbered(1));
    }
    platform.server.reload_without("the guest north/main", &format!("{ADMIN}{PLANS}world = 'wit'"));
    assert_eq!(metric(platform.server.metrics, "bellwether_config_last_reload_successful"), 0);
    platform.server.reload(&format!("{ADMIN}{PLANS}"));
}

#[test]
fn configuration_that_clashes_with_a_tenant_of_the_admin_api_is_refused_in_time() {
    let (platform, own) = (Platform::start("memory:", ""), plugin("own", "token = 'token-of-the-tenant-own'"));
    platform.add("north", "basic");
    platform.upload("north/stages/pack", &wasm("example-msgpack"));
    let folder = platform.server.folder.path().to_owned();
    let fails = |args: &[&str], told: &str| {
        let mut command = bellwether(&[args, &["--config", "bellwether.toml", "--store", "memory:"]].concat());
        let mut child = command.current_dir(&folder).spawn().unwrap();
        let notes = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
        let notes: String = notes.inspect(|line| _ = line.contains("listening on").then(|| child.kill())).collect();
        assert!(notes.contains(told) && child.wait().unwrap().code().is_some_and(|code| code != 0), "{args:?}: {notes}");
    };
    let clashes = [
        (format!("{ADMIN}{PLANS}{}", own.replace("own", "north")), "is a tenant of the admin API"),
        (format!("{ADMIN}{PLANS}{}", own.replace("tenant-own", "tenant-north")), "also opens the tenant north"),
        (format!("{ADMIN}[plans.bare]"), "first give that tenant another plan"),
        (format!("{ADMIN}{PLANS}[[stage]]\nname = 'pack'\nfile = {:?}", component("example-msgpack")), "has its own stage"),
    ];
    for (config, told) in &clashes {
        let notes = platform.server.try_reload(config);
        assert!(notes.contains("nothing has changed") && notes.contains(told), "{told}: {notes}");
        fails(&["config", "check", "--serve"], told);
    }
    drop(platform.server.serving);
    // The other two concern only that tenant.
    for (config, told) in &clashes[..2] {
        fs::write(folder.join("bellwether.toml"), format!("version = 1\n{config}")).unwrap();
        fails(&["serve", "--listen", "127.0.0.1:0"], told);
    }
}

#[test]
fn admin_has_limits_on_names_tokens_plugins_and_bodies() {
    let platform = Platform::start("memory:", "");
    let put = |id: &str, tokens: Vec<String>| {
        platform.ask_with(&format!("PUT /tenants/{id}"), json!({ "plan": "bare", "tokens": tokens })).status
    };
    assert_eq!([128, 129, 50_000].map(|length| put(&"n".repeat(length), Vec::new())), [200, 400, 400]);
    assert_eq!([15, 16, 512, 513, 10_000_000].map(|length| put("a", vec!["t".repeat(length)])), [400, 200, 200, 400, 413]);
    assert_eq!([16, 17].map(|count| put("a", (0..count).map(|number| token(&number.to_string())).collect())), [200, 400]);
    (0..64).chain([0]).for_each(|number| platform.upload(&format!("a/plugins/n{number}"), &numbered(1)));
    assert!(platform.try_upload("a/plugins/more", &numbered(1)).detail().contains("64 plugins"));
    assert_eq!(platform.ask_with("POST /tenants/a/invalidate", json!({ "cache": "a", "tag": "t".repeat(200) })).status, 400);
    // Clients that keep their connections leave room for others.
    let keep = |_| {
        let mut kept = TcpStream::connect(&platform.admin).unwrap();
        write!(kept, "GET /tenants/b HTTP/1.1\r\n{OF_ADMIN}\r\n").unwrap();
        kept.set_read_timeout(Some(bellwether_tests::wait::BEFORE_TIMEOUTS)).unwrap();
        let head = next_response(&mut kept);
        assert!(head.starts_with("HTTP/1.1 404"));
        (!head.contains("connection: close")).then_some(kept)
    };
    let silent: Vec<_> = (0..40).map(|_| TcpStream::connect(&platform.admin).unwrap()).collect();
    drop(((0..1_100).map(keep).collect::<Vec<_>>(), silent));
    let mut huge = TcpStream::connect(&platform.admin).unwrap();
    write!(huge, "PUT /tenants/a/plugins/n0 HTTP/1.1\r\n{OF_ADMIN}Connection: close\r\nContent-Length: 6000000000\r\n\r\n")
        .unwrap();
    assert!(next_response(&mut huge).starts_with("HTTP/1.1 413"));
}

#[test]
fn admin_takes_the_uploads_of_others_while_those_of_one_tenant_are_slow() {
    let platform = Platform::start("memory:", "");
    for tenant in ["slow", "other"] {
        platform.add(tenant, "bare");
    }
    let build = numbered(1);
    let without_body = |_| {
        let mut stream = TcpStream::connect(&platform.admin).unwrap();
        let lines = format!("{OF_ADMIN}Connection: close\r\nContent-Length: {}\r\n", build.len());
        write!(stream, "PUT /tenants/slow/plugins/main HTTP/1.1\r\n{lines}\r\n").unwrap();
        stream.set_nonblocking(true).unwrap();
        stream
    };
    let uploads: Vec<_> = (0..20).map(without_body).collect();
    let is_answered = |stream: &&TcpStream| stream.peek(&mut [0]).is_ok();
    until("all but eight are refused", || uploads.iter().filter(is_answered).count() == 12);
    platform.upload("other/plugins/main", &numbered(2));
    assert_eq!(platform.try_upload("slow/plugins/main", &build).problem(), (429, "refused"));

    let waiting: Vec<_> = uploads.iter().filter(|stream| !is_answered(stream)).collect();
    for mut stream in waiting.iter().copied() {
        stream.set_nonblocking(false).unwrap();
        stream.write_all(&build).unwrap();
    }
    assert_eq!(waiting.into_iter().map(|stream| answer(stream).status).collect::<Vec<_>>(), [200; 8]);
}

#[test]
fn admin_on_a_unix_socket_needs_no_token() {
    let server = Reloading::start(&format!("[admin]\nlisten = 'unix:admin'\ndirectory = '.'\n{PLANS}"), &[]);
    let ask = |lines| answer(begin(UnixStream::connect(server.folder.path().join("admin")).unwrap(), "GET /tenants", lines, ""));
    assert_eq!(ask(JSON).json, json!({ "tenants": [] }));
    assert_eq!(ask("Host: localhost\r\nOrigin: http://page.example\r\n").status, 403);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn admin_pulls_from_a_listed_registry_and_then_needs_it_no_more() {
    let mut registry = OciRegistry::start().unwrap();
    let (platform, reference) =
        (Platform::start("memory:", &format!("[registries.{:?}]", registry.host())), registry.reference("a:1"));
    platform.server.write("next.wasm", numbered(4));
    platform.server.run_beside(&["push", "next.wasm", &reference]).ok();
    platform.add("north", "basic");
    let pull =
        |reference: &str| platform.ask_with("PUT /tenants/north/plugins/main/reference", json!({ "reference": reference }));
    assert_eq!(pull(&reference).json["digest"], digest(numbered(4)));
    assert_eq!(pull(&registry.reference("a:2")).problem(), (422, "bad-build"));
    registry.stop();
    assert_eq!(platform.restart().call("north/main/version", "{}").json, 4);
}
