//! Several processes take turns while their slot moves from node to node.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use tokio::task::JoinHandle;

use super::*;

const NAMES: [&str; 2] = ["a", "b"];
const PROCESSES: usize = 3;
const MOVES: usize = 6;

/// What a lock protects.
#[derive(Default)]
struct Resource {
    is_used: AtomicBool,
    fence: AtomicU64,
}

#[derive(Default)]
struct Run {
    resources: [Resource; NAMES.len()],
    /// How many calls each process has finished, and how many of all got their lock.
    calls: [AtomicU64; PROCESSES],
    holds: AtomicU64,
    is_over: AtomicBool,
}

async fn take_turns(locks: Locks, run: Arc<Run>, process: usize) {
    for (turn, (name, resource)) in NAMES.iter().zip(&run.resources).cycle().enumerate() {
        if run.is_over.load(SeqCst) {
            return;
        }
        let handle = locks.lock(name).lease(MINUTE).retry(SECOND / 50);
        let guard = if turn % 3 == 0 { handle.try_acquire().await.unwrap() } else { Some(handle.acquire().await.unwrap()) };
        if let Some(guard) = guard {
            assert!(!resource.is_used.swap(true, SeqCst), "{name} has two holders");
            assert!(resource.fence.swap(guard.fence(), SeqCst) < guard.fence(), "the fence of {name} did not rise");
            guard.renew().await.unwrap();
            resource.is_used.store(false, SeqCst);
            guard.release().await.unwrap();
            run.holds.fetch_add(1, SeqCst);
        }
        run.calls[process].fetch_add(1, SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_exclude_and_fences_rise_while_their_slot_keeps_moving() {
    let (cluster, run) = (cluster(), Arc::new(Run::default()));
    let keys = NAMES.map(keys);
    set_fence_ahead(&cluster, &keys[0]);
    let mut processes = Vec::new();
    for process in 0..PROCESSES {
        processes.push(tokio::spawn(take_turns(locks(open(&cluster).await), run.clone(), process)));
    }
    // Redis itself sends a request to the wrong node if the slot moves on between a redirection and its repetition. So each
    // process has to get ahead in each state.
    let progress = || {
        let before = run.calls.each_ref().map(|calls| calls.load(SeqCst));
        let is_ahead = || run.calls.iter().zip(before).all(|(calls, before)| calls.load(SeqCst) > before + 3);
        until("all processes to get ahead", || Ok((is_ahead() || processes.iter().any(JoinHandle::is_finished)).then_some(())))
    };
    let primaries = cluster.primaries().unwrap();
    let first = primaries.iter().position(|node| node.port() == cluster.primary_of(TAG).unwrap().port()).unwrap();
    for round in 1..=MOVES {
        progress().unwrap();
        let moving = cluster.begin_move_to(TAG, primaries[(first + round) % primaries.len()]).unwrap();
        let mut order: Vec<_> = keys.iter().flat_map(|lock| [lock.key(), lock.fence(), lock.queue(), lock.alive()]).collect();
        order.rotate_left(round);
        for key in order {
            progress().unwrap();
            moving.move_only([key]).unwrap();
        }
        moving.finish().unwrap();
    }
    run.is_over.store(true, SeqCst);
    for process in processes {
        process.await.unwrap();
    }
    assert!(run.holds.load(SeqCst) > 300);
}
