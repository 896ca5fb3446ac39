//! Envoy in front of one server, of shards, and of a server for each prefix.

use bellwether_tests::Envoy;
use futures_util::future::join_all;

use super::*;

fn two_servers() -> [Server; 2] {
    [(); 2].map(|()| Server::start().unwrap())
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Envoy's build for Linux")]
async fn held_lock_behind_another_route_is_refused_to_a_busy_process() {
    let [main, billing] = two_servers();
    let envoy = Envoy::start(&[&main], &[("billing:", &billing)]).unwrap();
    let _holder = Locks::new(open(&billing.url()).await).lock("billing:run").acquire().await.unwrap();
    let locks = Locks::new(open(&envoy.url()).await);
    for round in 0..20 {
        let names: Vec<_> = (0..16).map(|number| format!("order:{round}:{number}")).chain(["billing:run".into()]).collect();
        let tried = join_all(names.iter().map(async |name| locks.lock(name).try_acquire().await.unwrap())).await;
        assert_eq!(tried.iter().map(Option::is_some).collect::<Vec<_>>(), [[true; 16].as_slice(), &[false]].concat());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Envoy's build for Linux")]
async fn names_of_one_lock_have_to_lead_to_one_server() {
    let [main, billing] = two_servers();
    let envoy = Envoy::start(&[&main], &[("billing:", &billing)]).unwrap();
    let locks = Locks::new(open(&envoy.url()).await);
    let take = async |names: [&str; 2]| locks.multi_lock(names).acquire_within(PATIENCE).await;
    take(["account", "order"]).await.unwrap().unwrap().release().await.unwrap();
    for names in [["account", "billing:run"], ["a:{7}", "billing:{7}"]] {
        assert!(matches!(take(names).await, Err(Error::Invalid(Invalid::Apart { .. }))), "{names:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Envoy's build for Linux")]
async fn scripts_reach_every_shard() {
    let [one, other] = two_servers();
    let envoy = Envoy::start(&[&one, &other], &[]).unwrap();
    let store = open(&envoy.url()).await;
    let (locks, cache) = (Locks::new(store.clone()), Caches::new(store).cache("c").open().unwrap());
    let names: Vec<_> = (0..40).map(|number| format!("job-{number}")).collect();
    for name in &names {
        locks.lock(name).try_acquire().await.unwrap().unwrap().release().await.unwrap();
    }
    cache.get_or_insert_many_with(&names, |missing| async move { vec![1; missing.len()] }).await.unwrap();
    assert_eq!(cache.get_many::<u8, _>(&names).await.unwrap(), [Some(1); 40]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Envoy's build for Linux")]
async fn scan_is_complete_or_refused() {
    let [one, other] = two_servers();
    let routed = Envoy::start(&[&one], &[("cache:routed:", &other)]).unwrap();
    let sharded = Envoy::start(&[&one, &other], &[]).unwrap();
    for (envoy, name, refusal) in
        [(&routed, "c", None), (&routed, "routed", Some("another server")), (&sharded, "c", Some("several servers"))]
    {
        let cache = Caches::new(open(&envoy.url()).await).cache(name).open().unwrap();
        cache.set_many((0..20).map(|number| (number.to_string(), number)), None).await.unwrap();
        match (cache.clear().await, refusal) {
            (Ok(20), None) => {}
            (Err(error), Some(words)) if error.to_string().contains(words) && !error.is_transient() => {}
            (cleared, _) => panic!("{name}: {cleared:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Envoy's build for Linux")]
async fn loss_of_the_server_behind_the_proxy_passes() {
    let mut server = Server::start().unwrap();
    let envoy = Envoy::start_with_timeout(&[&server], &[], SECOND).unwrap();
    let lock = Locks::new(open(&envoy.url()).await).lock("job").lease(600 * SECOND);
    lock.acquire().await.unwrap().release().await.unwrap();
    // The server runs this attempt after the proxy has given up on it.
    server.pause().unwrap();
    assert!(lock.try_acquire().await.unwrap_err().is_transient());
    server.resume().unwrap();
    lock.acquire_within(PATIENCE).await.unwrap().expect("the attempt has left a lock behind").release().await.unwrap();

    server.kill();
    let mut waiter = Box::pin(lock.acquire());
    timeout(SECOND, &mut waiter).await.expect_err("the waiter has given up");
    server.restart().unwrap();
    timeout(PATIENCE, waiter).await.unwrap().unwrap().release().await.unwrap();
}
