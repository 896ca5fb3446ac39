//! The passwords to which a configuration refers.

use std::path::PathBuf;

use crate::error::{Error, Invalid};
use crate::store::StoreBuilder;
use crate::store::address::{Credentials, CredentialsProvider, password_of};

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
                let refuse = |why: String| Error::from(Invalid::Config { what: format!("the environment variable {name}"), why });
                let value = std::env::var(name).map_err(|why| match why {
                    std::env::VarError::NotPresent => refuse("is not set: set it to the store's password".into()),
                    // Its text would contain the password.
                    std::env::VarError::NotUnicode(_) => refuse("is not UTF-8".into()),
                })?;
                Credentials::new(password_of(&value)).into()
            }
            Self::File(path) => CredentialsProvider::password_file(path.clone()),
            Self::Command(words) => CredentialsProvider::password_command(words.clone()),
        })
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
