//! Servers that answer but cannot serve requests for the moment.

use super::*;

/// Opens a store with a long response timeout.
async fn store_with_long_timeout(url: &str) -> Arc<dyn Store> {
    StoreBuilder::new(url).connect_timeout(LIMIT).response_timeout(10 * LIMIT).open().await.unwrap()
}

/// Runs an action after a while, in parallel to the test.
fn later(after: Duration, action: impl FnOnce() + Send + 'static) -> std::thread::JoinHandle<()> {
    std::thread::spawn(move || {
        std::thread::sleep(after);
        action();
    })
}

#[tokio::test]
async fn replica_that_becomes_the_primary_is_waited_for() {
    let primary = Server::start().unwrap();
    let replica = Server::start_with(ServerOptions::following(primary.port())).unwrap();
    let (store, impatient_store) = (store_with_long_timeout(&replica.url()).await, open(&replica.url()).await);
    // The first call waits until its timeout. Later ones fail at once with the same error.
    outage(impatient_store.set(&[entry("key")], None).await);
    let ((), took) = timed_slowly(async {
        for _ in 0..20 {
            outage(impatient_store.set(&[entry("key")], None).await);
            assert_eq!(impatient_store.get("key").await.unwrap(), None, "a replica should serve reads");
        }
    })
    .await;
    assert!(took < LIMIT, "{took:?}");
    let replica = Arc::new(replica);
    let theirs = replica.clone();
    let promoted = later(3 * LIMIT, move || theirs.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap());
    let token = Token::random().unwrap();
    let (lock, one, other) = (lock("lock"), entry("one"), [entry("other")]);
    let (set, many, attempt) = tokio::join!(
        store.set(std::slice::from_ref(&one), None),
        store.set(&other, None),
        store.acquire(&lock, &token, Some(ms(60_000)))
    );
    set.unwrap();
    many.unwrap();
    assert!(matches!(attempt.unwrap(), Attempt::Acquired { .. }));
    impatient_store.set(std::slice::from_ref(&one), None).await.unwrap();
    promoted.join().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_name_that_still_leads_to_the_old_primary_is_waited_for() {
    let old = Server::start().unwrap();
    let new = Server::start().unwrap();
    let name = Arc::new(Proxy::start(old.port()).unwrap());
    let store = store_with_long_timeout(&name.url()).await;
    store.set(&[entry("before")], None).await.unwrap();
    old.command::<()>(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]).unwrap();
    let (led, port) = (name.clone(), new.port());
    let moved = later(2 * LIMIT, move || led.lead_to(port));
    store.set(&[entry("after")], None).await.unwrap();
    assert!(new.command::<bool>(&["EXISTS", "after"]).unwrap());
    moved.join().unwrap();
}

#[tokio::test]
async fn server_that_loads_its_data_is_waited_for_once() {
    let config = ServerOptions::default()
        .with(&["enable-debug-command", "local"])
        .with(&["key-load-delay", "20000"])
        .with(&["rdbcompression", "no"]);
    let server = Server::start_with(config.with(&["loading-process-events-interval-bytes", "1024"])).unwrap();
    let (store, impatient_store) = (store_with_long_timeout(&server.url()).await, open(&server.url()).await);
    // The server answers after each of these, and would need a minute for all.
    let entries: Vec<_> = (0..3000).map(|n| Entry { key: format!("key-{n}"), bytes: vec![b'x'; 1024].into() }).collect();
    store.set(&entries, None).await.unwrap();
    let mut connection = server.connection().unwrap();
    let mut reloading = server.connection().unwrap();
    reloading.set_read_timeout(Some(PATIENCE)).unwrap();
    let reload = later(Duration::ZERO, move || redis::cmd("DEBUG").arg("RELOAD").exec(&mut reloading).unwrap());
    until("the server to load its data", || Ok(redis::cmd("PING").query::<String>(&mut connection).err())).unwrap();
    assert!(matches!(outage(impatient_store.get("key-1").await), UnavailableReason::Passing(_)));
    let (second, took) = timed_slowly(impatient_store.get("key-1")).await;
    outage(second);
    assert!(took < LIMIT / 2, "{took:?}");
    let (value, ()) = tokio::join!(store.get("key-1"), async {
        sleep(2 * LIMIT).await;
        server.command::<()>(&["CONFIG", "SET", "key-load-delay", "0"]).unwrap();
    });
    assert!(value.unwrap().is_some());
    reload.join().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_with_too_many_clients_is_waited_for() {
    let server = Server::start().unwrap();
    let store = store_with_long_timeout(&server.url()).await;
    let mut connection = server.connection().unwrap();
    let mut command = |words: &[&str]| redis::cmd(words[0]).arg(&words[1..]).exec(&mut connection).unwrap();
    command(&["CONFIG", "SET", "maxclients", "1"]);
    command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    let (lock, token) = (lock("lock"), Token::random().unwrap());
    let begun = Instant::now();
    let (got, attempt, ()) = tokio::join!(store.get("key"), store.acquire(&lock, &token, None), async {
        sleep(LIMIT).await;
        command(&["CONFIG", "SET", "maxclients", "100"]);
    });
    assert_eq!(got.unwrap(), None);
    assert!(matches!(attempt.unwrap(), Attempt::Acquired { .. }));
    assert!(begun.elapsed() >= LIMIT, "the server had room for all clients, so this test shows nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_repetition_of_a_request_does_not_close_the_connection() {
    let nowhere = bellwether_tests::process::free_port().unwrap();
    let options = ServerOptions::following(nowhere);
    let server = Arc::new(Server::start_with(options).unwrap());
    server.command::<()>(&["CONFIG", "SET", "replica-serve-stale-data", "no"]).unwrap();
    let store = StoreBuilder::new(server.url()).response_timeout(4 * LIMIT).open().await.unwrap();
    // The server refuses the request again and again, and answers the last repetition after the request's time.
    let theirs = server.clone();
    let stalled = later(3 * LIMIT, move || {
        theirs.pause().unwrap();
        std::thread::sleep(LIMIT * 3 / 2);
        theirs.resume().unwrap();
    });
    assert!(matches!(outage(store.is_locked(&lock("lock")).await), UnavailableReason::Passing(_)));
    stalled.join().unwrap();
    server.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    assert_eq!(store.get("key").await.unwrap(), None);
    let clients: String = server.command(&["CLIENT", "LIST"]).unwrap();
    let age = clients.lines().find(|client| client.contains("cmd=get")).unwrap().split(" age=").nth(1).unwrap();
    assert!(age.split(' ').next().unwrap().parse::<u64>().unwrap() >= 3, "the connection is new: {clients}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusal_of_a_replica_is_reported_if_no_time_is_left_to_connect_again() {
    let nowhere = bellwether_tests::process::free_port().unwrap();
    let replica = Server::start_with(ServerOptions::following(nowhere)).unwrap();
    let link = Proxy::start(replica.port()).unwrap();
    let store = StoreBuilder::new(link.url()).connect_timeout(5 * LIMIT).response_timeout(5 * LIMIT).open().await.unwrap();
    // The refusal takes three fifths of the request's time, and a new connection would take as long.
    link.delay(LIMIT * 3 / 2);
    let why = outage(store.set(&[entry("key")], None).await);
    assert!(matches!(why, UnavailableReason::ReadOnly), "{why:?}");
}
