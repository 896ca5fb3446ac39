//! The rights of guests.

use std::net::TcpListener;

use bellwether::config::Config;
use bellwether::guest::{Directory, Names};
use bellwether::runtime::AllowedHost;

use super::*;

#[tokio::test]
async fn guest_without_a_grant_has_no_rights() {
    let guest = load_under(&builder().build().await.unwrap(), GuestPolicy::default()).await;
    assert_eq!(
        run(&guest, "lock open a").await.lines(),
        ["Err(Error::Denied(\"the lock \\\"a\\\" is not granted to this guest: ask the platform for it\"))"]
    );
    let ran = run(&guest, "cache open a").await;
    assert!(ran.lines()[0].starts_with("Err(Error::Denied(\"the cache \\\"a\\\" is not granted"), "{ran:?}");
    assert!(run(&guest, "list /").await.lines()[0].starts_with("Err("));
    assert!(run(&guest, "connect 127.0.0.1:1").await.lines()[0].contains("PermissionDenied"));
}

#[tokio::test]
async fn grant_names_locks_and_caches_by_patterns() {
    let grant =
        Grant { locks: Names::matching(["jobs-*"]).unwrap(), caches: Names::matching(["pages"]).unwrap(), ..Grant::none() };
    let guest = load_under(&builder().build().await.unwrap(), GuestPolicy::default().grant(grant)).await;
    assert_eq!(run(&guest, "lock open jobs-7").await.lines(), ["Ok(())"]);
    assert!(run(&guest, "lock open job").await.lines()[0].starts_with("Err(Error::Denied("));
    assert_eq!(run(&guest, "cache open pages").await.lines(), ["Ok(())"]);
    assert!(run(&guest, "cache open pages2").await.lines()[0].starts_with("Err(Error::Denied("));
}

#[tokio::test]
async fn guest_cannot_use_names_outside_the_prefix() {
    let (runtime, guest) = load(builder().prefix("tenant-a:")).await;
    assert_eq!(run(&guest, "cache set pages key value").await.lines(), ["Ok(())"]);
    let other = bellwether::Caches::new(runtime.store());
    assert!(!other.cache("pages").open().unwrap().exists("key").await.unwrap());
    assert!(runtime.caches().cache("pages").open().unwrap().exists("key").await.unwrap());
    assert_eq!(run(&guest, "lock hand-out tenant-b:a").await.lines().len(), 1);
    assert!(is_held(&Locks::new(runtime.store()), "tenant-a:tenant-b:a").await);
    assert!(!is_held(&Locks::new(runtime.store()), "tenant-b:a").await);
}

#[tokio::test]
async fn granted_directory_is_readable_or_writable() {
    let (runtime, _keeps_the_code) = probe().await;
    let directory = tempfile::tempdir().unwrap();
    let granted = |write| {
        let directory = Directory { host: directory.path().to_owned(), guest: "/data".to_owned(), write };
        GuestPolicy::default().grant(Grant { directories: vec![directory], ..Grant::none() })
    };
    assert!(run_under(&runtime, "write /data/file", granted(false)).await.lines()[0].starts_with("Err("));
    assert_eq!(run_under(&runtime, "write /data/file", granted(true)).await.lines(), ["Ok(())"]);
    assert_eq!(run_under(&runtime, "list /data", granted(false)).await.lines(), ["Ok(1)"]);
    assert_eq!(std::fs::read_to_string(directory.path().join("file")).unwrap(), "probe");

    let missing = Directory { host: directory.path().join("missing"), guest: "/data".to_owned(), write: false };
    let ran =
        run_under(&runtime, "list /data", GuestPolicy::default().grant(Grant { directories: vec![missing], ..Grant::none() }))
            .await;
    assert!(matches!(&ran.end, Err(GuestError::Directory { path, .. }) if path.ends_with("missing")), "{ran:?}");
}

#[tokio::test]
async fn network_is_granted_as_a_whole() {
    let (runtime, guest) = probe().await;
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let connect = format!("connect {}", server.local_addr().unwrap());
    let network = GuestPolicy::default().grant(Grant { network: true, ..Grant::none() });
    assert_eq!(run_under(&runtime, &connect, network).await.lines(), ["Ok(())"]);
    assert!(run(&guest, &connect).await.lines()[0].contains("PermissionDenied"));
}

#[tokio::test]
async fn guest_connects_to_allowed_hosts_only() {
    let (runtime, _keeps_the_code) = probe().await;
    let servers = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [port, other] = servers.each_ref().map(|server| server.local_addr().unwrap().port());
    let connect = async |policy: GuestPolicy, address: &str| {
        let ran = run_under(&runtime, &format!("connect {address}"), policy).await;
        ran.lines()[0].to_owned()
    };
    let ip = format!("127.0.0.1:{port}");
    let allow = |host: String| GuestPolicy::default().allow(host.parse::<AllowedHost>().unwrap());

    assert_eq!(connect(allow(ip.clone()), &ip).await, "Ok(())");
    assert_eq!(connect(allow("127.0.0.1:*".into()), &ip).await, "Ok(())");
    assert!(connect(allow(ip.clone()), &format!("127.0.0.1:{other}")).await.contains("PermissionDenied"));

    let by_name = || allow(format!("localhost:{port}"));
    assert_eq!(connect(by_name(), &format!("localhost:{port}")).await, "Ok(())");
    assert!(connect(by_name(), &format!("localhost:{other}")).await.starts_with("Err("));
    assert!(connect(by_name(), &format!("other.localhost:{port}")).await.starts_with("Err("), "no other name is looked up");
    assert!(connect(by_name(), &ip).await.contains("PermissionDenied"), "the guest has not looked the name up");
}

#[tokio::test]
async fn guest_has_its_policy_and_a_run_can_add_to_it() {
    let runtime = builder().prefix("app:").build().await.unwrap();
    let grant = Grant { caches: Names::matching(["pages"]).unwrap(), ..Grant::none() };
    let tenant = runtime.tenant("a", GuestPolicy::default().grant(grant).prefix("a:").env("COLOUR", "blue")).unwrap();
    let guest = tenant.load(&*PROBE).await.unwrap();
    assert_eq!(run(&guest, "cache set pages key value").await.lines(), ["Ok(())"]);
    assert!(run(&guest, "cache open other").await.lines()[0].starts_with("Err(Error::Denied("));
    assert!(!runtime.caches().cache("pages").open().unwrap().exists("key").await.unwrap());
    let prefix = bellwether::names::Prefix::new("app:a:").unwrap();
    assert!(runtime.caches().with_prefix(prefix).cache("pages").open().unwrap().exists("key").await.unwrap());

    assert_eq!(run(&guest, "env COLOUR").await.lines(), ["Ok(\"blue\")"]);
    let red = GuestRun::default().env("COLOUR", "red");
    assert_eq!(run_with(&guest, "env COLOUR", red).await.lines(), ["Ok(\"red\")"]);
    let without_rights = tenant.with_policy(GuestPolicy::default()).unwrap().load(&*PROBE).await.unwrap();
    assert!(run(&without_rights, "cache open pages").await.lines()[0].starts_with("Err(Error::Denied("));
}

#[tokio::test]
async fn configured_guest_runs_only_with_its_digest() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(&*PROBE, directory.path().join("probe.wasm")).unwrap();
    let config = |digest: &str| {
        let file = directory.path().join("bellwether.toml");
        let guest = format!("[guests.probe]\ncomponent = \"probe.wasm\"\nsha256 = \"{digest}\"\nlocks = [\"a\"]\n");
        std::fs::write(&file, format!("version = 1\n{guest}")).unwrap();
        Config::load(&file).unwrap()
    };
    let runtime = builder().build().await.unwrap();
    let wrong = config(&"0".repeat(64));
    let tenant = wrong.guest("probe").unwrap().tenant(&runtime).unwrap();
    let why = tenant.load(wrong.guest("probe").unwrap().source()).await.unwrap_err().to_string();
    let (_, found) = why.split_once("has the sha256 ").unwrap();
    let guest = tenant.load(config(found.get(..64).unwrap()).guest("probe").unwrap().source()).await.unwrap();
    assert_eq!(run(&guest, "lock open a").await.lines(), ["Ok(())"]);
    assert!(run(&guest, "lock open b").await.lines()[0].starts_with("Err(Error::Denied("));
}

#[tokio::test]
async fn configuration_grants_only_the_listed_rights() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("data")).unwrap();
    let file = directory.path().join("bellwether.toml");
    let text = r#"
        version = 1
        [store]
        prefix = "tenant-a:"
        [cache]
        serializer = "json"
        pin = ["serializer"]
        [guest]
        caches = ["pages"]
        resources = 2
        [[guest.directory]]
        host = "data"
        guest = "/data"
    "#;
    std::fs::write(&file, text).unwrap();
    let config = Config::load(&file).unwrap();
    let policy = config.guest_policy().clone();
    let runtime = config.into_builder().unwrap().code_cache(code_cache()).build().await.unwrap();
    let guest = load_under(&runtime, policy).await;
    assert_eq!(run(&guest, "cache set pages key value").await.lines(), ["Ok(())"]);
    let pages = runtime.caches().cache("pages").open().unwrap();
    assert_eq!(pages.stage(bellwether::error::StageKind::Serializer), "json");
    assert!(pages.entry_key("key").await.unwrap().starts_with("tenant-a:"));
    assert!(run(&guest, "cache open other").await.lines()[0].starts_with("Err(Error::Denied("));
    assert!(run(&guest, "lock open a").await.lines()[0].starts_with("Err(Error::Denied("));
    assert_eq!(run(&guest, "list /data").await.lines(), ["Ok(0)"]);
}
