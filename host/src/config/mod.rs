//! The configuration file, `bellwether.toml`.
//!
//! [`Config::sample`] contains all settings, with explanations. Settings that are left out have their defaults. Unknown settings are
//! errors.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use self::store::ConfiguredStore;
use crate::error::{Error, Invalid};
use crate::files::{limited_read, text::decode};
use crate::runtime::{GuestPolicy, RuntimeBuilder};
use crate::store::StoreBuilder;

mod admin;
mod build;
mod caches;
mod explain;
mod file;
mod fixed;
mod guests;
mod http;
mod imports;
mod isolation;
mod owners;
mod registries;
mod schema;
mod secret;
mod store;
mod tenants;
mod token;
mod units;

#[doc(hidden)]
pub use admin::AdminConfig;
pub use fixed::FixedSettings;
pub use guests::ConfiguredGuest;
pub use http::{HttpCacheConfig, HttpConfig, HttpRoute, TrustedProxy};
#[doc(hidden)]
pub use imports::ImportsConfig;
#[doc(hidden)]
pub use owners::ConfiguredOwners;
pub use tenants::ConfiguredStage;
pub use token::BearerTokens;

/// The configuration version that this program supports.
pub const VERSION: u32 = 1;

/// A checked configuration.
#[derive(Debug)]
pub struct Config {
    pub(crate) runtime: RuntimeBuilder,
    store: ConfiguredStore,
    lock_store: Option<Box<ConfiguredStore>>,
    guest_policy: GuestPolicy,
    guests: BTreeMap<String, ConfiguredGuest>,
    http: HttpConfig,
    admin: Option<AdminConfig>,
    fixed: FixedSettings,
}

impl Config {
    /// Reads a file. Relative paths in it are relative to its directory.
    ///
    /// It also reads the secrets of guests. A missing one is reported when a tenant is to get that guest's policy, so a tool that runs
    /// no guest needs none.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a file that cannot be read or has invalid settings. That includes guests that share a token, or
    /// share their data without `shared_prefix`. The text names the place and the remedy.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let what = path.display().to_string();
        let unreadable = |why: &dyn Display| Invalid::Config { what: what.clone(), why: format!("cannot be read: {why}") };
        let file = limited_read::text_file(path).map_err(|why| unreadable(&why))?;
        read(&decode(&file).map_err(|why| unreadable(&why))?, &what, path.parent().unwrap_or(Path::new("")))
    }

    /// Parses a text. Relative paths in it are relative to the working directory.
    ///
    /// # Errors
    /// [`Invalid::Config`], as for [`Config::load`].
    pub fn parse(text: &str) -> Result<Self, Error> {
        read(text, "the configuration", Path::new(""))
    }

    /// A configuration that equals the defaults, and explains all settings. Its examples are commented out.
    #[must_use]
    pub fn sample() -> &'static str {
        include_str!("sample.toml")
    }

    /// A JSON schema of the configuration. Editors complete and check it with that.
    #[must_use]
    pub fn schema() -> String {
        format!("{:#}", schema::schema())
    }

    /// The policy of the table `[guest]`, for guests that have no table of their own. Give it to their tenants: no tenant has it by
    /// itself. Those with a table inherit only its limits and quotas.
    #[must_use]
    pub fn guest_policy(&self) -> &GuestPolicy {
        &self.guest_policy
    }

    /// The guests that have a table `[guests.NAME]`, by name.
    pub fn guests(&self) -> impl Iterator<Item = &ConfiguredGuest> {
        self.guests.values()
    }

    /// The guest with the table `[guests.NAME]`.
    #[must_use]
    pub fn guest(&self, name: &str) -> Option<&ConfiguredGuest> {
        self.guests.get(name)
    }

    /// The table `[http]`.
    #[must_use]
    pub fn http(&self) -> &HttpConfig {
        &self.http
    }

    /// The tables `[admin]` and `[plans]`. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn admin(&self) -> Option<&AdminConfig> {
        self.admin.as_ref()
    }

    /// The registries that it lists, or that its components name.
    #[must_use]
    pub fn registries(&self) -> &crate::oci::Registries {
        self.runtime.get_registries()
    }

    /// The settings that apply only when a process starts, to compare them with those of an edited file.
    #[must_use]
    pub fn fixed_settings(&self) -> &FixedSettings {
        &self.fixed
    }

    /// The name of the guest that may be meant by a wrong name.
    #[must_use]
    pub fn similar_guest(&self, name: &str) -> Option<&str> {
        explain::most_similar(name, self.guests.keys().map(String::as_str))
    }

    /// Whether it names a store, even `memory:`. Without one, each process has its own entries.
    #[must_use]
    pub fn has_store(&self) -> bool {
        self.store.is_named
    }

    /// Whether it names a store for locks alone.
    #[must_use]
    pub fn has_lock_store(&self) -> bool {
        self.lock_store.is_some()
    }

    /// Checks the addresses and time-outs of the stores, without a connection and without the environment.
    ///
    /// # Errors
    /// As [`StoreBuilder::open`] for these settings.
    pub fn check_stores(&self) -> Result<(), Error> {
        self.store.check()?;
        self.lock_store.iter().try_for_each(|store| store.check())
    }

    /// Reads the encryption keys of `[cache]` and `[caches]`. Those of a guest are read when its tenant is added.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a file or a variable that is missing or malformed.
    pub fn check_keys(&self) -> Result<(), Error> {
        self.runtime.keyrings().flatten().try_for_each(|keyring| keyring.keys().map(drop))
    }

    /// Whether any table has the setting `encryption`.
    #[doc(hidden)]
    #[must_use]
    pub fn has_encryption(&self) -> bool {
        self.runtime.keyrings().next().is_some() || self.policies().any(|policy| policy.keyring.is_some())
    }

    pub(crate) fn policies(&self) -> impl Iterator<Item = &GuestPolicy> {
        self.guests().map(ConfiguredGuest::policy).chain([&self.guest_policy])
    }

    /// Drops the user and password of each configured address that a program replaces together with its password.
    #[doc(hidden)]
    #[must_use]
    pub fn without_logins(self, of_store: bool, of_lock_store: bool) -> Self {
        let without = |store: ConfiguredStore, drops| if drops { store.without_own_login() } else { store };
        Self {
            store: without(self.store, of_store),
            lock_store: self.lock_store.map(|store| without(*store, of_lock_store).into()),
            ..self
        }
    }

    /// Uses another store, and does not read its address from the environment. If the configuration names a server, its user and password
    /// are used only if `url_env` has this same address. A store for locks alone stays.
    #[must_use]
    pub fn with_store(self, address: impl Into<String>) -> Self {
        Self { store: self.store.at(address.into()), ..self }
    }

    /// [`Config::with_store`] for the store for locks alone.
    #[must_use]
    pub fn with_lock_store(self, address: impl Into<String>) -> Self {
        Self { lock_store: Some(self.lock_store.unwrap_or_default().at(address.into()).into()), ..self }
    }

    /// A runtime with these settings but without their stores, so that it needs neither a server nor a password.
    pub fn into_builder_in_memory(self) -> RuntimeBuilder {
        self.runtime
    }

    /// A runtime with these settings and their stores, to change further or to build.
    ///
    /// # Errors
    /// As [`Config::store`] and [`Config::check_keys`].
    pub fn into_builder(self) -> Result<RuntimeBuilder, Error> {
        self.check_keys()?;
        let (store, lock_store) = (self.store()?, self.lock_store()?);
        Ok(lock_store.into_iter().fold(self.runtime.store(store), RuntimeBuilder::lock_store))
    }

    /// The store with these settings, to change further or to open. Reads its address and its password from the environment, if the
    /// configuration says so.
    ///
    /// # Errors
    /// [`Invalid::Config`] if such an environment variable is missing.
    pub fn store(&self) -> Result<StoreBuilder, Error> {
        self.store.builder()
    }

    /// The same for the table `[lock_store]`; `None` if locks are in [`Config::store`].
    ///
    /// # Errors
    /// As [`Config::store`].
    pub fn lock_store(&self) -> Result<Option<StoreBuilder>, Error> {
        self.lock_store.as_deref().map(ConfiguredStore::builder).transpose()
    }
}

fn read(text: &str, what: &str, directory: &Path) -> Result<Config, Error> {
    let refuse = |why: String| Error::from(Invalid::Config { what: what.to_owned(), why });
    // The version is checked first. Otherwise a later version would cause errors about unknown fields.
    let version = toml::from_str::<file::Version>(text).map_err(|why| refuse(explain::parse_error(text, &why)))?.version;
    match version {
        Some(VERSION) => {}
        Some(other) => return Err(refuse(format!("has version {other}, and this program reads version {VERSION}"))),
        None => return Err(refuse(format!("has no version: begin it with `version = {VERSION}`"))),
    }
    let file = toml::from_str::<file::File>(text).map_err(|why| refuse(explain::parse_error(text, &why)))?;
    let table = toml::from_str(text).map_err(|why| refuse(explain::parse_error(text, &why)))?;
    build::build(file, FixedSettings::of(&table), directory).map_err(|why| match why {
        build::Refused::Error(why) if !matches!(why, Error::Invalid(Invalid::Config { .. })) => why,
        why => refuse(explain::refusal(text, "", why)),
    })
}

#[cfg(test)]
mod tests;
