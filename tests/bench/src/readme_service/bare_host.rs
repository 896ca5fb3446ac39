//! The least host of the README's plugin: wasmtime with a pool, whose imports await the native calls. It has no WASI, no grants, no
//! limits and no epochs.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use bellwether::cache::contract::{CborChange, Revision, WriteOptions, commit, revise};
use bellwether::lock::contract::AnyGuard;
use wasmtime::component::{Component, Linker, Resource, ResourceType};
use wasmtime::{Config, Enabled, Engine, PoolingAllocationConfig, Result, Store};

use self::contract::bellwether::sync::{cache, lock, types};
use crate::wit::{Shop, ShopPre};
use crate::{BASE_PRICE, Native};

#[allow(missing_docs, unreachable_pub, dead_code, clippy::all, clippy::pedantic, reason = "generated code")]
mod contract {
    wasmtime::component::bindgen!({
        path: "../../wit/sync",
        interfaces: "import bellwether:sync/cache@1.4.0; import bellwether:sync/lock@1.4.0;",
    });
}

pub(crate) struct BareHost {
    plugin: ShopPre<State>,
    native: Arc<Native>,
    reuse: u32,
    /// With the number of their calls.
    idle: Mutex<Vec<(Store<State>, Shop, u32)>>,
}

struct State {
    native: Arc<Native>,
    lock_name: String,
    guard: Option<Arc<AnyGuard>>,
    revision: Option<Revision>,
}

impl BareHost {
    pub(crate) fn new(plugin: &Path, native: &Arc<Native>, reuse: u32) -> Result<Self> {
        let mut pool = PoolingAllocationConfig::new();
        pool.linear_memory_keep_resident(1 << 20).table_keep_resident(64 << 10).pagemap_scan(Enabled::Auto);
        let engine = Engine::new(Config::new().allocation_strategy(pool))?;
        let (component, mut linker) = (Component::from_file(&engine, plugin)?, Linker::new(&engine));
        add_caches(&mut linker)?;
        add_locks(&mut linker)?;
        linker.define_unknown_imports_as_traps(&component)?;
        let plugin = ShopPre::new(linker.instantiate_pre(&component)?)?;
        Ok(Self { plugin, native: Arc::clone(native), reuse, idle: Mutex::default() })
    }

    pub(crate) async fn sell(&self, show: &str) -> Result<Result<u32, String>> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let used = idle().pop();
        let (mut store, plugin, calls) = if let Some(used) = used {
            used
        } else {
            let state = State { native: Arc::clone(&self.native), lock_name: String::new(), guard: None, revision: None };
            let mut store = Store::new(self.plugin.engine(), state);
            let plugin = self.plugin.instantiate_async(&mut store).await?;
            (store, plugin, 0)
        };
        let price = plugin.call_sell(&mut store, show).await?;
        if calls + 1 < self.reuse {
            idle().push((store, plugin, calls + 1));
        }
        Ok(price)
    }
}

fn answer<T>(value: T) -> (Result<T, types::Error>,) {
    (Ok(value),)
}

fn encode(number: u32) -> Result<Vec<u8>> {
    let mut cbor = Vec::new();
    ciborium_ll::Encoder::from(&mut cbor).push(ciborium_ll::Header::Positive(number.into()))?;
    Ok(cbor)
}

/// The plugin looks up only prices, and updates only sales, without conflicts.
fn add_caches(linker: &mut Linker<State>) -> Result<()> {
    type This = Resource<cache::Cache>;
    type Read = Resource<cache::Revision>;
    let mut to = linker.instance("bellwether:sync/cache@1.4.0")?;
    to.resource("extension", ResourceType::host::<cache::Extension>(), |_, _| Ok(()))?;
    to.resource("vacancy", ResourceType::host::<cache::Vacancy>(), |_, _| Ok(()))?;
    to.resource("revision", ResourceType::host::<cache::Revision>(), |_, _| Ok(()))?;
    to.resource("cache", ResourceType::host::<cache::Cache>(), |_, _| Ok(()))?;
    to.func_wrap("[static]cache.open", |_, _: (String, cache::Options)| Ok(answer(This::new_own(0))))?;
    to.func_wrap("[method]cache.value-form", |_, _: (This,)| Ok((cache::ValueForm::Any,)))?;
    to.func_wrap_async("[method]cache.lookup", |store, (_, keys, _): (This, Vec<String>, cache::LookupOptions)| {
        Box::new(async move {
            let price = store.data().native.prices.get_or_insert_with(&keys[0], || async { BASE_PRICE }).await?;
            Ok(answer(vec![cache::Outcome::Hit(encode(price)?)]))
        })
    })?;
    to.func_wrap_async("[method]cache.revise", |mut store, (_, key, _): (This, String, cache::EntryOptions)| {
        Box::new(async move {
            let (sold, revision) = revise(&store.data().native.sales, &key, None).await?;
            store.data_mut().revision = Some(revision);
            Ok(answer((sold, Read::new_own(0))))
        })
    })?;
    to.resource("guard", ResourceType::host::<lock::Guard>(), |_, _| Ok(()))?;
    to.func_wrap("[method]revision.require-held", |store, _: (Read, Resource<lock::Guard>)| {
        let State { revision: Some(revision), guard: Some(guard), .. } = store.data() else {
            wasmtime::bail!("the plugin has no guard")
        };
        revision.require_held(guard);
        Ok(())
    })?;
    to.func_wrap_async("[method]revision.commit", |mut store, (_, change, _): (Read, cache::Change, cache::CommitOptions)| {
        Box::new(async move {
            if let (Some(revision), cache::Change::Set(sold)) = (store.data_mut().revision.take(), change) {
                commit(&revision, CborChange::Set(sold.into()), WriteOptions::default()).await?;
            }
            Ok(answer(cache::CommitOutcome::Done))
        })
    })
}

/// The plugin has one lock at a time.
fn add_locks(linker: &mut Linker<State>) -> Result<()> {
    let mut to = linker.instance("bellwether:sync/lock@1.4.0")?;
    to.resource("extension", ResourceType::host::<lock::Extension>(), |_, _| Ok(()))?;
    to.resource("lock", ResourceType::host::<lock::Lock>(), |_, _| Ok(()))?;
    to.resource("guard", ResourceType::host::<lock::Guard>(), |_, _| Ok(()))?;
    to.func_wrap("[static]lock.open", |mut store, (target, _): (lock::Target, lock::Options)| {
        let lock::Target::One(name) = target else { wasmtime::bail!("the plugin has opened another kind of lock") };
        store.data_mut().lock_name = name;
        Ok(answer(Resource::<lock::Lock>::new_own(0)))
    })?;
    to.func_wrap_async("[method]lock.acquire", |mut store, _: (Resource<lock::Lock>, types::Wait)| {
        Box::new(async move {
            let state = store.data_mut();
            state.guard = Some(Arc::new(AnyGuard::OneName(state.native.locks.lock(&state.lock_name).acquire().await?)));
            Ok(answer(Some(Resource::<lock::Guard>::new_own(0))))
        })
    })?;
    to.func_wrap_async("[method]guard.release", |mut store, _: (Resource<lock::Guard>,)| {
        Box::new(async move {
            if let Some(guard) = store.data_mut().guard.take() {
                guard.release().await?;
            }
            Ok(answer(()))
        })
    })
}
