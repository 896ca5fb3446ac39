//! Batches and large joins on real servers, and within grants and quotas.

use std::collections::HashSet;
use std::time::Duration;

use bellwether::cache::{CacheLimits, CachePolicy};
use bellwether::runtime::{GuestPolicy, TenantQuotas};
use bellwether_tests::{Cluster, Server};
use futures_util::future::join_all;

use super::*;

async fn load(builder: RuntimeBuilder) -> (Runtime, Guest) {
    let runtime = builder.build().await.unwrap();
    let guest = runtime.load(compiled("test-sdk")).unwrap();
    (runtime, guest)
}

/// What a guest that succeeds prints.
async fn printed(guest: &Guest, subject: &str, given: GuestRun) -> String {
    let ran = tokio::time::timeout(Duration::from_mins(2), run(guest, [subject], given)).await.expect("the guest does not end");
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""), "{subject}");
    ran.stdout
}

fn within(quotas: Quotas) -> GuestRun {
    GuestRun::default().limits(GuestLimits { quotas, ..GuestLimits::default() })
}

#[tokio::test]
async fn batches_and_joins_work_on_every_store() {
    let (server, cluster) = (Server::start().unwrap(), Cluster::start().unwrap());
    for store in ["memory:".to_owned(), server.url(), cluster.url()] {
        let (_runtime, guest) = load(builder().store(store)).await;
        let joins = ["joined gets", "joined gets of one cache", "joined gets that are given up", "joined gets of a stale entry"];
        for subject in ["batches", "failing batches", "vacancies of batches"].into_iter().chain(joins) {
            printed(&guest, subject, GuestRun::default()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_overlap_compute_each_entry_once_for_each_tenant() {
    let (server, cluster) = (Server::start().unwrap(), Cluster::start().unwrap());
    for store in [server.url(), cluster.url()] {
        let (mut hosts, mut guests) = (Vec::new(), [Vec::new(), Vec::new()]);
        for _ in 0..2 {
            let runtime = builder().store(&*store).build().await.unwrap();
            for (id, guests) in ["a", "b"].into_iter().zip(&mut guests) {
                let tenant = runtime.tenant(id, GuestPolicy::default().grant(Grant::all())).unwrap();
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
                tenant.caches().open("overlapping", None).unwrap().clear().await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn batch_is_refused_beyond_its_grant_and_limits() {
    let (runtime, guest) = load(builder()).await;
    let limits = CacheLimits { batch_entries: 99, ..CacheLimits::default() };
    let (_small, limited) = load(builder().cache_policy(CachePolicy { limits, ..CachePolicy::default() })).await;
    for (guest, given, why) in [
        (&guest, GuestRun::default().grant(Grant::none()), "not granted"),
        (&guest, within(Quotas { resources: 100, ..Quotas::default() }), "at most 100"),
        (&guest, within(Quotas { bytes: 1_000, ..Quotas::default() }), "at most 1000"),
        (&limited, GuestRun::default(), "at most 99"),
    ] {
        let ran = run(guest, ["batch of a hundred"], given).await;
        assert!(ran.status == 1 && ran.stderr.contains(why), "{why}: {ran:?}");
    }
    let enough = within(Quotas { resources: 101, calls: 1, ..Quotas::default() });
    assert_eq!(printed(&guest, "batch of a hundred", enough).await, "100 values\n");
    assert!(runtime.caches().open("hundred", None).unwrap().exists("99").await.unwrap());
}

#[tokio::test]
async fn batch_returns_values_that_its_tenant_may_not_store() {
    let runtime = builder().build().await.unwrap();
    let quotas = TenantQuotas::default().write_bytes(10, Duration::from_hours(1));
    let tenant = runtime.tenant("a", GuestPolicy::default().grant(Grant::all()).tenant_quotas(quotas)).unwrap();
    let guest = tenant.load(compiled("test-sdk")).await.unwrap();
    assert_eq!(printed(&guest, "batch of a hundred", GuestRun::default()).await, "100 values\n");
    assert!(!tenant.caches().open("hundred", None).unwrap().exists("99").await.unwrap());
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
    let (_runtime, guest) = load(builder().store(server.url())).await;
    // The guest's own memory and that for its reads are far less than the 60 MB of all values.
    let limits = GuestLimits { memory: 24 << 20, ..GuestLimits::default() };
    assert_eq!(printed(&guest, "joined gets of large values", GuestRun::default().limits(limits)).await, "300 0\n");
    let few_calls = within(Quotas { calls: 50, ..Quotas::default() });
    // The first eight gets of a join are not joined. Each of them can end, and make room, while the others are started.
    let counts = printed(&guest, "joined gets of large values", few_calls).await;
    assert!((50..=58).any(|values| counts == format!("{values} {}\n", 300 - values)), "{counts}");
    let one_resource = within(Quotas { resources: 1, ..Quotas::default() });
    assert_eq!(printed(&guest, "joined gets of large values", one_resource).await, "300 0\n");
}

#[tokio::test]
async fn joined_gets_of_small_values_need_no_memory_for_all() {
    let limits = GuestLimits { memory: 32 << 20, ..GuestLimits::default() };
    let server = Server::start().unwrap();
    for store in ["memory:".to_owned(), server.url()] {
        let (_runtime, guest) = load(builder().store(store)).await;
        printed(&guest, "joined gets of small values", GuestRun::default().limits(limits.clone())).await;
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
        let tenant = runtime.tenant(id, GuestPolicy::default().grant(Grant::all()).tenant_quotas(quotas)).unwrap();
        let guest = tenant.load(compiled("test-sdk")).await.unwrap();
        printed(&guest, "joined gets of one cache", GuestRun::default()).await;
        assert!(requests.contains(&tenant.usage().requests), "{id}: {:?}", tenant.usage());
    }
}

#[tokio::test]
async fn batch_computes_a_value_of_another_type_that_it_cannot_replace() {
    let server = Server::start().unwrap();
    let (runtime, guest) = load(builder().store(server.url())).await;
    let cache = runtime.caches().open("full", None).unwrap();
    cache.set("pear", &40, None).await.unwrap();
    cache.set("fig", "another type", None).await.unwrap();
    server.command::<()>(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    printed(&guest, "batch on a full store", GuestRun::default()).await;
}
