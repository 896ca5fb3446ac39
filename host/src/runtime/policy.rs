//! What the guests of a tenant may do and use.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::Arc;

use super::allowed_host::AllowedHost;
use super::run::GuestRun;
use crate::account::TenantQuotas;
use crate::cache::encryption::Keyring;
use crate::error::Invalid;
use crate::guest::{CallLimits, Grant, Names};
use crate::util::setters;

/// What the guests of a [tenant](super::Runtime::tenant) may do, and how much they may use.
///
/// ```
/// use std::time::Duration;
///
/// use bellwether::guest::{Grant, Names};
/// use bellwether::runtime::{CallLimits, GuestPolicy};
///
/// # fn main() -> Result<(), bellwether::Error> {
/// let policy = GuestPolicy::default()
///     .grant(Grant { caches: Names::matching(["pages"])?, ..Grant::none() })
///     .call_limits(CallLimits::default().deadline(Duration::from_secs(60)))
///     .allow("api.example.com:443".parse()?)
///     .prefix("tenant-a:");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, PartialEq, educe::Educe)]
#[must_use = "a policy does nothing until a guest has it"]
#[non_exhaustive]
#[educe(Default)]
pub struct GuestPolicy {
    /// The locks, caches and directories that it may use, and whether it has the whole network. Nothing by default.
    pub grant: Grant,
    /// The hosts to which it may connect, if it does not have the whole network. None by default.
    pub hosts: Vec<AllowedHost>,
    /// Its environment. A run can add variables, and replace these.
    pub env: Vec<(String, String)>,
    /// Shared, because each instance gets it.
    pub(crate) config: Arc<BTreeMap<String, String>>,
    /// The start of the names of its locks and caches, after the runtime's prefix. Empty by default. No tenant's
    /// [`Prefix`](crate::Prefix) may be the start of another's.
    pub prefix: String,
    /// How many calls or requests an instance of a plugin or an HTTP handler serves: see [`GuestPolicy::reuse`]. 1 by default.
    #[educe(Default = 1)]
    pub reuse: u32,
    /// What all calls of the tenant may use together. [`GuestPolicy::call_limits`] are for each call.
    pub tenant_quotas: TenantQuotas,
    /// Whether the tenant's prefix may be empty, and may overlap those of other tenants that allow it. Such tenants can use each
    /// other's locks and entries. False by default.
    pub shared_prefix: bool,
    pub(crate) call_limits: CallLimits,
    pub(crate) keyring: Option<Keyring>,
    /// A setting whose secret could not be read with its configuration, and why.
    pub(crate) missing_secret: Option<(String, String)>,
}

impl GuestPolicy {
    setters! {
        grant: Grant,
        prefix: impl Into<String>,
        tenant_quotas: TenantQuotas,
        shared_prefix: bool,
    }

    setters! {
        /// Sets what each call may use.
        call_limits: CallLimits,
        /// Lets an instance of a plugin or an HTTP handler serve up to this many calls or requests, one after the other. That saves its
        /// start, but a call can then find in memory what earlier calls have left there. 0 counts as 1, and programs are not affected.
        ///
        /// An instance never serves two tenants. It ends after a call that failed, or that left a lock, a vacancy or a task behind.
        /// The deadline and the other limits apply to each call.
        reuse: u32,
    }

    /// Lets the guest connect to one more host, or to the public hosts of a pattern. `*:*` is the public internet.
    #[doc(alias("egress", "allowlist", "SSRF"))]
    pub fn allow(mut self, host: AllowedHost) -> Self {
        self.hosts.push(host);
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        set_variable(&mut self.env, name.into(), value.into());
        self
    }

    /// Sets a value that the guest reads through `wasi:config`.
    pub fn config(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        Arc::make_mut(&mut self.config).insert(name.into(), value.into());
        self
    }

    /// The value that the guest reads through `wasi:config` under this name.
    #[must_use]
    pub fn get_config(&self, name: &str) -> Option<&str> {
        self.config.get(name).map(String::as_str)
    }

    /// What each call may use.
    pub fn get_call_limits(&self) -> CallLimits {
        self.call_limits
    }

    /// Encrypts the tenant's caches with keys of its own: see [`Caches::with_keyring`](crate::Caches::with_keyring). A tenant keeps the
    /// keyring with which it was added, also under a later policy without one. The keys in it can rotate.
    #[cfg(feature = "encryption")]
    pub fn encryption(mut self, keyring: Keyring) -> Self {
        self.keyring = Some(keyring);
        self
    }

    /// The tenant's own keys.
    #[cfg(feature = "encryption")]
    #[must_use]
    pub fn get_encryption(&self) -> Option<&Keyring> {
        self.keyring.as_ref()
    }

    /// A guest must not start without one of its secrets.
    ///
    /// # Errors
    /// For the first secret that its configuration names, and that could not be read.
    #[doc(hidden)]
    pub fn check_secrets(&self) -> Result<(), Invalid> {
        self.missing_secret.clone().map_or(Ok(()), |(what, why)| Err(Invalid::Config { what, why }))
    }

    /// The same policy with the environment and the values for `wasi:config` of another one.
    #[doc(hidden)]
    pub fn with_values_of(self, other: &Self) -> Self {
        Self { env: other.env.clone(), config: Arc::clone(&other.config), missing_secret: None, ..self }
    }

    /// The policy of a tenant whose guests have these, each for itself. They have the same prefix, keys and quotas.
    #[doc(hidden)]
    pub fn of_tenant<'a>(guests: impl IntoIterator<Item = &'a Self>) -> Self {
        let (mut policy, mut caches) = (Self::default(), Vec::new());
        for guest in guests {
            policy = policy.prefix(&guest.prefix).shared_prefix(guest.shared_prefix).tenant_quotas(guest.tenant_quotas.clone());
            policy.keyring.clone_from(&guest.keyring);
            caches.extend(guest.grant.caches.patterns());
        }
        // Inventories and the warnings about keys ask which caches a tenant has.
        policy.grant(Grant { caches: Names::of_patterns(caches), ..Grant::none() })
    }

    /// The same policy without keys, for a tool that reads no value.
    pub(crate) fn without_keys(self) -> Self {
        Self { keyring: None, ..self }
    }

    /// The policy of one run, which can add to the environment.
    pub(super) fn of_run(&self, run: &mut GuestRun) -> Self {
        let mut policy = self.clone();
        policy.env.append(&mut run.env);
        // The fields are public, so a name can be there twice. Guests would take the first.
        let mut seen = HashSet::new();
        let mut is_last: Vec<_> = policy.env.iter().rev().map(|(name, _)| seen.insert(name)).collect();
        policy.env.retain(|_| is_last.pop().unwrap_or(true));
        policy
    }
}

/// It has only the names of the environment and of `wasi:config`, because their values are often secrets.
impl fmt::Debug for GuestPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GuestPolicy")
            .field("grant", &self.grant)
            .field("hosts", &self.hosts)
            .field("env", &names_of(&self.env))
            .field("config", &self.config.keys())
            .field("prefix", &self.prefix)
            .field("reuse", &self.reuse)
            .field("tenant_quotas", &self.tenant_quotas)
            .field("shared_prefix", &self.shared_prefix)
            .field("keyring", &self.keyring)
            .field("call_limits", &self.get_call_limits())
            .finish_non_exhaustive()
    }
}

/// Replaces the former value, which may be a secret that was revoked.
pub(super) fn set_variable(env: &mut Vec<(String, String)>, name: String, value: String) {
    env.retain(|(other, _)| *other != name);
    env.push((name, value));
}

/// The names of environment variables.
pub(super) fn names_of(env: &[(String, String)]) -> Vec<&str> {
    env.iter().map(|(name, _)| name.as_str()).collect()
}
