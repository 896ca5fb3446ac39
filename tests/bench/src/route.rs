//! The way to the server. A case whose name ends in `-network` goes through a relay, with a round trip of 0.5 ms.
//!
//! The relay is the proxy of the tests. It has a process of its own, so that its processor time is not the client's. Its threads
//! wake late by a time that depends on the machine, so its delay is adjusted until a PING takes as long as it should.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bellwether_tests::Proxy;

use crate::measure::{median, micros};
use crate::pinned;
use crate::processes::{Workers, this_program};

const ROUND_TRIP: Duration = Duration::from_micros(500);
const TOLERANCE: Duration = Duration::from_micros(10);
const ADJUSTMENTS: usize = 12;

/// Where the clients of a case connect. Its relay ends when this is dropped.
pub(crate) struct Route {
    pub(crate) url: String,
    /// The median time of a PING.
    pub(crate) round_trip: Duration,
    _relay: Option<Workers>,
}

impl Route {
    /// Opens the route of a case to the server at `url`.
    pub(crate) async fn of(case: &str, url: &str) -> Result<Self> {
        if !case.ends_with("-network") {
            return Ok(Self { url: url.to_owned(), round_trip: ping(url)?, _relay: None });
        }
        let mut relay = Workers::start("the relay", [this_program(&["relay", url])?])?;
        let url = relay.receive().await?.1;
        let (mut delay, mut round_trip) = (ROUND_TRIP / 3, ROUND_TRIP);
        for _ in 0..ADJUSTMENTS {
            // The delay applies to each direction.
            delay = (delay + ROUND_TRIP / 2).saturating_sub(round_trip / 2);
            relay.send(0, &format!("{}\n", delay.as_micros())).await?;
            relay.receive().await?;
            round_trip = ping(&url)?;
            if round_trip.abs_diff(ROUND_TRIP) <= TOLERANCE {
                break;
            }
        }
        if round_trip.abs_diff(ROUND_TRIP) > TOLERANCE {
            eprintln!(
                "{case}: a round trip takes {:.0} µs instead of {ROUND_TRIP:?}: measure on an idle machine",
                micros(round_trip)
            );
        }
        Ok(Self { url, round_trip, _relay: Some(relay) })
    }
}

/// Prints the relay's address, and forwards until the input ends. Each line of the input is a delay in microseconds.
pub(crate) fn relay(url: &str) -> Result<()> {
    pinned::join_server(url)?;
    let proxy = Proxy::start(pinned::server_info(url, "tcp_port")?.parse()?)?;
    println!("redis://127.0.0.1:{}", proxy.port());
    for line in std::io::stdin().lines() {
        proxy.delay(Duration::from_micros(line?.parse().context("the delay is no number")?));
        println!("done");
    }
    Ok(())
}

fn ping(url: &str) -> Result<Duration> {
    let (mut connection, mut times) = (redis::Client::open(url)?.get_connection()?, Vec::new());
    for _ in 0..300 {
        let began = Instant::now();
        redis::cmd("PING").exec(&mut connection)?;
        times.push(began.elapsed());
    }
    Ok(median(&mut times))
}
