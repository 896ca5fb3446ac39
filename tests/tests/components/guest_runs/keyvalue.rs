//! Components that were written for `wasi:keyvalue`, in memory and on Redis.

use bellwether::cache::CacheSettings;
use bellwether::guest::Names;
use bellwether_tests::Server;
use bellwether_tests::commands::Counting;

use super::*;

static GUEST: LazyLock<PathBuf> = LazyLock::new(|| compiled("test-keyvalue"));

async fn load_keyvalue(runtime: &Runtime, policy: GuestPolicy) -> Guest {
    unlisted(runtime, policy).load(&*GUEST).await.unwrap()
}

async fn load_on(store: &str) -> (Runtime, Guest) {
    let runtime = builder().store(store).build().await.unwrap();
    let guest = load_keyvalue(&runtime, granted()).await;
    (runtime, guest)
}

/// Runs the same on a store in memory and on a server.
async fn on_each_store(test: impl AsyncFn(&Runtime, &Guest)) {
    let server = Server::start().unwrap();
    for store in ["memory:", &server.url()] {
        let (runtime, guest) = load_on(store).await;
        test(&runtime, &guest).await;
    }
}

#[tokio::test]
async fn keyvalue_links_both_drafts() {
    on_each_store(async |_, guest| {
        let ran = run(guest, "drafts both").await;
        let expected = [
            "get Ok(Some(\"1\"))",
            "set Ok(()), exists Ok(true)",
            "increment Ok(5)",
            "too much true",
            "many Ok(2)",
            "set many Ok(())",
            "list 3 None",
            "delete many Ok(())",
            "delete Ok(()), exists Ok(false)",
        ];
        assert_eq!(ran.lines(), expected);
    })
    .await;
}

#[tokio::test]
async fn keyvalue_links_the_batch_of_spin_beside_the_other() {
    on_each_store(async |runtime, other| {
        let guest = unlisted(runtime, granted()).load(compiled("test-keyvalue-spin")).await.unwrap();
        assert_eq!(run(&guest, "").await.lines(), [r#"[("b", None), ("a", Some([1]))]"#]);
        assert!(run(other, "many b").await.lines()[0].starts_with("[Some("));
    })
    .await;
}

#[tokio::test]
async fn keyvalue_batch_answers_in_order() {
    on_each_store(async |_, guest| {
        let ran = run(guest, "many b").await;
        let expected = ["[Some((\"b\", \"2\")), None, Some((\"c\", \"\")), Some((\"a\", \"1\"))]", "Ok(false) Ok(true)"];
        assert_eq!(ran.lines(), expected);
    })
    .await;
}

#[tokio::test]
async fn keyvalue_swap_succeeds_unless_the_value_has_changed() {
    on_each_store(async |_, guest| {
        let ran = run(guest, "swap b").await;
        assert_eq!(ran.lines(), ["Ok(None)", "Ok(())", "changed to Ok(Some(\"2\"))", "Ok(())", "Ok(Some(\"3\"))"]);
    })
    .await;
}

#[tokio::test]
async fn keyvalue_guests_share_a_bucket_and_lose_no_change() {
    on_each_store(async |runtime, guest| {
        let other = load_keyvalue(runtime, granted()).await;
        let (one, two) = tokio::join!(run(guest, "count shared 200"), run(&other, "count shared 200"));
        assert_eq!((one.lines(), two.lines()), (vec!["true"], vec!["true"]));
        assert_eq!(run(guest, "get shared count").await.lines(), ["Ok(Some(\"400\"))"]);
        let (one, two) = tokio::join!(run(guest, "race shared 100"), run(&other, "race shared 100"));
        assert_eq!((one.lines(), two.lines()), (vec!["done"], vec!["done"]));
        assert_eq!(run(&other, "get shared race").await.lines(), ["Ok(Some(\"200\"))"]);
    })
    .await;
}

#[tokio::test]
async fn keyvalue_buckets_do_not_mix() {
    on_each_store(async |runtime, guest| {
        for (bucket, key) in [("a:b", "c"), ("a", "b:c"), ("t[1]", "x"), ("t1", "y")] {
            assert_eq!(run(guest, &format!("set {bucket} {key} of-{bucket}")).await.lines(), ["Ok(())"]);
        }
        assert_eq!(run(guest, "get a:b c").await.lines(), ["Ok(Some(\"of-a:b\"))"]);
        assert_eq!(run(guest, "get a b:c").await.lines(), ["Ok(Some(\"of-a\"))"]);
        let listed = run(guest, "list t[1] 0").await;
        assert_eq!(listed.lines()[0], "1 keys, 1 different, 1 pages, Some(\"x\")");
        let tenant = load_keyvalue(runtime, granted().prefix("tenant:")).await;
        assert_eq!(run(&tenant, "get a b:c").await.lines(), ["Ok(None)"], "another prefix is another store");
    })
    .await;
}

#[tokio::test]
async fn keyvalue_lists_large_buckets_by_scans_over_the_same_connection() {
    let server = Server::start().unwrap();
    let (_runtime, guest) = load_on(&server.url()).await;
    // This log has the sender of each command. A count of new connections would include the check of the address every 8 s.
    for (setting, value) in [("slowlog-log-slower-than", "0"), ("slowlog-max-len", "20000")] {
        server.command::<()>(&["CONFIG", "SET", setting, value]).unwrap();
    }
    let senders = || {
        let log: Vec<::redis::Value> = server.command(&["SLOWLOG", "GET", "20000"]).unwrap();
        let sender = |entry: &::redis::Value| {
            let fields = entry.as_sequence().unwrap();
            let command: Vec<Vec<u8>> = ::redis::from_redis_value_ref(&fields[3]).unwrap();
            matches!(&*command[0], b"SET" | b"SCAN").then(|| ::redis::from_redis_value_ref::<String>(&fields[4]).unwrap())
        };
        log.iter().filter_map(sender).collect::<std::collections::HashSet<_>>().len()
    };
    assert_eq!(run(&guest, "set other a b").await.lines(), ["Ok(())"]);
    let mut counting = Counting::on(&server).unwrap();
    let ran = run(&guest, "list many 15000").await;
    assert_eq!(ran.lines()[0], "15000 keys, 15000 different, 2 pages, Some(\"key:0\")");
    assert!(ran.lines()[1].starts_with("Err(Error::Other(\"invalid: the cursor does not come from a list of keys"), "{ran:?}");
    let commands = counting.so_far().unwrap();
    assert!(commands.of("scan") > 0 && commands.of("keys") == 0, "{commands}");
    assert_eq!(senders(), 1, "all runs share the connection");
    let (_other_runtime, other) = load_on(&server.url()).await;
    assert_eq!(run(&other, "set other a b").await.lines(), ["Ok(())"]);
    assert_eq!(senders(), 2, "another connection would have shown");
}

#[tokio::test]
async fn keyvalue_values_are_plain_and_expire_as_configured() {
    let server = Server::start().unwrap();
    let expire = CacheSettings::default().expire(Duration::from_mins(1));
    let runtime = builder().store(server.url()).cache_settings("sessions", expire).build().await.unwrap();
    let guest = load_keyvalue(&runtime, granted()).await;
    assert_eq!(run(&guest, "set sessions ann logged-in").await.lines(), ["Ok(())"]);
    assert_eq!(server.command::<String>(&["GET", "cache:sessions:ann"]).unwrap(), "logged-in");
    let left: i64 = server.command(&["PTTL", "cache:sessions:ann"]).unwrap();
    assert!((1..=60_000).contains(&left), "{left}");
}

#[tokio::test]
async fn keyvalue_is_granted_and_limited_as_caches_are() {
    let runtime = builder().build().await.unwrap();
    let grant = Grant { caches: Names::matching(["default", "b"]).unwrap(), ..Grant::none() };
    let guest = load_keyvalue(&runtime, within(CallLimits::default().write_bytes(100)).grant(grant)).await;
    assert_eq!(run(&guest, "open b").await.lines(), ["Ok(())"]);
    assert_eq!(run(&guest, "open c").await.lines(), ["Err(Error::AccessDenied)"]);
    assert_eq!(run(&guest, "open").await.lines(), ["Ok(())"], "the empty name stands for `default`");
    let large = "x".repeat(200);
    let refused = run(&guest, &format!("set b a {large}")).await;
    assert!(refused.lines()[0].contains("`write_bytes`"), "{refused:?}");
}
