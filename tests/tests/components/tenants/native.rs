//! The locks and caches that the platform's own code gets from a tenant, on real servers.

use std::time::Duration;

use bellwether::cache::{Found, NearLimits};
use bellwether::error::{Denied, Limit};
use bellwether::runtime::{GuestPolicy, Runtime, Tenant, TenantQuotas};
use bellwether::{Cache, Error};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use tokio::time::timeout;

use crate::compiled::code_cache;
use crate::fixtures::{CLUSTER, until};

const HOUR: Duration = Duration::from_hours(1);

async fn runtime_on(url: &str) -> Runtime {
    let near = NearLimits { age: HOUR, ..NearLimits::default() };
    Runtime::builder().store(url).near_limits(near).code_cache(code_cache()).build().await.unwrap()
}

fn add(runtime: &Runtime, id: &str) -> Tenant {
    runtime.tenant(id, GuestPolicy::default()).unwrap()
}

fn pages(tenant: &Tenant) -> Cache {
    tenant.caches().cache("pages").near(true).open().unwrap()
}

async fn reads_a_copy(tenant: &Tenant) -> bool {
    let before = tenant.usage().requests;
    pages(tenant).get::<u32>("k").await.unwrap().unwrap();
    tenant.usage().requests == before
}

async fn make_copy(tenant: &Tenant) {
    pages(tenant).set("k", &1, None).await.unwrap();
    until("a copy", async || reads_a_copy(tenant).await).await;
}

async fn check_quotas(runtime: &Runtime) {
    let quotas = TenantQuotas::default().requests(4, HOUR).write_bytes(500, HOUR).requests_at_once(1);
    let poor = runtime.tenant("poor", GuestPolicy::default().tenant_quotas(quotas)).unwrap();
    let rich = add(runtime, "rich");
    let spent = |error: Error| match error {
        Error::Limit(Limit::Quota(quota)) => quota.setting,
        other => panic!("{other}"),
    };
    let cache = poor.caches().cache("c").compressor("none").open().unwrap();
    let guard = poor.locks().lock("l").acquire().await.unwrap();
    cache.set("k", &1, None).await.unwrap();
    assert_eq!(cache.get::<u32>("k").await.unwrap(), Some(1));
    assert_eq!(spent(cache.set_bytes("large", &[0; 500], None).await.unwrap_err()), "write_bytes");
    assert_eq!(spent(cache.get_or_insert_with("k", || async { 2_u32 }).await.unwrap_err()), "requests");
    assert_eq!(spent(poor.locks().lock("m").acquire().await.unwrap_err()), "requests");
    rich.locks().lock("l").try_acquire().await.unwrap().unwrap().release().await.unwrap();
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
    let usage = poor.usage();
    assert_eq!((usage.requests, rich.usage().requests), (4, 1));
    assert_eq!(usage.written_bytes, usage.read_bytes + cache.entry_key("k").await.unwrap().len() as u64);
}

async fn check_removal(runtime: &Runtime) {
    let tenant = add(runtime, "leaving");
    let (lock, cache) = (tenant.locks().lock("kept"), pages(&tenant));
    let kept = lock.acquire().await.unwrap();
    let dropped = tenant.locks().lock("dropped").acquire().await.unwrap();
    let vacancy = cache.lookup::<u32>("k", Duration::ZERO).await.unwrap();
    assert!(matches!(vacancy, Found::Vacant(_)));
    let before = tenant.usage().requests;
    let remove = async {
        until("both waiters", async || tenant.usage().requests >= before + 4).await;
        drop(dropped);
        tenant.remove().await
    };
    let all = Box::pin(async { tokio::join!(lock.acquire(), cache.get_or_insert_with("k", || async { 1_u32 }), remove) });
    let (acquired, computed, _) = timeout(PATIENCE, all).await.unwrap();
    for error in [acquired.unwrap_err(), computed.unwrap_err()] {
        assert!(matches!(error, Error::Denied(Denied::Closed(_))), "{error}");
    }
    assert!(!add(runtime, "leaving").locks().lock("dropped").is_locked().await.unwrap());
    assert!(kept.held().await.unwrap());
    kept.release().await.unwrap();
}

async fn check_deletion(runtime: &Runtime, servers: &[&Server]) {
    // As a pattern, the first id would match the second.
    let tenants = ["kiosk*", "kiosk1"].map(|id| add(runtime, id));
    for tenant in &tenants {
        for name in ["a", "b:{}tag:"] {
            let cache = tenant.caches().cache(name).version(2).open().unwrap().with_tags(["x", "y"]).unwrap();
            for key in 0..20_u32 {
                cache.set(key.to_string().as_str(), &key, None).await.unwrap();
            }
        }
        make_copy(tenant).await;
    }
    for tenant in &tenants {
        assert_eq!(tenant.delete_data().await.unwrap(), 41);
        assert_eq!(pages(tenant).get::<u32>("k").await.unwrap(), None);
    }
    for server in servers {
        assert_eq!(server.command::<Vec<String>>(&["KEYS", "*kiosk*"]).unwrap(), Vec::<String>::new());
    }
}

async fn check_all(url: &str, servers: &[&Server]) {
    let runtime = runtime_on(url).await;
    Box::pin(check_quotas(&runtime)).await;
    Box::pin(check_removal(&runtime)).await;
    Box::pin(check_deletion(&runtime, servers)).await;
}

#[tokio::test]
async fn native_tenants_are_charged_removed_and_deleted_on_a_server() {
    let server = Server::start().unwrap();
    check_all(&server.url(), &[&server]).await;
}

#[tokio::test]
async fn native_tenants_are_charged_removed_and_deleted_on_a_cluster() {
    check_all(&CLUSTER.url(), &CLUSTER.primaries().unwrap()).await;
}

#[tokio::test]
async fn near_copies_stay_and_are_invalidated_while_other_tenants_come_and_go() {
    let server = Server::start().unwrap();
    let (here, there) = (runtime_on(&server.url()).await, runtime_on(&server.url()).await);
    let (staying, writer) = (add(&here, "staying"), pages(&add(&there, "staying")));
    make_copy(&staying).await;
    writer.set("changing", &0, None).await.unwrap();
    let connections = server.info("connected_clients").unwrap();
    for round in 1..=70_u32 {
        let passing = add(&here, &round.to_string());
        make_copy(&passing).await;
        passing.remove().await;
        writer.set("changing", &round, None).await.unwrap();
        until("the change", async || pages(&staying).get::<u32>("changing").await.unwrap() == Some(round)).await;
        assert!(reads_a_copy(&staying).await, "round {round}");
    }
    until("the end of their tracking", async || server.info("tracking_total_prefixes").unwrap() == 1).await;
    until("no further connections", async || server.info("connected_clients").unwrap() <= connections).await;
}
