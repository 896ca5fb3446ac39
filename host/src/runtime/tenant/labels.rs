//! Which tenants have their own label in metrics. Only a limited number can, so a tenant that leaves gives its place to one that waits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use crate::account::Account;
use crate::account::metrics::TenantMetrics;
use crate::util::lock;

/// The label of the tenants that have none of their own.
const OTHER: &str = "other";

#[derive(Default)]
pub(super) struct Labels {
    max: usize,
    of_others: OnceLock<Arc<TenantMetrics>>,
    places: Mutex<Places>,
}

#[derive(Default)]
struct Places {
    taken: usize,
    /// By the numbers of their accounts, which is the order of their arrival.
    waiting: BTreeMap<u64, Arc<Account>>,
    has_warned: bool,
}

impl Labels {
    pub(super) fn new(max: usize) -> Self {
        Self { max, ..Self::default() }
    }

    /// Where a tenant counts until it has a label. `None` if tenants have no metrics.
    pub(super) fn of_others(&self) -> Option<Arc<TenantMetrics>> {
        (self.max > 0).then(|| Arc::clone(self.of_others.get_or_init(|| Arc::new(TenantMetrics::new(OTHER)))))
    }

    pub(super) fn add(&self, account: &Arc<Account>) {
        let (mut places, max) = (lock(&self.places), self.max);
        if places.taken < max {
            places.taken += 1;
            account.use_own_label();
        } else if max > 0 {
            places.waiting.insert(account.number, Arc::clone(account));
            if !std::mem::replace(&mut places.has_warned, true) {
                tracing::warn!(
                    tenant = account.label(),
                    "the metrics name {max} tenants, so further ones count as `{OTHER}` until one of these leaves: to name all, raise \
                     `metrics.tenants` or `tenants_in_metrics`"
                );
            }
        }
    }

    pub(super) fn remove(&self, account: &Account) {
        let mut places = lock(&self.places);
        if self.max > 0 && places.waiting.remove(&account.number).is_none() {
            match places.waiting.pop_first() {
                Some((_, next)) => next.use_own_label(),
                None => places.taken -= 1,
            }
        }
    }
}
