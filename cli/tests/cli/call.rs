//! `bellwether call`.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::shared::component;
use crate::support::{Ended, finish, has, on, redis, run, start, until};

const SELL: &str = r#"sell("Hamlet")"#;

pub(crate) fn built(package: &str) -> String {
    component(package).to_str().unwrap().to_owned()
}

/// `echo` returns its argument, `fail` returns `err`, and `show` passes its number to the platform's `log`. Two interfaces have a function
/// `same`, and `make` returns a resource. `bytes` and `pass` return their arguments too.
const ECHO: &str = r#"(component
    (import "my:shop/ledger@1.0.0" (instance $ledger
        (export "account" (type $account (sub resource)))
        (export "log" (func (param "number" u32)))))
    (alias export $ledger "account" (type $of-ledger))
    (import "account" (type $account (eq $of-ledger)))
    (core func $log (canon lower (func $ledger "log")))
    (core module $m
        (import "" "log" (func $log (param i32)))
        (memory (export "memory") 1)
        (func (export "echo") (param i64 i32 i32 i32 f32) (result i32)
            (i64.store (i32.const 0) (local.get 0))
            (i32.store8 (i32.const 8) (local.get 1))
            (i32.store8 (i32.const 9) (local.get 2))
            (i32.store8 (i32.const 10) (local.get 3))
            (f32.store (i32.const 12) (local.get 4))
            (i32.const 0))
        (func (export "show") (param i32) (call $log (local.get 0)))
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 64)
        (func (export "pair") (param i32 i32) (result i32)
            (i32.store (i32.const 0) (local.get 0))
            (i32.store (i32.const 4) (local.get 1))
            (i32.const 0))
        (func (export "1") (result i32) i32.const 1)
        (func (export "2") (result i32) i32.const 2))
    (core instance $i (instantiate $m (with "" (instance (export "log" (func $log))))))
    (type $record (record (field "total" u64) (field "note" (option (option u8))) (field "weight" f32)))
    (import "order" (type $order (eq $record)))
    (func (export "echo") (param "order" $order) (result $order) (canon lift (core func $i "echo") (memory (core memory $i "memory"))))
    (func (export "show") (param "number" u32) (canon lift (core func $i "show")))
    (func (export "fail") (result (result)) (canon lift (core func $i "1")))
    (func (export "make") (result (own $account)) (canon lift (core func $i "1")))
    (func (export "bytes") (param "data" (list u8)) (result (list u8))
        (canon lift (core func $i "pair") (memory (core memory $i "memory")) (realloc (core func $i "realloc"))))
    (func (export "pass") (param "payer" (option (own $account))) (result (option (own $account)))
        (canon lift (core func $i "pair") (memory (core memory $i "memory"))))
    (func $one (result u32) (canon lift (core func $i "1")))
    (func $two (result u32) (canon lift (core func $i "2")))
    (instance $first (export "same" (func $one)))
    (instance $second (export "same" (func $two)))
    (export "my:shop/first@1.0.0" (instance $first))
    (export "my:shop/second@1.0.0" (instance $second)))"#;

fn echo(args: &[&str]) -> Ended {
    let file = NamedTempFile::with_suffix(".wasm").unwrap();
    std::fs::write(&file, wat::parse_str(ECHO).unwrap()).unwrap();
    run(&[&["call", file.path().to_str().unwrap()], args].concat())
}

#[test]
fn call_prints_the_results_of_the_plugin_of_the_readme() {
    let tickets = built("example-tickets");
    assert_eq!(run(&["call", &tickets, SELL, SELL, r#"sell("Faust")"#]).ok(), "ok(40)\nok(41)\nok(40)\n");
    assert_eq!(run(&["call", &tickets, SELL, "--json"]).ok(), "{\"ok\":40}\n");
}

#[test]
fn call_uses_the_store_and_the_stages_of_other_commands() {
    let (redis, tickets, serializer) = (redis(), built("example-tickets"), built("example-rmp"));
    let with_stage = |args: &[&str]| on(&redis.url(), &[args, &["--serializer", &serializer]].concat()).ok();
    with_stage(&["set", "prices", "Hamlet", "100"]);
    assert_eq!(with_stage(&["call", &tickets, SELL]), "ok(100)\n");
    assert_eq!(with_stage(&["get", "sales", "Hamlet"]), "1\n");
    assert!(!has(&redis, "Hamlet"));
}

#[test]
fn call_lets_parallel_callers_of_two_processes_take_turns() {
    let (redis, tickets) = (redis(), built("example-tickets"));
    let processes = [(); 2].map(|()| start(&redis.url(), &["call", &tickets, SELL, SELL, "--parallel", "10", "--json"]));
    let printed = processes.map(|process| finish(process).ok()).concat();
    let turns: Vec<Value> = printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut prices: Vec<_> = turns.iter().map(|turn| turn["result"]["ok"].as_u64().unwrap()).collect();
    prices.sort_unstable();
    assert_eq!(prices, (40..80).collect::<Vec<_>>());
    assert_eq!(turns.iter().filter(|turn| turn["caller"] == 10).count(), 4);
    let shown = run(&["call", &tickets, SELL, "--parallel", "1"]).ok();
    assert!(shown.starts_with("caller 1 ") && shown.ends_with(" ms  ok(40)\n"), "{shown}");
}

#[test]
fn call_keeps_the_tenants_of_a_configuration_apart() {
    let (redis, config) = (redis(), NamedTempFile::new().unwrap());
    let guest = |name| {
        format!(
            "[guests.{name}]\ncomponent = {:?}\nprefix = '{name}:'\nlocks = ['*']\ncaches = ['*']\n",
            built("example-tickets")
        )
    };
    std::fs::write(&config, format!("version = 1\n{}{}", guest("globe"), guest("swan"))).unwrap();
    let sell = |name| on(&redis.url(), &["call", name, SELL, "--config", config.path().to_str().unwrap()]).ok();
    assert_eq!(["globe", "globe", "swan"].map(sell), ["ok(40)\n", "ok(41)\n", "ok(40)\n"]);
}

#[test]
fn call_prints_values_as_they_were_given() {
    let values = [
        (
            "{total: 18446744073709551615, note: some(some(7)), weight: 0.1}",
            json!({ "total": u64::MAX, "note": { "some": 7 }, "weight": 0.1 }),
        ),
        ("{total: 0, note: some(none), weight: -inf}", json!({ "total": 0, "note": { "some": null }, "weight": "-inf" })),
        ("{total: 1, weight: nan}", json!({ "total": 1, "note": null, "weight": "nan" })),
    ];
    for (wave, json) in values {
        let call = format!("echo({wave})");
        assert_eq!(echo(&[&call]).ok(), format!("{wave}\n"));
        assert_eq!(serde_json::from_str::<Value>(&echo(&[&call, "--json"]).ok()).unwrap(), json);
    }
}

#[test]
fn call_takes_text_or_a_file_for_bytes() {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, [0, 255, 10]).unwrap();
    let of_file = format!("bytes(file(\"{}\"))", file.path().display());
    assert_eq!(echo(&["bytes([1])", "bytes(\"aä\")", &of_file]).ok(), "[1]\n[97, 195, 164]\n[0, 255, 10]\n");
    assert!(echo(&["bytes(file(\"absent\"))"]).failed(2).contains("cannot read absent"));
    assert!(echo(&["bytes(1)"]).failed(2).contains("file(\"PATH\")"));
    file.as_file().set_len(17 << 20).unwrap();
    assert!(echo(&[&of_file]).failed(2).contains("give a smaller file"));
}

#[test]
fn call_takes_none_for_an_optional_resource() {
    assert_eq!(echo(&["pass(none)", "pass()"]).ok(), "none\nnone\n");
    assert!(echo(&["pass(some(1))"]).failed(2).contains("a resource cannot be written as text at `1`: give none"));
}

#[test]
fn call_shows_the_signature_for_a_wrong_argument() {
    let mistakes = [
        ("echo()", "the argument `order` is missing"),
        ("echo(1, 2)", "too many arguments"),
        ("echo(\"order\")", "the argument `order` is wrong"),
        ("echo({total: -1, weight: 1})", "at `-1`"),
        ("echo({total: 1})", "weight"),
        ("echo({total: 1, weight: 1, not: some(none)})", "the field `not` is unknown"),
        ("echo({total: 1", "the call is no WAVE"),
        ("echo(“ä”)", "the call is no WAVE"),
        ("echo(Hamlet)", "a text needs double quotes"),
    ];
    for (call, why) in mistakes {
        // The first call is right, and must not be made.
        let message = echo(&["first.same()", call]).failed(2);
        for expected in
            [why, "echo: func(order: order) -> order", "record order { total: u64,", "'echo({total: 1, note: none, weight: 1})'"]
        {
            assert!(message.contains(expected), "{expected} in {message}");
        }
    }
}

#[test]
fn call_finds_a_function_by_each_form_of_its_name() {
    let names = ["first.same", "my:shop/second.same()", "my:shop/first.same@1.0.0()", "my:shop/second@1.0.0#same()"];
    assert_eq!(echo(&names).ok(), "1\n2\n1\n2\n");
    assert!(echo(&["same()"]).failed(2).contains("write my:shop/first.same@1.0.0 or my:shop/second.same@1.0.0"));
    let unknown = echo(&["ecko()"]).failed(2);
    assert!(unknown.contains("no function \"ecko\"") && unknown.contains("\n  echo: func(order: order) -> order\n"), "{unknown}");
    assert!(echo(&["make()"]).failed(2).contains("a value of `account` cannot be written as text"));
    let listed = echo(&[]);
    assert!(listed.status == 0 && listed.stdout.contains("second.same: func() -> u32\n"), "{listed:?}");
}

#[test]
fn call_answers_the_imports_of_the_platform() {
    let (plugin, total) = (built("test-plugin"), r#"total(["a", "b"])"#);
    let answered = run(&["call", &plugin, total, "--import", "price=21"]);
    assert_eq!((answered.status, answered.stdout.as_str()), (0, "ok(42)\n"), "{answered:?}");
    assert!(answered.stderr.contains("the plugin calls price(\"b\") -> 21"), "{answered:?}");
    assert!(run(&["call", &plugin, total]).failed(134).contains("which returns `u32`: give --import 'price=1'"));
    assert!(run(&["call", &plugin, total, "--import", "price=true"]).failed(134).contains("whose answer is no `u32`"));
    assert!(run(&["call", &plugin, total, "--import", "price"]).failed(2).contains("write FUNCTION=VALUE"));
    let shown = echo(&["show(5)", "--import", "lock=1"]);
    assert!(shown.stdout == "()\n" && shown.stderr.contains("calls ledger.log(5)"), "{shown:?}");
    assert!(shown.stderr.contains("--import lock has no effect"), "{shown:?}");
}

#[test]
fn call_has_a_status_for_each_end() {
    let failed = echo(&["fail()", "first.same()"]);
    assert_eq!((failed.status, failed.stdout.as_str()), (1, "err\n1\n"));
    let plugin = built("test-plugin");
    assert!(run(&["call", &plugin, r#"misbehave("trap")"#]).failed(134).contains("on purpose"));
    assert!(run(&["call", &plugin, r#"misbehave("trap")"#, "--parallel", "2"]).failed(134).contains("[caller 2] "));
    assert!(run(&["call", &plugin, r#"misbehave("loop")"#, "--timeout", "1s"]).failed(124).contains("--timeout"));
    assert!(run(&["call", &plugin, r#"misbehave("trap")"#, "--timeout", "none"]).failed(134).contains("on purpose"));
    assert!(run(&["call", &built("test-http"), "handle()"]).failed(126).contains("use `bellwether serve`"));
    assert!(run(&["call", &built("test-probe"), "run()"]).failed(126).contains("use `bellwether run`"));
    run(&["call", "absent.wasm", SELL]).failed(127);
    run(&["call", Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml").to_str().unwrap(), SELL]).failed(126);
}

#[test]
fn call_releases_the_locks_of_the_plugin_before_it_ends() {
    let (redis, plugin) = (redis(), built("test-plugin"));
    on(&redis.url(), &["call", &plugin, r#"misbehave("hold stage")"#]).ok();
    assert!(!has(&redis, "stage"));
    on(&redis.url(), &["acquire", "stage", "--lease", "1m"]).ok();
    let waiting = start(&redis.url(), &["call", &plugin, r#"misbehave("wait stage")"#]);
    let waiters =
        || serde_json::from_str::<Value>(&on(&redis.url(), &["locks", "--json"]).stdout).unwrap()["locks"][0]["waiters"].clone();
    until("the plugin waits", || waiters() == 1);
    crate::serve::terminate(&waiting);
    assert_eq!((finish(waiting).status, waiters()), (143, 0.into()));
}
