//! The lock class `recorded`.

use std::time::{Duration, SystemTime};

use bellwether::cache::{Cache, Caches, Key};
use bellwether::error::{Error, LossReason};
use bellwether::lock::{BoxFuture, Hold, LockClass};
use serde::{Deserialize, Serialize};

/// The cache with the records.
pub(crate) const CACHE: &str = "holders";

/// How long the record of a killed holder remains.
const EXPIRE: Duration = Duration::from_hours(24);

/// The holder of a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Holder {
    pub(crate) who: String,
    pub(crate) why: String,
    /// When the lock was acquired, in seconds of Unix time.
    pub(crate) since: u64,
}

/// The records of all holders. The entry of a lock has the fence of its last holder. Each holder has a separate entry, with its fence as the
/// content, so that the end of one hold never deletes the record of the next.
#[derive(Debug, Clone)]
pub(crate) struct Record(Cache);

impl Record {
    /// Opens the cache with the records.
    ///
    /// # Errors
    /// If the platform does not allow the cache.
    pub(crate) fn open(caches: &Caches) -> Result<Self, Error> {
        Ok(Self(caches.cache(CACHE).open()?))
    }

    /// The holder of a lock; `None` if nobody holds it, or its holder is not recorded.
    ///
    /// # Errors
    /// If the store cannot be reached.
    pub(crate) async fn holder(&self, lock: &str) -> Result<Option<Holder>, Error> {
        match self.0.get::<u64>(lock).await? {
            Some(fence) => self.0.get(Key::with_content(lock, &fence)?).await,
            None => Ok(None),
        }
    }

    async fn begin(&self, hold: &Hold, holder: &Holder) -> Result<(), Error> {
        self.0.set(Key::with_content(&hold.lock, &hold.fence)?, holder, Some(EXPIRE)).await?;
        self.0.set(hold.lock.as_str(), &hold.fence, Some(EXPIRE)).await
    }

    async fn end(&self, hold: &Hold) -> Result<(), Error> {
        self.0.delete(Key::with_content(&hold.lock, &hold.fence)?).await?;
        Ok(())
    }
}

/// A lock class that records the holders of its locks.
#[derive(Debug)]
pub(crate) struct Recorded {
    record: Record,
    holder: String,
}

impl Recorded {
    /// Creates the class. It records `holder` as the holder of its locks.
    pub(crate) fn new(record: Record, holder: &str) -> Self {
        Self { record, holder: holder.to_owned() }
    }
}

impl LockClass for Recorded {
    // A lock whose holder cannot be recorded is not held: an error here releases it.
    fn acquired<'a>(&'a self, hold: &'a Hold) -> BoxFuture<'a, Result<(), Error>> {
        let why = hold.note.clone().unwrap_or_else(|| "an unknown purpose".to_owned());
        let since = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs());
        let holder = Holder { who: self.holder.clone(), why, since };
        Box::pin(async move { self.record.begin(hold, &holder).await })
    }

    fn ended<'a>(&'a self, hold: &'a Hold, why: LossReason) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Err(error) = self.record.end(hold).await {
                eprintln!("the record of {} remains for a while, although {why}: {error}", hold.lock);
            }
        })
    }
}
