//! What a guest makes the host keep counts against its limit, and against the quota of its tenant.

use std::time::Duration;

use bellwether::guest::{Directory, Grant};
use bellwether::runtime::{GuestPolicy, Tenant, TenantQuotas, Wasm};
use bellwether::{CallLimits, Error, Guest, GuestError, GuestRun, Runtime};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use crate::compiled::{code_cache, compiled};

fn policy() -> GuestPolicy {
    let limits = CallLimits::default().memory(16 << 20).deadline(Duration::from_mins(10));
    GuestPolicy::default().call_limits(limits)
}

async fn tenant(policy: GuestPolicy) -> (Runtime, Tenant) {
    let runtime = Runtime::builder().code_cache(code_cache()).build().await.unwrap();
    let tenant = runtime.tenant("a", policy).unwrap();
    (runtime, tenant)
}

async fn load(policy: GuestPolicy) -> (Runtime, Tenant, Guest) {
    let (runtime, tenant) = tenant(policy).await;
    let guest = tenant.load(&compiled("test-resources")).await.unwrap();
    (runtime, tenant, guest)
}

async fn passes(guest: &Guest, args: &str) {
    assert!(guest.run(GuestRun::default().args(args.split(' '))).await.expect(args).success(), "{args}");
}

async fn fails(guest: &Guest, args: &str, words: &str) -> GuestError {
    let why = guest.run(GuestRun::default().args(args.split(' '))).await.expect_err(args);
    assert!(why.to_string().contains(words), "{args}: {why}");
    why
}

/// A guest can keep a few of these, and create any number, but not keep 200.
async fn is_limited(guest: &Guest, what: &str) {
    passes(guest, &format!("keep 30 {what}")).await;
    passes(guest, &format!("drop 200 {what}")).await;
    let why = fails(guest, &format!("keep 200 {what}"), "the host kept too much").await;
    assert!(matches!(why, GuestError::Memory { .. }), "{what}: {why}");
}

/// A program that instantiates a component with this text `count` times.
async fn composed(tenant: &Tenant, count: usize, part: &str) -> Result<Guest, Error> {
    let text = format!(
        r#"(component
            (component $part {part}) {}
            (core module $m (func (export "run") (result i32) i32.const 0))
            (core instance $i (instantiate $m))
            (func $run (result (result)) (canon lift (core func $i "run")))
            (instance $cli (export "run" (func $run)))
            (export "wasi:cli/run@0.2.0" (instance $cli)))"#,
        "(instance (instantiate $part))".repeat(count)
    );
    tenant.load(Wasm::named("composed", wat::parse_str(text).unwrap())).await
}

/// Such a program reaches the limit while it starts, and so already in its load.
async fn is_not_loaded(tenant: &Tenant, count: usize, part: &str, words: &str) -> Error {
    let why = composed(tenant, count, part).await.expect_err(words);
    assert!(why.to_string().contains(words), "{why}");
    why
}

fn module(text: &str) -> String {
    format!("(core module $m {text}) (core instance (instantiate $m))")
}

/// The address of a server that never sends a body, and for `/silent` nothing at all.
async fn stalling_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (reader, mut writer) = connection.split();
                let mut lines = BufReader::new(reader).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    if line.starts_with("GET / ") {
                        writer.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n").await.unwrap();
                    } else if let Some(size) = line.strip_prefix("GET /whole/").and_then(|rest| rest.split(' ').next()) {
                        let body = "x".repeat(size.parse().unwrap());
                        let reply = format!("HTTP/1.1 200 OK\r\ncontent-length: {size}\r\n\r\n{body}");
                        let _ = writer.write_all(reply.as_bytes()).await;
                    }
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn host_memory_of_a_guest_without_grants_is_limited() {
    let (_runtime, _, guest) = load(policy()).await;
    for what in ["fields-2", "fields-3", "request-2", "body-2"] {
        is_limited(&guest, what).await;
    }
    passes(&guest, "drop 1 texts 300 kept").await;
    passes(&guest, "drop 1 texts 5000 refused").await;
    passes(&guest, "drop 15000 stream").await;
    fails(&guest, "keep 15000 stream", "streams and futures (`memory`)").await;
}

#[tokio::test]
async fn host_memory_counts_against_the_tenant() {
    let (_runtime, tenant, guest) = load(policy().tenant_quotas(TenantQuotas::default().memory(8 << 20))).await;
    passes(&guest, "keep 48 fields-2").await;
    assert!(tenant.usage().peak_memory > 4_000_000, "{:?}", tenant.usage());
    assert!(matches!(fails(&guest, "keep 120 fields-2", "`memory`").await, GuestError::Quota { .. }));
    assert_eq!(tenant.remove().await.memory, 0);
}

#[tokio::test]
async fn host_memory_limits_open_files_and_listings() {
    let dir = tempfile::tempdir().unwrap();
    for name in 0..5 {
        std::fs::write(dir.path().join(name.to_string()), "text").unwrap();
    }
    let directories = vec![Directory { host: dir.path().into(), guest: "/data".into(), write: false }];
    let (_runtime, _, guest) = load(policy().grant(Grant { directories, ..Grant::none() })).await;
    for what in ["file", "file-stream-2", "file-stream-3", "listing-2"] {
        is_limited(&guest, what).await;
    }
    passes(&guest, "drop 50 names-3").await;
    fails(&guest, "keep 10 listing-3", "`memory`").await;
}

#[tokio::test]
async fn host_memory_limits_sockets_and_unread_replies() {
    let server = stalling_server().await;
    let (_runtime, _, guest) = load(policy().allow(server.parse().unwrap())).await;
    is_limited(&guest, "socket-2").await;
    is_limited(&guest, "socket-3").await;
    passes(&guest, &format!("drop 50 reply {server} /")).await;
    passes(&guest, &format!("keep 32 reply {server} /")).await;
    fails(&guest, &format!("keep 33 reply {server} /"), "32 open requests").await;
}

#[tokio::test]
async fn host_memory_counts_a_short_unread_reply_with_its_size() {
    let server = stalling_server().await;
    let (_runtime, tenant, guest) = load(policy().allow(server.parse().unwrap())).await;
    for (count, size) in [(100, 0), (100, 2), (60, 100_000)] {
        passes(&guest, &format!("keep {count} reply {server} /whole/{size}")).await;
    }
    fails(&guest, &format!("keep 170 reply {server} /whole/100000"), "open requests").await;
    fails(&guest, &format!("keep 33 reply {server} /whole/200000"), "32 open requests").await;
    assert_eq!(tenant.remove().await.memory, 0);
}

#[tokio::test]
async fn http_request_ends_at_its_first_byte_and_between_bytes_timeouts() {
    let server = stalling_server().await;
    let (_runtime, _, guest) = load(policy().allow(server.parse().unwrap())).await;
    fails(&guest, &format!("drop 1 impatient {server} /silent"), "ConnectionReadTimeout").await;
    fails(&guest, &format!("drop 1 impatient {server} /"), "connection read timeout").await;
}

#[tokio::test]
async fn memories_of_a_guest_are_counted_even_if_they_are_empty() {
    let (_runtime, tenant) = tenant(policy()).await;
    let with_memories = |count: usize| module(&"(memory 0)".repeat(count));
    passes(&composed(&tenant, 1, &with_memories(12)).await.unwrap(), "").await;
    assert_eq!(tenant.usage().peak_memory, 12 << 16);
    is_not_loaded(&tenant, 1, &with_memories(65), "more than 64 memories").await;
}

#[tokio::test]
async fn reserved_instances_refuse_no_shape_of_a_guest() {
    let runtime = Runtime::builder().code_cache(code_cache()).reserve_instances(16).build().await.unwrap();
    let tenant = runtime.tenant("a", policy().tenant_quotas(TenantQuotas::default().memory(24 << 20))).unwrap();
    passes(&composed(&tenant, 300, &module("")).await.unwrap(), "").await;
    for part in [module("(memory 0)"), module("(table 0 funcref)") + &"(core instance (instantiate $m))".repeat(3)] {
        passes(&composed(&tenant, 12, &part).await.unwrap(), "").await;
        passes(&composed(&tenant, 32, &part).await.unwrap(), "").await;
    }
}

#[tokio::test]
async fn globals_count_once_for_each_instance() {
    let (_runtime, tenant) = tenant(policy()).await;
    let part = module(&"(global (mut i32) (i32.const 0))".repeat(2_000));
    passes(&composed(&tenant, 50, &part).await.unwrap(), "").await;
    assert!(tenant.usage().peak_memory > 50 * 2_000 * 16, "{:?}", tenant.usage());
    is_not_loaded(&tenant, 500, &part, "bytes of memory (raise `memory`").await;
}

#[tokio::test]
async fn handles_that_were_dropped_count_once_for_each_component() {
    let (_runtime, tenant) = tenant(policy()).await;
    let part = r#"
        (type $r (resource (rep i32)))
        (core func $new (canon resource.new $r))
        (core func $drop (canon resource.drop $r))
        (core module $m
            (import "" "new" (func $new (param i32) (result i32)))
            (import "" "drop" (func $drop (param i32)))
            (func $fill (local $n i32)
                (loop (br_if 0 (i32.lt_u (local.tee $n (call $new (i32.const 0))) (i32.const 20000))))
                (loop
                    (call $drop (local.get $n))
                    (br_if 0 (i32.gt_u (local.tee $n (i32.sub (local.get $n) (i32.const 1))) (i32.const 10)))))
            (start $fill))
        (core instance (instantiate $m (with "" (instance (export "new" (func $new)) (export "drop" (func $drop))))))"#;
    passes(&composed(&tenant, 12, part).await.unwrap(), "").await;
    is_not_loaded(&tenant, 40, part, "too many handles").await;
}

#[tokio::test]
async fn host_memory_counts_a_socket_until_its_streams_end() {
    let server = stalling_server().await;
    let port = server.rsplit(':').next().unwrap();
    let (_runtime, _, guest) = load(policy().grant(Grant { network: true, ..Grant::none() })).await;
    for (action, port) in [("receive", port), ("send", port), ("listen", "0")] {
        is_limited(&guest, &format!("tcp-3 {action} {port}")).await;
    }
}

#[tokio::test]
async fn lookups_that_have_ended_count_for_nothing() {
    let (_runtime, _, guest) = load(policy().allow("localhost:*".parse().unwrap())).await;
    passes(&guest, "drop 100 lookup-3").await;
}
