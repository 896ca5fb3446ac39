//! Calls the plugins of the tenants.

use std::path::Path;

use anyhow::{Context, Result};
use bellwether::Runtime;
use bellwether::guest::Grant;
use bellwether::runtime::{GuestPolicy, Host, Plugin};
use bellwether::wasmtime::component::HasSelf;
use bellwether::wasmtime::{self, Store};
use bellwether_soak_host::protocol::{Answer, LEASE_MS, Operation, TENANTS};
use bellwether_soak_host::{now, value};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod world {
    bellwether::wasmtime::component::bindgen!({ path: "wit", wasmtime_crate: bellwether::wasmtime, exports: { default: async } });
}
bellwether::plugin_world!(world::Tenant, world::TenantPre);

/// A plugin for each tenant, with a prefix of its own.
pub(crate) struct Tenants(Vec<Plugin<world::Tenant>>);

impl Tenants {
    pub(crate) fn load(runtime: &Runtime, file: &Path) -> Result<Self> {
        let plugins = runtime.plugins(|linker| world::Tenant::add_to_linker::<_, HasSelf<Source>>(linker, Host::own))?;
        let plugin = plugins.load::<world::Tenant>(file)?;
        let policies = (0..TENANTS).map(|tenant| GuestPolicy::default().grant(Grant::all()).prefix(format!("tenant-{tenant}:")));
        Ok(Self(policies.map(|policy| plugin.with_policy(policy)).collect::<Result<_, _>>()?))
    }

    pub(crate) async fn call(&self, id: u64, tenant: usize, operation: Operation) -> Result<Answer> {
        let plugin = self.0.get(tenant).context("there is no such tenant")?;
        Ok(plugin.call(move |plugin, store| Box::pin(perform(plugin, store, id, operation))).await?)
    }
}

/// Gives an instance its value, and notes when it was asked for.
#[derive(Default)]
struct Source {
    writer: u64,
    size: usize,
    asked: Option<u64>,
}

impl world::TenantImports for Source {
    fn now(&mut self) -> u64 {
        now()
    }

    fn new_value(&mut self) -> String {
        self.asked = Some(now());
        value::new(self.writer, self.size)
    }
}

async fn perform(plugin: &world::Tenant, store: &mut Store<Host>, id: u64, operation: Operation) -> wasmtime::Result<Answer> {
    if let Operation::Fetch { size, .. } | Operation::Set { size, .. } = operation {
        *store.data_mut().own::<Source>() = Source { writer: id, size, asked: None };
    }
    let answer = match operation {
        Operation::Hold { name, quorum, work_ms, release } => {
            let held = plugin.call_hold(store, &name, quorum, LEASE_MS, work_ms, release).await?;
            held.map(|world::Held { fence, acquired, checked, kept }| Answer::Held { fence, acquired, checked, kept })
        }
        Operation::Fetch { entry, tag, work_ms, .. } => {
            let value = plugin.call_fetch(&mut *store, &entry.cache, &entry.key, tag.as_deref(), work_ms).await?;
            value.map(|value| identify(&value, store.data_mut().own::<Source>().asked))
        }
        Operation::Get { entry } => {
            let value = plugin.call_get(store, &entry.cache, &entry.key).await?;
            value.map(|value| value.map_or(Answer::Missing, |value| identify(&value, None)))
        }
        Operation::Set { entry, .. } => plugin.call_set(store, &entry.cache, &entry.key).await?.map(|()| Answer::Done),
        Operation::Delete { entry } => plugin.call_delete(store, &entry.cache, &entry.key).await?.map(|_| Answer::Done),
        Operation::Invalidate { cache, tag } => plugin.call_invalidate(store, &cache, &tag).await?.map(|_| Answer::Done),
    };
    Ok(answer.unwrap_or_else(Answer::Failed))
}

fn identify(value: &str, computed: Option<u64>) -> Answer {
    match value::writer(value) {
        Some(writer) => Answer::Value { writer, computed },
        None => Answer::Failed(format!("a value of {} bytes is damaged; it begins with {value:.40}", value.len())),
    }
}
