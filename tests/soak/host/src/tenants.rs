//! Adds, changes and removes tenants.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bellwether::guest::{Grant, Names};
use bellwether::runtime::{CallLimits, Plugins, StageLimits, StageOptions, TenantQuotas, Wasm};
use bellwether::{GuestError, Runtime};
use bellwether_soak_host::protocol::{Answer, Operation, TENANTS};
use tokio::sync::oneshot;

use crate::plugin::{self, Plugin};

/// The time limit for unoptimised code on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

/// The name of a tenant's own serializer.
const OWN: &str = "own";

pub(crate) struct Tenants {
    runtime: Runtime,
    loader: Plugins,
    plugin: String,
    /// The same component as the runtime's serializer.
    serializer: Wasm,
    plugins: Mutex<BTreeMap<usize, Plugin>>,
}

impl Tenants {
    /// Adds the permanent tenants.
    pub(crate) async fn load(runtime: Runtime, plugin: &str, serializer: &str) -> Result<Self> {
        let loader = plugin::loader(&runtime)?;
        let tenants = Self { runtime, loader, plugin: plugin.into(), serializer: serializer.into(), plugins: Mutex::default() };
        for number in 0..TENANTS {
            tenants.add(number).await?;
        }
        Ok(tenants)
    }

    pub(crate) fn plugin(&self, number: usize) -> Result<Plugin> {
        self.plugins().get(&number).cloned().context("there is no such tenant")
    }

    pub(crate) async fn add(&self, number: usize) -> Result<Answer> {
        let tenant = self.runtime.tenant(number.to_string(), plugin::policy(number).tenant_quotas(quotas()))?;
        // The first tenant keeps the runtime's stage under test.
        if number > 0 {
            tenant.add_stage(OWN, self.serializer.clone(), stage_options()).await?;
        }
        let plugin = tenant.load_plugin_with(&self.loader, self.plugin.as_str()).await?;
        self.plugins().insert(number, plugin);
        Ok(Answer::Done)
    }

    /// Raises or lowers what a tenant may use, and replaces its plugin and its serializer. The workload has room under both policies.
    pub(crate) async fn change(&self, number: usize, round: usize) -> Result<Answer> {
        /// An empty custom section, which makes a component another build.
        const SECTION: [u8; 4] = [0, 2, 1, b'x'];

        let tenant = self.runtime.find_tenant(&number.to_string())?;
        let (mut policy, mut build) = (plugin::policy(number).tenant_quotas(quotas()), std::fs::read(&self.plugin)?);
        if round.is_multiple_of(2) {
            let more =
                quotas().requests(6_000, Duration::from_secs(3)).requests_at_once(100).cores(2.0).memory(1 << 30).calls(64);
            let grant = Grant { locks: Names::matching(["order-*", "report-*"])?, lock_classes: Names::None, ..Grant::all() };
            policy = policy.grant(grant).tenant_quotas(more).call_limits(CallLimits::default().memory(128 << 20).lock_names(10));
            build.extend(SECTION);
        }
        let before = tenant.usage();
        tenant.set_policy(policy)?;
        ensure!(tenant.usage().requests >= before.requests, "its usage was reset");
        self.plugin(number)?.replace_async(build).await?;
        if number > 0 {
            tenant.replace_stage(OWN, self.serializer.clone(), stage_options()).await?;
        }
        Ok(Answer::Done)
    }

    /// Removes a tenant while its plugin holds a lock, and deletes its data.
    pub(crate) async fn remove(&self, number: usize, lock: &str) -> Result<Answer> {
        let tenant = self.runtime.find_tenant(&number.to_string())?;
        let plugin = self.plugins().remove(&number).context("there is no such tenant")?;
        // Other entries soon expire by themselves. This one breaks the rule of keys unless it is deleted.
        let cache = tenant.caches().cache("archive").serializer(OWN).open()?;
        cache.set("number", &number, Some(Duration::from_hours(24))).await?;

        let (acquired, holds) = oneshot::channel();
        let hold = Operation::Hold { name: lock.to_owned(), quorum: false, work_ms: 3_600_000, release: true };
        let call = tokio::spawn(plugin::call(plugin, 0, hold, Some(acquired)));
        if holds.await.is_err() {
            bail!("its last call got no lock: {:?}", call.await?);
        }
        let lock = self.runtime.locks().with_prefix(tenant.prefix().clone()).lock(lock);
        ensure!(lock.is_locked().await?, "its lock is not under its prefix");

        let usage = tenant.remove().await;
        ensure!(usage.memory == 0, "it still has memory: {usage:?}");
        ensure!(!lock.is_locked().await?, "its lock is still held");
        let end = call.await?.map_err(anyhow::Error::downcast::<GuestError>);
        ensure!(matches!(end, Err(Ok(GuestError::Closed { .. }))), "its last call ended with {end:?}");
        tenant.delete_data().await?;
        Ok(Answer::Done)
    }

    pub(crate) async fn shut_down(&self) -> Result<()> {
        let shutdown = self.runtime.shutdown_within(PATIENCE).await;
        ensure!(shutdown.is_complete && shutdown.ended_calls == 0, "an idle host did not shut down cleanly: {shutdown:?}");
        Ok(())
    }

    fn plugins(&self) -> MutexGuard<'_, BTreeMap<usize, Plugin>> {
        self.plugins.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn stage_options() -> StageOptions {
    let limits = StageLimits { deadline: PATIENCE, wait: PATIENCE, ..StageLimits::default() };
    StageOptions::default().limits(limits).by_default(true)
}

/// The workload stays within these. So a refusal shows a period that did not renew, or a share that was not given back.
fn quotas() -> TenantQuotas {
    let period = Duration::from_secs(2);
    let budgets = TenantQuotas::default().write_bytes(32 << 20, period).requests(2_000, period).processor_time(PATIENCE, period);
    budgets.cores(1.0).memory(512 << 20).calls(32).wait(PATIENCE)
}
