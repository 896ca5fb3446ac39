//! The tables `[store]` and `[lock_store]`.

use std::path::{Path, PathBuf};

use super::build::{Refused, set_time};
use super::file;
use super::secret::{Secret, Secrets};
use crate::error::{Error, Invalid};
use crate::store::{StoreBuilder, StoreOptions};

/// A store, before its address and its passwords are read from the environment.
#[derive(Debug, educe::Educe)]
#[educe(Default)]
pub(super) struct ConfiguredStore {
    #[educe(Default = StoreBuilder::new("memory:"))]
    builder: StoreBuilder,
    /// The environment variable with the address, if the address is to come from there.
    url_env: Option<String>,
    secrets: Secrets,
    /// False for the default store in memory.
    pub(super) is_named: bool,
}

impl ConfiguredStore {
    pub(super) fn of(store: &file::Store, base: &Path) -> Result<Self, Refused> {
        let is_named = store.url.is_some() || store.url_env.is_some();
        let secrets = secrets(store, is_named, base)?;
        if store.url.is_some() && store.url_env.is_some() {
            return Err(Refused::Field("url_env", "excludes `url`: keep one of them"));
        }
        let mut options = StoreOptions::default();
        set_time(&mut options.connect_timeout, store.connect_timeout);
        set_time(&mut options.response_timeout, store.response_timeout);
        let builder = StoreBuilder::new(store.url.as_deref().unwrap_or("memory:")).options(options);
        let builder = store.lazy.into_iter().fold(builder, StoreBuilder::lazy);
        let builder = store.allow_lock_eviction.into_iter().fold(builder, StoreBuilder::allow_lock_eviction);
        Ok(Self { builder, url_env: store.url_env.clone(), secrets, is_named })
    }

    pub(super) fn of_locks(store: &file::Store, base: &Path) -> Result<Self, Refused> {
        // The default, a store in memory, would exclude no other process.
        if store.url.is_none() && store.url_env.is_none() {
            return Err(Refused::Field("url", "is missing: give it or `url_env`, or leave the table out"));
        }
        if let Some(field) = store.prefix.as_ref().and(Some("prefix")).or(store.holder.as_ref().and(Some("holder"))) {
            return Err(Refused::Field(field, "applies to both stores: move it to `[store]`"));
        }
        Self::of(store, base)
    }

    /// The same settings with this address. Another server does not get the secrets that belong to the configured one.
    pub(super) fn at(self, address: String) -> Self {
        let is_meant = match &self.url_env {
            Some(variable) => std::env::var(variable).is_ok_and(|own| own.trim() == address.trim()),
            // A store in memory takes no password. So that is meant for an address from elsewhere.
            None => self.builder.url().trim_start().starts_with("memory:"),
        };
        let has_login =
            address.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@')).is_some_and(|(login, _)| login.contains(':'));
        let store = if is_meant && !has_login && self.secrets.are_at_hand() { self } else { self.without_own_login() };
        Self { builder: store.builder.at(address), url_env: None, secrets: store.secrets, is_named: true }
    }

    /// Drops the secrets that belong to the configured address.
    pub(super) fn without_own_login(self) -> Self {
        Self { secrets: if self.secrets.of_named_store { Secrets::default() } else { self.secrets }, ..self }
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        // The program may get a password from elsewhere.
        self.builder.checked_address(true).map(drop)
    }

    pub(super) fn builder(&self) -> Result<StoreBuilder, Error> {
        let mut store = self.builder.clone();
        if let Some(variable) = &self.url_env {
            let address = std::env::var(variable).map_err(|why| {
                let why = match why {
                    std::env::VarError::NotPresent => why.to_string(),
                    // Its text would contain the address, including the password.
                    std::env::VarError::NotUnicode(_) => "is not UTF-8".into(),
                };
                let why = format!("{why}: set it to the store's address, or give `url` instead of `url_env`");
                Error::from(Invalid::Config { what: format!("the environment variable {variable}"), why })
            })?;
            store = store.at(address);
        }
        self.secrets.apply(store)
    }
}

fn secrets(store: &file::Store, names_store: bool, base: &Path) -> Result<Secrets, Refused> {
    let secret =
        |field, variable: &Option<String>, file: &Option<PathBuf>, command: &Option<Vec<String>>| match (variable, file, command)
        {
            (None, None, None) => Ok(None),
            (Some(variable), None, None) => Ok(Some(Secret::Variable(variable.clone()))),
            (None, Some(file), None) => Ok(Some(Secret::File(base.join(file)))),
            (None, None, Some(command)) if command.is_empty() => Err(Refused::Field(field, "is empty: name a program")),
            (None, None, Some(command)) => Ok(Some(Secret::Command(command.clone()))),
            _ => Err(Refused::Field(field, "is not the only password: keep one of `…_env`, `…_file` and `…_command`")),
        };
    Ok(Secrets {
        of_named_store: names_store,
        user: store.user.clone(),
        password: secret("password_…", &store.password_env, &store.password_file, &store.password_command)?,
        sentinel_user: store.sentinel_user.clone(),
        sentinel_password: secret(
            "sentinel_password_…",
            &store.sentinel_password_env,
            &store.sentinel_password_file,
            &store.sentinel_password_command,
        )?,
    })
}
