//! The stages of tenants: their isolation, their pools, their quotas, and stages of their own.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bellwether::Runtime;
use bellwether::cache::Caches;
use bellwether::error::{Error, Invalid, StageFault, StageKind};
use bellwether::runtime::{GuestPolicy, StageLimits, StageOptions, Tenant, TenantQuotas};
use bellwether::stage::component::{INLINE, StageEngine, StageEngineOptions};
use bellwether::stage::{MaybeReady, Serializer, Stages};
use bytes::Bytes;
use futures_util::FutureExt;

use crate::compiled::{code_cache, compiled};
use crate::fixtures::builder;

const LONG: Duration = Duration::from_mins(1);
const PAGE: u64 = 64 << 10;

/// The input for which a [`counter`] loops, the one for which it takes 1,000 handles, and the one for which it computes a while.
const LOOP: &[u8] = b"L";
const HANDLES: &[u8] = b"H";
const SPIN: &[u8] = b"S";

/// A serializer of two pages. It returns one byte: `first` plus the number of its calls. `more` is added to its module.
fn counter(first: u8, more: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (type $r (resource (rep i32)))
            (core func $new (canon resource.new $r))
            (core module $m
                (import "" "new" (func $new (param i32) (result i32)))
                (memory (export "memory") 2)
                (data (i32.const 4) "\0c\00\00\00\01\00\00\00\{first:02x}")
                {more}
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 16))
                (func $is (param i32) (result i32) (i32.eq (i32.load8_u (i32.const 16)) (local.get 0)))
                (func (export "run") (param i32 i32) (result i32) (local $n i32)
                    (if (call $is (i32.const 76)) (then (loop (br 0))))
                    (if (call $is (i32.const 72)) (then (loop
                        (drop (call $new (i32.const 0)))
                        (br_if 0 (i32.ne (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 1000))))))
                    (if (call $is (i32.const 83)) (then (loop
                        (br_if 0 (i32.ne (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 400000000))))))
                    (i32.store8 (i32.const 12) (i32.add (i32.load8_u (i32.const 12)) (i32.const 1)))
                    (i32.const 0)))
            (core instance $i (instantiate $m (with "" (instance (export "new" (func $new))))))
            (type $run (func (param "value" (list u8)) (result (result (list u8) (error string)))))
            (func $f (type $run)
                (canon lift (core func $i "run") (memory (core memory $i "memory")) (realloc (core func $i "realloc"))))
            (instance (export "bellwether:core/serializer@1.4.0") (export "serialize" (func $f)) (export "deserialize" (func $f))))"#
    );
    wat::parse_str(text).unwrap()
}

fn limits() -> StageLimits {
    StageLimits { deadline: LONG, wait: Duration::from_millis(10), instances: 1, ..StageLimits::default() }
}

fn options() -> StageOptions {
    StageOptions::default().limits(limits())
}

async fn platform(options: StageOptions) -> Runtime {
    builder().stage_with("s", counter(0, ""), options).build().await.unwrap()
}

fn serializer(reserved: u32, more: &str, limits: StageLimits) -> Arc<dyn Serializer> {
    let engine = StageEngine::new(&StageEngineOptions { code_cache: code_cache(), reserved }).unwrap();
    engine.load("s", &counter(0, more), limits).unwrap().serializer().unwrap()
}

fn tenant(runtime: &Runtime, id: &str) -> Tenant {
    runtime.tenant(id, GuestPolicy::default()).unwrap()
}

fn limited(runtime: &Runtime, id: &str, quotas: TenantQuotas) -> Tenant {
    runtime.tenant(id, GuestPolicy::default().tenant_quotas(quotas)).unwrap()
}

async fn call(caches: &Caches, input: &[u8]) -> Result<u8, StageFault> {
    let stage = caches.stages().serializer(&"s".into()).unwrap().unwrap();
    Ok(stage.stage().serialize(Bytes::copy_from_slice(input)).await?[0])
}

async fn count(caches: &Caches) -> Result<u8, StageFault> {
    call(caches, b"-").await
}

#[tokio::test]
async fn prepared_stage_reaches_all_tenants_only_when_it_is_applied() {
    let (runtime, edited) = (builder().build().await.unwrap(), builder().stage_with("s", counter(0, ""), options()));
    let [plain, with_own, with_same_name] = ["a", "b", "c"].map(|id| tenant(&runtime, id));
    with_own.add_stage("own", counter(50, ""), options()).await.unwrap();
    with_same_name.add_stage("s", counter(100, ""), options()).await.unwrap();
    drop(runtime.prepare_stages(&edited).await.unwrap());
    assert!(runtime.stage_digest("s").is_none() && plain.caches().stages().serializer(&"s".into()).is_err());

    runtime.prepare_stages(&edited).await.unwrap().apply();
    let later = tenant(&runtime, "d");
    for caches in [runtime.caches(), plain.caches(), with_own.caches(), later.caches()] {
        assert_eq!(count(&caches).await.unwrap(), 1, "each has instances of its own");
    }
    assert!(with_own.caches().stages().serializer(&"own".into()).is_ok());
    assert_eq!(count(&with_same_name.caches()).await.unwrap(), 101);

    runtime.prepare_stages(&edited).await.unwrap().apply();
    assert_eq!(count(&plain.caches()).await.unwrap(), 2, "an unchanged stage keeps its instances");
    let (open, rebuilt) = (plain.caches(), builder().stage_with("s", counter(10, ""), options()));
    runtime.prepare_stages(&rebuilt).await.unwrap().apply();
    assert_eq!(count(&open).await.unwrap(), 11);
}

/// A native stage around a component, which records the names that it is given.
#[derive(Debug)]
struct Wrapper(Arc<dyn Serializer>, Arc<Mutex<Vec<String>>>);

impl Serializer for Wrapper {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        self.0.serialize(value)
    }

    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        self.0.deserialize(bytes)
    }

    fn for_tenant(&self, tenant: &str) -> Option<Arc<dyn Serializer>> {
        self.1.lock().unwrap().push(tenant.to_owned());
        Some(Arc::new(Self(self.0.for_tenant(tenant)?, Arc::clone(&self.1))))
    }
}

#[tokio::test]
async fn stage_keeps_equal_names_of_different_tenants_apart_through_a_wrapper() {
    let names = Arc::default();
    let wrapper = Arc::new(Wrapper(serializer(0, "", limits()), Arc::clone(&names)));
    let runtime = builder().native_stages(Stages::builtin().with_serializer("s", wrapper).unwrap()).build().await.unwrap();
    let (a, b) = (tenant(&runtime, "a"), tenant(&runtime, "b"));
    assert_eq!(*names.lock().unwrap(), ["a", "b"]);
    for round in 1..=2 {
        for caches in [a.caches(), b.caches(), b.caches().with_tenant("a"), runtime.caches().with_tenant("a")] {
            assert_eq!(count(&caches).await, Ok(round));
        }
    }
    a.remove().await;
    assert_eq!(count(&tenant(&runtime, "a").caches()).await, Ok(1));
}

#[tokio::test]
async fn stage_that_loops_holds_neither_the_worker_nor_a_neighbour_and_ends_with_its_tenant() {
    let runtime = platform(options()).await;
    let (a, b) = (tenant(&runtime, "a"), tenant(&runtime, "b"));
    let caches = a.caches();
    let mut looping = Box::pin(call(&caches, LOOP));
    assert_eq!((&mut looping).now_or_never(), None);
    assert_eq!(count(&caches).await, Err(StageFault::Busy { max: 1 }));
    assert_eq!(count(&b.caches()).await, Ok(1));
    assert_eq!(a.remove().await.memory, 0);
    assert!(matches!(looping.await, Err(StageFault::Closed(_))));
}

#[tokio::test]
async fn stage_call_that_moves_to_another_thread_is_answered() {
    let runtime = platform(options()).await;
    assert_eq!(call(&tenant(&runtime, "a").caches(), SPIN).await, Ok(1));
}

#[tokio::test]
async fn stage_is_slow_only_for_the_tenant_that_made_it_so() {
    let deadline = Duration::from_millis(500);
    let stage = serializer(0, "", StageLimits { deadline, ..limits() });
    let [a, b] = ["a", "b"].map(|name| stage.for_tenant(name).unwrap());
    assert_eq!(a.serialize(LOOP.into()).await, Err(StageFault::Deadline(deadline)));
    assert!(matches!(a.serialize("-".into()), MaybeReady::Later(_)));
    assert!(matches!(b.serialize("-".into()), MaybeReady::Done(_)));
}

#[test]
fn stage_instances_used_longest_ago_end_at_the_bounds_on_number_and_memory() {
    for (more, kept, too_many) in [("", 1000, 2100), ("(memory 1000)", 30, 70)] {
        let stage = serializer(0, more, limits());
        let count = |name: u32| {
            let own = stage.for_tenant(&name.to_string()).unwrap();
            own.serialize("-".into()).now_or_never().unwrap().unwrap()[0]
        };
        for round in 1..=2 {
            assert!((0..kept).all(|name| count(name) == round));
        }
        assert_eq!([count(kept), count(0)], [1, 3]);
        assert!((kept + 1..too_many).all(|name| count(name) == 1));
        assert_eq!([count(0), count(1)], [4, 1]);
    }
}

#[tokio::test]
async fn fresh_stage_runs_when_reserved_slots_run_out() {
    let deadline = Duration::from_millis(500);
    let stage = serializer(1, "", StageLimits { fresh: true, instances: 2, deadline, ..limits() });
    let looping = || stage.serialize(LOOP.repeat(INLINE + 1).into());
    let late = Err(StageFault::Deadline(deadline));
    assert_eq!(tokio::join!(looping(), looping()), (late.clone(), late));
}

#[tokio::test]
async fn stage_is_charged_to_its_caller_even_if_it_is_shared() {
    for (shared, memory) in [(false, 2 * PAGE), (true, 0)] {
        let runtime = platform(options().shared(shared)).await;
        let a = limited(&runtime, "a", TenantQuotas::default().processor_time(Duration::from_nanos(1), 60 * LONG));
        assert_eq!(count(&a.caches()).await, Ok(1));
        assert!(matches!(count(&a.caches()).await, Err(StageFault::Quota(quota)) if quota.setting == "processor_time"));
        assert_eq!(a.usage().memory, memory);
        assert_eq!(count(&tenant(&runtime, "b").caches()).await, Ok(1 + u8::from(shared)));
    }
}

#[tokio::test]
async fn stage_calls_are_slowed_down_to_the_cores_of_their_tenant() {
    let runtime = platform(options()).await;
    let (began, a) = (std::time::Instant::now(), limited(&runtime, "a", TenantQuotas::default().cores(0.02)));
    while a.usage().processor_time < Duration::from_millis(10) {
        count(&a.caches()).await.unwrap();
    }
    count(&a.caches()).await.unwrap();
    assert!(began.elapsed() > Duration::from_millis(350));
}

#[tokio::test]
async fn stage_memory_counts_for_its_tenant_and_idle_instances_give_way() {
    let runtime = platform(options()).await;
    let a = limited(&runtime, "a", TenantQuotas::default().memory(3 * PAGE));
    for name in ["x", "y", "x"] {
        assert_eq!(count(&a.caches().with_tenant(name)).await, Ok(1));
    }
    let b = limited(&runtime, "b", TenantQuotas::default().memory(PAGE));
    assert!(matches!(count(&b.caches()).await, Err(StageFault::Quota(quota)) if quota.setting == "memory"));
}

#[tokio::test]
async fn own_stage_is_added_replaced_and_removed() {
    let runtime = builder().stage_with("common", counter(0, ""), options().by_default(true)).build().await.unwrap();
    let (a, b) = (tenant(&runtime, "a"), tenant(&runtime, "b"));
    let default = |tenant: &Tenant| tenant.caches().cache("c").open().unwrap().stage(StageKind::Serializer).to_owned();
    a.add_stage("s", counter(0, ""), options().by_default(true)).await.unwrap();
    assert_eq!([default(&a), default(&b)], ["s", "common"]);
    assert!(b.caches().stages().serializer(&"s".into()).is_err());
    let opened = a.caches();
    assert_eq!(count(&opened).await, Ok(1));

    a.replace_stage("s", vec![0_u8], options()).await.unwrap_err();
    assert_eq!(count(&opened).await, Ok(2));
    a.replace_stage("s", counter(10, ""), options().by_default(true)).await.unwrap();
    assert_eq!(a.usage().memory, 0);
    assert_eq!(count(&opened).await, Ok(11));

    a.remove_stage("s").unwrap();
    assert_eq!((a.usage().memory, &*default(&a)), (0, "common"));
    a.add_stage("s", counter(0, ""), options()).await.unwrap();
    assert_eq!((count(&opened).await, count(&a.caches()).await), (Err(StageFault::Removed), Ok(1)));

    assert_eq!(a.remove().await.memory, 0);
    assert!(matches!(count(&a.caches()).await, Err(StageFault::Closed(_))));
    assert!(matches!(a.add_stage("t", counter(0, ""), options()).await, Err(Error::Denied(_))));
}

#[tokio::test]
async fn own_stage_named_lz4_replaces_the_built_in_one_unless_that_is_pinned() {
    use bellwether::cache::{CacheSettings, Pinned};
    use bellwether::envelope::StageId;

    for is_pinned in [false, true] {
        let defaults = CacheSettings::default().compressor("lz4").pin(is_pinned.then_some(Pinned::Compressor));
        let runtime = builder().cache_defaults(defaults).build().await.unwrap();
        let (a, b) = (tenant(&runtime, "a"), tenant(&runtime, "b"));
        let text = "bellwether ".repeat(100);
        a.caches().cache("pages").open().unwrap().set("before", &text, None).await.unwrap();
        a.add_stage("lz4", compiled("example-lz4"), options()).await.unwrap();
        let id = |tenant: &Tenant| tenant.caches().stages().compressor(&"lz4".into()).unwrap().unwrap().id();
        assert_eq!([id(&a), id(&b)], [StageId::named("lz4"), StageId::LZ4]);
        let read = a.caches().cache("pages").open().unwrap().get::<String>("before").await;
        if is_pinned {
            assert_eq!(read, Ok(Some(text)));
            assert!(matches!(a.caches().cache("pages").compressor("lz4").open(), Err(Error::Denied(_))));
        } else {
            assert!(matches!(read, Err(Error::Corrupt(_))), "{read:?}");
        }
        a.remove_stage("lz4").unwrap();
        assert_eq!(id(&a), StageId::LZ4);
    }
}

#[tokio::test]
async fn own_stage_errors_name_the_tenant() {
    let runtime = platform(options()).await;
    let a = tenant(&runtime, "shop");
    a.add_stage("own", counter(0, ""), options()).await.unwrap();
    for name in ["s", "own", "zlib", "none", ""] {
        let error = a.add_stage(name, counter(0, ""), options()).await.unwrap_err();
        assert!(matches!(&error, Error::Invalid(Invalid::TenantSetting { tenant, .. }) if tenant == "shop"), "{error}");
    }
    for result in [
        a.add_stage("new", vec![0_u8], options()).await,
        a.add_stage("new", counter(0, ""), options().limits(StageLimits { instances: 0, ..limits() })).await,
        a.replace_stage("s", counter(0, ""), options()).await,
        a.remove_stage("s"),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains("the tenant \"shop\""), "{error}");
    }
}

#[tokio::test]
async fn stage_cannot_have_many_memories_or_handles() {
    let runtime = platform(options()).await;
    let a = tenant(&runtime, "a");
    let error = a.add_stage("many", counter(0, &"(memory 0)".repeat(16)), options()).await.unwrap_err();
    assert!(error.to_string().contains("memory count too high"), "{error}");
    // Without a tenant, no call moves to a new instance.
    let stage = serializer(0, "", limits());
    for _ in 0..4 {
        stage.serialize(HANDLES.into()).await.unwrap();
    }
    assert!(matches!(stage.serialize(HANDLES.into()).await, Err(StageFault::Trapped(why)) if why.contains("handle limit")));
    stage.serialize(HANDLES.into()).await.unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn own_stages_share_equal_code_and_take_few_descriptors() {
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    let done = child.args(["--exact", "tenants::stages::descriptors_of_many_stages", "--ignored"]).output().unwrap();
    let printed = String::from_utf8_lossy(&done.stdout);
    assert!(done.status.success() && printed.contains("1 passed"), "{printed}");
}

#[tokio::test]
#[ignore = "child process, because the other tests have descriptors too"]
async fn descriptors_of_many_stages() {
    let images = || {
        let files = std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|file| std::fs::read_link(file.ok()?.path()).ok());
        files.filter(|file| file.to_string_lossy().contains("wasm-memory-image")).count()
    };
    let (runtime, mut handles) = (builder().build().await.unwrap(), Vec::new());
    for (builds, expected) in [(1, 1), (140, 128)] {
        for number in 0..140_u8 {
            let tenant = tenant(&runtime, &number.to_string());
            tenant.add_stage("s", counter(number % builds, ""), options()).await.unwrap();
            assert_eq!(count(&tenant.caches()).await, Ok(number % builds + 1));
            handles.push(tenant.caches());
        }
        assert_eq!(images(), expected);
        for tenant in runtime.tenants() {
            tenant.remove().await;
        }
        assert_eq!(images(), 0, "with {} handles", handles.len());
    }
}
