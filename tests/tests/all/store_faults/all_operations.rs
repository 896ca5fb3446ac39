//! Runs all operations of a store at once during a fault.

use super::*;
use crate::entry_calls::EntryCalls as _;

/// Repeats one operation on names of its own, and counts its successes. Each call must end in time, with a result or because the
/// store is unavailable.
async fn repeat_operation(store: Arc<dyn Store>, operation: usize, stop: Arc<AtomicBool>, done: Arc<AtomicU64>) {
    let name = format!("operation-{operation}");
    let (lock, held, keys) = (lock(&name), token(), vec![format!("{name}-a"), format!("{name}-b")]);
    let entries: Vec<_> = keys.iter().map(|key| entry(key, 100)).collect();
    let renewals = [Renewal { lock: lock.clone(), token: held.clone(), lease: Some(ms(500)), may_shorten: true }];
    while !stop.load(Ordering::Relaxed) {
        let begin = Instant::now();
        let outcome = match operation {
            0 => {
                let token = token();
                match store.acquire(&lock, &token, Some(ms(50))).await {
                    Ok(_) => store.release(&lock, Release::of(&token)).await.map(drop),
                    Err(error) => Err(error),
                }
            }
            1 => store.adopt(&lock, &held, &token()).await.map(drop),
            2 => store.extend(&lock, &held, ms(10)).await.map(drop),
            3 => store.renew(&renewals).await.into_iter().try_for_each(|outcome| outcome.map(drop)),
            4 => store.holding(&lock, &held).await.map(drop),
            5 => store.is_locked(&lock).await.map(drop),
            6 => store.watch(&lock).await.map(drop),
            7 => store.get(&keys[0]).await.map(drop),
            8 => store.get_whole(&keys).await.map(drop),
            9 => store.set(std::slice::from_ref(&entries[0]), Some(ms(1000))).await,
            10 => store.set(&entries, None).await,
            11 => store.exists(&keys[0]).await.map(drop),
            12 => store.ttl(&keys[0]).await.map(drop),
            13 => store.delete(&keys).await.map(drop),
            14 => store.delete_matching(&name, &Glob::any(), &|_| true).await.map(drop),
            _ => store.check().await,
        };
        // The first operation consists of two calls.
        assert!(begin.elapsed() < 2 * LIMIT + SLACK, "operation {operation} took {:?}", begin.elapsed());
        match outcome {
            Ok(()) => {
                done.fetch_add(1, Ordering::Relaxed);
            }
            Err(Error::Unavailable(_)) => sleep(Duration::from_millis(2)).await,
            Err(other) => panic!("operation {operation}: {other}"),
        }
        tokio::task::yield_now().await;
    }
}

const OPERATIONS: usize = 16;

/// Repeats all operations during `fault`, and until each has worked again afterwards.
pub(crate) async fn run_all_operations_during(store: &Arc<dyn Store>, fault: impl FnOnce() + Send + 'static) {
    let stop = Arc::new(AtomicBool::new(false));
    let counts: Vec<_> = (0..OPERATIONS).map(|_| Arc::new(AtomicU64::new(0))).collect();
    let tasks: Vec<_> = counts
        .iter()
        .enumerate()
        .map(|(operation, done)| tokio::spawn(repeat_operation(store.clone(), operation, stop.clone(), done.clone())))
        .collect();
    tokio::task::spawn_blocking(fault).await.unwrap();
    let before: Vec<_> = counts.iter().map(|count| count.load(Ordering::Relaxed)).collect();
    let begin = Instant::now();
    while let Some(stuck) = counts.iter().zip(&before).position(|(count, before)| count.load(Ordering::Relaxed) <= before + 1) {
        assert!(begin.elapsed() < PATIENCE, "operation {stuck} does not work again");
        assert!(tasks.iter().all(|task| !task.is_finished()), "a task has panicked");
        sleep(Duration::from_millis(10)).await;
    }
    stop.store(true, Ordering::Relaxed);
    for task in tasks {
        task.await.unwrap();
    }
}
