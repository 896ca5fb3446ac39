//! The registries that a platform lists, and their credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::reference::{Host, Reference};
use crate::error::{Error, Invalid, RegistryFault};
use crate::util::setters;

type Logins = Arc<dyn Fn(&str) -> io::Result<Option<Login>> + Send + Sync>;
pub(super) type Progress = Box<dyn FnMut(u64) + Send>;
type Observer = Arc<dyn Fn(&Reference, u64) -> Progress + Send + Sync>;

/// The registries that may be contacted, and how. By default there are none.
///
/// A download has the [size limit](field@crate::runtime::CompileLimits::size) of the compiler, and is kept in the
/// [code cache](crate::runtime::CodeCache).
#[derive(Clone, educe::Educe, derive_more::Debug)]
#[must_use = "settings do nothing until a runtime gets them"]
#[educe(Default)]
pub struct Registries {
    listed: BTreeMap<Host, Registry>,
    /// Those that the components of a configuration name.
    named: BTreeSet<Host>,
    allow_unlisted: bool,
    #[educe(Default = Duration::from_mins(2))]
    pub(super) transfer_time: Duration,
    proxies_from_env: bool,
    #[debug(skip)]
    logins: Option<Logins>,
    #[debug(skip)]
    observer: Option<Observer>,
}

impl Registries {
    /// Lists a registry. It replaces an earlier one with the same host.
    pub fn with(mut self, registry: Registry) -> Self {
        self.listed.insert(registry.host.clone(), registry);
        self
    }

    setters! {
        /// Sets whether registries that are not listed may be contacted too. This is for programs
        /// whose own user writes the references. Never set it for the references of tenants.
        allow_unlisted: bool,
        /// Sets how long one pull or push can take. 2 minutes by default.
        transfer_time: Duration,
        /// Sets whether transfers use the proxies that `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name, except to
        /// loopback. By default they do not.
        proxies_from_env: bool,
    }

    /// Sets the source of credentials for registries without a [login](Registry::login) of their own. It gets the registry's host
    /// in each transfer that is asked for a login, on a thread that may block. After an error, the transfer goes on without
    /// credentials, and a refusal names that error. So its text must not contain a secret.
    pub fn logins(self, find: impl Fn(&str) -> io::Result<Option<Login>> + Send + Sync + 'static) -> Self {
        Self { logins: Some(Arc::new(find)), ..self }
    }

    /// Reports downloads. `begin` gets the size of each. Its result gets the number of bytes so far, and is dropped at the end.
    /// Neither may block.
    pub fn on_download<P>(self, begin: impl Fn(&Reference, u64) -> P + Send + Sync + 'static) -> Self
    where
        P: FnMut(u64) + Send + 'static,
    {
        Self { observer: Some(Arc::new(move |reference, size| Box::new(begin(reference, size)))), ..self }
    }

    /// The hosts that [`Registries::with`] has listed.
    pub fn listed(&self) -> impl Iterator<Item = &str> {
        self.listed.keys().map(Host::as_str)
    }

    /// Allows the registry of a reference that the platform has written itself.
    pub(crate) fn allow_registry_of(&mut self, reference: &Reference) {
        self.named.insert(reference.host.clone());
    }

    /// The registry of a reference, if it may be contacted.
    pub(super) fn find(&self, reference: &Reference) -> Result<Registry, RegistryFault> {
        let host = &reference.host;
        let mut registry = match self.listed.get(host) {
            Some(registry) => registry.clone(),
            None if self.allow_unlisted || self.named.contains(host) => Registry::at(host.clone()),
            None => return Err(RegistryFault::NotListed(host.as_str().to_owned())),
        };
        registry.logins = registry.logins.or_else(|| self.logins.clone());
        registry.uses_proxies = self.proxies_from_env && !host.is_loopback();
        Ok(registry)
    }

    pub(super) fn progress(&self, reference: &Reference, size: u64) -> Option<Progress> {
        self.observer.as_ref().map(|begin| begin(reference, size))
    }
}

/// One registry. It is trusted to name its host for tokens, which gets its credentials, and the hosts of its storage.
///
/// ```
/// use bellwether::oci::{Login, Registry};
///
/// let registry = Registry::new("ghcr.io")?.login(Login::new("shop", "token"));
/// # Ok::<_, bellwether::Error>(())
/// ```
#[derive(Clone, derive_more::Debug)]
#[must_use = "a registry is not contacted until `Registries` list it"]
#[debug("Registry(host: {:?}, plain_http: {plain_http:?})", host.as_str())]
pub struct Registry {
    host: Host,
    pub(super) plain_http: Option<bool>,
    pub(super) uses_proxies: bool,
    logins: Option<Logins>,
}

impl Registry {
    /// The registry at `HOST` or `HOST:PORT`, written as references write it.
    ///
    /// # Errors
    /// [`Invalid::Config`] for any other text.
    pub fn new(host: &str) -> Result<Self, Error> {
        Host::parse(host).map(Self::at).ok_or_else(|| {
            // What is before an `@` can be a password.
            let what = format!("the registry {:?}", host.rsplit('@').next().unwrap_or_default());
            Invalid::Config { what, why: "write HOST or HOST:PORT, without a scheme, a user or a path".to_owned() }.into()
        })
    }

    fn at(host: Host) -> Self {
        Self { host, plain_http: None, uses_proxies: false, logins: None }
    }

    /// Sets whether it is reached without TLS. By default that is so only on loopback. Everybody on the way can then read the
    /// credentials, and exchange a component that is not pinned.
    pub fn plain_http(self, is_plain: bool) -> Self {
        Self { plain_http: Some(is_plain), ..self }
    }

    /// Sets its credentials. They are sent only when the registry asks for them.
    pub fn login(self, login: Login) -> Self {
        self.login_from(move || Ok(login.clone()))
    }

    /// The same for credentials that change. `read` is called as the function of [`Registries::logins`] is.
    pub fn login_from(self, read: impl Fn() -> io::Result<Login> + Send + Sync + 'static) -> Self {
        Self { logins: Some(Arc::new(move |_| read().map(Some))), ..self }
    }

    /// This can block the thread.
    pub(super) fn read_login(&self) -> io::Result<Option<Login>> {
        self.logins.as_ref().map_or(Ok(None), |find| find(self.host.as_str()))
    }

    pub(super) fn is_plain(&self) -> bool {
        self.plain_http.unwrap_or(self.host.is_loopback())
    }
}

/// A user of a registry, with a password or an access token. The default is empty, for a login that has only one of the
/// other tokens.
#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug)]
#[debug("Login({user:?})")]
pub struct Login {
    pub(super) user: String,
    pub(super) password: String,
    pub(super) identity_token: String,
    pub(super) registry_token: String,
}

impl Login {
    /// Neither text is encoded.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self { user: user.into(), password: password.into(), ..Self::default() }
    }

    setters! {
        /// Sets a refresh token of OAuth 2, which the registry's host for tokens gets in place of the password.
        identity_token: impl Into<String>,
        /// Sets a bearer token that the registry itself accepts. Its host for tokens is then not asked.
        registry_token: impl Into<String>,
    }

    pub(super) fn has_password(&self) -> bool {
        !(self.user.is_empty() && self.password.is_empty())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn registry_uses_plain_http_only_on_loopback_or_if_it_is_listed_for_it() {
        let listed = |host, is_plain| Registry::new(host).unwrap().plain_http(is_plain);
        let registries = Registries::default().with(listed("plain.example", true)).with(listed("localhost:1", false));
        let registries = registries.allow_unlisted(true);
        let is_plain = |host| registries.find(&format!("oci://{host}/a").parse().unwrap()).unwrap().is_plain();
        assert!(["plain.example", "PLAIN.example", "localhost:2", "127.0.0.1"].into_iter().all(is_plain));
        assert!(!["other.example", "plain.example:1", "localhost:1"].into_iter().any(is_plain));
    }

    #[test]
    fn registries_show_no_password() {
        let login = Login::new("ann", "secret").identity_token("secret").registry_token("secret");
        let registries = Registries::default().with(Registry::new("a.example").unwrap().login(login.clone()));
        let refused = Registry::new("ann:secret@a.example").unwrap_err();
        assert!(!format!("{login:?} {registries:?} {refused:?}").contains("secret"));
    }
}
