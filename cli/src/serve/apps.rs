//! All guests that are served, from the start through each reload.
//!
//! A reload first loads and checks everything beside what is served. Only then does it change anything, and that part cannot fail.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::FixedSettings;
use bellwether::runtime::PreparedStages;
use bellwether::{Runtime, Tenant};
use futures_util::future::{join_all, select_all};

use super::guest::{self, Guest};
use super::plan::Plan;
use super::routes::Routes;
use super::server::Server;
use super::{Options, reload_metrics};
use crate::failure::Failure;
use crate::output;
use crate::settings::Settings;
use crate::signals::Reloads;

/// How often retired guests are looked at.
const SWEEP: Duration = Duration::from_millis(200);

pub(super) struct Apps<'a> {
    settings: &'a Settings,
    options: &'a Options,
    pub(super) runtime: Runtime,
    /// `http.listen` as it was at the start.
    pub(super) listen: Option<SocketAddr>,
    fixed: FixedSettings,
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
        let mut guests = BTreeMap::new();
        for (name, planned) in plan.guests {
            guests.insert(name, Guest::load(planned, &runtime, options).await?);
        }
        let routes = Routes::new(&plan.http, &guests, &runtime, options)?;
        reload_metrics::start();
        let (listen, fixed) = (plan.http.listen, plan.fixed);
        Ok((Self { settings, options, runtime, listen, fixed, guests, retired: Vec::new() }, routes))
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
        sweep(&mut self.retired).await;
        let mut new_tenants = Vec::new();
        match self.prepare(&mut new_tenants).await {
            Ok(prepared) => self.apply(prepared, server),
            Err(why) => {
                join_all(new_tenants.iter().map(Tenant::remove)).await;
                reload_metrics::failed();
                output::warn(&format!("the configuration was not reloaded, and nothing has changed: {why}"));
            }
        }
    }

    /// `new_tenants` gets the tenants that this adds, also if it fails.
    async fn prepare(&self, new_tenants: &mut Vec<Tenant>) -> Result<Prepared, Failure> {
        let Self { settings, options, runtime, .. } = self;
        let config = settings.read_config()?;
        let plan = Plan::new(settings, config.as_ref(), options)?;
        // Only its stages are used, so the variables that an edited file names for its store need not exist.
        let builder = config.map_or_else(Runtime::builder, bellwether::config::Config::into_builder_in_memory);
        let stages = runtime.prepare_stages(&options.stages.choose(builder)?).await?;
        let mut guests = BTreeMap::new();
        for (name, planned) in plan.guests.clone() {
            let present = self.guests.get(&name);
            let retired = || self.retired.iter().find(|(retired, _)| *retired == name).map(|(_, guest)| guest);
            let tenant = if let Some(known) = present.or_else(retired) {
                Arc::clone(known.tenant())
            } else {
                let new = guest::add_tenant(&planned, runtime).map_err(|why| guest::refused_setting(&planned, why))?;
                new_tenants.push(new.clone());
                Arc::new(new)
            };
            guests.insert(name, Guest::prepare(planned, tenant, present, runtime, options).await?);
        }
        let routes = Routes::new(&plan.http, &guests, runtime, options)?;
        Ok(Prepared { plan, stages, guests, routes })
    }

    fn apply(&mut self, Prepared { plan, stages, guests, routes }: Prepared, server: &Server) {
        let mut changed: Vec<_> = stages.names().map(|name| format!("the stage {name}")).collect();
        stages.apply();
        let mut former = std::mem::replace(&mut self.guests, guests);
        for (name, guest) in &self.guests {
            let has_build = former.get(name).is_some_and(|former| Arc::ptr_eq(former.handler(), guest.handler()));
            if has_build {
                former.remove(name);
            }
            if guest.apply_policy() || !has_build {
                changed.push(format!("the guest {name}"));
            }
        }
        server.set_routes(routes);
        let removed = former.keys().filter(|name| !self.guests.contains_key(*name));
        let removed: Vec<_> = removed.map(|name| format!("the guest {name}")).collect();
        self.retired.extend(former);

        let unapplied = self.fixed.changed_in(&plan.fixed);
        self.fixed.add_stages_of(&plan.fixed);
        reload_metrics::applied(unapplied.len());
        if !unapplied.is_empty() {
            output::warn(&format!("these settings need a restart: {}", unapplied.join(", ")));
        }
        let list = |what, all: &[String]| if all.is_empty() { String::new() } else { format!("; {what}: {}", all.join(", ")) };
        output::note(&format!("reloaded the configuration{}{}", list("removed", &removed), list("new or changed", &changed)));
    }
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
