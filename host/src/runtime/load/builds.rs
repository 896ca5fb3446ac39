//! Loads and replaces the builds of programs, plugins and HTTP handlers. A build has to start once before it serves.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use wasmtime::Store;
use wasmtime::component::Linker;

use super::code::Build;
use super::linker::PlatformLinkers;
use super::loader::CodeKey;
use super::unknown_imports::UnknownImports;
use crate::engine::{CompiledComponent, Replaceable};
use crate::error::{Error, Invalid};
use crate::runtime::call::Call;
use crate::runtime::call::context::CallContext;
use crate::runtime::call::ranking::Origin;
use crate::runtime::cpu::route::Route;
use crate::runtime::error::GuestError;
use crate::runtime::instance::Sandbox;
use crate::runtime::instance::pool::Changes;
use crate::runtime::instance::state::{CloneState, Host};
use crate::runtime::loaded::Loaded;
use crate::runtime::run::GuestRun;
use crate::runtime::{ComponentDigest, ComponentSource, Tenant, Wasm};
use crate::util::lock;

/// How long a trial start can take if the policy has no deadline.
const LONGEST_START: Duration = Duration::from_secs(30);

/// How long it can take under a shorter deadline, which then limits its processor time. A busy machine must not refuse a good build.
const PATIENCE: Duration = Duration::from_secs(10);

/// The checked exports of one kind of guest.
pub(crate) trait Exports: Sized + Send + Sync + 'static {
    /// The kind, for spans.
    const KIND: &'static str;

    /// Refuses what it can before the component is compiled. Errors continue a sentence about the component.
    fn examine(_wasm: &[u8], _unknown: UnknownImports) -> Result<(), String> {
        Ok(())
    }

    /// Links a component, and finds the exports.
    fn link(component: &CompiledComponent, linker: &Linker<Host>, unknown: UnknownImports) -> Result<Self, String>;

    /// Starts an instance that gets no call.
    fn try_start<'a>(&'a self, store: &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<()>>;
}

/// The present build of one load.
pub(crate) struct Builds<E> {
    imports: Option<PlatformLinkers>,
    present: Arc<Replaceable<Build<E>>>,
    /// It outlasts the build, which ends with its tenant.
    digest: Mutex<ComponentDigest>,
    pub(crate) replacements: Arc<Changes>,
    /// Loads can overtake each other, and replacements must not.
    replacing: tokio::sync::Mutex<()>,
}

/// Why a trial start has failed.
enum Failure {
    /// It has not begun, so it says nothing about the build.
    Untried(GuestError),
    Tried(GuestError),
}

impl<E: Exports> Builds<E> {
    pub(crate) async fn load(
        tenant: &Tenant,
        imports: Option<PlatformLinkers>,
        wasm: ComponentSource,
    ) -> Result<(Loaded, Arc<Self>), Error> {
        let has_trial_start = wasm.has_trial_start;
        let (name, build) = compile::<E>(tenant, imports.clone(), wasm).await?;
        let loaded = Loaded::new(tenant.clone(), E::KIND, &name);
        let state = imports.as_ref().and_then(|imports| imports.state.as_ref());
        // An untried build is loaded. No working build is at stake, and calls report the obstacle for as long as it lasts.
        if has_trial_start && let Err(Failure::Tried(why)) = try_start(&loaded, GuestRun::default(), &build, state).await {
            return Err(refusal(tenant, name, why));
        }
        let (digest, present) = (Mutex::new(build.code.digest), Replaceable::new(Some(build)));
        loaded.account().hold(&present);
        let (replacements, replacing) = Default::default();
        Ok((loaded, Arc::new(Self { imports, present, digest, replacements, replacing })))
    }

    pub(crate) fn present(&self, loaded: &Loaded) -> Result<Arc<Build<E>>, GuestError> {
        self.present.present().ok_or_else(|| loaded.closed(loaded.account().why_closed()))
    }

    /// The present build, and a store for an instance of it. An instance that `is_lasting` would keep others out of the pool.
    pub(crate) async fn prepare(
        &self,
        loaded: &Loaded,
        call: &mut Call,
        run: GuestRun,
        is_lasting: bool,
    ) -> Result<(Arc<Build<E>>, Sandbox), GuestError> {
        let build = self.present(loaded)?;
        let pools = loaded.tenant.runtime.code.pools.as_ref().filter(|_| !is_lasting && call.fits_pool);
        let (build, pooled) = match pools.and_then(|pools| pools.take(&build, self.imports.as_ref())) {
            Some((copy, pooled)) => (copy, Some(pooled)),
            None => (build, None),
        };
        let capacity = loaded.reserve(call, &build.code, pooled, self.imports.is_some()).await?;
        let sandbox = loaded.sandbox(capacity, run, &build.code, self.platform_state())?;
        Ok((build, sandbox))
    }

    pub(crate) fn platform_state(&self) -> Option<&CloneState> {
        self.imports.as_ref()?.state.as_ref()
    }

    pub(crate) fn digest(&self) -> ComponentDigest {
        *lock(&self.digest)
    }

    /// The trial start has the arguments and the environment of `settings`, and none of their streams.
    pub(crate) async fn replace(&self, loaded: &Loaded, settings: &GuestRun, wasm: ComponentSource) -> Result<(), Error> {
        let _in_order = self.replacing.lock().await;
        let has_trial_start = wasm.has_trial_start;
        let (name, build) = compile::<E>(&loaded.tenant, self.imports.clone(), wasm).await?;
        let run = GuestRun { args: settings.args.clone(), env: settings.env.clone(), ..GuestRun::default() };
        if has_trial_start {
            let started = try_start(loaded, run, &build, self.platform_state()).await;
            started.map_err(|(Failure::Untried(why) | Failure::Tried(why))| refusal(&loaded.tenant, name, why))?;
        }
        let (new, mut digest) = (build.code.digest, lock(&self.digest));
        if !self.present.replace(Some(build)) {
            return Err(loaded.account().why_closed().into());
        }
        *digest = new;
        drop(digest);
        self.replacements.record();
        Ok(())
    }
}

/// Reads a guest, checks its pin, and compiles it on a thread that may block. Returns its name for errors, and its build.
async fn compile<E: Exports>(
    tenant: &Tenant,
    imports: Option<PlatformLinkers>,
    wasm: ComponentSource,
) -> Result<(String, Arc<Build<E>>), Error> {
    let (loader, own) = (&tenant.runtime.loader, &*tenant.state.loading);
    let (runtime, account) = (Arc::clone(&tenant.runtime), tenant.state.account.number);
    let load = async {
        let _place = own.place_for(&wasm).await;
        let component = loader.fetch(own, wasm).await?;
        let (digest, wasm) = (component.digest, Wasm::from(component));
        let build = move || Ok((wasm.name(), runtime.code.build(&wasm, imports.as_ref(), Some(account))?));
        loader.compile(own, CodeKey::Guest(digest), || tenant.runtime.code.in_use(digest), build).await
    };
    tenant.while_loading(load).await.map_err(|why| tenant.named_in(why))
}

/// Starts a build within the limits of its tenant, and ends it again. That is no call, so it needs no turn.
async fn try_start<E: Exports>(
    loaded: &Loaded,
    run: GuestRun,
    build: &Arc<Build<E>>,
    state: Option<&CloneState>,
) -> Result<(), Failure> {
    // One at a time, so that a tenant's uploads cannot take all room for instances. A load inside a call may be inside such a start.
    let _one = if CallContext::is_running_here() { None } else { Some(loaded.tenant.state.loading.trial_start.lock().await) };
    loaded.account().check_processor_time().map_err(|quota| Failure::Untried(GuestError::quota(&loaded.name, quota)))?;
    let deadline = loaded.tenant.call_limits().deadline;
    let timeout = deadline.map_or(LONGEST_START, |deadline| deadline.max(PATIENCE));
    let origin = Origin::TrialStart { timeout, processor_time: deadline };
    let mut call = loaded.admit(origin, Route::default()).await.map_err(|why| Failure::Tried(why.error))?;
    let capacity = loaded.reserve(&mut call, &build.code, None, false).await;
    let mut sandbox =
        capacity.and_then(|capacity| loaded.sandbox(capacity, run, &build.code, state)).map_err(|why| match why {
            // There is no room for an instance, or the grant is wrong.
            GuestError::Start { .. } | GuestError::NoRoom { .. } | GuestError::Directory { .. } => Failure::Untried(why),
            why => Failure::Tried(why),
        })?;
    let (this, build) = (loaded.clone(), Arc::clone(build));
    let start = async move {
        let started = sandbox.begin_call(&this).run(pin!(build.exports.try_start(&mut sandbox.store))).await?;
        started.map_err(|why| this.error(sandbox.store.data(), &why, true))
    };
    loaded.run_uncounted(call, Box::pin(start)).await.map_err(|why| match (why, deadline) {
        (GuestError::ProcessorTime { guest, max }, Some(deadline)) if max == deadline => {
            Failure::Tried(GuestError::Deadline { guest, deadline })
        }
        (why, _) => Failure::Tried(why),
    })
}

fn refusal(tenant: &Tenant, name: String, why: GuestError) -> Error {
    match why {
        GuestError::Quota { quota, .. } => quota.into(),
        GuestError::Closed { why, .. } => why.into(),
        GuestError::NoRoom { why, .. } => why.into(),
        why => {
            let frames = if why.backtrace().is_empty() { String::new() } else { format!("\n{}", why.backtrace()) };
            let why = format!("does not start, so it was not loaded: {why}. Correct its start, or its limits{frames}");
            tenant.named_in(Invalid::Component { name, why }.into())
        }
    }
}
