//! Where the rights and the limits of a tenant's guests come from.

use std::time::Duration;

use bellwether::cache::{CacheSettings, Pinned};
use bellwether::config::Config;
use bellwether::runtime::StoreChoice;
use bellwether::store::StoreBuilder;
use bellwether::{CallLimits, Error, GuestPolicy, Runtime, TenantQuotas};
use http::Request;

use super::harness::{DAY, KINDS, is_held, runtime, wasm};
use super::settings::assert_invalid;
use crate::fixtures::{granted, within};

#[tokio::test]
async fn rights_of_the_configuration_never_reach_tenants() {
    let config = Config::parse("version = 1\n[guest]\nlocks = [\"*\"]\nnetwork = true\ndeadline = \"1s\"").unwrap();
    assert!(config.guest_policy().grant.network && config.guest_policy().get_call_limits().deadline.is_some());
    let tenant = config.into_builder().unwrap().build().await.unwrap().tenant("shop", GuestPolicy::default()).unwrap();
    assert_eq!(format!("{:?}", tenant.current_policy()), format!("{:?}", GuestPolicy::default().prefix("tenant:shop:")));
}

#[tokio::test]
async fn cache_settings_of_the_builder_reach_tenants() {
    let builder = Runtime::builder()
        .cache_settings("sessions", CacheSettings::default().expire(DAY))
        .cache_defaults(CacheSettings::default().serializer("json").pin([Pinned::Expire]));
    let caches = builder.build().await.unwrap().tenant("shop", granted()).unwrap().caches();
    let sessions = caches.cache("sessions").open().unwrap();
    assert_eq!((sessions.expire(), sessions.stage(bellwether::error::StageKind::Serializer)), (Some(DAY), "json"));
    assert!(matches!(caches.cache("sessions").expire(None).open(), Err(Error::Denied(_))));
}

#[tokio::test]
async fn tenant_with_another_policy_shares_its_prefix_and_its_account() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "two", granted()).await;
        let narrow = tenant.with_policy(GuestPolicy::default()).unwrap();
        assert_eq!(narrow.prefix(), tenant.prefix());
        kind.load(&narrow).await.unwrap().is_refused("hold job", &["Denied("]).await;
        guest.answers("hold job", "ok").await;
        assert_eq!(tenant.usage().calls, 2);
        assert!(runtime.find_tenant(tenant.id()).unwrap().current_policy().grant.locks.contain("job"));
        assert_invalid(tenant.with_policy(granted().prefix("other:")), tenant.id(), "prefix");
        let quotas = TenantQuotas::default().calls(1);
        assert_invalid(tenant.with_policy(granted().tenant_quotas(quotas)), tenant.id(), "tenant_quotas");
    }
}

#[tokio::test]
async fn unlisted_tenant_shares_the_names_of_the_runtime() {
    let runtime = runtime().await;
    let tenant = runtime.unlisted_tenant("own", granted()).unwrap();
    assert!(runtime.tenants().is_empty() && tenant.prefix().as_str().is_empty());
    let _guard = runtime.locks().lock("job").acquire().await.unwrap();
    assert!(is_held(&runtime, &tenant, "job").await);
    for kind in KINDS {
        kind.load(&tenant).await.unwrap().answers(&format!("set pages {kind:?} value"), "ok").await;
        assert!(runtime.caches().cache("pages").open().unwrap().exists(&*format!("{kind:?}")).await.unwrap());
    }
    assert_invalid(tenant.delete_data().await, "own", "prefix");
}

#[tokio::test]
async fn call_limits_reach_each_kind_of_guest() {
    let runtime = runtime().await;
    let policy = within(CallLimits::default().write_bytes(1).http_body(99));
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "limited", policy.clone()).await;
        guest.is_refused("set pages key value", &["Limit("]).await;
    }
    let handler = runtime.tenant("uploads", policy).unwrap().load_http(wasm()).await.unwrap();
    let upload = Request::post("http://shop.test/").body("x".repeat(100)).unwrap();
    assert_eq!(handler.handle(upload).await.status(), 413);
}

#[tokio::test]
async fn store_of_a_runtime_is_the_last_that_was_chosen() {
    let unusable = || StoreBuilder::new("memory:").connect_timeout(Duration::ZERO);
    assert!(Runtime::builder().store(unusable()).store("memory:").build().await.is_err(), "an address keeps the settings");
    let first = Runtime::builder().store(unusable()).store(StoreBuilder::new("memory:")).build().await.unwrap();
    let second = Runtime::builder().store(unusable()).store(StoreChoice::Opened(first.store())).build().await.unwrap();
    let _guard = first.locks().lock("job").acquire().await.unwrap();
    assert!(second.locks().lock("job").is_locked().await.unwrap());
}
