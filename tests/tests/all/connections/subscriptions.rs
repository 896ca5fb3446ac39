//! Subscriptions that come and go, as with ever new names.

use bellwether::names::{LockKeys, Prefix};
use bellwether_tests::{Cluster, until};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_that_end_in_a_cluster_do_not_disturb_later_ones() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let node = cluster.primary_of("{slot}").unwrap();
    let store = StoreBuilder::new(cluster.url()).open().await.unwrap();
    let lock = |name: &str| LockKeys::new(&Prefix::default(), &format!("{{slot}}{name}")).unwrap();
    let subscriber =
        || node.command::<String>(&["CLIENT", "LIST", "TYPE", "pubsub"]).unwrap().split(' ').next().map(str::to_owned);
    let _stays = store.watch(&lock("stays")).await.unwrap();
    let first = subscriber();
    for round in 0..3 {
        for number in 0..334 {
            store.watch(&lock(&format!("{round}-{number}"))).await.unwrap();
        }
        let channels = || node.command::<Vec<String>>(&["PUBSUB", "SHARDCHANNELS"]);
        until("the subscriptions to end", || Ok((channels()?.len() == 1).then_some(()))).unwrap();
    }
    assert_eq!(subscriber(), first, "the connection was replaced");
}
