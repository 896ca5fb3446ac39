//! Calls that go on after their clients have left, on a busy lock.

use std::future::poll_fn;
use std::pin::pin;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::*;
use crate::lock::overload::call::{CallWaits, TimedCall, poll_within, record_effect};

const MS: Duration = Duration::from_millis(1);
const HOLD: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(2);

struct Request {
    arrived: Instant,
    waits: CallWaits,
}

impl TimedCall for Request {
    fn deadline(&self) -> Option<Instant> {
        Some(self.arrived + 30 * SECOND)
    }

    fn waits(&self) -> &CallWaits {
        &self.waits
    }

    fn is_dispensable(&self) -> Option<bool> {
        Some(self.arrived.elapsed() > PATIENCE && !self.waits.has_effects())
    }
}

/// Runs calls that arrive after these milliseconds. Returns for each how long it took; `None` if it was refused.
async fn run(arrivals: impl Iterator<Item = u32>, has_written: bool) -> Vec<Option<Duration>> {
    let (locks, began, mut calls) = (elsewhere(&Arc::new(UnreliableStore::default())), Instant::now(), JoinSet::new());
    for (number, arrival) in arrivals.enumerate() {
        sleep_until(began + arrival * MS).await;
        let (lock, request) = (locks.lock("lock"), Arc::new(Request { arrived: Instant::now(), waits: CallWaits::default() }));
        calls.spawn(async move {
            let mut work = pin!(async {
                if has_written {
                    record_effect();
                }
                let guard = lock.acquire().await.ok()?;
                sleep(HOLD).await;
                guard.release().await.unwrap();
                Some(request.arrived.elapsed())
            });
            (number, poll_fn(|context| poll_within(Arc::<Request>::clone(&request), || work.as_mut().poll(context))).await)
        });
    }
    let mut times = calls.join_all().await;
    times.sort_unstable();
    times.into_iter().map(|(_, time)| time).collect()
}

/// Twice the capacity for 10 s, and then 40 % of it.
fn burst() -> impl Iterator<Item = u32> {
    (0..100).map(|number| number * 100).chain((0..40).map(|number| 10_000 + number * 500))
}

#[tokio::test(start_paused = true)]
async fn abandoned_calls_do_not_keep_a_lock_from_new_clients_after_a_burst() {
    let times = run(burst(), false).await;
    assert!(times[106..].iter().all(|time| time.is_some_and(|time| time < PATIENCE)), "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn abandoned_call_gets_its_lock_if_it_has_written_or_delays_no_client() {
    assert!(run(burst(), true).await.iter().all(Option::is_some));
    assert!(run(0..50, false).await.iter().all(Option::is_some));
}
