//! Calls the plugin of a tenant.

use anyhow::Result;
use bellwether::Runtime;
use bellwether::guest::Grant;
use bellwether::runtime::{GuestPolicy, Host, Plugins};
use bellwether::wasmtime::component::HasSelf;
use bellwether::wasmtime::{self, Store};
use bellwether_soak_host::protocol::{Answer, LEASE_MS, Operation};
use bellwether_soak_host::{now, value};
use tokio::sync::oneshot::Sender;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod world {
    bellwether::wasmtime::component::bindgen!({ path: "wit", wasmtime_crate: bellwether::wasmtime, exports: { default: async } });
}
bellwether::plugin_world!(world::Tenant, world::TenantPre);

pub(crate) type Plugin = bellwether::runtime::Plugin<world::Tenant>;

pub(crate) fn loader(runtime: &Runtime) -> Result<Plugins> {
    Ok(runtime.platform_functions(|linker| world::Tenant::add_to_linker::<_, HasSelf<Source>>(linker, Host::own))?)
}

/// It names the prefix, so that all releases use the same keys.
pub(crate) fn policy(tenant: usize) -> GuestPolicy {
    GuestPolicy::default().grant(Grant::all()).prefix(format!("tenant-{tenant}:"))
}

/// `acquired` is told when the plugin has the lock of an [`Operation::Hold`].
pub(crate) async fn call(plugin: Plugin, id: u64, operation: Operation, acquired: Option<Sender<()>>) -> Result<Answer> {
    let answer = plugin.call(move |plugin, store| {
        store.data_mut().own::<Source>().acquired = acquired;
        Box::pin(perform(plugin, store, id, operation))
    });
    Ok(answer.await?)
}

/// Gives an instance its value, and notes when it was asked for.
#[derive(Default)]
struct Source {
    writer: u64,
    size: usize,
    asked: Option<u64>,
    acquired: Option<Sender<()>>,
}

impl world::TenantImports for Source {
    fn now(&mut self) -> u64 {
        // The plugin first reads the clock when it has its lock.
        if let Some(acquired) = self.acquired.take() {
            _ = acquired.send(());
        }
        now()
    }

    fn new_value(&mut self) -> String {
        self.asked = Some(now());
        value::new(self.writer, self.size)
    }
}

async fn perform(plugin: &world::Tenant, store: &mut Store<Host>, id: u64, operation: Operation) -> wasmtime::Result<Answer> {
    if let Operation::Fetch { size, .. } | Operation::Set { size, .. } = operation {
        *store.data_mut().own::<Source>() = Source { writer: id, size, ..Source::default() };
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
