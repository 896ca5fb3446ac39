//! Finds the pool of a tenant, by its account and then by its name. This happens when a stage is bound, not when it is called.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, Weak};

use super::pool::Pool;
use crate::account::Account;
use crate::util::lock;

/// The pools of one component for one account, or for callers without any.
#[derive(Debug)]
pub(super) struct TenantPools {
    pub(super) unnamed: Arc<Pool>,
    /// A name keeps its instances without a handle, because programs bind a stage for each request.
    names: Mutex<HashMap<Arc<str>, Arc<Pool>>>,
    /// Other accounts, by their address. Living pools keep their account alive, so no other can have that address.
    accounts: Mutex<HashMap<usize, Weak<Self>>>,
}

impl TenantPools {
    pub(super) fn new(owner: Option<&Arc<Account>>) -> Arc<Self> {
        Arc::new(Self { unnamed: Pool::new(owner, None), names: Mutex::default(), accounts: Mutex::default() })
    }

    /// The pools of an account. They end with the last stage that is bound to it.
    pub(super) fn of_account(self: &Arc<Self>, account: &Arc<Account>) -> Arc<Self> {
        if self.unnamed.owner.as_ref().is_some_and(|owner| Arc::ptr_eq(owner, account)) {
            return Arc::clone(self);
        }
        let (mut accounts, address) = (lock(&self.accounts), Arc::as_ptr(account).addr());
        accounts.get(&address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let pools = Self::new(Some(account));
            make_room(&mut accounts, |pools| pools.strong_count() > 0);
            accounts.insert(address, Arc::downgrade(&pools));
            pools
        })
    }

    pub(super) fn of_name(&self, name: &str) -> Arc<Pool> {
        let mut names = lock(&self.names);
        names.get(name).cloned().unwrap_or_else(|| {
            let name = Arc::<str>::from(name);
            let pool = Pool::new(self.unnamed.owner.as_ref(), Some(Arc::clone(&name)));
            make_room(&mut names, |pool| Arc::strong_count(pool) > 1 || pool.has_idle());
            names.insert(name, Arc::clone(&pool));
            pool
        })
    }

    /// Gives a new build its chance to run on the callers' threads.
    pub(super) fn forget_slowness(&self) {
        lock(&self.names).values().chain([&self.unnamed]).for_each(|pool| pool.slowness.forget());
        let accounts: Vec<_> = lock(&self.accounts).values().filter_map(Weak::upgrade).collect();
        for pools in accounts {
            pools.forget_slowness();
        }
    }
}

/// Frees unused places before a map grows. With room for as many again, that takes constant time for each insertion.
fn make_room<K: Eq + Hash, V>(map: &mut HashMap<K, V>, is_used: impl Fn(&V) -> bool) {
    if map.len() == map.capacity() {
        map.retain(|_, value| is_used(value));
        map.shrink_to(2 * map.len());
        map.reserve(map.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::TenantQuotas;

    fn account() -> Arc<Account> {
        Account::new("same", TenantQuotas::default(), true, None)
    }

    #[test]
    fn pools_are_the_same_only_for_the_same_account_and_name() {
        let (all, one) = (TenantPools::new(None), account());
        let pools = all.of_account(&one);
        let is_same = |other: Arc<Pool>| Arc::ptr_eq(&pools.of_name("a"), &other);
        assert!(is_same(all.of_account(&one).of_name("a")) && is_same(pools.of_account(&one).of_name("a")));
        assert!(!is_same(pools.of_name("b")) && !is_same(all.of_name("a")) && !is_same(all.of_account(&account()).of_name("a")));
    }

    #[test]
    fn pools_of_tenants_that_left_are_forgotten() {
        let (all, accounts) = (TenantPools::new(None), [(); 1000].map(|()| account()));
        let used = all.of_name("used");
        for (name, account) in accounts.iter().enumerate() {
            drop((all.of_account(account), all.of_name(&name.to_string())));
        }
        assert!(lock(&all.names).len() < 8 && lock(&all.accounts).len() < 8);
        assert!(Arc::ptr_eq(&used, &all.of_name("used")));
    }
}
