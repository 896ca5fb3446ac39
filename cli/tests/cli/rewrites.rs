//! The plan and the advice of `cache rewrite`, and what looking at entries does to a full server.

use std::collections::BTreeMap;
use std::fs;

use bellwether::Runtime;
use bellwether::cache::Cache;
use bellwether::config::Config;
use bellwether_tests::{Cluster, Server, ServerOptions};
use prost::encoding::{bytes, uint32};
use serde_json::{Value, json};

use crate::shared::component;
use crate::support::{Ended, bellwether, on, redis};

/// A store, and a folder with a configuration.
struct Shell {
    store: String,
    folder: tempfile::TempDir,
}

impl Shell {
    fn new(store: String) -> Self {
        let shell = Self { store, folder: tempfile::tempdir().unwrap() };
        shell.configure("");
        shell
    }

    fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        fs::write(self.folder.path().join(file), content).unwrap();
    }

    fn configure(&self, config: &str) {
        self.write("config", format!("version = 1\n{config}"));
    }

    fn run(&self, line: &str) -> Ended {
        let mut command = bellwether(&line.split(' ').collect::<Vec<_>>());
        command.args(["--config", "config", "--store", &self.store]).current_dir(&self.folder);
        Ended::of(command.output().unwrap())
    }

    /// The status, and these fields of each group.
    fn plan(&self, options: &str, fields: &[&str]) -> (i32, Value) {
        let ended = self.run(format!("cache rewrite --dry-run --json {options}").trim_end());
        let report: Value = serde_json::from_str(&ended.stdout).unwrap();
        let groups = report["plan"].as_array().unwrap().iter();
        (ended.status, groups.map(|group| fields.iter().map(|field| group.pointer(field).cloned()).collect::<Value>()).collect())
    }

    /// A service with the configuration.
    async fn runtime(&self) -> Runtime {
        let config = Config::load(self.folder.path().join("config")).unwrap();
        config.with_store(&self.store).into_builder().unwrap().pooled_instances(0).build().await.unwrap()
    }

    /// Lets the last of these Protobuf schemas write, for two tenants. Each has a name and optional text fields.
    fn use_schemas(&self, schemas: &[(&str, &[&str])]) {
        let (stage, guest) = (component("stage-protobuf"), component("test-http-0-2"));
        let names: Vec<_> = schemas.iter().map(|(name, _)| name).collect();
        let mut tables = vec![format!("[cache]\nserializer = {:?}\nreads_serializers = {names:?}", names.last().unwrap())];
        for (name, fields) in schemas {
            self.write(name, descriptor_set(fields));
            let settings = format!("settings = {{ descriptor_set = {{ file = '{name}' }}, message = 'Order' }}");
            tables.push(format!("[[stage]]\nname = '{name}'\nfile = '{}'\ndeadline = '2m'\n{settings}", stage.display()));
        }
        tables.extend(["a", "b"].map(|it| format!("[guests.{it}]\ncomponent = '{}'\nprefix = '{it}:'", guest.display())));
        self.configure(&tables.join("\n"));
    }
}

fn descriptor_set(fields: &[&str]) -> Vec<u8> {
    let part = |number, content: &[u8]| {
        let mut part = Vec::new();
        bytes::encode(number, &content.to_vec(), &mut part);
        part
    };
    let mut message = part(1, b"Order");
    for (number, name) in (1..).zip(fields) {
        let mut field = part(1, name.as_bytes());
        // The number, the label `optional` and the type `string`.
        for (tag, value) in [(3, number), (4, 1), (5, 9)] {
            uint32::encode(tag, &value, &mut field);
        }
        message.extend(part(2, &field));
    }
    part(1, &[part(1, b"shop.proto"), part(4, &message)].concat())
}

#[test]
fn rewrite_names_its_option_for_added_fields_and_only_for_them() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let shell = Shell::new(cluster.url());
    let (first, wide, narrow) = (("first", &["item"][..]), ("wide", &["item", "note"][..]), ("narrow", &["note"][..]));
    shell.use_schemas(&[first]);
    for place in ["1 --guest a", "2 --guest a", "1 --guest b"] {
        shell.run(&format!(r#"set orders {place} {{"item":"oolong"}}"#)).ok();
    }

    shell.use_schemas(&[first, wide]);
    let fields = ["/prefix", "/entries", "/from/serializer", "/to/serializer", "/action", "/difference"];
    let added = json!({ "kind": "added", "path": ".note" });
    let plan = |action| json!([["a:", 2, "first", "wide", action, added], ["b:", 1, "first", "wide", action, added]]);
    assert_eq!(shell.plan("", &fields), (65, plan("leave")));
    assert_eq!(shell.plan("--accept-added-fields", &fields), (0, plan("rewrite")));
    let refused = shell.run("cache rewrite");
    assert!(refused.stderr.contains("`.note` is added") && refused.stderr.contains("--accept-added-fields"), "{refused:?}");
    assert_eq!(shell.run("cache rewrite --accept-added-fields").ok(), "3 examined, 3 rewritten, 0 left\n");

    shell.use_schemas(&[wide, narrow]);
    for options in ["", " --accept-added-fields", " --dry-run"] {
        let refused = shell.run(&format!("cache rewrite{options}"));
        assert!(refused.status == 65 && refused.stderr.contains("`.item` is refused"), "{refused:?}");
        assert!(!refused.stderr.contains("--accept-added-fields"), "{refused:?}");
    }
    shell.use_schemas(&[wide]);
    assert!(shell.run("get orders 1 --guest b").ok().contains(r#""item":"oolong""#));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewrite_plans_with_paths_and_without_values() {
    let redis = redis();
    let shell = Shell::new(redis.url());
    let cache = shell.runtime().await.caches().cache("c").open().unwrap();
    cache.set("kept", &"secret", None).await.unwrap();
    // JSON has only texts as keys, and no bytes.
    cache.set("lost", &BTreeMap::from([("stock", BTreeMap::from([(424_242, "secret")]))]), None).await.unwrap();
    shell.configure("[cache]\nserializer = 'json'\nreads_serializers = ['cbor', 'json']");
    let changes = redis.info("rdb_changes_since_last_save").unwrap();
    for options in ["", " --json", " -v", " --accept-added-fields"] {
        let Ended { status, stdout, stderr } = shell.run(&format!("cache rewrite --dry-run{options}"));
        let said = stdout + &stderr;
        assert!(status == 65 && !["secret", "424242", "--accept"].iter().any(|text| said.contains(text)), "{said}");
    }
    let printed = shell.run("cache rewrite --dry-run").stdout;
    let lines: Vec<_> = printed.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(
        lines[..3],
        [
            "2 examined, 1 to rewrite, 1 left",
            "PREFIX TENANT CACHE ENTRIES FROM TO ACTION FIRST DIFFERENCE",
            "- - c 1 plain,cbor,zlib plain,json,zlib rewrite -"
        ]
    );
    assert!(lines[3].contains(" leave ") && lines[4].contains(r#"keep both "cbor" and "json""#), "{printed}");
    assert_eq!(redis.info("rdb_changes_since_last_save").unwrap(), changes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewrite_keeps_the_entries_of_a_caller_with_its_own_compressor() {
    let redis = redis();
    let (shell, page) = (Shell::new(redis.url()), "text ".repeat(500));
    let caller = async || -> Cache { shell.runtime().await.caches().cache("c").compressor("lz4").open().unwrap() };
    caller().await.set("k", &page, None).await.unwrap();
    let refused = shell.run("cache rewrite").stderr;
    assert!(refused.contains(r#"list both "lz4" and "zlib" in `reads_compressors`"#) && !refused.contains("delete"), "{refused}");

    // Half of that advice suffices for this caller.
    shell.configure("cache.reads_compressors = ['lz4']");
    let moved = shell.run("cache rewrite");
    assert!(moved.status == 0 && moved.stderr.contains(r#"list both "lz4" and "zlib""#), "{moved:?}");
    assert_eq!(caller().await.get("k").await, Ok(Some(page)));
    shell.configure("cache.reads_compressors = ['lz4', 'zlib']");
    assert!(shell.run("get c k --compressor lz4").ok().contains("text text"));
}

#[test]
fn rewrite_rotates_beside_other_programs_and_moves_only_the_chosen_tenants() {
    let redis = redis();
    let shell = Shell::new(redis.url());
    let [old, new, theirs] = [(); 3].map(|()| shell.run("cache new-key").ok());
    shell.write("theirs", theirs);
    shell.run("set c k 1 --prefix staging:").ok();
    shell.run("set c k 1 --prefix testing: --key-file theirs").ok();
    shell.write("keys", &old);
    shell.configure("cache.encryption = { key_file = 'keys', plain_entries = 'read' }");
    for place in ["", " --prefix tenant:a:", " --prefix customer-b:"] {
        shell.run(&format!("set c k 1{place}")).ok();
    }
    for key in ["cache:views:home".to_owned(), format!("cache:{}:home", "long".repeat(500))] {
        redis.command::<()>(&["SET", &key, "<html>"]).unwrap();
    }
    shell.write("keys", new.clone() + &old);
    let actions = |options| {
        let (status, plan) = shell.plan(options, &["/prefix", "/action"]);
        let groups = plan.as_array().unwrap().iter().map(|it| format!("{}{}", it[0].as_str().unwrap(), it[1].as_str().unwrap()));
        (status, groups.collect::<Vec<_>>().join(" "))
    };
    let expect = |status, others: &str| (status, format!("rewrite skip skip {others}"));
    assert_eq!(actions(""), expect(65, "customer-b:leave staging:leave tenant:a:leave testing:leave"));
    assert_eq!(actions("--unknown-tenants"), expect(65, "customer-b:rewrite staging:rewrite tenant:a:rewrite testing:leave"));
    // The tenant that the pattern misses still needs the old key.
    assert_eq!(actions("--unknown-tenants=tenant:*"), expect(65, "customer-b:leave staging:skip tenant:a:rewrite testing:skip"));
    assert!(shell.run("cache rewrite --dry-run --unknown-tenants c").stdout.starts_with("5 examined, 4 to rewrite, 1 left\n"));
    assert!(shell.run("cache rewrite --unknown-tenants tenant:*").stderr.contains("--unknown-tenants=GLOB"));
    for malformed in ["", "["] {
        shell.run(&format!("cache rewrite --unknown-tenants={malformed}")).failed(2);
    }

    let rotated = shell.run("cache rewrite --keys-only --unknown-tenants=tenant:* --unknown-tenants=customer-?:");
    assert_eq!((rotated.status, &*rotated.stdout), (0, "7 examined, 3 rewritten, 0 left, 4 skipped\n"), "{rotated:?}");
    assert!(rotated.stderr.contains("staging:") && rotated.stderr.contains("cache:views:home"), "{rotated:?}");
    shell.write("keys", new);
    assert_eq!(shell.run("get c k --prefix customer-b:").ok(), "1\n");
    assert_eq!(on(&redis.url(), &["get", "c", "k", "--prefix", "staging:"]).ok(), "1\n");
    assert_eq!(redis.command::<String>(&["GET", "cache:views:home"]).unwrap(), "<html>");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_scan_use_no_entry_or_warn_once() {
    let settings =
        [["maxmemory", "100mb"], ["maxmemory-policy", "allkeys-lfu"], ["lfu-log-factor", "0"], ["lfu-decay-time", "0"]];
    let redis = Server::start_with(settings.iter().fold(ServerOptions::default(), |all, line| all.with(line))).unwrap();
    let shell = Shell::new(redis.url());
    let cache = shell.runtime().await.caches().cache("c").open().unwrap().with_tags(["t"]).unwrap();
    cache.set_many((0..100).map(|number| (number.to_string(), number)), None).await.unwrap();
    shell.write("keys", shell.run("cache new-key").ok());
    shell.configure("cache.encryption = { key_file = 'keys', plain_entries = 'read' }");
    let uses = || ["cache:c:7", "cache:c:{}tag:t"].map(|key| redis.command::<u32>(&["OBJECT", "FREQ", key]).unwrap());
    let (before, has_no_touch) = (uses(), redis.version().unwrap() >= (7, 2));
    for command in ["list", "stats c", "keys c --long", "tune c", "rewrite --dry-run", "reencrypt c", "rewrite"] {
        let ended = shell.run(&format!("cache {command}"));
        assert_eq!((ended.status, ended.stderr.matches("NO-TOUCH").count()), (0, usize::from(!has_no_touch)), "{ended:?}");
        assert_eq!(uses() == before, has_no_touch, "{command}");
    }
}
