#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::VecDeque;
use std::future::pending;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, poll_immediate};
use tokio::runtime::Builder;
use tokio::time::Instant;

use super::Phase::{Due, Resting};
use super::*;

const PATIENCE: Duration = Duration::from_secs(3);

/// Records its name when it is taken over. Its first letter is its group.
struct Named(&'static str, Arc<Mutex<Vec<&'static str>>>);

impl Duty for Named {
    fn take_over(self, _: &Handle) {
        lock(&self.1).push(self.0);
    }

    fn group(&self) -> Option<&str> {
        self.0.get(..1)
    }
}

#[derive(Default)]
struct Setup {
    supervisor: Supervisor<Named>,
    taken: Arc<Mutex<Vec<&'static str>>>,
}

impl Setup {
    fn supervise(&self, name: &'static str) -> Supervised<Named> {
        self.supervisor.supervise(Named(name, Arc::clone(&self.taken)), PATIENCE, Handle::current())
    }

    /// A future that waits for ever, after its first poll.
    async fn waiting(&self, name: &'static str, phase: Phase) -> BoxFuture<'static, TakenOver> {
        let mut supervised = self.supervise(name);
        supervised.ticket().set_phase(phase);
        let mut future = async move { supervised.run(pin!(pending::<()>())).await.unwrap_err().0 }.boxed();
        assert!(poll_immediate(&mut future).await.is_none());
        future
    }

    fn taken(&self) -> Vec<&'static str> {
        lock(&self.taken).clone()
    }
}

#[tokio::test(start_paused = true)]
async fn supervisor_takes_over_from_a_parked_future_and_not_from_one_that_waits() {
    let setup = Setup::default();
    tokio::spawn(setup.waiting("waits", Due).await);
    let (parked, _resting) = (setup.waiting("parked", Due).await, setup.waiting("rests", Resting).await);
    sleep(PATIENCE).await;
    assert!(setup.taken().is_empty());
    sleep(2 * TICK).await;
    assert_eq!((setup.taken(), parked.await), (vec!["parked"], TakenOver { phase: Due }));
    sleep(100 * PATIENCE).await;
    assert_eq!(setup.taken(), ["parked"]);
}

#[tokio::test(start_paused = true)]
async fn supervisor_takes_over_the_parked_futures_of_a_group_together() {
    let setup = Setup::default();
    tokio::spawn(setup.waiting("a: waits", Resting).await);
    let (_first, second) = (setup.waiting("a: first", Due).await, setup.waiting("a: second", Resting).await);
    let _other = setup.waiting("b", Resting).await;
    sleep(PATIENCE + 2 * TICK).await;
    assert_eq!((setup.taken(), second.await), (vec!["a: first", "a: second"], TakenOver { phase: Resting }));
}

#[tokio::test(start_paused = true)]
async fn supervisor_leaves_a_busy_process_its_work() {
    let (setup, mut backlog) = (Setup::default(), VecDeque::new());
    for _ in 0..4_000 {
        backlog.push_back(setup.waiting("late", Due).await);
    }
    sleep(PATIENCE / 2).await;
    // Each future is polled once in 10 s.
    for _ in 0..200 {
        for _ in 0..50 {
            assert!(poll_immediate(backlog.front_mut().unwrap()).await.is_none());
            backlog.rotate_left(1);
        }
        sleep(TICK / 2).await;
    }
    assert!(setup.taken().is_empty());
}

#[tokio::test(start_paused = true)]
async fn supervisor_is_not_held_up_by_new_waiters() {
    let (setup, began) = (Setup::default(), Instant::now());
    let (_parked, mut waiters) = (setup.waiting("parked", Due).await, Vec::new());
    while setup.taken().is_empty() {
        waiters.push(setup.waiting("waits", Resting).await);
        sleep(Duration::from_millis(1)).await;
        assert!(began.elapsed() < PATIENCE + 2 * TICK);
    }
}

#[tokio::test(start_paused = true)]
async fn supervisor_takes_over_a_burst_in_parts() {
    let (setup, mut burst) = (Setup::default(), Vec::new());
    for _ in 0..1_000 {
        burst.push(setup.waiting("parked", Due).await);
    }
    sleep(PATIENCE + TICK / 2).await;
    for count in [256, 512, 768, 1_000] {
        sleep(TICK).await;
        assert_eq!(setup.taken().len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn roll_call_waits_only_for_parked_futures() {
    let (setup, began) = (Setup::default(), Instant::now());
    tokio::spawn(setup.waiting("waits", Due).await);
    let _resting = setup.waiting("rests", Resting).await;
    setup.supervisor.roll_call().await;
    assert_eq!(began.elapsed(), Duration::ZERO);
    let _parked = setup.waiting("parked", Due).await;
    setup.supervisor.roll_call().await;
    assert_eq!(setup.taken(), ["parked"]);
}

#[tokio::test(start_paused = true)]
async fn supervisor_takes_over_from_tasks_whose_runtime_idles_or_ends() {
    let (setup, runtime) = (Setup::default(), || Builder::new_current_thread().build().unwrap());
    let (idle, ended) = (runtime(), runtime());
    setup.supervise("idle").spawn(async { unreachable!("it was taken over") }, idle.handle());
    setup.supervise("ended").spawn(pending(), ended.handle());
    setup.supervise("done").spawn(async {}, &Handle::current());
    ended.shutdown_background();
    sleep(2 * TICK).await;
    assert_eq!(setup.taken(), ["ended"]);
    sleep(PATIENCE + 2 * TICK).await;
    assert_eq!(setup.taken(), ["ended", "idle"]);
    idle.shutdown_background();
    sleep(2 * IDLE_TICKS * TICK).await;
    assert_eq!((setup.taken().len(), Handle::current().metrics().num_alive_tasks()), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn supervisor_takes_over_after_its_last_user_has_ended_with_the_runtime() {
    let (setup, ended) = (Setup::default(), Builder::new_current_thread().build().unwrap());
    setup.supervise("ended").spawn(pending(), ended.handle());
    let Setup { supervisor, taken } = setup;
    drop(supervisor);
    ended.shutdown_background();
    sleep(2 * TICK).await;
    assert_eq!(*lock(&taken), ["ended"]);
}
