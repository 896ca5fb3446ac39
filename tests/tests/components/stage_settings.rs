//! Settings of stages, with the Zstandard component as the stage that has some.

use std::path::{Path, PathBuf};

use bellwether::cache::{Cache, Caches, EnvelopeChoice};
use bellwether::error::{Corrupt, Error};
use bellwether::runtime::{GuestPolicy, StageLimits, StageOptions, StageSettings, StoreChoice};
use bellwether::stage::component::{StageComponent, StageEngine, StageEngineOptions};
use bellwether::store::memory::MemoryStore;
use bellwether_tests::component;
use bytes::Bytes;

use crate::compiled::{code_cache, compiled};
use crate::fixtures::{CLUSTER, builder};

fn zstd() -> PathBuf {
    compiled("stage-zstd")
}

fn load(file: &Path, limits: StageLimits, settings: &StageSettings) -> Result<StageComponent, Error> {
    let engine = StageEngine::new(&StageEngineOptions { code_cache: code_cache(), reserved: 4 }).unwrap();
    engine.load_with_settings("zstd", &std::fs::read(file).unwrap(), limits, settings)
}

fn record(subject: &str, number: u32) -> String {
    format!(
        "The {subject} with the number {number} was changed on day {}, and is due for its next check on day {}.",
        number % 97,
        number % 13
    )
}

fn dictionary(subject: &str) -> Vec<u8> {
    zstd::dict::from_samples(&(0..500).map(|number| record(subject, number)).collect::<Vec<_>>(), 4096).unwrap()
}

fn with_dictionary(subject: &str) -> StageOptions {
    StageOptions::default().settings(StageSettings::default().bytes("dictionary", dictionary(subject))).by_default(true)
}

#[test]
fn stage_settings_that_are_invalid_fail_the_load_without_their_value() {
    let secret = |name: &str| StageSettings::default().text(name, "secret");
    for (file, settings, expected) in [
        (zstd(), secret("dictionary"), "it refuses its settings: `dictionary` is not a Zstandard dictionary"),
        (zstd(), secret("level"), "`level` is invalid"),
        (zstd(), StageSettings::default().text("level", "99"), "`level` is out of range"),
        (zstd(), secret("levle"), "there is no setting `levle`: choose from `level`, `dictionary`"),
        (zstd(), StageSettings::default().file("dictionary", "missing.dict"), "whose file missing.dict cannot be read"),
        (component("stage-protobuf").unwrap(), StageSettings::default(), "`descriptor_set` is missing"),
        (compiled("test-stages-v0-1"), secret("level"), "takes no settings: leave out `level`"),
    ] {
        let why = load(&file, StageLimits::default(), &settings).unwrap_err().to_string();
        assert!(why.contains(expected) && !why.contains("secret"), "{why}");
    }
    let logged = format!("{:?}", builder().stage_with("zstd", "zstd.wasm", StageOptions::default().settings(secret("key"))));
    assert!(logged.contains("\"key\"") && !logged.contains("secret"), "{logged}");
}

#[tokio::test]
async fn stage_settings_are_part_of_the_format() {
    let store = std::sync::Arc::new(MemoryStore::new());
    let open = async |options: StageOptions| -> Cache {
        let runtime =
            builder().store(StoreChoice::Opened(store.clone())).stage_with("zstd", zstd(), options).build().await.unwrap();
        runtime.caches().cache("records").open().unwrap()
    };
    for named in [|options| options, |options: StageOptions| options.format("1")] {
        open(named(with_dictionary("order"))).await.set("a", &record("order", 1), None).await.unwrap();
        assert_eq!(open(named(with_dictionary("order"))).await.get("a").await, Ok(Some(record("order", 1))));
        let mut faster = named(with_dictionary("order"));
        faster.settings = faster.settings.text("level", "1");
        let refused = open(faster.clone()).await.get::<String>("a").await;
        let Err(Error::Corrupt(Corrupt::OtherFormat { format, .. })) = refused else { panic!("{refused:?}") };
        assert_eq!(open(faster.format(format)).await.get("a").await, Ok(Some(record("order", 1))));
    }
}

#[tokio::test]
async fn stage_settings_outlive_their_file_and_the_build() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, dictionary("order")).unwrap();
    let options = StageOptions::default().settings(StageSettings::default().file("dictionary", file.path())).format("1");
    let runtime = builder().stage_with("zstd", zstd(), options.by_default(true)).build().await.unwrap();
    drop(file);
    let records = runtime.caches().cache("records").open().unwrap();
    records.set("a", &record("order", 1), None).await.unwrap();
    runtime.replace_stage("zstd", zstd()).await.unwrap();
    assert_eq!(records.get("a").await, Ok(Some(record("order", 1))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stage_settings_of_two_tenants_stay_apart_on_a_cluster() {
    let runtime = builder().store(CLUSTER.url()).build().await.unwrap();
    let mut tenants = Vec::new();
    for subject in ["order", "invoice"] {
        let tenant = runtime.tenant(subject, GuestPolicy::default()).unwrap();
        tenant.add_stage("zstd", zstd(), with_dictionary(subject)).await.unwrap();
        tenants.push((subject, tenant));
    }
    let open = |caches: &Caches| caches.cache("records").serializer("none").envelope(EnvelopeChoice::None).open().unwrap();
    for (subject, tenant) in &tenants {
        let (records, trained) = (open(&tenant.caches()), dictionary(subject));
        let mut reader = zstd::bulk::Decompressor::with_dictionary(&trained).unwrap();
        let mut writer = zstd::bulk::Compressor::with_dictionary(19, &trained).unwrap();
        let payloads = tenant.caches().cache("records").serializer("none").compressor("none").envelope(EnvelopeChoice::None);
        let payloads = payloads.open().unwrap();
        for number in 500..1000 {
            let (key, value) = (number.to_string(), record(subject, number));
            records.set_bytes(&key, value.as_bytes(), None).await.unwrap();
            let stored = payloads.get_bytes(&key).await.unwrap().unwrap();
            assert!(stored.len() < value.len() / 2, "{} of {} bytes", stored.len(), value.len());
            assert_eq!(reader.decompress(&stored, 1000).unwrap(), value.as_bytes());
            payloads.set_bytes(&key, &writer.compress(value.as_bytes()).unwrap(), None).await.unwrap();
            assert_eq!(records.get_bytes(&key).await.unwrap().unwrap(), value);
        }
    }
}

#[tokio::test]
async fn stage_settings_reach_each_fresh_instance() {
    let fresh = StageLimits { fresh: true, ..StageLimits::default() };
    let stage = load(&zstd(), fresh, &with_dictionary("order").settings).unwrap().compressor().unwrap();
    let other = load(&zstd(), StageLimits::default(), &with_dictionary("invoice").settings).unwrap().compressor().unwrap();
    let value = Bytes::from(record("order", 1));
    let packed = stage.compress(value.clone()).await.unwrap().unwrap();
    assert_eq!(stage.decompress(packed.clone(), 1000).await, Ok(value));
    assert!(other.decompress(packed, 1000).await.unwrap_err().to_string().contains("another `dictionary`"));
}
