//! Ends stored responses: after an unsafe request, and by a purge.

use std::sync::Arc;

use futures_util::future::join_all;
use http::{Response, StatusCode};
use tokio::runtime::Handle;
use tracing::Instrument as _;

use super::HttpCacheLayer;
use super::lookup::ResponseStore;
use super::uri::{NO_HOST, key_of_text};
use super::vary::EntryAddress;
use crate::cache::{Content, Key};
use crate::error::{Error, Invalid};

impl HttpCacheLayer {
    /// Ends all stored responses that have this tag in their header `Cache-Tag` or `Surrogate-Key`, with one request to the store. Once this
    /// returns, no process serves them. Returns false if there can be none.
    ///
    /// # Errors
    /// [`Invalid::Purge`] for a text that cannot be a tag in those headers, and those of
    /// [`Cache::invalidate_tag`](crate::Cache::invalidate_tag). After an outage, this process repeats the purge.
    pub async fn purge_tag(&self, tag: &str) -> Result<bool, Error> {
        // One header separates its tags by commas, and the other by spaces.
        if tag.trim_ascii() != tag || tag.contains(',') && tag.contains(' ') && !tag.contains('"') {
            return Err(cannot_match("tag", tag, "is in no header: give one tag, without spaces around it"));
        }
        self.store.cache.invalidate_tag(tag).await
    }

    /// Ends all stored responses to a URI, such as `https://example.com/books?page=2`, in both schemes and all its spellings. The host is
    /// the one that clients use, with the port unless that is the default.
    ///
    /// # Errors
    /// [`Invalid::Purge`] for a URI that can match nothing, such as a path without a host, and those of
    /// [`Cache::delete`](crate::Cache::delete). After an outage, this process repeats the purge.
    pub async fn purge(&self, uri: &str) -> Result<(), Error> {
        let key = key_of_text(uri, &self.store.ignored).map_err(|why| cannot_match("URI", uri, why))?;
        // Requests can have these two forms, but a purge that has one and finds nothing is a mistake.
        let doubt = match key.as_bytes() {
            [b'/', ..] => Some(NO_HOST),
            [.., b'*'] => Some("is no pattern: name one page, or purge a tag"),
            _ => None,
        };
        let had_entries = self.store.invalidate(&[key]).await?;
        doubt.filter(|_| !had_entries).map_or(Ok(()), |why| Err(cannot_match("URI", uri, why)))
    }
}

impl ResponseStore {
    /// Ends all responses that are stored for the URIs with these keys. False if there was no entry.
    async fn invalidate(&self, keys: &[String]) -> Result<bool, Error> {
        let entries = keys.iter().flat_map(|key| EntryAddress::roots().map(|content| (key.clone(), content)));
        let deleted = join_all(entries.map(async |(key, content)| {
            let content = content.as_deref().map(Content::from_cbor).transpose()?;
            self.cache.delete_without_charge(Key::new(key, content)).await
        }));
        deleted.await.into_iter().try_fold(false, |had_entries, deleted| Ok(had_entries | deleted?))
    }

    /// Ends stored responses for a request that cannot report a failure. The cache repeats the deletions after an outage.
    async fn invalidate_or_warn(&self, keys: &[String]) {
        if let Err(error) = self.invalidate(keys).await {
            self.warn(&error, "outdated responses are still stored");
        }
    }
}

fn cannot_match(what: &'static str, text: &str, why: &'static str) -> Error {
    Invalid::Purge { what, text: text.to_owned(), why }.into()
}

/// Whether an unsafe request with this response has succeeded, or was broken off with an unknown outcome.
pub(super) fn may_have_changed<B>(response: &Response<B>) -> bool {
    let status = response.status();
    #[cfg(feature = "component")]
    if status == StatusCode::INTERNAL_SERVER_ERROR && response.extensions().get::<crate::runtime::GuestError>().is_some() {
        return true;
    }
    status.is_success() || status.is_redirection() || matches!(status, StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT)
}

/// An unsafe request that the handler has got. If this is dropped, nobody knows what it has changed, so the responses to its URI end.
pub(super) struct PendingChange {
    store: Arc<ResponseStore>,
    keys: Vec<String>,
}

impl PendingChange {
    pub(super) fn begin(store: Arc<ResponseStore>, key: String) -> Self {
        Self { store, keys: vec![key] }
    }

    /// Ends the responses with these keys, which may be none.
    pub(super) async fn end(mut self, keys: Vec<String>) {
        self.keys = keys;
        self.store.invalidate_or_warn(&self.keys).await;
        self.keys.clear();
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        let keys = std::mem::take(&mut self.keys);
        if !keys.is_empty() && Handle::try_current().is_ok() {
            let store = Arc::clone(&self.store);
            self.store.cache.spawn(async move { store.invalidate_or_warn(&keys).await }.in_current_span());
        }
    }
}
