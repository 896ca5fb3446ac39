//! The policies, tenants and servers that tests of several modules use.

use std::sync::LazyLock;
use std::time::Duration;

use bellwether::guest::Grant;
use bellwether::{CallLimits, GuestPolicy, Runtime, Tenant};
use bellwether_tests::Cluster;

/// The cluster of all tests that cause no fault. Each of them keeps to a prefix or to tenants of its own.
pub(crate) static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| Cluster::start_without_replicas().unwrap());

/// A policy that grants all locks and caches.
pub(crate) fn granted() -> GuestPolicy {
    within(CallLimits::default())
}

/// The same with limits. An HTTP handler gets a day for its response, so that it can wait and compute as long as other guests.
pub(crate) fn within(limits: CallLimits) -> GuestPolicy {
    GuestPolicy::default().grant(Grant::all()).call_limits(limits.http_response(Duration::from_hours(24)))
}

/// A new tenant. Unless its policy has a prefix, its guests use the same locks and caches as the runtime itself.
pub(crate) fn unlisted(runtime: &Runtime, policy: GuestPolicy) -> Tenant {
    runtime.unlisted_tenant("own", policy).unwrap()
}
