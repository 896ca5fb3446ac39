//! Files that are not guests, and the errors for them.

use bellwether::Tenant;
use bellwether::runtime::Wasm;

use super::*;
use crate::fixtures::{SUCCEEDS, command_around};

async fn tenant() -> Tenant {
    unlisted(&builder().build().await.unwrap(), granted())
}

async fn refusal(bytes: &[u8]) -> String {
    let tenant = tenant().await;
    tenant.load(Wasm::named("bad.wasm", bytes.to_vec())).await.unwrap_err().to_string()
}

async fn refusal_of_text(text: &str) -> String {
    refusal(&wat::parse_str(text).unwrap()).await
}

#[track_caller]
fn assert_says(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{text:?} does not say {part:?}");
    }
}

/// A component with a `run` function of WASI 0.2 that returns at once, and with additional imports.
fn command(imports: &str) -> String {
    command_around(imports, SUCCEEDS)
}

#[tokio::test]
async fn error_for_a_file_that_is_no_component_explains_how_to_build_one() {
    assert_says(&refusal(b"").await, &["bad.wasm", "is empty", "wasm32-wasip2"]);
    assert_says(&refusal(b"#!/bin/sh").await, &["is not WebAssembly", "wasm32-wasip2"]);
    assert_says(&refusal(b"(component)").await, &["WebAssembly text", "wasm-tools parse"]);
    assert_says(&refusal(b"\0asm").await, &["cut off"]);
    assert_says(&refusal_of_text("(module)").await, &["core WebAssembly module", "wasm-tools component new"]);
    let mut component = wat::parse_str(command("")).unwrap();
    component.truncate(component.len() - 9);
    assert_says(&refusal(&component).await, &["is damaged or cut off", "copy it or build it again"]);
    let tenant = tenant().await;
    assert_says(&tenant.load("no/such.wasm").await.unwrap_err().to_string(), &["no/such.wasm", "cannot be read"]);
}

#[tokio::test]
async fn error_for_a_missing_export_names_it() {
    assert_says(&refusal_of_text("(component)").await, &["wasi:cli/run@0.3.0", "exports nothing"]);
    let named = r#"(component (instance $i) (export "a:b/c@1.0.0" (instance $i)))"#;
    assert_says(&refusal_of_text(named).await, &["wasi:cli/run@0.3.0", "a:b/c@1.0.0"]);
    let stage = r#"(component (instance $i) (export "bellwether:core/serializer@0.1.0" (instance $i)))"#;
    assert_says(&refusal_of_text(stage).await, &["it is a stage"]);
    let odd = r#"(component (instance $i) (export "wasi:cli/run@0.3.0" (instance $i)))"#;
    assert_says(&refusal_of_text(odd).await, &["exports a `run` whose type differs from that of `wasi:cli`"]);
}

#[tokio::test]
async fn error_for_an_unknown_import_names_it() {
    let other = command(r#"(import "wasi:http/types@0.2.0" (instance (export "f" (func))))"#);
    assert_says(&refusal_of_text(&other).await, &["cannot import", "wasi:http/types@0.2.0", "bellwether:core/{types,lock,"]);
    for unknown in ["lock@1.4.1", "lock@1.5.0", "lock@1.99.0", "lock@2.0.0", "lock@1.0.0-rc.1", "semaphore@1.0.0", "lock"] {
        let unknown = format!("bellwether:core/{unknown}");
        let text = refusal_of_text(&command(&format!(r#"(import "{unknown}" (instance (export "f" (func))))"#))).await;
        assert_says(&text, &[&unknown, "this version does not have", "`bellwether:core/{types,lock,cache}@1.4.0`"]);
        assert!(!text.contains("bellwether:sync"), "{text}");
    }
    for version in ["1.0.0", "1.3.0", "1.4.0"] {
        let lock = format!("bellwether:core/lock@{version}");
        let text = refusal_of_text(&command(&format!(r#"(import "{lock}" (instance (export "f" (func))))"#))).await;
        assert_says(&text, &[&lock, "cannot import"]);
    }
}

#[tokio::test]
async fn guest_of_a_contract_before_1_is_refused_with_the_advice_to_rebuild_it() {
    for traps in [false, true] {
        let runtime = builder().trap_unknown_imports(traps).build().await.unwrap();
        let (tenant, functions) = (unlisted(&runtime, granted()), runtime.platform_functions(|_| Ok(())).unwrap());
        for (name, kind) in [("core/lock@0.1.0", "async"), ("core/semaphore@0.2.0", "async"), ("sync/cache@0.2.1", "")] {
            let import = format!(r#"(import "bellwether:{name}" (instance (export "f" (func {kind}))))"#);
            let bytes = wat::parse_str(command(&import)).unwrap();
            for loaded in [tenant.load(bytes.clone()).await, tenant.load_with(&functions, bytes).await] {
                assert_says(&loaded.unwrap_err().to_string(), &[name, "rebuild it", "{types,lock,cache}@1.4.0"]);
            }
        }
    }
}

#[tokio::test]
async fn error_for_another_version_of_wasi_lists_only_that_package() {
    let runtime = builder().build().await.unwrap();
    let (tenant, functions) = (unlisted(&runtime, granted()), runtime.platform_functions(|_| Ok(())).unwrap());
    for (name, known) in [
        ("wasi:config/store@0.2.0", "`wasi:config/store@0.2.0-rc.1`"),
        ("wasi:io/poll@0.3.0", "`wasi:io/{error,poll,streams}@0.2.x`"),
    ] {
        let bytes = wat::parse_str(command(&format!(r#"(import "{name}" (instance (export "f" (func))))"#))).unwrap();
        for text in [refusal(&bytes).await, tenant.load_with(&functions, bytes).await.unwrap_err().to_string()] {
            assert_says(&text, &[name, known]);
            assert!(!text.contains("bellwether:") && !text.contains("wasi:keyvalue"), "{text}");
        }
    }
}

#[tokio::test]
async fn platform_keeps_its_own_get_many() {
    const BATCH: &str = "wasi:keyvalue/batch@0.2.0-draft2";
    let runtime = builder().build().await.unwrap();
    let functions = runtime.platform_functions(|linker| {
        linker.allow_shadowing(true).instance(BATCH)?.func_wrap("get-many", |_, (): ()| Ok((Ok::<_, ()>(vec![(1_u8, 2_u8)]),)))
    });
    let import = format!(r#"(import "{BATCH}" (instance (export "get-many" (func (result (result (list (tuple u8 u8))))))))"#);
    let guest = unlisted(&runtime, granted()).load_with(&functions.unwrap(), wat::parse_str(command(&import)).unwrap()).await;
    assert!(guest.unwrap().run(GuestRun::default()).await.unwrap().success());
}

#[tokio::test]
async fn synchronous_command_runs_unless_it_has_to_wait() {
    let tenant = tenant().await;
    let guest = tenant.load(Wasm::named("good.wasm", wat::parse_str(command("")).unwrap())).await.unwrap();
    assert!(guest.run(GuestRun::default()).await.unwrap().success());

    let waits = command(
        r#"(import "bellwether:core/cache@1.4.0" (instance
            (export "cache" (type $cache (sub resource)))
            (export "[method]cache.delete-pattern" (func async (param "self" (borrow $cache)) (param "pattern" string)))))"#,
    );
    let text = refusal_of_text(&waits).await;
    assert_says(
        &text,
        &["bellwether:core/cache@1.4.0", "[method]cache.delete-pattern", "wasi:cli/run@0.2.6", "bellwether:sync@1.4.0"],
    );
}

#[tokio::test]
async fn synchronous_command_can_import_what_a_standard_library_waits_with() {
    let sleeps =
        r#"(import "wasi:clocks/monotonic-clock@0.3.0" (instance (export "wait-for" (func async (param "how-long" u64)))))"#;
    let guest = tenant().await.load(wat::parse_str(command(sleeps)).unwrap()).await.unwrap();
    assert!(guest.run(GuestRun::default()).await.unwrap().success());
}

#[tokio::test]
async fn unknown_interface_of_a_known_package_is_judged_like_any_other() {
    let trapping = unlisted(&builder().trap_unknown_imports(true).build().await.unwrap(), granted());
    for name in ["my:clocks/timezone@0.3.0", "wasi:clocks/timezone@0.3.0", "wasi:keyvalue/watcher@0.2.0-draft2"] {
        let bytes = wat::parse_str(command(&format!(r#"(import "{name}" (instance (export "f" (func))))"#))).unwrap();
        let foreseen = bellwether::runtime::ComponentInfo::read(bytes.clone()).unwrap().refusal().unwrap();
        assert_says(&refusal(&bytes).await, &[name, &foreseen]);
        assert!(trapping.load(bytes).await.unwrap().run(GuestRun::default()).await.unwrap().success());
    }
}

#[tokio::test]
async fn guest_can_import_every_package_that_is_accepted() {
    let function = |name: &str, result: &str| format!(r#"(export "{name}" (func (result {result})))"#);
    let resource = |name: &str| format!(r#"(export "{name}" (type (sub resource)))"#);
    let imports = [
        ("wasi:cli/environment@0.2.0", function("get-arguments", "(list string)")),
        ("wasi:cli/environment@0.3.0", function("get-arguments", "(list string)")),
        ("wasi:clocks/monotonic-clock@0.2.0", function("now", "u64")),
        ("wasi:clocks/monotonic-clock@0.3.0", function("now", "u64")),
        ("wasi:filesystem/types@0.2.0", resource("descriptor")),
        ("wasi:filesystem/types@0.3.0", resource("descriptor")),
        ("wasi:io/error@0.2.0", resource("error")),
        ("wasi:random/random@0.2.0", function("get-random-u64", "u64")),
        ("wasi:random/random@0.3.0", function("get-random-u64", "u64")),
        ("wasi:sockets/network@0.2.0", resource("network")),
        ("wasi:sockets/types@0.3.0", resource("tcp-socket")),
        ("bellwether:core/lock@1.1.0", resource("lock")),
        ("bellwether:core/lock@1.2.0", resource("lock")),
        ("bellwether:core/lock@1.4.0", resource("lock")),
        ("bellwether:core/lock@1.0.0", resource("lock")),
        ("bellwether:sync/lock@1.0.0", resource("lock")),
        ("bellwether:sync/lock@1.2.0", resource("lock")),
        ("bellwether:sync/lock@1.4.0", resource("lock")),
    ];
    let imports = imports.map(|(name, item)| format!(r#"(import "{name}" (instance {item}))"#)).concat();
    let tenant = tenant().await;
    let guest = tenant.load(Wasm::named("all.wasm", wat::parse_str(command(&imports)).unwrap())).await.unwrap();
    assert!(guest.run(GuestRun::default()).await.unwrap().success());
}

#[tokio::test]
async fn guest_is_replaced_while_it_runs() {
    let build = |code: &str| {
        let text = format!(
            r#"(component
                (core module $m (func (export "run") (result i32) {code} i32.const 0))
                (core instance $i (instantiate $m))
                (func $run (result (result)) (canon lift (core func $i "run")))
                (instance (export "wasi:cli/run@0.2.6") (export "run" (func $run)))
            )"#
        );
        wat::parse_str(text).unwrap()
    };
    let limits = CallLimits::default().deadline(Duration::from_secs(2));
    let tenant = unlisted(&builder().build().await.unwrap(), within(limits));
    let guest = tenant.load(build("(loop (br 0))")).await.unwrap();
    let mut running = Box::pin(guest.run(GuestRun::default()));
    assert!(tokio::time::timeout(Duration::from_millis(100), running.as_mut()).await.is_err());

    assert!(guest.replace_async(&b"no component"[..]).await.is_err());
    guest.clone().replace_async(build("")).await.unwrap();
    assert!(guest.run(GuestRun::default()).await.unwrap().success());
    assert!(matches!(running.await, Err(GuestError::Deadline { .. })), "it ends with the build that it began with");
}
