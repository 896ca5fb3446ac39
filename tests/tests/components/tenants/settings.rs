//! Ids, prefixes and policies of tenants.

use std::time::Duration;

use bellwether::error::Invalid;
use bellwether::runtime::{GuestPolicy, TenantQuotas};
use bellwether::{Error, Tenant};

use super::harness::{DAY, KINDS, Script, runtime, wasm, with_quotas};
use crate::fixtures::granted;

#[track_caller]
pub(crate) fn assert_invalid<T>(result: Result<T, Error>, id: &str, name: &str) {
    let why = result.err().expect("it was accepted");
    let is_typed =
        matches!(&why, Error::Invalid(Invalid::TenantSetting { tenant, setting, .. }) if tenant == id && *setting == name);
    assert!(is_typed && why.to_string().contains(id) && why.to_string().contains(name), "{why:?}");
}

#[tokio::test]
async fn tenant_ids_that_are_taken_unknown_or_malformed_are_refused() {
    let runtime = runtime().await;
    for id in ["shop", "bank"] {
        runtime.tenant(id, granted()).unwrap();
    }
    for policy in [granted(), granted().prefix("free:")] {
        let why = runtime.tenant("shop", policy).unwrap_err();
        assert!(matches!(&why, Error::Invalid(Invalid::DuplicateTenant { tenant }) if tenant == "shop"), "{why:?}");
    }
    let why = runtime.find_tenant("cafe").unwrap_err();
    assert!(matches!(&why, Error::Invalid(Invalid::UnknownTenant { tenant }) if tenant == "cafe"), "{why:?}");
    for id in ["", "two\nlines", &"x".repeat(100_000)] {
        let why = runtime.tenant(id, granted()).unwrap_err();
        assert!(matches!(why, Error::Invalid(_) | Error::Limit(_)) && why.to_string().contains("tenant id"), "{why:?}");
    }
    assert_eq!(runtime.tenants().iter().map(Tenant::id).collect::<Vec<_>>(), ["bank", "shop"]);
    assert_eq!(runtime.find_tenant("shop").unwrap().prefix().as_str(), "tenant:shop:");
    runtime.tenant("cafe", granted().prefix("free:")).expect("a refused tenant keeps no prefix");
}

#[tokio::test]
async fn tenant_prefixes_cannot_overlap() {
    let runtime = runtime().await;
    let first = runtime.tenant("first", granted().prefix("shop:1:")).unwrap();
    for prefix in ["shop:1:", "shop:", "shop:1:a:", "cache:"] {
        assert_invalid(runtime.tenant("second", granted().prefix(prefix)), "second", "prefix");
    }
    assert_invalid(runtime.tenant("second", granted().shared_prefix(true)), "second", "prefix");
    for id in ["a", "a:", "a:b", "a%3Ab", "ab", "{a}", "*"] {
        runtime.tenant(id, granted()).expect("default prefixes never overlap");
    }
    first.remove().await;
    for id in ["second", "third"] {
        let sharing = runtime.tenant(id, granted().prefix("shop:").shared_prefix(true)).unwrap();
        assert_invalid(sharing.delete_data().await, id, "prefix");
    }
}

#[tokio::test]
async fn tenant_settings_that_cannot_work_are_refused() {
    let (runtime, another, none) = (runtime().await, runtime().await, TenantQuotas::default);
    for (quotas, setting) in [
        (none().write_bytes(1, Duration::ZERO), "write_bytes"),
        (none().requests(1, Duration::ZERO), "requests"),
        (none().processor_time(DAY, Duration::ZERO), "processor_time"),
        (none().requests_at_once(0), "requests_at_once"),
        (none().calls(0), "calls"),
        (none().cores(0.0), "cores"),
        (none().cores(-1.0), "cores"),
        (none().cores(f64::NAN), "cores"),
    ] {
        assert_invalid(runtime.tenant("shop", granted().tenant_quotas(quotas)), "shop", setting);
    }
    let (tenant, plugins) = (runtime.tenant("shop", granted()).unwrap(), another.platform_functions(|_| Ok(())).unwrap());
    assert_invalid(tenant.load_plugin_with::<Script>(&plugins, wasm()).await, "shop", "plugins");
}

#[tokio::test]
async fn tenant_with_the_largest_quotas_is_served() {
    let (runtime, ever) = (runtime().await, Duration::MAX);
    let quotas = TenantQuotas::default().write_bytes(u64::MAX, ever).requests(u64::MAX, ever).processor_time(ever, ever);
    let quotas = quotas.requests_at_once(usize::MAX).calls(usize::MAX).wait(ever).cores(f64::INFINITY).memory(u64::MAX);
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "shop", granted().tenant_quotas(quotas.clone())).await;
        guest.answers("hold job; fill 10", "ok").await;
    }
    assert!(runtime.shutdown_within(ever).await.is_complete);
}

#[tokio::test]
async fn tenant_keeps_a_guest_that_gets_another_policy() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.write_bytes(1_000, DAY))).await;
        assert_invalid(tenant.with_policy(granted().prefix("elsewhere:")), tenant.id(), "prefix");
        assert_invalid(tenant.with_policy(with_quotas(|quotas| quotas.write_bytes(9_000, DAY))), tenant.id(), "tenant_quotas");
        guest.answers("set pages key value", "ok").await;
        for policy in [granted(), granted().shared_prefix(true), GuestPolicy::clone(&tenant.current_policy())] {
            let changed = kind.load(&tenant.with_policy(policy).unwrap()).await.unwrap();
            changed.answers("get pages key", "value").await;
            changed.is_refused("fill 2000", &["`write_bytes`", tenant.id()]).await;
        }
        let without_rights = kind.load(&tenant.with_policy(GuestPolicy::default()).unwrap()).await.unwrap();
        without_rights.is_refused("get pages key", &["Denied("]).await;
        assert_eq!(tenant.usage().calls, 8, "{kind:?}");
    }
}
