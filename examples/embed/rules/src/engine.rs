//! Adds, changes and removes the authors of rules, and asks all rules about an order.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use bellwether::guest::Grant;
use bellwether::runtime::{
    CallLimits, ComponentDigest, ComponentSource, GuestPolicy, Host, Plugin, Plugins, StageOptions, TenantQuotas, Usage,
};
use bellwether::wasmtime::component::HasSelf;
use bellwether::{Error, Runtime};
use futures_util::future::join_all;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod world {
    bellwether::wasmtime::component::bindgen!({
        path: "wit",
        wasmtime_crate: bellwether::wasmtime,
        exports: { default: async }, // so that rules can wait for locks and caches
        additional_derives: [Clone],
    });
}
bellwether::plugin_world!(world::Rule, world::RulePre);

pub(crate) use world::Order;

/// What rules can ask the shop. Each instance has one.
#[derive(Debug, Default)]
pub(crate) struct Shop;

impl world::RuleImports for Shop {
    fn stock(&mut self, article: String) -> u32 {
        if article == "pears" { 500 } else { 3 }
    }
}

/// What an author may use. Limits are for each call, and quotas for all calls together.
pub(crate) fn policy() -> GuestPolicy {
    let limits = CallLimits::default().memory(16 << 20).deadline(Duration::from_secs(1));
    let quotas = TenantQuotas::default().cores(0.5).memory(64 << 20).calls(8).write_bytes(1 << 20, Duration::from_hours(24));
    // All locks and caches, but only under the tenant's own prefix.
    GuestPolicy::default().grant(Grant::all()).call_limits(limits).tenant_quotas(quotas)
}

/// The rules of all authors. Each author is a tenant.
pub(crate) struct Engine {
    runtime: Runtime,
    plugins: Plugins,
    rules: Mutex<BTreeMap<String, Plugin<world::Rule>>>,
}

impl Engine {
    pub(crate) fn new(runtime: &Runtime) -> Result<Self, Error> {
        let plugins = runtime.platform_functions(|linker| world::Rule::add_to_linker::<_, HasSelf<Shop>>(linker, Host::own))?;
        Ok(Self { runtime: runtime.clone(), plugins, rules: Mutex::default() })
    }

    /// Adds an author with a rule, and a serializer for the rule's caches. The other rules keep answering while these compile.
    pub(crate) async fn add(
        &self,
        author: &str,
        policy: GuestPolicy,
        rule: impl Into<ComponentSource>,
        serializer: impl Into<ComponentSource>,
    ) -> Result<(), Error> {
        let tenant = self.runtime.tenant(author, policy)?;
        let load = async {
            tenant.add_stage("own", serializer, StageOptions::default().by_default(true)).await?;
            let rule = tenant.load_plugin_with(&self.plugins, rule).await?;
            self.rules().insert(author.to_owned(), rule);
            Ok::<_, Error>(())
        };
        let loaded = load.await;
        if loaded.is_err() {
            // Frees the id for another attempt.
            tenant.remove().await;
        }
        loaded
    }

    /// Gives an author's rule another build, and returns its digest. One that does not fit or does not start is refused, and the
    /// present build goes on.
    pub(crate) async fn update(&self, author: &str, build: impl Into<ComponentSource>) -> anyhow::Result<ComponentDigest> {
        let rule = self.rule(author).with_context(|| format!("{author} has no rule"))?;
        rule.replace_async(build).await?;
        Ok(rule.digest())
    }

    /// Lets an author's rule answer this many orders at once. Calls that are running go on.
    pub(crate) fn allow_calls(&self, author: &str, calls: usize) -> Result<(), Error> {
        let tenant = self.runtime.find_tenant(author)?;
        let policy = GuestPolicy::clone(&tenant.current_policy());
        let quotas = policy.tenant_quotas.clone().calls(calls);
        tenant.set_policy(policy.tenant_quotas(quotas))
    }

    /// Ends an author's calls, and deletes its data. Returns what it has used.
    pub(crate) async fn remove(&self, author: &str) -> Result<Usage, Error> {
        let tenant = self.runtime.find_tenant(author)?;
        self.rules().remove(author);
        let usage = tenant.remove().await;
        tenant.delete_data().await?;
        Ok(usage)
    }

    /// The discount of each author's rule, or why it gives none.
    pub(crate) async fn discounts(&self, order: &Order) -> BTreeMap<String, Result<u32, String>> {
        let rules = self.rules().clone();
        let asked = rules.into_iter().map(async |(author, rule)| {
            let answer = bellwether::call!(rule, call_discount(order)).await;
            (author, answer.map_err(|why| why.to_string()).flatten())
        });
        join_all(asked).await.into_iter().collect()
    }

    pub(crate) fn rule(&self, author: &str) -> Option<Plugin<world::Rule>> {
        self.rules().get(author).cloned()
    }

    fn rules(&self) -> MutexGuard<'_, BTreeMap<String, Plugin<world::Rule>>> {
        self.rules.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
