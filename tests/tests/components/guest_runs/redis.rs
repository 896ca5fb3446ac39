//! Guests in several runtimes that share a Redis server.

use bellwether::store::StoreBuilder;
use bellwether_tests::Server;

use super::*;

/// Returns a runtime with its own connections, like another process.
async fn on(server: &Server) -> (Runtime, Guest) {
    load(builder().store(server.url())).await
}

#[tokio::test]
async fn guest_has_the_same_results_on_a_server_as_in_memory() {
    let server = Server::start().unwrap();
    let (_runtime, guest) = on(&server).await;
    let (_memory, in_memory) = probe().await;
    for doing in
        ["lock life a", "lock hand-over a", "lock cancel a", "cache life a", "cache many b", "cache null c", "cache content d"]
    {
        assert_eq!(run(&guest, doing).await.lines(), run(&in_memory, doing).await.lines(), "{doing}");
    }
    assert_eq!(run(&guest, "cache concurrent e 1000").await.lines(), ["set 1000", "get 1000"]);
    assert_eq!(run(&guest, "lock queue f 50").await.lines(), ["50 different fences"]);
}

#[tokio::test]
async fn guests_of_two_runtimes_exclude_each_other_and_share_entries() {
    let server = Server::start().unwrap();
    let ((one, here), (_two, there)) = (on(&server).await, on(&server).await);
    assert_eq!(run(&here, "cache set pages key value").await.lines(), ["Ok(())"]);
    assert!(run(&there, "cache get pages key").await.lines()[0].starts_with("Ok(Some("));

    let token = run(&here, "lock hand-out a").await.lines()[0].to_owned();
    assert_eq!(run(&there, "lock try a").await.lines(), ["Ok(false)"]);
    let waiting = run(&there, "lock wait a forever");
    let releasing = async {
        until("the wait", async || server.command::<Vec<String>>(&["PUBSUB", "CHANNELS"]).unwrap().len() == 1).await;
        one.locks().lock("a").adopt(&token).await.unwrap().release().await.unwrap();
    };
    let (waited, ()) = tokio::join!(waiting, releasing);
    assert_eq!(waited.lines(), ["Ok(true)"]);
}

#[tokio::test]
async fn guest_that_traps_leaves_no_lock_on_the_server() {
    let server = Server::start().unwrap();
    let (runtime, guest) = on(&server).await;
    assert!(matches!(run(&guest, "lock hold-and trap held").await.end, Err(GuestError::Trapped { .. })));
    runtime.wait_idle().await;
    assert_eq!(server.command::<u64>(&["EXISTS", "held"]).unwrap(), 0);
}

#[tokio::test]
async fn guest_is_notified_when_its_lock_is_broken() {
    let server = Server::start().unwrap();
    let (_runtime, guest) = on(&server).await;
    let breaking = until("the lock", async || server.command::<u64>(&["DEL", "broken"]).unwrap() == 1);
    let (ran, ()) = tokio::join!(run(&guest, "lock broken broken"), breaking);
    assert_eq!(ran.lines(), ["held", "lost, release Err(Error::NotHeld)"]);
}

#[tokio::test]
async fn guest_gets_an_error_if_the_server_does_not_answer_in_time() {
    let server = Server::start().unwrap();
    let store = StoreBuilder::new(server.url()).response_timeout(Duration::from_millis(300));
    let (_runtime, guest) = load(builder().store(store)).await;
    server.pause().unwrap();
    let ran = run(&guest, "cache get a key").await;
    assert!(ran.lines()[0].starts_with("Err(Error::Unavailable(\"the store redis://127.0.0.1:"), "{ran:?}");
    server.resume().unwrap();
    // The recovery is noticed in the background.
    until("an answer", async || run(&guest, "cache get a key").await.lines() == ["Ok(None)"]).await;
}

#[tokio::test]
async fn guest_call_counts_until_its_result_is_taken() {
    let server = Server::start().unwrap();
    let (runtime, _keeps_the_code) = on(&server).await;
    let limits = CallLimits::default().calls(20);
    let ran = run_under(&runtime, "misbehave hoard 20", within(limits)).await;
    assert_eq!(ran.lines(), ["refused 0 and 20"]);
}

/// Each call takes several steps here, because a connection must be opened and a script loaded.
#[tokio::test]
async fn guest_calls_continue_while_it_computes() {
    let server = Server::start().unwrap();
    let store = StoreBuilder::new(server.url()).response_timeout(Duration::from_secs(1));
    let (_runtime, guest) = load(builder().store(store)).await;
    server.command::<u64>(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
    let mut running = Box::pin(run(&guest, "cache compute a 3000"));
    tokio::select! {
        ran = &mut running => panic!("the call was sent only after the end of the guest: {ran:?}"),
        () = until("the entry", async || server.command::<u64>(&["EXISTS", "cache:a:key"]).unwrap() == 1) => {}
    }
    assert_eq!(running.await.lines(), ["set Ok(()), lookup true"]);
}

#[tokio::test]
async fn batch_calls_refuse_what_no_quota_would_limit() {
    let server = Server::start().unwrap();
    let (_runtime, guest) = on(&server).await;
    let ran = run(&guest, "batch fill-twice").await;
    assert!(
        matches!(ran.lines()[..], [twice, "Ok(false)"] if twice.contains("Invalid(\"a vacancy is in the list twice")),
        "{ran:?}"
    );
}
