//! `lock-tasks-64*`: many tasks with a lock each, compared with raw commands. `lock-server-time*`: the processor time that they
//! cost the server.

use std::sync::Arc;
use std::time::Duration;

use bellwether::lock::Locks;
use bellwether_tests::{Cluster, Server};

use super::raw::RawLocks;
use super::{cycle, new_name};
use crate::measure::{Figure, median, micros};
use crate::pinned;
use crate::report::Report;

pub(super) const TASKS: usize = 64;

/// The number of cycles of each task in a round.
const CALLS: usize = 200;

const SAME_NAMES: &str = "lock-tasks-64";
const NEW_NAMES: &str = "lock-tasks-64-new";
const FLOOR: &str = "lock-tasks-64-floor";
const CLUSTER: &str = "lock-tasks-64-cluster";
const SERVER_TIME: &str = "lock-server-time";
const SERVER_TIME_FLOOR: &str = "lock-server-time-floor";
const SERVER_TIME_CLUSTER: &str = "lock-server-time-cluster";
const WITH_NEW_NAMES: [&str; 4] = [NEW_NAMES, FLOOR, SERVER_TIME, SERVER_TIME_FLOOR];

/// Measures the selected cases.
pub(super) async fn run(server: &Server, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    if report.wants(SAME_NAMES) || WITH_NEW_NAMES.into_iter().any(|case| report.wants(case)) {
        let url = server.url();
        pinned::run(&url, async || on_a_server(&url, rounds, report).await)?;
    }
    if report.wants(CLUSTER) || report.wants(SERVER_TIME_CLUSTER) {
        on_a_cluster(rounds, report).await?;
    }
    Ok(())
}

async fn on_a_server(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let (locks, raw) = (super::locks(url).await?, RawLocks::connect(url).await?);
    let names: Arc<[String]> = (0..TASKS).map(|task| format!("bench-task-{task}")).collect();
    let handles: Arc<[_]> = names.iter().map(|name| locks.lock(name)).collect();
    let [mut ours, mut theirs, mut ours_new, mut theirs_new, mut floor] = [(); 5].map(|()| Rounds::on(vec![url.to_owned()]));
    let needs_new_names = WITH_NEW_NAMES.into_iter().any(|case| report.wants(case));
    for _ in 0..rounds {
        ours.add(&handles, |handles, task| async move { cycle(&handles[task]).await }).await?;
        theirs.add(&(raw.clone(), names.clone()), |(mut raw, names), task| async move { raw.cycle(&names[task]).await }).await?;
        if !needs_new_names {
            continue;
        }
        ours_new.add(&Arc::new(locks.clone()), |locks, _| async move { cycle(&locks.lock(&new_name(""))).await }).await?;
        theirs_new.add(&raw, |mut raw, _| async move { raw.cycle(&new_name("")).await }).await?;
        floor.add(&raw, |mut raw, _| async move { raw.fenced_cycle(&new_name("")).await }).await?;
    }
    report.print(&ours.time(SAME_NAMES, &mut theirs).goal("≤ 2.2 ×"))?;
    report.print(&ours_new.time(NEW_NAMES, &mut theirs_new).goal("≤ 2.2 ×"))?;
    report.print(&floor.time(FLOOR, &mut theirs_new).goal("report"))?;
    report.print(&ours_new.server_time(SERVER_TIME, &mut theirs_new).goal("≤ 2.5 ×"))?;
    report.print(&floor.server_time(SERVER_TIME_FLOOR, &mut theirs_new).goal("report"))
}

/// New names on three primaries. Each task has a hash tag, so that the reference knows its server without computing a slot.
async fn on_a_cluster(rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let cluster = Cluster::start()?;
    let urls: Vec<_> = cluster.primaries()?.into_iter().map(Server::url).collect();
    let connections = futures_util::future::try_join_all(urls.iter().map(|url| RawLocks::connect(url))).await?;
    let mut tasks = Vec::new();
    for tag in (0..TASKS).map(|task| format!("{{{task}}}")) {
        let owner = cluster.primary_of(&tag)?.url();
        tasks.extend(urls.iter().zip(&connections).find(|(url, _)| **url == owner).map(|(_, raw)| (raw.clone(), tag)));
    }
    let all: Arc<(Locks, _)> = Arc::new((super::locks(&cluster.url()).await?, tasks));
    let [mut ours, mut theirs] = [(); 2].map(|()| Rounds::on(urls.clone()));
    for _ in 0..rounds {
        ours.add(&all, |all, task| async move { cycle(&all.0.lock(&new_name(&all.1[task].1))).await }).await?;
        theirs.add(&all, |all, task| async move { all.1[task].0.clone().cycle(&new_name(&all.1[task].1)).await }).await?;
    }
    report.print(&ours.time(CLUSTER, &mut theirs).goal("report"))?;
    report.print(&ours.server_time(SERVER_TIME_CLUSTER, &mut theirs).goal("report"))
}

/// How long each round took, and how much processor time it cost the servers.
pub(super) struct Rounds {
    servers: Vec<String>,
    times: Vec<Duration>,
    server_times: Vec<Duration>,
}

impl Rounds {
    pub(super) fn on(servers: Vec<String>) -> Self {
        Self { servers, times: Vec::new(), server_times: Vec::new() }
    }

    /// Measures a round. A cycle gets a clone of `state`, and the number of its task.
    pub(super) async fn add<S, F>(&mut self, state: &S, cycle: fn(S, usize) -> F) -> anyhow::Result<()>
    where
        S: Clone + Send + 'static,
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        let used = || self.servers.iter().map(|url| pinned::server_time(url)).sum::<anyhow::Result<Duration>>();
        let (state, before) = (state.clone(), used()?);
        self.times.push(pinned::by_tasks(TASKS, CALLS, move |task| cycle(state.clone(), task)).await?);
        self.server_times.push(used()?.saturating_sub(before));
        Ok(())
    }

    pub(super) fn time(&mut self, case: &str, reference: &mut Self) -> Figure {
        per_cycle(case, &mut self.times, &mut reference.times)
    }

    fn server_time(&mut self, case: &str, reference: &mut Self) -> Figure {
        per_cycle(case, &mut self.server_times, &mut reference.server_times)
    }
}

fn per_cycle(case: &str, ours: &mut [Duration], theirs: &mut [Duration]) -> Figure {
    #[allow(clippy::cast_precision_loss, reason = "a count of cycles")]
    let of_one = |times: &mut [Duration]| micros(median(times)) / (TASKS * CALLS) as f64;
    let figure = Figure::new(case, "µs", (of_one(ours), of_one(theirs)), ours.len() * TASKS * CALLS);
    figure.against("SET NX PX + compare-and-delete by 64 tasks, for each cycle")
}
