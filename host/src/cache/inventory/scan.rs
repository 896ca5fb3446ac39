//! Walks over all entries with memory for only a few pages of them.

use std::collections::HashMap;
use std::future::ready;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;

use super::Inventory;
use super::owners::OwnedCache;
use crate::cache::budget::metered_store::MeteredStore;
use crate::envelope::{Stamp, payload_range};
use crate::error::Error;
use crate::glob::Glob;
use crate::names::{CACHES, Prefix, entry_prefix};
use crate::store::browse::{Browse, ScannedEntry};
use crate::store::{ReadLimit, ReadOutcome};

/// The server works on one page while this process works on another, and further ones are on their way.
const PAGES_AT_ONCE: usize = 4;

/// More than the longest header.
pub(super) const WHOLE_HEADER: usize = 4096;

/// The keys of entries, and the cache of each.
pub(super) type Page<C = Arc<OwnedCache>> = (Vec<String>, Vec<C>);

/// `None` for a key that is left out.
type CacheOfKey<'a, C> = Box<dyn FnMut(&str) -> Option<C> + Send + 'a>;

/// Which entries to walk over.
pub(super) struct Scan<'a, C = Arc<OwnedCache>> {
    pub(super) store: &'a MeteredStore,
    pub(super) prefix: &'a str,
    pub(super) hint: Glob,
    pub(super) cache_of: CacheOfKey<'a, C>,
}

/// The start of an entry.
pub(super) struct Head {
    pub(super) bytes: Bytes,
    pub(super) stamp: Stamp,
    /// The size of the whole entry.
    pub(super) size: usize,
}

impl Inventory {
    pub(super) async fn scan(&self) -> Result<Scan<'_>, Error> {
        self.scan_with(|prefix, name| self.open(prefix, name).map(Arc::new)).await
    }

    /// `open` gets the prefix and the name of each cache once.
    pub(super) async fn scan_with<'a, C: Clone + Send + 'a>(
        &'a self,
        open: impl Fn(&str, &str) -> Option<C> + Send + 'a,
    ) -> Result<Scan<'a, C>, Error> {
        let prefix = self.only_prefix.as_deref().unwrap_or(self.platform.prefix.as_str());
        let part = self.only_cache.as_ref().map_or(Ok(CACHES.to_owned()), |name| entry_prefix(&Prefix::default(), name))?;
        let hint = if self.platform.foreign_keys().is_empty() { Glob::containing(&part) } else { Glob::any() };
        // By the part that their keys share.
        let mut opened = HashMap::<String, Option<C>>::new();
        let cache_of = move |key: &str| {
            let (prefix, name, rest) = self.locate(key)?;
            let of_foreign_key = (prefix.len() + rest.len() == key.len()).then(|| format!("{prefix}\0{name}"));
            let shared = of_foreign_key.as_deref().or(key.strip_suffix(rest))?;
            if let Some(known) = opened.get(shared) {
                return known.clone();
            }
            opened.entry(shared.to_owned()).or_insert(open(prefix, &name)).clone()
        };
        self.platform.wait_for_fills().await;
        Ok(Scan { store: &self.platform.store, prefix, hint, cache_of: Box::new(cache_of) })
    }
}

impl<'a, C: Send + 'a> Scan<'a, C> {
    /// The results of the work on each page. The scan waits while that work is behind.
    pub(super) fn map<T: Send + 'a, F>(self, work: impl FnMut(Page<C>) -> F + Send + 'a) -> BoxStream<'a, Result<T, Error>>
    where
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        let Self { store, prefix, hint, mut cache_of } = self;
        let (sender, mut receiver) = mpsc::channel::<Vec<ScannedEntry>>(1);
        let pages = stream::poll_fn(move |context| receiver.poll_recv(context)).filter_map(move |batch| {
            let page: Page<C> =
                batch.into_iter().filter_map(|ScannedEntry { key, .. }| cache_of(&key).map(|cache| (key, cache))).collect();
            ready((!page.0.is_empty()).then_some(page))
        });
        let mut send = move |batch: Vec<ScannedEntry>| {
            let sender = sender.clone();
            async move { sender.send(batch).await.map_or(ControlFlow::Break(()), ControlFlow::Continue) }.boxed()
        };
        let failure = async move {
            store.scan(Browse { prefix, hint: &hint, chosen: &|_| true, closely: 0 }, &mut send).await.err().map(Err)
        };
        stream::select(pages.map(work).buffer_unordered(PAGES_AT_ONCE), failure.into_stream().filter_map(ready)).boxed()
    }
}

/// Reads `size` bytes of each entry, and more of those whose header is longer. `None` for one that is gone.
pub(super) async fn read_heads(store: &MeteredStore, keys: &[String], size: usize) -> Result<Vec<Option<Head>>, Error> {
    let store = store.untouching();
    let head = |start: ReadOutcome, asked: usize| {
        let bytes = start.into_bytes()?;
        let stated = payload_range(&bytes).filter(|_| bytes.len() == asked).map_or(0, |payload| payload.end);
        Some(Head { stamp: Stamp::of(&bytes), size: stated.max(bytes.len()), bytes })
    };
    let mut heads: Vec<_> =
        store.get_many(keys, ReadLimit::Start(size)).await?.into_iter().map(|start| head(start, size)).collect();
    let (mut long, mut unmeasured): ((Vec<_>, Vec<_>), (Vec<_>, Vec<_>)) = Default::default();
    for (key, found) in keys.iter().zip(&mut heads) {
        match found.as_ref().filter(|it| it.bytes.len() == size).map(|it| payload_range(&it.bytes)) {
            Some(Some(payload)) if payload.start > size => long.extend([(key.clone(), found)]),
            Some(None) => unmeasured.extend([(key.clone(), found)]),
            _ => {}
        }
    }
    if let (keys @ [_, ..], places) = (&long.0[..], long.1) {
        for (start, place) in store.get_many(keys, ReadLimit::Start(WHOLE_HEADER)).await?.into_iter().zip(places) {
            *place = head(start, WHOLE_HEADER);
        }
    }
    if let (keys @ [_, ..], places) = (&unmeasured.0[..], unmeasured.1) {
        for (found, place) in store.get_many(keys, ReadLimit::Within(&vec![0; keys.len()])).await?.into_iter().zip(places) {
            let size = if let ReadOutcome::TooLarge(size) = found { Some(size) } else { None };
            *place = place.take().zip(size).map(|(head, size)| Head { size, ..head });
        }
    }
    Ok(heads)
}
