//! Encrypted caches under `serve`, and in the shell beside it.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::AtomicU32;

use super::*;
use crate::support::{http_get, on};

#[test]
fn encryption_keys_rotate_in_two_processes_under_load() {
    let (redis, folder) = (redis(), tempfile::tempdir().unwrap());
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let old_id = run(&["cache", "new-key", &path("old")]).ok();
    let (old, new) = (fs::read_to_string(path("old")).unwrap(), run(&["cache", "new-key"]).ok());
    let give = |process: &str, keys: &str| {
        fs::write(path("draft"), keys).unwrap();
        fs::rename(path("draft"), path(process)).unwrap();
    };
    let servers = ["one", "two"].map(|process| {
        let (config, guest) = (path(&format!("{process}.toml")), component("test-http"));
        let rights = "prefix = 'shop:'\nlocks = ['*']\ncaches = ['*']";
        let guest = format!("[guests.shop]\ncomponent = '{}'\n{rights}\nencryption.key_file = '{process}'", guest.display());
        fs::write(&config, format!("version = 1\n{guest}\n[[http.route]]\nguest = 'shop'\ncache = 'pages'")).unwrap();
        give(process, &old);
        Serving::of(&mut bellwether(&["serve", "--config", &config, "--store", &redis.url(), "--listen", "127.0.0.1:0"]))
    });
    let (is_done, visits) = (AtomicBool::new(false), AtomicU32::new(0));
    let visit = |server: &Serving| {
        let response = http_get(&server.address, "/count/home").unwrap();
        assert!(response.lines().next().unwrap().ends_with("200 OK"), "{response}");
        visits.fetch_add(1, Relaxed);
    };
    for keys in [format!("{old}\n{new}"), format!("{new}\n{old}"), format!("{new}\nretired {old_id}")] {
        for process in ["one", "two"] {
            is_done.store(false, Relaxed);
            std::thread::scope(|scope| {
                for server in &servers {
                    scope.spawn(|| {
                        while !is_done.load(Relaxed) {
                            visit(server);
                        }
                        visit(server);
                    });
                }
                give(process, &keys);
                // A change applies within a second.
                std::thread::sleep(Duration::from_millis(1100));
                is_done.store(true, Relaxed);
            });
        }
    }
    let shell = |args: &[&str]| on(&redis.url(), &[args, &["--prefix", "shop:"]].concat());
    assert_eq!(shell(&["get", "visits", "home", "--config", &path("one.toml")]).ok().trim(), visits.into_inner().to_string());
    let new_id = new.trim().rsplit(' ').next().unwrap();
    assert!(shell(&["get", "visits", "home", "--key-file", &path("old")]).stderr.contains(&format!("with the key {new_id}")));
    assert!(shell(&["cache", "stats", "visits"]).ok().contains(&format!("encrypted with {new_id}")));
    assert!(http_get(&servers[0].address, "/cacheable").unwrap().contains("computed 1"));
    let pages: serde_json::Value = serde_json::from_str(&on(&redis.url(), &["cache", "stats", "pages", "--json"]).ok()).unwrap();
    assert_eq!(pages["plain"], 0, "{pages}");
}

#[test]
fn encryption_key_file_is_private_and_never_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys");
    let id = run(&["cache", "new-key", file.to_str().unwrap()]).ok();
    assert!(run(&["cache", "new-key", file.to_str().unwrap()]).stderr.contains(">> FILE"));
    assert!(fs::read_to_string(&file).unwrap().contains(id.trim()));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
}

#[test]
fn encryption_without_usable_keys_stores_nothing_and_shows_no_key() {
    let (redis, config, key) = (redis(), tempfile::NamedTempFile::new().unwrap(), "ab".repeat(32));
    let with = |setting: &str, args: &[&str]| {
        fs::write(&config, format!("version = 1\n[cache]\nencryption{}", setting.replace("KEY", &key))).unwrap();
        on(&redis.url(), &[&["--config", config.path().to_str().unwrap()], args].concat())
    };
    for (setting, expected) in [
        (" = 'KEY'", "`key_file` or `key_env`"),
        (".key = 'KEY'", "unknown field"),
        (".key_env = 'KEY'", "<a key>: is not set"),
        (".plain_entries = 'read'", "give one of them"),
        (".key_env = 'UNSET'", "UNSET: is not set"),
        (".key_file = 'missing'", "missing: cannot be read"),
    ] {
        for args in [&["set", "cards", "7", "1"][..], &["run", component("example-crowd").to_str().unwrap()]] {
            let refused = with(setting, args);
            assert!(refused.status != 0 && refused.stderr.contains(expected) && !refused.stderr.contains(&key), "{refused:?}");
        }
    }
    assert_eq!(redis.command::<u32>(&["DBSIZE"]).unwrap(), 0);
    with(".key_file = 'missing'", &["lock", "job", "--", "true"]).ok();
}
