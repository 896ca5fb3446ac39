//! `lock-replicated*`: an ordinary lock on a primary with two replicas, compared with the same lock without their confirmation, and
//! with a quorum lock. `lock-alone*`: the same comparison on a server without replicas.

use std::sync::Arc;

use anyhow::Result;
use bellwether::lock::{Locks, Quorum};
use bellwether_tests::{Server, ServerOptions, until};

use super::concurrent::{Rounds, TASKS};
use super::{TURN, cycle};
use crate::measure::{Figure, in_turn_async};
use crate::report::Report;

const UNCONFIRMED: &str = "the same with quorum = \"off\"";

/// The cases for one caller and for many, their goals, and the number of replicas.
const CASES: [([&str; 2], [&str; 2], u64); 2] = [
    (["lock-alone", "lock-alone-64"], ["≤ 1.05 ×", "≤ 1.05 ×"], 0),
    (["lock-replicated", "lock-replicated-64"], ["report", "≤ 1.5 ×"], 2),
];
const AGAINST_QUORUM: &str = "lock-replicated-quorum";

/// Measures the selected cases.
pub(super) async fn run(rounds: usize, report: &mut Report) -> Result<()> {
    for ([one, many], [goal_of_one, goal_of_many], replicas) in CASES {
        let against_quorum = replicas > 0 && report.wants(AGAINST_QUORUM);
        if !(report.wants(one) || report.wants(many) || against_quorum) {
            continue;
        }
        let (primary, _replicas) = primary_with(replicas)?;
        let locks = super::locks(&primary.url()).await?;
        let unconfirmed = locks.with_quorum(Quorum::Off);
        let ordinary = locks.lock("bench");
        let compare = async |case, other| {
            let times = in_turn_async(rounds * 20, TURN, async || cycle(&ordinary).await, async || cycle(&other).await).await?;
            anyhow::Ok(Figure::of_times(case, times, rounds * 20 * TURN))
        };
        report.print(&compare(one, unconfirmed.lock("bench")).await?.against(UNCONFIRMED).goal(goal_of_one))?;
        if against_quorum {
            let figure = compare(AGAINST_QUORUM, locks.lock("bench").quorum(Quorum::Majority)).await?;
            report.print(&figure.against("a quorum lock").goal("≤ 1 ×"))?;
        }
        if report.wants(many) {
            report.print(&concurrently(many, [&locks, &unconfirmed], rounds).await?.against(UNCONFIRMED).goal(goal_of_many))?;
        }
    }
    Ok(())
}

async fn concurrently(case: &str, sides: [&Locks; 2], rounds: usize) -> Result<Figure> {
    let handles = sides.map(|locks| (0..TASKS).map(|task| locks.lock(&format!("bench-task-{task}"))).collect::<Arc<[_]>>());
    let mut times = [(); 2].map(|()| Rounds::on(Vec::new()));
    for _ in 0..rounds {
        for (handles, times) in handles.iter().zip(&mut times) {
            times.add(handles, |handles, task| async move { cycle(&handles[task]).await }).await?;
        }
    }
    let [ours, theirs] = &mut times;
    Ok(ours.time(case, theirs))
}

fn primary_with(replicas: u64) -> Result<(Server, Vec<Server>)> {
    let primary = Server::start()?;
    let started = (0..replicas).map(|_| Server::start_with(ServerOptions::following(primary.port()))).collect::<Result<_>>()?;
    let mut connection = primary.connection()?;
    until("the replicas to follow", || {
        let (acks,): (u64,) =
            redis::pipe().set("followed", 1).ignore().cmd("WAIT").arg(replicas).arg(50).query(&mut connection)?;
        Ok((acks == replicas).then_some(()))
    })?;
    Ok((primary, started))
}
