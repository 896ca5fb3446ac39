//! A guest that tests the SDK. The argument selects the subject. It traps if something differs from the documentation.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a trap is how a test guest fails")]

mod batches;
mod caches;
mod failures;
mod joins;
mod kinds;
mod locks;
mod outages;
mod plain;
mod updates;

use std::error::Error;
use std::fmt;

bellwether_guest::main!(app);

async fn app() -> Result<(), Box<dyn Error>> {
    try_out(&std::env::args().nth(1).ok_or("usage: give a subject")?).await
}

async fn try_out(subject: &str) -> Result<(), Box<dyn Error>> {
    match subject {
        "values" => caches::values().await?,
        "content" => caches::content().await?,
        "raw" => caches::raw().await?,
        "lifetimes" => caches::lifetimes().await?,
        "deletes" => caches::deletes().await?,
        "mistakes" => caches::mistakes().await?,
        "computing" => caches::computing().await?,
        "computing with an expiry" => caches::computing_with_an_expiry().await?,
        "computing without errors" => caches::computing_without_errors().await?,
        "computing despite the cache" => caches::computing_despite_the_cache().await?,
        "failing for a while" => failures::failure_is_remembered().await?,
        "failing as asked" => failures::failure_is_remembered_as_long_as_requested().await?,
        "failing again" => failures::failure_is_returned_to_other_guests().await?,
        "failing with an old value" => failures::stale_value_replaces_a_failure().await?,
        "failing at once" => failures::failure_is_not_remembered().await?,
        "computing without the store" => outages::without_store().await?,
        "computing within itself" => outages::within_itself().await?,
        "concurrency" => caches::concurrency().await?,
        "batches" => batches::computing().await?,
        "failing batches" => batches::failing().await?,
        "batch on a full store" => batches::irreplaceable().await?,
        "vacancies of batches" => batches::vacancies().await?,
        "overlapping batches" => batches::overlapping().await?,
        "batch of a hundred" => batches::hundred().await?,
        "updates" => updates::all().await?,
        "joined gets" => joins::own_results().await?,
        "joined gets of one cache" => joins::one_cache().await?,
        "joined gets that are given up" => joins::given_up().await?,
        "joined gets of a stale entry" => joins::stale().await?,
        "joined gets of small values" => joins::small_values().await?,
        "joined gets of large values" => joins::large_values().await?,
        "options of the platform" => caches::options_of_the_platform().await?,
        "tags" => caches::tags().await?,
        "writing for others" => plain::write().await?,
        "reading of others" => plain::read().await?,
        "holding" => locks::holding().await?,
        "waiting" => locks::waiting().await?,
        "handing over" => locks::handing_over().await?,
        "losing" => locks::losing().await?,
        "watching without quota" => locks::watching_without_quota().await?,
        "classes" => locks::classes()?,
        "fair" => kinds::fair().await?,
        "read-write" => kinds::read_write().await?,
        "semaphore" => kinds::semaphore().await?,
        "many" => kinds::many().await?,
        "failing" => return Err(Failure(std::io::Error::other("the disk is full")).into()),
        "printing" => print!("no newline at the end"),
        other => panic!("there is no subject {other:?}"),
    }
    Ok(())
}

#[derive(Debug)]
struct Failure(std::io::Error);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("nothing was written")
    }
}

impl Error for Failure {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use bellwether_guest::testing::{Host, block_on};

    use super::*;

    /// What does not depend on the settings of a platform.
    const SUBJECTS: [&str; 31] = [
        "values",
        "content",
        "raw",
        "lifetimes",
        "deletes",
        "mistakes",
        "computing",
        "computing with an expiry",
        "computing without errors",
        "computing despite the cache",
        "computing within itself",
        "failing as asked",
        "failing at once",
        "concurrency",
        "batches",
        "failing batches",
        "vacancies of batches",
        "overlapping batches",
        "joined gets",
        "joined gets that are given up",
        "joined gets of a stale entry",
        "tags",
        "holding",
        "waiting",
        "handing over",
        "losing",
        "classes",
        "fair",
        "read-write",
        "semaphore",
        "many",
    ];

    #[test]
    fn guest_works_natively() {
        for subject in SUBJECTS {
            let host = Host::new().with_lock_class("ordinary").unwrap();
            let tried = host.enter(|| block_on(try_out(subject)));
            assert!(tried.is_ok(), "{subject}: {tried:?}");
        }
    }
}
