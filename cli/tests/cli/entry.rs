//! `get`, `set`, `delete` and `ttl` on a real server.

use std::io::Write as _;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::support::{bellwether, feed, finish, on};

#[test]
fn json_value_is_returned_unchanged() {
    let redis = crate::support::redis();
    let store = &redis.url();
    for (key, value) in
        [("null", "null"), ("number", "-1.5"), ("text", r#""a\nb""#), ("object", r#"{"a":[1,{"b":null}],"c":-1}"#)]
    {
        assert_eq!(on(store, &["set", "c", key, value]).ok(), "");
        assert_eq!(on(store, &["set", "c", key, value, "--json"]).ok(), "{\"stored\":true}\n");
        assert_eq!(on(store, &["get", "c", key]).ok(), format!("{value}\n"));
        let object: Value = serde_json::from_str(&on(store, &["get", "c", key, "--json"]).ok()).unwrap();
        assert_eq!(object, json!({ "found": true, "value": serde_json::from_str::<Value>(value).unwrap(), "due": false }));
    }
}

#[test]
fn json_that_would_lose_information_is_refused() {
    let redis = crate::support::redis();
    let store = &redis.url();
    assert!(on(store, &["set", "c", "k", r#"{"a":1,"a":2}"#]).failed(2).contains("a key twice"));
    assert!(on(store, &["get", "c", "k", "--content", r#"{"a":1,"a":2}"#]).failed(2).contains("a key twice"));
    on(store, &["get", "c", "k"]).failed(1);
}

#[test]
fn missing_entry_is_reported_by_exit_status_only() {
    let redis = crate::support::redis();
    let store = &redis.url();
    for command in ["get", "ttl", "delete"] {
        assert_eq!(on(store, &[command, "c", "k"]).failed(1), "", "{command}");
    }
    assert_eq!(on(store, &["delete", "c", "--pattern", "*", "--json"]).stdout, "{\"deleted\":0}\n");
    assert_eq!(on(store, &["get", "c", "k", "--json"]).stdout, "{\"found\":false}\n");
}

#[test]
fn raw_text_and_cbor_values_are_returned_unchanged() {
    let redis = crate::support::redis();
    let store = &redis.url();
    let bytes: Vec<u8> = (0..=255).collect();
    assert!(feed(store, &["set", "c", "bytes", "--raw"], &bytes).status.success());
    assert_eq!(feed(store, &["get", "c", "bytes", "--raw"], b"").stdout, bytes);
    assert!(on(store, &["get", "c", "bytes"]).ok().starts_with("h'000102"));

    on(store, &["set", "c", "text", "--text", "no \"json\""]).ok();
    assert_eq!(on(store, &["get", "c", "text"]).ok(), "\"no \\\"json\\\"\"\n");
    assert_eq!(on(store, &["get", "c", "text", "--raw"]).ok(), "no \"json\"");

    // {1: 2}, which has no JSON form.
    let cbor = [0xa1, 0x01, 0x02];
    assert!(feed(store, &["set", "c", "cbor", "--cbor"], &cbor).status.success());
    assert_eq!(feed(store, &["get", "c", "cbor", "--cbor"], b"").stdout, cbor);
    assert_eq!(on(store, &["get", "c", "cbor"]).ok(), "{1: 2}\n");
    assert_eq!(on(store, &["get", "c", "cbor", "--json"]).ok(), "{\"diagnostic\":\"{1: 2}\",\"due\":false,\"found\":true}\n");
    assert!(on(store, &["get", "c", "cbor", "--raw"]).failed(2).contains("leave out --raw"));
}

#[test]
fn set_reads_values_from_standard_input() {
    let redis = crate::support::redis();
    let store = &redis.url();
    assert!(feed(store, &["set", "c", "k"], b" {\"from\": \"stdin\"}\n").status.success());
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "{\"from\":\"stdin\"}\n");
}

#[test]
fn dash_means_standard_input_except_for_text_and_raw() {
    let redis = crate::support::redis();
    let store = &redis.url();
    assert!(feed(store, &["set", "c", "k", "-"], b"[1]").status.success());
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "[1]\n");
    assert!(feed(store, &["set", "c", "k", "--cbor", "-"], b"\x02").status.success());
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "2\n");
    for form in ["--text", "--raw"] {
        let fed = feed(store, &["set", "c", "k", form, "-"], b"fed");
        assert!(String::from_utf8(fed.stderr).unwrap().contains("leave VALUE out"), "{form}");
        assert_eq!(on(store, &["get", "c", "k", "--raw"]).ok(), "-");
    }
    on(store, &["set", "c", "k", r#""-""#]).ok();
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "\"-\"\n");
}

#[test]
fn object_keys_keep_their_order() {
    let redis = crate::support::redis();
    let store = &redis.url();
    let value = r#"{"zeta":1,"alpha":{"b":[{"y":1,"x":2}],"a":null},"Beta":1.0}"#;
    for serializer in ["cbor", "json", "postcard"] {
        let stage = ["--serializer", serializer];
        on(store, &[&["set", "c", serializer, value], &stage[..]].concat()).ok();
        assert_eq!(on(store, &[&["get", "c", serializer], &stage[..]].concat()).ok(), format!("{value}\n"));
        let object = on(store, &[&["get", "c", serializer, "--json"], &stage[..]].concat()).ok();
        assert_eq!(object, format!("{{\"due\":false,\"found\":true,\"value\":{value}}}\n"));
    }
}

#[test]
fn text_with_a_byte_order_mark_is_read() {
    let redis = crate::support::redis();
    let store = &redis.url();
    let text = "{\r\n  \"größe\": 1\r\n}\r\n";
    let utf16: Vec<u8> = std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    for bytes in [format!("\u{feff}{text}").into_bytes(), utf16] {
        assert!(feed(store, &["set", "c", "k"], &bytes).status.success());
        assert_eq!(on(store, &["get", "c", "k"]).ok(), "{\"größe\":1}\n");
        assert!(feed(store, &["set", "c", "k", "--text"], &bytes).status.success());
        assert_eq!(on(store, &["get", "c", "k", "--raw"]).ok(), text);
        assert!(feed(store, &["set", "c", "k", "--raw"], &bytes).status.success());
        assert_eq!(feed(store, &["get", "c", "k", "--raw"], b"").stdout, bytes);
    }
    let legacy = feed(store, &["set", "c", "k"], b"\"gr\xf6\xdfe\"");
    assert!(String::from_utf8(legacy.stderr).unwrap().contains("is not UTF-8"));
    let empty = feed(store, &["set", "c", "k"], b"\n");
    assert!(String::from_utf8(empty.stderr).unwrap().contains("it is empty"));
}

#[test]
fn content_distinguishes_entries_regardless_of_key_order() {
    let redis = crate::support::redis();
    let store = &redis.url();
    on(store, &["set", "c", "k", "1", "--content", r#"{"a": 1, "b": 2}"#]).ok();
    on(store, &["set", "c", "k", "2"]).ok();
    assert_eq!(on(store, &["get", "c", "k", "--content", r#"{"b":2,"a":1}"#]).ok(), "1\n");
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "2\n");
    on(store, &["delete", "c", "k", "--content", r#"{"b":2,"a":1}"#]).ok();
    on(store, &["get", "c", "k", "--content", r#"{"a":1,"b":2}"#]).failed(1);
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "2\n");
}

#[test]
fn ttl_shows_the_expiry_of_an_entry() {
    let redis = crate::support::redis();
    let store = &redis.url();
    on(store, &["set", "c", "k", "1", "--expire", "2h"]).ok();
    let left = on(store, &["ttl", "c", "k"]).ok();
    assert!(left.starts_with("1h59m5") || left == "2h\n", "{left}");
    let object: Value = serde_json::from_str(&on(store, &["ttl", "c", "k", "--json"]).ok()).unwrap();
    let millis = object["ttl_ms"].as_u64().unwrap();
    assert!((7_100_000..=7_200_000).contains(&millis), "{object}");

    on(store, &["set", "c", "k", "1"]).ok();
    assert_eq!(on(store, &["ttl", "c", "k"]).ok(), "persistent\n");
    assert_eq!(on(store, &["ttl", "c", "k", "--json"]).ok(), "{\"found\":true,\"ttl_ms\":null}\n");
}

#[test]
fn ttl_shows_when_a_value_is_stale_and_when_it_is_deleted() {
    let redis = crate::support::redis();
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("bellwether.toml");
    let text = "version = 1\r\n[cache]\r\nherd = { timeout = \"1h\", extend_timeout = \"10 s\" }\r\n";
    std::fs::write(&config, format!("\u{feff}{text}")).unwrap();
    let on = |args: &[&str]| on(&redis.url(), &[&["--config", config.to_str().unwrap()], args].concat());

    on(&["set", "c", "k", "1", "--expire", "1000s"]).ok();
    let left = on(&["ttl", "c", "k"]).ok();
    assert!(left.starts_with("16m") && left.contains(" until stale, 1h16m") && left.ends_with(" until gone\n"), "{left}");
    let object: Value = serde_json::from_str(&on(&["ttl", "c", "k", "--json"]).ok()).unwrap();
    let [fresh, kept] = ["fresh_ms", "ttl_ms"].map(|part| object[part].as_u64().unwrap());
    assert!((900_000..=1_000_000).contains(&fresh) && kept.abs_diff(fresh + 3_600_000) < 1_000, "{object}");
    let long = on(&["cache", "keys", "c", "--long"]).ok();
    assert!(long.contains(" 16m") && long.contains(" 1h16m"), "{long}");
    let listed: Value = serde_json::from_str(&on(&["cache", "keys", "c", "--json"]).ok()).unwrap();
    assert!(listed["entries"][0]["fresh_ms"].as_u64().unwrap() <= fresh, "{listed}");

    on(&["set", "c", "k", "1", "--expire", "1ms"]).ok();
    let left = on(&["ttl", "c", "k"]).ok();
    assert!(left.starts_with("stale, 59m5") && left.ends_with(" until gone\n"), "{left}");
    assert!(on(&["cache", "keys", "c", "--long"]).ok().contains(" stale "));
}

#[test]
fn delete_by_pattern_is_limited_to_cache_and_prefix() {
    let redis = crate::support::redis();
    let store = &redis.url();
    for (cache, key) in [("c", "apple"), ("c", "avocado"), ("c", "banana"), ("d", "apple")] {
        on(store, &["set", cache, key, "1"]).ok();
    }
    on(store, &["--prefix", "other:", "set", "c", "apple", "2"]).ok();
    assert_eq!(on(store, &["delete", "c", "--pattern", "a*"]).ok(), "2\n");
    on(store, &["get", "c", "apple"]).failed(1);
    assert_eq!(on(store, &["get", "c", "banana"]).ok(), "1\n");
    assert_eq!(on(store, &["get", "d", "apple"]).ok(), "1\n");
    assert_eq!(on(store, &["get", "c", "apple", "--prefix", "other:"]).ok(), "2\n");
}

#[test]
fn stages_are_chosen_by_name_and_recorded_in_the_entry() {
    let redis = crate::support::redis();
    let store = &redis.url();
    let document = format!("[{}0]", "\"again and again\",".repeat(200));
    on(store, &["set", "c", "k", &document, "--serializer", "json", "--compressor", "none"]).ok();
    assert_eq!(on(store, &["get", "c", "k", "--serializer", "json", "--compressor", "none"]).ok(), format!("{document}\n"));
    let mismatch = on(store, &["get", "c", "k", "--serializer", "postcard"]).failed(65);
    assert!(mismatch.contains("json") && mismatch.contains("postcard"), "{mismatch}");
    assert!(on(store, &["get", "c", "k", "--serializer", "yaml"]).failed(2).contains("postcard"), "the known names are listed");
}

#[test]
fn cache_version_selects_entries_and_patterns_reach_all() {
    let redis = crate::support::redis();
    let store = &redis.url();
    on(store, &["set", "c", "k", "1"]).ok();
    on(store, &["set", "c", "k", "2", "--cache-version", "2"]).ok();
    assert_eq!(on(store, &["get", "c", "k"]).ok(), "1\n");
    assert_eq!(on(store, &["get", "c", "k", "--cache-version", "2"]).ok(), "2\n");
    assert_eq!(on(store, &["delete", "c", "--pattern", "k", "--json"]).ok(), "{\"deleted\":2}\n");
}

#[test]
fn get_shows_each_value_of_the_table() {
    let redis = crate::support::redis();
    for row in serde_json::from_str::<Vec<Value>>(include_str!("../../wit/values.json")).unwrap() {
        let hex = row["cbor"].as_str().unwrap();
        let cbor: Vec<_> = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
        assert!(feed(&redis.url(), &["set", "c", "k", "--cbor"], &cbor).status.success());
        assert_eq!(on(&redis.url(), &["get", "c", "k"]).ok().trim(), row["shell"]);
    }
}

fn config_with_max_value(size: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    write!(file, "version = 1\n[cache]\nmax_value = '{size}'").unwrap();
    file
}

#[test]
fn set_stops_reading_at_the_limit_of_its_cache() {
    let (redis, config) = (crate::support::redis(), config_with_max_value("64KiB"));
    let json = [("[", "0,"), ("[", "[],"), ("{", r#""a":1,"#), ("\"", "a"), ("{\"", r"\n"), ("0.", "1")].map(|text| ("-", text));
    for (form, (start, part)) in json.into_iter().chain(["--raw", "--text", "--cbor"].map(|form| (form, ("", "a")))) {
        let mut set = bellwether(&["set", "c", "k", form, "--store", &redis.url()]);
        let mut set = set.env("BELLWETHER_CONFIG", config.path()).stdin(Stdio::piped()).spawn().unwrap();
        let written = set.stdin.take().unwrap().write_all((start.to_owned() + &part.repeat(4 << 20)).as_bytes());
        assert!(finish(set).failed(73).contains("max_value") && written.is_err(), "{form} {start}{part}");
    }
}

#[test]
fn set_stores_a_value_that_fits_however_long_its_text_is() {
    let (redis, config) = (crate::support::redis(), config_with_max_value("1MiB"));
    let (letters, mixed) = ("a".repeat(200_000), "😀abc".repeat(120_000));
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect();
    for (form, input, value) in [
        ("-", format!("\u{feff}{}\"a\"", " ".repeat(2 << 20)).into_bytes(), "a"),
        ("-", format!("\"{}\"", letters.replace('a', r"\u0061")).into_bytes(), &letters),
        ("-", utf16(&format!("\"{mixed}\""), u16::to_le_bytes), &mixed),
        ("--text", utf16(&mixed, u16::to_be_bytes), &mixed),
    ] {
        let set = feed(&redis.url(), &["set", "c", "k", form, "--config", config.path().to_str().unwrap()], &input);
        assert!(set.status.success(), "{set:?}");
        assert_eq!(on(&redis.url(), &["get", "c", "k", "--raw"]).ok(), value);
    }
    // Half of a character, behind the part of the input that is read at once.
    let broken: Vec<u8> = [utf16(&format!("\"{mixed}"), u16::to_le_bytes), b"\x3d\xd8\"\0".into()].concat();
    for form in ["-", "--text"] {
        let set = feed(&redis.url(), &["set", "c", "broken", form], &broken);
        assert!(set.status.code() == Some(2) && String::from_utf8_lossy(&set.stderr).contains("is not text"), "{set:?}");
    }
}
