//! Components that were built with an earlier version of the WIT.

use bellwether::runtime::StageOptions;

use super::*;

/// Returns a runtime with the guest for version 0.1.0.
async fn old() -> (Runtime, Guest) {
    let runtime = builder().build().await.unwrap();
    let guest = unlisted(&runtime, granted()).load(compiled("test-v0-1")).await.unwrap();
    (runtime, guest)
}

#[tokio::test]
async fn guest_of_0_1_0_uses_locks() {
    let (runtime, guest) = old().await;
    assert_eq!(
        run(&guest, "lock").await.lines(),
        [
            "locked Ok(false)",
            "again Ok(false)",
            "held Ok(true)",
            "extend Ok(())",
            "over a lease Ok(true)",
            "renew Ok(())",
            "held after the hand-over Ok(false)",
            "fence rises true",
            "release Ok(())",
            "adopt again Err(Error::NotHeld)",
            "after a drop Ok(true)",
            "no retry true",
        ]
    );
    runtime.wait_idle().await;
    assert!(!is_held(&runtime.locks(), "old").await);
}

#[tokio::test]
async fn guest_of_0_1_0_uses_caches() {
    let (_runtime, guest) = old().await;
    let ran = run(&guest, "cache").await;
    assert_eq!(
        ran.lines(),
        [
            "set Ok(())",
            "get Ok(Some([1]))",
            "ttl true",
            "set many Ok(())",
            "get many Ok([Some([2]), None])",
            "delete many Ok(1)",
            "exists Ok(false)",
            "delete Ok(true)",
            "delete pattern Ok(0)",
            "fill Ok(true)",
        ]
    );
}

#[tokio::test]
async fn guests_of_0_2_0_use_everything_also_beside_the_sdk() {
    for name in ["test-v0-2", "test-v0-2-sync", "test-v0-2-with-sdk"] {
        let runtime = builder().build().await.unwrap();
        let guest = unlisted(&runtime, granted()).load(bellwether_tests::component(name).unwrap()).await.unwrap();
        assert_eq!(run(&guest, "").await.lines(), ["works"], "{name}");
    }
    for (name, contract) in [("test-v0-2", "bellwether:core@0.2.0"), ("test-v0-2-sync", "bellwether:sync@0.2.0")] {
        let info = bellwether::runtime::ComponentInfo::read(bellwether_tests::component(name).unwrap()).unwrap();
        assert_eq!(info.contracts(), [contract]);
    }
}

#[tokio::test]
async fn guests_of_0_2_1_use_everything() {
    for (name, contract) in [("test-v0-2-1", "bellwether:core@0.2.1"), ("test-v0-2-1-sync", "bellwether:sync@0.2.1")] {
        let file = bellwether_tests::component(name).unwrap();
        assert_eq!(bellwether::runtime::ComponentInfo::read(&file).unwrap().contracts(), [contract]);
        let server = bellwether_tests::Server::start().unwrap();
        for store in ["memory:".to_owned(), server.url()] {
            let runtime = builder().store(store).build().await.unwrap();
            let guest = unlisted(&runtime, granted()).load(&file).await.unwrap();
            assert_eq!(run(&guest, "").await.lines(), ["works"], "{name}");
        }
    }
}

#[tokio::test]
async fn guests_of_both_versions_exclude_each_other_and_share_a_grant() {
    let (runtime, guest) = old().await;
    let new = load_under(&runtime, granted()).await;
    let token = run(&new, "lock hand-out old").await.lines()[0].to_owned();
    let ran = run(&guest, "lock").await;
    assert_eq!(ran.stdout.lines().next(), Some("locked Ok(true)"));
    assert!(matches!(ran.end, Err(GuestError::Trapped { .. })), "the guest should not get the lock: {ran:?}");
    assert_eq!(run(&new, &format!("lock adopt old {token}")).await.lines(), ["adopted, released Ok(())"]);

    let without_rights = unlisted(&runtime, GuestPolicy::default()).load(compiled("test-v0-1")).await.unwrap();
    let refused = run(&without_rights, "lock").await;
    assert!(matches!(refused.end, Err(GuestError::Trapped { .. })) && refused.stderr.contains("Denied"), "{refused:?}");
}

#[tokio::test]
async fn stages_of_0_1_0_are_loaded() {
    let stages = compiled("test-stages-v0-1");
    let runtime = builder().stage_with("old", stages, StageOptions::default()).build().await.unwrap();
    let cache = runtime.caches().cache("pages").identity("old").serializer("old").compressor("old").open().unwrap();
    cache.set("key", &1_u8, None).await.unwrap();
    assert_eq!(cache.get::<u8>("key").await.unwrap(), Some(1));
    assert!(cache.entry_key("key").await.unwrap().ends_with("pages/key/0"));
}
