//! `inspect` and `compile`.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::run::{compiled, guest};
use crate::support::run;

fn inspect(file: &Path) -> (i32, Value) {
    let ended = run(&["inspect", "--json", file.to_str().unwrap()]);
    assert_eq!(ended.stderr, "", "{ended:?}");
    (ended.status, serde_json::from_str(&ended.stdout).unwrap())
}

#[test]
fn inspect_describes_a_guest_and_a_stage() {
    let (status, info) = inspect(guest("i32.const 0").path());
    assert_eq!(
        (status, &info["kind"], &info["asynchronous"], &info["accepted"]),
        (0, &json!("guest"), &json!(false), &json!(true))
    );
    assert_eq!(info["exports"], json!(["wasi:cli/run@0.2.0"]));

    let stage = bellwether_tests::component("example-lz4").unwrap();
    let (status, info) = inspect(&stage);
    assert_eq!((status, &info["kind"], &info["stages"]), (0, &json!("stage"), &json!(["compressor"])));
    assert_eq!((&info["language"], &info["contracts"]), (&json!("Rust"), &json!(["bellwether:core@1.4.0"])));

    let (status, info) = inspect(&bellwether_tests::component("test-probe").unwrap());
    assert_eq!((status, &info["kind"], &info["asynchronous"]), (0, &json!("guest"), &json!(true)));
    assert!(info["needs"].as_array().unwrap().starts_with(&[json!("locks"), json!("caches")]), "{info}");

    let text = run(&["inspect", stage.to_str().unwrap()]).ok();
    assert!(text.contains("accepted       yes\n") && text.contains("stages         compressor\n"), "{text}");
}

#[test]
fn guest_of_a_contract_before_1_is_refused_by_each_command() {
    let (program, handler, plugin) = ("wasi:cli/run@0.3.0", "wasi:http/handler@0.3.0", "my:shop/plugin");
    for (export, command) in [
        (program, &["run"][..]),
        (program, &["run", "--trap-unknown-imports"]),
        (handler, &["serve", "--listen", "127.0.0.1:0"]),
        (plugin, &["serve", "--listen", "127.0.0.1:0"]),
        (plugin, &["call"]),
        (plugin, &["call", "--trap-unknown-imports"]),
        (program, &["inspect"]),
        (handler, &["inspect"]),
        (plugin, &["inspect"]),
    ] {
        let file = compiled(&format!(
            r#"(component
                (import "bellwether:sync/lock@0.2.1" (instance (export "lock" (type (sub resource)))))
                (core module $m (func (export "f"))) (core instance $i (instantiate $m))
                (func $f (canon lift (core func $i "f")))
                (instance (export "{export}") (export "f" (func $f))))"#
        ));
        let call = (command[0] == "call").then_some("f()");
        let ended = run(&[command, &[file.path().to_str().unwrap()], call.as_slice()].concat());
        let text = format!("{}{}", ended.stdout, ended.stderr);
        assert!(ended.status == 126 && text.contains("lock@0.2.1") && text.contains("rebuild it"), "{command:?}: {ended:?}");
    }
}

#[test]
fn inspect_says_what_is_wrong_with_a_component() {
    let file = compiled(
        r#"(component (import "acme:shop/door@1.0.0" (instance (export "f" (func)))) (instance $i) (export "wasi:cli/run@0.3.0" (instance $i)))"#,
    );
    let (status, info) = inspect(file.path());
    assert_eq!((status, &info["accepted"], &info["imports"]), (126, &json!(false), &json!(["acme:shop/door@1.0.0"])));
    assert!(info["refusal"].as_str().unwrap().contains("`acme:shop/door@1.0.0`, which guests cannot import"), "{info}");
    let (status, info) = inspect(compiled("(module)").path());
    assert_eq!((status, &info["kind"]), (126, &json!("core-module")));

    let text = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(text.path(), "(component)").unwrap();
    assert!(run(&["inspect", text.path().to_str().unwrap()]).failed(126).contains("wasm-tools parse"));
    assert!(run(&["inspect", "no/such.wasm"]).failed(66).contains("no/such.wasm"));
}

/// A guest that takes the compiler over a second, and runs at once.
fn slow_to_compile() -> tempfile::NamedTempFile {
    let (loops, locals) = (100, 1_200);
    let changes: String = (0..locals)
        .map(|n| format!("(local.set {n} (i32.add (local.get {n}) (local.get {})))", (n + 1) % locals))
        .collect::<Vec<_>>()
        .concat();
    let body = format!("{}{changes}{}", "(loop ".repeat(loops), "(br_if 0 (local.get 0)))".repeat(loops));
    guest(&format!("(local{}) {body} i32.const 0", " i32".repeat(locals)))
}

#[test]
fn compile_fills_the_code_cache_for_a_later_run() {
    let (guest, directory) = (slow_to_compile(), tempfile::tempdir().unwrap());
    let stage = bellwether_tests::component("example-lz4").unwrap();
    let (guest, stage) = (guest.path().to_str().unwrap(), stage.to_str().unwrap());
    let config = directory.path().join("bellwether.toml");
    let tables = format!("[[stage]]\nname = \"lz4\"\nfile = {stage:?}\n[guests.slow]\ncomponent = {guest:?}");
    std::fs::write(&config, format!("version = 1\n[code]\ndirectory = \"code\"\n{tables}\n")).unwrap();
    let config = ["--config", config.to_str().unwrap()];

    let first = run(&[&["compile"], &config[..]].concat());
    assert_eq!(first.status, 0, "{first:?}");
    let lines: Vec<&str> = first.stdout.lines().collect();
    assert!(
        lines[0].starts_with("stage \"lz4\": compiled in ") && lines[1].starts_with("guest \"slow\": compiled in "),
        "{lines:?}"
    );
    let mentions = |text: &str| text.lines().filter(|line| line.contains("compiling it") && line.contains("guest-")).count();
    // A fast machine can be done before there is anything to mention.
    let took: f64 = lines[1].split(' ').rev().nth(1).unwrap().parse().unwrap();
    let mentioned = mentions(&first.stderr);
    assert!(mentioned == 1 || mentioned == 0 && took < 1.5, "{first:?}");

    let before = files(&directory.path().join("code"));
    let ran = run(&[&["run", "slow"], &config[..]].concat());
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""), "nothing is compiled");
    assert_eq!(files(&directory.path().join("code")), before, "nothing is compiled");
    let again = run(&[&["compile", guest, stage], &config[..]].concat()).ok();
    assert_eq!(again.matches("its code was in the cache").count(), 2, "{again}");
    assert!(run(&["compile"]).failed(2).contains("there is nothing to compile"));
}

/// The names of the files with code.
fn files(directory: &Path) -> Vec<String> {
    // wasmtime writes statistics about the use of its files in the background.
    std::thread::sleep(Duration::from_millis(200));
    let (mut found, mut left) = (Vec::new(), vec![directory.to_owned()]);
    while let Some(directory) = left.pop() {
        for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
            let name = entry.file_name().to_str().unwrap().to_owned();
            if entry.file_type().unwrap().is_dir() {
                left.push(entry.path());
            } else if !name.contains('.') {
                found.push(name);
            }
        }
    }
    found.sort();
    found
}

#[test]
fn compile_keeps_the_code_cache_within_its_size() {
    let (directory, stage) = (tempfile::tempdir().unwrap(), bellwether_tests::component("example-lz4").unwrap());
    let config = directory.path().join("bellwether.toml");
    let compile = |size: &str, file: &Path| {
        std::fs::write(&config, format!("version = 1\n[code]\ndirectory = \"code\"\ncache_size = {size:?}\n")).unwrap();
        run(&["compile", file.to_str().unwrap(), "--config", config.to_str().unwrap()])
    };
    assert!(compile("0B", &stage).failed(78).contains("code.cache_size"));
    compile("10MiB", &stage).ok();
    assert!(compile("10MiB", &stage).ok().contains("its code was in the cache"));
    compile("20KiB", guest("i32.const 0").path()).ok();
    assert!(compile("10MiB", &stage).ok().contains("compiled in"));
}

#[test]
fn proposal_loads_only_with_the_setting_that_its_error_names() {
    let wide = "(core module (func (result i64 i64) (i64.mul_wide_u (i64.const 2) (i64.const 3))))";
    let (directory, stage) = (tempfile::tempdir().unwrap(), "bellwether:core/serializer@1.4.0");
    let config = directory.path().join("bellwether.toml");
    for (setting, other, part) in [("maps", "wide_arithmetic", "(type (map string u8))"), ("wide_arithmetic", "maps", wide)] {
        for export in ["my:shop/plugin", stage] {
            let file = compiled(&format!(
                r#"(component {part}
                    (core module $m (memory (export "memory") 1)
                        (func (export "realloc") (param i32 i32 i32 i32) (result i32) unreachable)
                        (func (export "f") (param i32 i32) (result i32) unreachable))
                    (core instance $i (instantiate $m))
                    (alias core export $i "memory" (core memory $memory))
                    (alias core export $i "realloc" (core func $realloc))
                    (func $f (param "bytes" (list u8)) (result (result (list u8) (error string)))
                        (canon lift (core func $i "f") (memory $memory) (realloc $realloc)))
                    (instance $both (export "serialize" (func $f)) (export "deserialize" (func $f)))
                    (export "{export}" (instance $both)))"#
            ));
            let compile = |line: &str| {
                std::fs::write(&config, format!("version = 1\n[code]\ndirectory = 'code'\n{line}")).unwrap();
                run(&["compile", "--config", config.to_str().unwrap(), file.path().to_str().unwrap()])
            };
            let remedy = format!("set `{setting} = true` under [code]");
            assert!(compile(&format!("{other} = true")).failed(126).contains(&remedy));
            assert_eq!(compile(&format!("{setting} = true")).status, 0);
            let checked = run(&["check", "--config", config.to_str().unwrap(), file.path().to_str().unwrap()]);
            assert_eq!(checked.status, i32::from(export == stage), "the stage loads, and its calls trap: {checked:?}");
            assert!(compile("").failed(126).contains(&remedy), "the code cache gives no right");
        }
    }
}
