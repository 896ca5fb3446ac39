//! The registries of a configuration, and its components that are in them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::build::Refused;
use super::file;
use super::units::Time;
use crate::error::{Error, Invalid};
use crate::oci::{Login, Reference, Registries, Registry};
use crate::store::address::{password_of, read_password};

pub(super) fn registries(
    tables: BTreeMap<String, file::Registry>,
    transfer_time: Option<Time>,
    base: &Path,
) -> Result<Registries, Refused> {
    let mut registries = Registries::default();
    if let Some(Time(time)) = transfer_time {
        if time.is_zero() {
            return Err(Refused::Field("code.transfer_time", "is 0, so nothing could be pulled: give a time such as \"2m\""));
        }
        registries = registries.transfer_time(time);
    }
    for (host, table) in tables {
        let listed = Registry::new(&host).map_err(|why| Refused::from(why).within("registries"))?;
        registries = registries.with(with_settings(listed, table, base).map_err(|why| why.within(format!("registries.{host}")))?);
    }
    Ok(registries)
}

/// Where a component is. The registry of a reference is allowed by that, because the platform has written it.
pub(super) fn locate(written: &Path, registries: &mut Registries, base: &Path) -> Result<PathBuf, Refused> {
    if !Reference::is_meant_by(written) {
        return Ok(base.join(written));
    }
    let reference = written.to_string_lossy().parse().map_err(|why: Error| {
        let why = why.registry().map_or_else(|| why.to_string(), ToString::to_string);
        Error::from(Invalid::Config { what: "a reference is malformed".to_owned(), why })
    })?;
    registries.allow_registry_of(&reference);
    Ok(written.to_owned())
}

fn with_settings(mut registry: Registry, table: file::Registry, base: &Path) -> Result<Registry, Refused> {
    let file::Registry { plain_http, user, password_env, password_file } = table;
    if let Some(is_plain) = plain_http {
        registry = registry.plain_http(is_plain);
    }
    let login = |user: &str, from: &dyn std::fmt::Display, password: io::Result<String>| match password {
        Ok(password) => Ok(Login::new(user, password_of(&password))),
        Err(why) => Err(io::Error::other(format!("{from}: {why}"))),
    };
    match (user, password_env, password_file.map(|file| base.join(file))) {
        (None, None, None) => Ok(registry),
        (Some(user), Some(name), None) => Ok(registry.login_from(move || {
            // The text of the error could contain the password.
            login(&user, &name, std::env::var(&name).map_err(|_| io::Error::other("this variable is not set, or is not UTF-8")))
        })),
        (Some(user), None, Some(file)) => {
            Ok(registry.login_from(move || login(&user, &file.display(), read_password(&file).map_err(io::Error::other))))
        }
        (None, ..) => Err(Refused::Field("user", "is missing: a password needs one")),
        (Some(_), ..) => Err(Refused::Field("user", "needs one password: give either `password_env` or `password_file`")),
    }
}
