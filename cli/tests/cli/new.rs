//! Where a new project in Rust gets its SDK.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::worlds::{folder, run_in};

fn lines(path: &Path) -> usize {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| lines(&entry.unwrap().path())).sum(),
        Err(_) => fs::read_to_string(path).unwrap().lines().count(),
    }
}

/// The number of packages in the workspace of a folder.
fn members(folder: &Path) -> usize {
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version", "1"];
    let ended = Command::new(env!("CARGO")).args(arguments).current_dir(folder).output().unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    serde_json::from_slice::<serde_json::Value>(&ended.stdout).unwrap()["packages"].as_array().unwrap().len()
}

#[test]
fn new_copies_only_what_builds() {
    let files = folder(&[]);
    run_in(&files, &["new", "http", "app"]).ok();
    let copy = files.path().join("app/vendor/bellwether-guest");
    for unused in ["host/wasi", "host/src/oci", "host/src/store/redis", "host/src/cbor/tests", "host/src/telemetry/test_log.rs"] {
        assert!(!copy.join(unused).exists(), "{unused}");
    }
    assert!(!copy.join("host/src/cache/inventory").exists());
    assert!(copy.join("guest-sdk/src/bindings/guest.rs").exists());
    assert!(!fs::read_to_string(copy.join("host/src/names.rs")).unwrap().contains("#[test]"));
    // A quarter of it is generated bindings.
    assert!(lines(&copy) < 55_000, "{}", lines(&copy));
    assert!(lines(files.path()) - lines(&copy) < 300);
}

#[test]
fn new_gives_requests_and_settings_only_to_a_plugin() {
    let files = folder(&[]);
    for kind in ["plugin", "identity"] {
        run_in(&files, &["new", kind, kind]).ok();
        let read = |file: &str| fs::read_to_string(files.path().join(kind).join(file)).unwrap();
        assert_eq!(read("Cargo.toml").contains(r#"features = ["system"]"#), kind == "plugin");
        assert!(read("vendor/bellwether-guest/guest-sdk/Cargo.toml").contains("dep:wasip2"));
        assert!(read("vendor/bellwether-guest/guest-sdk/src/system/wasi_http.rs").contains("outgoing_handler"));
    }
}

#[test]
fn new_plugin_has_settings_whether_or_not_the_platforms_world_imports_them() {
    let config = "package wasi:config@0.2.0-draft { interface store { get: func(key: string) -> option<string>; } }";
    for import in ["", "import wasi:config/store@0.2.0-draft;"] {
        let world = format!("package my:shop; world shop {{ {import} export sell: func(); }} {config}");
        let files = folder(&[("shop.wit", world.as_bytes())]);
        run_in(&files, &["new", "plugin", "a", "--language", "python", "--world", "shop.wit"]).ok();
        let own = fs::read_to_string(files.path().join("a/wit/plugin.wit")).unwrap();
        assert!(own.contains("import wasi:config/store@0.2.0-draft;"), "{own}");
    }
}

#[test]
fn new_members_of_a_workspace_share_one_sdk() {
    for (listed, place) in [("'plugins/*'", "plugins/"), ("'*'", ""), ("'./a/prices/', 'a/stock'", "a/")] {
        let team = folder(&[("Cargo.toml", format!("[workspace]\nmembers = [{listed}]").as_bytes())]);
        for name in ["prices", "stock"] {
            let ended = run_in(&team, &["new", "plugin", &format!("{place}{name}")]);
            assert!(ended.status == 0 && ended.stderr.contains("member of the workspace"), "{ended:?}");
        }
        // The SDK has three crates.
        assert_eq!(members(team.path()), 5);
    }
}

#[test]
fn new_project_that_is_no_member_has_its_own_workspace() {
    let team = folder(&[("Cargo.toml", b"[workspace]\nmembers = ['plugins/*']\nexclude = ['plugins/apart']")]);
    for project in ["plugins/apart", "tools/other"] {
        run_in(&team, &["new", "plugin", project]).ok();
        assert_eq!(members(&team.path().join(project)), 1);
    }
    let python = run_in(&team, &["new", "plugin", "plugins/rule", "--language", "python"]);
    assert!(python.stderr.contains("add \"plugins/rule\" to `exclude`"), "{python:?}");
}
