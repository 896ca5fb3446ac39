//! Plugins with synchronous exports of a platform's own.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bellwether::runtime::{GuestPolicy, Host, Plugin, Plugins};
use bellwether::wasmtime::component::HasSelf;
use bellwether::{CallLimits, GuestError, Runtime};
use bellwether_tests::Server;

use crate::compiled::{code_cache, compiled, compiled_bytes};
use crate::fixtures::{call_in_overload, granted, is_locked, unlisted, within};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({ path: "guests/plugin/wit", exports: { default: async } });
}
bellwether::plugin_world!(wit::Rule, wit::RulePre);

/// The same interface with another signature and one more function.
#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod other_wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:other; world calls { export calls: func() -> string; } world more { export more: func(); }",
        world: "calls",
        exports: { default: async },
    });

    pub(super) mod more {
        bellwether::wasmtime::component::bindgen!({
            inline: "package test:other; world more { export more: func(); }",
            exports: { default: async },
        });
    }
}
/// A function of the platform for which plugins wait.
#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod meeting_wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:meeting; world meeting { import meet: func(); export come: func(); }",
        imports: { default: async },
        exports: { default: async },
    });
}
bellwether::plugin_world!(meeting_wit::Meeting, meeting_wit::MeetingPre);

bellwether::plugin_world!(other_wit::Calls, other_wit::CallsPre);
bellwether::plugin_world!(other_wit::more::More, other_wit::more::MorePre);

static PLUGIN: LazyLock<Vec<u8>> = LazyLock::new(|| std::fs::read(compiled("test-plugin")).unwrap());

/// How often any plugin has asked for a price.
static PRICES: AtomicU32 = AtomicU32::new(0);

/// The platform's part of an instance.
#[derive(Default)]
struct Prices;

impl wit::RuleImports for Prices {
    fn price(&mut self, of: String) -> u32 {
        PRICES.fetch_add(1, Ordering::Relaxed);
        u32::try_from(of.len()).unwrap()
    }
}

type Rule = Plugin<wit::Rule>;

async fn runtime(store: &str) -> (Runtime, Plugins) {
    let runtime = Runtime::builder().store(store).code_cache(code_cache()).build().await.unwrap();
    let plugins = runtime.platform_functions(|linker| wit::Rule::add_to_linker::<_, HasSelf<Prices>>(linker, Host::own)).unwrap();
    (runtime, plugins)
}

async fn load(runtime: &Runtime, plugins: &Plugins, policy: GuestPolicy) -> Rule {
    unlisted(runtime, policy).load_plugin_with(plugins, &PLUGIN[..]).await.unwrap()
}

async fn rule() -> (Runtime, Rule) {
    let (runtime, plugins) = runtime("memory:").await;
    let rule = load(&runtime, &plugins, granted()).await;
    (runtime, rule)
}

async fn misbehave(rule: &Rule, how: &'static str) -> Result<(), GuestError> {
    rule.call(move |rule, store| Box::pin(rule.call_misbehave(store, how))).await
}

#[tokio::test]
async fn plugin_computes_once_for_all_instances_on_a_server() {
    let server = Server::start().unwrap();
    let total = async |rule: &Rule| {
        rule.call(|rule, store| Box::pin(async move { rule.call_total(store, &["pear".to_owned(), "fig".to_owned()]).await }))
            .await
    };
    let ((one, here), (two, there)) = (runtime(&server.url()).await, runtime(&server.url()).await);
    let (here, there) = (load(&one, &here, granted()).await, load(&two, &there, granted()).await);
    let before = PRICES.load(Ordering::Relaxed);
    let totals = futures_util::future::join_all((0..64).map(|n| total(if n % 2 == 0 { &here } else { &there }))).await;
    assert!(totals.iter().all(|total| *total == Ok(Ok(7))), "{totals:?}");
    assert_eq!(PRICES.load(Ordering::Relaxed) - before, 2, "the prices of one computation");
}

/// One thread serves everybody here, and the plugin waits on it.
#[tokio::test]
async fn plugin_that_waits_does_not_occupy_its_thread() {
    let (runtime, rule) = rule().await;
    let guard = runtime.locks().lock("busy").try_acquire().await.unwrap().unwrap();
    let mut waiting = Box::pin(misbehave(&rule, "wait busy"));
    assert!(tokio::time::timeout(Duration::from_millis(200), waiting.as_mut()).await.is_err());
    guard.release().await.unwrap();
    waiting.await.unwrap();
    runtime.wait_idle().await;
    assert!(!is_locked(&runtime, "busy").await);
}

#[tokio::test]
async fn plugin_call_that_is_dropped_no_longer_waits() {
    let (runtime, rule) = rule().await;
    let lock = runtime.locks().lock("busy");
    let guard = lock.try_acquire().await.unwrap().unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(50), misbehave(&rule, "wait busy")).await.is_err());
    guard.release().await.unwrap();
    runtime.wait_idle().await;
    assert!(lock.try_acquire().await.unwrap().is_some());
}

#[tokio::test]
async fn plugin_call_releases_its_locks_however_it_ends() {
    let (runtime, rule) = rule().await;
    misbehave(&rule, "hold kept").await.unwrap();
    runtime.wait_idle().await;
    assert!(!is_locked(&runtime, "kept").await);

    let mut instance = rule.start().await.unwrap();
    instance.call(|rule, store| Box::pin(rule.call_misbehave(store, "hold kept"))).await.unwrap();
    assert!(is_locked(&runtime, "kept").await, "an instance can hold locks between its calls");
    let trapped = instance.call(|rule, store| Box::pin(rule.call_misbehave(store, "trap"))).await;
    assert!(matches!(trapped, Err(GuestError::Trapped { .. })), "{trapped:?}");
    runtime.wait_idle().await;
    assert!(!is_locked(&runtime, "kept").await);
    assert!(instance.has_ended());
    let again = instance.call(|rule, store| Box::pin(rule.call_calls(store))).await;
    assert!(matches!(again, Err(GuestError::Start { .. })), "{again:?}");
}

#[tokio::test]
async fn plugin_call_ends_at_its_deadline_and_with_typed_errors() {
    let (runtime, plugins) = runtime("memory:").await;
    let rule = load(&runtime, &plugins, granted()).await;
    let _guard = runtime.locks().lock("busy").try_acquire().await.unwrap().unwrap();
    let limited = load(&runtime, &plugins, within(CallLimits::default().deadline(Duration::from_millis(300)))).await;
    for how in ["loop", "wait busy"] {
        let end = misbehave(&limited, how).await;
        assert!(matches!(end, Err(GuestError::Deadline { .. })), "{how}: {end:?}");
    }
    let exited = misbehave(&rule, "exit").await;
    assert!(
        matches!(&exited, Err(GuestError::Trapped { message, .. }) if message.contains("exited with status 1")),
        "{exited:?}"
    );
}

#[tokio::test]
async fn plugin_is_refused_an_overloaded_lock_before_its_deadline() {
    let ((runtime, plugins), limit) = (runtime("memory:").await, Duration::from_secs(4));
    let rule = load(&runtime, &plugins, within(CallLimits::default().deadline(limit))).await;
    let end = call_in_overload(&runtime, limit, async || misbehave(&rule, "wait busy; sleep").await).await;
    // This plugin traps at any error.
    assert!(matches!(end, Err(GuestError::Trapped { .. })), "{end:?}");
}

#[tokio::test]
async fn plugin_that_hangs_with_a_lock_ends_after_30_s_by_default() {
    let (runtime, plugins) = runtime("memory:").await;
    let rule = load(&runtime, &plugins, granted().call_limits(CallLimits::default())).await;
    let mut instance = rule.start().await.unwrap();
    tokio::time::pause();
    let of_instance = instance.call(|rule, store| Box::pin(rule.call_misbehave(store, "sleep"))).await;
    for end in [of_instance, misbehave(&rule, "hold report; sleep").await] {
        assert!(matches!(end, Err(GuestError::Deadline { deadline, .. }) if deadline == Duration::from_secs(30)), "{end:?}");
    }
    tokio::time::resume();
    runtime.wait_idle().await;
    assert!(!is_locked(&runtime, "report").await);
}

#[tokio::test]
async fn plugin_has_an_instance_for_each_call_unless_one_is_started() {
    let (_runtime, rule) = rule().await;
    for _ in 0..2 {
        assert_eq!(rule.call(|rule, store| Box::pin(rule.call_calls(store))).await, Ok(1));
    }
    let mut instance = rule.start().await.unwrap();
    for n in 1..=3 {
        assert_eq!(instance.call(|rule, store| Box::pin(rule.call_calls(store))).await, Ok(n));
    }
}

#[tokio::test]
async fn plugin_that_does_not_fit_is_refused_with_both_types() {
    let (runtime, plugins) = runtime("memory:").await;
    let tenant = unlisted(&runtime, granted());
    let why = tenant.load_plugin_with::<other_wit::Calls>(&plugins, &PLUGIN[..]).await.err().unwrap().to_string();
    assert!(why.contains("`calls`") && why.contains("u32") && why.contains("string"), "{why}");
    let why = tenant.load_plugin_with::<other_wit::more::More>(&plugins, &PLUGIN[..]).await.err().unwrap().to_string();
    assert!(why.contains("`more`"), "{why}");
    let why = tenant.load_plugin::<wit::Rule>(&PLUGIN[..]).await.err().unwrap().to_string();
    assert!(why.contains("price"), "the platform's import is missing: {why}");

    let waits = r#"(component (import "bellwether:core/lock@1.4.0" (instance (export "wait" (func async)))))"#;
    let why = tenant.load_plugin_with::<wit::Rule>(&plugins, wat::parse_str(waits).unwrap()).await.err().unwrap().to_string();
    assert!(why.contains("could not wait") && why.contains("`bellwether:sync@1.4.0`"), "{why}");

    for old in [waits.replace("1.4.0", "0.2.1"), waits.replace("1.4.0", "0.2.1").replace(" async", "")] {
        let why = tenant.load_plugin_with::<wit::Rule>(&plugins, wat::parse_str(old).unwrap()).await.err().unwrap().to_string();
        assert!(why.contains("rebuild it"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plugin_is_replaced_while_it_is_called() {
    let (_runtime, rule) = rule().await;
    let (old, new) = (b"build 1", b"build 2");
    let at = PLUGIN.windows(old.len()).position(|bytes| bytes == old).unwrap();
    let next = compiled_bytes([&PLUGIN[..at], new, &PLUGIN[at + old.len()..]].concat());
    let rule = Arc::new(rule);
    let calling = (0..4).map(|_| {
        let rule = Arc::clone(&rule);
        tokio::spawn(async move {
            let mut builds = Vec::new();
            while builds.last().is_none_or(|build| build != "build 2") {
                builds.push(rule.call(|rule, store| Box::pin(rule.call_build(store))).await.unwrap());
            }
            builds
        })
    });
    let calling: Vec<_> = calling.collect();
    assert!(rule.replace_async(&b"no component"[..]).await.is_err());
    rule.replace_async(next).await.unwrap();
    for task in calling {
        let builds = task.await.unwrap();
        assert!(builds.is_sorted() && builds.iter().all(|build| build.starts_with("build ")), "{builds:?}");
    }
}

#[tokio::test]
async fn thousand_plugin_calls_wait_at_once() {
    let (runtime, rule) = rule().await;
    let guard = runtime.locks().lock("busy").try_acquire().await.unwrap().unwrap();
    let calls = futures_util::future::join_all((0..1_000).map(|_| misbehave(&rule, "wait busy")));
    let release = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        guard.release().await.unwrap();
    };
    let (ends, ()) = tokio::join!(calls, release);
    assert!(ends.iter().all(Result::is_ok), "{:?}", ends.iter().find(|end| end.is_err()));
}

/// A plugin that waits for all others in `meet`.
const MEETING: &str = r#"(component
    (import "meet" (func $meet))
    (core func $lowered (canon lower (func $meet)))
    (core module $m (import "" "meet" (func $meet)) (memory 1) (func (export "come") call $meet))
    (core instance $i (instantiate $m (with "" (instance (export "meet" (func $lowered))))))
    (func (export "come") (canon lift (core func $i "come"))))"#;

static MEETING_POINT: LazyLock<tokio::sync::Barrier> = LazyLock::new(|| tokio::sync::Barrier::new(10_000));

#[derive(Default)]
struct Place;

impl meeting_wit::MeetingImports for Place {
    async fn meet(&mut self) {
        MEETING_POINT.wait().await;
    }
}

#[tokio::test]
async fn warm_plugin_has_a_new_instance_for_each_call() {
    let (_runtime, rule) = rule().await;
    let rule = rule.keep_warm(2);
    for _ in 0..10 {
        assert_eq!(rule.call(|rule, store| Box::pin(rule.call_calls(store))).await, Ok(1));
    }
    assert!(matches!(misbehave(&rule, "trap").await, Err(GuestError::Trapped { .. })));
    assert_eq!(rule.call(|rule, store| Box::pin(rule.call_calls(store))).await, Ok(1));
}

mod floods {
    use super::*;

    #[test]
    fn ten_thousand_calls_of_plugins_are_in_progress_at_once() {
        // They need three quarters of the mappings of a process.
        crate::process_budget::alone("-c 0", async |_| {
            let runtime = Runtime::builder().code_cache(code_cache()).build().await.unwrap();
            let plugins = runtime
                .platform_functions(|linker| meeting_wit::Meeting::add_to_linker::<_, HasSelf<Place>>(linker, Host::own))
                .unwrap();
            let tenant = unlisted(&runtime, granted());
            let plugin =
                tenant.load_plugin_with::<meeting_wit::Meeting>(&plugins, wat::parse_str(MEETING).unwrap()).await.unwrap();
            let calls = (0..10_000).map(|_| {
                let plugin = plugin.clone();
                tokio::spawn(async move { plugin.call(|meeting, store| Box::pin(meeting.call_come(store))).await })
            });
            futures_util::future::try_join_all(calls.map(async |call| call.await.unwrap())).await.unwrap();
        });
    }
}
