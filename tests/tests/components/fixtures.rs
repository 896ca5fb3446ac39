//! The policies, tenants, servers and components that tests of several modules use.

use std::sync::LazyLock;
use std::time::Duration;

use bellwether::guest::Grant;
use bellwether::{CallLimits, GuestPolicy, Runtime, RuntimeBuilder, Tenant};
use bellwether_tests::Cluster;
use bellwether_tests::wait::PATIENCE;

use crate::compiled::code_cache;

/// The cluster of all tests that cause no fault. Each of them keeps to a prefix or to tenants of its own.
pub(crate) static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| Cluster::start_without_replicas().unwrap());

/// A policy that grants all locks and caches.
pub(crate) fn granted() -> GuestPolicy {
    within(CallLimits::default())
}

/// The same with limits. An HTTP handler gets a day for its response, so that it can wait and compute as long as other guests.
/// A plugin has only a deadline that these limits set, because a slow machine can exceed the default.
pub(crate) fn within(limits: CallLimits) -> GuestPolicy {
    let limits = limits.deadline(limits.deadline);
    GuestPolicy::default().grant(Grant::all()).call_limits(limits.http_response(Duration::from_hours(24)))
}

/// A new tenant. Unless its policy has a prefix, its guests use the same locks and caches as the runtime itself.
pub(crate) fn unlisted(runtime: &Runtime, policy: GuestPolicy) -> Tenant {
    runtime.unlisted_tenant("own", policy).unwrap()
}

/// Returns a builder for a runtime with a separate memory store.
pub(crate) fn builder() -> RuntimeBuilder {
    Runtime::builder().code_cache(code_cache())
}

pub(crate) async fn is_locked(runtime: &Runtime, name: &str) -> bool {
    runtime.locks().lock(name).is_locked().await.unwrap()
}

/// Repeats a question until the answer is yes, for as long as a slow machine may need.
pub(crate) async fn until(what: &str, mut answer: impl AsyncFnMut() -> bool) {
    let asking = async {
        while !answer().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(tokio::time::timeout(PATIENCE, asking).await.is_ok(), "timed out waiting for {what}");
}

/// The content of a core module whose `run` succeeds at once.
pub(crate) const SUCCEEDS: &str = r#"(func (export "run") (result i32) i32.const 0)"#;

/// The text of a command of WASI 0.2 with these imports, around a core module that exports `run`.
pub(crate) fn command_around(imports: &str, module: &str) -> String {
    format!(
        r#"(component
            {imports}
            (core module $m {module})
            (core instance $i (instantiate $m))
            (func $run (result (result)) (canon lift (core func $i "run")))
            (instance (export "wasi:cli/run@0.2.6") (export "run" (func $run)))
        )"#
    )
}

/// Bytes that look random, and are the same each time.
pub(crate) fn noise(seed: u32, count: usize) -> Vec<u8> {
    let mut state = u64::from(seed) + 1;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state.to_be_bytes()[0]
    };
    std::iter::repeat_with(next).take(count).collect()
}

/// Lets two calls get the lock `busy` too late, and returns the end of a third call that finds it held. Each call has to wait
/// for that lock, and then to outlast its `limit`.
pub(crate) async fn call_in_overload<T>(runtime: &Runtime, limit: std::time::Duration, call: impl AsyncFn() -> T) -> T {
    let lock = runtime.locks().lock("busy");
    let guard = lock.acquire().await.unwrap();
    let release = async {
        until("a call waits", async || lock.waiting_for().is_some()).await;
        tokio::time::sleep(limit / 2).await;
        guard.release().await.unwrap();
    };
    tokio::join!(call(), call(), release);
    let _guard = lock.acquire().await.unwrap();
    call().await
}
