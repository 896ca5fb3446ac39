//! A reader process. It prints a line when a computation begins and another when it ends. It runs until its standard input is
//! closed.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether::cache::{Cache, Caches, Found, Herd};
use bellwether::error::Error;
use bellwether::store::StoreBuilder;
use tokio::task::JoinSet;

use super::expiries::micros;

/// The environment variable with the address of the store, for a reader process.
pub(crate) const STORE: &str = "BELLWETHER_TEST_READS";

/// The entry whose stale value is served during a computation, the one that is deleted when it expires, and one whose stale value
/// is served too, but which is read by `get` and written by `set`.
pub(crate) const ENTRIES: [&str; 3] = ["hot", "cold", SET];

const SET: &str = "set";

const CACHE: &str = "herd";

const READERS: usize = 64;

/// How long a reader pauses between two reads.
const PAUSE: Duration = Duration::from_millis(200);

/// How long a read may wait. It outlasts any fault.
const LONG: Duration = Duration::from_mins(1);

/// The duration of a computation.
const COMPUTES: Duration = Duration::from_millis(200);

pub(crate) const EXPIRES: Duration = Duration::from_secs(1);

/// How long a claim lasts without a renewal. It is longer than a process waits for its turn on a busy machine.
pub(crate) const LEASE: Duration = Duration::from_secs(3);

/// The reader process, which the test starts.
#[test]
#[ignore = "child process"]
fn reader_process() {
    let url = std::env::var(STORE).expect("only tests of herds start this");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let reads = runtime.block_on(read(&url));
    println!("read {reads}");
}

/// The key of an entry in the store.
pub(crate) fn key(entry: &str) -> String {
    format!("cache:{CACHE}:{entry}")
}

async fn read(url: &str) -> u64 {
    let builder = StoreBuilder::new(url).connect_timeout(Duration::from_secs(20)).response_timeout(Duration::from_secs(5));
    let caches = Caches::new(builder.open().await.unwrap());
    let (stop, stopped) = tokio::sync::watch::channel(false);
    std::thread::spawn(move || {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        stop.send_replace(true);
    });
    let (mut readers, reads) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
    let minute = Duration::from_mins(1);
    for (entry, herd_timeout) in ENTRIES.into_iter().zip([minute, Duration::from_millis(1), minute]) {
        let herd = Herd { herd_timeout, extend_timeout: LEASE };
        let cache = caches.cache(CACHE).herd(herd).expire(EXPIRES).open().unwrap();
        assert_eq!(cache.entry_key(entry).await.unwrap(), key(entry));
        for _ in 0..READERS {
            let (cache, reads, mut stopped) = (cache.clone(), reads.clone(), stopped.clone());
            readers.spawn(async move {
                let mut first = true;
                loop {
                    let reading = async {
                        // A `get` never claims a missing entry, so the first value comes from a `lookup`.
                        if entry == SET && !first { served(&cache).await } else { value(&cache, entry).await }
                    };
                    tokio::select! {
                        () = reading => { reads.fetch_add(1, Ordering::Relaxed); }
                        _ = stopped.wait_for(|stopped| *stopped) => return,
                    }
                    first = false;
                    tokio::time::sleep(PAUSE).await;
                }
            });
        }
    }
    readers.join_all().await;
    caches.wait_idle().await;
    reads.load(Ordering::Relaxed)
}

/// Reads by `lookup`, which waits for the store. `get_or_try_insert_with` would compute in each process during an outage.
async fn value(cache: &Cache, entry: &str) {
    match cache.lookup::<u64>(entry, LONG).await {
        Ok(Found::Hit(_)) => {}
        Ok(Found::Vacant(vacancy)) => match vacancy.fill(&computed(entry).await, None).await {
            Ok(_) | Err(Error::Unavailable(_)) => {}
            Err(error) => println!("failed {entry}: {error}"),
        },
        Ok(Found::Busy | Found::Failed(_)) => println!("failed {entry}: no value within {LONG:?}"),
        Err(error) => println!("failed {entry}: {error}"),
    }
}

/// Reads by `get`, which does not wait for the store and so fails during an outage.
async fn served(cache: &Cache) {
    match cache.get::<u64>(SET).await {
        Ok(Some(_)) | Err(Error::Unavailable(_)) => {}
        Ok(None) => {
            let value = computed(SET).await;
            // A failed `set` can be repeated, because the claim is still valid.
            while let Err(error) = cache.set(SET, &value, None).await {
                if !matches!(error, Error::Unavailable(_)) {
                    return println!("failed {SET}: {error}");
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
        Err(error) => println!("failed {SET}: {error}"),
    }
}

async fn computed(entry: &str) -> u64 {
    let began = micros();
    println!("began {entry} {began}");
    tokio::time::sleep(COMPUTES).await;
    println!("ended {entry} {began} {}", micros());
    began
}
