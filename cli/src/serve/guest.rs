//! A guest that is served: its rights, which follow the configuration at once, and its build, which follows when it has loaded.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bellwether::Tenant;
use bellwether::error::Error;
use bellwether::runtime::GuestPolicy;
use futures_util::FutureExt as _;
use tokio::task::{AbortHandle, Id, JoinSet};

use super::apps::Event;
use super::file_version::FileVersion;
use super::load::{Attempt, Build, Load, Origin, Read, Shared, is_missing};
use super::plan::PlannedGuest;
use super::slot::Slot;
use super::stages::StageLoad;
use super::watch;
use crate::failure::{Failure, status};

pub(super) struct Guest {
    pub(super) plan: Arc<PlannedGuest>,
    /// Shared with the routes to it.
    pub(super) slot: Arc<Slot>,
    /// `None` until its tenant could be added.
    rights: Option<Rights>,
    last: Option<Attempt>,
    /// Builds that were replaced, until their requests have ended.
    former: Vec<Arc<Build>>,
    job: Option<Job>,
}

struct Rights {
    /// Keeps the tenant served.
    tenant: Arc<Tenant>,
    /// The same tenant with this guest's policy.
    handle: Tenant,
    given: GuestPolicy,
}

/// A load, or the wait for a change. Dropping it ends that.
struct Job {
    task: AbortHandle,
    /// The plan and the file that a load has begun with.
    load: Option<(Arc<PlannedGuest>, Option<FileVersion>)>,
}

impl Drop for Job {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Guest {
    pub(super) fn new(plan: Arc<PlannedGuest>, slot: Arc<Slot>) -> Self {
        Self { plan, slot, rights: None, last: None, former: Vec::new(), job: None }
    }

    /// Whether it can take a new plan. Its build belongs to one tenant, and is of one kind.
    pub(super) fn can_follow(&self, plan: &PlannedGuest) -> bool {
        (&self.plan.tenant, self.plan.is_plugin) == (&plan.tenant, plan.is_plugin)
    }

    /// Applies as much of its plan as needs no build. Returns whether its policy has changed, and why it must load nothing.
    pub(super) fn apply_rights(&mut self, tenant: &Arc<Tenant>) -> (bool, Result<(), Failure>) {
        let has_build = self.slot.build().is_some();
        let (policy, fault) = usable(&self.plan, self.rights.as_ref().filter(|_| has_build).map(|rights| &rights.given));
        let is_new = self.rights.as_ref().is_none_or(|rights| rights.given != policy);
        let applied = match &mut self.rights {
            _ if !is_new => Ok(()),
            Some(rights) if has_build => rights.set(policy),
            // A new handle accepts a directory that is mounted later.
            rights => tenant.with_own_policy(policy.clone()).map(|handle| {
                *rights = Some(Rights { tenant: Arc::clone(tenant), handle, given: policy });
                self.job = None;
            }),
        };
        (is_new && has_build, fault.and(applied.map_err(Failure::from)))
    }

    /// Begins a load, unless one for the same file and settings is under way. A slow build would otherwise start again with each reload.
    pub(super) fn load(&mut self, name: &str, read: Option<Read>, stages: StageLoad, shared: &Shared, jobs: &mut JoinSet<Event>) {
        let (version, Some(rights)) = (FileVersion::of(&self.plan.file), &self.rights) else { return };
        let running = self.job.as_ref().and_then(|job| job.load.as_ref());
        if running.is_some_and(|(plan, of_load)| *of_load == version && plan.loads_like(&self.plan)) {
            return;
        }
        let load = Load {
            shared: shared.clone(),
            plan: Arc::clone(&self.plan),
            tenant: rights.handle.clone(),
            tenant_stages: stages,
            present: self.slot.build(),
            last: self.last.clone(),
        };
        let (name, plan) = (name.to_owned(), Arc::clone(&self.plan));
        let task = jobs.spawn(async move {
            let crashed = |_| Attempt::failed(Origin::of(&plan), Failure::new(status::SYSTEM, "its load has crashed"));
            Event::Loaded(name, Box::new(AssertUnwindSafe(load.run(read)).catch_unwind().await.unwrap_or_else(crashed)))
        });
        self.slot.set_loading(true);
        self.job = Some(Job { task, load: Some((Arc::clone(&self.plan), version)) });
    }

    /// Waits for the next change of its component.
    pub(super) fn watch(&mut self, name: &str, shared: &Shared, jobs: &mut JoinSet<Event>) {
        let known = self.last.as_ref().map_or_default(|last| last.origin.clone());
        let (name, plan, runtime) = (name.to_owned(), Arc::clone(&self.plan), shared.runtime.clone());
        let task = jobs.spawn(async move { Event::Changed(name, Box::new(watch::next_change(&plan, known, &runtime).await)) });
        self.job = Some(Job { task, load: None });
    }

    /// Takes note that a task has ended. `None` if that is no longer its job. True if it was a load for an earlier plan, whose world or
    /// tag may have changed since.
    pub(super) fn end_job(&mut self, task: Id) -> Option<bool> {
        let job = self.job.take_if(|job| job.task.id() == task)?;
        Some(job.load.as_ref().is_some_and(|(plan, _)| !Arc::ptr_eq(plan, &self.plan)))
    }

    /// Serves the result of a load. Returns whether that has changed the build, and whether it has changed the policy.
    pub(super) fn finish(&mut self, attempt: Attempt) -> Result<(bool, bool), Failure> {
        let build = self.last.insert(attempt).result.clone()?;
        let lowered = self.rights.as_mut().filter(|rights| rights.given != self.plan.policy);
        let has_new_limits = lowered.map(|rights| rights.set(self.plan.policy.clone())).transpose()?.is_some();
        let former = self.slot.serve(Arc::clone(&build));
        let is_new = former.as_ref().is_none_or(|former| !Arc::ptr_eq(former, &build));
        if is_new {
            self.former.extend(former);
            build.api.iter().for_each(|api| api.log(&self.plan));
        }
        Ok((is_new, has_new_limits))
    }

    /// Ends its job. Requests that wait for a first build get 503.
    pub(super) fn stop_loading(&mut self) {
        self.job = None;
        self.slot.set_loading(false);
    }

    /// Drops the former builds whose requests have ended. Returns whether some are left.
    pub(super) fn sweep(&mut self) -> bool {
        self.former.retain(|build| Arc::strong_count(build) > 1 || !is_idle(build));
        !self.former.is_empty()
    }

    /// Whether its last request has ended, and no route can give it another.
    pub(super) fn is_unused(&self) -> bool {
        Arc::strong_count(&self.slot) == 1 && self.builds().all(|build| is_idle(&build))
    }

    pub(super) fn builds(&self) -> impl Iterator<Item = Arc<Build>> {
        self.slot.build().into_iter().chain(self.former.iter().cloned())
    }

    pub(super) fn tenant(&self) -> Option<&Arc<Tenant>> {
        self.rights.as_ref().map(|rights| &rights.tenant)
    }
}

impl Rights {
    fn set(&mut self, policy: GuestPolicy) -> Result<(), Error> {
        self.handle.set_policy(policy.clone())?;
        self.given = policy;
        Ok(())
    }
}

fn is_idle(build: &Build) -> bool {
    build.handler.wait_idle().now_or_never().is_some()
}

/// The part of a planned policy that can apply now, and the first fault of the rest. `former` is the policy of a build that is served.
/// No right stays that the plan withdraws.
fn usable(plan: &PlannedGuest, former: Option<&GuestPolicy>) -> (GuestPolicy, Result<(), Failure>) {
    let (mut policy, mut fault) = (plan.policy.clone(), plan.check_secrets());
    if policy.check_secrets().is_err() {
        policy = policy.with_values_of(former.unwrap_or(&GuestPolicy::default()));
    }
    let Some(former) = former else { return (policy, fault) };
    for missing in policy.grant.directories.extract_if(.., |it| !former.grant.directories.contains(it) && is_missing(it)) {
        let why = format!("{} has {}, which is no directory: create it first", plan.setting("directory"), missing.host.display());
        fault = fault.and(Err(Failure::new(status::CONFIG, why)));
    }
    // A build has to start within lower limits before they apply. Otherwise "64KiB" for "64MiB" would end a working guest.
    let (limits, of_former) = (policy.get_call_limits(), former.get_call_limits());
    (policy.call_limits(limits.memory(limits.memory.max(of_former.memory)).table(limits.table.max(of_former.table))), fault)
}
