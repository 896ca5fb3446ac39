//! `--setting` and `--setting-file`.

use crate::shared::component;
use crate::support::{on, redis, run};

#[test]
fn setting_reaches_the_stage_that_it_names() {
    let (server, zstd, msgpack) = (redis(), component("stage-zstd"), component("example-msgpack"));
    let stages = ["--compressor", zstd.to_str().unwrap(), "--serializer", msgpack.to_str().unwrap(), "--setting"];
    let with = |command: &[&str], setting| on(&server.url(), &[command, &stages, &[setting]].concat());
    let value = format!("{:?}", "again ".repeat(100));
    with(&["set", "pages", "a", &value], "stage_zstd.level=1").ok();
    assert_eq!(with(&["get", "pages", "a"], "stage_zstd.level=1").ok().trim_end(), value);
    for (setting, status, expected) in [
        ("stage_zstd.level=2", 65, "format"),
        ("stage_zstd.level=secret", 126, "`level` is invalid"),
        ("example_msgpack.level=secret", 126, "takes no settings"),
        ("level=secret", 2, "can be for several stages"),
        ("zlib.level=secret", 2, "choose from `example_msgpack`, `stage_zstd`"),
        ("secret", 2, "write --setting NAME=TEXT"),
    ] {
        let why = with(&["get", "pages", "a", "-vvv"], setting).failed(status);
        assert!(why.contains(expected) && !why.contains("secret"), "{why}");
    }
}

#[test]
fn setting_without_a_component_or_its_file_is_refused() {
    assert!(on(&redis().url(), &["get", "pages", "a", "--setting", "level=1"]).failed(2).contains("has no stage"));
    let zstd = component("stage-zstd");
    let why = run(&["check", zstd.to_str().unwrap(), "--setting-file", "dictionary=missing.dict"]).failed(66);
    assert!(why.contains("cannot read missing.dict"), "{why}");
}

#[test]
fn compile_needs_no_settings() {
    run(&["compile", component("stage-protobuf").to_str().unwrap()]).ok();
}
