//! Near caches whose connection for invalidation messages ends.

use super::*;

#[test]
fn invalidations_arrive_after_the_listening_runtime_has_ended() {
    let runtime = || tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (first, second) = (runtime(), runtime());
    let server = Server::start().unwrap();
    let there = second.block_on(cache(&server.url(), false, OLD));
    let here = first.block_on(cache(&server.url(), true, OLD));
    second.block_on(there.set("a", &1, None)).unwrap();
    first.block_on(wait_for_copy(&here, "a", &[&server]));
    assert_eq!(second.block_on(read(&here, "a")), Some(1));
    drop(first);
    second.block_on(async {
        there.set("a", &2, None).await.unwrap();
        wait_for_value(&here, "a", Some(2)).await;
        wait_for_copy(&here, "a", &[&server]).await;
        there.set("a", &3, None).await.unwrap();
        wait_for_value(&here, "a", Some(3)).await;
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_during_a_lost_connection_is_not_missed() {
    let server = Server::start().unwrap();
    let (here, there) = near_and_plain(&server.url()).await;
    for value in 0..20 {
        there.set("a", &value, None).await.unwrap();
        wait_for_copy(&here, "a", &[&server]).await;
        // Both clients lose all connections, those for requests and those for invalidation messages.
        server.command::<u64>(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]).unwrap();
        let end = Instant::now() + PATIENCE;
        while there.set("a", &(value + 100), None).await.is_err() {
            assert!(Instant::now() < end, "no new connection is made");
        }
        wait_for_value(&here, "a", Some(value + 100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_without_a_copy_are_read_while_writes_are_paused() {
    let server = Server::start().unwrap();
    let (here, there) = near_and_plain(&server.url()).await;
    there.set_many((0..10).map(|number| (number.to_string(), number)), None).await.unwrap();
    wait_for_copy(&here, "0", &[&server]).await;
    server.command::<()>(&["CLIENT", "PAUSE", "60000", "WRITE"]).unwrap();
    for number in 1..10 {
        assert_eq!(read(&here, &number.to_string()).await, Some(number));
    }
}
