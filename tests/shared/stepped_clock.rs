//! Measures a call to real servers on a paused clock, which moves in small steps and stands still while the machine is busy.
//!
//! An ordinary paused clock would jump to the next time-out while a reply is on its way. The runtime needs to have one thread. The
//! servers and the library's thread for renewals keep the real time.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{self, Instant};

/// For a call that waits for a time-out. On an idle machine, the clock has its usual speed.
pub(crate) async fn timed<T>(call: impl Future<Output = T>) -> (T, Duration) {
    in_steps(Duration::from_millis(5), Duration::from_millis(5), call).await
}

/// For a call that should wait for no long timer. Timers count in full, and the time of work and replies counts a twentieth.
pub(crate) async fn timed_slowly<T>(call: impl Future<Output = T>) -> (T, Duration) {
    in_steps(Duration::from_millis(1), Duration::from_millis(20), call).await
}

async fn in_steps<T>(step: Duration, real_pause: Duration, call: impl Future<Output = T>) -> (T, Duration) {
    let (tick, mut ticks) = mpsc::channel(1);
    // Tokio does not move a paused clock by itself while a blocking task runs.
    tokio::task::spawn_blocking(move || {
        while tick.blocking_send(()).is_ok() {
            std::thread::sleep(real_pause);
        }
    });
    time::pause();
    let begun = Instant::now();
    let steps = async {
        while ticks.recv().await.is_some() {
            time::advance(step).await;
        }
    };
    let outcome = tokio::select! {
        biased;
        outcome = call => outcome,
        () = steps => panic!("the clock has stopped"),
    };
    let took = begun.elapsed();
    // The library compares times of this runtime with those of other threads.
    time::advance(Instant::now().into_std().elapsed()).await;
    time::resume();
    (outcome, took)
}

#[tokio::test]
async fn stepped_clock_counts_timers_but_no_stall() {
    let (timer, stall) = (Duration::from_millis(20), Duration::from_millis(500));
    let call = async || {
        std::thread::sleep(stall);
        time::sleep(timer).await;
    };
    for ((), took) in [timed(call()).await, timed_slowly(call()).await] {
        assert!((timer..3 * timer).contains(&took), "{took:?}");
    }
}
