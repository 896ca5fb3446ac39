//! The data of a guest's store.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use bellwether_wasi::Host;
use wasmtime::component::ResourceTable;
use wasmtime::{AsContext as _, Store, StoreContextMut, UpdateDeadline};
use wasmtime_wasi::sockets::WasiSocketsCtxView;
use wasmtime_wasi::{FsPerms, WasiCtx, WasiCtxBuilder, WasiCtxView, WasiView as _};

use super::limits::{GuestMeter, next_epoch};
use super::withdrawal::SystemAccess;
use crate::error::Error;
use crate::guest::observer::{ObservedCode, Observers};
use crate::guest::{BellwetherCtx, BellwetherCtxView, BellwetherView, Directory};
use crate::runtime::Tenant;
use crate::runtime::cpu::time_slice;
use crate::runtime::error::{GuestError, MemoryRefusal};
use crate::runtime::loaded::GuestCode;
use crate::runtime::policy::GuestPolicy;
use crate::runtime::run::{GuestRun, Input};
use crate::runtime::wasi::network::{Lookups, NetworkAccess};
use crate::runtime::wasi::output::GuestOutput;
use crate::runtime::wasi::output_quota::OutputQuota;

/// The standard output and the standard error of a run; `None` if discarded.
pub(crate) type Outputs = [Option<GuestOutput>; 2];

/// Makes the value of [`Host::platform_state`] for one instance.
pub(crate) type CloneState = Arc<dyn Fn() -> Box<dyn Any + Send> + Send + Sync>;

/// The runtime's part of a [`Host`].
pub(crate) struct GuestState {
    pub(crate) code: Arc<GuestCode>,
    network: NetworkAccess,
    pub(crate) system_access: Option<Arc<SystemAccess>>,
    pub(super) bellwether: BellwetherCtx,
    pub(crate) printed: OutputQuota,
    pub(crate) meter: GuestMeter,
    #[cfg(feature = "http")]
    outgoing: crate::runtime::http::Outgoing,
    /// The scheme of the request that it handles.
    #[cfg(feature = "http")]
    pub(crate) is_https: bool,
    /// What `wasi:config` returns.
    pub(crate) config: Arc<BTreeMap<String, String>>,
}

impl GuestState {
    /// Makes the store of one instance.
    pub(crate) fn new_store(
        tenant: &Tenant,
        name: &str,
        run: GuestRun,
        outputs: &Outputs,
        policy: GuestPolicy,
        code: &Arc<GuestCode>,
    ) -> Result<Store<Host>, GuestError> {
        let limits = policy.get_call_limits();
        let printed = OutputQuota::new(limits.output);
        let live = Arc::clone(&tenant.live_policy);
        let mut wasi = wasi(name, run, outputs, &printed, &policy)?;
        let network = if tenant.runtime.allows_sockets {
            NetworkAccess::grant(&live, &policy, &mut wasi)
        } else {
            NetworkAccess::default()
        };
        let system_access = SystemAccess::of(&live, &policy, &network);
        #[cfg(feature = "http")]
        let outgoing = crate::runtime::http::Outgoing::new(tenant, name);
        let has_descriptors = policy.grant.network || !policy.hosts.is_empty() || !policy.grant.directories.is_empty();
        let GuestPolicy { grant, config, .. } = policy;
        let mut table = ResourceTable::new();
        // A quota already limits locks and caches. This limits the resources that WASI adds.
        let max = limits.resources.saturating_add(WASI_RESOURCES);
        table.set_max_capacity(usize::try_from(max).unwrap_or(usize::MAX));
        let bellwether = BellwetherCtx::taking_caches(tenant.locks(), tenant.caches(), grant, &limits);
        let state = Self {
            code: Arc::clone(code),
            network,
            system_access,
            bellwether: bellwether.in_runtime(&tenant.state.account, &tenant.runtime.code.ticker).following(live.clone()),
            printed,
            meter: GuestMeter::of_tenant(&limits, &tenant.state.account).following(&live),
            #[cfg(feature = "http")]
            outgoing,
            #[cfg(feature = "http")]
            is_https: false,
            config,
        };
        let mut store =
            Store::new(code.component.engine(), bellwether_wasi::new_host(table, wasi.build(), has_descriptors, Box::new(state)));
        GuestMeter::attach(&mut store, Self::meter);
        store.epoch_deadline_callback(|store| Ok(end_epoch(store)));
        if let Some(observers) = tenant.runtime.observers.get() {
            observe(&mut store, Arc::clone(observers), code);
        }
        Ok(store)
    }

    /// Ends a call that has returned, so that the next one is a run of its own. An error says why no further call may follow.
    pub(crate) fn end_call(store: &mut Store<Host>, outputs: &Outputs) -> Result<(), &'static str> {
        // These would go on during the next call, and a response that nobody ends would stay open.
        if store.concurrent_resource_table().is_some_and(|table| !table.is_empty()) {
            return Err("it still has a task, a stream or a future");
        }
        let host = store.data_mut();
        bellwether_wasi::end_call(host, Self::of(host).code.has_platform_resources)?;
        host.bellwether().end_call()?;
        #[cfg(feature = "http")]
        Self::outgoing(host).end_call();
        let state = Self::of(host);
        #[cfg(feature = "http")]
        if state.outgoing.has_open_request() {
            return Err("an HTTP request that it sent is still open");
        }
        if state.meter.refusal().is_some() {
            return Err("it was refused memory");
        }
        if !state.printed.reset() || outputs.iter().flatten().any(|output| output.end_line().is_err()) {
            return Err("its output could not be written");
        }
        Ok(())
    }

    #[allow(clippy::expect_used, reason = "only `new_store` creates hosts")]
    pub(crate) fn of(host: &Host) -> &Self {
        bellwether_wasi::state(host).downcast_ref().expect("every host has this state")
    }

    #[allow(clippy::expect_used, reason = "only `new_store` creates hosts")]
    pub(super) fn split(host: &mut Host) -> (&mut Self, WasiCtxView<'_>) {
        let (state, wasi) = bellwether_wasi::split(host);
        (state.downcast_mut().expect("every host has this state"), wasi)
    }

    #[cfg(feature = "http")]
    pub(crate) fn set_https(host: &mut Host, is_https: bool) {
        Self::split(host).0.is_https = is_https;
    }

    #[cfg(feature = "http")]
    pub(crate) fn outgoing(host: &mut Host) -> &mut crate::runtime::http::Outgoing {
        &mut Self::split(host).0.outgoing
    }

    pub(crate) fn meter(host: &mut Host) -> &mut GuestMeter {
        &mut Self::split(host).0.meter
    }

    /// The last error that the guest got from a lock or a cache.
    pub(crate) fn last_error(&self) -> Option<&Error> {
        self.bellwether.last_error.as_ref()
    }

    /// The guest's lookups of names.
    pub(crate) fn lookups(host: &mut Host) -> Lookups<'_> {
        // This counts the call, so that lookups are measured like other resources.
        host.ctx();
        let (state, WasiCtxView { ctx, table }) = Self::split(host);
        Lookups { sockets: WasiSocketsCtxView { ctx: ctx.sockets(), table }, access: &mut state.network }
    }
}

impl Drop for GuestState {
    fn drop(&mut self) {
        if let Some(observer) = &self.bellwether.observer
            && let Some(refusal) = self.meter.refusal()
        {
            observer.memory_refused(if let MemoryRefusal::Limit(_) = refusal { "memory" } else { "quotas.memory" });
        }
    }
}

impl bellwether_wasi::RuntimeState for GuestState {
    fn allow_resources(&mut self, bytes: u64) -> bool {
        self.meter.allow_resources(bytes)
    }

    fn has_whole_network(&self) -> bool {
        self.network.uses_whole()
    }

    #[cfg(feature = "http")]
    fn http_hooks(&mut self) -> &mut dyn wasmtime_wasi_http::WasiHttpHooks {
        &mut self.outgoing
    }
}

impl BellwetherView for Host {
    fn bellwether(&mut self) -> BellwetherCtxView<'_> {
        let (state, wasi) = GuestState::split(self);
        BellwetherCtxView { ctx: &mut state.bellwether, table: wasi.table }
    }
}

fn observe(store: &mut Store<Host>, observers: Arc<dyn Observers>, code: &GuestCode) {
    let (component, is_interpreted) = (&code.component, code.is_interpreted);
    let observer = observers.attach(store, &ObservedCode { component, shared_modules: &|| component.modules(), is_interpreted });
    store.data_mut().bellwether().ctx.observer = Some(observer);
}

fn end_epoch(mut store: StoreContextMut<'_, Host>) -> UpdateDeadline {
    if let Some(observer) = &GuestState::of(store.data()).bellwether.observer {
        observer.epoch(store.as_context());
    }
    time_slice::note_locks(store.data_mut().bellwether().holds_locks());
    next_epoch()
}

/// The most WASI resources of a guest: open files, sockets, streams and so on.
const WASI_RESOURCES: u64 = 10_000;

fn wasi(
    name: &str,
    run: GuestRun,
    outputs: &Outputs,
    printed: &OutputQuota,
    policy: &GuestPolicy,
) -> Result<WasiCtxBuilder, GuestError> {
    let mut wasi = WasiCtx::builder();
    wasi.arg(name).args(&run.args).envs(&policy.env);
    wasi.max_random_size(policy.get_call_limits().memory.min(wasmtime_wasi::random::DEFAULT_MAX_SIZE));
    match run.stdin {
        Input::Empty => {}
        Input::Inherit => {
            wasi.inherit_stdin();
        }
        Input::Bytes(bytes) => {
            wasi.stdin(wasmtime_wasi::p2::pipe::MemoryInputPipe::new(bytes));
        }
    }
    printed.connect(outputs, &mut wasi);
    for Directory { host, guest, write } in &policy.grant.directories {
        let perms = if *write { FsPerms::ReadWrite } else { FsPerms::ReadOnly };
        wasi.preopened_dir(host, guest, perms)
            .map_err(|why| GuestError::Directory { path: host.clone(), why: format!("{why:#}") })?;
    }
    Ok(wasi)
}
