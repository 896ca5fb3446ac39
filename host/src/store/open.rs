//! Opens a store by its address.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Store;
use super::address::{Address, CredentialsProvider};
use super::memory::MemoryStore;
use crate::clock::Millis;
use crate::error::Error;
use crate::util::setters;

/// The time-outs of a store.
#[derive(Debug, Clone, PartialEq, Eq, educe::Educe)]
#[educe(Default)]
pub struct StoreOptions {
    /// The longest time to make one connection, including the login: 1 ms to 100 years, by default 2 s.
    #[educe(Default = Duration::from_secs(2))]
    pub connect_timeout: Duration,
    /// The longest time for one operation, including a new connection and a retry: 1 ms to 100 years, by default 2 s. A deletion by
    /// pattern has this time for each of its steps.
    #[educe(Default = Duration::from_secs(2))]
    pub response_timeout: Duration,
}

/// Opens a store.
///
/// ```
/// # async fn example() -> Result<(), bellwether::Error> {
/// use std::time::Duration;
///
/// use bellwether::store::StoreBuilder;
///
/// // `lazy`: the service starts even while Redis is down.
/// let store = StoreBuilder::new("redis://localhost").response_timeout(Duration::from_secs(1)).lazy(true).open().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use = "a builder does nothing until the store is opened"]
pub struct StoreBuilder {
    url: String,
    pub(super) options: StoreOptions,
    pub(super) lazy: bool,
    is_lazy_stated: bool,
    pub(super) allow_lock_eviction: bool,
    pub(super) user: Option<String>,
    pub(super) credentials: Option<CredentialsProvider>,
    pub(super) sentinel_user: Option<String>,
    pub(super) sentinel_credentials: Option<CredentialsProvider>,
}

impl StoreBuilder {
    /// A builder for the store at an address; [`super::address`] describes them.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            options: StoreOptions::default(),
            lazy: false,
            is_lazy_stated: false,
            allow_lock_eviction: false,
            user: None,
            credentials: None,
            sentinel_user: None,
            sentinel_credentials: None,
        }
    }

    /// The address, including its password.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The same settings for the store at another address.
    #[cfg(feature = "component")]
    pub(crate) fn at(self, url: impl Into<String>) -> Self {
        Self { url: url.into(), ..self }
    }

    /// Sets the longest time to make one connection, including the login: 1 ms to 100 years, by default 2 s.
    pub fn connect_timeout(mut self, time: Duration) -> Self {
        self.options.connect_timeout = time;
        self
    }

    /// Sets the longest time for one operation, including a new connection and a retry: 1 ms to 100 years, by default 2 s. A deletion by
    /// pattern has this time for each of its steps. It begins when earlier replies have arrived, and delays of this process do
    /// not count.
    pub fn response_timeout(mut self, time: Duration) -> Self {
        self.options.response_timeout = time;
        self
    }

    setters! {
        /// Sets both time-outs at once.
        options: StoreOptions,
        /// Whether to grant locks on a server that may delete them when its memory is full. A second caller can then get a lock that is
        /// held. By default an acquire fails there with [`EvictsLocks`](crate::error::UnavailableReason::EvictsLocks).
        allow_lock_eviction: bool,
        /// Sets the source of the password, for an address without one: [`Credentials`](super::address::Credentials), a file, a command or a
        /// function.
        ///
        /// ```
        /// use bellwether::store::StoreBuilder;
        /// use bellwether::store::address::CredentialsProvider;
        ///
        /// let store = StoreBuilder::new("redis://cache").credentials(CredentialsProvider::password_file("/run/secrets/redis"));
        /// ```
        credentials: impl Into<CredentialsProvider> => Some,
        /// Sets the user name, if neither the address nor the credentials have one.
        user: impl Into<String> => Some,
        /// Sets the user name for the Sentinels.
        sentinel_user: impl Into<String> => Some,
        /// Sets the source of the Sentinels' password, for an address without one.
        sentinel_credentials: impl Into<CredentialsProvider> => Some,
    }

    /// Whether to open the store even if it cannot be reached yet. It is then connected in the background as soon as it answers. Wrong
    /// addresses, credentials and certificates are still errors. By default an unreachable store is an error.
    pub fn lazy(mut self, lazy: bool) -> Self {
        (self.lazy, self.is_lazy_stated) = (lazy, true);
        self
    }

    /// Makes the store [lazy](StoreBuilder::lazy), unless an earlier call or the configuration has said otherwise.
    pub fn lazy_by_default(mut self) -> Self {
        self.lazy |= !self.is_lazy_stated;
        self
    }

    /// Checks all that needs no server.
    pub(crate) fn checked_address(&self, has_password: bool) -> Result<Address, Error> {
        let address = Address::parse(&self.url, self.user.as_deref(), has_password)?;
        Millis::new("connect timeout", self.options.connect_timeout)?;
        Millis::new("response timeout", self.options.response_timeout)?;
        Ok(address)
    }

    /// Opens the store. It is connected on return, and reconnects by itself when the connection is lost.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a malformed address or time-out, or a password file that cannot be read; [`Error::Unavailable`] for a
    /// store that cannot be reached in time or refuses the credentials.
    pub async fn open(self) -> Result<Arc<dyn Store>, Error> {
        let address = self.checked_address(self.credentials.is_some())?;
        // Started now, because a thread inherits its priority, and the first holder may be a guest with a low one.
        super::renewal_thread::runtime();
        match address {
            Address::Memory => Ok(Arc::new(MemoryStore::new())),
            #[cfg(feature = "redis")]
            Address::Redis(address) => Ok(Arc::new(super::redis::RedisStore::connect(&address, &self).await?)),
            #[cfg(not(feature = "redis"))]
            Address::Redis(address) => Err(crate::error::Invalid::StoreUrl {
                url: address.to_string(),
                why: "needs Redis, and this program was built without it: use memory:, or build with the feature `redis`".into(),
            }
            .into()),
        }
    }
}

impl fmt::Debug for StoreBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The address may contain a password.
        f.debug_struct("StoreBuilder")
            .field("options", &self.options)
            .field("lazy", &self.lazy)
            .field("allow_lock_eviction", &self.allow_lock_eviction)
            .field("user", &self.user)
            .field("credentials", &self.credentials)
            .field("sentinel_user", &self.sentinel_user)
            .field("sentinel_credentials", &self.sentinel_credentials)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Invalid;

    #[tokio::test]
    async fn builder_checks_each_time_out() {
        let builder = || StoreBuilder::new("memory:");
        assert!(builder().connect_timeout(Duration::from_secs(1)).response_timeout(Duration::from_secs(1)).open().await.is_ok());
        for (what, wrong) in [
            ("connect timeout", builder().connect_timeout(Duration::ZERO)),
            ("response timeout", builder().response_timeout(Duration::ZERO)),
        ] {
            assert_eq!(wrong.open().await.err(), Some(Invalid::TooShort { what }.into()));
        }
    }
}
