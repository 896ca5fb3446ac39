//! Finds a computation that would wait for its own value.

use std::sync::Arc;

use foldhash::HashSet;

use crate::cache::budget::metered_store::MeteredStore;
use crate::cache::{Cache, Vacancy};
use crate::error::Invalid;

impl Cache {
    /// Refuses to wait for an entry that this task is computing itself. `name` is the caller's key, for the error.
    pub(in crate::cache) fn refuse_recursion(&self, key: &str, name: &str) -> Result<(), Invalid> {
        let recursive =
            COMPUTATION.try_with(|computation| computation.includes(store_id(&self.inner.store), key)).unwrap_or(false);
        if recursive { Err(Invalid::Recursive { cache: self.name().to_owned(), key: name.to_owned() }) } else { Ok(()) }
    }
}

tokio::task_local! {
    /// What this task is computing. A computation that waited for its own value would wait for ever.
    static COMPUTATION: Arc<Computation>;
}

enum ComputedKeys {
    One(Arc<str>),
    Many(HashSet<Arc<str>>),
}

/// The entries that are being computed, and the computations around that.
pub(in crate::cache) struct Computation {
    /// Entries of two stores can have the same key.
    store: usize,
    keys: ComputedKeys,
    outer: Option<Arc<Computation>>,
}

/// Identifies a store by its address, which is never used as a pointer.
fn store_id(store: &MeteredStore) -> usize {
    Arc::as_ptr(&store.free).cast::<()>().addr()
}

impl Computation {
    /// The computation of these entries of a cache. `is_awaited`: whether the current task waits for it.
    pub(in crate::cache) fn of(cache: &Cache, vacancies: &[Vacancy], is_awaited: bool) -> Arc<Self> {
        let keys = match vacancies {
            [vacancy] => ComputedKeys::One(vacancy.place.key.clone()),
            _ => ComputedKeys::Many(vacancies.iter().map(|vacancy| vacancy.place.key.clone()).collect()),
        };
        let outer = COMPUTATION.try_with(Clone::clone).ok().filter(|_| is_awaited);
        Arc::new(Self { store: store_id(&cache.inner.store), keys, outer })
    }

    /// Runs the computation, so that lookups within it can detect recursion.
    pub(in crate::cache) async fn scope<F: Future>(self: Arc<Self>, compute: impl FnOnce() -> F) -> F::Output {
        // `compute` is called inside the scope, as it can do work before its first await.
        COMPUTATION.scope(self, async { compute().await }).await
    }

    fn includes(&self, store: usize, key: &str) -> bool {
        std::iter::successors(Some(self), |computation| computation.outer.as_deref())
            .filter(|computation| computation.store == store)
            .any(|computation| match &computation.keys {
                ComputedKeys::One(computed) => **computed == *key,
                ComputedKeys::Many(computed) => computed.contains(key),
            })
    }
}
