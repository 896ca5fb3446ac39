//! The admin API of `bellwether serve`, and the plans of its tenants.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::build::{Refused, guest_of};
use super::{BearerTokens, ConfiguredGuest, ConfiguredStage, HttpRoute, file};
use crate::names::prefix_of_tenant;
use crate::runtime::{ComponentDigest, GuestPolicy, StageOptions};

/// The tables `[admin]` and `[plans]`.
#[derive(Debug, Clone)]
pub struct AdminConfig {
    /// `HOST:PORT`, or `unix:PATH`.
    pub listen: String,
    /// An error continues a sentence about the setting.
    pub tokens: Result<Option<BearerTokens>, String>,
    /// Where its tenants are kept.
    pub directory: PathBuf,
    /// Each plan as a guest without a component.
    pub plans: BTreeMap<String, ConfiguredGuest>,
}

impl AdminConfig {
    /// The first part of the paths of its tenants' plugins.
    pub const PATH: &str = "tenants";
}

impl ConfiguredGuest {
    /// A plugin of a tenant that has this plan. Its name is `TENANT/PLUGIN`.
    #[doc(hidden)]
    #[must_use]
    pub fn for_plugin(&self, tenant: &str, plugin: &str, component: PathBuf, digest: ComponentDigest) -> Self {
        Self { name: format!("{tenant}/{plugin}"), tenant: tenant.to_owned(), component, digest: Some(digest), ..self.clone() }
    }

    /// The route of such a plugin.
    #[doc(hidden)]
    #[must_use]
    pub fn route(&self) -> HttpRoute {
        let mut route = HttpRoute::to_guest(&self.name);
        (route.path, route.is_plugin) =
            ([AdminConfig::PATH].into_iter().chain(self.name.split('/')).map(str::to_owned).collect(), true);
        route
    }
}

impl ConfiguredStage {
    /// A stage that a tenant has uploaded.
    #[doc(hidden)]
    #[must_use]
    pub fn uploaded(name: String, file: PathBuf, digest: ComponentDigest, options: StageOptions) -> Self {
        Self { name, file, digest: Some(digest), options }
    }
}

pub(super) fn admin(
    admin: Option<file::Admin>,
    tables: &BTreeMap<String, file::Guest>,
    defaults: &GuestPolicy,
    base: &Path,
) -> Result<Option<AdminConfig>, Refused> {
    let Some(file::Admin { listen, token, directory }) = admin else {
        let why = "have no effect without `[admin]`: add that table, or write `[guests.NAME]`";
        return if tables.is_empty() { Ok(None) } else { Err(Refused::Field("plans", why)) };
    };
    let listen = match listen.strip_prefix("unix:") {
        Some(path) => format!("unix:{}", base.join(path).display()),
        None if token.is_some() => listen,
        None => return Err(Refused::Field("admin.token", "is missing: give the API a token, or let it listen on `unix:PATH`")),
    };
    let plans = tables.iter().map(|(name, table)| {
        Ok((name.clone(), plan(name, table, defaults, base).map_err(|why| why.within(format!("plans.{name}")))?))
    });
    let tokens = token.map(|secret| BearerTokens::of(&secret, base)).transpose();
    Ok(Some(AdminConfig { listen, tokens, directory: base.join(directory), plans: plans.collect::<Result<_, Refused>>()? }))
}

fn plan(name: &str, table: &file::Guest, defaults: &GuestPolicy, base: &Path) -> Result<ConfiguredGuest, Refused> {
    if let Some((field, _)) = table.tenant_settings().into_iter().find(|(_, is_given)| *is_given) {
        return Err(Refused::Field(field, "is not for a plan, because each tenant has its own: leave it out"));
    }
    if table.encryption.as_ref().is_some_and(|keys| keys.0.is_some()) {
        return Err(Refused::Field("encryption", "would give all tenants of the plan the same keys: name them under `[cache]`"));
    }
    if table.directories.iter().any(|directory| directory.write) {
        return Err(Refused::Field("directory", "would let all tenants of the plan write to one place: leave out `write`"));
    }
    guest_of("plans", name, table, PathBuf::new(), defaults, base)
}

/// Refuses a guest that could reach the data or the requests of the API's tenants.
pub(super) fn check_guests(guests: &BTreeMap<String, ConfiguredGuest>, routes: &[HttpRoute]) -> Result<(), Refused> {
    let of_api = prefix_of_tenant("");
    let start = of_api.strip_suffix(':').unwrap_or(&of_api);
    if let Some(guest) = guests.values().find(|it| start.starts_with(&it.policy.prefix) || it.policy.prefix.starts_with(start)) {
        let why =
            format!("is missing or overlaps {start:?}, where the tenants of `[admin]` have their data: give this guest another");
        return Err(Refused::Conflict("prefix", why).within(format!("guests.{}", guest.name)));
    }
    if routes.iter().any(|route| route.path.first().is_some_and(|first| first == AdminConfig::PATH)) {
        return Err(Refused::Field(
            "http.route.path",
            "begins with \"/tenants\", where the tenants of `[admin]` are: choose another",
        ));
    }
    Ok(())
}
