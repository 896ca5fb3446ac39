//! `bellwether check`, `bench` and `new`.

use std::path::{Path, PathBuf};

use crate::shared::component;
use crate::support::{Ended, feed, on, run};

#[test]
fn check_finds_each_fault_of_a_stage() {
    let wrong = component("test-wrong");
    let checked = run(&["check", wrong.to_str().unwrap(), "--deadline=2m"]);
    assert_eq!(checked.status, 1, "{checked:?}");
    for fault in [
        "It changes a value:\n  with  null: null\n  got   \"\"",
        "It refuses a value:\n  with  bytes: h''\n  got   bytes are not supported",
        "with  date: 0(\"2026-01-02T03:04:00Z\")\n  got   \"2026",
        "It ignores `max-size`:\n  with  1 MiB of zeros, compressed",
        "It accepts damaged input:\n  with  the first half of 1 MiB of zeros, compressed",
        "those of a stage are fixed",
        "It gives two entries the same name:\n  with  the key \"a\", and the key \"A\"",
    ] {
        assert!(checked.stdout.contains(fault), "{fault:?} in {}", checked.stdout);
    }
    assert_eq!(checked.stderr.matches("draws secure random numbers").count(), 1, "{}", checked.stderr);
}

#[test]
fn check_accepts_the_example_stages() {
    for package in ["example-lz4", "example-msgpack", "example-rmp", "example-tenant", "stage-zstd"] {
        let file = component(package);
        let checked = run(&["check", file.to_str().unwrap(), "--json", "--deadline=2m"]).ok();
        let report: serde_json::Value = serde_json::from_str(&checked).unwrap();
        assert_eq!((&report["good"], &report["problems"]), (&true.into(), &serde_json::json!([])), "{checked}");
        assert!(report["size"].as_u64() > Some(1_000) && report["memory"].as_u64() > Some(0));
    }
}

fn check(package: &str, args: &[&str]) -> Ended {
    run(&[&["check", component(package).to_str().unwrap(), "--deadline=2m"], args].concat())
}

fn against(package: &str) -> String {
    format!("--against={}", component(package).display())
}

const ORDER: &str = r#"--value={"id": 1, "item": "tea"}"#;

#[test]
fn check_says_what_to_do_about_a_serializer_with_a_schema() {
    let checked = check("example-orders", &[ORDER]);
    assert!(checked.status == 1 && checked.stdout.contains("`.coupon` is added"), "{checked:?}");
    assert_eq!(checked.stdout.matches("give --may-refuse").count(), 1, "{checked:?}");
    assert!(!check("example-orders", &[ORDER, "--may-refuse"]).ok().contains("--"));
    assert!(check("example-orders", &["--may-refuse"]).ok().contains("give one with --value"));
}

#[test]
fn check_finds_an_extra_field_that_is_dropped() {
    let cart = r#"--value={"orders": [{"id": 1, "item": "tea"}]}"#;
    for (version, value, path) in [("dropping", ORDER, "`.field"), ("dropping-within", cart, "`.orders[0].field")] {
        let args = [&format!("--setting=version={version}"), value, "--may-refuse"];
        let checked = check("test-orders", &args);
        assert_eq!(checked.status, 1, "{checked:?}");
        for expected in ["It drops an extra field without an error", path, "decode_strict", "--may-drop"] {
            assert!(checked.stdout.contains(expected), "{expected:?} in {checked:?}");
        }
        check("test-orders", &[&args[..], &["--may-drop"]].concat()).ok();
    }
    let paid = r#"--value={"id": 1, "item": "tea", "paid": true}"#;
    let checked = check("test-orders", &["--setting=version=dropping", paid, "--may-refuse", "--may-drop"]);
    assert!(checked.status == 1 && checked.stdout.contains("`.paid` is lost"), "{checked:?}");
}

#[test]
fn check_says_whether_two_builds_may_share_a_format() {
    let (yes, no) = (Some(true), Some(false));
    let first = [r#"--value={"id": 1, "item": "tea", "coupon": "spring"}"#, "--may-refuse"];
    let third = [r#"--value={"id": 1, "item": "tea", "note": "fragile"}"#, "--may-refuse", "--setting=version=3"];
    for (new, old, args, expected) in [
        ("example-orders", "example-orders", &first[..], [yes, yes, yes]),
        // Nothing has tried the field `coupon`.
        ("example-orders", "example-orders", &[ORDER, "--may-refuse"], [None, None, no]),
        ("example-rmp", "example-rmp", &[], [yes, yes, yes]),
        ("example-orders", "example-orders", &["--may-refuse"], [None, None, no]),
        ("example-orders", "test-orders", &first, [no, no, no]),
        ("test-orders", "test-orders", &third, [yes, yes, yes]),
        // The same bytes, but settings are part of a format.
        ("test-orders", "test-orders", &[&third[..], &["--against-setting=version=dropping"]].concat(), [yes, yes, no]),
        ("example-lz4", "example-lz4", &[], [yes, yes, yes]),
        ("example-lz4", "stage-zstd", &[], [no, no, no]),
        ("example-tenant", "example-tenant", &[], [yes, yes, yes]),
        ("example-tenant", "test-wrong", &[], [no, no, no]),
    ] {
        let checked = check(new, &[args, &["--json", &against(old)]].concat());
        let report: serde_json::Value = serde_json::from_str(&checked.stdout).unwrap();
        let found = ["new_reads_old", "old_reads_new", "may_share_format"].map(|name| report["against"][name].as_bool());
        assert_eq!((found, checked.status), (expected, i32::from(expected[2] == no)), "{new} against {old}: {checked:?}");
    }
}

#[test]
fn check_compares_only_stages() {
    assert!(check("example-lz4", &[&against("test-http")]).failed(2).contains("is no stage"));
    assert!(check("test-http", &[&against("example-lz4")]).failed(2).contains("two builds of a stage"));
    assert!(check("example-lz4", &["--against-setting=level=1"]).failed(2).contains("--against <FILE>"));
}

#[test]
fn check_refuses_a_deadline_in_which_no_call_could_end() {
    let checked = run(&["check", component("example-lz4").to_str().unwrap(), "--deadline=0s"]);
    assert!(checked.status > 1 && checked.stderr.contains("at least 1 ms"), "{checked:?}");
}

#[test]
fn check_finds_errors_of_the_store_that_a_guest_does_not_handle() {
    let file = component("test-http");
    run(&["check", file.to_str().unwrap(), "--path", "/hello"]).ok();
    let checked = run(&["check", file.to_str().unwrap(), "--path", "/count/home"]);
    assert_eq!(checked.status, 1, "{checked:?}");
    for expected in [
        "It does not handle that the store is unavailable:\n  with  a store that is unavailable when the guest reads from a cache",
        "when the guest writes to a cache",
        "It does not handle that it has lost a lock",
        "panicked at tests/guests/http/src/lib.rs",
    ] {
        assert!(checked.stdout.contains(expected), "{expected:?} in {}", checked.stdout);
    }
}

#[test]
fn bench_compares_a_stage_with_the_built_in_one() {
    let directory = tempfile::tempdir().unwrap();
    let (file, drawing) = (component("example-msgpack"), directory.path().join("times.svg"));
    let table = run(&["bench", file.to_str().unwrap(), "--svg", drawing.to_str().unwrap()]).ok();
    assert_eq!(table.lines().filter(|line| line.starts_with("deserialize")).count(), 5, "{table}");
    assert_eq!(std::fs::read_to_string(drawing).unwrap().matches("<polyline").count(), 4);
}

#[test]
fn new_creates_a_folder_once() {
    let directory = tempfile::tempdir().unwrap();
    let folder = directory.path().join("my-format");
    let folder = folder.to_str().unwrap();
    run(&["new", "serializer", folder, "--language", "python"]).ok();
    assert!(directory.path().join("my-format/wit/stages.wit").exists());
    assert!(run(&["new", "serializer", folder]).failed(2).contains("is not empty"));
    let detour = directory.path().join("missing/../my-format");
    assert!(run(&["new", "guest", detour.to_str().unwrap()]).failed(2).contains("is not empty"));
    assert!(directory.path().join("my-format/app.py").exists() && !directory.path().join("missing").exists());
    assert!(run(&["new", "guest", directory.path().join("bellwether").to_str().unwrap()]).failed(2).contains("of the SDK"));
    assert!(run(&["new", "guest", "My_Guest"]).failed(2).contains("small letters"));
}

#[test]
#[cfg(unix)]
fn new_leaves_nothing_behind_if_it_fails() {
    let directory = tempfile::tempdir().unwrap();
    let empty = directory.path().join("empty");
    std::fs::create_dir(&empty).unwrap();
    for folder in [directory.path().join("not/yet/there"), empty.clone()] {
        // The first files fit into this limit.
        let mut limited = std::process::Command::new("sh");
        limited.args(["-c", "trap '' XFSZ; ulimit -f 20; exec \"$0\" new http \"$1\"", crate::support::PROGRAM]);
        let ended = limited.arg(folder).output().unwrap();
        assert!(!ended.status.success() && String::from_utf8_lossy(&ended.stderr).contains("cannot write"), "{ended:?}");
        assert_eq!([directory.path(), &empty].map(|folder| std::fs::read_dir(folder).unwrap().count()), [1, 0]);
    }
}

#[test]
fn new_components_have_no_placeholders_left() {
    let directory = tempfile::tempdir().unwrap();
    for language in ["rust", "python", "typescript", "c"] {
        for kind in ["guest", "plugin", "http", "serializer", "compressor", "identity"] {
            let name = format!("{language}-{kind}");
            let folder = directory.path().join(&name);
            run(&["new", kind, folder.to_str().unwrap(), "--language", language]).ok();
            let readme = std::fs::read_to_string(folder.join("README.md")).unwrap();
            assert!(readme.contains("bellwether check"), "{name}: {readme}");
            for file in files(&folder) {
                let text = std::fs::read(&file).unwrap();
                let is_template = !["bindings", "vendor"].iter().any(|part| file.starts_with(folder.join(part)));
                assert!(!is_template || !text.windows(2).any(|two| two == b"{{"), "{}", file.display());
                let checkout = env!("CARGO_MANIFEST_DIR").trim_end_matches("cli");
                assert!(!String::from_utf8_lossy(&text).contains(checkout), "{} names the checkout", file.display());
                assert!(!file.to_str().unwrap().contains('{'), "{}", file.display());
            }
        }
    }
}

/// All files in a folder, at any depth.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn serializers_of_the_manual_keep_a_date_or_refuse_it() {
    let redis = crate::support::redis();
    let [kept, refused] = ["example-rmp", "example-readable"].map(|package| component(package).to_str().unwrap().to_owned());
    let set = |serializer| {
        feed(&redis.url(), &["set", "c", "k", "--cbor", "--serializer", serializer], b"\xc0\x742026-01-02T03:04:00Z")
    };
    assert!(set(&kept).status.success());
    assert!(String::from_utf8_lossy(&set(&refused).stderr).contains("cannot keep the date"));
    assert_eq!(on(&redis.url(), &["get", "c", "k", "--serializer", &kept]).ok(), "0(\"2026-01-02T03:04:00Z\")\n");
    let checked = run(&["check", &refused, "--deadline=2m"]).stdout;
    assert!(checked.lines().filter(|line| line.starts_with("It ")).all(|line| line == "It refuses a value:"), "{checked}");
}
