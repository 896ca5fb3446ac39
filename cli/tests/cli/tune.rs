//! `bellwether cache tune`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use bellwether::Runtime;
use bellwether::cache::Cache;
use bellwether::config::Config;
use bellwether_tests::Cluster;
use serde_json::{Value, json};

use crate::shared::component;
use crate::support::{bellwether, finish, on, redis};

fn record(number: u32) -> Value {
    let pick = |words: &[&'static str], step: u32| words[(number / step) as usize % words.len()];
    json!({
        "number": number,
        "address": format!("https://shop.example.com/catalogue/{}/items/{}", pick(&["garden", "kitchen", "office"], 1), number * 7919),
        "delivery": pick(&["Ships within two working days from the central warehouse", "Made to order, and delivered by a carrier"], 3),
        "returns": "Can be returned within thirty days, in its original packaging, at no charge for the customer",
    })
}

async fn filled(url: &str, entries: u32) -> Cache {
    let cache = Runtime::builder().store(url).build().await.unwrap().caches().cache("items").open().unwrap();
    cache.set_many((0..entries).map(|number| (number.to_string(), record(number))), None).await.unwrap();
    cache
}

/// The cache of a process that has the configuration of a step.
async fn configured(url: &str, step: &Value) -> Cache {
    let config = Config::parse(&format!("version = 1\n{}", step["configuration"].as_str().unwrap())).unwrap();
    config.with_store(url).into_builder().unwrap().build().await.unwrap().caches().cache("items").open().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tune_gives_steps_by_which_no_read_fails() {
    let (cluster, folder, zstd) =
        (Cluster::start_without_replicas().unwrap(), tempfile::tempdir().unwrap(), component("stage-zstd"));
    let (url, zstd) = (cluster.url(), zstd.to_str().unwrap());
    let mut older = filled(&url, 1000).await;
    let changes =
        || cluster.primaries().unwrap().iter().map(|node| node.info("rdb_changes_since_last_save").unwrap()).sum::<u64>();
    let before = changes();
    let tuned = on(&url, &["cache", "tune", "items", "--zstd", zstd, "--output", folder.path().to_str().unwrap(), "--json"]).ok();
    assert_eq!(changes(), before);

    let report: Value = serde_json::from_str(&tuned).unwrap();
    assert_eq!([&report["entries"], &report["trained_on"], &report["measured_on"]], [1000, 500, 500]);
    let [all, _, some, _] = report["thresholds"].as_array().unwrap().as_slice() else { panic!("{tuned}") };
    assert_eq!((&all["bytes"], some["compress_from"].as_u64()), (&report["candidates"][0]["bytes"], Some(4096)));
    assert!(all["server_memory"].as_u64() < some["server_memory"].as_u64(), "{tuned}");
    let dictionary = Path::new(report["dictionary"].as_str().unwrap());
    assert_eq!(dictionary.metadata().unwrap().permissions().mode() & 0o077, 0);
    let check = ["check", zstd, "--deadline=2m", "--setting-file", &format!("dictionary={}", dictionary.display())];
    on(&url, &check).ok();

    let [_, _, last] = report["steps"].as_array().unwrap().as_slice() else { panic!("{tuned}") };
    for step in report["steps"].as_array().unwrap() {
        let newer = configured(&url, step).await;
        for number in 0..1000 {
            let (key, [writer, reader]) = (number.to_string(), if number % 2 == 0 { [&older, &newer] } else { [&newer, &older] });
            if step != last {
                assert_eq!(writer.get(&key).await, Ok(Some(record(number))));
            }
            writer.set(&key, &record(number), None).await.unwrap();
            assert_eq!(reader.get(&key).await, Ok(Some(record(number))));
        }
        older = newer;
    }
    let candidates = report["candidates"].as_array().unwrap();
    let best = candidates.iter().find(|candidate| candidate["compressor"] == report["best"]["compressor"]).unwrap();
    let stored = older.stats(1000).await.unwrap().bytes / 1000;
    assert!(stored.abs_diff(best["bytes"].as_u64().unwrap()) <= 3, "{stored} bytes: {tuned}");
    assert!(stored * 3 < candidates[0]["bytes"].as_u64().unwrap() * 2, "{stored} bytes: {tuned}");
}

#[tokio::test]
async fn tune_tries_components_and_names_those_that_do_not_fit() {
    let (server, folder) = (redis(), tempfile::tempdir().unwrap());
    filled(&server.url(), 200).await;
    server.command::<()>(&["SET", "cache:items:damaged", "?"]).unwrap();
    let (lz4, wrong) = (component("example-lz4"), component("test-misbehaving"));
    let tried = ["--try", lz4.to_str().unwrap(), "--try", wrong.to_str().unwrap(), "--output", folder.path().to_str().unwrap()];
    let tuned = on(&server.url(), &[&["cache", "tune", "items"], &tried[..]].concat());
    assert!(tuned.status == 0 && tuned.stderr.contains("are left out: 1."), "{tuned:?}");
    for expected in [
        "example_lz4",
        "postcard",
        "present",
        "times of the native library",
        "contains pieces of the values",
        "reads_compressors",
    ] {
        assert!(tuned.stdout.contains(expected), "{expected} in {}", tuned.stdout);
    }
    assert!(tuned.stdout.lines().any(|line| line.starts_with("test_misbehaving") && line.contains("  -  ")), "{}", tuned.stdout);
}

#[tokio::test]
async fn tune_explains_an_empty_or_tiny_cache() {
    let server = redis();
    assert!(on(&server.url(), &["cache", "tune", "items"]).failed(1).contains("the cache \"items\" is empty"));
    filled(&server.url(), 7).await;
    assert!(on(&server.url(), &["cache", "tune", "items"]).failed(1).contains("only 7 entries"));
    assert!(
        on(&server.url(), &["cache", "tune", "items", "--envelope", "none"])
            .failed(1)
            .contains("cannot be read with these settings")
    );
}

#[tokio::test]
async fn tune_keeps_the_stages_that_the_cache_reads() {
    let (server, folder) = (redis(), tempfile::tempdir().unwrap());
    filled(&server.url(), 200).await;
    let (config, folder) = (folder.path().join("bellwether.toml"), folder.path().to_str().unwrap());
    std::fs::write(&config, "version = 1\n[cache]\nreads_compressors = [\"lz4\", \"none\"]").unwrap();
    let tuned = on(&server.url(), &["cache", "tune", "items", "--config", config.to_str().unwrap(), "--output", folder]).ok();
    assert_eq!(tuned.matches(r#"reads_compressors = ["lz4", "none", "zlib", "zstd-"#).count(), 2, "{tuned}");
}

fn tuned(url: &str, args: &[&str]) -> Value {
    serde_json::from_str(&on(url, &[&["cache", "tune", "items", "--json"], args].concat()).ok()).unwrap()
}

#[tokio::test]
async fn tune_measures_the_envelope_that_computed_entries_with_tags_have() {
    let (server, folder) = (redis(), tempfile::tempdir().unwrap());
    let cache = filled(&server.url(), 0).await;
    let computed = |number: u32| async move {
        // The envelope records the time in milliseconds, and is shorter if there is none.
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        record(7 + number * 6)
    };
    let tagged = cache.with_tags(["shop"]).unwrap();
    for cache in [&cache, &tagged] {
        for number in 0..120 {
            cache.get_or_insert_with(number.to_string(), || computed(number)).await.unwrap();
        }
        let measured =
            tuned(&server.url(), &["--output", folder.path().to_str().unwrap()])["candidates"][0]["bytes"].as_u64().unwrap();
        let stored = cache.stats(120).await.unwrap().bytes / 120;
        assert!(stored.abs_diff(measured) <= 3, "{stored} bytes are stored, and {measured} were measured");
        cache.clear().await.unwrap();
    }
}

#[tokio::test]
async fn tune_changes_the_compressor_of_a_cache_without_an_envelope() {
    let (server, folder, zstd) = (redis(), tempfile::tempdir().unwrap(), component("stage-zstd"));
    let (url, config) = (server.url(), folder.path().join("etc/bellwether.toml"));
    let bare = "version = 1\n[cache]\nenvelope = \"none\"\nserializer = \"json\"\n";
    std::fs::create_dir(config.parent().unwrap()).unwrap();
    let open = async |step: &str| {
        std::fs::write(&config, format!("{bare}{step}")).unwrap();
        let runtime = Config::load(&config).unwrap().with_store(&url).into_builder().unwrap().build().await.unwrap();
        runtime.caches().cache("items").open().unwrap()
    };
    let mut older = open("").await;
    older.set_many((0..400).map(|number| (number.to_string(), record(number))), None).await.unwrap();
    let before = older.stats(400).await.unwrap().bytes;
    // The dictionary is written here, and the configuration is in another folder.
    let args = [
        "cache",
        "tune",
        "items",
        "--json",
        "--store",
        &url,
        "--config",
        "etc/bellwether.toml",
        "--zstd",
        zstd.to_str().unwrap(),
    ];
    let report: Value = serde_json::from_str(&finish(bellwether(&args).current_dir(&folder).spawn().unwrap()).ok()).unwrap();
    assert!(report["candidates"].as_array().unwrap().iter().all(|candidate| candidate["serializer"] == "json"), "{report}");
    let steps = report["steps"].as_array().unwrap();
    for (at, step) in steps.iter().enumerate() {
        let newer = open(step["configuration"].as_str().unwrap()).await;
        for number in 0..400 {
            assert_eq!(newer.get(number.to_string()).await, Ok(Some(record(number))), "step {at}");
            newer.set(number.to_string(), &record(number), None).await.unwrap();
            assert_eq!(older.get(number.to_string()).await, Ok(Some(record(number))), "step {at}");
        }
        older = newer;
    }
    assert!(older.stats(400).await.unwrap().bytes * 2 < before, "{report}");
}

#[tokio::test]
async fn tune_advises_nothing_for_a_bucket_or_a_compressor_that_saves_nothing() {
    let (server, folder) = (redis(), tempfile::tempdir().unwrap());
    let (url, config) = (server.url(), folder.path().join("bellwether.toml"));
    let zstd = format!("[[stage]]\nname = \"own\"\nfile = '{}'\ndeadline = \"2m\"", component("stage-zstd").display());
    // A frame of Zstandard makes one word longer, as a cipher does.
    for (settings, word, reason) in [
        ("compressor = \"none\"\nenvelope = \"none\"".to_owned(), "again ".repeat(100), "A bucket"),
        (format!("compressor = \"own\"\n{zstd}"), "word".to_owned(), "as a cipher"),
    ] {
        std::fs::write(&config, format!("version = 1\n[caches.items]\nserializer = \"none\"\n{settings}")).unwrap();
        let runtime = Config::load(&config).unwrap().with_store(&url).into_builder().unwrap().build().await.unwrap();
        let cache = runtime.caches().cache("items").open().unwrap();
        for number in 0..120 {
            cache.set_bytes(number.to_string(), word.as_bytes(), None).await.unwrap();
        }
        let report = tuned(&url, &["--config", config.to_str().unwrap(), "--output", folder.path().to_str().unwrap()]);
        assert!(report["steps"] == json!([]) && report["reason"].as_str().unwrap().contains(reason), "{report}");
    }
}
