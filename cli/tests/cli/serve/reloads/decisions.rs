//! A check, a start and a reload agree, and tell their results.

use std::os::unix::net::UnixDatagram;

use bellwether::config::Config;
use serde_json::Value;

use super::*;

impl Reloading {
    pub(super) fn run_beside(&self, args: &[&str]) -> crate::support::Ended {
        self.run_on("memory:", args)
    }

    pub(super) fn run_on(&self, store: &str, args: &[&str]) -> crate::support::Ended {
        let mut command = bellwether(args);
        finish(
            command
                .args(["--config", "bellwether.toml"])
                .env("BELLWETHER_STORE", store)
                .current_dir(&self.folder)
                .spawn()
                .unwrap(),
        )
    }
}

#[test]
fn check_start_and_reload_refuse_the_same_files() {
    // Without grants it needs no store. One from the environment would hide the faults of the file's store.
    let (valid, whole) = (guest("a", "").replace("[\"*\"]", "[]"), build(b"hello"));
    let server = Reloading::start_on("", &valid, &[]);
    server.run_beside(&["config", "check", "--serve"]).ok();
    server.write("half.wasm", &whole[..whole.len() / 2]);
    server.write("empty.wasm", wat::parse_str("(component)").unwrap());
    for (config, told) in [
        (valid.replace("app.wasm", "half.wasm"), "half.wasm"),
        (valid.replace("app.wasm", "empty.wasm"), "empty.wasm"),
        (valid.clone() + "memory = '64KiB'", "does not start"),
        (guest("a", "") + &guest("b", "prefix = 'a:'"), "`shared_prefix = true`"),
        (guest("a", "token = 'secret'") + &guest("b", "token = 'secret'"), "also opens"),
        (format!("guest.encryption.key_file = 'keys'\n{}", guest("a", "")), "`guests.a.encryption` is missing"),
        // A reload does not apply these settings, and the next start would fail.
        (format!("cache.serializer = 'yaml'\n{valid}"), "yaml"),
        (format!("store.url = 'redis://ann:secret@127.0.0.1:1?colour=red'\n{valid}"), "colour"),
        (format!("store.connect_timeout = '0s'\n{valid}"), "connect timeout"),
        (format!("code.max_size = '1KiB'\n{valid}"), "app.wasm"),
    ] {
        let notes = server.try_reload(&config);
        assert!(notes.contains("not reloaded") && notes.contains(told), "{config}: {notes}");
        assert_eq!(server.get("a", "/hello"), "hello from a", "{config}");
        let complaint = server.run_beside(&["config", "check", "--serve"]).failed(78);
        assert!(
            complaint.contains(told) && complaint.contains("bellwether.toml") && !complaint.contains("secret"),
            "{complaint}"
        );
        let start = server.run_on("", &["serve", "--listen", "127.0.0.1:0"]);
        assert!(start.status != 0 && start.stderr.contains(told), "{start:?}");
    }
    server.write("bellwether.toml", format!("version = 1\n{valid}[guests.job]\ncomponent = 'half.wasm'"));
    server.run_beside(&["config", "check", "--serve"]).ok();
    assert!(server.run_beside(&["config", "check"]).failed(78).contains("the guest job"));
    server.write("bellwether.toml", "version = 1\nstore.url = 'mysql://localhost'");
    server.run_beside(&["config", "check", "--store", "memory:"]).failed(78);
}

#[test]
fn serve_has_to_be_told_its_store_for_locks_and_caches() {
    let granted = guest("a", "");
    let [only_locks, only_caches] = ["caches", "locks"].map(|other| granted.replace(&format!("{other} = [\"*\"]"), ""));
    let nothing = granted.replace("[\"*\"]", "[]");
    let server = Reloading::start_on("", &nothing, &[]);
    for (config, what) in [
        (only_locks.clone(), "own locks"),
        (format!("lock_store.url = 'memory:'\n{only_caches}"), "own caches"),
        (nothing.replace("guest = ", "cache = 'pages'\nguest = "), "own HTTP cache"),
    ] {
        let (notes, warned) = (server.try_reload(&config), server.run_on("", &["config", "check"]));
        assert!(notes.contains("nothing has changed") && notes.contains(what), "{notes}");
        assert!(warned.status == 0 && warned.stderr.contains(what), "{warned:?}");
        for args in [["config", "check", "--serve"], ["serve", "--listen", "127.0.0.1:0"]] {
            let why = server.run_on("", &args).failed(78);
            assert!(why.contains(what) && why.contains("`memory:`"), "{why}");
        }
        server.run_beside(&["config", "check", "--serve"]).ok();
    }
    server.write("bellwether.toml", format!("version = 1\n{granted}"));
    assert!(server.run_on("", &["serve", "a", "--listen", "127.0.0.1:0"]).failed(78).contains("no store is named"));
    for named in [format!("store.url = 'memory:'\n{granted}"), format!("lock_store.url = 'memory:'\n{only_locks}")] {
        let notes = server.try_reload(&named);
        assert!(notes.contains("nothing has changed") && notes.contains("need a restart"), "{notes}");
        server.run_on("", &["config", "check", "--serve"]).ok();
    }
    let told = Reloading::start_on("", &format!("store.url = 'memory:'\n{granted}"), &[]);
    assert!(told.try_reload(&granted).contains("no store is named"), "the next start would fail");
}

#[test]
fn file_needs_a_store_only_beyond_loopback() {
    let server = Reloading::start_on("", "guest.locks = ['*']", &["app.wasm"]);
    assert!(server.run_on("", &["serve", "app.wasm", "--listen", "0.0.0.0:0"]).failed(78).contains("no store is named"));
}

#[test]
fn missing_directory_fails_only_its_guest_and_replaces_no_working_one() {
    let directory = "directory = [{ host = 'volume', guest = '/' }]";
    let config = guest("a", "") + &guest("files", directory);
    let server = Reloading::start(&config, &[]);
    let checked = server.run_beside(&["config", "check"]);
    assert!(checked.status == 0 && checked.stderr.contains("the guest files fail"), "{checked:?}");
    server.write("app.wasm", build(b"howdy"));
    assert!(server.reload(&(config + "reuse = 2")).contains("volume is no directory"));
    let notes = server.reload_without("the guest a", &(guest("a", directory) + &guest("files", directory)));
    assert!(notes.contains("`guests.a.directory` has volume, which is no directory"), "{notes}");
    assert!(server.get("a", "/hello").starts_with("howdy") && server.get("files", "/hello").starts_with('5'));
    fs::create_dir(server.folder.path().join("volume")).unwrap();
    assert!(server.get("files", "/hello").starts_with("howdy"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn reload_pulls_guests_and_stages_from_a_new_registry() {
    let (registry, listed) = (OciRegistry::start().unwrap(), "[registries.'127.0.0.1:1']\n".to_owned() + &guest("a", ""));
    let (server, [app, stage]) = (Reloading::start(&listed, &[]), ["app", "stage"].map(|name| registry.reference(name)));
    server.write("next.wasm", build(b"howdy"));
    run(&["push", server.folder.path().join("next.wasm").to_str().unwrap(), &app]).ok();
    run(&["push", component("example-lz4").to_str().unwrap(), &stage]).ok();
    let moved = format!("{}[[stage]]\nname = 's'\nfile = '{stage}'\n", listed.replace("app.wasm", &app));
    let notes = server.try_reload(&format!("{moved}[registries.'{}']\nplain_http = false", registry.host()));
    assert!(notes.ends_with("not reloaded: the guest a, the stages\n") && notes.contains("TLS"), "{notes}");
    assert!(!server.reload(&moved).contains("restart") && server.get("a", "/hello").starts_with("howdy"));
}

#[test]
fn serve_needs_its_store_at_the_start_only_with_lazy_false() {
    for table in ["store", "lock_store"] {
        let config = format!("{table}.url = 'redis://127.0.0.1:{}'\n{}", free_port(), guest("a", ""));
        let store = if table == "store" { "" } else { "memory:" };
        let server = Reloading::start_on(store, &config, &[]);
        server.write("bellwether.toml", format!("version = 1\n{table}.lazy = false\n{config}"));
        assert!(server.run_on(store, &["serve", "--listen", "127.0.0.1:0"]).failed(69).contains("`lazy = false`"));
    }
}

#[test]
fn service_manager_is_told_of_readiness_reloads_and_the_end() {
    let folder = tempfile::tempdir().unwrap();
    let (path, config) = (folder.path().join("notify"), folder.path().join("bellwether.toml"));
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let next = || {
        let mut message = [0; 4096];
        let length = manager.recv(&mut message).unwrap();
        String::from_utf8(message[..length].to_vec()).unwrap()
    };
    fs::write(&config, "version = 1").unwrap();
    let serving = Serving::of(Serving::command(&["--config", config.to_str().unwrap()]).env("NOTIFY_SOCKET", path));
    assert_eq!(next(), format!("READY=1\nERRNO=0\nSTATUS=listening on http://{}\n", serving.address));
    for (text, told) in [
        ("[guests", "ERRNO=22\nSTATUS=the configuration was not reloaded"),
        (
            "version = 1\nstore.prefix = 'a'",
            "ERRNO=0\nSTATUS=reloaded the configuration; these settings need a restart: store.prefix",
        ),
    ] {
        fs::write(&config, text).unwrap();
        signal(&serving.child, Signal::HUP);
        assert!(next().starts_with("RELOADING=1\nMONOTONIC_USEC="));
        let result = next();
        assert!(result.starts_with(&format!("READY=1\n{told}")) && result.lines().count() == 3, "{result}");
    }
    terminate(&serving.child);
    assert!(next().starts_with("STOPPING=1\n"));
}

/// Only Linux has such sockets.
#[test]
#[cfg(target_os = "linux")]
fn service_manager_can_have_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt as _;

    let name = format!("bellwether-test-{}", std::process::id());
    let manager = UnixDatagram::bind_addr(&std::os::unix::net::SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let (_serving, mut message) = (Serving::of(Serving::command(&[]).env("NOTIFY_SOCKET", format!("@{name}"))), [0; 8]);
    manager.recv(&mut message).unwrap();
    assert_eq!(&message, b"READY=1\n");
}

pub(super) fn sha256(file: &std::path::Path) -> String {
    let (program, args): (_, &[&str]) = if cfg!(target_os = "macos") { ("shasum", &["-a", "256"]) } else { ("sha256sum", &[]) };
    String::from_utf8(Command::new(program).args(args).arg(file).output().unwrap().stdout[..64].to_vec()).unwrap()
}

#[test]
fn metrics_show_only_the_builds_that_are_served() {
    let server = Reloading::start(&(guest("a", "") + &guest("gone", "")), &["--watch"]);
    let assert_shown = || {
        let (page, digest) = (scrape(server.metrics), sha256(&server.folder.path().join("app.wasm")));
        let shown: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("bellwether_guest_info")).collect();
        assert_eq!(shown, [format!("{{guest=\"a\",digest=\"sha256:{digest}\"}} 1")]);
    };
    server.reload(&guest("a", ""));
    assert_shown();
    server.write("app.wasm", build(b"howdy"));
    server.notes_until("app.wasm again");
    assert_shown();
}

/// The whole names of all settings. A table whose name the user chooses is called `a`.
fn settings_of(schema: &Value, path: &str) -> Vec<String> {
    if let Some(fields) = schema["properties"].as_object().or(schema["items"]["properties"].as_object()) {
        fields.iter().flat_map(|(name, field)| settings_of(field, &format!("{path}.{name}"))).collect()
    } else if schema["additionalProperties"]["properties"].is_object() {
        settings_of(&schema["additionalProperties"], &format!("{path}.a"))
    } else {
        vec![path[1..].to_owned()]
    }
}

/// Values that differ from the defaults, and the last parts of the names of the settings that take them.
const VALUES: &[(&str, &str)] = &[
    ("'7s'", "deadline processor_time max_lease min_retry wait max_wait timeout idle_timeout shutdown_delay connect_timeout"),
    ("'7m'", "response_timeout expire failures near_age refresh_timeout soft_timeout stale_copies stale_if_error update_timeout"),
    ("'7m'", "period compile_time transfer_time max_expire disconnect_grace"),
    ("'777MiB'", "bytes call_bytes memory output write_bytes max_body max_batch_bytes max_content max_key max_value near_size"),
    ("'7GiB'", "cache_size compile_memory max_size compress_from interpreter_pool"),
    ("7", "calls reuse cores requests_at_once concurrency instances jitter refresh_ahead max_batch capacity count tenants"),
    ("77777", "lock_names resources table"),
    ("true", "network write near fresh shared lazy plain_http trap_unknown_imports optional_compression fill_in_background"),
    ("true", "maps wide_arithmetic allow_anonymous allow_lock_eviction plugin shared_prefix"),
    ("false", "cache_status client_refresh compute_without_store replace_unreadable"),
    ("'b'", "cache guest host name format holder prefix user sentinel_user version directory url_env"),
    ("'b'", "password_env password_file sentinel_password_env sentinel_password_file token world world_name"),
    ("['b:']", "caches locks lock_classes ignore_parameters in_metrics password_command sentinel_password_command key_prefixes"),
    ("[]", "pin reads_compressors reads_serializers"),
    ("'none'", "compressor encryption envelope identity serializer"),
    ("{ b = 'c' }", "config env settings"),
    ("{ timeout = '1m', extend_timeout = '1s' }", "herd"),
    ("['127.0.0.1:1']", "allow"),
    ("['127.0.0.1']", "trusted_proxies"),
    ("'127.0.0.1:1'", "listen"),
    ("'redis://127.0.0.1:1'", "url"),
    ("'/b'", "path"),
    ("'all'", "quorum"),
    ("'b.wasm'", "component"),
    ("'b-stage.wasm'", "file"),
    ("'0000000000000000000000000000000000000000000000000000000000000000'", "sha256"),
];

/// Sets a setting, with those that it needs beside it.
fn edit(config: &mut toml::Table, setting: &str) {
    let (tables, field) = setting.rsplit_once('.').unwrap();
    let table_name = tables.trim_end_matches(".a").rsplit('.').next().unwrap();
    let value = match (table_name, field) {
        ("quotas", "processor_time") => "'7m/1h'",
        ("quotas", "requests") => "'7/s'",
        ("quotas", "write_bytes") => "'7MiB/1h'",
        ("directory", "guest") => "'/b'",
        ("imports", "url") => "'unix:b'",
        ("code", "cache") | ("stage", "by_default") => "true",
        ("stage", "tenant") => "'a'",
        (_, "tenant") => "'c'",
        ("guest" | "guests", "encryption") => "{ key_env = 'B' }",
        _ => VALUES.iter().find(|(_, fields)| fields.split(' ').any(|it| it == field)).expect(setting).0,
    };
    let beside = match (table_name, field) {
        ("lock_store", field) if field != "url_env" => "url = 'memory:'",
        ("registries", "user") => "password_env = 'B'",
        ("registries", "password_env" | "password_file") => "user = 'b'",
        (_, "world_name") => "world = 'b'",
        ("imports", _) => "url = 'unix:a'",
        ("stage", "tenant" | "by_default") => "name = 'b'\ntenant = 'a'",
        ("rate", _) => "count = 1\nperiod = '1s'",
        (_, "key_prefixes" | "optional_compression") => "envelope = 'none'\nidentity = 'none'",
        (_, "stale_if_error" | "refresh_ahead") => "herd = { timeout = '1m', extend_timeout = '1s' }",
        _ => "",
    };
    let table = tables.split('.').fold(config, |table, name| match table.entry(name).or_insert(toml::Table::new().into()) {
        toml::Value::Array(tables) => tables[0].as_table_mut().unwrap(),
        table => table.as_table_mut().unwrap(),
    });
    table.extend([beside, &format!("{field} = {value}")].into_iter().flat_map(|text| text.parse::<toml::Table>().unwrap()));
}

#[test]
fn every_setting_of_the_schema_is_reloaded_or_named_as_needing_a_restart() {
    let directory = "directory = [{ host = '.', guest = '/' }]";
    let (handler, stage) = (wat::parse_str(SILENT).unwrap(), fs::read(component("example-lz4")).unwrap());
    // A custom section gives a component another digest.
    let other = |wasm: &[u8]| [wasm, b"\0\x02\x01b"].concat();
    let named = Reloading::start(&guest("a", ""), &[]);
    let unnamed = Reloading::start("guest.quotas.calls = 1", &["app.wasm"]);
    for server in [&named, &unnamed] {
        server.write("app.wasm", &handler);
        fs::create_dir(server.folder.path().join("b")).unwrap();
    }
    named.write("b.wasm", other(&handler));
    named.write("b-stage.wasm", other(&stage));
    named.write("stage.wasm", stage);

    let mut settings = settings_of(&serde_json::from_str(&Config::schema()).unwrap(), "");
    // A plan is a guest without a component, and `admin.rs` reloads one.
    settings.retain(|setting| setting != "version" && !setting.starts_with("plans."));
    // A stage stays once it is added, and would be loaded with each further reload.
    settings.sort_by_key(|setting| (setting.starts_with("stage."), setting == "stage.name"));
    let mut unnoticed = Vec::new();
    for setting in &settings {
        let guests = guest("a", directory) + "[guests.b]\ncomponent = 'app.wasm'\nprefix = 'other:'\n";
        let (server, base, applied) = match setting.split('.').next().unwrap() {
            "guest" => (&unnamed, format!("[guest]\nquotas.calls = 1\n{directory}"), Some("changed: the guest app.wasm")),
            "guests" => (&named, guests, Some("changed: the guest a")),
            "stage" => (&named, guests + "[[stage]]\nname = 'a'\nfile = 'stage.wasm'", Some("changed: the stage ")),
            "admin" => (&named, guests + "[admin]\nlisten = 'unix:a'\ntoken = 'a'\ndirectory = 'a'", None),
            "http" => (&named, guests + "[http.caches.a]", Some("[http] has changed")),
            table if table == "registries" || setting == "code.transfer_time" => (&named, guests, Some(setting.as_str())),
            _ => (&named, guests, None),
        };
        if applied.is_some() {
            server.reload(&base);
        }
        let mut config = base.parse().unwrap();
        edit(&mut config, setting);
        let notes = server.try_reload(&config.to_string());
        let restart = notes.lines().find_map(|line| line.strip_prefix("bellwether: these settings need a restart: "));
        let is_noticed = match (setting.as_str(), applied) {
            ("guests.a.prefix" | "guests.a.shared_prefix", _) => notes.contains("`guests.a.prefix` needs a restart"),
            // A handler is no plugin, and has no world.
            ("http.route.plugin", _) => notes.contains("is no plugin"),
            ("guests.a.world" | "guests.a.world_name", _) => notes.contains("has a world, which is only for a plugin"),
            ("guests.a.imports.url" | "guests.a.imports.token", _) => notes.contains("`guests.a.imports` needs `world`"),
            ("admin.token", _) => restart.is_some_and(|names| names.contains("admin.listen")),
            ("guest.tenant", _) => notes.contains("is for a guest with a name"),
            ("guest.encryption" | "guests.a.encryption", _) => notes.contains(".encryption` needs a restart"),
            ("guests.a.sha256" | "stage.sha256", _) => notes.contains("has the sha256"),
            ("stage.settings", _) => notes.contains("not reloaded: the stages") && notes.contains("settings"),
            ("stage.tenant" | "stage.by_default", _) => notes.contains("changed: the stage b of a"),
            ("guests.a.tenant", _) => notes.contains("overlaps \"a:\" of the tenant \"a\""),
            ("stage.shared", _) => restart == Some("stage.a.shared"),
            ("http.listen", _) | (_, None) => restart.is_some_and(|names| names.contains(setting)),
            (_, Some(applied)) => notes.lines().last().unwrap().contains(applied),
        };
        unnoticed.extend((!is_noticed).then(|| format!("{setting}: {notes}")));
    }
    assert!(settings.len() > 150 && unnoticed.is_empty(), "{}", unnoticed.concat());
}
