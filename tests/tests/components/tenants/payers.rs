//! What guests leave in the store or in the host belongs to their tenant.

use std::sync::Arc;

use bellwether::{CallLimits, Runtime};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::harness::{DAY, KINDS, Kind, build, is_held, runtime, with_quotas};
use crate::fixtures::{CLUSTER, granted, within};

#[tokio::test]
async fn hand_over_counts_as_written() {
    let (runtime, name) = (runtime().await, "x".repeat(400));
    let per_call = within(CallLimits::default().write_bytes(1_500));
    for kind in KINDS {
        for (id, policy) in [("quota", with_quotas(|quotas| quotas.write_bytes(1_500, DAY))), ("limit", per_call.clone())] {
            let (tenant, guest) = kind.add(&runtime, id, policy).await;
            guest.is_refused(&format!("hand-over a{name}; hand-over b{name}"), &["Limit(", "`write_bytes`"]).await;
            tenant.remove().await;
            assert!(
                is_held(&runtime, &tenant, &format!("a{name}")).await && !is_held(&runtime, &tenant, &format!("b{name}")).await
            );
        }
    }
}

async fn check_leftovers(url: &str, servers: &[&Server]) {
    let runtime = build(Runtime::builder().store(url)).await;
    let (tenant, guest) = Kind::Plugin.add(&runtime, "departing", granted()).await;
    let (other, neighbour) = Kind::Plugin.add(&runtime, "staying", granted()).await;
    guest.answers("hand-over a; hand-over b; hand-over {tag}c", "ok").await;
    neighbour.answers("hand-over a", "ok").await;
    tenant.delete_data().await.unwrap();
    assert!(is_held(&runtime, &tenant, "a").await, "the tenant is still served");

    let guard = tenant.locks().lock("native").lease(DAY).acquire().await.unwrap();
    let of_platform =
        runtime.locks().with_prefix(tenant.prefix().clone()).lock("offboarding").lease(DAY).acquire().await.unwrap();
    tenant.remove().await;
    tenant.delete_data().await.unwrap();
    guard.release().await.unwrap();
    of_platform.release().await.unwrap();
    assert!(is_held(&runtime, &other, "a").await);
    for server in servers {
        for key in server.command::<Vec<String>>(&["KEYS", "*departing*"]).unwrap() {
            assert!((0..=300).contains(&server.command::<i64>(&["TTL", &key]).unwrap()), "{key}");
        }
    }
}

#[tokio::test]
async fn deleted_tenant_leaves_no_lock_for_long() {
    let server = Server::start().unwrap();
    Box::pin(check_leftovers(&server.url(), &[&server])).await;
    Box::pin(check_leftovers(&CLUSTER.url(), &CLUSTER.primaries().unwrap())).await;
}

/// Answers the requests of a connection until the client closes it.
async fn serve(connection: TcpStream) {
    let mut lines = BufReader::new(connection).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line.is_empty() {
            lines.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        }
    }
}

#[tokio::test]
async fn tenant_has_its_own_connections_which_end_with_it() {
    let (runtime, listener) = (runtime().await, Arc::new(TcpListener::bind("127.0.0.1:0").await.unwrap()));
    let address = listener.local_addr().unwrap().to_string();
    let mut connected = Vec::new();
    for id in ["a", "b"] {
        let (tenant, guest) = Kind::Plugin.add(&runtime, id, granted().allow(address.parse().unwrap())).await;
        let listener = Arc::clone(&listener);
        let server = tokio::spawn(async move { serve(listener.accept().await.unwrap().0).await });
        guest.answers(&format!("fetch {address}"), "204").await;
        connected.push((tenant, server));
    }
    for (tenant, server) in connected {
        assert!(!server.is_finished(), "the connection is kept for further requests");
        tenant.remove().await;
        timeout(PATIENCE, server).await.unwrap().unwrap();
    }
}
