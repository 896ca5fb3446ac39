//! The tenants of a runtime, and what each has for itself: an id, a prefix and a label in metrics.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use super::labels::Labels;
use super::{TenantState, invalid_prefix};
use crate::error::{Error, Invalid, TenantClosed};
use crate::names::{CACHES, KeyPrefixes};
use crate::runtime::GuestPolicy;
use crate::util::lock;
use crate::util::weak_set::WeakSet;

#[derive(Default)]
pub(crate) struct Registry {
    listed: Mutex<BTreeMap<Arc<str>, Listed>>,
    prefixes: Arc<Mutex<Prefixes>>,
    /// Also those that are not listed.
    all: WeakSet<TenantState>,
    is_shut_down: AtomicBool,
    pub(super) labels: Labels,
}

struct Listed {
    state: Arc<TenantState>,
    claim: Arc<PrefixClaim>,
}

/// Keeps other tenants away from a prefix until it is dropped.
pub(super) struct PrefixClaim {
    prefixes: Arc<Mutex<Prefixes>>,
    prefix: String,
    tenant: String,
}

impl Registry {
    pub(crate) fn new(max_labels: usize, foreign_keys: KeyPrefixes) -> Self {
        let prefixes = Arc::new(Mutex::new(Prefixes { foreign_keys, ..Prefixes::default() }));
        Self { prefixes, labels: Labels::new(max_labels), ..Self::default() }
    }

    /// Claims the prefix of a tenant that is being added.
    pub(super) fn claim_for_new(&self, id: &str, policy: &GuestPolicy) -> Result<Arc<PrefixClaim>, Error> {
        self.check_running(id)?;
        if lock(&self.listed).contains_key(id) {
            return Err(duplicate(id));
        }
        self.claim(id, policy)
    }

    /// The claim of a listed tenant, or a new one for a tenant that was removed.
    pub(super) fn claim_of(&self, state: &Arc<TenantState>) -> Result<Arc<PrefixClaim>, Error> {
        let id = state.account.id();
        match lock(&self.listed).get(id) {
            Some(listed) if Arc::ptr_eq(&listed.state, state) => Ok(Arc::clone(&listed.claim)),
            _ => self.claim(id, &state.policy()).map_err(|_| {
                let why = "is in use again since the tenant was removed, so nothing was deleted: use the handle of its new owner";
                invalid_prefix(id, why.to_owned())
            }),
        }
    }

    fn claim(&self, id: &str, policy: &GuestPolicy) -> Result<Arc<PrefixClaim>, Error> {
        lock(&self.prefixes).insert(&policy.prefix, id, policy.shared_prefix)?;
        Ok(Arc::new(PrefixClaim { prefixes: Arc::clone(&self.prefixes), prefix: policy.prefix.clone(), tenant: id.to_owned() }))
    }

    pub(super) fn list(&self, state: &Arc<TenantState>, claim: Arc<PrefixClaim>) -> Result<(), Error> {
        let (mut listed, id) = (lock(&self.listed), state.account.id());
        if listed.contains_key(id) {
            return Err(duplicate(id));
        }
        listed.insert(Arc::clone(id), Listed { state: Arc::clone(state), claim });
        self.labels.add(&state.account);
        Ok(())
    }

    /// Leaves a later tenant with the same id alone.
    pub(super) fn unlist(&self, state: &Arc<TenantState>) {
        let (mut listed, id) = (lock(&self.listed), state.account.id());
        if listed.get(id).is_some_and(|listed| Arc::ptr_eq(&listed.state, state)) {
            listed.remove(id);
            self.labels.remove(&state.account);
        }
    }

    pub(super) fn find(&self, id: &str) -> Result<Arc<TenantState>, Invalid> {
        let found = lock(&self.listed).get(id).map(|listed| Arc::clone(&listed.state));
        found.ok_or_else(|| Invalid::UnknownTenant { tenant: id.to_owned() })
    }

    pub(super) fn listed(&self) -> Vec<Arc<TenantState>> {
        lock(&self.listed).values().map(|listed| Arc::clone(&listed.state)).collect()
    }

    /// Includes a tenant in the shutdown.
    pub(super) fn include(&self, state: &Arc<TenantState>) {
        self.all.insert(Arc::downgrade(state));
        if self.is_shut_down.load(SeqCst) {
            state.close_for_shutdown();
        }
    }

    /// Refuses new calls from now on, and returns all tenants.
    pub(super) fn shut_down(&self) -> Vec<Arc<TenantState>> {
        self.is_shut_down.store(true, SeqCst);
        self.all()
    }

    /// Also those that are not listed.
    pub(crate) fn all(&self) -> Vec<Arc<TenantState>> {
        self.all.members()
    }

    pub(crate) fn check_running(&self, tenant: &str) -> Result<(), TenantClosed> {
        if self.is_shut_down.load(SeqCst) { Err(TenantClosed::ShutDown { tenant: tenant.to_owned() }) } else { Ok(()) }
    }
}

impl Drop for PrefixClaim {
    fn drop(&mut self) {
        lock(&self.prefixes).remove(&self.prefix, &self.tenant);
    }
}

/// The prefixes in use, with the ids of their tenants.
#[derive(Default)]
struct Prefixes {
    exclusive: BTreeMap<String, String>,
    shared: Vec<(String, String)>,
    /// Where the runtime's own caches have keys besides [`CACHES`].
    foreign_keys: KeyPrefixes,
}

impl Prefixes {
    fn insert(&mut self, prefix: &str, id: &str, is_shared: bool) -> Result<(), Error> {
        let overlaps = |other: &str| other.starts_with(prefix) || prefix.starts_with(other);
        if let Some(own) = self.foreign_keys.iter().chain([CACHES]).find(|own| !is_shared && overlaps(own)) {
            let why = format!("{prefix:?} overlaps {own:?}, where the runtime's own caches are: choose another one");
            return Err(invalid_prefix(id, why));
        }
        // Exclusive prefixes do not overlap each other, so only the two neighbours in their order can overlap this one.
        let before = self.exclusive.range::<str, _>((Bound::Unbounded, Bound::Excluded(prefix))).next_back();
        let after = self.exclusive.range::<str, _>((Bound::Included(prefix), Bound::Unbounded)).next();
        let shared = self.shared.iter().take_while(|_| !is_shared).map(|(prefix, owner)| (prefix, owner));
        match before.into_iter().chain(after).chain(shared).find(|(other, _)| overlaps(other)) {
            // The id is being added by another caller, or its data is being deleted.
            Some((_, owner)) if owner == id => return Err(duplicate(id)),
            Some((other, owner)) => {
                let why = format!("{prefix:?} overlaps {other:?} of the tenant {owner:?}: neither may be the start of the other");
                return Err(invalid_prefix(id, why));
            }
            None if is_shared => self.shared.push((prefix.to_owned(), id.to_owned())),
            None => drop(self.exclusive.insert(prefix.to_owned(), id.to_owned())),
        }
        Ok(())
    }

    fn remove(&mut self, prefix: &str, id: &str) {
        if self.exclusive.remove(prefix).is_none()
            && let Some(at) = self.shared.iter().position(|(other, owner)| other == prefix && owner == id)
        {
            self.shared.swap_remove(at);
        }
    }
}

fn duplicate(id: &str) -> Error {
    Invalid::DuplicateTenant { tenant: id.to_owned() }.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn prefixes_overlap_only_if_both_are_shared(steps in prop::collection::vec(("[ab]{1,4}", any::<(bool, bool)>()), 0..40)) {
            let (mut prefixes, mut taken) = (Prefixes::default(), Vec::<(String, String, bool)>::new());
            for (id, (prefix, (is_shared, removes))) in steps.into_iter().enumerate() {
                let is_free = taken.iter().all(|(other, _, shares)| {
                    (is_shared && *shares) || !(other.starts_with(&prefix) || prefix.starts_with(other))
                });
                prop_assert_eq!(prefixes.insert(&prefix, &id.to_string(), is_shared).is_ok(), is_free);
                if is_free {
                    taken.push((prefix, id.to_string(), is_shared));
                } else if removes {
                    let (prefix, id, _) = taken.remove(0);
                    prefixes.remove(&prefix, &id);
                }
            }
        }
    }
}
