//! What the guests of one tenant have in common: its prefix, keys, quotas and stages.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::build::{Refused, tenant_quotas};
use super::explain::suggestion;
use super::{ConfiguredGuest, file};
use crate::error::Error;
use crate::oci::Registries;
use crate::runtime::{ComponentDigest, ComponentSource, GuestPolicy, StageOptions, Tenant};

type Guests = BTreeMap<String, ConfiguredGuest>;

/// A `[[stage]]` that only one tenant has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfiguredStage {
    pub(super) name: String,
    pub(super) file: PathBuf,
    pub(super) digest: Option<ComponentDigest>,
    pub(super) options: StageOptions,
}

impl ConfiguredStage {
    /// Its name in the configuration.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its component, pinned to the `sha256` of the configuration.
    #[must_use]
    pub fn source(&self) -> ComponentSource {
        ComponentSource::from(&self.file).pin(self.digest)
    }

    /// Its limits, settings and format.
    #[must_use]
    pub fn options(&self) -> &StageOptions {
        &self.options
    }

    /// The file or reference of its component, and the files of its settings.
    #[doc(hidden)]
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        std::iter::once(self.file.as_path()).chain(self.options.settings.files())
    }

    /// Gives it to its tenant, in the place of an earlier build. Returns false if the tenant has just this stage already.
    ///
    /// # Errors
    /// As [`Tenant::add_stage`] and [`Tenant::replace_stage`].
    pub async fn load(&self, tenant: &Tenant) -> Result<bool, Error> {
        Box::pin(tenant.set_stage(&self.name, self.source(), self.options.clone(), &[])).await
    }

    /// The same with other registries than those of the tenant's runtime. Of `all` its stages, only one of each kind can be the default.
    ///
    /// # Errors
    /// As [`ConfiguredStage::load`].
    #[doc(hidden)]
    pub async fn load_from(&self, tenant: &Tenant, registries: Registries, all: &[Self]) -> Result<bool, Error> {
        let defaults: Vec<_> = all.iter().filter(|stage| stage.options.by_default).map(Self::name).collect();
        Box::pin(tenant.set_stage(&self.name, self.source().registries(registries), self.options.clone(), &defaults)).await
    }
}

/// The names of the guests of each tenant.
pub(super) fn members(guests: &Guests) -> BTreeMap<String, Vec<String>> {
    let mut members = BTreeMap::<_, Vec<_>>::new();
    for guest in guests.values() {
        members.entry(guest.tenant.clone()).or_default().push(guest.name.clone());
    }
    members
}

/// Gives each guest the prefix, keys and quotas of its tenant. Only the guest with the tenant's name can give them to others. Otherwise
/// the removal of any guest could take away the keys of the rest.
pub(super) fn share_settings(guests: &mut Guests, tables: &BTreeMap<String, file::Guest>) -> Result<(), Refused> {
    for (tenant, names) in members(guests) {
        let has_own_table = names.contains(&tenant);
        if let Some(namesake) = guests.get(&tenant).filter(|_| !has_own_table) {
            let why =
                format!("is the name of a guest of the tenant {:?}: name that tenant, or choose another name", namesake.tenant);
            return Err(Refused::Conflict("tenant", why).within(format!("guests.{}", names[0])));
        }
        let Some(source) = guests.get(if has_own_table { &tenant } else { &names[0] }).cloned() else { continue };
        for name in names.iter().filter(|name| **name != tenant) {
            let (Some(guest), Some(table)) = (guests.get_mut(name), tables.get(name)) else { continue };
            share(&source, guest, table, has_own_table).map_err(|why| why.within(format!("guests.{name}")))?;
        }
    }
    Ok(())
}

fn share(source: &ConfiguredGuest, guest: &mut ConfiguredGuest, table: &file::Guest, inherits: bool) -> Result<(), Refused> {
    let (given, own) = (&source.policy, &mut guest.policy);
    if !inherits && table.prefix.is_none() {
        let why = format!(
            "is missing, and the tenant {:?} has no guest of that name to take it from: correct `tenant`, or give each guest of this \
             tenant the same `prefix`, `encryption` and `quotas`",
            guest.tenant
        );
        return Err(Refused::Conflict("prefix", why));
    }
    let quotas = if inherits { tenant_quotas(&table.quotas, &given.tenant_quotas)? } else { own.tenant_quotas.clone() };
    let differences = [
        ("prefix", table.prefix.is_some(), own.prefix != given.prefix),
        ("shared_prefix", table.shared_prefix.is_some(), own.shared_prefix != given.shared_prefix),
        ("encryption", table.encryption.is_some(), own.keyring != given.keyring),
        ("quotas", true, quotas != given.tenant_quotas),
    ];
    if let Some((field, ..)) = differences.into_iter().find(|(_, is_stated, differs)| *differs && (*is_stated || !inherits)) {
        let remedy = if inherits { "leave it out here" } else { "give both the same" };
        return Err(Refused::Conflict(
            field,
            format!("differs from that of {:?}, which has the same tenant: {remedy}", source.name),
        ));
    }
    own.prefix.clone_from(&given.prefix);
    own.keyring.clone_from(&given.keyring);
    (own.shared_prefix, own.tenant_quotas) = (given.shared_prefix, quotas);
    guest.states_encryption |= source.states_encryption;
    Ok(())
}

/// Tells each guest the stages of its tenant, and whether that has further guests. Their policies have to be complete.
pub(super) fn complete(guests: &mut Guests, stages: Vec<(String, ConfiguredStage)>) -> Result<(), Refused> {
    let (members, mut of_tenants) = (members(guests), BTreeMap::<_, Vec<ConfiguredStage>>::new());
    for (tenant, stage) in stages {
        if !members.contains_key(&tenant) {
            let remedy = suggestion(&tenant, members.keys(), "name the tenant of a guest");
            return Err(Refused::Conflict("stage.tenant", format!("is {tenant:?}, and there is no such tenant: {remedy}")));
        }
        let own = of_tenants.entry(tenant).or_default();
        if own.iter().any(|other| other.name == stage.name) {
            return Err(Refused::Conflict("stage.name", format!("is {:?} twice for one tenant: rename one", stage.name)));
        }
        own.push(stage);
    }
    for (tenant, names) in members {
        let stages = Arc::from(of_tenants.remove(&tenant).unwrap_or_default());
        let policies = names.iter().filter_map(|name| Some(&guests.get(name)?.policy));
        let shared = (names.len() > 1).then(|| Arc::new(GuestPolicy::of_tenant(policies)));
        for name in &names {
            if let Some(guest) = guests.get_mut(name) {
                (guest.stages, guest.shared_tenant) = (Arc::clone(&stages), shared.clone());
            }
        }
    }
    Ok(())
}
