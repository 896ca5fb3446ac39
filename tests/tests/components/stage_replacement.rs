//! Stages that are replaced while caches use them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bellwether::Runtime;
use bellwether::cache::Cache;
use bellwether::cache::contract::{self, Filling, WriteOptions};
use bellwether::envelope::digests;
use bellwether::error::{Corrupt, Error, Invalid};
use bellwether::runtime::{StageOptions, StoreChoice, Wasm};
use bellwether::store::EntryStore;
use bellwether::store::memory::MemoryStore;
use bytes::Bytes;
use futures_util::future::join_all;

use crate::cbor_calls::CborCalls as _;
use crate::compiled::{compiled, compiled_bytes};
use crate::fixtures::builder;

/// The value that the stages of [`build`] can store.
const VALUE: [u8; 100] = [0; 100];

/// The length of [`VALUE`] as CBOR.
const CBOR: usize = VALUE.len() + 2;

/// A build with this number, of a serializer and a compressor that leave it in all that they return. What one build has decompressed, no other can
/// deserialize. The compressor leaves out the first 32 bytes, as they are always the same.
fn build(number: u8) -> Vec<u8> {
    let zeros = "\\00".repeat(30);
    let text = format!(
        r#"(component
            (core module $m
                (memory (export "memory") 1)
                (data (i32.const 32) "\58\64{zeros}")
                (data (i32.const 100) "mixed")
                (global $free (mut i32) (i32.const 1024))
                (func $realloc (export "realloc") (param i32 i32 i32 i32) (result i32)
                    (global.get $free)
                    (global.set $free (i32.and (i32.add (i32.add (global.get $free) (local.get 3)) (i32.const 15)) (i32.const -8))))
                (func (export "done") (param i32) (global.set $free (i32.const 1024)))
                (func $return (param $error i32) (param $at i32) (param $length i32) (result i32)
                    (i32.store (i32.const 0) (local.get $error))
                    (i32.store (i32.const 4) (local.get $at))
                    (i32.store (i32.const 8) (local.get $length))
                    (i32.const 0))
                (func $sign (param $end i32) (i32.store8 (local.get $end) (i32.const {number})))
                (func (export "serialize") (param $at i32) (param $length i32) (result i32)
                    (call $sign (i32.add (local.get $at) (local.get $length)))
                    (call $return (i32.const 0) (local.get $at) (i32.add (local.get $length) (i32.const 1))))
                (func (export "compress") (param $at i32) (param $length i32) (result i32)
                    (call $sign (i32.add (local.get $at) (local.get $length)))
                    (i32.store (i32.const 0) (i32.const 0))
                    (i32.store (i32.const 4) (i32.const 1))
                    (i32.store (i32.const 8) (i32.add (local.get $at) (i32.const 32)))
                    (i32.store (i32.const 12) (i32.sub (local.get $length) (i32.const 31)))
                    (i32.const 0))
                (func (export "decompress") (param $at i32) (param $length i32) (param i64) (result i32)
                    (local $new i32)
                    (local.set $new (call $realloc (i32.const 0) (i32.const 0) (i32.const 1) (i32.add (local.get $length) (i32.const 64))))
                    (memory.copy (local.get $new) (i32.const 32) (i32.const 32))
                    (memory.copy (i32.add (local.get $new) (i32.const 32)) (local.get $at) (local.get $length))
                    (call $sign (i32.add (local.get $new) (i32.add (local.get $length) (i32.const 31))))
                    (call $return (i32.const 0) (local.get $new) (i32.add (local.get $length) (i32.const 32))))
                (func (export "deserialize") (param $at i32) (param $length i32) (result i32)
                    (if (result i32)
                        (i32.eq (i32.load8_u (i32.sub (i32.add (local.get $at) (local.get $length)) (i32.const 1))) (i32.const {number}))
                        (then (call $return (i32.const 0) (local.get $at) (i32.sub (local.get $length) (i32.const 2))))
                        (else (call $return (i32.const 1) (i32.const 100) (i32.const 5))))))
            (core instance $i (instantiate $m))
            (type $bytes (func (param "value" (list u8)) (result (result (list u8) (error string)))))
            (type $stored (func (param "bytes" (list u8)) (result (result (list u8) (error string)))))
            (type $compress (func (param "bytes" (list u8)) (result (result (option (list u8)) (error string)))))
            (type $decompress (func (param "bytes" (list u8)) (param "max-size" u64) (result (result (list u8) (error string)))))
            (func $serialize (type $bytes) (canon lift (core func $i "serialize")
                (memory (core memory $i "memory")) (realloc (core func $i "realloc")) (post-return (core func $i "done"))))
            (func $deserialize (type $stored) (canon lift (core func $i "deserialize")
                (memory (core memory $i "memory")) (realloc (core func $i "realloc")) (post-return (core func $i "done"))))
            (func $compressed (type $compress) (canon lift (core func $i "compress")
                (memory (core memory $i "memory")) (realloc (core func $i "realloc")) (post-return (core func $i "done"))))
            (func $decompressed (type $decompress) (canon lift (core func $i "decompress")
                (memory (core memory $i "memory")) (realloc (core func $i "realloc")) (post-return (core func $i "done"))))
            (instance (export "bellwether:core/serializer@1.4.0")
                (export "serialize" (func $serialize)) (export "deserialize" (func $deserialize)))
            (instance (export "bellwether:core/compressor@1.4.0")
                (export "compress" (func $compressed)) (export "decompress" (func $decompressed)))
        )"#
    );
    wat::parse_str(text).unwrap()
}

fn wasm(number: u8) -> Wasm {
    Wasm::named(format!("build {number}"), build(number))
}

/// A runtime that has this build as the stage `mine`, and its store.
async fn with_build(number: u8, options: StageOptions) -> (Arc<MemoryStore>, Runtime) {
    let store = Arc::new(MemoryStore::new());
    let builder = builder().store(StoreChoice::Opened(store.clone())).stage_with("mine", wasm(number), options);
    (store, builder.build().await.unwrap())
}

fn open(runtime: &Runtime, stage: &str) -> Cache {
    runtime.caches().cache("pages").serializer(stage).compressor(stage).open().unwrap()
}

/// The builds that serialized and compressed an entry, and the format that its label says.
async fn written_by(store: &MemoryStore, key: &str) -> ([u8; 2], String) {
    let stored = store.get(&format!("cache:pages:{key}")).await.unwrap().unwrap();
    let digests = digests(&stored);
    assert_eq!(digests.serializer, digests.compressor);
    let [.., serialized, compressed] = stored[..] else { panic!("{stored:?}") };
    ([serialized, compressed], digests.serializer.unwrap().to_string())
}

#[tokio::test]
async fn replaced_stage_is_used_by_open_caches() {
    let (store, runtime) = with_build(1, StageOptions::default().format("a")).await;
    let native = open(&runtime, "mine");
    let tenant = open(&runtime, "mine");
    native.set_bytes("one", &VALUE, None).await.unwrap();
    let (wrote, format) = written_by(&store, "one").await;
    assert_eq!(wrote, [1, 1]);

    runtime.replace_stage("mine", wasm(2)).await.unwrap();
    assert_eq!(native.get_bytes("one").await.unwrap().unwrap(), &VALUE[..], "the format has the same name");
    tenant.set_bytes("two", &VALUE, None).await.unwrap();
    assert_eq!(written_by(&store, "two").await, ([2, 2], format.clone()));

    runtime.replace_stage_and_format("mine", wasm(3), "b").await.unwrap();
    let Err(Error::Corrupt(Corrupt::OtherFormat { .. })) = native.get_bytes("one").await else { panic!() };
    native.set_bytes("one", &VALUE, None).await.unwrap();
    let (wrote, other) = written_by(&store, "one").await;
    assert_eq!(wrote, [3, 3]);
    assert_ne!(other, format);
    runtime.replace_stage("mine", wasm(4)).await.unwrap();
    assert_eq!(native.get_bytes("one").await.unwrap().unwrap(), &VALUE[..], "the new name is kept");
}

#[tokio::test]
async fn stage_stays_as_it_is_if_the_new_build_cannot_replace_it() {
    let (_, runtime) = with_build(1, StageOptions::default()).await;
    let cache = open(&runtime, "mine");
    cache.set_bytes("a", &VALUE, None).await.unwrap();
    let only_lz4 = compiled("example-lz4");
    for (name, wasm, expected) in [
        ("mine", Wasm::named("bad", &b"\0asm"[..]), "cut off"),
        ("mine", Wasm::from(only_lz4), "exports no serializer, which caches may use"),
        ("yours", wasm(2), "is not registered, so it cannot be replaced: name a stage that is a component; there are `mine`"),
    ] {
        let error = runtime.replace_stage(name, wasm).await.unwrap_err();
        assert!(matches!(error, Error::Invalid(Invalid::Component { .. })) && error.to_string().contains(expected), "{error}");
        assert_eq!(cache.get_bytes("a").await.unwrap().unwrap(), &VALUE[..]);
    }
}

/// A serializer with a schema of texts of three letters. It stores the CBOR, and reads it with this change of the byte at `$at`.
fn schema(change: &str) -> Wasm {
    let text = format!(
        r#"(component
            (core module $m
                (memory (export "memory") 1)
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 16))
                (func $write (export "write") (param $at i32) (param $length i32) (result i32)
                    (i32.store (i32.const 0) (i32.ne (i32.load8_u (local.get $at)) (i32.const 0x63)))
                    (i32.store (i32.const 4) (local.get $at))
                    (i32.store (i32.const 8) (select (i32.const 0) (local.get $length) (i32.load (i32.const 0))))
                    (i32.const 0))
                (func (export "read") (param $at i32) (param $length i32) (result i32)
                    {change}
                    (call $write (local.get $at) (local.get $length))))
            (core instance $i (instantiate $m))
            (type $run (func (param "value" (list u8)) (result (result (list u8) (error string)))))
            (func $write (type $run)
                (canon lift (core func $i "write") (memory (core memory $i "memory")) (realloc (core func $i "realloc"))))
            (func $read (type $run)
                (canon lift (core func $i "read") (memory (core memory $i "memory")) (realloc (core func $i "realloc"))))
            (instance (export "bellwether:core/serializer@1.4.0") (export "serialize" (func $write)) (export "deserialize" (func $read))))"#
    );
    Wasm::named("schema", wat::parse_str(text).unwrap())
}

#[tokio::test]
async fn build_that_loses_or_changes_entries_replaces_no_stage() {
    let options = || StageOptions::default().format("1").by_default(true);
    let runtime = builder().stage_with("mine", schema(""), options()).build().await.unwrap();
    let tenant = runtime.tenant("shop", bellwether::GuestPolicy::default()).unwrap();
    tenant.add_stage("own", schema(""), options()).await.unwrap();
    let caches = [runtime.caches(), tenant.caches()].map(|caches| caches.cache("orders").open().unwrap());
    for cache in &caches {
        cache.set("a", "mug", None).await.unwrap();
    }
    // The build after this one is tried with the same values.
    runtime.replace_stage("mine", schema("nop")).await.unwrap();
    for (change, told) in [
        ("(i32.store8 (local.get $at) (i32.const 0))", "cannot read what the present build has written"),
        ("unreachable", "cannot read what the present build has written"),
        ("(i32.store8 offset=1 (local.get $at) (i32.const 115))", "reads other values"),
    ] {
        for refused in [
            runtime.replace_stage("mine", schema(change)).await,
            runtime.replace_stage_and_format("mine", schema(change), "1").await,
            runtime.prepare_stages(&builder().stage_with("mine", schema(change), options())).await.map(drop),
            tenant.replace_stage("own", schema(change), options()).await,
        ] {
            let why = refused.unwrap_err().to_string();
            assert!(why.contains(told) && why.contains("another `format`") && !why.contains("mug"), "{why}");
        }
    }
    for cache in &caches {
        assert_eq!(cache.get::<String>("a").await.unwrap().unwrap(), "mug");
    }
    runtime.replace_stage_and_format("mine", schema("unreachable"), "2").await.unwrap();
}

#[tokio::test]
async fn build_without_a_format_is_told_how_to_keep_the_entries() {
    let runtime = builder().stage_with("mine", schema("nop"), StageOptions::default().by_default(true)).build().await.unwrap();
    runtime.replace_stage("mine", schema("")).await.unwrap();
    let cache = runtime.caches().cache("orders").open().unwrap();
    cache.set("a", "mug", None).await.unwrap();
    let why = runtime.replace_stage("mine", schema("nop")).await.unwrap_err().to_string();
    let format = why.split_once("`format = \"").and_then(|(_, rest)| rest.split_once('"')).expect(&why).0;
    runtime.replace_stage_and_format("mine", schema("nop"), format).await.unwrap();
    assert_eq!(cache.get::<String>("a").await.unwrap().unwrap(), "mug");
}

#[tokio::test]
async fn stage_that_this_process_has_not_used_is_tried_with_fixed_values() {
    let stage = StageOptions::default().format("1");
    let runtime = builder().stage_with("mine", compiled("example-msgpack"), stage).build().await.unwrap();
    let why = runtime.replace_stage("mine", schema("")).await.unwrap_err().to_string();
    assert!(why.contains("cannot read"), "{why}");
}

/// Writes and reads entries with eight tasks while `replace` does its work. Returns how many calls there were.
async fn under_load<E>(cache: &Cache, value: &'static [u8], replace: impl Future<Output = E>) -> (u64, E) {
    let (stop, calls) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let tasks = (0..8).map(|task| {
        let (cache, stop, calls) = (cache.clone(), Arc::clone(&stop), Arc::clone(&calls));
        tokio::spawn(async move {
            while !stop.load(Relaxed) {
                let key = format!("{}", task % 4);
                cache.set_bytes(&*key, value, None).await.unwrap();
                assert_eq!(cache.get_bytes(&*key).await.unwrap().unwrap(), value);
                let many = [("many", value), (&*key, value)].map(|(key, value)| (key.to_owned(), Bytes::from_static(value)));
                let many = many.map(|(key, value)| (key, cbor(&value)));
                cache.set_many_cbor(many.to_vec(), None, None).await.unwrap();
                let found = cache.get_many_cbor(&["many".to_owned(), key], None).await.unwrap();
                assert!(found.iter().all(|found| found.as_deref() == Some(&*cbor(value))));
                calls.fetch_add(4, Relaxed);
                tokio::task::yield_now().await;
            }
        })
    });
    let tasks: Vec<_> = tasks.collect();
    let replaced = replace.await;
    stop.store(true, Relaxed);
    for task in join_all(tasks).await {
        task.unwrap();
    }
    (calls.load(Relaxed), replaced)
}

/// Bytes as a CBOR byte string of up to 64 KiB.
fn cbor(bytes: &[u8]) -> Bytes {
    let length = u16::try_from(bytes.len()).unwrap();
    match u8::try_from(length) {
        Ok(length) => [&[0x58, length], bytes].concat().into(),
        Err(_) => [&[0x59], &length.to_be_bytes()[..], bytes].concat().into(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn operations_in_flight_never_mix_two_builds() {
    assert_eq!(cbor(&VALUE).len(), CBOR);
    let (store, runtime) = with_build(0, StageOptions::default().format("a")).await;
    let cache = open(&runtime, "mine");
    let replace = async {
        for number in 1..=60 {
            runtime.replace_stage("mine", wasm(number % 4)).await.unwrap();
            for key in 0..4 {
                if let Ok(Some(stored)) = store.get(&format!("cache:pages:{key}")).await {
                    let [.., serialized, compressed] = stored[..] else { panic!("{stored:?}") };
                    assert_eq!(serialized, compressed, "two builds wrote an entry");
                }
            }
        }
    };
    let (calls, ()) = under_load(&cache, &VALUE, replace).await;
    assert!(calls > 100, "{calls} calls");
}

/// Two builds of a component. With a custom section, the second is another file that does the same.
fn two_builds(package: &'static str) -> [Wasm; 2] {
    let first = std::fs::read(compiled(package)).unwrap();
    let second = compiled_bytes([&first[..], &[0, 2, 1, b'n']].concat());
    [Wasm::named("build 0", first), Wasm::named("build 1", second)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn components_written_in_rust_are_replaced_under_load() {
    const TEXT: &[u8] = &[b'x'; 3000];
    let [msgpack, lz4] = ["example-msgpack", "example-lz4"].map(two_builds);
    let runtime = builder()
        .stage_with("msgpack", msgpack[0].clone(), StageOptions::default().format("1"))
        .stage_with("lz4", lz4[0].clone(), StageOptions::default().format("1"))
        .build()
        .await
        .unwrap();
    let cache = runtime.caches().with_tenant("guest").cache("pages").serializer("msgpack").compressor("lz4").open().unwrap();
    let replace = async {
        for number in 1..=10 {
            let number = number % 2;
            tokio::try_join!(
                runtime.replace_stage("msgpack", msgpack[number].clone()),
                runtime.replace_stage("lz4", lz4[number].clone())
            )
            .unwrap();
        }
    };
    let (calls, ()) = under_load(&cache, TEXT, replace).await;
    assert!(calls > 20, "{calls} calls");
}

#[tokio::test]
async fn operation_goes_on_with_the_new_build_if_only_that_can_read_the_entry() {
    let runtime = builder().stage_with("mine", wasm(1), StageOptions::default().format("a")).build().await.unwrap();
    let cache = open(&runtime, "mine");
    let Ok(bellwether::cache::Found::Vacant(vacancy)) = cache.lookup::<u8>("k", Duration::ZERO).await else { panic!() };
    let waiting = tokio::spawn({
        let cache = cache.clone();
        async move { cache.lookup_cbor("k", None, Duration::from_mins(1)).await }
    });
    tokio::time::sleep(Duration::from_millis(50)).await;
    runtime.replace_stage_and_format("mine", wasm(2), "b").await.unwrap();
    assert_eq!(contract::fill(&[(&vacancy, cbor(&VALUE))], WriteOptions::default()).await[..], [Ok(Filling::Stored)]);
    let bellwether::cache::Found::Hit(value) = waiting.await.unwrap().unwrap() else { panic!() };
    assert_eq!(value, cbor(&VALUE));
}

/// The resident memory of this process, in KiB. Only Linux tells it.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next()?.parse().ok());
    line.unwrap()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn replaced_stages_leave_no_memory_behind() {
    // Fills the code cache for the child process.
    two_builds("example-lz4");
    let program = std::env::current_exe().unwrap();
    let test = "stage_replacement::memory_of_a_hundred_builds";
    let done = std::process::Command::new(program).args(["--exact", test, "--ignored", "--nocapture"]).output().unwrap();
    let printed = String::from_utf8_lossy(&done.stdout);
    assert!(done.status.success() && printed.contains("1 passed"), "{printed}{}", String::from_utf8_lossy(&done.stderr));
}

#[tokio::test]
#[ignore = "child process, because the other tests use memory too"]
async fn memory_of_a_hundred_builds() {
    let lz4 = two_builds("example-lz4");
    let runtime = builder().stage_with("lz4", lz4[0].clone(), StageOptions::default().format("1")).build().await.unwrap();
    let cache = runtime.caches().cache("pages").compressor("lz4").open().unwrap();
    let mut after = Vec::new();
    for number in 0..150 {
        // The code of two builds is found in the code cache, so that nothing but the replacement is measured.
        runtime.replace_stage("lz4", lz4[number % 2].clone()).await.unwrap();
        cache.set_bytes("a", &[b'x'; 3000], None).await.unwrap();
        assert_eq!(cache.get_bytes("a").await.unwrap().unwrap().len(), 3000);
        after.push(resident());
    }
    println!("KiB after 50 builds: {}, after 150: {}", after[49], after[149]);
    assert!(after[149] < after[49] + (4 << 10), "{after:?}");
}
