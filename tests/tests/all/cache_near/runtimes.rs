//! Copies in a process whose runtime runs only during its calls.

use std::time::Duration;

use bellwether::Caches;
use bellwether::store::StoreBuilder;
use bellwether_tests::{Server, until};

#[test]
fn copy_is_not_served_while_its_tracking_stands_still() {
    let (server, runtime) = (Server::start().unwrap(), crate::fixtures::runtime());
    let store = runtime.block_on(StoreBuilder::new(server.url()).open()).unwrap();
    let cache = Caches::new(store).cache("rights").near(true).open().unwrap();
    let get = || runtime.block_on(cache.get::<bool>("key")).unwrap();
    runtime.block_on(cache.set("key", &true, None)).unwrap();
    until("a copy", || {
        let hits = server.info("keyspace_hits")?;
        Ok(get().filter(|_| server.info("keyspace_hits").unwrap() == hits))
    })
    .unwrap();
    assert!(server.command::<bool>(&["DEL", "cache:rights:key"]).unwrap());
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(get(), None);
}
