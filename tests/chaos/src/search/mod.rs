//! Searches for faults that need a late, lost or repeated message, on servers that are healthy.
//!
//! A run without faults shows which messages a scenario has. Each of them then meets each fate at each later step, one in a run.
//!
//! A *scenario* is a few steps of two or three clients, behind a proxy. Each run has a *schedule* of one or two faults. A fault
//! such as `0:renew:1:late-after-reset@3` names a client, a message, its number, a fate, and the step before which the fate
//! happens. Handshakes and probes meet no fault.
//!
//! Polls and renewals have timers, so a few faults miss their message. The report counts them, and a replay can take several
//! tries.
//!
//! The checker of chaos judges each history, without its timing rules. A run fails if:
//!
//! - two guards believe in one lock, a fencing token falls, or a guard has another fencing token than the store lists
//! - a holder is told that its lock is gone before its lease has ended
//! - a value or a failure from before a deletion or an invalidation is served after it
//! - a write that was reported as not done is served, an increment is lost or counts twice, or a lock is held without a guard
//!
//! The search also fails if a Lua file that may write is in no scenario.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use anyhow::{Result, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::lock_calls::LockCall;
use self::scenarios::{Scenario, Step};
use self::schedule::{Fate, Fault, Message};
use self::stores::Stores;
use crate::check;

mod cache_calls;
mod frames;
mod lock_calls;
mod proxy;
mod run;
mod scenarios;
mod schedule;
mod scripts;
mod stores;

/// How many failed schedules of one scenario are printed.
const SHOWN: usize = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Runs only the scenarios whose names begin with this.
    scenario: Option<String>,
    /// Replays these faults in the scenario, and prints its messages and its history.
    faults: Vec<Fault>,
    /// Tries only a part of the single faults.
    #[arg(long)]
    short: bool,
    /// How many pairs of faults to try in each scenario.
    #[arg(long, default_value_t = 50)]
    pairs: usize,
    /// Seed of the samples. By default, a new seed is chosen and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// How many schedules run at once. They mostly wait for leases.
    #[arg(long, default_value = "32")]
    parallel: NonZeroUsize,
}

/// The schedules of one scenario.
#[derive(Default)]
struct Tally {
    schedules: usize,
    /// Those with a fault whose message did not occur, such as a poll that was not needed.
    unmet: usize,
    failed: usize,
}

pub(crate) async fn search(options: &Options) -> Result<()> {
    let (all, wanted) = (scenarios::all(), options.scenario.as_deref().unwrap_or_default());
    let is_wanted = |name: &str| if options.faults.is_empty() { name.starts_with(wanted) } else { name == wanted };
    let chosen: Vec<_> = all.iter().filter(|scenario| is_wanted(&scenario.name)).cloned().map(Arc::new).collect();
    let names: Vec<_> = all.iter().map(|scenario| scenario.name.as_str()).collect();
    ensure!(!chosen.is_empty(), "there is no scenario {wanted}: choose one of {}", names.join(", "));
    // Each client has a port for each server.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    let stores = Arc::new(Stores::start().await?);
    let recordings = stream::iter(&chosen).map(|scenario| record(&stores, scenario));
    let messages: Vec<_> = recordings.buffered(12).try_collect().await?;
    if let (false, [scenario]) = (options.faults.is_empty(), &chosen[..]) {
        return replay(&stores, scenario, &options.faults).await;
    }
    if chosen.len() == all.len() {
        let names: Vec<_> = messages.iter().flatten().map(|(message, _)| message.name.as_str()).collect();
        let missing = stores.scripts.missing_from(&names);
        ensure!(missing.is_empty(), "no scenario runs {}: add one to scenarios.rs", missing.join(", "));
    }
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..1_000_000));
    println!("seed {seed}");
    let (mut random, mut runs) = (fastrand::Rng::with_seed(seed), Vec::new());
    for (scenario, messages) in chosen.iter().zip(&messages) {
        runs.extend(schedules(scenario, messages, options, &mut random.fork()).into_iter().map(|it| (Arc::clone(scenario), it)));
    }
    // Runs that wait and runs that compute then share the machine.
    random.shuffle(&mut runs);
    report(&run_all(&stores, runs, options.parallel).await?)
}

/// The messages of a scenario without faults.
async fn record(stores: &Stores, scenario: &Scenario) -> Result<Vec<(Message, usize)>> {
    // The first run loads the scripts.
    run::run(stores, scenario, &[]).await?;
    let mut messages = run::run(stores, scenario, &[]).await?.messages;
    // Other steps have the same requests.
    messages.retain(|(message, step)| {
        !matches!(scenario.steps.get(*step), Some(Step::Lock(actor, LockCall::Churn)) if actor.client == message.client)
    });
    Ok(messages)
}

fn schedules(
    scenario: &Scenario,
    messages: &[(Message, usize)],
    options: &Options,
    random: &mut fastrand::Rng,
) -> Vec<Vec<Fault>> {
    let faults = schedule::single_faults(messages, scenario.steps.len());
    let mut schedules = vec![Vec::new()];
    schedules.extend((0..options.pairs).filter_map(|_| schedule::pair(&faults, random)));
    let is_central = ["simple-", "cache-"].iter().any(|start| scenario.name.starts_with(start));
    let is_chosen = |fault: &Fault| {
        !options.short
            || is_central && matches!(fault, Fault::Message(_, Fate::Late(_) | Fate::LateAfterReset(_)))
            || random.u8(..12) == 0
    };
    schedules.extend(faults.into_iter().filter(is_chosen).map(|fault| vec![fault]));
    schedules
}

async fn run_all(
    stores: &Arc<Stores>,
    runs: Vec<(Arc<Scenario>, Vec<Fault>)>,
    parallel: NonZeroUsize,
) -> Result<BTreeMap<String, Tally>> {
    println!("{} schedules", runs.len());
    let start = |(scenario, faults): (Arc<Scenario>, Vec<Fault>)| {
        let stores = Arc::clone(stores);
        tokio::spawn(async move { (run::run(&stores, &scenario, &faults).await, scenario, faults) })
    };
    let mut outcomes = stream::iter(runs).map(start).buffer_unordered(parallel.get());
    let mut tallies = BTreeMap::<_, Tally>::new();
    while let Some((outcome, scenario, faults)) = outcomes.try_next().await? {
        let (outcome, tally) = (outcome?, tallies.entry(scenario.name.clone()).or_default());
        tally.schedules += 1;
        tally.unmet += usize::from(!outcome.has_met_faults);
        if let Some(violation) = check::safety(&outcome.history).first() {
            tally.failed += 1;
            if tally.failed <= SHOWN {
                let faults: Vec<_> = faults.iter().map(Fault::to_string).collect();
                println!("{violation}\n  replay: cargo xtask search {} {}", scenario.name, faults.join(" "));
            }
        }
    }
    Ok(tallies)
}

fn report(tallies: &BTreeMap<String, Tally>) -> Result<()> {
    let sum = |part: fn(&Tally) -> usize| tallies.values().map(part).sum::<usize>();
    let all = Tally { schedules: sum(|it| it.schedules), unmet: sum(|it| it.unmet), failed: sum(|it| it.failed) };
    println!("{:<28}{:>10}{:>14}{:>8}", "scenario", "schedules", "fault not met", "failed");
    for (name, Tally { schedules, unmet, failed }) in tallies.iter().chain([(&"all".to_owned(), &all)]) {
        println!("{name:<28}{schedules:>10}{unmet:>14}{failed:>8}");
    }
    ensure!(all.failed == 0, "{} schedules broke a promise", all.failed);
    ensure!(all.unmet <= all.schedules / 3, "too many faults did not meet their message: lower --parallel");
    Ok(())
}

async fn replay(stores: &Stores, scenario: &Scenario, faults: &[Fault]) -> Result<()> {
    let outcome = run::run(stores, scenario, faults).await?;
    for number in 0..=scenario.steps.len() {
        let messages = outcome.messages.iter().filter(|(_, step)| *step == number).map(|(message, _)| message.to_string());
        let step = scenario.steps.get(number).map_or("the end".to_owned(), |step| format!("{step:?}"));
        println!("step {number}, {step}: {}", messages.collect::<Vec<_>>().join(" "));
    }
    for event in &outcome.history.events {
        println!("{}", serde_json::to_string(event)?);
    }
    for event in &outcome.history.entry_events {
        println!("{}", serde_json::to_string(event)?);
    }
    let violations = check::safety(&outcome.history);
    ensure!(violations.is_empty(), "{}", violations.join("\n"));
    ensure!(outcome.has_met_faults, "a fault did not meet its message: choose one of the messages above");
    Ok(())
}
