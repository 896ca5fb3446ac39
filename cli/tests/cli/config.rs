//! `--config`: the configuration holds for every command.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use bellwether_tests::{Server, ServerOptions};

use crate::shared::component;
use crate::support::{bellwether, finish, on, redis, run, until};

fn write(directory: &Path, text: &str) -> String {
    let file = directory.join("bellwether.toml");
    std::fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
fn configuration_is_used_and_flags_override_it() {
    let redis = redis();
    let directory = tempfile::tempdir().unwrap();
    let store = redis.url();
    let config =
        format!("version = 1\n[store]\nurl = {store:?}\nprefix = \"tenant:\"\n[cache]\nexpire = \"1h\"\nserializer = \"json\"\n");
    let config = write(directory.path(), &config);
    run(&["--config", &config, "set", "c", "k", "1"]).ok();
    assert_eq!(run(&["--config", &config, "get", "c", "k"]).ok(), "1\n");
    assert!(run(&["--config", &config, "ttl", "c", "k"]).ok().starts_with("59m"));
    assert_eq!(on(&store, &["get", "c", "k", "--prefix", "tenant:", "--serializer", "json"]).ok(), "1\n");
    run(&["--config", &config, "get", "c", "k", "--prefix", "other:"]).failed(1);
    run(&["--config", &config, "get", "c", "k", "--serializer", "cbor"]).failed(65);
    assert!(run(&["--config", &config, "--store", "redis://127.0.0.1:1", "get", "c", "k"]).failed(69).contains("127.0.0.1:1"));
}

#[test]
fn configuration_can_accept_former_stages_and_drop_the_envelope() {
    let redis = redis();
    let directory = tempfile::tempdir().unwrap();
    let store = redis.url();
    let config = |cache: &str| write(directory.path(), &format!("version = 1\n[store]\nurl = {store:?}\n[cache]\n{cache}\n"));
    on(&store, &["set", "c", "k", "1"]).ok();
    let moving = config("serializer = \"json\"\nreads_serializers = [\"cbor\"]\npin = [\"reads_serializers\", \"envelope\"]");
    assert_eq!(run(&["--config", &moving, "get", "c", "k"]).ok(), "1\n");
    run(&["--config", &moving, "set", "c", "k", "2"]).ok();
    on(&store, &["get", "c", "k"]).failed(65);

    let bare = config("serializer = \"json\"\ncompressor = \"none\"\nenvelope = \"none\"");
    run(&["--config", &bare, "set", "c", "k", "[3]"]).ok();
    assert_eq!(redis.command::<String>(&["GET", "cache:c:k"]).unwrap(), "[3]");
    let both = config("envelope = \"none\"\nreads_serializers = [\"json\"]");
    let complaint = run(&["--config", &both, "get", "c", "k"]).failed(78);
    assert!(complaint.contains("bellwether.toml") && complaint.contains("reads-serializers needs the envelope"), "{complaint}");
}

#[test]
fn configuration_of_one_cache_holds_for_every_command() {
    let redis = redis();
    let directory = tempfile::tempdir().unwrap();
    let own = "[caches.plain]\nexpire = \"5m\"\nserializer = \"json\"\ncompressor = \"none\"\nenvelope = \"none\"";
    let config = format!("version = 1\n[store]\nurl = {:?}\n[cache]\nexpire = \"1h\"\n{own}\n", redis.url());
    let config = write(directory.path(), &config);
    run(&["--config", &config, "set", "plain", "k", "[3]"]).ok();
    assert_eq!(redis.command::<String>(&["GET", "cache:plain:k"]).unwrap(), "[3]");
    assert!(run(&["--config", &config, "ttl", "plain", "k"]).ok().starts_with("4m"));
    run(&["--config", &config, "set", "other", "k", "[3]"]).ok();
    assert!(run(&["--config", &config, "ttl", "other", "k"]).ok().starts_with("59m"));
}

#[test]
fn empty_environment_variables_count_as_unset() {
    let redis = redis();
    let directory = tempfile::tempdir().unwrap();
    let store = redis.url();
    let config = write(directory.path(), &format!("version = 1\n[store]\nurl = {store:?}\nprefix = \"tenant:\"\n"));
    run(&["--config", &config, "set", "c", "k", "1"]).ok();
    let mut command = bellwether(&["get", "c", "k", "--config", &config]);
    for variable in ["BELLWETHER_STORE", "BELLWETHER_PREFIX", "BELLWETHER_LOG"] {
        command.env(variable, "");
    }
    assert_eq!(finish(command.spawn().unwrap()).ok(), "1\n");
    // An empty value on the command line is not ignored.
    run(&["--config", &config, "get", "c", "k", "--prefix", ""]).failed(1);
    let mut command = bellwether(&["get", "c", "k"]);
    assert!(finish(command.env("BELLWETHER_CONFIG", "").spawn().unwrap()).failed(2).contains("--store"));
}

#[test]
fn guest_is_denied_what_the_configuration_does_not_grant() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("metadata.json"), "{}").unwrap();
    let config = write(directory.path(), "version = 1\n[guest]\ncaches = [\"others-*\"]\n");
    let app = component("example-licences");
    let ended = run(&["run", app.to_str().unwrap(), "--config", &config, "--", "metadata.json"]);
    assert_eq!(ended.status, 1, "{ended:?}");
    assert!(ended.stderr.contains("\"licences\"") && ended.stderr.contains("not granted"), "{ended:?}");
}

#[test]
fn invalid_configuration_is_reported_with_file_and_place() {
    let directory = tempfile::tempdir().unwrap();
    for (text, hint) in [
        ("", "version = 1"),
        ("version = 99", "version 99"),
        ("version = 1\n[store]\nurll = \"memory:\"", "line 3"),
        ("version = 1\n[cache]\nexpire = \"soon\"", "line 3"),
    ] {
        let config = write(directory.path(), text);
        let complaint = run(&["--config", &config, "get", "c", "k"]).failed(78);
        assert!(complaint.contains("bellwether.toml") && complaint.contains(hint), "{complaint}");
    }
    let stage = component("example-lz4");
    let stage = format!("[[stage]]\nfile = {:?}\nname = ", stage.to_str().unwrap());
    for (text, hint) in [
        ("[cache]\nserializer = \"yaml\"", "postcard"),
        ("[cache]\nreads_serializers = [\"yaml\"]", "postcard"),
        ("[caches.c]\nserializer = \"yaml\"", "the cache \"c\" cannot be used: no serializer is registered as \"yaml\""),
        (&format!("{stage}\"zlib\""), "zlib"),
        (&format!("{stage}\"twice\"\n{stage}\"twice\""), "twice"),
        ("[cache]\nexpire = \"0s\"", "expire"),
        ("[[stage]]\nname = \"a\"\nfile = \"missing.wasm\"", "missing.wasm"),
        ("[store]\nprefix = \"a}\"", "`store.prefix` has a `}`"),
        ("[store]\nprefix = \"a\\n\"", "prefix"),
        ("[store]\nurl = \"mysql://localhost\"", "redis+cluster://"),
    ] {
        let config = write(directory.path(), &format!("version = 1\n{text}"));
        let complaint = run(&["--config", &config, "run", "missing-guest.wasm"]).failed(78);
        assert!(complaint.contains("bellwether.toml") && complaint.contains(hint), "{hint:?} in {complaint}");
    }
    assert!(run(&["--prefix", "a}", "run", "missing-guest.wasm"]).failed(2).contains("prefix \"a}\""));
    let config = write(directory.path(), "version = 1\n[store]\nurl_env = \"NO_SUCH_VARIABLE\"");
    assert!(run(&["--config", &config, "get", "c", "k"]).failed(78).contains("NO_SUCH_VARIABLE"));
    // The password is not shown, even if the address is invalid.
    let config = write(directory.path(), "version = 1\n[store]\nurl_env = \"ADDRESS\"");
    let mut command = bellwether(&["--config", &config, "get", "c", "k"]);
    let complaint = command.env("ADDRESS", std::ffi::OsStr::from_bytes(b"redis://:secret\xff@host")).output().unwrap().stderr;
    let complaint = String::from_utf8(complaint).unwrap();
    assert!(complaint.contains("ADDRESS: is not UTF-8") && !complaint.contains("secret"), "{complaint}");
}

#[test]
fn configuration_is_checked_without_its_store() {
    let directory = tempfile::tempdir().unwrap();
    let check = |text: &str| run(&["config", "check", &write(directory.path(), &format!("version = 1\n{text}"))]);
    let store = "[store]\nurl = \"redis://127.0.0.1:1\"\npassword_env = \"NO_SUCH_VARIABLE\"\n";
    assert!(check(store).ok().ends_with("bellwether.toml is valid\n"));
    for (text, hint) in [
        ("[store]\nurk = \"memory:\"", "line 3, column 1: unknown field `urk`"),
        ("[[guest]]", "write `[guest]`"),
        ("[store]\nurl = \"mysql://localhost\"", "redis+cluster://"),
        ("[cache]\nserializer = \"yaml\"", "postcard"),
        ("[[stage]]\nname = \"a\"\nfile = \"missing.wasm\"", "missing.wasm"),
        ("[guests.a]\ncomponent = \"missing.wasm\"", "missing.wasm"),
    ] {
        let complaint = check(text).failed(78);
        assert!(complaint.contains("bellwether.toml") && complaint.contains(hint), "{hint:?} in {complaint}");
    }
    assert!(run(&["config", "check"]).failed(2).contains("name its file"));
}

#[test]
fn configuration_has_a_sample_and_a_schema() {
    let directory = tempfile::tempdir().unwrap();
    let sample = run(&["config", "sample"]).ok();
    let saved = write(directory.path(), &sample);
    run(&["config", "check", &saved]).ok();
    run(&["set", "prices", "pear", "1", "--config", &saved, "--store", &redis().url()]).ok();
    let schema: serde_json::Value = serde_json::from_str(&run(&["config", "schema"]).ok()).unwrap();
    assert_eq!(schema["properties"]["store"]["properties"]["url"]["type"], "string");
}

#[test]
fn get_does_not_block_the_refresh_of_a_stale_entry() {
    let redis = redis();
    let directory = tempfile::tempdir().unwrap();
    let herd = "[cache]\nherd = { timeout = \"10m\", extend_timeout = \"10m\" }\npin = [\"herd\"]\n";
    let config = write(directory.path(), &format!("version = 1\n[store]\nurl = {:?}\n{herd}", redis.url()));
    let stored = || redis.command::<Vec<u8>>(&["GET", "cache:c:k"]).unwrap();
    run(&["--config", &config, "set", "c", "k", "1", "--expire", "500ms", "--tag", "t"]).ok();
    let before = stored();
    until("the entry is due", || {
        let found = run(&["--config", &config, "get", "c", "k", "--json"]).ok();
        assert!(found.contains("\"value\":1"), "{found}");
        found.contains("\"due\":true")
    });
    assert_eq!(run(&["--config", &config, "cache", "get", "c", "k"]).ok(), "1\n");
    assert!(stored() == before, "the refresh was claimed");
    run(&["--config", &config, "cache", "invalidate", "c", "--tag", "t"]).ok();
    run(&["--config", &config, "get", "c", "k"]).failed(1);
}

#[test]
fn password_can_come_from_file_or_environment() {
    const PASSWORD: &str = "k8s/gen%41+@x";
    let options = ServerOptions { password: Some(PASSWORD.into()), ..ServerOptions::default() };
    let redis = Server::start_with(options).unwrap();
    let store = format!("redis://127.0.0.1:{}", redis.port());
    let directory = tempfile::tempdir().unwrap();
    let secret = directory.path().join("secret");
    std::fs::write(&secret, format!("{PASSWORD}\n")).unwrap();
    let with = |variable: &str, value: &str, args: &[&str]| {
        finish(bellwether(&[args, &["set", "c", "k", "1"]].concat()).env(variable, value).spawn().unwrap())
    };
    let here = ["--store", store.as_str()];
    with("BELLWETHER_PASSWORD", PASSWORD, &here).ok();
    with("BELLWETHER_PASSWORD_FILE", secret.to_str().unwrap(), &here).ok();
    let complaint = with("BELLWETHER_PASSWORD", "not-it", &here).failed(69);
    assert!(complaint.contains("refused the credentials") && !complaint.contains("not-it"), "{complaint}");
    with("BELLWETHER_PASSWORD", "", &here).failed(69);
    let configured = |setting: &str| write(directory.path(), &format!("version = 1\n[store]\nurl = {store:?}\n{setting}\n"));
    for setting in ["password_env = \"SECRET\"", "password_file = \"secret\"", "password_command = [\"printenv\", \"SECRET\"]"] {
        with("SECRET", PASSWORD, &["--config", &configured(setting)]).ok();
    }
    let config = configured("password_file = \"secret\"");
    // A password file belongs to the store in the same configuration.
    with("SECRET", PASSWORD, &["--config", &config, "--store", &store]).failed(69);
    for (setting, hint) in [
        ("password_env = \"NO_SUCH_VARIABLE\"", "NO_SUCH_VARIABLE"),
        ("password_file = \"missing\"", "missing"),
        ("password_env = \"SECRET\"\npassword_file = \"secret\"", "keep one"),
        ("password_command = []", "name a program"),
    ] {
        let complaint = with("SECRET", PASSWORD, &["--config", &configured(setting)]).failed(78);
        assert!(complaint.contains(hint) && !complaint.contains(PASSWORD), "{hint:?} in {complaint}");
    }
}

#[test]
fn configured_password_goes_to_the_configured_address_however_that_is_given() {
    let redis = Server::start_with(ServerOptions { password: Some("sesame".into()), ..ServerOptions::default() }).unwrap();
    let (directory, url) = (tempfile::tempdir().unwrap(), format!("redis://127.0.0.1:{}", redis.port()));
    std::fs::write(directory.path().join("password"), "\u{feff}sesame\r\n\r\n").unwrap();
    for (table, variable) in [("store", "BELLWETHER_STORE"), ("lock_store", "BELLWETHER_LOCK_STORE")] {
        for (address, status) in [
            (format!("url_env = '{variable}'"), 0),
            ("url = 'memory:'".to_owned(), 0),
            ("url = 'redis://127.0.0.1:1'".to_owned(), 69),
            ("url_env = 'ANOTHER_STORE'".to_owned(), 69),
        ] {
            let config = write(directory.path(), &format!("version = 1\n[{table}]\n{address}\npassword_file = 'password'"));
            let ended = finish(bellwether(&["locks", "--config", &config]).env(variable, &url).spawn().unwrap());
            assert_eq!(ended.status, status, "{address}: {ended:?}");
        }
    }
    // An address that comes with its own password needs nothing of the configured login.
    for secret in ["password_env = 'NOT_SET'", "password_file = 'password'"] {
        let config =
            write(directory.path(), &format!("version = 1\n[store]\nurl_env = 'BELLWETHER_STORE'\nuser = 'nobody'\n{secret}"));
        for (address, password) in [(url.clone(), "sesame"), (url.replace("//", "//:sesame@"), "")] {
            let variables = [("BELLWETHER_STORE", &*address), ("BELLWETHER_PASSWORD", password)];
            finish(bellwether(&["locks", "--config", &config]).envs(variables).spawn().unwrap()).ok();
        }
    }
}

#[test]
fn compile_fails_if_the_cache_has_not_kept_the_code() {
    let (directory, guest, stage) = (tempfile::tempdir().unwrap(), crate::run::guest("i32.const 0"), component("example-tenant"));
    let config = write(directory.path(), "version = 1\n[code]\ndirectory = 'code'\ncache_size = 100");
    for file in [guest.path(), &stage] {
        assert!(run(&["compile", file.to_str().unwrap(), "--config", &config]).failed(78).contains("has not kept the code"));
    }
}
