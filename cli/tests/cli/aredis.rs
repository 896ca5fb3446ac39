//! Entries and locks that are shared with the real aredis, by the configuration of `docs/aredis.md`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::cache::{Key, Ttl};
use bellwether::config::Config;
use bellwether::error::{Error, Invalid};
use bellwether::runtime::GuestPolicy;
use bellwether::stage::component::{StageEngine, StageEngineOptions, StageLimits, StageSettings};
use bellwether_tests::{Cluster, Server, python_with};
use ciborium::cbor;
use futures_util::FutureExt as _;
use serde_json::{Value, json};

use crate::support::{redis, run};

/// Reads the entries of its input with aredis, and writes each again with a value in a list.
const SCRIPT: &str = r#"
import asyncio, json, sys
import aredis

def without_loop(call):
    return lambda *args, loop=None, **named: call(*args, **named)

for name in ("wait_for", "open_connection", "sleep"):
    setattr(asyncio, name, without_loop(getattr(asyncio, name)))

async def main():
    client = aredis.StrictRedis(port=int(sys.argv[1]))
    cache = client.cache("shop")
    for key, param, value in json.load(open(sys.argv[2], encoding="utf-8")):
        if isinstance(param, dict) and "query" in param:
            param = {"query": param["query"], "page": param["page"]}
        assert await cache.get(key, param) == value, (key, param)
        await cache.set(key, [value], param, expire_time=600)
    assert not await client.lock("ours", timeout=60).acquire(blocking=False)
    assert await client.lock("theirs", timeout=3600).acquire(blocking=False)

asyncio.run(main())
"#;

/// The identity, built from source. It stays in the target directory, so that the code cache has it for the next run.
fn identity() -> &'static Path {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| {
        let (source, folder) =
            (Path::new(env!("CARGO_MANIFEST_DIR")).join("../stages/aredis"), Path::new(env!("CARGO_TARGET_TMPDIR")));
        let file = folder.join("aredis.wasm");
        let changed = |file: &Path| file.metadata().and_then(|about| about.modified()).ok();
        if source.read_dir().unwrap().any(|part| changed(&part.unwrap().path()) >= changed(&file)) {
            let built =
                Command::new("sh").arg(source.join("build.sh")).arg(&file).arg(folder.join("aredis-build")).output().unwrap();
            assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        }
        run(&["compile", file.to_str().unwrap()]).ok();
        file
    })
}

async fn runtime(store: &str) -> Runtime {
    let page = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/aredis.md")).unwrap();
    let documented = page.split("```toml").nth(1).unwrap().split("```").next().unwrap();
    let config = Config::parse(&documented.replace("aredis.wasm", identity().to_str().unwrap())).unwrap();
    config.with_store(store).into_builder().unwrap().build().await.unwrap()
}

/// Keys, contents and values, on both sides of the lengths from which each program compresses.
fn entries() -> Vec<(String, Value, Value)> {
    let contents = |number: usize| {
        [
            Value::Null,
            json!(number),
            json!("é☕😀\"\n".repeat(number % 4) + &"x".repeat(number % 20)),
            json!({ "query": "green tea", "page": number }),
            json!({ "b": [1.5, 1e16, 1e-7, true, null], "aa": { "é": u64::MAX } }),
            (0..number * 5)
                .map(|line| json!({ "item": format!("item number {}", line * line % 83), "count": line % 7 }))
                .collect(),
        ]
    };
    let values = |number: usize| [json!(80), json!("x".repeat(number)), json!({ "name": "é☕", "lines": vec![number; number] })];
    let entry = |number: usize| {
        (format!("user:{number}"), contents(number / 6)[number % 6].clone(), values(number)[number / 6 % 3].clone())
    };
    (0..1000).map(entry).collect()
}

fn key<'a>(name: &'a str, content: &Value) -> Key<'a> {
    if content.is_null() { name.into() } else { Key::with_content(name, content).unwrap() }
}

fn run_aredis(server: &Server, entries: &[(String, Value, Value)]) {
    let input = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(std::io::BufWriter::new(input.as_file()), entries).unwrap();
    let mut python = Command::new(python_with(&["aredis==1.1.8"]).unwrap());
    let output = python.args(["-c", SCRIPT, &server.port().to_string()]).arg(input.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aredis_and_bellwether_read_each_others_entries_and_share_locks() {
    let (server, entries) = (redis(), entries());
    let runtime = runtime(&server.url()).await;
    let shop = runtime.caches().cache("shop").open().unwrap();
    for (name, content, value) in &entries {
        shop.set(key(name, content), value, None).await.unwrap();
    }
    let ours = runtime.locks().lock("ours").acquire().await.unwrap();
    run_aredis(&server, &entries);
    for (name, content, value) in &entries {
        assert_eq!(shop.get(key(name, content)).await, Ok(Some(json!([value]))), "{name}");
    }
    assert!(matches!(shop.ttl("user:0").await, Ok(Ttl::Remaining(left)) if left <= Duration::from_mins(10)));
    let as_text = Key::with_content("user:3", &ciborium::Value::Bytes(br#"{"query": "green tea", "page": 0}"#.into())).unwrap();
    assert_eq!(self::runtime(&server.url()).await.caches().cache("shop").open().unwrap().exists(as_text).await, Ok(true));

    assert_eq!(shop.clear().await, Ok(1000));
    assert!(ours.held().await.unwrap() && runtime.locks().lock("theirs").is_locked().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aredis_layout_keeps_tenants_and_locks_apart_on_a_cluster() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let runtime = runtime(&cluster.url()).await;
    let tenants = ["a", "b"].map(|id| runtime.tenant(id, GuestPolicy::default().prefix(format!("{id}:"))).unwrap());
    let [one, other] = tenants.each_ref().map(|tenant| tenant.caches().cache("shop").open().unwrap());
    for shop in [&one, &other] {
        shop.set_many((0..100).map(|number| (format!("user:{number}"), number)), None).await.unwrap();
    }
    assert_eq!(one.entry_key("user:1").await.unwrap(), "a:user:1");
    assert!(matches!(one.get::<u8>("b:user:1").await, Err(Error::Invalid(Invalid::OutsideKeyPrefixes { .. }))));
    let locked = tenants[0].locks().lock("user:1").try_acquire().await;
    assert!(matches!(locked, Err(Error::Invalid(Invalid::WithinKeyPrefixes { .. }))), "{locked:?}");
    assert_eq!((one.clear().await, other.stats(0).await.unwrap().entries), (Ok(100), 100));
    assert_eq!(tenants[1].delete_data().await, Ok(100));
    for prefix in ["shop:", "user:7:", "u"] {
        let why = runtime.tenant("c", GuestPolicy::default().prefix(prefix)).unwrap_err().to_string();
        assert!(why.contains("where the runtime's own caches are"), "{why}");
    }
}

#[test]
fn aredis_key_order_lists_keys_that_are_not_texts() {
    let settings = StageSettings::default().text("key_order", "10, true, 2");
    let engine = StageEngine::new(&StageEngineOptions::default()).unwrap();
    let stage =
        engine.load_with_settings("aredis", &std::fs::read(identity()).unwrap(), StageLimits::default(), &settings).unwrap();
    let name = |content: ciborium::Value| {
        let content = bellwether::cbor::to_vec(&content).unwrap();
        stage.identity().unwrap().generate("shop", "basket", Some(&content)).now_or_never().unwrap().unwrap()
    };
    let as_python_writes_it = ciborium::Value::Bytes(br#"{"10": 1, "true": 1, "2": 1, "3": 1}"#.into());
    assert_eq!(name(cbor!({ 2 => 1, 3 => 1, 10 => 1, true => 1 }).unwrap()), name(as_python_writes_it));
}

#[test]
fn aredis_identity_passes_check() {
    let file = identity().to_str().unwrap();
    run(&["check", file, "--setting", "app=shop"]).ok();
    assert!(run(&["check", file, "--setting", "ap=shop"]).failed(126).contains("there is no setting `ap`"));
}
