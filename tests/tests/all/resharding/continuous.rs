//! Several processes take turns while their slot moves from node to node.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use futures_util::future::try_join_all;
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

/// The processes that take turns.
struct Processes(Arc<Run>, Vec<JoinHandle<()>>);

impl Processes {
    async fn start(cluster: &Cluster) -> Self {
        let mut processes = Self(Arc::default(), Vec::new());
        set_fence_ahead(cluster, &keys(NAMES[0]));
        for process in 0..PROCESSES {
            processes.1.push(tokio::spawn(take_turns(locks(open(cluster).await), processes.0.clone(), process)));
        }
        processes
    }

    /// Redis itself sends a request to the wrong node if the slot moves on between a redirection and its repetition. So each
    /// process has to get ahead in each state.
    fn get_ahead(&self) {
        let Self(run, tasks) = self;
        let before = run.calls.each_ref().map(|calls| calls.load(SeqCst));
        let is_ahead = || run.calls.iter().zip(before).all(|(calls, before)| calls.load(SeqCst) > before + 3);
        until("all processes to get ahead", || Ok((is_ahead() || tasks.iter().any(JoinHandle::is_finished)).then_some(())))
            .unwrap();
    }

    /// Returns how often a lock was held.
    async fn finish(self) -> u64 {
        self.0.is_over.store(true, SeqCst);
        for task in self.1 {
            task.await.unwrap();
        }
        self.0.holds.load(SeqCst)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_exclude_and_fences_rise_while_their_slot_keeps_moving() {
    let (cluster, keys) = (cluster(), NAMES.map(keys));
    let processes = Processes::start(&cluster).await;
    let primaries = cluster.primaries().unwrap();
    let first = primaries.iter().position(|node| node.port() == cluster.primary_of(TAG).unwrap().port()).unwrap();
    for round in 1..=MOVES {
        processes.get_ahead();
        let moving = cluster.begin_move_to(TAG, primaries[(first + round) % primaries.len()]).unwrap();
        let mut order: Vec<_> = keys.iter().flat_map(|lock| [lock.key(), lock.fence(), lock.queue(), lock.alive()]).collect();
        order.rotate_left(round);
        for key in order {
            processes.get_ahead();
            moving.move_only([key]).unwrap();
        }
        moving.finish().unwrap();
    }
    assert!(processes.finish().await > 300);
}

/// A server without atomic migration moves the keys in one command.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn confirmed_locks_outlast_atomic_moves_of_their_slot() {
    let cluster = Cluster::start().unwrap();
    let (here, there) = (locks(open(&cluster).await), locks(open(&cluster).await));
    let types = |locks: &Locks| [locks.lock("fair").fair(true), locks.write_lock("write"), locks.permit("permit", 1)];
    let guards = try_join_all(types(&here).map(async |lock| lock.acquire().await)).await.unwrap();
    let processes = Processes::start(&cluster).await;
    for _ in 0..MOVES {
        processes.get_ahead();
        let from = cluster.primary_of(TAG).unwrap();
        let to = cluster.primaries().unwrap().into_iter().find(|to| to.port() != from.port()).unwrap();
        let has_atomic_moves = from.command::<String>(&["INFO", "server"]).unwrap().contains("valkey_version:9");
        if !cluster.move_atomically(TAG, to).unwrap() {
            assert!(!has_atomic_moves);
            cluster.begin_move_to(TAG, to).unwrap().finish().unwrap();
        }
        for (guard, other) in guards.iter().zip(types(&there)) {
            guard.renew().await.unwrap();
            assert!(other.try_acquire().await.unwrap().is_none(), "{} has two holders", guard.name());
        }
    }
    assert!(processes.finish().await > 30);
}
