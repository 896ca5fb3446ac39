//! Tenants: everything that a runtime keeps for one customer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use self::live_policy::{Combination, Policies};
use self::registry::PrefixClaim;
use super::instance::pool::Changes;
use super::stages::TenantStages;
use super::{GuestPolicy, Inner, Runtime};
use crate::account::turns::Turns;
use crate::account::{Account, TenantQuotas, Usage};
use crate::cache::Caches;
use crate::cache::encryption::Keyring;
use crate::error::{Error, Invalid, TenantClosed};
use crate::guest::Directory;
use crate::lock::Locks;
use crate::names::{COMPANION, Prefix, check_name, prefix_of_tenant};
use crate::util::lock;

pub(super) mod held;
mod intersection;
mod labels;
mod live_policy;
mod registry;

pub(super) use live_policy::LivePolicy;
pub(super) use registry::Registry;

/// How long a removal or a shutdown waits for the store to confirm releases. They are retried in the background after that.
const RELEASES: Duration = Duration::from_secs(10);

/// How much longer than its grace period a shutdown keeps tenants open for their pending fills.
const PENDING_FILLS: Duration = Duration::from_secs(1);

/// One customer of a platform, with its own prefix, grants, quotas, stages and code. Clones are the same tenant.
///
/// It lives until it is [removed](Tenant::remove), even if all handles are dropped.
///
/// ```
/// use std::time::Duration;
///
/// use bellwether::runtime::{GuestPolicy, Runtime, TenantQuotas};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), bellwether::Error> {
/// let runtime = Runtime::builder().build().await?;
/// let quotas = TenantQuotas::default().cores(0.5).requests(1_000, Duration::from_secs(1));
/// let tenant = runtime.tenant("shop-7", GuestPolicy::default().tenant_quotas(quotas))?;
/// tenant.caches().cache("prices").open()?.set("apple", &120, None).await?;
///
/// assert_eq!(tenant.remove().await.requests, 1);
/// assert_eq!(tenant.delete_data().await?, 1);
/// # Ok(()) }
/// ```
#[derive(Clone, derive_more::Debug)]
#[debug("Tenant(id: {:?}, prefix: {:?})", self.id(), self.prefix().as_str())]
pub struct Tenant {
    pub(super) runtime: Arc<Inner>,
    pub(super) state: Arc<TenantState>,
    /// That of the guests which this handle loads.
    pub(super) live_policy: Arc<LivePolicy>,
}

/// The runtime lists this part, so it must not keep the runtime alive.
pub(super) struct TenantState {
    pub(super) account: Arc<Account>,
    own_policy: Arc<LivePolicy>,
    policies: Mutex<Policies>,
    pub(super) locks: Locks,
    pub(super) stages: TenantStages,
    pub(super) calls: Arc<Turns>,
    /// Those of its stages and its policies.
    pub(super) changes: Arc<Changes>,
    #[cfg(feature = "http")]
    pub(super) connections: Arc<super::http::Connections>,
    /// Whether [`Runtime::tenant`] made it. Otherwise it lives as long as its handles and guests.
    pub(super) is_listed: bool,
    prefix: Prefix,
    pub(super) loading: Arc<super::load::loader::OwnTurns>,
}

/// What [`Runtime::shutdown_within`] did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shutdown {
    /// How many calls were still running after the grace period.
    pub ended_calls: usize,
    /// False if releases were still under way after 10 s. If the process exits then, these locks are free when their leases end.
    /// Also false if pending fills took over a second.
    pub is_complete: bool,
}

impl Runtime {
    /// Adds a tenant. Without a prefix in its policy, it gets `tenant:ID:`. Sends nothing to the store.
    ///
    /// # Errors
    /// [`Invalid::DuplicateTenant`]; [`Invalid::TenantSetting`] for a quota that cannot work, or a prefix that overlaps another
    /// tenant's; [`Error::Invalid`] or [`Error::Limit`] for a malformed id; [`Error::Denied`] after a shutdown.
    pub fn tenant(&self, id: impl AsRef<str>, mut policy: GuestPolicy) -> Result<Tenant, Error> {
        let id = id.as_ref();
        check_name("tenant id", id)?;
        policy.tenant_quotas.check(id)?;
        policy.check_secrets()?;
        policy.keyring.as_ref().map(Keyring::keys).transpose()?;
        if policy.prefix.is_empty() && !policy.shared_prefix {
            policy.prefix = prefix_of_tenant(id);
        }
        let prefix = whole_prefix(&self.inner, &policy).map_err(|why| invalid_prefix(id, format!("cannot be used: {why}")))?;
        if !policy.shared_prefix && prefix.as_str().contains(COMPANION) {
            return Err(invalid_prefix(id, format!("contains {COMPANION:?}, which no lock may have: set another one")));
        }
        let registry = &self.inner.tenants;
        let claim = registry.claim_for_new(id, &policy)?;
        let account = Account::new(id, policy.tenant_quotas.clone(), true, registry.labels.of_others());
        let tenant = Tenant::new(&self.inner, account, policy, prefix, true);
        registry.list(&tenant.state, claim)?;
        tracing::debug!(tenant = id, "added a tenant");
        Ok(tenant)
    }

    /// A tenant for guests that belong to the program itself, such as the one that a command runs. `name` appears in errors.
    ///
    /// The runtime does not list it, so it ends with its last handle and guest. It has the prefix of its policy as it is, which can
    /// be empty and can overlap any other. Unless the policy has quotas, its usage is not counted and logs do not name it.
    ///
    /// # Errors
    /// [`Invalid::TenantSetting`] for a quota that cannot work; [`Error::Invalid`] or [`Error::Limit`] for a malformed prefix.
    pub fn unlisted_tenant(&self, name: &str, policy: GuestPolicy) -> Result<Tenant, Error> {
        let quotas = policy.tenant_quotas.clone();
        quotas.check(name)?;
        policy.check_secrets()?;
        policy.keyring.as_ref().map(Keyring::keys).transpose()?;
        let (is_metered, prefix) = (quotas != TenantQuotas::default(), whole_prefix(&self.inner, &policy)?);
        Ok(Tenant::new(&self.inner, Account::new(name, quotas, is_metered, None), policy, prefix, false))
    }

    /// The tenant with this id.
    ///
    /// # Errors
    /// [`Invalid::UnknownTenant`].
    pub fn find_tenant(&self, id: &str) -> Result<Tenant, Error> {
        Ok(Tenant::of(&self.inner, self.inner.tenants.find(id)?))
    }

    /// All tenants, in the order of their ids.
    #[must_use]
    pub fn tenants(&self) -> Vec<Tenant> {
        self.inner.tenants.listed().into_iter().map(|state| Tenant::of(&self.inner, state)).collect()
    }

    /// Refuses new calls of all guests, lets running ones finish for at most `grace`, and then ends them and all started instances.
    /// Returns when their locks are released, and pending fills have ended. Await it before the process exits.
    ///
    /// The usage of tenants can still be read afterwards. [`Runtime::locks`] and [`Runtime::caches`] keep working, and guards that
    /// native code holds stay valid.
    #[doc(alias = "graceful shutdown")]
    pub async fn shutdown_within(&self, grace: Duration) -> Shutdown {
        let tenants = self.inner.tenants.shut_down();
        let calls_ended = || join_all(tenants.iter().map(|tenant| tenant.calls.ended()));
        let _ = timeout(grace, calls_ended()).await;
        // A closed tenant could not store them.
        let fills = self.inner.caches().wait_for_fills();
        let are_stored = timeout(PENDING_FILLS, fills).await.is_ok();
        let ended_calls = tenants.iter().map(|tenant| tenant.calls.running()).sum();
        for tenant in &tenants {
            tenant.close_for_shutdown();
            tokio::task::consume_budget().await;
        }
        let released = async {
            calls_ended().await;
            self.wait_idle().await;
        };
        Shutdown { ended_calls, is_complete: timeout(RELEASES, released).await.is_ok() && are_stored }
    }
}

impl Tenant {
    fn new(runtime: &Arc<Inner>, account: Arc<Account>, policy: GuestPolicy, prefix: Prefix, is_listed: bool) -> Self {
        // Held until the registry has the tenant, so that it cannot miss a stage that is being added.
        let (caches, changes) = (runtime.caches(), Arc::default());
        caches.warn_of_replaced_keys(account.id(), policy.keyring.as_ref(), |cache| policy.grant.caches.contain(cache));
        let own_caches = policy.own_caches(&caches, prefix.clone());
        let (max_calls, own_policy) = (policy.tenant_quotas.calls, LivePolicy::new(policy, None));
        let state = Arc::new(TenantState {
            locks: runtime.locks.with_prefix(prefix.clone()).with_account(&account),
            stages: TenantStages::new(&own_caches, &account, &changes),
            calls: Turns::new(max_calls),
            changes,
            #[cfg(feature = "http")]
            connections: super::http::Connections::new(&account),
            policies: Policies::new(&own_policy),
            own_policy,
            loading: Arc::default(),
            is_listed,
            prefix,
            account,
        });
        runtime.tenants.include(&state);
        Self::of(runtime, state)
    }

    fn of(runtime: &Arc<Inner>, state: Arc<TenantState>) -> Self {
        let live_policy = Arc::clone(&state.own_policy);
        Self { runtime: Arc::clone(runtime), live_policy, state }
    }

    /// The same tenant, for guests that should have fewer rights or lower limits than its other ones. The guests that the result
    /// loads still share the tenant's prefix, quotas and stages.
    ///
    /// They have what both this policy and the tenant's present one allow, also after a [change](Tenant::set_policy) of either.
    ///
    /// # Errors
    /// [`Invalid::TenantSetting`] if the policy has another prefix or other quotas than the tenant.
    pub fn with_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        self.with_combined_policy(policy, intersection::intersection)
    }

    /// The same for a guest of a configuration, whose table alone gives its rights and limits. This is public for the command line only.
    ///
    /// # Errors
    /// As [`Tenant::with_policy`].
    #[doc(hidden)]
    pub fn with_own_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        self.with_combined_policy(policy, |given, of_tenant| given.clone().tenant_quotas(of_tenant.tenant_quotas.clone()))
    }

    fn with_combined_policy(&self, policy: GuestPolicy, combine: Combination) -> Result<Self, Error> {
        let policies = lock(&self.state.policies);
        let live_policy = policies.add(self.policy_of_some_guests(policy)?, combine);
        Ok(Self { live_policy, ..self.clone() })
    }

    /// Replaces its policy, for all its handles and for the guests that are loaded or running. What is spent of its quotas stays spent.
    ///
    /// A lock, a cache or a host that is no longer granted is refused from now on, also through a handle that is open. A guard can
    /// still be released. Calls go on, unless their instance has a withdrawn directory or has connected a socket to a withdrawn host.
    ///
    /// On a handle from [`Tenant::with_policy`], it replaces only the policy that was given there.
    ///
    /// ```
    /// # use bellwether::runtime::{GuestPolicy, Runtime, TenantQuotas};
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), bellwether::Error> {
    /// # let runtime = Runtime::builder().build().await?;
    /// let tenant = runtime.tenant("shop-7", GuestPolicy::default())?;
    /// let policy = GuestPolicy::clone(&tenant.current_policy());
    /// tenant.set_policy(policy.tenant_quotas(TenantQuotas::default().cores(2.0)))?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Invalid::TenantSetting`] for a quota that cannot work, a new directory that does not exist, another prefix, keyring or
    /// `shared_prefix`, or the first quotas of an unlisted tenant. [`Error::Denied`] if it was removed. Nothing changes then.
    pub fn set_policy(&self, policy: GuestPolicy) -> Result<(), Error> {
        let TenantState { account, calls, policies, changes, .. } = &*self.state;
        account.check_open()?;
        self.check_directories(&policy, &self.current_policy().grant.directories)?;
        let policies = lock(policies);
        if self.live_policy.is_of_tenant() {
            let policy = self.policy_of_all_guests(policy)?;
            let quotas = policy.tenant_quotas.clone();
            policies.replace(&self.live_policy, policy);
            account.set_quotas(quotas.clone());
            calls.set_max(quotas.calls);
        } else {
            policies.replace(&self.live_policy, self.policy_of_some_guests(policy)?);
        }
        // Instances run the platform's code when they end, which may use this tenant.
        drop(policies);
        changes.record();
        account.release_excess_memory();
        tracing::debug!(tenant = self.id(), "changed the policy of a tenant");
        Ok(())
    }

    /// Checks that [`Tenant::set_policy`] would accept a policy, and that all its directories exist. It changes nothing, so a
    /// platform can check the changes of several tenants before it makes any.
    ///
    /// # Errors
    /// As [`Tenant::set_policy`].
    pub fn check_policy(&self, policy: &GuestPolicy) -> Result<(), Error> {
        self.state.account.check_open()?;
        self.check_directories(policy, &[])?;
        let complete = if self.live_policy.is_of_tenant() { Self::policy_of_all_guests } else { Self::policy_of_some_guests };
        complete(self, policy.clone()).map(drop)
    }

    /// Checks and completes a new policy of the tenant itself.
    fn policy_of_all_guests(&self, policy: GuestPolicy) -> Result<GuestPolicy, Error> {
        policy.check_secrets()?;
        let current = self.state.policy();
        let fixed = "cannot be changed, because its data is under its prefix: keep it, or add another tenant";
        if !policy.prefix.is_empty() && policy.prefix != current.prefix {
            return Err(self.invalid("prefix", fixed));
        }
        if policy.shared_prefix != current.shared_prefix {
            return Err(self.invalid("shared_prefix", fixed));
        }
        policy.tenant_quotas.check(self.id())?;
        if !self.state.account.is_metered() && policy.tenant_quotas != TenantQuotas::default() {
            let why = "cannot be set, because its usage is not counted: give it a quota from the start, or use `Runtime::tenant`";
            return Err(self.invalid("tenant_quotas", why));
        }
        Ok(self.keep_keyring(policy)?.prefix(&current.prefix))
    }

    /// The same for a policy that only some guests have.
    fn policy_of_some_guests(&self, policy: GuestPolicy) -> Result<GuestPolicy, Error> {
        policy.check_secrets()?;
        let GuestPolicy { prefix, tenant_quotas, shared_prefix, .. } = &*self.state.policy();
        let why = "is the same for all its guests: leave it out of the guest's policy, or add another tenant";
        if !policy.prefix.is_empty() && policy.prefix != *prefix {
            return Err(self.invalid("prefix", why));
        }
        if policy.tenant_quotas != TenantQuotas::default() && policy.tenant_quotas != *tenant_quotas {
            let why =
                "is the same for all its guests: leave it out of the guest's policy, and set it with the tenant's own handle";
            return Err(self.invalid("tenant_quotas", why));
        }
        Ok(self.keep_keyring(policy)?.prefix(prefix).tenant_quotas(tenant_quotas.clone()).shared_prefix(*shared_prefix))
    }

    /// Open caches would go on with the former keyring.
    fn keep_keyring(&self, mut policy: GuestPolicy) -> Result<GuestPolicy, Error> {
        let wish = std::mem::replace(&mut policy.keyring, self.state.policy().keyring.clone());
        if wish.is_some() && wish != policy.keyring {
            return Err(
                self.invalid("encryption", "cannot be changed: rotate the keys in its keyring, or remove it and add it again")
            );
        }
        Ok(policy)
    }

    /// A directory that does not exist would fail every call.
    fn check_directories(&self, policy: &GuestPolicy, known: &[Directory]) -> Result<(), Error> {
        let mut new = policy.grant.directories.iter().filter(|directory| !known.contains(directory));
        let Some(missing) = new.find(|directory| !directory.host.is_dir()) else { return Ok(()) };
        Err(self.invalid("directories", &format!("has {}, which is no directory: create it first", missing.host.display())))
    }

    fn invalid(&self, setting: &'static str, why: &str) -> Error {
        Invalid::TenantSetting { tenant: self.id().to_owned(), setting, why: why.to_owned() }.into()
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> &str {
        self.state.account.id()
    }

    /// The policy that the guests of this handle have now.
    #[must_use]
    pub fn current_policy(&self) -> Arc<GuestPolicy> {
        self.live_policy.current()
    }

    /// The limits of that policy, for callers that need not keep it.
    pub(super) fn call_limits(&self) -> super::CallLimits {
        crate::guest::PolicySource::limits(&*self.live_policy)
    }

    /// The start of its keys in the store, including the runtime's prefix.
    #[must_use]
    pub fn prefix(&self) -> &Prefix {
        &self.state.prefix
    }

    /// Its locks, for the platform's own code. Its quotas apply to them, and its grants do not.
    #[must_use]
    pub fn locks(&self) -> Locks {
        self.state.locks.clone()
    }

    /// Its caches with the stages that it has now, for the platform's own code. Its quotas apply to them, and its grants do not.
    #[must_use]
    pub fn caches(&self) -> Caches {
        self.state.stages.caches()
    }

    /// What it has used in this process.
    #[must_use]
    pub fn usage(&self) -> Usage {
        self.state.account.usage()
    }

    /// Ends its calls and instances, releases their locks, and frees its code and stages. Returns its final usage. Its data stays
    /// in the store: see [`Tenant::delete_data`].
    ///
    /// Later calls through any of its handles fail with [`TenantClosed::Removed`]. Guards that native code holds stay valid, because
    /// that code may still be working. The id and the prefix are free once this returns. If the store is away, it returns after
    /// 10 s, and the releases go on in the background.
    pub async fn remove(&self) -> Usage {
        let Self { runtime, state, .. } = self.clone();
        // On a task, so that a caller that goes away leaves no half-removed tenant.
        let removal = tokio::spawn(async move {
            let tenant = &**state.account.id();
            state.account.close(TenantClosed::Removed { tenant: tenant.to_owned() });
            let released = async {
                state.calls.ended().await;
                state.account.cleaned_up().await;
            };
            if timeout(RELEASES, released).await.is_err() {
                tracing::warn!(tenant, "a tenant was removed before all its locks were released");
            }
            runtime.tenants.unlist(&state);
            tracing::debug!(tenant, "removed a tenant");
        });
        // The task ends early only together with the tokio runtime.
        let _ = removal.await;
        self.usage()
    }

    /// Deletes the entries and tags of all its caches and buckets from the store, and returns the number of entries. Remove the tenant from
    /// all processes first, because entries that are written meanwhile may stay.
    ///
    /// After a removal, it also breaks the tenant's locks that have over five minutes left, such as those that were handed over. Guards
    /// in this process keep theirs. The last keys of a lock expire five minutes after its end.
    ///
    /// # Errors
    /// [`Invalid::TenantSetting`] if it is unlisted, or its prefix is shared or belongs to another tenant by now.
    /// [`Error::Unavailable`], after which
    /// the call can be repeated.
    pub async fn delete_data(&self) -> Result<u64, Error> {
        if self.state.policy().shared_prefix || !self.state.is_listed {
            let why = "is shared, so the data may belong to others too: clear its caches one by one";
            return Err(invalid_prefix(self.id(), why.to_owned()));
        }
        let _claim: Arc<PrefixClaim> = self.runtime.tenants.claim_of(&self.state)?;
        // The guests of a tenant that is still served may hold locks in other processes.
        if matches!(self.state.account.check_open(), Err(TenantClosed::Removed { .. })) {
            self.runtime.locks.with_prefix(self.state.prefix.clone()).break_leftovers().await?;
        }
        let caches = self.runtime.caches().with_prefix(self.state.prefix.clone());
        caches.clear_all().await
    }
}

impl TenantState {
    /// The tenant's own policy.
    pub(super) fn policy(&self) -> Arc<GuestPolicy> {
        self.own_policy.current()
    }

    fn close_for_shutdown(&self) {
        self.account.close(TenantClosed::ShutDown { tenant: self.account.id().to_string() });
    }
}

fn whole_prefix(runtime: &Inner, policy: &GuestPolicy) -> Result<Prefix, Error> {
    Prefix::new(&format!("{}{}", runtime.prefix.as_str(), policy.prefix))
}

fn invalid_prefix(tenant: &str, why: String) -> Error {
    Invalid::TenantSetting { tenant: tenant.to_owned(), setting: "prefix", why }.into()
}
