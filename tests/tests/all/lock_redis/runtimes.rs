//! Several runtimes of one process share its locks, and one of them ends.

use std::thread::JoinHandle;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::*;

/// A runtime that runs on one thread until it is dropped. Tokio cannot pause the clock of a runtime with workers.
struct Runtime {
    handle: Handle,
    thread: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

fn runtime() -> Runtime {
    let (runtime, (end, ended)) = (Builder::new_current_thread().enable_all().build().unwrap(), oneshot::channel());
    let handle = runtime.handle().clone();
    Runtime { handle, thread: Some((end, std::thread::spawn(move || runtime.block_on(ended).unwrap()))) }
}

impl Runtime {
    fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        self.handle.block_on(work)
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        let (end, thread) = self.thread.take().unwrap();
        end.send(()).unwrap();
        thread.join().unwrap();
    }
}

/// Releases the lock in another process while a caller waits in this runtime. Returns how long the waiter took to acquire it.
fn notification_delay(
    server: &Server,
    [theirs, mine]: [&LockHandle; 2],
    [other, runtime]: [&Runtime; 2],
    meanwhile: impl FnOnce(),
) -> Duration {
    let guard = other.block_on(theirs.acquire()).unwrap();
    let waiter = runtime.handle.spawn({
        let mine = mine.clone();
        async move {
            let (guard, took) = timed_slowly(mine.acquire()).await;
            guard.unwrap().release().await.unwrap();
            took
        }
    });
    somebody_waits(server);
    meanwhile();
    other.block_on(guard.release()).unwrap();
    runtime.block_on(waiter).unwrap()
}

#[test]
fn release_notifications_arrive_after_the_listening_runtime_has_ended() {
    let server = Server::start().unwrap();
    let [first, second, third, other] = [(); 4].map(|()| runtime());
    let (here, there) = (first.block_on(locks(&server)), other.block_on(locks(&server)));
    let (mine, theirs) = (lock(&here, 60 * SECOND, true), lock(&there, 60 * SECOND, true));
    let both = [&theirs, &mine];

    // The first runtime ends while no caller waits.
    assert!(notification_delay(&server, both, [&other, &first], || ()) < SECOND);
    drop(first);
    for _ in 0..2 {
        let late = notification_delay(&server, both, [&other, &second], || ());
        assert!(late < SECOND, "the waiter should be notified, not poll: {late:?}");
    }

    // The second runtime ends while a caller waits. It still receives the notifications, because the last waiter was there a
    // moment ago.
    let late = notification_delay(&server, both, [&other, &third], || drop(second));
    assert!(late < SECOND, "the waiter should be notified, not poll: {late:?}");
}

/// Takes a moment to drop, as a task with much state does.
struct SlowDrop;

impl Drop for SlowDrop {
    fn drop(&mut self) {
        std::thread::sleep(Duration::from_micros(20));
    }
}

#[test]
fn waiter_recovers_at_once_in_whatever_order_a_runtime_drops_its_tasks() {
    let server = Server::start().unwrap();
    let [staying, other] = [(); 2].map(|()| runtime());
    let theirs = lock(&other.block_on(locks(&server)), 60 * SECOND, true);
    for round in 0..100 {
        // A waiter that got the lock by asking may have left its place behind.
        server.command::<()>(&["FLUSHALL"]).unwrap();
        let ending = runtime();
        let mine = lock(&ending.block_on(locks(&server)), 60 * SECOND, true);
        notification_delay(&server, [&theirs, &mine], [&other, &ending], || ());
        // These come between the tasks of the queue, the subscription and the connections.
        for _ in 0..round % 20 {
            ending.handle.spawn(async {
                let _slow = SlowDrop;
                std::future::pending::<()>().await;
            });
        }
        let late = notification_delay(&server, [&theirs, &mine], [&other, &staying], || drop(ending));
        assert!(late < SECOND, "round {round}: the waiter should be notified, not poll: {late:?}");
    }
}
