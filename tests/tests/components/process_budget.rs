//! The budget of the process, and the pool. Each test has a process of its own, because all runtimes share the budget.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bellwether::guest::{Directory, Grant};
use bellwether::runtime::{CallLimits, CodeCache, Plugin, Plugins, Tenant};
use bellwether::wasmtime::Engine;
use bellwether::{Error, GuestError, GuestPolicy, Runtime, RuntimeBuilder, call};
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tokio::sync::RwLock;
use tokio::task::JoinHandle;

use crate::fixtures::granted;
use crate::tenants::harness::{DAY, KINDS, runtime, until, with_quotas};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:burst; world asker { export run: func(asks: bool) -> u32; }",
        exports: { default: async },
    });
}
bellwether::plugin_world!(wit::Asker, wit::AskerPre);

const POOLED: &str = r#"bellwether_guest_starts_total{memory="pooled"}"#;
const WAITING: &str = "bellwether_budget_waiting_calls";
const MAPPINGS: &str = r#"bellwether_budget_used{resource="mappings"}"#;

/// Runs the present test again in another process, under these options of `ulimit`.
pub(crate) fn alone(limits: &str, test: impl AsyncFnOnce(Metrics)) {
    const IS_ALONE: &str = "BELLWETHER_TEST_IS_ALONE";
    if std::env::var_os(IS_ALONE).is_some() {
        let metrics = Metrics(PrometheusBuilder::new().install_recorder().unwrap());
        return tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap()
            .block_on(test(metrics));
    }
    let mut command = Command::new("sh");
    command.args(["-c", &format!(r#"ulimit {limits} && exec "$0" "$@""#)]).arg(std::env::current_exe().unwrap());
    let end = command.args(["--exact", std::thread::current().name().unwrap()]).env(IS_ALONE, "1").output().unwrap();
    let output = String::from_utf8_lossy(&end.stdout) + String::from_utf8_lossy(&end.stderr);
    assert!(end.status.success() && output.contains(" 1 passed"), "{output}");
}

pub(crate) struct Metrics(PrometheusHandle);

impl Metrics {
    fn get(&self, name: &str) -> usize {
        self.0.render().lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or(0)
    }
}

/// A platform whose function `ask` waits while its database is locked. Then it calls `inner`, if that is set.
struct Platform {
    runtime: Runtime,
    functions: Plugins,
    database: Arc<RwLock<()>>,
    asked: Arc<AtomicUsize>,
    inner: Arc<OnceLock<Plugin<wit::Asker>>>,
    /// Those in which `ask` has run.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux keeps pages"))]
    engines: Arc<Mutex<Vec<Engine>>>,
}

impl Platform {
    async fn new(builder: RuntimeBuilder) -> Self {
        let runtime = builder.code_cache(CodeCache::Off).build().await.unwrap();
        let (database, asked): (Arc<RwLock<()>>, Arc<AtomicUsize>) = Default::default();
        let inner = Arc::<OnceLock<Plugin<wit::Asker>>>::default();
        let shared = (Arc::clone(&database), Arc::clone(&asked), Arc::clone(&inner));
        let engines = Arc::<Mutex<Vec<Engine>>>::default();
        let functions = runtime.platform_functions(|linker| {
            let engines = Arc::clone(&engines);
            linker.root().func_wrap_async("ask", move |store, (): ()| {
                let mut engines = engines.lock().unwrap();
                if !engines.iter().any(|known| Engine::same(known, store.engine())) {
                    engines.push(store.engine().clone());
                }
                let (database, asked, inner) = shared.clone();
                Box::new(async move {
                    asked.fetch_add(1, SeqCst);
                    drop(database.read().await);
                    if let Some(inner) = inner.get() {
                        call!(inner, call_run(false)).await?;
                    }
                    Ok(())
                })
            })
        });
        Self { functions: functions.unwrap(), runtime, database, asked, inner, engines }
    }

    /// A plugin that returns 1 if its memory was fresh. `more` is a part of its module.
    async fn load(&self, tenant: &Tenant, more: &str) -> Result<Plugin<wit::Asker>, Error> {
        let text = format!(
            r#"(component
                (import "ask" (func $ask))
                (core func $lowered (canon lower (func $ask)))
                (core module $m
                    (import "" "ask" (func $ask))
                    (memory 3) (data (i32.const 70000) "\01") {more}
                    (func (export "run") (param i32) (result i32)
                        (i32.add (i32.load (i32.const 0)) (i32.load (i32.const 70000)))
                        (i32.store (i32.const 0) (i32.const 9)) (i32.store (i32.const 70000) (i32.const 9))
                        (if (local.get 0) (then (call $ask)))))
                (core instance $i (instantiate $m (with "" (instance (export "ask" (func $lowered))))))
                (func (export "run") (param "asks" bool) (result u32) (canon lift (core func $i "run"))))"#
        );
        tenant.load_plugin_with(&self.functions, wat::parse_str(text).unwrap()).await
    }

    async fn add(&self, id: &str, policy: GuestPolicy) -> Plugin<wit::Asker> {
        self.load(&self.runtime.tenant(id, policy).unwrap(), "").await.unwrap()
    }
}

fn ask(plugin: &Plugin<wit::Asker>) -> JoinHandle<Result<u32, GuestError>> {
    let plugin = plugin.clone();
    tokio::spawn(async move { call!(plugin, call_run(true)).await })
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems do not limit the address space")]
fn call_waits_for_room_within_its_deadline_and_idle_instances_give_way() {
    alone("-v 100000000", async |metrics| {
        let platform = Platform::new(Runtime::builder().pooled_instances(0)).await;
        let patient = with_quotas(|quotas| quotas.wait(DAY)).reuse(100);
        let plugin = platform.add("shop", patient.clone()).await;
        let hasty = patient.call_limits(CallLimits::default().deadline(Duration::from_millis(300)));
        let hasty = platform.load(&platform.runtime.find_tenant("shop").unwrap().with_policy(hasty).unwrap(), "").await.unwrap();
        let stalled = platform.database.write().await;
        let calls: Vec<_> = (0..100).map(|_| ask(&plugin)).collect();
        until("the queue", async || metrics.get(WAITING) + platform.asked.load(SeqCst) == calls.len()).await;
        let why = call!(hasty, call_run(false)).await.unwrap_err();
        assert!(matches!(why, GuestError::NoRoom { .. }) && why.to_string().contains("`ulimit -v`"), "{why}");
        drop(stalled);
        assert!(join_all(calls).await.into_iter().all(|end| end.unwrap().is_ok()));
        // The tenant's share is full of idle instances now, which would stay for longer than this deadline.
        let started = join_all((0..8).map(|_| hasty.start())).await;
        assert!(started.iter().all(Result::is_ok) && metrics.get(WAITING) == 0);
    });
}

async fn fill_the_budget_and_call_inside(metrics: Metrics) {
    let platform = Platform::new(Runtime::builder()).await;
    let plugin = platform.add("shop", with_quotas(|quotas| quotas.wait(PATIENCE))).await;
    let (plugin, stalled) = (platform.inner.get_or_init(|| plugin), platform.database.write().await);
    let mut calls = Vec::new();
    while metrics.get(WAITING) == 0 {
        calls.extend((0..200).map(|_| ask(plugin)));
        until("the calls", async || metrics.get(WAITING) + platform.asked.load(SeqCst) == calls.len()).await;
    }
    drop(stalled);
    for end in join_all(calls).await {
        assert_eq!(end.unwrap(), Ok(1));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems do not limit the address space")]
fn inner_calls_have_room_in_a_small_budget() {
    alone("-v 33554432", fill_the_budget_and_call_inside);
}

#[test]
fn pool_serves_a_plugin_whose_functions_have_a_state() {
    alone("-c 0", async |metrics| {
        let mut platform = Platform::new(Runtime::builder()).await;
        let functions = platform.runtime.platform_functions_with_state(Arc::clone(&platform.asked), |linker, asked| {
            linker.root().func_wrap("ask", move |mut store, (): ()| {
                asked(store.data_mut()).fetch_add(1, SeqCst);
                Ok(())
            })
        });
        platform.functions = functions.unwrap();
        let plugin = platform.add("shop", granted()).await;
        until("the pool", async || {
            platform.asked.store(0, SeqCst);
            assert!(join_all((0..8).map(|_| ask(&plugin))).await.into_iter().all(|end| end.unwrap() == Ok(1)));
            assert_eq!(platform.asked.load(SeqCst), 8);
            metrics.get(POOLED) > 0
        })
        .await;
    });
}

#[test]
fn heap_takes_room_only_for_a_component_that_has_one() {
    alone("-c 0", async |metrics| {
        let platform = Platform::new(Runtime::builder().pooled_instances(4)).await;
        let tenant = platform.runtime.tenant("shop", granted()).unwrap();
        let (throws, allocates) = ("(tag $t) (func (throw $t))", "(type $s (struct)) (global anyref (struct.new $s))");
        for (more, memories) in [("(table 1 funcref)", 1), (throws, 2), (allocates, 2), ("(table 1 externref)", 2)] {
            let plugin = platform.load(&tenant, more).await.unwrap();
            let addresses = || metrics.get(r#"bellwether_budget_used{resource="address_bytes"}"#);
            let (before, _instance) = (addresses(), plugin.start().await.unwrap());
            assert_eq!((addresses() - before) >> 32, memories, "{more}");

            let before = metrics.get(POOLED);
            until("the pool", async || {
                join_all((0..8).map(|_| ask(&plugin))).await.into_iter().all(|end| end.unwrap().unwrap() == 1)
                    && metrics.get(POOLED) > before
            })
            .await;
            let (before, stalled) = (metrics.get(POOLED), platform.database.write().await);
            platform.asked.store(0, SeqCst);
            let calls: Vec<_> = (0..20).map(|_| ask(&plugin)).collect();
            until("the calls", async || platform.asked.load(SeqCst) == calls.len()).await;
            drop(stalled);
            assert!(join_all(calls).await.into_iter().all(|end| end.unwrap() == Ok(1)));
            assert_eq!(metrics.get(POOLED) - before, 4 / memories, "{more}");
        }
    });
}

#[test]
fn loads_leave_descriptors_for_the_service_and_for_other_tenants() {
    alone("-n 128", async |_| {
        let platform = Platform::new(Runtime::builder()).await;
        let (tenant, mut plugins) = (platform.runtime.tenant("many", granted()).unwrap(), Vec::new());
        for number in 0..150 {
            plugins.push(platform.load(&tenant, &format!("(global i32 (i32.const {number}))")).await.unwrap());
        }
        plugins.push(platform.add("other", granted()).await);
        assert!([(); 64].map(|()| tempfile::tempfile()).iter().all(Result::is_ok));
        for plugin in plugins.iter().chain(&plugins) {
            assert_eq!(call!(plugin, call_run(false)).await, Ok(1));
        }
    });
}

#[test]
fn service_with_few_free_descriptors_loads_and_calls_guests() {
    alone("-n 1024", async |_| {
        let _files: Vec<_> = (0..960).map(|_| tempfile::tempfile().unwrap()).collect();
        let (platform, mut plugins) = (Platform::new(Runtime::builder()).await, Vec::new());
        let directories = vec![Directory { host: ".".into(), guest: "/".to_owned(), write: false }];
        let tenant = platform.runtime.tenant("shop", granted().grant(Grant { directories, ..Grant::all() })).unwrap();
        for number in 0..70 {
            plugins.push(platform.load(&tenant, &format!("(global i32 (i32.const {number}))")).await.unwrap());
            assert_eq!(call!(plugins[number], call_run(false)).await, Ok(1));
        }
    });
}

#[test]
fn component_without_images_has_its_data_and_the_offsets_of_its_file() {
    alone("-n 64", async |_| {
        let platform = Platform::new(Runtime::builder()).await;
        let tenant = platform.runtime.tenant("shop", granted()).unwrap();
        // With many segments, it is split as an interpreter is.
        for (index, segments) in [("i32", 1), ("i64", 1), ("i32", 200)] {
            let data = format!(r#"(data ({index}.const 9) "\07")"#).repeat(segments);
            let text = format!(
                r#"(component
                    (core module $data (memory (export "memory") {index} 1) {data})
                    (core module $code (import "" "memory" (memory {index} 1))
                        (func (export "run") (param i32) (result i32)
                            (i32.div_u (i32.load ({index}.const 9)) (i32.eqz (local.get 0))) nop nop nop))
                    (core instance $data (instantiate $data))
                    (core instance $i (instantiate $code (with "" (instance $data))))
                    (func (export "run") (param "asks" bool) (result u32) (canon lift (core func $i "run"))))"#
            );
            let wasm = wat::parse_str(text).unwrap();
            let offset = wasm.windows(5).position(|bytes| bytes == [0x6e, 1, 1, 1, 0x0b]).unwrap();
            let plugin = tenant.load_plugin::<wit::Asker>(wasm).await.unwrap();
            assert_eq!(call!(plugin, call_run(false)).await, Ok(7));
            let trap = call!(plugin, call_run(true)).await.unwrap_err();
            assert!(trap.backtrace().contains(&format!("{offset:#x} - ")), "{offset:#x}: {trap:?}");
            // Other systems have no such images.
            if cfg!(target_os = "linux") {
                let mut files = std::fs::read_dir("/proc/self/fd").unwrap().flat_map(|file| std::fs::read_link(file?.path()));
                assert!(!files.any(|file| file.to_string_lossy().contains("wasm-memory-image")));
            }
        }
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems do not limit the address space")]
fn pool_takes_nothing_of_a_small_address_space() {
    alone("-v 134217728", async |_| {
        let platform = Platform::new(Runtime::builder()).await;
        let plugin = platform.add("shop", granted()).await;
        assert!(join_all((0..24).map(|_| plugin.start())).await.iter().all(Result::is_ok));
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn pool_has_no_huge_pages_for_its_tables() {
    alone("-c 0", async |_| {
        let _runtimes = [runtime().await, runtime().await];
        let has_huge_pages = std::path::Path::new("/sys/kernel/mm/transparent_hugepage").exists();
        let mappings = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let field = |name| mappings.lines().filter_map(move |line| line.strip_prefix(name));
        let sizes = field("Size:").map(|size| size.trim_end_matches("kB").trim().parse::<u64>().unwrap());
        let tables: Vec<_> =
            sizes.zip(field("VmFlags:")).filter(|(kib, flags)| *kib > 1 << 20 && flags.contains(" wr")).collect();
        assert!(!tables.is_empty() && tables.iter().all(|(_, flags)| flags.contains(" nh") == has_huge_pages), "{tables:?}");
    });
}

#[test]
fn pool_gives_fresh_memory_to_any_guest_by_default() {
    alone("-c 0", async |metrics| {
        let runtime = runtime().await;
        for kind in KINDS {
            let ((_, guest), before) = (kind.add(&runtime, "shop", granted()).await, metrics.get(POOLED));
            until("the pool", async || {
                guest.answers("allocate 3; pass job; count", "1").await;
                metrics.get(POOLED) > before + 100
            })
            .await;
        }
    });
}

#[test]
fn pool_restricts_neither_the_number_of_calls_nor_their_shape_nor_their_limits() {
    alone("-c 0", async |metrics| {
        let platform = Platform::new(Runtime::builder().pooled_instances(4)).await;
        let plugin = platform.add("shop", granted()).await;
        until("the pool", async || call!(plugin, call_run(false)).await.unwrap() == 1 && metrics.get(POOLED) > 0).await;
        let (before, stalled) = (metrics.get(POOLED), platform.database.write().await);
        let calls: Vec<_> = (0..50).map(|_| ask(&plugin)).collect();
        until("the calls", async || platform.asked.load(SeqCst) == calls.len()).await;
        drop(stalled);
        assert!(join_all(calls).await.into_iter().all(|end| end.unwrap() == Ok(1)));
        assert_eq!(metrics.get(POOLED), before + 4);

        let grows = "(table 1 funcref) (start $grow)
            (func $grow (if (i32.lt_s (table.grow (ref.null func) (i32.const 1000000)) (i32.const 0)) (then unreachable)))";
        let usual = CallLimits::default();
        for (more, limits) in [("(memory 1)", usual), (&"(table 1 funcref)".repeat(9), usual), (grows, usual.table(2_000_000))] {
            let tenant = platform.runtime.unlisted_tenant("shapes", granted().call_limits(limits)).unwrap();
            let plugin = platform.load(&tenant, more).await.unwrap();
            for _ in 0..100 {
                assert_eq!(call!(plugin, call_run(false)).await, Ok(1), "{more}");
            }
        }
    });
}

/// A plugin that claims to be JavaScript. It returns the sum of 3,000 scattered pages, and then writes to them: more than a place keeps.
#[cfg(target_os = "linux")]
const INTERPRETER: &str = r#"(component
    (import "ask" (func $ask))
    (core func $lowered (canon lower (func $ask)))
    (core module $m
        (import "" "ask" (func $ask))
        (memory 200) (data (i32.const 8192) "\01")
        (func (export "run") (param i32) (result i32) (local $at i32) (local $sum i32)
            (drop (memory.grow (i32.const 200)))
            (loop $next
                (local.set $sum (i32.add (local.get $sum) (i32.load (local.get $at))))
                (i32.store (local.get $at) (i32.const 9))
                (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8192))) (i32.const 24576000))))
            (if (local.get 0) (then (call $ask)))
            (local.get $sum)))
    (core instance $i (instantiate $m (with "" (instance (export "ask" (func $lowered))))))
    (func (export "run") (param "asks" bool) (result u32) (canon lift (core func $i "run")))
    (@producers (language "JavaScript" "")))"#;

#[cfg(target_os = "linux")]
impl Platform {
    /// Runs bursts of two tenants until one is wholly in the pools. Returns the MiB that each of the used pools keeps, in order.
    async fn kept_after_bursts(&self, language: &str, metrics: &Metrics) -> Vec<usize> {
        let mut plugins = Vec::new();
        for id in ["one", "other"] {
            let tenant = self.runtime.unlisted_tenant(id, granted()).unwrap();
            let bytes = wat::parse_str(INTERPRETER.replace("JavaScript", language)).unwrap();
            plugins.push(tenant.load_plugin_with(&self.functions, bytes).await.unwrap());
        }
        until("the pools", async || {
            let (before, stalled) = (metrics.get(POOLED), self.database.write().await);
            self.asked.store(0, SeqCst);
            self.engines.lock().unwrap().clear();
            let calls: Vec<_> = plugins.iter().cycle().take(20).map(ask).collect();
            until("the calls", async || self.asked.load(SeqCst) == calls.len()).await;
            drop(stalled);
            assert!(join_all(calls).await.into_iter().all(|end| end.unwrap() == Ok(1)), "a call saw the bytes of another");
            metrics.get(POOLED) - before == 20
        })
        .await;
        for plugin in plugins.iter().cycle().take(20) {
            assert_eq!(call!(plugin, call_run(false)).await, Ok(1), "a call saw the bytes of another");
        }
        let pools: Vec<_> = self.engines.lock().unwrap().iter().filter_map(Engine::pooling_allocator_metrics).collect();
        until("the free places", async || pools.iter().all(|pool| pool.memories() == 0)).await;
        let mut kept: Vec<_> = pools.iter().map(|pool| pool.unused_memory_bytes_resident() >> 20).collect();
        kept.sort_unstable();
        kept
    }
}

#[test]
#[cfg(target_os = "linux")]
fn pool_keeps_the_pages_of_interpreters_within_its_bound_and_clears_them() {
    alone("-c 0", async |metrics| {
        let platform = async || Platform::new(Runtime::builder().pooled_instances(20).interpreter_pool(32 << 20)).await;
        let (first, second) = (platform().await, platform().await);
        assert_eq!(first.kept_after_bursts("Rust", &metrics).await, [20]);
        let kept = first.kept_after_bursts("JavaScript", &metrics).await;
        if bellwether::wasmtime::PoolingAllocationConfig::is_pagemap_scan_available() {
            assert!(kept.len() == 2 && kept.contains(&32), "{kept:?}");
        }
        assert_eq!(second.kept_after_bursts("JavaScript", &metrics).await, [20], "the first runtime has the bound");
    });
}

#[test]
#[cfg(target_os = "linux")]
fn pool_for_interpreters_that_is_often_full_names_its_setting_once() {
    alone("-c 0", async |_| {
        let log = tempfile::NamedTempFile::new().unwrap();
        tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(log.reopen().unwrap()).init();
        let warnings = || std::fs::read_to_string(log.path()).unwrap().matches("raise `interpreter_pool` by 8 MiB").count();
        let platform = Platform::new(Runtime::builder().interpreter_pool(16 << 20)).await;
        let tenant = platform.runtime.unlisted_tenant("one", granted()).unwrap();
        // This one touches a single page.
        let bytes = wat::parse_str(INTERPRETER.replace("24576000", "0")).unwrap();
        let plugin = tenant.load_plugin_with(&platform.functions, bytes).await.unwrap();
        let burst = async |size| {
            let stalled = platform.database.write().await;
            platform.asked.store(0, SeqCst);
            let calls: Vec<_> = (0..size).map(|_| ask(&plugin)).collect();
            until("the calls", async || platform.asked.load(SeqCst) == size).await;
            drop(stalled);
            assert!(join_all(calls).await.into_iter().all(|end| end.unwrap().is_ok()));
        };
        burst(100).await;
        assert_eq!(warnings(), 0, "one burst is no reason");
        if bellwether::wasmtime::PoolingAllocationConfig::is_pagemap_scan_available() {
            until("the warning", async || {
                burst(100).await;
                warnings() > 0
            })
            .await;
        }
        for _ in 0..6 {
            burst(100).await;
        }
        assert!(warnings() <= 1);
    });
}

mod floods {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "other systems do not limit the address space")]
    fn burst_of_calls_leaves_room_for_the_service_and_for_other_tenants() {
        // The address space is the limit on a system that allows more mappings than Linux does by default.
        alone("-v 40000000000", async |metrics| {
            let platform = Platform::new(Runtime::builder()).await;
            let (busy, quiet) = (platform.add("busy", granted()).await, platform.add("quiet", granted()).await);
            let (before, stalled) = (metrics.get(MAPPINGS), platform.database.write().await);
            let calls: Vec<_> = (0..12_000).map(|_| ask(&busy)).collect();
            let refused = || calls.iter().filter(|call| call.is_finished()).count();
            until("the burst", async || refused() + platform.asked.load(SeqCst) == calls.len()).await;
            assert!(
                (1..8_000).contains(&refused()) && metrics.get("bellwether_budget_refusals_total") == refused(),
                "{}",
                refused()
            );
            assert_eq!(call!(quiet, call_run(false)).await, Ok(1));
            std::thread::scope(|scope| {
                (0..200).for_each(|_| drop(scope.spawn(|| std::thread::sleep(Duration::from_millis(100)))));
            });
            drop(stalled);
            for end in join_all(calls).await {
                assert!(matches!(end, Ok(Ok(1) | Err(GuestError::NoRoom { .. }))), "{end:?}");
            }
            assert!(metrics.get(MAPPINGS) < before + 20);
        });
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "other systems do not limit the address space")]
    fn inner_calls_can_wait_although_their_queue_is_long() {
        alone("-v 10000000000", fill_the_budget_and_call_inside);
    }
}
