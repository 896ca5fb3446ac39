//! The tenants of the served guests. A tenant lives from its first guest until the last call of its last one.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether::error::{Error, Invalid};
use bellwether::runtime::GuestPolicy;
use bellwether::{Runtime, Tenant};
use futures_util::future::join_all;

use super::plan::{Plan, PlannedGuest};
use super::stages::{self, StageLoad};
use crate::failure::{Failure, status};
use crate::output;

#[derive(Default)]
pub(super) struct Tenants {
    served: BTreeMap<String, ServedTenant>,
    /// These still have their ids and prefixes.
    leaving: Vec<Arc<Tenant>>,
}

pub(super) struct ServedTenant {
    /// Each of its guests has a clone.
    pub(super) handle: Arc<Tenant>,
    pub(super) stages: StageLoad,
}

/// The tenants of a plan that was accepted.
#[derive(Default)]
pub(super) struct PlannedTenants {
    new: Vec<Tenant>,
    changed: Vec<(Arc<Tenant>, GuestPolicy)>,
    /// Why a tenant cannot be added, such as a missing file of keys. That concerns only its own guests.
    pub(super) faults: BTreeMap<String, Failure>,
}

impl Tenants {
    pub(super) fn get(&self, id: &str) -> Option<&ServedTenant> {
        self.served.get(id)
    }

    /// Adds the new tenants of a plan to the runtime, where nothing uses them yet. Refuses a plan that changes where or how a tenant's
    /// data is stored, because the rest of the file may rely on that.
    pub(super) async fn prepare(&self, plan: &mut Plan, runtime: &Runtime, is_start: bool) -> Result<PlannedTenants, Failure> {
        let mut members = BTreeMap::<_, Vec<_>>::new();
        for guest in plan.guests.values_mut() {
            if let Some(tenant) = self.served.get(&guest.tenant) {
                keep_storage(guest, &tenant.handle.current_policy())?;
            }
            members.entry(guest.tenant.clone()).or_default().push(&*guest);
        }
        if members.keys().any(|id| !self.served.contains_key(id)) {
            join_all(self.leaving.iter().map(|tenant| tenant.remove())).await;
        }
        let mut planned = PlannedTenants::default();
        for (id, guests) in members {
            let (first, policy) = (guests[0], GuestPolicy::of_tenant(guests.iter().map(|guest| &guest.policy)));
            let result = match self.served.get(&id) {
                Some(ServedTenant { handle, .. }) if *handle.current_policy() == policy => Ok(()),
                Some(ServedTenant { handle, .. }) => {
                    handle.check_policy(&policy).map(|()| planned.changed.push((Arc::clone(handle), policy)))
                }
                // A listed tenant would have default quotas, and its id in every warning.
                None if first.configured.is_none() => runtime.unlisted_tenant(&id, policy).map(|new| planned.new.push(new)),
                None => runtime.tenant(&id, policy).map(|new| planned.new.push(new)),
            };
            match result {
                Ok(()) => {}
                Err(why @ Error::Invalid(Invalid::Config { .. })) if !self.served.contains_key(&id) => {
                    planned.faults.insert(id, why.into());
                }
                Err(why) => {
                    planned.discard().await;
                    return Err(if is_start { why.into() } else { refused_setting(first, why) });
                }
            }
        }
        Ok(planned)
    }

    /// Returns the loads of stages that this begins.
    pub(super) fn apply(&mut self, planned: &mut PlannedTenants, plan: &Plan) -> Vec<StageLoad> {
        for tenant in planned.new.drain(..) {
            self.served.insert(tenant.id().to_owned(), ServedTenant { handle: Arc::new(tenant), stages: stages::none() });
        }
        for (tenant, policy) in planned.changed.drain(..) {
            if let Err(why) = tenant.set_policy(policy) {
                output::warn(&format!("the former quotas go on: {why}"));
            }
        }
        let one_guest_each: BTreeMap<_, _> = plan.guests.values().map(|guest| (&guest.tenant, guest)).collect();
        let begin = |(id, guest): (&String, &PlannedGuest)| {
            let (tenant, own) = (self.served.get_mut(id)?, guest.configured.as_ref()?.stages());
            (!own.is_empty() || !stages::are_none(&tenant.stages)).then(|| {
                let handle = Tenant::clone(&tenant.handle);
                tenant.stages = stages::of_tenant(tenant.stages.clone(), handle, own.to_vec(), guest.registries.clone());
                tenant.stages.clone()
            })
        };
        one_guest_each.into_iter().filter_map(begin).collect()
    }

    /// Takes out a tenant that has no guest any more. The caller removes it from the runtime, and then calls [`Tenants::forget`].
    pub(super) fn take_unused(&mut self, id: &str) -> Option<Arc<Tenant>> {
        self.served.get(id).filter(|tenant| Arc::strong_count(&tenant.handle) == 1)?;
        let tenant = self.served.remove(id)?.handle;
        self.leaving.push(Arc::clone(&tenant));
        Some(tenant)
    }

    pub(super) fn forget(&mut self, removed: &Arc<Tenant>) {
        self.leaving.retain(|tenant| !Arc::ptr_eq(tenant, removed));
    }
}

impl PlannedTenants {
    /// Takes the new tenants out of the runtime again.
    pub(super) async fn discard(self) {
        join_all(self.new.iter().map(Tenant::remove)).await;
    }
}

/// A tenant keeps its prefix and its encryption.
fn keep_storage(plan: &mut PlannedGuest, present: &GuestPolicy) -> Result<(), Failure> {
    // A prefix stays shared after the guests that shared it are gone.
    plan.policy.shared_prefix |= present.shared_prefix;
    let (setting, why) = if plan.policy.prefix != present.prefix {
        ("prefix", "the guest's locks and entries are under the former one")
    } else if plan.policy.shared_prefix != present.shared_prefix {
        let why = "it is now shared, or another guest's prefix is empty or overlaps it: restart, or give that guest a prefix of its own";
        ("prefix", why)
    } else if plan.policy.get_encryption() != present.get_encryption() {
        ("encryption", "only the keys in its file can change while it runs")
    } else {
        return Ok(());
    };
    Err(needs_restart(plan, setting, why))
}

/// The failure of a policy that a running tenant, or one beside the running ones, cannot get.
fn refused_setting(plan: &PlannedGuest, why: Error) -> Failure {
    match why {
        Error::Invalid(Invalid::TenantSetting { setting: "prefix", why, .. }) => needs_restart(plan, "prefix", &why),
        Error::Invalid(Invalid::TenantSetting { setting: "tenant_quotas", .. }) => {
            needs_restart(plan, "quotas", "the usage of a guest that has started without any is not counted")
        }
        why => why.into(),
    }
}

fn needs_restart(plan: &PlannedGuest, setting: &str, why: &str) -> Failure {
    Failure::new(status::CONFIG, format!("{} needs a restart: {why}", plan.setting(setting)))
}
