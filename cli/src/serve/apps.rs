//! All guests that are served, from the start through each reload.
//!
//! A reload first loads and checks everything beside what is served. Only then does it change anything, and that part cannot fail.
//! A start and a check load their guests by the same function, so that all three accept the same configurations.
//! Only a reload refuses a missing directory, because it has a working configuration to keep.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::{Config, FixedSettings, HttpConfig};
use bellwether::runtime::PreparedStages;
use bellwether::{Runtime, Tenant};
use futures_util::future::{join_all, select_all};

use super::guest::{self, Guest};
use super::listener::Address;
use super::pending_encryption::{self, Served};
use super::plan::Plan;
use super::routes::Routes;
use super::server::Server;
use super::{Options, reload_metrics, store, systemd};
use crate::debugging::{self, Debugger};
use crate::failure::Failure;
use crate::output;
use crate::settings::{NamedStores, Settings};
use crate::signals::Reloads;

/// How often retired guests are looked at.
const SWEEP: Duration = Duration::from_millis(200);

pub(super) struct Apps<'a> {
    settings: &'a Settings,
    options: &'a Options,
    pub(super) runtime: Runtime,
    /// As it was at the start.
    pub(super) listen: Address,
    stores: NamedStores,
    fixed: FixedSettings,
    /// The same settings as the last reload has found them.
    last_read: FixedSettings,
    http: HttpConfig,
    guests: BTreeMap<String, Guest>,
    /// Guests and builds that a reload has replaced, until their requests have ended.
    retired: Vec<(String, Guest)>,
}

/// The size of the pool, which all guests share. It takes a seventh of the mappings that Linux gives a process.
const POOLED_INSTANCES: u32 = 512;

/// A reload that only has to be applied.
struct Prepared {
    plan: Plan,
    stages: PreparedStages,
    guests: BTreeMap<String, Guest>,
    routes: Routes,
}

impl<'a> Apps<'a> {
    /// Opens the runtime, and loads the guests.
    pub(super) async fn start(settings: &'a Settings, options: &'a Options) -> Result<(Self, Routes), Failure> {
        let config = settings.read_config()?;
        let plan = Plan::new(settings, config.as_ref(), options)?;
        let runtime = settings.runtime_for(config, &options.stages, POOLED_INSTANCES).await?;
        if options.explain {
            Debugger::start(&runtime, debugging::Options::for_server())?;
        }
        let started = Self::load(settings, options, runtime, plan).await?;
        started.0.check_stores(started.0.stores)?;
        started.0.guests.values().for_each(Guest::log_api);
        store::warn_of_refused_locks(&started.0.runtime, &started.0.guests).await;
        reload_metrics::start();
        Ok(started)
    }

    /// The same without a store, for a runtime that serves nothing.
    pub(super) async fn try_start(settings: &'a Settings, config: Option<Config>, options: &'a Options) -> Result<Self, Failure> {
        let plan = Plan::new(settings, config.as_ref(), options)?;
        let runtime = settings.trial_runtime(config, &options.stages).await?;
        Ok(Self::load(settings, options, runtime, plan).await?.0)
    }

    /// Refuses guests that need another store than these.
    pub(super) fn check_stores(&self, named: NamedStores) -> Result<(), Failure> {
        store::check(named, &self.guests, &self.http, &self.listen)
    }

    async fn load(settings: &'a Settings, options: &'a Options, runtime: Runtime, plan: Plan) -> Result<(Self, Routes), Failure> {
        let listen = options.listen.clone().unwrap_or_else(|| Address::of_config(&plan.http));
        let (fixed, http) = (plan.fixed.clone(), plan.http.clone());
        let empty = Self {
            settings,
            options,
            runtime,
            listen,
            stores: plan.stores,
            last_read: fixed.clone(),
            fixed,
            http,
            guests: BTreeMap::new(),
            retired: Vec::new(),
        };
        let (guests, routes) = Box::pin(empty.prepare_guests(&plan, &mut Vec::new())).await?;
        Ok((Self { guests, ..empty }, routes))
    }

    /// Reloads on each request to do so, and follows the components for `--watch`. Returns when the terminal is closed.
    pub(super) async fn follow(&mut self, server: &Server, reloads: &mut Reloads) {
        loop {
            tokio::select! {
                never = watch(&mut self.guests, &self.runtime), if self.options.watch => match never {},
                never = keep_sweeping(&mut self.retired) => match never {},
                is_reload = reloads.next() => if !is_reload { return },
            }
            self.reload(server).await;
        }
    }

    /// Waits until no guest handles a request.
    pub(super) async fn wait_idle(&self) {
        let all = self.guests.values().chain(self.retired.iter().map(|(_, guest)| guest));
        join_all(all.map(|guest| guest.handler().wait_idle())).await;
    }

    async fn reload(&mut self, server: &Server) {
        systemd::reloading();
        sweep(&mut self.retired).await;
        let mut new_tenants = Vec::new();
        match Box::pin(self.prepare(&mut new_tenants)).await {
            Ok(prepared) => self.apply(prepared, server),
            Err(why) => {
                join_all(new_tenants.iter().map(Tenant::remove)).await;
                reload_metrics::failed();
                let status = format!("the configuration was not reloaded, and nothing has changed: {why}");
                output::warn(&status);
                systemd::reload_failed(&status);
            }
        }
    }

    /// `new_tenants` gets the tenants that this adds, also if it fails.
    async fn prepare(&self, new_tenants: &mut Vec<Tenant>) -> Result<Prepared, Failure> {
        let Self { settings, options, runtime, .. } = self;
        let config = settings.read_config()?;
        let plan = Plan::new(settings, config.as_ref(), options)?;
        let unapplied = self.unapplied(&plan).join(", ");
        // One of them may be what a component needs, such as a larger `code.max_size`.
        let explain = |why: Failure| match unapplied.as_str() {
            "" => why,
            names => Failure::new(why.status(), format!("{why} (tried without the settings that need a restart: {names})")),
        };
        // Only its stages are used, so the variables that an edited file names for its store need not exist.
        let builder = config.map_or_else(Runtime::builder, Config::into_builder_in_memory);
        let builder = options.stages.choose(settings.with_options(builder))?.fetch_stages().await?;
        let stages = runtime.prepare_stages(&builder).await.map_err(|why| explain(why.into()))?;
        let (guests, routes) = self.prepare_guests(&plan, new_tenants).await.map_err(explain)?;
        store::check(self.stores, &guests, &plan.http, &self.listen).map_err(explain)?;
        // The running process says nothing about these settings, and the next start must not be the first to refuse them.
        if !unapplied.is_empty() {
            let restarted = Box::pin(Self::try_start(settings, settings.read_config()?, options)).await?;
            restarted.runtime.shutdown_within(Duration::ZERO).await;
            restarted.check_stores(plan.stores)?;
            let running = Served { caches: &runtime.caches(), guests: &self.guests, http: &self.http };
            let edited = Served { caches: &restarted.runtime.caches(), guests: &guests, http: &plan.http };
            pending_encryption::check(&self.unapplied(&plan), running, edited)?;
        }
        Ok(Prepared { plan, stages, guests, routes })
    }

    async fn prepare_guests(
        &self,
        plan: &Plan,
        new_tenants: &mut Vec<Tenant>,
    ) -> Result<(BTreeMap<String, Guest>, Routes), Failure> {
        let Self { options, runtime, .. } = self;
        let (mut guests, is_start) = (BTreeMap::new(), self.guests.is_empty());
        for (name, planned) in plan.guests.clone() {
            let present = self.guests.get(&name);
            let retired = || self.retired.iter().find(|(retired, _)| *retired == name).map(|(_, guest)| guest);
            let tenant = if let Some(known) = present.or_else(retired) {
                Arc::clone(known.tenant())
            } else {
                let refused = |why| if is_start { Failure::from(why) } else { guest::refused_setting(&planned, why) };
                let new = guest::add_tenant(&planned, runtime).map_err(refused)?;
                new_tenants.push(new.clone());
                Arc::new(new)
            };
            guests.insert(name, Guest::prepare(planned, tenant, present, is_start, runtime, options).await?);
        }
        let routes = Routes::new(&plan.http, &guests, runtime, &self.listen, options)?;
        Ok((guests, routes))
    }

    /// The changed settings that need a restart.
    fn unapplied(&self, plan: &Plan) -> Vec<String> {
        self.fixed.changed_in(&plan.fixed).into_iter().filter(|name| !is_of_registries(name)).collect()
    }

    fn apply(&mut self, Prepared { plan, stages, guests, routes }: Prepared, server: &Server) {
        let mut changed: Vec<_> = stages.names().map(|name| format!("the stage {name}")).collect();
        let last_read = std::mem::replace(&mut self.last_read, plan.fixed.clone());
        changed.extend(last_read.changed_in(&plan.fixed).into_iter().filter(|name| is_of_registries(name)));
        stages.apply();
        let mut former = std::mem::replace(&mut self.guests, guests);
        for (name, guest) in &self.guests {
            let has_build = former.get(name).is_some_and(|former| Arc::ptr_eq(former.handler(), guest.handler()));
            let has_new_tokens = has_build && former.remove(name).is_some_and(|former| former.tokens() != guest.tokens());
            if !has_build {
                guest.log_api();
            }
            if guest.apply_policy() || !has_build || has_new_tokens {
                changed.push(format!("the guest {name}"));
            }
        }
        server.set_routes(routes);
        let removed = former.keys().filter(|name| !self.guests.contains_key(*name));
        let removed: Vec<_> = removed.map(|name| format!("the guest {name}")).collect();
        self.retired.extend(former);

        let unapplied = self.unapplied(&plan);
        self.fixed.add_stages_of(&plan.fixed);
        reload_metrics::applied(unapplied.len());
        if !unapplied.is_empty() {
            output::warn(&format!("these settings need a restart: {}", unapplied.join(", ")));
        }
        let list = |what, all: &[String]| if all.is_empty() { String::new() } else { format!("; {what}: {}", all.join(", ")) };
        let mut http = plan.http;
        (http.listen, http.unix_socket) = (self.http.listen, self.http.unix_socket.clone());
        let of_http = if std::mem::replace(&mut self.http, http) == self.http { "" } else { "; [http] has changed" };
        let status =
            format!("reloaded the configuration{of_http}{}{}", list("removed", &removed), list("new or changed", &changed));
        output::note(&status);
        systemd::ready(&(status + &list("these settings need a restart", &unapplied)));
    }
}

/// These are fixed for a runtime, but each plan pulls with its own.
fn is_of_registries(setting: &str) -> bool {
    setting.starts_with("registries.") || setting == "code.transfer_time"
}

/// There is always at least one guest.
async fn watch(guests: &mut BTreeMap<String, Guest>, runtime: &Runtime) -> Infallible {
    select_all(guests.values_mut().map(|guest| Box::pin(guest.watch(runtime)))).await.0
}

async fn keep_sweeping(retired: &mut Vec<(String, Guest)>) -> Infallible {
    while !retired.is_empty() {
        tokio::time::sleep(SWEEP).await;
        sweep(retired).await;
    }
    pending().await
}

/// Drops the retired guests whose requests have ended, and removes a tenant with its last guest. If this is dropped during a
/// removal, the next call waits for that removal again.
async fn sweep(retired: &mut Vec<(String, Guest)>) {
    while let Some(at) = retired.iter().position(|(_, guest)| guest.is_unused()) {
        let tenant = retired[at].1.tenant();
        if Arc::strong_count(tenant) == 1 {
            tenant.remove().await;
        }
        retired.swap_remove(at);
    }
}
