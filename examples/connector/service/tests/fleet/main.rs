//! Two processes on a cluster forward the webhooks of two tenants with the plugin in `CONNECTOR`.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Instant;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};

use self::services::Services;
use self::upstream::{Fault, Upstream};

mod services;
mod upstream;

const TENANTS: [&str; 2] = ["ada", "bob"];

/// The events of each tenant. Both use the same ids.
const EVENTS: usize = 500;

/// The further events that one tenant gets without duplicates. A plugin without a limiter would pass the rate with these.
const RUSH: usize = 200;

/// The deliveries that a tenant has under way.
const SENDERS: u8 = 12;

/// The requests in a second, and at once, that the plugins allow themselves.
const RATE: f64 = 50.0;
const CAPACITY: u8 = 5;

fn webhook_secret(tenant: &str) -> String {
    format!("s3cret-for-webhooks-of-{tenant}")
}

fn credential(tenant: &str) -> String {
    format!("s3cret-for-tokens-of-{tenant}")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "`cargo xtask connector` builds the plugins, and runs this for each"]
async fn fleet_forwards_each_event_once_with_one_token_and_within_the_rate() {
    let (upstream, address) = Upstream::start().await;
    let services = Services::start(Path::new(&std::env::var_os("CONNECTOR").unwrap()), &address);
    let began = Instant::now();
    join_all(TENANTS.map(|tenant| send_each_event_three_times(&services, &upstream, tenant))).await;
    println!("{} deliveries to two processes took {:.1?}", 3 * EVENTS * TENANTS.len(), began.elapsed());
    for tenant in TENANTS {
        check_events_and_tokens(&upstream, tenant);
    }
    let rush = stream::iter(EVENTS..EVENTS + RUSH).map(async |id| {
        assert_eq!(services.deliver(id, "bob", "bob", &id.to_string()).await, "200 forwarded", "{}", services.remarks());
    });
    rush.buffer_unordered(SENDERS.into()).count().await;
    for tenant in TENANTS {
        check_rate(&upstream, tenant);
    }

    for (tenant, signer) in [("ada", "bob"), ("bob", "ada")] {
        assert_eq!(services.deliver(0, tenant, signer, "forged").await, "401 rejected");
    }
    println!("a webhook with the other tenant's secret is rejected");
    for (fault, expected) in [(Fault::TooManyRequests, "502 try again"), (Fault::Hang, "504 try again")] {
        upstream.record().fault = Some(fault);
        let id = format!("{fault:?}");
        let answers = [services.deliver(0, "ada", "ada", &id).await, services.deliver(1, "ada", "ada", &id).await];
        assert_eq!(answers, [expected, "200 forwarded"], "{}", services.remarks());
        println!("with the fault {fault:?}, the sender gets {:?} and then {:?}", answers[0], answers[1]);
    }

    let log = services.log();
    assert!(log.contains(&format!("an open request to {address}")) && !log.contains("s3cret"), "{}", services.remarks());
    for (tenant, events) in [("ada", EVENTS + 2), ("bob", EVENTS + RUSH)] {
        assert_eq!(log.matches(&format!("{tenant} is billed")).count(), events);
        assert_eq!(log.matches(&format!("[{tenant}] forwarded the event")).count(), events, "{}", services.remarks());
    }
    assert_eq!(upstream.record().complaints, [""; 0]);
}

/// The three deliveries of an event are under way together, and reach both processes. The upstream revokes two tokens meanwhile.
async fn send_each_event_three_times(services: &Services, upstream: &Upstream, tenant: &'static str) {
    let deliveries = stream::iter(0..3 * EVENTS).map(async |number| {
        if number == EVENTS || number == 2 * EVENTS {
            upstream.record().accounts.get_mut(tenant).unwrap().tokens.last_mut().unwrap().is_revoked = true;
        }
        let answer = services.deliver(number, tenant, tenant, &(number / 3).to_string()).await;
        assert!(answer.starts_with("200 "), "{answer}\n{}", services.remarks());
        usize::from(answer == "200 forwarded")
    });
    assert_eq!(deliveries.buffer_unordered(SENDERS.into()).collect::<Vec<_>>().await.iter().sum::<usize>(), EVENTS);
}

fn check_events_and_tokens(upstream: &Upstream, tenant: &str) {
    let record = upstream.record();
    let account = &record.accounts[tenant];
    let mut events: Vec<usize> = account.events.iter().map(|id| id.parse().unwrap()).collect();
    events.sort_unstable();
    assert_eq!((events, &record.complaints), ((0..EVENTS).collect(), &Vec::new()));
    let (tokens, revoked) = (account.tokens.len(), account.tokens.iter().filter(|token| token.is_revoked).count());
    println!("{tenant}: the upstream got each of {EVENTS} events once");
    println!("{tenant}: {tokens} tokens: the first, {revoked} after a revocation, and {} after an expiry", tokens - 1 - revoked);
}

fn check_rate(upstream: &Upstream, tenant: &str) {
    // A bucket that loses the rate. Each sender can be late with one request that the limiter has allowed.
    let (mut level, mut burst) = (1.0_f64, 1.0_f64);
    for pair in upstream.record().accounts[tenant].arrivals.windows(2) {
        level = (level - RATE * (pair[1] - pair[0]).as_secs_f64()).max(0.0) + 1.0;
        burst = burst.max(level);
    }
    assert!(burst <= f64::from(CAPACITY + SENDERS), "{tenant} was {burst} requests ahead of its rate");
    println!("{tenant}: at most {burst:.0} requests ahead of {RATE} a second");
}
