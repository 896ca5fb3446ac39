//! A tenant of the admin API as it is served. It follows its record and its plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether::Tenant;
use bellwether::config::ConfiguredStage;
use bellwether::runtime::{StageOptions, Usage};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::record::{Digest, Record, StageRecord};
use super::uploads::TenantUploads;
use super::{Admin, tokens_of};
use crate::failure::{Failure, status};
use crate::output;
use crate::serve::access::Access;
use crate::serve::apps::SWEEP;
use crate::serve::load::{Attempt, Load, Read};
use crate::serve::plan::PlannedGuest;
use crate::serve::reload_report;
use crate::serve::routes::App;
use crate::serve::slot::Slot;
use crate::serve::stages::{self, StageLoad};

pub(super) struct HostedTenant {
    pub(super) id: String,
    /// Its builds and stages load one after the other.
    pub(super) loading: tokio::sync::Mutex<()>,
    /// Its record is written by one change at a time. This comes after `loading`, and no load holds it, so tokens wait for no build.
    pub(super) writing: tokio::sync::Mutex<()>,
    pub(super) uploads: TenantUploads,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None` before it is added, and after its removal.
    record: Option<Record>,
    /// Whether its removal has begun.
    is_leaving: bool,
    handle: Option<Tenant>,
    /// Why it cannot be served.
    fault: Option<Failure>,
    plugins: BTreeMap<String, Plugin>,
    stages: Option<StageLoad>,
}

pub(super) struct Plugin {
    slot: Arc<Slot>,
    app: Option<Arc<App>>,
    last: Option<Attempt>,
    /// These wait for the last requests of former builds.
    former: Vec<JoinHandle<()>>,
}

impl Plugin {
    /// Waits for its last call. Its route has to be gone.
    pub(super) async fn retire(self) {
        let Self { slot, app, last, former } = self;
        drop((app, last));
        slot.set_loading(false);
        while Arc::strong_count(&slot) > 1 {
            tokio::time::sleep(SWEEP).await;
        }
        if let Some(build) = slot.build() {
            build.handler.wait_idle().await;
        }
        futures_util::future::join_all(former).await;
    }
}

impl HostedTenant {
    pub(super) fn new(id: &str) -> Arc<Self> {
        let (loading, writing, uploads, state) = Default::default();
        Arc::new(Self { id: id.to_owned(), loading, writing, uploads, state })
    }

    /// `None` unless it can be changed.
    pub(super) fn record(&self) -> Option<Record> {
        let state = self.state.lock();
        state.record.clone().filter(|_| !state.is_leaving)
    }

    pub(super) fn plan(&self) -> Option<String> {
        let state = self.state.lock();
        state.record.as_ref().filter(|_| !state.is_leaving).map(|record| record.plan.clone())
    }

    /// Whether it has a record, also during its removal.
    pub(super) fn exists(&self) -> bool {
        self.state.lock().record.is_some()
    }

    /// The tenant in the runtime.
    pub(super) fn handle(&self) -> Result<Tenant, Failure> {
        let state = self.state.lock();
        state.fault.clone().map_or(Ok(()), Err)?;
        state.handle.clone().ok_or_else(|| Failure::new(status::NOT_FOUND, "the tenant was removed"))
    }

    pub(super) fn set_handle(&self, handle: Tenant) {
        self.state.lock().handle = Some(handle);
    }

    pub(super) fn app(&self, plugin: &str) -> Option<Arc<App>> {
        self.state.lock().plugins.get(plugin)?.app.clone()
    }

    pub(super) fn apps(&self) -> Vec<Arc<App>> {
        self.state.lock().plugins.values().filter_map(|plugin| plugin.app.clone()).collect()
    }

    /// Takes a record that is on the disk. Returns the plugins that it no longer has.
    pub(super) fn accept(&self, admin: &Admin, record: Record) -> Vec<Plugin> {
        let mut state = self.state.lock();
        let gone = state.plugins.extract_if(.., |name, _| !record.plugins.contains_key(name)).map(|(_, plugin)| plugin).collect();
        for name in record.plugins.keys() {
            state.plugins.entry(name.clone()).or_insert_with(|| Plugin {
                slot: Slot::new(),
                app: None,
                last: None,
                former: Vec::new(),
            });
        }
        state.record = Some(record);
        self.apply_plan(admin, &mut state);
        gone
    }

    /// Ends its routes. Returns its plugins, and the tenant in the runtime.
    pub(super) fn leave(&self) -> (Vec<Plugin>, Option<Tenant>) {
        let mut state = self.state.lock();
        let why = "its removal has begun: if that has failed, repeat it";
        (state.is_leaving, state.fault) = (true, Some(Failure::new(status::NOT_FOUND, why)));
        (std::mem::take(&mut state.plugins).into_values().collect(), state.handle.clone())
    }

    /// Ends its removal.
    pub(super) fn forget(&self) -> Option<Record> {
        std::mem::take(&mut *self.state.lock()).record
    }

    pub(super) fn follow_plan(&self, admin: &Admin) {
        self.apply_plan(admin, &mut self.state.lock());
    }

    /// Applies the rights, limits and quotas of its plan, and its tokens.
    fn apply_plan(&self, admin: &Admin, state: &mut State) {
        let State { record: Some(record), is_leaving: false, handle, fault, plugins, .. } = state else { return };
        let context = admin.context();
        let plan = context.settings.plans.get(&record.plan);
        let applied = match (plan, &*handle) {
            (None, _) => Err(Failure::new(status::CONFIG, format!("the configuration lacks its plan {:?}", record.plan))),
            (Some(plan), Some(handle))
                if plan.policy.clone().prefix(&handle.current_policy().prefix) == *handle.current_policy() =>
            {
                Ok(())
            }
            (Some(plan), Some(handle)) => handle.set_policy(plan.policy.clone()).map_err(Failure::from),
            (Some(plan), None) => {
                context.shared.runtime.tenant(&self.id, plan.policy.clone()).map(|new| *handle = Some(new)).map_err(Failure::from)
            }
        };
        *fault = applied.err().inspect(|why| output::warn(&format!("the tenant {} is not served: {why}", self.id)));
        for (name, digest) in &record.plugins {
            let Some(plugin) = plugins.get_mut(name) else { continue };
            // Without its plan it has no limits for a route, and its calls get 404.
            plugin.app = plan.map(|plan| self.planned(admin, plan, name, *digest)).and_then(|guest| {
                // Rights that could not be withdrawn must not be used.
                let access = if fault.is_some() { Access::Nobody } else { Access::Token(tokens_of(record)) };
                Some(Arc::new(App::new(&guest.configured.as_ref()?.route(), &guest, &plugin.slot, access, None)))
            });
        }
    }

    fn planned(&self, admin: &Admin, plan: &PlannedGuest, name: &str, digest: Digest) -> PlannedGuest {
        plan.for_plugin(&self.id, name, admin.folder.build(&self.id, digest), digest.0)
    }

    /// Loads what its record has, as far as that or its plan has changed. Returns what has failed, in the words of the log.
    pub(super) async fn refresh(self: Arc<Self>, admin: Arc<Admin>) -> Vec<String> {
        let (_loading, mut failed) = (self.loading.lock().await, Vec::new());
        let Some(record) = self.record() else { return failed };
        for (what, why) in &self.load_stages(&admin, &record).await.faults {
            output::warn(&format!("cannot load {what}: {why}"));
            failed.push(what.clone());
        }
        for (name, digest) in &record.plugins {
            let attempt = self.load(&admin, &record.plan, name, *digest, None).await;
            if let Err(why) = &attempt.result {
                output::warn(&format!("cannot load the plugin {}/{name}: {why}", self.id));
                failed.push(reload_report::guest(&format!("{}/{name}", self.id)));
            }
            self.serve(name, attempt);
        }
        failed
    }

    /// Gives it the stages of this record. The caller holds `loading`.
    pub(super) async fn load_stages(&self, admin: &Admin, record: &Record) -> Arc<stages::LoadedStages> {
        let former = self.state.lock().stages.clone().unwrap_or_else(stages::none);
        let Ok(handle) = self.handle() else { return Arc::default() };
        let planned = record.stages.iter().map(|(name, stage)| {
            let options = StageOptions::default().by_default(stage.by_default).format(&stage.format);
            ConfiguredStage::uploaded(name.clone(), admin.folder.build(&self.id, stage.digest), stage.digest.0, options)
        });
        let load = stages::of_tenant(former, handle, planned.collect(), bellwether::oci::Registries::default());
        self.state.lock().stages = Some(load.clone());
        load.await
    }

    /// Loads a build beside the one that is served. It is `read` already, or else in the folder. The caller holds `loading`.
    pub(super) async fn load(&self, admin: &Admin, plan: &str, name: &str, digest: Digest, read: Option<Read>) -> Attempt {
        let context = admin.context();
        let load = self.handle().and_then(|tenant| {
            let plan = context.settings.plans.get(plan).ok_or_else(|| Failure::new(status::CONFIG, "its plan was removed"))?;
            let state = self.state.lock();
            let plugin = state.plugins.get(name);
            Ok(Load {
                shared: context.shared.clone(),
                plan: Arc::new(self.planned(admin, plan, name, digest)),
                tenant,
                tenant_stages: state.stages.clone().unwrap_or_else(stages::none),
                present: plugin.and_then(|plugin| plugin.slot.build()),
                last: plugin.and_then(|plugin| plugin.last.clone()),
            })
        });
        match load {
            Ok(load) => load.run(read).await,
            Err(why) => Attempt::failed(crate::serve::load::Origin::default(), why),
        }
    }

    /// Why a plugin that serves would not load under another plan. The caller holds `loading`.
    pub(super) async fn misfit(&self, admin: &Admin, plan: &str) -> Option<String> {
        for (name, digest) in self.record().filter(|record| record.plan != plan)?.plugins {
            if self.app(&name).is_some_and(|app| app.slot.build().is_some())
                && let Err(why) = self.load(admin, plan, &name, digest, None).await.result
            {
                return Some(format!(
                    "the plugin {name} does not load with the plan {plan:?}, so replace or remove it first: {why}"
                ));
            }
        }
        None
    }

    /// Takes the end of a load for a build that its record has.
    pub(super) fn serve(&self, name: &str, attempt: Attempt) {
        let mut state = self.state.lock();
        let Some(plugin) = state.plugins.get_mut(name) else { return };
        match plugin.last.insert(attempt).result.clone() {
            Ok(build) => {
                let former = plugin.slot.serve(Arc::clone(&build)).filter(|former| !Arc::ptr_eq(former, &build));
                plugin.former.retain(|task| !task.is_finished());
                plugin.former.extend(former.map(|former| tokio::spawn(former.retire())));
            }
            Err(_) => plugin.slot.fail(),
        }
    }

    /// The tenant as the API shows it.
    pub(super) fn show(&self) -> Option<Value> {
        let state = self.state.lock();
        let record = state.record.as_ref()?;
        let plugins = record.plugins.iter().filter_map(|(name, digest)| state.show_plugin(name, *digest));
        let faults = state.stages.as_ref().and_then(|load| load.peek()).map_or_default(|loaded| loaded.faults.clone());
        let stages = record.stages.iter().map(|(name, stage)| {
            let fault = faults.iter().find(|(what, _)| *what == stages::title(name, &self.id)).map(|(_, why)| why.to_string());
            show_stage(name, stage, fault.as_deref())
        });
        Some(json!({
            "id": self.id,
            "plan": record.plan,
            "tokens": record.tokens,
            "error": state.fault.as_ref().map(ToString::to_string),
            "plugins": plugins.collect::<Vec<_>>(),
            "stages": stages.collect::<Vec<_>>(),
            "usage": show_usage(&state.handle.as_ref().map_or_default(Tenant::usage)),
        }))
    }
}

impl State {
    fn show_plugin(&self, name: &str, digest: Digest) -> Option<Value> {
        let plugin = self.plugins.get(name)?;
        let fault = plugin.last.as_ref().and_then(|last| last.result.as_ref().err());
        let state = match (plugin.slot.build(), fault) {
            (Some(_), _) if self.fault.is_none() => "serving",
            (None, None) if self.fault.is_none() => "loading",
            _ => "failed",
        };
        Some(json!({ "name": name, "digest": digest, "state": state, "error": fault.map(ToString::to_string) }))
    }
}

pub(super) fn show_stage(name: &str, stage: &StageRecord, fault: Option<&str>) -> Value {
    json!({ "name": name, "digest": stage.digest, "format": stage.format, "by_default": stage.by_default, "error": fault })
}

pub(super) fn show_usage(usage: &Usage) -> Value {
    json!({
        "calls": usage.calls,
        "cpu_seconds": usage.processor_time.as_secs_f64(),
        "memory": usage.memory,
        "peak_memory": usage.peak_memory,
        "requests": usage.requests,
        "read_bytes": usage.read_bytes,
        "written_bytes": usage.written_bytes,
    })
}
