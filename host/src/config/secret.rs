//! The secrets to which a configuration refers: the passwords of stores, and the values of guests.

use std::path::{Path, PathBuf};

use super::file::GuestValue;
use crate::error::{Error, Invalid};
use crate::store::StoreBuilder;
use crate::store::address::{Credentials, CredentialsProvider, password_of, read_password};

/// Where to find a password.
#[derive(Debug)]
pub(super) enum Secret {
    Variable(String),
    File(PathBuf),
    Command(Vec<String>),
}

/// The credentials of a store and its Sentinels.
#[derive(Debug, Default)]
pub(super) struct Secrets {
    /// Whether the configuration has the address of the store. The credentials are only for that store then.
    pub(super) of_named_store: bool,
    pub(super) user: Option<String>,
    pub(super) password: Option<Secret>,
    pub(super) sentinel_user: Option<String>,
    pub(super) sentinel_password: Option<Secret>,
}

impl Secret {
    fn provider(&self) -> Result<CredentialsProvider, Error> {
        Ok(match self {
            Self::Variable(name) => {
                let refuse = |why| Invalid::Config { what: format!("the environment variable {name}"), why };
                Credentials::new(read_variable(name, "the store's password").map_err(refuse)?).into()
            }
            Self::File(path) => CredentialsProvider::password_file(path.clone()),
            Self::Command(words) => CredentialsProvider::password_command(words.clone()),
        })
    }
}

impl GuestValue {
    /// An error continues a sentence about its setting, and has no part of the value.
    pub(super) fn read(&self, base: &Path) -> Result<String, String> {
        let (source, secret) = match self {
            Self::Text(text) => return Ok(text.clone()),
            Self::Variable { env } => (format!("the environment variable {env}"), read_variable(env, "the value")),
            Self::File { file } => {
                let file = base.join(file);
                // A pipe would block every command that reads the configuration.
                let is_special = file.metadata().is_ok_and(|found| !found.is_file());
                let secret = if is_special { Err("is no regular file: name one".to_owned()) } else { read_password(&file) };
                (format!("the file {}", file.display()), secret)
            }
        };
        // Anybody could sign with an empty key.
        secret
            .and_then(|secret| if secret.is_empty() { Err("is empty: put the value there".to_owned()) } else { Ok(secret) })
            .map_err(|why| format!("comes from {source}, which {why}"))
    }
}

/// The secret in a variable. An error continues a sentence about the variable.
fn read_variable(name: &str, what: &str) -> Result<String, String> {
    match std::env::var(name) {
        Ok(value) => Ok(password_of(&value).to_owned()),
        Err(std::env::VarError::NotPresent) => Err(format!("is not set: set it to {what}")),
        // Its text would contain the secret.
        Err(std::env::VarError::NotUnicode(_)) => Err("is not UTF-8".to_owned()),
    }
}

impl Secrets {
    /// Whether there is a password, and no variable or file is missing.
    pub(super) fn are_at_hand(&self) -> bool {
        let exists = |secret: &Secret| match secret {
            Secret::Variable(name) => std::env::var_os(name).is_some(),
            Secret::File(path) => path.exists(),
            Secret::Command(_) => true,
        };
        self.password.iter().chain(&self.sentinel_password).map(exists).min() == Some(true)
    }

    /// Sets the credentials of a store.
    pub(super) fn apply(&self, mut store: StoreBuilder) -> Result<StoreBuilder, Error> {
        if let Some(user) = &self.user {
            store = store.user(user);
        }
        if let Some(password) = &self.password {
            store = store.credentials(password.provider()?);
        }
        if let Some(user) = &self.sentinel_user {
            store = store.sentinel_user(user);
        }
        if let Some(password) = &self.sentinel_password {
            store = store.sentinel_credentials(password.provider()?);
        }
        Ok(store)
    }
}
