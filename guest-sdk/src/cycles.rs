//! Detects a computation that looks up its own entry: it would wait for itself.
//!
//! A guest has one thread, and a computation is a function or a future. So every call that is made while this function runs, or this
//! future is being polled, comes from within the computation.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use crate::StageChoice;

thread_local! {
    /// The computation that is running or being polled.
    static COMPUTING: RefCell<Option<Rc<Computing>>> = const { RefCell::new(None) };
}

/// The entries that are being computed, and the computation around that, if any.
#[derive(Debug)]
struct Computing {
    entries: Entries,
    within: Option<Rc<Computing>>,
}

/// The identity of an entry: a cache, a key, and the content from which the value is computed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) cache: Rc<str>,
    pub(crate) version: Option<Rc<str>>,
    /// Part of it, because caches with the same name and different identities can have different entries for one key.
    pub(crate) identity: Rc<StageChoice>,
    pub(crate) key: String,
    pub(crate) content: Option<Rc<[u8]>>,
}

/// Entries that differ only in their keys.
#[derive(Debug)]
pub(crate) struct Entries {
    first: Entry,
    other_keys: BTreeSet<String>,
}

/// A computation, which [`COMPUTING`] names while it is polled.
struct Tracked<F> {
    computing: Rc<Computing>,
    compute: Pin<Box<F>>,
}

/// Restores the previous value of [`COMPUTING`], also after a panic.
struct RestoreOnDrop(Option<Rc<Computing>>);

impl Entries {
    /// A computation of the entries by the caller.
    fn begin(self) -> Rc<Computing> {
        Rc::new(Computing { entries: self, within: COMPUTING.with_borrow(Clone::clone) })
    }

    fn contains(&self, entry: &Entry) -> bool {
        let Entry { cache, version, identity, key, content } = &self.first;
        (cache, version, identity, content) == (&entry.cache, &entry.version, &entry.identity, &entry.content)
            && (*key == entry.key || self.other_keys.contains(&entry.key))
    }
}

impl From<Entry> for Entries {
    fn from(entry: Entry) -> Self {
        entry.with_keys([])
    }
}

impl Entry {
    /// This entry, and the same with other keys.
    pub(crate) fn with_keys(self, keys: impl IntoIterator<Item = String>) -> Entries {
        Entries { first: self, other_keys: keys.into_iter().collect() }
    }

    /// Whether the caller is within a computation of this entry.
    pub(crate) fn is_being_computed_here(&self) -> bool {
        COMPUTING.with_borrow(|computing| {
            std::iter::successors(computing.as_deref(), |computing| computing.within.as_deref())
                .any(|computing| computing.entries.contains(self))
        })
    }
}

pub(crate) mod asynchronous {
    use super::{Entries, Tracked};

    /// Computes an entry, or a batch of them.
    pub(crate) async fn compute_entry<T>(entry: impl Into<Entries>, compute: impl AsyncFnOnce() -> T) -> T {
        Tracked { computing: entry.into().begin(), compute: Box::pin(async { compute().await }) }.await
    }
}

pub(crate) mod blocking {
    use super::{COMPUTING, Entries, RestoreOnDrop};

    /// Computes an entry, or a batch of them.
    pub(crate) fn compute_entry<T>(entry: impl Into<Entries>, compute: impl FnOnce() -> T) -> T {
        let _restore = RestoreOnDrop(COMPUTING.replace(Some(entry.into().begin())));
        compute()
    }
}

impl<F: Future> Future for Tracked<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let _restore = RestoreOnDrop(COMPUTING.replace(Some(Rc::clone(&self.computing))));
        self.compute.as_mut().poll(cx)
    }
}

impl Drop for RestoreOnDrop {
    fn drop(&mut self) {
        COMPUTING.set(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use super::asynchronous::compute_entry;
    use super::*;
    use crate::join_all;

    fn entry(key: &str) -> Entry {
        Entry { cache: "pages".into(), version: None, identity: Rc::default(), key: key.to_owned(), content: None }
    }

    fn run<T>(future: impl Future<Output = T>) -> T {
        let mut future = Box::pin(future);
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return output;
            }
        }
    }

    /// Pending once.
    async fn pause() {
        let mut paused = false;
        poll_fn(|_| if std::mem::replace(&mut paused, true) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    #[test]
    fn cycle_is_found_only_within_the_entrys_own_computation() {
        let computed = |key: &str| entry(key).is_being_computed_here();
        let inner = async || {
            pause().await;
            (computed("a"), computed("b"), computed("c"))
        };
        let outer = compute_entry(entry("a"), async || {
            pause().await;
            let nested = compute_entry(entry("b"), inner).await;
            (nested, computed("a"), computed("b"))
        });
        let beside = async {
            let mut seen = computed("a");
            for _ in 0..3 {
                pause().await;
                seen |= computed("a");
            }
            ((seen, false, false), false, false)
        };
        let futures: Vec<Pin<Box<dyn Future<Output = _>>>> = vec![Box::pin(outer), Box::pin(beside)];
        let expected = [((true, true, false), true, false), ((false, false, false), false, false)];
        assert_eq!(run(join_all(futures)), expected);
        assert!(!computed("a"));
    }

    #[test]
    fn cycle_needs_the_same_content_identity_and_cache() {
        let other = [
            Entry { content: Some([1].into()), ..entry("a") },
            Entry { version: Some("2".into()), ..entry("a") },
            Entry { identity: Rc::new("own".into()), ..entry("a") },
            Entry { cache: "other".into(), ..entry("a") },
        ];
        run(compute_entry(entry("a"), async || {
            assert!(entry("a").is_being_computed_here());
            assert!(other.iter().all(|other| !other.is_being_computed_here()));
        }));
    }

    #[test]
    fn cycle_is_found_in_a_function_too() {
        let computed = |key: &str| entry(key).is_being_computed_here();
        let seen = blocking::compute_entry(entry("a"), || {
            let nested = blocking::compute_entry(entry("b"), || (computed("a"), computed("b"), computed("c")));
            (nested, computed("a"), computed("b"))
        });
        assert_eq!(seen, ((true, true, false), true, false));
        assert!(!computed("a"));
    }
}
