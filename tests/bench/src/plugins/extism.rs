//! `extism-*`: the README's plugin and service, against the same with Extism and host functions on redis-rs (`peers/extism`).
//!
//! Each service has a process, and they take turns. A figure is the time from one sale to the next, in the median turn. Extism runs
//! twice: with a connection for each caller, and with one that all share. The faster of the two is the reference.
//!
//! The end of a turn lets all waiters through, so the p99 of a call (`…-p99`) understates how long an unfair lock can starve one.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bellwether_tests::Server;
use tokio::process::Command;

use super::readme;
use crate::http::TEMPLATE_REUSE;
use crate::measure::{Figure, median, percentile};
use crate::processes::Workers;
use crate::report::Report;
use crate::route::Route;

/// Extism's instances, and the reuse that separates calls as much.
const INSTANCES: [(&str, u32); 2] = [("new", 1), ("pool", TEMPLATE_REUSE)];

/// The suffix of the case, the callers, and the shows.
const LOADS: [(&str, usize, usize); 3] = [("", 1, 1), ("-64", 64, 64), ("-one-show", 64, 1)];

/// The suffix of the case, and the goal for many callers. Even a bare client with our scripts takes longer than Extism's commands, so
/// there is no goal on loopback. Neither is there one for a single caller, who has as many round trips on both sides.
const DISTANCES: [(&str, &str); 2] = [("", "none"), ("-network", "≤ 1.0 ×")];

/// Sales count if they end after `SETTLING` and within `COUNTED`. Before that, threads start and the pauses of waiters grow.
/// Afterwards, a lock is idle while its last waiters sleep. Both would count against Extism.
const SETTLING: Duration = Duration::from_millis(100);
const COUNTED: Duration = Duration::from_millis(300);

const BASE_PRICE: u64 = 40;

/// Measures the selected cases. `ours` is the component `example-tickets`. `host` and `theirs` are built from `peers/extism`.
pub(crate) async fn run(ours: &Path, host: &Path, theirs: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    for ((instances, reuse), (distance, goal)) in INSTANCES.into_iter().flat_map(|it| DISTANCES.map(|distance| (it, distance))) {
        let cases = LOADS.map(|(load, callers, shows)| (format!("extism-{instances}{load}{distance}"), callers, shows));
        let cases: Vec<_> = cases.into_iter().filter(|(case, ..)| report.wants(case) || report.wants(&p99(case))).collect();
        let Some((first, ..)) = cases.first() else { continue };
        let server = Server::start()?;
        let route = Route::of(first, &server.url()).await?;
        let mut service = readme::service(&route, ours, Some(&readme::serializer(ours)), reuse)?;
        service.arg("--turns");
        let [own, shared] = ["own", "shared"].map(|connections| {
            let mut command = Command::new(host);
            command.arg(&route.url).arg(theirs).args([instances, connections]);
            command
        });
        let mut services = Workers::start("the comparison with Extism", [service, own, shared])?;
        for (number, (case, callers, shows)) in cases.into_iter().enumerate() {
            let mut sides =
                [0, 1, 2].map(|side| Side::new((0..callers).map(|caller| format!("show-{number}{side}-{}", caller % shows))));
            take_turns(&mut services, &mut sides, rounds).await.with_context(|| format!("cannot measure {case}"))?;
            let [interval, slowest] = figures(&case, sides, rounds);
            report.print(&interval.goal(if callers == 1 { "none" } else { goal }))?;
            report.print(&slowest.goal("report"))?;
        }
    }
    Ok(())
}

async fn take_turns(services: &mut Workers, sides: &mut [Side], rounds: usize) -> Result<()> {
    for round in 0..=rounds {
        for (service, side) in sides.iter_mut().enumerate() {
            services.send(service, &format!("{} {}\n", (SETTLING + COUNTED).as_millis(), side.shows.join(" "))).await?;
            let sales: Vec<Vec<Sale>> = serde_json::from_str(&services.receive().await?.1)?;
            side.check(&sales)?;
            // The first round warms all sides up.
            if round > 0 {
                side.count(&sales);
            }
        }
    }
    Ok(())
}

fn p99(case: &str) -> String {
    format!("{case}-p99")
}

fn figures(case: &str, sides: [Side; 3], rounds: usize) -> [Figure; 2] {
    let [ours, own, shared] = sides.map(|mut side| (median(&mut side.intervals), percentile(&mut side.calls, 99)));
    let (theirs, other, against) = if own <= shared {
        (own, shared, "Extism with a connection for each caller")
    } else {
        (shared, own, "Extism with a shared connection")
    };
    let interval = Figure::of_times(case, (ours.0, theirs.0), rounds).of(format!("the other way {:.1?}", other.0));
    [interval, Figure::of_times(p99(case), (ours.1, theirs.1), rounds)].map(|figure| figure.against(against))
}

/// As in `readme_service/turn.rs`.
type Sale = [u64; 3];

/// What one service has sold in a case.
#[derive(Default)]
struct Side {
    /// The show of each caller.
    shows: Vec<String>,
    next_prices: HashMap<String, u64>,
    /// For each turn, the mean time from one sale to the next.
    intervals: Vec<Duration>,
    calls: Vec<Duration>,
}

impl Side {
    fn new(shows: impl IntoIterator<Item = String>) -> Self {
        Self { shows: shows.into_iter().collect(), ..Self::default() }
    }

    /// Over all turns and callers, each price of a show has to occur exactly once.
    fn check(&mut self, sales: &[Vec<Sale>]) -> Result<()> {
        let mut prices: Vec<_> =
            self.shows.iter().zip(sales).flat_map(|(show, sales)| sales.iter().map(move |[price, ..]| (show, *price))).collect();
        prices.sort_unstable();
        for (show, price) in prices {
            let next = self.next_prices.entry(show.clone()).or_insert(BASE_PRICE);
            ensure!(price == *next, "a sale of {show} was lost or counted twice: a ticket cost {price} instead of {next}");
            *next += 1;
        }
        Ok(())
    }

    fn count(&mut self, sales: &[Vec<Sale>]) {
        let mut counted = 0;
        for [_, began, ended] in sales.iter().flatten() {
            self.calls.push(Duration::from_micros(ended - began));
            counted += u32::from((SETTLING..SETTLING + COUNTED).contains(&Duration::from_micros(*ended)));
        }
        self.intervals.push(COUNTED / counted.max(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sales_fail_the_check_if_a_price_repeats_or_is_skipped() {
        let passes = |turns: &[[u64; 3]]| {
            let mut side = Side::new(["a", "b", "a"].map(str::to_owned));
            turns.iter().all(|prices| side.check(&prices.map(|price| vec![[price, 0, 0]])).is_ok())
        };
        assert!(passes(&[[41, 40, 40], [42, 41, 43]]));
        assert!(!passes(&[[40, 40, 40]]) && !passes(&[[40, 40, 42]]) && !passes(&[[40, 40, 41], [41, 41, 42]]));
    }
}
