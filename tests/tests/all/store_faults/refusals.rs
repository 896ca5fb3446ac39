//! Redis stores whose server rejects requests.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_store_is_named_without_its_password() {
    // One port was free a moment ago, and the other one accepts connections and never replies.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap();
    let gone = {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap()
    };
    let quiet = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for address in [gone, silent, quiet.local_addr().unwrap()] {
        for url in [
            format!("redis://user:secret@{address}"),
            format!("redis+sentinel://user:secret@{address}/main"),
            format!("redis+cluster://user:secret@{address}"),
        ] {
            let error = refused(&url).await;
            assert!(matches!(error.why, UnavailableReason::Unreachable(_)), "{error}");
            let text = error.to_string();
            assert!(text.contains(&address.to_string()) && !text.contains("secret"), "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_credentials_are_refused() {
    let server = Server::start_with(ServerOptions { password: Some("right".into()), ..ServerOptions::default() }).unwrap();
    let port = server.port();
    for login in ["", ":wrong@", "somebody:right@"] {
        for kind in ["redis", "redis+cluster"] {
            let error = refused(&format!("{kind}://{login}127.0.0.1:{port}")).await;
            assert!(matches!(error.why, UnavailableReason::Refused(_)), "{login}: {error}");
            assert!(!error.to_string().contains("wrong@"), "{error}");
        }
    }
    open_patiently(&server.url()).await.check().await.unwrap();
    // This user may read some keys and do nothing else.
    server.command::<()>(&["ACL", "SETUSER", "reader", "on", ">r%2F:", "~open*", "+get", "+hello"]).unwrap();
    let store = open_patiently(&format!("redis://reader:r%252F%3A@127.0.0.1:{port}")).await;
    assert_eq!(store.get("open").await.unwrap(), None);
    assert!(matches!(outage(store.get("closed").await), UnavailableReason::Forbidden(_)));
    assert!(matches!(outage(store.set(&[entry("open", 1)], None).await), UnavailableReason::Forbidden(_)));
    assert!(matches!(outage(store.acquire(&lock("open"), &token(), None).await), UnavailableReason::Forbidden(_)));
    assert!(matches!(outage(store.watch(&lock("open")).await), UnavailableReason::Forbidden(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_works_without_the_right_to_publish() {
    let server = Server::start().unwrap();
    server.command::<()>(&["ACL", "SETUSER", "mute", "on", ">m", "~*", "resetchannels", "+@all"]).unwrap();
    let store = open_patiently(&format!("redis://mute:m@127.0.0.1:{}", server.port())).await;
    let (lock, token) = (lock("mute"), token());
    assert!(acquired(&store.acquire(&lock, &token, None).await.unwrap()));
    // The waiter cannot be notified, so the lock becomes free for the next attempt.
    store.queue(&lock).await;
    assert_eq!(store.release(&lock, Release::of(&token)).await.unwrap(), ReleaseOutcome::Now);
    assert!(!store.is_locked(&lock).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_connection_requires_certificates_on_both_sides() {
    let server = Server::start_with(ServerOptions { tls: true, ..ServerOptions::default() }).unwrap();
    let store = open_patiently(&server.url()).await;
    let lock = lock("encrypted");
    let mut watch = store.watch(&lock).await.unwrap();
    assert!(store.is_granted(&lock, &mut watch, PATIENCE).await);
    // Neither the client nor the server trusts the other without a certificate.
    let host = format!("rediss://127.0.0.1:{}", server.port());
    let error = refused_within(&host, PATIENCE).await;
    assert!(error.to_string().to_lowercase().contains("certificate"), "{error}");
    refused(&format!("{host}?ca={}", server.file("ca.pem"))).await;
    refused(&format!("redis://127.0.0.1:{}", server.port())).await;
    let missing = builder(&format!("{host}?ca=/nowhere/ca.pem")).open().await.unwrap_err();
    assert!(matches!(&missing, Error::Invalid(Invalid::StoreUrl { why, .. }) if why.contains("/nowhere/ca.pem")), "{missing}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_is_read_only() {
    let primary = Server::start().unwrap();
    let replica = Server::start_with(ServerOptions::following(primary.port())).unwrap();
    let store = open(&replica.url()).await;
    // The replica may be promoted, so the error may be a temporary one.
    let is_read_only = |why: &UnavailableReason| matches!(why, UnavailableReason::ReadOnly | UnavailableReason::Passing(_));
    let refusals = [
        outage(store.check().await),
        outage(store.set(&[entry("key", 1)], None).await),
        outage(store.acquire(&lock("lock"), &token(), None).await),
        outage(store.release(&lock("lock"), Release::of(&token())).await),
    ];
    assert!(refusals.iter().all(is_read_only), "{refusals:?}");
    assert_eq!(store.get("key").await.unwrap(), None);
    let locks = Locks::new(store);
    let acquire = async |wait| locks.lock("lock").acquire_with(wait).await;
    let why = outage(timeout(PATIENCE, acquire(Wait::UpTo(LIMIT))).await.unwrap());
    assert!(is_read_only(&why), "{why:?}");
    // The promotion has the same effect as a host name that now leads to the new primary.
    replica.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    assert!(acquire(Wait::Forever).await.unwrap().is_some());
    locks.wait_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_store_is_reported_and_still_releases_locks() {
    let server = Server::start_with(ServerOptions { maxmemory: Some("4mb".into()), ..ServerOptions::default() }).unwrap();
    let store = open_patiently(&server.url()).await;
    let (held, holder) = (lock("held"), token());
    assert!(acquired(&store.acquire(&held, &holder, Some(ms(60_000))).await.unwrap()));
    let mut number = 0;
    let full = loop {
        number += 1;
        assert!(number < 100, "a store of 4 MB accepts over 6 MB");
        if let Err(error) = store.set(&[entry(&format!("key-{number}"), 65_536)], None).await {
            break error;
        }
    };
    let is_full = |error: &Error| matches!(error, Error::Limit(Limit::StoreFull { .. }));
    assert!(is_full(&full), "{full}");
    // Now even the smallest write does not fit.
    server.command::<()>(&["CONFIG", "SET", "maxmemory", "1mb"]).unwrap();
    assert!(is_full(&store.acquire(&lock("free"), &token(), None).await.unwrap_err()));
    assert!(!store.is_locked(&lock("free")).await.unwrap());
    assert!(is_full(&store.check().await.unwrap_err()));
    assert_eq!(
        store.release(&lock("free"), Release::of(&token())).await.unwrap(),
        ReleaseOutcome::NotHeld,
        "a lock that was not acquired should be reported even if the store is full"
    );
    let renewal = Renewal { lock: held.clone(), token: holder.clone(), lease: Some(ms(60_000)), may_shorten: true };
    assert!(matches!(store.renew(&[renewal]).await[..], [Ok(LeaseStatus::Left(_))]));
    assert_eq!(store.release(&held, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(store.release(&held, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_store_still_renews_and_grants_shared_locks() {
    let server = Server::start_with(ServerOptions { maxmemory: Some("4mb".into()), ..ServerOptions::default() }).unwrap();
    let store = open_patiently(&server.url()).await;
    let of = |name, share| LockKeys::with_mode(&Prefix::default(), name, share).unwrap();
    let two = std::num::NonZeroU32::new(2).unwrap();
    for lock in [of("rw", LockMode::Writer), of("rw", LockMode::Reader), of("permits", LockMode::Permit { of: two })] {
        server.command::<()>(&["CONFIG", "SET", "maxmemory", "4mb"]).unwrap();
        let (holder, lasting) = (token(), token());
        assert!(acquired(&store.acquire(&lock, &holder, Some(ms(60_000))).await.unwrap()));
        let writer = if lock.name() == "rw" { of("rw", LockMode::Writer) } else { lock.clone() };
        if lock.name() == "permits" {
            assert!(acquired(&store.acquire(&lock, &lasting, None).await.unwrap()));
        }
        let mut watch = store.watch(&writer).await.unwrap();
        let waiter = store.queue(&writer).await;
        // Now even the smallest write does not fit.
        server.command::<()>(&["CONFIG", "SET", "maxmemory", "1mb"]).unwrap();
        let refused = store.acquire(&of("free", lock.share()), &token(), None).await.unwrap_err();
        assert!(matches!(refused, Error::Limit(Limit::StoreFull { .. })), "{refused}");
        let renew = async |lock: &LockKeys, token: &Token, lease| {
            let renewal = Renewal { lock: lock.clone(), token: token.clone(), lease, may_shorten: true };
            store.renew(&[renewal]).await.remove(0).unwrap()
        };
        assert!(matches!(renew(&lock, &holder, Some(ms(90_000))).await, LeaseStatus::Left(left) if left > ms(60_000).duration()));
        assert!(
            matches!(store.extend(&lock, &holder, ms(60_000)).await.unwrap(), LeaseStatus::Left(left) if left > ms(90_000).duration())
        );
        assert_eq!(renew(&lock, &token(), Some(ms(90_000))).await, LeaseStatus::No);
        assert_eq!(store.release(&lock, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Now);
        // The new holder confirms the grant.
        let granted = timeout(PATIENCE, next_but_calls(&mut watch)).await.unwrap();
        assert!(matches!(&granted, Notification::Granted { token, .. } if *token == waiter), "{granted:?}");
        assert_eq!(renew(&writer, &waiter, None).await, LeaseStatus::Unlimited);
        assert_eq!(
            server.command::<i64>(&["PTTL", writer.key()]).unwrap(),
            -1,
            "the key should not expire before its longest lease"
        );
        assert_eq!(store.release(&writer, Release::of(&waiter)).await.unwrap(), ReleaseOutcome::Now);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_server_is_rejected_as_a_cluster() {
    let server = Server::start().unwrap();
    let error = refused(&format!("redis+cluster://127.0.0.1:{}", server.port())).await;
    assert!(error.to_string().contains("cluster support disabled"), "{error}");
}
