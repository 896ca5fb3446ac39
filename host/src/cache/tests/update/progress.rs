//! Whether updates recover from a slow one, when their callers are dropped after a timeout.

use tokio::time::{sleep, timeout};

use super::*;
use crate::cache::contract::{CborChange, Committed, WriteOptions};
use crate::store::{Replacement, SwapRequest};
use crate::util::test_workload::{Arrivals, Call, Outcome, WORK, Workload};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Update,
    Increment,
    /// A plain loop of compare-and-swap, without turns or pauses.
    Reference,
}

/// A read and a write take the time of the work together.
fn distant_store() -> Arc<UnreliableStore> {
    Arc::new(UnreliableStore::new(|_, _| Fate::Late(WORK / 2)))
}

async fn run(workload: Workload, way: Way) -> Outcome {
    let store = distant_store();
    let processes: Vec<_> = (0..workload.processes).map(|_| open(&store)).collect();
    let perform = |Call { number, process, work }| {
        let (store, cache, delay) = (store.clone(), processes[process].clone(), work.saturating_sub(WORK));
        let call = async move {
            match way {
                Way::Increment if delay.is_zero() => cache.increment("k", 1, None).await.is_ok(),
                Way::Update | Way::Increment => slow_update(&cache, delay).await.is_ok(),
                Way::Reference => loop {
                    let (seen, new) = (store.get("k").await.unwrap(), number.to_string().into());
                    sleep(delay).await;
                    let new = Replacement::NewExpiry { bytes: &new, due: None, kept: None };
                    if store
                        .swap(&[SwapRequest { key: "k", seen: seen.as_ref(), is_exact: true, new, if_held: None }])
                        .await
                        .unwrap()
                        .is_empty()
                    {
                        break true;
                    }
                },
            }
        };
        call.boxed()
    };
    workload.run(perform).await
}

/// As a guest's, which can wait between its read and its write.
async fn slow_update(cache: &Cache, delay: Duration) -> Result<(), Error> {
    let (_, revision) = contract::revise(cache, "k", None).await?;
    sleep(delay).await;
    while let Committed::Conflict(_) = contract::commit(&revision, CborChange::Increment(1), WriteOptions::default()).await? {}
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn updates_recover_from_a_slow_one() {
    for workload in Workload::all(Arrivals::Even).chain(Workload::all(Arrivals::Pairs)) {
        let reference = run(workload, Way::Reference).await;
        for way in [Way::Update, Way::Increment] {
            let outcome = run(workload, way).await;
            assert!(outcome.failed.iter().all(|call| reference.failed.contains(call)), "{way:?}, {workload:?}: {outcome:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn increments_that_come_faster_than_a_read_recover_from_a_slow_update() {
    for workload in Workload::all(Arrivals::Excess).filter(|workload| workload.processes == 1) {
        let outcome = run(workload, Way::Increment).await;
        assert!(outcome.failed.is_empty(), "{workload:?}: {outcome:?}");
    }
}

/// The entry has time for a third of these calls.
#[tokio::test(start_paused = true)]
async fn updates_in_excess_do_not_fail_the_others() {
    for workload in Workload::all(Arrivals::Excess) {
        let outcome = run(workload, Way::Update).await;
        assert!(outcome.percent_served() >= 25, "{workload:?}: {outcome:?}");
    }
}

/// The queue never empties here, so serving the newest first would starve the others.
#[tokio::test(start_paused = true)]
async fn update_that_is_dropped_costs_patient_callers_only_a_few_turns() {
    for patience in 1..10 {
        let cache = open(&distant_store());
        let patient = join_all((0..8).map(async |_| {
            for _ in 0..10 {
                timeout(12 * WORK, cache.update("k", add_one)).await.unwrap().unwrap();
            }
        }));
        let _ = tokio::join!(patient, sleep(20 * WORK).then(|()| timeout(patience * WORK, cache.update("k", add_one))));
        assert!(cache.inner.ongoing.key_turns.is_empty());
    }
}
