//! Lets requests for one page that arrive together share one read of the store.
//!
//! A request joins a read only until that is sent. So it gets what the store had after its arrival, as with a read of its own.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use tokio::sync::watch;
use tokio::time::timeout;

use super::vary::EntryAddress;
use crate::cache::Found;
use crate::error::Error;

/// How long a request waits for the read of another one, whose thread may be blocked.
const PATIENCE: Duration = Duration::from_millis(50);

/// The reads that are not sent yet, by the key and the content of their entry.
#[derive(Debug, Default)]
pub(super) struct SharedReads(Mutex<Unsent>);

type Unsent = HashMap<EntryName, SharedValue>;
type SharedValue = watch::Receiver<Option<Bytes>>;
type EntryName = (String, Option<Vec<u8>>);

/// A read that others can join until this is dropped.
struct Open<'a>(&'a SharedReads, EntryName);

impl SharedReads {
    /// The result of `lookup`, or the value that the lookup of another request has found. Only values are shared: for anything
    /// else, each request makes its own lookup. `count_hit` is called for a shared value.
    pub(super) async fn read<F: Future<Output = Result<Option<Found<Bytes>>, Error>>>(
        &self,
        place: &EntryAddress,
        lookup: impl FnOnce() -> F,
        count_hit: impl FnOnce(),
    ) -> Result<Option<Found<Bytes>>, Error> {
        let value = match self.join((place.key.clone(), place.content.clone())) {
            Ok((open, value)) => {
                // The other requests that have arrived get their turn.
                tokio::task::yield_now().await;
                drop(open);
                Some(value)
            }
            Err(mut shared) => {
                let value = async { shared.wait_for(Option::is_some).await.ok()?.clone() };
                if let Ok(Some(value)) = timeout(PATIENCE, value).await {
                    count_hit();
                    return Ok(Some(Found::Hit(value)));
                }
                None
            }
        };
        let found = lookup().await;
        if let (Some(value), Ok(Some(Found::Hit(hit)))) = (value, &found) {
            let _ = value.send(Some(hit.clone()));
        }
        found
    }

    /// Opens a read, or returns where the value of the open one will appear.
    fn join(&self, name: EntryName) -> Result<(Open<'_>, watch::Sender<Option<Bytes>>), SharedValue> {
        let mut unsent = self.unsent();
        if let Some(shared) = unsent.get(&name) {
            return Err(shared.clone());
        }
        let (value, shared) = watch::channel(None);
        unsent.insert(name.clone(), shared);
        Ok((Open(self, name), value))
    }

    fn unsent(&self) -> MutexGuard<'_, Unsent> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.0.unsent().remove(&self.1);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::pin::pin;

    use futures_util::poll;
    use tokio::join;

    use super::*;
    use crate::http_cache::uri::Target;

    /// Reads a page, of which this request would find `own` itself.
    async fn read(reads: &SharedReads, (key, authorized): (&str, bool), own: Option<&'static str>) -> Option<Bytes> {
        let lookup = || async move {
            tokio::task::yield_now().await;
            Ok(own.map(|own| Found::Hit(own.into())))
        };
        match reads
            .read(
                &EntryAddress::first(Target { key: key.to_owned(), is_https: false, spelling: None }, authorized),
                lookup,
                || (),
            )
            .await
            .unwrap()
        {
            Some(Found::Hit(value)) => Some(value),
            _ => None,
        }
    }

    const PAGE: (&str, bool) = ("host/page", false);

    #[tokio::test(start_paused = true)]
    async fn shared_read_serves_only_requests_for_the_same_entry() {
        let reads = SharedReads::default();
        let (first, same, other, authorized) = join!(
            biased;
            read(&reads, PAGE, Some("first")),
            read(&reads, PAGE, Some("same")),
            read(&reads, ("host/other", false), Some("other")),
            read(&reads, (PAGE.0, true), Some("authorized")),
        );
        assert_eq!([first, same, other, authorized].map(Option::unwrap), ["first", "first", "other", "authorized"]);
        assert!(reads.unsent().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn shared_read_is_not_joined_after_it_was_sent() {
        let reads = SharedReads::default();
        let mut first = pin!(read(&reads, PAGE, Some("old")));
        assert!(poll!(&mut first).is_pending() && poll!(&mut first).is_pending());
        let (later, first) = join!(biased; read(&reads, PAGE, Some("new")), first);
        assert_eq!([first, later].map(Option::unwrap), ["old", "new"]);
    }

    #[tokio::test(start_paused = true)]
    async fn shared_read_without_a_value_leaves_others_their_own() {
        let reads = SharedReads::default();
        assert_eq!(join!(biased; read(&reads, PAGE, None), read(&reads, PAGE, Some("own"))), (None, Some("own".into())));
        let (mut cancelled, mut joined) =
            (Box::pin(read(&reads, PAGE, Some("cancelled"))), pin!(read(&reads, PAGE, Some("own"))));
        assert!(poll!(&mut cancelled).is_pending() && poll!(&mut joined).is_pending());
        drop(cancelled);
        assert_eq!(joined.await.unwrap(), "own");
        let mut stuck = pin!(read(&reads, PAGE, Some("stuck")));
        assert!(poll!(&mut stuck).is_pending());
        assert_eq!(read(&reads, PAGE, Some("own")).await.unwrap(), "own");
    }
}
