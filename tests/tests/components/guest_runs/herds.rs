//! Claims to compute an entry, made by guests.

use bellwether::cache::{CacheSettings, Found, Herd};
use bellwether::store::StoreBuilder;
use bellwether_tests::Server;

use super::*;

/// Returns a runtime with a memory store, and one with a Redis store.
async fn both() -> (Server, [(Runtime, Guest); 2]) {
    let server = Server::start().unwrap();
    let store = StoreBuilder::new(server.url()).response_timeout(Duration::from_secs(10));
    let on_server = load(builder().store(store)).await;
    (server, [probe().await, on_server])
}

#[tokio::test]
async fn herd_of_guests_computes_once() {
    let (_server, runtimes) = both().await;
    for (_, guest) in &runtimes {
        let runs = (0..4).map(|_| run(guest, "herd once a 16"));
        let ran = futures_util::future::join_all(runs).await;
        let computed: Vec<_> = ran.iter().map(|ran| ran.lines()[0]).filter(|line| *line == "1 computed, 16 have it").collect();
        assert_eq!(computed.len(), 1, "{ran:?}");
        assert!(ran.iter().filter(|ran| ran.lines() == ["0 computed, 16 have it"]).count() == 3, "{ran:?}");
    }
}

#[tokio::test]
async fn guest_that_ends_in_any_way_abandons_its_claim() {
    let (_server, runtimes) = both().await;
    for (runtime, guest) in &runtimes {
        let ran = run(guest, "herd hold-and trap a").await;
        assert!(matches!(ran.end, Err(GuestError::Trapped { .. })), "{ran:?}");
        let deadline = CallLimits::default().deadline(Duration::from_millis(300));
        let ran = run_under(runtime, "herd hold-and loop b", within(deadline)).await;
        assert!(matches!(ran.end, Err(GuestError::Deadline { .. })), "{ran:?}");
        run(guest, "herd drop c").await.lines();
        runtime.wait_idle().await;
        for name in ["a", "b", "c"] {
            assert_eq!(run(guest, &format!("herd look {name} 0")).await.lines(), ["fill Ok(true)"]);
            assert_eq!(run(guest, &format!("herd look {name} 0")).await.lines(), ["hit [1]"]);
        }
    }
}

#[tokio::test]
async fn guest_waits_for_the_vacancy_of_another_runtime() {
    let server = Server::start().unwrap();
    let [(_one, here), (two, _there)] = [load(builder().store(server.url())).await, load(builder().store(server.url())).await];
    let cache = two.caches().cache("a").open().unwrap();
    let Ok(Found::Vacant(vacancy)) = cache.lookup::<u8>("key", Duration::ZERO).await else { panic!() };
    assert_eq!(run(&here, "herd look a 0").await.lines(), ["busy"]);
    assert_eq!(run(&here, "herd look a 50").await.lines(), ["busy"]);
    let waiting = run(&here, "herd look a 60000");
    let filling = async {
        until("the wait", async || server.command::<Vec<String>>(&["PUBSUB", "CHANNELS"]).unwrap() == ["cache:a:key"]).await;
        assert!(vacancy.fill(&9, None).await.unwrap());
    };
    let (waited, ()) = tokio::join!(waiting, filling);
    assert_eq!(waited.lines(), ["hit [9]"]);
}

#[tokio::test]
async fn delete_voids_the_computation() {
    let (_server, runtimes) = both().await;
    for (_, guest) in &runtimes {
        assert_eq!(
            run(guest, "herd void a").await.lines(),
            [
                "delete Ok(false)",
                "fill Ok(false)",
                "get Ok(None)",
                "exists Ok(false)",
                "fill true",
                "fill Ok(true)",
                "fill Ok(false)",
                "get Ok(Some([2]))"
            ]
        );
    }
}

#[tokio::test]
async fn computation_failure_is_remembered_for_a_while() {
    let (_server, runtimes) = both().await;
    for (runtime, guest) in &runtimes {
        assert_eq!(run(guest, "herd fail a").await.lines(), ["fail Ok(true)", "fail Ok(false)", "failed no luck"]);
        assert_eq!(run(guest, "herd look a 60000").await.lines(), ["failed no luck"]);
        let cache = runtime.caches().cache("a").open().unwrap();
        assert!(matches!(cache.lookup::<u8>("key", Duration::ZERO).await, Ok(Found::Failed(why)) if why == "no luck"));
    }
}

#[tokio::test]
async fn computation_failure_is_handled_as_the_platform_configures() {
    let (_server, runtimes) = both().await;
    for (runtime, guest) in &runtimes {
        let ran = run(guest, "herd failed a 2000").await;
        assert_eq!(ran.lines(), ["failed Ok(None)", "fill Ok(true)", "failed Ok(None)", "get Ok(Some([1]))"]);
        // A reported vacancy no longer counts, so the guest can get the next one.
        let limits = CallLimits::default().resources(2);
        assert_eq!(run_under(runtime, "herd failed-often b 10", within(limits)).await.lines(), ["failed 10 times"]);
    }
    let (_runtime, guest) = load(builder().cache_defaults(remembers_failures())).await;
    assert_eq!(run(&guest, "herd failed a 2000").await.lines(), ["failed Ok(None)", "kept 1024 of 2000"]);
}

/// Returns settings that remember failures for an hour, and keep claims as long without a renewal.
fn remembers_failures() -> CacheSettings {
    let hour = Duration::from_hours(1);
    CacheSettings::default().cache_failures(hour).herd(Herd { herd_timeout: hour, extend_timeout: hour })
}

#[tokio::test]
async fn vacancy_is_abandoned_if_its_failure_cannot_be_stored() {
    let (runtime, _keeps_the_code) = load(builder().cache_defaults(remembers_failures())).await;
    let limits = CallLimits::default().bytes(1_000);
    let ran = run_under(&runtime, "herd failed a 2000", within(limits)).await;
    let refused = "failed Err(Error::Limit(\"bytes of arguments in flight: at most 1000 are allowed at once (`bytes`)\"))";
    assert_eq!(ran.lines(), [refused, "fill Ok(true)", "failed Ok(None)", "get Ok(Some([1]))"]);

    let server = Server::start().unwrap();
    let (_runtime, guest) = load(builder().store(server.url()).cache_defaults(remembers_failures())).await;
    for n in 0..10 {
        let ran = run(&guest, &format!("herd failed-cancelled {n}")).await;
        assert!(["noted", "given up"].contains(&ran.lines()[0]), "{ran:?}");
    }
}

#[tokio::test]
async fn one_reader_of_a_herd_cache_gets_the_claim() {
    let (_server, runtimes) = both().await;
    for (_, guest) in &runtimes {
        assert_eq!(
            run(guest, "herd stale a").await.lines(),
            ["the value, then none", "others Some([1])", "many Ok([Some([1]), None])", "set Ok(())", "get Some([2])"]
        );
        let ran = run(guest, "herd options 0 1").await;
        assert_eq!(ran.lines(), ["Err(Error::Invalid(\"the herd-timeout is under 1 ms: give at least 1 ms\"))"]);
        let ran = run(guest, "herd options 1 0").await;
        assert_eq!(ran.lines(), ["Err(Error::Invalid(\"the extend-timeout is under 1 ms: give at least 1 ms\"))"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vacancy_that_a_guest_did_not_receive_goes_to_the_next_reader() {
    let server = Server::start().unwrap();
    let (runtime, guest) = load(builder().store(server.url())).await;
    let left = run(&guest, "herd leave a").await;
    let key = left.lines()[0];
    let hour = Duration::from_hours(1);
    let herd = Some(Herd { herd_timeout: hour, extend_timeout: hour });
    let cache = runtime.caches().cache("a").herd(herd).open().unwrap();
    assert!(cache.exists(key).await.unwrap());
    until("the claim to recompute the entry", async || cache.get::<u8>(key).await.unwrap().is_none()).await;
    assert_eq!(cache.get::<u8>(key).await.unwrap(), Some(1), "the entry should be claimed by the previous read");
}

#[tokio::test]
async fn vacancies_count_as_resources() {
    let (runtime, guest) = probe().await;
    let limits = CallLimits::default().resources(4);
    let ran = run_under(&runtime, "herd many a 10", within(limits)).await;
    let refused =
        "3 taken, then Error::Limit(\"open locks, guards, caches and vacancies: at most 4 are allowed at once (`resources`)\")";
    assert_eq!(ran.lines(), [refused]);
    // The rejected vacancy was not claimed.
    runtime.wait_idle().await;
    assert_eq!(run(&guest, "herd many a 10").await.lines(), ["10 taken"]);
}
