//! One run: the servers of one topology, two hosts, and a rolling deployment half-way.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use bellwether_chaos::{LockKind, Servers, Topology};
use bellwether_tests::Server;

use crate::fleet::Fleet;
use crate::history::History;
use crate::installation::Installation;
use crate::{check, store_usage, workload};

/// The pause between two samples of resources.
const SAMPLE_PAUSE: Duration = Duration::from_secs(1);

/// How much longer a run may last if a busy machine has not done the least work yet.
const OVERTIME: Duration = Duration::from_mins(2);

/// A run fails if idle hosts stay subscribed for longer.
const UNSUBSCRIBE_LIMIT: Duration = Duration::from_secs(30);

pub(crate) fn run(
    installation: &Installation,
    topology: Topology,
    seed: u64,
    seconds: u64,
    requires_growth_check: bool,
) -> Result<History> {
    let servers = Servers::start_without_faults(topology)?;
    let primaries = servers.primaries()?;
    let quorum = LockKind::Quorum.works_on(topology);
    let fleet = Fleet::new(installation, servers.url(), History { seconds, requires_growth_check, quorum, ..History::default() });
    fleet.deploy()?;

    let stop = AtomicBool::new(false);
    let served = std::thread::scope(|scope| {
        scope.spawn(|| workload::run(&fleet, seed, quorum, &stop));
        let served = serve(&fleet, &primaries, Duration::from_secs(seconds));
        stop.store(true, Ordering::Relaxed);
        served
    });
    // The history of a run that broke off is judged too: it may show the cause.
    let failure = served.and_then(|()| wind_down(&fleet, &primaries)).err();
    let mut history = std::mem::take(&mut *fleet.history());
    history.failures.extend(failure.map(|why| format!("{why:#}")));
    Ok(history)
}

fn serve(fleet: &Fleet, primaries: &[&Server], time: Duration) -> Result<()> {
    let sample_while = |limit: Duration, goes_on: fn(&History) -> bool| -> Result<()> {
        let end = Instant::now() + limit;
        while Instant::now() < end && goes_on(&fleet.history()) {
            sleep(SAMPLE_PAUSE);
            fleet.sample()?;
            let usage = store_usage::sample(primaries)?;
            fleet.history().store.push(usage);
        }
        Ok(())
    };
    let serve_half = || {
        sample_while(time / 2, |_| true)?;
        // Each sample takes longer on a busy machine, and the hosts of each half need their own.
        sample_while(time / 2, |history| check::resources::lack_of_samples(history).is_some())
    };
    serve_half()?;
    fleet.deploy()?;
    serve_half()?;
    sample_while(OVERTIME, |history| !check::work::check(history).is_empty())
}

/// Records what idle hosts keep on the servers, and what they leave there.
fn wind_down(fleet: &Fleet, primaries: &[&Server]) -> Result<()> {
    // Servers do not tell whose subscriptions they have.
    fleet.shut_down_other_release()?;
    let end = Instant::now() + UNSUBSCRIBE_LIMIT;
    while Instant::now() < end && !store_usage::channels(primaries)?.is_empty() {
        sleep(SAMPLE_PAUSE / 4);
    }
    fleet.history().idle_channels = store_usage::channels(primaries)?;
    fleet.shut_down()?;
    fleet.history().leftovers = store_usage::keys(primaries)?;
    Ok(())
}
