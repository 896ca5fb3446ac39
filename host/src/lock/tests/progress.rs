//! Whether locks recover from a slow holder, when their callers are dropped after a timeout.

use futures_util::FutureExt as _;
use tokio::time::sleep;

use super::*;
use crate::util::test_workload::{Arrivals, Call, Outcome, WORK, Workload};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    Plain,
    ReadWrite,
    Semaphore,
}

/// Each type of lock, fair and not, with one to four processes. The timeouts take turns, which keeps the tests short.
fn cases(arrivals: Arrivals) -> impl Iterator<Item = (Type, bool, Workload)> {
    let locks = [Type::Plain, Type::ReadWrite, Type::Semaphore].into_iter().flat_map(|kind| [(kind, false), (kind, true)]);
    locks.enumerate().flat_map(move |(at, (kind, fair))| {
        Workload::all(arrivals).skip(at % 3).step_by(3).map(move |workload| (kind, fair, workload))
    })
}

/// Without a `wait`, a caller waits until it is dropped.
async fn run((kind, fair, mut workload): (Type, bool, Workload), wait: Option<Duration>) -> Outcome {
    workload.holders = if kind == Type::Semaphore { 2 } else { 1 };
    let store = Arc::new(UnreliableStore::default());
    let processes: Vec<_> = (0..workload.processes).map(|_| Locks::new(store.clone())).collect();
    let perform = |Call { number, process, work }| {
        let lock = match kind {
            Type::Plain => processes[process].lock("lock"),
            Type::ReadWrite if number % 3 == 0 => processes[process].read_lock("lock"),
            Type::ReadWrite => processes[process].write_lock("lock"),
            Type::Semaphore => processes[process].permit("lock", workload.holders),
        };
        let lock = lock.fair(fair);
        let call = async move {
            let guard = match wait {
                Some(wait) => lock.acquire_within(wait).await,
                None => lock.acquire().await.map(Some),
            };
            let Some(guard) = guard.unwrap() else { return false };
            sleep(work).await;
            guard.release().await.is_ok()
        };
        call.boxed()
    };
    workload.run(perform).await
}

#[tokio::test(start_paused = true)]
async fn lock_recovers_from_a_slow_holder() {
    for case in cases(Arrivals::Even).chain(cases(Arrivals::Pairs)) {
        let outcome = run(case, None).await;
        assert!(outcome.failed.is_empty(), "{case:?}: {outcome:?}");
    }
}

/// The remedy of the guide for callers whose deadline is not known. The lock has time for a third of these calls.
#[tokio::test(start_paused = true)]
async fn overloaded_lock_serves_callers_whose_wait_leaves_time_for_the_work() {
    for case @ (_, fair, workload) in cases(Arrivals::Excess) {
        let outcome = run(case, Some(workload.timeout.saturating_sub(2 * WORK))).await;
        assert!(outcome.percent_served() >= 30, "{case:?}: {outcome:?}");
        if fair && workload.processes == 1 {
            assert_eq!(run(case, None).await.served, 0, "{case:?} needs no remedy");
        }
    }
}
