//! What a tenant or a guest may do and use.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::limits::GuestLimits;
use super::network::AllowedHost;
use super::run::GuestRun;
use crate::account::TenantQuotas;
use crate::guest::{BellwetherCtx, Grant};

/// What the guests of a [tenant](super::Runtime::tenant) may do, and how much they may use.
///
/// ```
/// use std::time::Duration;
///
/// use bellwether::guest::{Grant, Names};
/// use bellwether::runtime::{GuestLimits, GuestPolicy};
///
/// # fn main() -> Result<(), bellwether::Error> {
/// let policy = GuestPolicy::default()
///     .grant(Grant { caches: Names::matching(["pages"])?, ..Grant::none() })
///     .limits(GuestLimits { deadline: Some(Duration::from_secs(60)), ..GuestLimits::default() })
///     .allow("api.example.com:443".parse()?)
///     .prefix("tenant-a:");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a policy does nothing until a guest has it"]
#[non_exhaustive]
pub struct GuestPolicy {
    /// The locks, caches and directories that it may use, and whether it has the whole network. Nothing by default.
    pub grant: Grant,
    /// The hosts to which it may connect, if it does not have the whole network. None by default.
    pub hosts: Vec<AllowedHost>,
    /// Its environment. A run can add variables, and replace these.
    pub env: Vec<(String, String)>,
    /// Shared, because each instance gets it.
    pub(super) config: Arc<BTreeMap<String, String>>,
    /// The start of the names of its locks and caches, after the runtime's prefix. Empty by default.
    pub prefix: String,
    /// The limits of each run.
    pub limits: GuestLimits,
    /// The bytes that a run may print within a day, on its standard output and standard error together. 16 GiB by default.
    pub output: u64,
    /// The bytes that a run may write to caches within a day: keys, and values as they are stored. By default there is no limit.
    pub write_bytes: Option<u64>,
    /// How many different lock names a run may use within a day. The store keeps something of each for five minutes. 100,000 by default.
    pub lock_names: u64,
    /// The longest lease of its locks. 30 days by default. A lock without a lease gets this one, and the host renews it: the guest has the lock
    /// until it releases it, and if the host dies, the lock becomes free some day.
    pub max_lease: Duration,
    /// The shortest pause between two attempts while it waits for a lock. A shorter one counts as this. 10 ms by default.
    pub min_retry: Duration,
    /// How many calls or requests an instance of a plugin or an HTTP handler serves: see [`GuestPolicy::reuse`]. 1 by default.
    pub reuse: u32,
    /// What all calls of the tenant may use together. The other limits are for each run.
    pub tenant_quotas: TenantQuotas,
    /// Whether the tenant's prefix may be empty, and may overlap those of other tenants that allow it. Such tenants can use each
    /// other's locks and entries. False by default.
    pub shared_prefix: bool,
}

impl Default for GuestPolicy {
    fn default() -> Self {
        Self {
            grant: Grant::default(),
            hosts: Vec::new(),
            env: Vec::new(),
            config: Arc::default(),
            prefix: String::new(),
            limits: GuestLimits::default(),
            output: 16 << 30,
            write_bytes: None,
            lock_names: BellwetherCtx::LOCK_NAMES,
            max_lease: BellwetherCtx::MAX_LEASE,
            min_retry: BellwetherCtx::MIN_RETRY,
            reuse: 1,
            tenant_quotas: TenantQuotas::default(),
            shared_prefix: false,
        }
    }
}

impl GuestPolicy {
    /// Sets what the guest may use.
    pub fn grant(mut self, grant: Grant) -> Self {
        self.grant = grant;
        self
    }

    /// Lets the guest connect to one more host.
    pub fn allow(mut self, host: AllowedHost) -> Self {
        self.hosts.push(host);
        self
    }

    /// Adds an environment variable.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.env.push((name.into(), value.into()));
        self
    }

    /// Sets a value that the guest reads through `wasi:config`.
    pub fn config(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        Arc::make_mut(&mut self.config).insert(name.into(), value.into());
        self
    }

    /// Sets the start of the names of its locks and caches. Where guests share a store, no guest's prefix may be the start of another's: see
    /// [`crate::names`].
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets the limits of each run.
    pub fn limits(mut self, limits: GuestLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Sets how many bytes a run may print within a day.
    pub fn output(mut self, bytes: u64) -> Self {
        self.output = bytes;
        self
    }

    /// Sets how many bytes a run may write to caches within a day. [`TenantQuotas::write_bytes`] counts across runs.
    pub fn write_bytes(mut self, bytes: impl Into<Option<u64>>) -> Self {
        self.write_bytes = bytes.into();
        self
    }

    /// Sets how many different lock names a run may use within a day.
    pub fn lock_names(mut self, names: u64) -> Self {
        self.lock_names = names;
        self
    }

    /// Sets the longest lease of its locks.
    pub fn max_lease(mut self, lease: Duration) -> Self {
        self.max_lease = lease;
        self
    }

    /// Sets the shortest pause between two attempts while it waits for a lock.
    pub fn min_retry(mut self, retry: Duration) -> Self {
        self.min_retry = retry;
        self
    }

    /// Lets an instance of a plugin or an HTTP handler serve up to this many calls or requests, one after the other. That saves its
    /// start, but a call can then find in memory what earlier calls have left there. 0 counts as 1, and programs are not affected.
    ///
    /// An instance never serves two tenants. It ends after a call that failed, or that left a lock, a vacancy or a task behind.
    /// The deadline and the other limits of a run apply to each call.
    pub fn reuse(mut self, calls: u32) -> Self {
        self.reuse = calls;
        self
    }

    /// Sets what all calls of the tenant may use together.
    pub fn tenant_quotas(mut self, quotas: TenantQuotas) -> Self {
        self.tenant_quotas = quotas;
        self
    }

    /// Sets whether the tenant shares its prefix with others.
    pub fn shared_prefix(mut self, shared: bool) -> Self {
        self.shared_prefix = shared;
        self
    }

    /// The policy of one run, which can have a grant and limits of its own.
    pub(super) fn of_run(&self, run: &mut GuestRun) -> Self {
        let mut env = self.env.clone();
        env.retain(|(name, _)| run.env.iter().all(|(other, _)| other != name));
        env.append(&mut run.env);
        Self {
            grant: run.grant.take().unwrap_or_else(|| self.grant.clone()),
            limits: run.limits.take().unwrap_or_else(|| self.limits.clone()),
            hosts: self.hosts.clone(),
            prefix: self.prefix.clone(),
            tenant_quotas: self.tenant_quotas.clone(),
            config: Arc::clone(&self.config),
            env,
            ..*self
        }
    }
}

/// The policy of guests without their own, before the runtime is built.
#[derive(Debug, Default)]
pub(super) struct DefaultPolicy {
    pub(super) policy: GuestPolicy,
    /// Apart from the policy, so that `guest_policy` does not undo them.
    pub(super) grant: Option<Grant>,
    pub(super) limits: Option<GuestLimits>,
}

impl DefaultPolicy {
    pub(super) fn build(self) -> GuestPolicy {
        let Self { policy, grant, limits } = self;
        GuestPolicy { grant: grant.unwrap_or(policy.grant), limits: limits.unwrap_or(policy.limits), ..policy }
    }
}
