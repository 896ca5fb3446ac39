//! All guests that are served, from the start through each reload.
//!
//! A configuration is applied in two steps. The first reads no component: it accepts or refuses the file as a whole, and changes
//! tokens, rights and routes at once. In the second, each guest loads its build on a task of its own, so its fault or its delay stays
//! with that guest. A start and a check take the same steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::{Config, FixedSettings, HttpConfig};
use bellwether::{Runtime, Tenant};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::task::{Id, JoinSet};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::admin::{Admin, AdminSettings};
use super::guest::Guest;
use super::listener::Address;
use super::load::{Attempt, Read, Shared};
use super::next_start::{self, NextStart};
use super::plan::{Plan, PlannedGuest};
use super::reload_report::{self, Report};
use super::routes::Routes;
use super::server::Server;
use super::slot::Slot;
use super::stages::{self, LoadedStages, StageLoad};
use super::tenants::{PlannedTenants, Tenants};
use super::watch::Change;
use super::{Options, capacity, pending_encryption, plugin, reload_metrics, store, systemd};
use crate::debugging::{self, Debugger};
use crate::failure::Failure;
use crate::output;
use crate::settings::{NamedStores, Settings};
use crate::signals::Reloads;

/// How often retired guests and former builds are looked at.
pub(super) const SWEEP: Duration = Duration::from_millis(100);

/// The size of the pool, which all guests share. It takes a seventh of the mappings that Linux gives a process.
const POOLED_INSTANCES: u32 = 512;

/// How long a start waits for the next build, once one is served.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

pub(super) struct Apps<'a> {
    settings: &'a Settings,
    options: &'a Options,
    shared: Shared,
    /// As it was at the start.
    pub(super) listen: Address,
    /// `None` in a check, whose caller judges the stores.
    stores: Option<NamedStores>,
    /// Whether the component of the command line was a plugin at the start.
    is_plugin: bool,
    fixed: FixedSettings,
    /// The same settings as the last reload has found them.
    last_read: FixedSettings,
    next_start: Option<NextStart>,
    http: HttpConfig,
    admin: Option<Arc<Admin>>,
    /// The plans of that API at the start.
    plans: BTreeMap<String, PlannedGuest>,
    tenants: Tenants,
    guests: BTreeMap<String, Guest>,
    /// Guests that a reload has taken out, until their requests have ended.
    retired: Vec<(String, Guest)>,
    /// The guests whose former builds still have requests.
    replaced: BTreeSet<String>,
    jobs: JoinSet<Event>,
    /// How many of the jobs load stages or the admin API's plugins, or remove a tenant.
    other_jobs: usize,
    /// `None` unless a start or a reload is under way.
    report: Option<Report>,
    /// Until the start has ended, failures are kept here and not logged.
    start_faults: Option<Vec<Failure>>,
}

/// The end of a job.
pub(super) enum Event {
    Loaded(String, Box<Attempt>),
    Changed(String, Box<Change>),
    Stages(Arc<LoadedStages>),
    /// The tenants of the admin API have their edited plans, except for these plugins and stages.
    AdminTenants(Vec<String>),
    /// A tenant was removed after this guest.
    Removed(String, Arc<Tenant>),
}

/// A configuration that only has to be applied.
struct Accepted {
    plan: Plan,
    tenants: PlannedTenants,
    slots: BTreeMap<String, Arc<Slot>>,
    admin: Option<AdminSettings>,
}

impl<'a> Apps<'a> {
    /// Opens the runtime, and loads the guests. Fails if there are guests, and none loads.
    pub(super) async fn start(settings: &'a Settings, options: &'a Options) -> Result<(Self, Routes), Failure> {
        let config = settings.read_config()?;
        let mut plan = Plan::new(settings, config.as_ref(), options, false)?;
        let runtime = settings.runtime_for(config, &options.stages, POOLED_INSTANCES).await?;
        if options.explain {
            Debugger::start(&runtime, debugging::Options::for_server())?;
        }
        let mut read = None;
        if let Some(guest) = plan.guests.values().next().filter(|_| options.component.is_some()) {
            read = Some(Read::of(guest, &runtime).await.map_err(|why| guest.blame(why))?);
        }
        let is_plugin = read.as_ref().is_some_and(|read| plugin::is_plugin(&read.component));
        if is_plugin {
            plan.take_component_for_plugin(options)?;
        }
        let mut apps = Self { stores: Some(plan.stores), is_plugin, ..Self::new(settings, options, runtime, &plan) };
        let (routes, admin) = apps.load(plan, read, Some(PATIENCE)).await?;
        if let Some(settings) = admin {
            apps.admin = Some(Admin::start(settings, apps.shared.clone()).await?);
        }
        let faults = apps.start_faults.take().unwrap_or_default();
        if apps.admin.is_none() && apps.guests.values().all(|guest| guest.slot.build().is_none()) {
            first_of(faults)?;
        } else {
            for why in &faults {
                warn_of(why, false);
            }
        }
        if apps.guests.is_empty() && apps.admin.is_none() {
            output::note("the configuration has no `[[http.route]]`, so each request gets 404 until a reload adds one");
        }
        if apps.may_use_locks() {
            store::warn_of_refused_locks(apps.runtime()).await;
        }
        reload_metrics::start();
        Ok((apps, routes))
    }

    /// The same without a store, for a runtime that serves nothing. Fails if any guest does.
    pub(super) async fn try_start(settings: &'a Settings, config: Config, options: &'a Options) -> Result<Self, Failure> {
        let plan = Plan::new(settings, Some(&config), options, false)?;
        let mut apps = Self::new(settings, options, settings.trial_runtime(Some(config), &options.stages).await?, &plan);
        if let (_, Some(admin)) = apps.load(plan, None, None).await? {
            admin.check_folder()?;
            admin.check_worlds().await?;
        }
        first_of(apps.start_faults.take().unwrap_or_default())?;
        Ok(apps)
    }

    /// Only the first step of that.
    pub(super) async fn try_file(
        settings: &'a Settings,
        config: Config,
        options: &'a Options,
        stores: NamedStores,
    ) -> Result<(), Failure> {
        let plan = Plan::new(settings, Some(&config), options, false)?;
        let apps = Self::new(settings, options, settings.trial_runtime(Some(config), &options.stages).await?, &plan);
        let (accepted, _) = Self { stores: Some(stores), ..apps }.accept(plan).await?;
        accepted.admin.as_ref().map_or(Ok(()), AdminSettings::check_folder)
    }

    fn new(settings: &'a Settings, options: &'a Options, runtime: Runtime, plan: &Plan) -> Self {
        let permits = Arc::new(Semaphore::new(capacity::loads()));
        Self {
            settings,
            options,
            shared: Shared { runtime, permits, platform_stages: stages::none(), next_start: None },
            listen: options.listen.clone().unwrap_or_else(|| Address::of_config(&plan.http)),
            stores: None,
            is_plugin: false,
            fixed: plan.fixed.clone(),
            last_read: plan.fixed.clone(),
            next_start: None,
            http: plan.http.clone(),
            admin: None,
            plans: plan.admin.clone().map_or_default(|(_, plans)| plans),
            tenants: Tenants::default(),
            guests: BTreeMap::new(),
            retired: Vec::new(),
            replaced: BTreeSet::new(),
            jobs: JoinSet::new(),
            other_jobs: 0,
            report: None,
            start_faults: Some(Vec::new()),
        }
    }

    pub(super) fn runtime(&self) -> &Runtime {
        &self.shared.runtime
    }

    pub(super) fn admin(&self) -> Option<&Arc<Admin>> {
        self.admin.as_ref()
    }

    /// Refuses guests that need another store than these.
    pub(super) fn check_stores(&self, named: NamedStores) -> Result<(), Failure> {
        store::check(named, self.plans.iter(), &HttpConfig::default(), &self.listen)?;
        store::check(named, self.guests.iter().map(|(name, guest)| (name, &*guest.plan)), &self.http, &self.listen)
    }

    /// Whether a guest may use locks. That includes those which the admin API can add.
    pub(super) fn may_use_locks(&self) -> bool {
        let with_store = self.guests.values().filter(|guest| guest.slot.build().is_some_and(|build| build.may_use_store));
        with_store.map(|guest| &*guest.plan).chain(self.plans.values()).any(|plan| !plan.policy.grant.locks.is_empty())
    }

    /// Applies the first plan, and waits for its builds. With `patience`, slow ones go on loading while others are served.
    async fn load(
        &mut self,
        plan: Plan,
        read: Option<Read>,
        patience: Option<Duration>,
    ) -> Result<(Routes, Option<AdminSettings>), Failure> {
        let (mut accepted, routes) = self.accept(plan).await?;
        let admin = accepted.admin.take();
        self.apply(accepted, read);
        let mut serves_one = false;
        while self.other_jobs > 0 || self.report.as_ref().is_some_and(|report| !report.is_complete()) {
            let limit = patience.filter(|_| serves_one).unwrap_or(Duration::MAX);
            let Ok(Some(ended)) = timeout(limit, self.jobs.join_next_with_id()).await else { break };
            if let Ok((task, event)) = ended {
                self.handle(task, event);
            }
            serves_one = self.report.as_ref().is_some_and(|report| !report.changed_guests.is_empty());
        }
        self.report.take().iter_mut().for_each(Report::note_delay);
        Ok((routes, admin))
    }

    /// Reloads on each request to do so, and serves the builds that have loaded. Returns when the terminal is closed.
    pub(super) async fn follow(&mut self, server: &Server, reloads: &mut Reloads) {
        let mut sweeps = interval(SWEEP);
        sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let has_work = self.report.is_some() || !self.retired.is_empty() || !self.replaced.is_empty();
            tokio::select! {
                biased;
                is_reload = reloads.next() => if is_reload { Box::pin(self.reload(server)).await } else { return },
                _ = sweeps.tick(), if has_work => self.sweep(),
                Some(ended) = self.jobs.join_next_with_id() => if let Ok((task, event)) = ended {
                    self.handle(task, event);
                },
            }
            self.report.iter_mut().for_each(Report::note_delay);
            if let Some(report) = self.report.take_if(|report| self.other_jobs == 0 && report.is_complete()) {
                report.publish();
            }
        }
    }

    /// Ends all loads. Requests that wait for one get 503.
    pub(super) fn stop_loading(&mut self) {
        self.guests.values_mut().for_each(Guest::stop_loading);
    }

    /// Waits until no guest handles a request.
    pub(super) async fn wait_idle(&self) {
        let all = self.guests.values().chain(self.retired.iter().map(|(_, guest)| guest));
        let all = all.flat_map(Guest::builds).chain(self.admin.iter().flat_map(|admin| admin.builds()));
        join_all(all.map(async |build| build.handler.wait_idle().await)).await;
    }

    async fn reload(&mut self, server: &Server) {
        systemd::reloading();
        self.sweep();
        match self.read().await {
            Ok((accepted, routes, stages)) => {
                self.shared.platform_stages = stages.clone();
                self.await_stages(stages);
                self.apply(accepted, None);
                server.set_routes(routes);
                self.sweep();
            }
            Err(why) => reload_report::refuse(&why),
        }
    }

    /// Reads and checks the configuration. The load of the platform's stages has not begun.
    async fn read(&mut self) -> Result<(Accepted, Routes, StageLoad), Failure> {
        let (settings, options) = (self.settings, self.options);
        let config = settings.read_config()?;
        let mut plan = Plan::new(settings, config.as_ref(), options, self.is_plugin)?;
        // Only its stages are used, so the variables that an edited file names for its store need not exist.
        let builder =
            options.stages.choose(settings.with_options(config.map_or_else(Runtime::builder, Config::into_builder_in_memory)))?;
        let unapplied = next_start::unapplied(&self.fixed, &plan.fixed);
        if !unapplied.is_empty() {
            let next = NextStart::of(&plan.fixed, self.next_start.as_ref(), settings, options).await?;
            store::check(plan.stores, &plan.guests, &plan.http, &self.listen)?;
            store::check_plans(plan.stores, &plan, &self.listen)?;
            let caches = [self.runtime().caches(), next.runtime.caches()];
            pending_encryption::check(&unapplied, &caches, &self.guests, &self.http, &mut plan)?;
            self.next_start = Some(next);
        }
        let (accepted, routes) = self.accept(plan).await.map_err(|why| match unapplied.join(", ").as_str() {
            "" => why,
            names => Failure::new(why.status(), format!("{why} (tried without the settings that need a restart: {names})")),
        })?;
        Ok((accepted, routes, stages::of_platform(self.shared.platform_stages.clone(), self.runtime().clone(), builder)))
    }

    /// Changes nothing that is served.
    async fn accept(&self, mut plan: Plan) -> Result<(Accepted, Routes), Failure> {
        if let Some(named) = self.stores {
            store::check(named, &plan.guests, &plan.http, &self.listen)?;
            store::check_plans(named, &plan, &self.listen)?;
            store::mark_component(named, &mut plan, &self.listen);
        }
        let admin = AdminSettings::of(&plan)?;
        self.admin.iter().try_for_each(|running| running.check(admin.as_ref()))?;
        let tenants = self.tenants.prepare(&mut plan, self.runtime(), self.start_faults.is_some()).await?;
        let slots = plan.guests.iter_mut().map(|(name, planned)| {
            let present = self.guests.get(name).filter(|guest| guest.can_follow(planned));
            planned.former_imports = present.and_then(|guest| guest.plan.usable_imports().cloned());
            (name.clone(), present.map_or_else(Slot::new, |guest| Arc::clone(&guest.slot)))
        });
        let slots = slots.collect();
        match Routes::new(&plan, &slots, &tenants, self.runtime(), &self.listen, self.options) {
            Ok(routes) => Ok((Accepted { plan, tenants, slots, admin }, routes)),
            Err(why) => {
                tenants.discard().await;
                Err(why)
            }
        }
    }

    /// `read` is the component of the command line.
    fn apply(&mut self, Accepted { plan, mut tenants, slots, admin }: Accepted, mut read: Option<Read>) {
        let mut report = self.report.take().unwrap_or_else(Report::new);
        self.note_settings(&plan, &mut report);
        if let Some((running, settings)) = self.admin.as_ref().zip(admin) {
            self.other_jobs += 1;
            self.jobs.spawn(running.apply(settings, self.shared.clone()).map(Event::AdminTenants));
        }
        for stages in self.tenants.apply(&mut tenants, &plan) {
            self.await_stages(stages);
        }
        let (mut former, mut faults) = (std::mem::take(&mut self.guests), Vec::new());
        // The faults of an earlier reload are found again if they are still there.
        report.failed.clear();
        report.loading.clear();
        for ((name, planned), slot) in plan.guests.into_iter().zip(slots.into_values()) {
            let planned = Arc::new(planned);
            let present = former.extract_if(name.clone()..=name.clone(), |_, guest| guest.can_follow(&planned)).next();
            let mut guest = present.map_or_else(|| Guest::new(Arc::clone(&planned), slot), |(_, guest)| guest);
            let has_new_tokens = std::mem::replace(&mut guest.plan, Arc::clone(&planned)).tokens != planned.tokens;
            let tenant = self.tenants.get(&planned.tenant);
            let (has_new_rights, applied) = match tenant {
                Some(tenant) => guest.apply_rights(&tenant.handle),
                None => (false, tenants.faults.get(&planned.tenant).cloned().map_or(Ok(()), Err)),
            };
            report.changed_guests.extend((has_new_rights || has_new_tokens).then(|| name.clone()));
            report.ending.remove(&name);
            report.removed.remove(&reload_report::guest(&name));
            match (applied, tenant) {
                (Ok(()), Some(tenant)) => {
                    guest.load(&name, read.take(), tenant.stages.clone(), &self.shared, &mut self.jobs);
                    report.loading.insert(name.clone());
                }
                (applied, _) => faults.extend(applied.err().map(|why| (name.clone(), why))),
            }
            self.guests.insert(name, guest);
        }
        for (name, mut guest) in former {
            guest.stop_loading();
            report.changed_guests.remove(&name);
            report.ending.extend((!self.guests.contains_key(&name)).then(|| name.clone()));
            self.retired.push((name, guest));
        }
        self.report = Some(report);
        for (name, why) in faults {
            self.fail(&name, why);
        }
    }

    /// Takes note of the settings outside the tables of guests.
    fn note_settings(&mut self, plan: &Plan, report: &mut Report) {
        let last_read = std::mem::replace(&mut self.last_read, plan.fixed.clone());
        report.changed.extend(last_read.changed_in(&plan.fixed).into_iter().filter(|name| next_start::is_of_registries(name)));
        report.unapplied = next_start::unapplied(&self.fixed, &plan.fixed);
        reload_metrics::need_restart(report.unapplied.len());
        if !report.unapplied.is_empty() {
            output::warn(&format!("these settings need a restart: {}", report.unapplied.join(", ")));
        }
        let has_new_code = report.unapplied.iter().any(|name| name.starts_with("code."));
        self.shared.next_start = self.next_start.clone().filter(|_| has_new_code).map(|next| (next.number, next.runtime));
        let mut http = plan.http.clone();
        (http.listen, http.unix_socket) = (self.http.listen, self.http.unix_socket.clone());
        report.has_new_http |= std::mem::replace(&mut self.http, http) != self.http;
    }

    fn await_stages(&mut self, load: StageLoad) {
        self.other_jobs += 1;
        self.jobs.spawn(async move { Event::Stages(load.await) });
    }

    fn handle(&mut self, task: Id, event: Event) {
        match event {
            Event::Loaded(name, attempt) => {
                if let Some(is_outdated) = self.guests.get_mut(&name).and_then(|guest| guest.end_job(task)) {
                    self.finish(&name, *attempt, is_outdated);
                }
            }
            Event::Changed(name, change) => {
                if self.guests.get_mut(&name).and_then(|guest| guest.end_job(task)).is_some() {
                    match *change {
                        Change::File => self.load_again(&name, None),
                        Change::Pulled(read) => self.load_again(&name, Some(read)),
                        Change::Refused(attempt) => self.finish(&name, attempt, false),
                    }
                }
            }
            Event::Stages(stages) => self.finish_stages(&stages),
            Event::AdminTenants(failed) => {
                self.other_jobs -= 1;
                if let Some(report) = &mut self.report {
                    report.failed.extend(failed);
                }
            }
            Event::Removed(name, tenant) => {
                self.other_jobs -= 1;
                self.tenants.forget(&tenant);
                self.note_removal(&name);
            }
        }
    }

    fn load_again(&mut self, name: &str, read: Option<Read>) {
        if let Some(guest) = self.guests.get_mut(name)
            && let Some(tenant) = self.tenants.get(&guest.plan.tenant)
        {
            guest.load(name, read, tenant.stages.clone(), &self.shared, &mut self.jobs);
        }
    }

    /// A load that `is_outdated` is followed by one for the present plan, which has little to do if nothing has changed.
    fn finish(&mut self, name: &str, attempt: Attempt, is_outdated: bool) {
        let Some(guest) = self.guests.get_mut(name) else { return };
        let (had_build, ended) = (guest.slot.build().is_some(), guest.finish(attempt));
        let report = self.report.as_mut().filter(|report| report.loading.contains(name));
        match (&ended, report) {
            (Ok((true, _) | (_, true)), Some(report)) => _ = report.changed_guests.insert(name.to_owned()),
            (Ok((true, _)), None) => {
                output::note(&format!("loaded {}{}", guest.plan.file.display(), if had_build { " again" } else { "" }));
            }
            _ => {}
        }
        self.replaced.extend(guest.sweep().then(|| name.to_owned()));
        if is_outdated {
            return self.load_again(name, None);
        }
        if let Err(why) = ended {
            self.fail(name, why);
        }
        if let Some(report) = &mut self.report {
            report.loading.remove(name);
        }
        if let Some(guest) = self.guests.get_mut(name).filter(|_| self.options.watch) {
            guest.watch(name, &self.shared, &mut self.jobs);
        }
    }

    fn fail(&mut self, name: &str, why: Failure) {
        let Some(guest) = self.guests.get_mut(name) else { return };
        guest.stop_loading();
        guest.slot.fail();
        if let Some(report) = &mut self.report {
            report.failed.insert(reload_report::guest(name));
        }
        let why = guest.plan.blame(why);
        match &mut self.start_faults {
            Some(faults) => faults.push(why),
            None => warn_of(&why, guest.slot.build().is_some() && guest.plan.tokens.is_ok()),
        }
    }

    fn finish_stages(&mut self, stages: &LoadedStages) {
        self.other_jobs -= 1;
        if self.shared.platform_stages.peek().is_some_and(|loaded| loaded.faults.is_empty()) {
            self.fixed.add_stages_of(&self.last_read);
        }
        for (what, why) in &stages.faults {
            let why = Failure::new(why.status(), format!("cannot load {what}: {why}"));
            match &mut self.start_faults {
                Some(faults) => faults.push(why),
                None => output::warn(&why.to_string()),
            }
        }
        if let Some(report) = &mut self.report {
            report.changed.extend(stages.changed.iter().cloned());
            report.removed.extend(stages.removed.iter().cloned());
            report.failed.extend(stages.faults.iter().map(|(what, _)| what.clone()));
        }
    }

    /// Drops the builds and guests whose requests have ended, and removes a tenant with its last guest.
    fn sweep(&mut self) {
        self.replaced.retain(|name| self.guests.get_mut(name).is_some_and(Guest::sweep));
        for (name, guest) in self.retired.extract_if(.., |(_, guest)| guest.is_unused()).collect::<Vec<_>>() {
            let id = guest.tenant().map(|tenant| tenant.id().to_owned());
            drop(guest);
            let Some(tenant) = id.and_then(|id| self.tenants.take_unused(&id)) else {
                self.note_removal(&name);
                continue;
            };
            self.other_jobs += 1;
            self.jobs.spawn(async move {
                tenant.remove().await;
                Event::Removed(name, tenant)
            });
        }
    }

    fn note_removal(&mut self, name: &str) {
        if self.guests.contains_key(name) || self.retired.iter().any(|(other, _)| other == name) {
            return;
        }
        match self.report.as_mut().filter(|report| report.ending.contains(name)) {
            Some(report) => {
                report.ending.remove(name);
                report.removed.insert(reload_report::guest(name));
            }
            None => output::note(&format!("removed: {}", reload_report::guest(name))),
        }
    }
}

fn warn_of(fault: &Failure, is_served: bool) {
    output::warn(&if is_served { format!("the former build goes on: {fault}") } else { format!("requests get 503: {fault}") });
}

/// Returns the first fault, and logs the others.
fn first_of(faults: Vec<Failure>) -> Result<(), Failure> {
    let mut faults = faults.into_iter();
    let first = faults.next();
    faults.for_each(|why| output::warn(&why.to_string()));
    first.map_or(Ok(()), Err)
}
