//! Batches and large joins on real servers, and within grants and quotas.

use std::collections::HashSet;
use std::time::Duration;

use bellwether::cache::{CacheLimits, CacheSettings};
use bellwether::runtime::TenantQuotas;
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;

use super::*;
use crate::fixtures::CLUSTER;

/// What a guest that succeeds prints.
async fn printed(guest: &Guest, subject: &str, given: GuestRun) -> String {
    let ran = tokio::time::timeout(PATIENCE, run(guest, [subject], given)).await.expect("the guest does not end");
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""), "{subject}");
    ran.stdout
}

#[tokio::test]
async fn batches_and_joins_work_on_every_store() {
    let server = Server::start().unwrap();
    for store in ["memory:".to_owned(), server.url(), CLUSTER.url()] {
        let (_runtime, guest) = load(builder().store(store).prefix("batches:")).await;
        let joins = ["joined gets", "joined gets of one cache", "joined gets that are given up", "joined gets of a stale entry"];
        for subject in ["batches", "failing batches", "vacancies of batches", "updates"].into_iter().chain(joins) {
            printed(&guest, subject, GuestRun::default()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_overlap_compute_each_entry_once_for_each_tenant() {
    let server = Server::start().unwrap();
    for store in [server.url(), CLUSTER.url()] {
        let (mut hosts, mut guests) = (Vec::new(), [Vec::new(), Vec::new()]);
        for _ in 0..2 {
            let runtime = builder().store(&*store).prefix("overlapping:").build().await.unwrap();
            for (id, guests) in ["a", "b"].into_iter().zip(&mut guests) {
                let tenant = runtime.tenant(id, granted()).unwrap();
                guests.push(tenant.load(compiled("test-sdk")).await.unwrap());
                hosts.push((runtime.clone(), tenant));
            }
        }
        for round in 0..10 {
            let of_tenant = async |guests: &Vec<Guest>| {
                let first = |at: u32| GuestRun::default().env("FIRST", (round + at * 60).to_string());
                let runs = (0..4).zip(guests.iter().cycle()).map(|(at, guest)| printed(guest, "overlapping batches", first(at)));
                let computed = join_all(runs).await.concat();
                let computed: Vec<_> = computed.split_whitespace().collect();
                assert_eq!((computed.len(), computed.iter().collect::<HashSet<_>>().len()), (251, 251), "{store}");
            };
            join_all(guests.iter().map(of_tenant)).await;
            for (_, tenant) in &hosts {
                tenant.caches().cache("overlapping").open().unwrap().clear().await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn batch_is_refused_beyond_its_grant_and_limits() {
    let runtime = builder().build().await.unwrap();
    let tenant = unlisted(&runtime, granted());
    let guest = tenant.load(compiled("test-sdk")).await.unwrap();
    let limits = CacheLimits { batch_entries: 99, ..CacheLimits::default() };
    let (_small, limited) = load(builder().cache_defaults(CacheSettings::default().limits(limits))).await;
    for (guest, policy, why) in [
        (&guest, GuestPolicy::default(), "not granted"),
        (&guest, within(CallLimits::default().resources(100)), "at most 100"),
        (&guest, within(CallLimits::default().bytes(1_000)), "at most 1000"),
        (&limited, granted(), "at most 99"),
    ] {
        tenant.set_policy(policy).unwrap();
        let ran = run(guest, ["batch of a hundred"], GuestRun::default()).await;
        assert!(ran.status == 1 && ran.stderr.contains(why), "{why}: {ran:?}");
    }
    tenant.set_policy(within(CallLimits::default().resources(101).calls(1))).unwrap();
    assert_eq!(printed(&guest, "batch of a hundred", GuestRun::default()).await, "100 values\n");
    assert!(runtime.caches().cache("hundred").open().unwrap().exists("99").await.unwrap());
}

#[tokio::test]
async fn batch_returns_values_that_its_tenant_may_not_store() {
    let runtime = builder().build().await.unwrap();
    let quotas = TenantQuotas::default().write_bytes(10, Duration::from_hours(1));
    let tenant = runtime.tenant("a", granted().tenant_quotas(quotas)).unwrap();
    let guest = tenant.load(compiled("test-sdk")).await.unwrap();
    assert_eq!(printed(&guest, "batch of a hundred", GuestRun::default()).await, "100 values\n");
    assert!(!tenant.caches().cache("hundred").open().unwrap().exists("99").await.unwrap());
}

#[tokio::test]
async fn batch_is_computed_while_the_store_is_down() {
    let mut server = Server::start().unwrap();
    let (_runtime, guest) = load(builder().store(server.url())).await;
    server.kill();
    assert_eq!(printed(&guest, "batch of a hundred", GuestRun::default()).await, "100 values\n");
}

#[tokio::test]
async fn joined_gets_count_as_calls_and_wait_for_memory() {
    let server = Server::start().unwrap();
    let runtime = builder().store(server.url()).build().await.unwrap();
    // The guest's own memory and that for its reads are far less than the 60 MB of all values.
    let tenant = unlisted(&runtime, within(CallLimits::default().memory(24 << 20)));
    let guest = tenant.load(compiled("test-sdk")).await.unwrap();
    assert_eq!(printed(&guest, "joined gets of large values", GuestRun::default()).await, "300 0\n");
    tenant.set_policy(within(CallLimits::default().calls(50))).unwrap();
    // The first eight gets of a join are not joined. Each of them can end, and make room, while the others are started.
    let counts = printed(&guest, "joined gets of large values", GuestRun::default()).await;
    assert!((50..=58).any(|values| counts == format!("{values} {}\n", 300 - values)), "{counts}");
    tenant.set_policy(within(CallLimits::default().resources(1))).unwrap();
    assert_eq!(printed(&guest, "joined gets of large values", GuestRun::default()).await, "300 0\n");
}

#[tokio::test]
async fn joined_gets_of_small_values_need_no_memory_for_all() {
    let limits = CallLimits::default().memory(32 << 20);
    let server = Server::start().unwrap();
    for store in ["memory:".to_owned(), server.url()] {
        let guest = load_under(&builder().store(store).build().await.unwrap(), within(limits)).await;
        printed(&guest, "joined gets of small values", GuestRun::default()).await;
    }
}

#[tokio::test]
async fn joined_gets_share_requests_unless_their_tenant_has_a_quota_for_them() {
    let server = Server::start().unwrap();
    let runtime = builder().store(server.url()).build().await.unwrap();
    // Of the 600 gets, 100 to 200 have a tag to read, and 100 have a large entry that takes one or two requests. Up to
    // 100 delete the invalidated entry, if they have all read it before the first does.
    let limited = TenantQuotas::default().requests(2_000, Duration::from_hours(1));
    for (id, quotas, requests) in [("default", TenantQuotas::default(), 100..450), ("limited", limited, 700..1_200)] {
        let tenant = runtime.tenant(id, granted().tenant_quotas(quotas)).unwrap();
        let guest = tenant.load(compiled("test-sdk")).await.unwrap();
        printed(&guest, "joined gets of one cache", GuestRun::default()).await;
        assert!(requests.contains(&tenant.usage().requests), "{id}: {:?}", tenant.usage());
    }
}

#[tokio::test]
async fn batch_computes_a_value_of_another_type_that_it_cannot_replace() {
    let server = Server::start().unwrap();
    let (runtime, guest) = load(builder().store(server.url())).await;
    let cache = runtime.caches().cache("full").open().unwrap();
    cache.set("pear", &40, None).await.unwrap();
    cache.set("fig", "another type", None).await.unwrap();
    server.command::<()>(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    printed(&guest, "batch on a full store", GuestRun::default()).await;
}
