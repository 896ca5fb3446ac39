//! Which compressor a cache has, and what happens at its limits.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::cache::{CacheLimits, CacheSettings, Caches, EnvelopeChoice, ForeignLayout, Pinned};
use bellwether::config::Config;
use bellwether::error::{Error, StageError, StageFault, StageKind};
use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
use bellwether::runtime::{GuestPolicy, StageLimits, StageOptions, StageSettings};
use bellwether::stage::Stages;
use bellwether::stage::builtin::ZlibStage;
use bellwether::store::memory::MemoryStore;

use crate::shared::{cluster_url, component};
use crate::support::{on, redis, run};

/// The default limits, with time for a build that is not optimised.
fn patient() -> StageOptions {
    StageOptions::default().limits(StageLimits { deadline: Duration::from_mins(2), ..StageLimits::default() })
}

fn noise(size: usize) -> Vec<u8> {
    let states = std::iter::successors(Some(1_u64), |state| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1)));
    let mut bytes = Vec::with_capacity(size + 4);
    states.take(size.div_ceil(4)).for_each(|state| bytes.extend_from_slice(&state.to_be_bytes()[..4]));
    bytes.truncate(size);
    bytes
}

#[tokio::test]
async fn zstd_has_the_memory_for_the_largest_value() {
    let samples: Vec<_> = (0..500).map(|number| format!("the order with the number {number} has {} lines", number % 7)).collect();
    let dictionary = StageSettings::default().bytes("dictionary", zstd::dict::from_samples(&samples, 4096).unwrap());
    let zstd = component("stage-zstd");
    let runtime =
        Runtime::builder().stage_with("zstd", &zstd, patient()).stage_with("trained", &zstd, patient().settings(dictionary));
    let (runtime, value) = (runtime.build().await.unwrap(), noise((16 << 20) - 5));
    let open =
        |name| runtime.caches().cache("files").serializer("none").compressor(name).envelope(EnvelopeChoice::None).open().unwrap();
    for name in ["zstd", "trained"] {
        // The instance of the first is kept, with what it has allocated.
        for value in [&value[..4 << 20], &value] {
            open(name).set_bytes("a", value, None).await.unwrap();
            assert!(open(name).get_bytes("a").await.unwrap().unwrap() == value, "{name}");
        }
    }
    // The frames of a stream do not state their size.
    for value in [value[..(16 << 20) - 10_000].to_vec(), vec![0; value.len()]] {
        open("none").set_bytes("a", &zstd::encode_all(&*value, 1).unwrap(), None).await.unwrap();
        assert!(open("zstd").get_bytes("a").await.unwrap().unwrap() == value);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compressor_limit_is_an_error_and_never_means_uncompressed_for_two_tenants_on_a_cluster() {
    let optional =
        CacheSettings::default().envelope(EnvelopeChoice::None).layout(ForeignLayout::default().optional_compression(true));
    let runtime = Runtime::builder().store(cluster_url()).cache_settings("shared", optional).build().await.unwrap();
    for package in ["stage-zstd", "example-lz4"] {
        let tenant = runtime.tenant(package, GuestPolicy::default()).unwrap();
        tenant.add_stage("own", component(package), patient()).await.unwrap();
        let open = |name, compressor, value_bytes| {
            let settings = CacheSettings::default().limits(CacheLimits { value_bytes, ..CacheLimits::default() });
            tenant.caches().cache(name).settings(settings).serializer("none").compressor(compressor).open().unwrap()
        };
        for name in ["shared", "kept"] {
            open(name, "own", 1 << 20).set_bytes("a", &vec![0; 100_000], None).await.unwrap();
            let read = open(name, "own", 10_000).get_bytes("a").await;
            let is_limit = matches!(read, Err(Error::Stage(StageError { why: StageFault::Output { max: 10_000, .. }, .. })));
            assert!(is_limit, "{package}, {name}: {read:?}");
        }
        open("shared", "none", 10_000).set_bytes("a", &noise(5_000), None).await.unwrap();
        assert_eq!(open("shared", "own", 10_000).get_bytes("a").await.unwrap().unwrap(), noise(5_000));
    }
}

#[test]
fn check_says_which_inputs_are_stored_as_they_are_or_longer() {
    for (package, remark, absent) in
        [("example-lz4", "stored as it is", "stored longer"), ("stage-zstd", "stored longer", "stored as it is")]
    {
        let checked = run(&["check", component(package).to_str().unwrap(), "--deadline=2m"]).ok();
        assert!(checked.lines().any(|line| line.starts_with(remark) && line.contains("100 random bytes")), "{checked}");
        assert!(!checked.contains(absent), "{checked}");
    }
}

#[tokio::test]
async fn compressor_that_lacks_memory_neither_declines_nor_refuses() {
    let runtime = Runtime::builder().stage_with("odd", component("test-misbehaving"), patient()).build().await.unwrap();
    let stage = runtime.caches().stages().compressor(&"odd".into()).unwrap().unwrap();
    let denial = StageFault::Memory { max: StageLimits::default().memory };
    assert_eq!(stage.stage().compress("or-none reserve 1000000000".into()).await, Err(denial.clone()));
    assert_eq!(stage.stage().decompress("reserve 1000000000".into(), 100).await, Err(denial.clone()));
    assert_eq!(stage.stage().check_refused_size("reserve 1000000000".into(), 100).await, Err(denial));
    assert_eq!(stage.stage().compress("or-none refuse".into()).await, Ok(None));
}

/// The `memory` and the `output` of the stage `odd`, in MiB.
async fn limits_in(caches: &Caches) -> (u64, u64) {
    let stage = caches.stages().compressor(&"odd".into()).unwrap().unwrap();
    let denial = stage.stage().decompress("reserve 1000000000".into(), 100).await;
    let Err(StageFault::Memory { max }) = denial else { panic!("{denial:?}") };
    let output = stage.stage().decompress("max-size".into(), u64::MAX).await.unwrap();
    (max >> 20, str::from_utf8(&output).unwrap().parse::<u64>().unwrap() >> 20)
}

#[tokio::test]
async fn stage_limits_grow_with_the_largest_value() {
    let odd = component("test-misbehaving");
    for (more, expected) in [
        ("[cache]\nmax_value = \"1MiB\"", (64, 17)),
        ("[cache]\nmax_value = \"40MiB\"", (192, 51)),
        ("memory = \"64MiB\"\n[cache]\nmax_value = \"40MiB\"", (64, 51)),
    ] {
        let stage = format!("[[stage]]\nname = \"odd\"\nfile = '{}'\ndeadline = \"2m\"", odd.display());
        let builder = Config::parse(&format!("version = 1\n{stage}\n{more}")).unwrap().into_builder().unwrap();
        assert_eq!(limits_in(&builder.build().await.unwrap().caches()).await, expected, "{more}");
    }
    let large = CacheSettings::default().limits(CacheLimits { value_bytes: 40 << 20, ..CacheLimits::default() });
    let runtime = Runtime::builder().cache_settings("large", large).build().await.unwrap();
    let (tenant, mut options) = (runtime.tenant("a", GuestPolicy::default()).unwrap(), patient());
    options.limits.output = 2 << 20;
    tenant.add_stage("odd", odd, options).await.unwrap();
    assert_eq!(limits_in(&tenant.caches()).await, (192, 2));
}

#[tokio::test]
async fn compressor_stores_only_what_it_may_return() {
    let mut options = patient();
    options.limits.output = 1_000;
    let runtime = Runtime::builder().stage_with("zstd", component("stage-zstd"), options).build().await.unwrap();
    let cache = runtime.caches().cache("files").serializer("none").compressor("zstd").open().unwrap();
    cache.set_bytes("a", &[0; 1_000], None).await.unwrap();
    let written = cache.set_bytes("a", &[0; 1_001], None).await;
    assert!(matches!(written, Err(Error::Stage(StageError { why: StageFault::Output { max: 1_000, .. }, .. }))), "{written:?}");
    assert_eq!(cache.get_bytes("a").await.unwrap().unwrap().len(), 1_000);
}

#[test]
fn bucket_opens_and_warns_once_of_a_compressor_that_it_leaves_out() {
    let (server, folder) = (redis(), tempfile::tempdir().unwrap());
    let (config, guest) = (folder.path().join("bellwether.toml"), component("test-keyvalue"));
    let stage = format!("[[stage]]\nname = \"cipher\"\nfile = '{}'", component("example-lz4").display());
    for (at, (settings, warnings)) in [
        ("[cache]\ncompressor = \"cipher\"", 1),
        ("[caches.b]\ncompressor = \"cipher\"", 1),
        ("[cache]\ncompressor = \"cipher\"\n[caches.b]\ncompressor = \"none\"", 0),
        ("[cache]\ncompressor = \"lz4\"", 0),
    ]
    .into_iter()
    .enumerate()
    {
        std::fs::write(&config, format!("version = 1\n{stage}\n[guest]\ncaches = [\"*\"]\n{settings}")).unwrap();
        let prefix = format!("{at}:");
        // This command of the guest opens the bucket twice.
        let args =
            ["--config", config.to_str().unwrap(), "--prefix", &prefix, "run", guest.to_str().unwrap(), "--", "drafts", "b"];
        let ended = on(&server.url(), &args);
        assert_eq!(
            (ended.status, ended.stderr.matches("without the compressor").count()),
            (0, warnings),
            "{settings}: {ended:?}"
        );
        assert_eq!(server.command::<String>(&["GET", &format!("{prefix}cache:b:a")]).unwrap(), "5");
    }
}

#[test]
fn http_cache_with_a_list_of_its_own_stops_reading_plain_entries() {
    let settings = CacheSettings::default().compressor("lz4").reads_compressors(["zlib"]);
    let caches = Caches::new(Arc::new(MemoryStore::new())).with_settings("pages", settings).unwrap();
    let layer = HttpCacheLayer::open(&caches, "pages", HttpCacheOptions::default()).unwrap();
    assert_eq!(layer.cache().read_stages(StageKind::Compressor), ["zlib"]);
}

#[test]
fn http_cache_has_every_compressor_but_a_built_in_default() {
    let (none, with) = (CacheSettings::default, |name: &str| CacheSettings::default().compressor(name));
    let stages = Stages::builtin().with_compressor("cipher", Arc::new(ZlibStage)).unwrap();
    for (of_all, own, expected) in [
        (none(), none(), "none"),
        (with("lz4"), none(), "none"),
        (with("cipher"), none(), "cipher"),
        (with("cipher"), with("none"), "none"),
        (none(), with("lz4"), "lz4"),
        (with("lz4").pin([Pinned::Compressor]), none(), "lz4"),
    ] {
        let caches = Caches::new(Arc::new(MemoryStore::new())).with_stages(stages.clone()).with_defaults(of_all).unwrap();
        let layer =
            HttpCacheLayer::open(&caches.with_settings("pages", own).unwrap(), "pages", HttpCacheOptions::default()).unwrap();
        assert_eq!(layer.cache().stage(StageKind::Compressor), expected);
        assert!(expected == "none" || layer.cache().read_stages(StageKind::Compressor) == ["none"], "{expected}");
    }
}
