//! The former ways to choose a store.

use std::sync::Arc;

use crate::error::Error;
use crate::store::{Store, StoreBuilder, StoreOptions};

#[doc(hidden)]
#[deprecated(since = "0.1.0", note = "use `StoreBuilder`")]
pub async fn open(url: &str, options: &StoreOptions) -> Result<Arc<dyn Store>, Error> {
    StoreBuilder::new(url).options(options.clone()).open().await
}

#[cfg(feature = "component")]
impl crate::runtime::RuntimeBuilder {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `store(StoreChoice::Opened(store))`")]
    pub fn opened_store(self, store: Arc<dyn Store>) -> Self {
        self.store(crate::runtime::StoreChoice::Opened(store))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `store` a `StoreBuilder` with the time-outs")]
    pub fn store_options(self, options: StoreOptions) -> Self {
        self.open_store_by(|store| store.options(options))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `store` a `StoreBuilder` that is `lazy`")]
    pub fn lazy_store(self, lazy: bool) -> Self {
        self.open_store_by(|store| store.lazy(lazy))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "give `store` a `StoreBuilder`; `Config::store` returns that of a configuration")]
    pub fn open_store_by(mut self, change: impl FnOnce(StoreBuilder) -> StoreBuilder) -> Self {
        self.store = change(self.store);
        self
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `StoreBuilder::url`")]
    pub fn store_url(&self) -> &str {
        self.opened_store.as_ref().map_or_else(|| self.store.url(), |store| store.address())
    }
}
