//! The changes that the admin API makes. Each is on the disk before it is served and answered, and each can be repeated.

use std::sync::Arc;

use bellwether::runtime::{ComponentDigest, FetchedComponent, GuestPolicy};
use futures_util::future::{OptionFuture, join_all};
use http::StatusCode;
use serde_json::{Value, json};

use super::Admin;
use super::record::{Digest, Folder, Record, StageRecord};
use super::requests::Refusal;
use super::tenant::{HostedTenant, Plugin, show_stage, show_usage};
use crate::failure::Failure;
use crate::output;
use crate::serve::load::{Origin, Read};

/// The most plugins of one tenant.
const MAX_PLUGINS: usize = 64;

/// For how many removed tenants the usage is kept.
const REMEMBERED: usize = 1024;

/// The format of a new stage without one. With a name, each later build has to read what the present one writes.
const FIRST_FORMAT: &str = "1";

/// The options of a stage. It keeps those that are not given.
pub(super) struct StageChoices {
    pub(super) format: Option<String>,
    pub(super) by_default: Option<bool>,
}

fn unknown(id: &str) -> Refusal {
    Refusal::new(StatusCode::NOT_FOUND, format!("the admin API has no tenant {id}: add it with `PUT /tenants/{id}`"))
}

fn conflict(why: impl Into<String>) -> Refusal {
    Refusal::new(StatusCode::CONFLICT, why)
}

impl Admin {
    pub(super) fn find(&self, id: &str) -> Result<Arc<HostedTenant>, Refusal> {
        self.tenants.read().get(id).filter(|tenant| tenant.plan().is_some()).cloned().ok_or_else(|| unknown(id))
    }

    pub(super) fn show(&self, id: &str) -> Result<Value, Refusal> {
        self.tenants.read().get(id).cloned().and_then(|tenant| tenant.show()).ok_or_else(|| unknown(id))
    }

    /// Adds a tenant, or sets its plan and tokens. Without `tokens`, it keeps those that it has.
    pub(super) async fn put_tenant(
        self: &Arc<Self>,
        id: &str,
        plan: String,
        tokens: Option<Vec<String>>,
    ) -> Result<Value, Refusal> {
        let digests = tokens.map(|tokens| tokens.iter().map(|token| Digest(ComponentDigest::of(token.as_bytes()))).collect());
        let present = self.find(id).ok().filter(|tenant| tenant.plan().is_some_and(|former| former != plan));
        let loading = OptionFuture::from(present.as_ref().map(|tenant| tenant.loading.lock())).await;
        // A build that stayed although it does not fit would keep imports that the plan withdraws.
        if let Some(tenant) = present.as_ref().filter(|_| self.context().settings.plans.contains_key(&plan))
            && let Some(why) = tenant.misfit(self, &plan).await
        {
            return Err(conflict(why));
        }
        let (shown, moved) = self
            .with_entry(id, async |tenant| {
                let (context, former) = (self.context(), tenant.record());
                let Some(planned) = context.settings.plans.get(&plan) else {
                    let known = context.settings.plans.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
                    return Err(conflict(format!("the configuration has no plan {plan:?}: name one of [{known}]")));
                };
                let moved = former.as_ref().is_some_and(|former| former.plan != plan).then(|| Arc::clone(tenant));
                planned.hold.clone().filter(|_| moved.is_some()).map_or(Ok(()), Err)?;
                let mut record = former.clone().unwrap_or_else(|| Record::new(id));
                (record.plan, record.tokens) = (plan, digests.unwrap_or(record.tokens));
                if former.is_none() {
                    if tenant.exists() {
                        return Err(conflict(format!("the removal of {id} has failed: repeat it first")));
                    }
                    self.on_disk(id, Folder::check_absent).await?;
                    tenant.set_handle(self.add_to_runtime(id, planned.policy.clone())?);
                    self.removed.lock().retain(|(other, _)| other != id);
                }
                let changed = self.commit_tokens(tenant, former.as_ref(), record).await;
                if let (Err(_), None, Ok(handle)) = (&changed, &former, tenant.handle()) {
                    tenant.forget();
                    handle.remove().await;
                }
                changed.map(|()| (tenant.show().unwrap_or_default(), moved))
            })
            .await?;
        drop(loading);
        let Some(tenant) = moved else { return Ok(shown) };
        Arc::clone(&tenant).refresh(Arc::clone(self)).await;
        Ok(tenant.show().unwrap_or(shown))
    }

    /// No token opens two tenants, not even while a record is written.
    async fn commit_tokens(
        self: &Arc<Self>,
        tenant: &HostedTenant,
        former: Option<&Record>,
        record: Record,
    ) -> Result<(), Refusal> {
        let (former, new) = (former.map_or_default(|former| former.tokens.clone()), record.tokens.clone());
        {
            let (mut owners, reserved) = (self.tokens.lock(), &self.context().settings.reserved.1);
            let is_taken =
                |token: &[u8; 32]| reserved.contains(token) || owners.get(token).is_some_and(|owner| *owner != tenant.id);
            if new.iter().any(|token| is_taken(token.0.as_bytes())) {
                return Err(conflict("a token also opens another tenant, or this API: give each tenant tokens of its own"));
            }
            owners.extend(new.iter().map(|token| (*token.0.as_bytes(), tenant.id.clone())));
        }
        let committed = self.commit(tenant, record).await;
        let (kept, other) = if committed.is_ok() { (new, former) } else { (former, new) };
        self.release_tokens(other.iter().filter(|token| !kept.contains(token)));
        committed.map(drop)
    }

    fn release_tokens<'a>(&self, tokens: impl Iterator<Item = &'a Digest>) {
        let mut owners = self.tokens.lock();
        tokens.for_each(|token| _ = owners.remove(token.0.as_bytes()));
    }

    fn add_to_runtime(&self, id: &str, policy: GuestPolicy) -> Result<bellwether::Tenant, Refusal> {
        let context = self.context();
        if context.settings.reserved.0.contains(id) {
            return Err(conflict(format!(
                "{id} is a tenant of the configuration, which this API cannot change: choose another id"
            )));
        }
        context.shared.runtime.tenant(id, policy).map_err(|why| conflict(why.to_string()))
    }

    /// Removes a tenant after its last call. Its data can also be deleted after it is gone.
    ///
    /// The record goes last. So a tenant whose data may be left is still there, and no new one takes that data over.
    pub(super) async fn remove_tenant(self: &Arc<Self>, id: &str, deletes_data: bool) -> Result<Value, Refusal> {
        self.with_entry(id, async |tenant| {
            let (plugins, handle) = tenant.leave();
            join_all(plugins.into_iter().map(Plugin::retire)).await;
            let handle = match handle {
                Some(handle) => handle,
                None => self.add_to_runtime(id, GuestPolicy::default())?,
            };
            let usage = handle.remove().await;
            let deleted = if deletes_data { handle.delete_data().await.map_err(Failure::from)? } else { 0 };
            self.on_disk(id, Folder::remove).await?;
            let mut removed = self.removed.lock();
            if let Some(record) = tenant.forget() {
                self.release_tokens(record.tokens.iter());
                removed.push_front((id.to_owned(), usage));
                removed.truncate(REMEMBERED);
                output::note(&format!("removed the tenant {id}"));
            }
            let usage = removed.iter().find(|(other, _)| other == id).map_or_default(|(_, usage)| *usage);
            Ok(json!({ "usage": show_usage(&usage), "deleted_entries": deleted }))
        })
        .await
    }

    /// Runs a change that can add or remove a tenant.
    async fn with_entry<T>(
        &self,
        id: &str,
        change: impl AsyncFnOnce(&Arc<HostedTenant>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        loop {
            let tenant = self.entry(id);
            let _writing = tenant.writing.lock().await;
            // A removal before this change has taken the entry out.
            if self.tenants.read().get(id).is_some_and(|present| Arc::ptr_eq(present, &tenant)) {
                let changed = change(&tenant).await;
                if !tenant.exists() {
                    self.tenants.write().remove(id);
                }
                return changed;
            }
        }
    }

    /// Answers when the build serves.
    pub(super) async fn put_plugin(
        self: &Arc<Self>,
        id: &str,
        name: &str,
        component: FetchedComponent,
    ) -> Result<Value, Refusal> {
        let (tenant, digest) = (self.find(id)?, Digest(component.digest()));
        let _loading = tenant.loading.lock().await;
        if tenant.record().is_some_and(|record| record.plugins.len() >= MAX_PLUGINS && !record.plugins.contains_key(name)) {
            return Err(conflict(format!("a tenant can have {MAX_PLUGINS} plugins: remove one first")));
        }
        loop {
            let (plan, context) = (tenant.plan().ok_or_else(|| unknown(id))?, self.context());
            let attempt = tenant.load(self, &plan, name, digest, Some(Read::new(Origin::default(), component.clone()))).await;
            let _writing = tenant.writing.lock().await;
            let mut record = tenant.record().ok_or_else(|| unknown(id))?;
            // The build was tried under a plan that the tenant no longer has. If only the files of a world have changed, the reload
            // tries it again afterwards.
            let plans = context.settings.plans.get(&record.plan).zip(self.context().settings.plans.get(&record.plan).cloned());
            if plan != record.plan || plans.is_some_and(|(tried, present)| !tried.loads_like(&present)) {
                continue;
            }
            attempt.result.as_ref().map_err(Refusal::of_build)?;
            self.write_build(id, &component).await?;
            record.plugins.insert(name.to_owned(), digest);
            self.commit(&tenant, record).await?;
            tenant.serve(name, attempt);
            output::note(&format!("the plugin {id}/{name} has the build {}", String::from(digest)));
            self.tidy(&tenant).await;
            return Ok(json!({ "name": name, "digest": digest, "state": "serving", "error": null }));
        }
    }

    /// Answers after the plugin's last call.
    pub(super) async fn remove_plugin(self: &Arc<Self>, id: &str, name: &str) -> Result<(), Refusal> {
        let tenant = self.find(id)?;
        // Until that call, so that a repeated request waits too.
        let _loading = tenant.loading.lock().await;
        let gone = {
            let _writing = tenant.writing.lock().await;
            let mut record = tenant.record().ok_or_else(|| unknown(id))?;
            record.plugins.remove(name);
            let gone = self.commit(&tenant, record).await?;
            self.tidy(&tenant).await;
            gone
        };
        join_all(gone.into_iter().map(Plugin::retire)).await;
        Ok(())
    }

    /// Adds, replaces or removes a stage. A stage has to load before its record is written, and is taken back if that fails.
    pub(super) async fn set_stage(
        self: &Arc<Self>,
        id: &str,
        name: &str,
        upload: Option<(StageChoices, FetchedComponent)>,
    ) -> Result<Option<Value>, Refusal> {
        let tenant = self.find(id)?;
        let loading = tenant.loading.lock().await;
        let former = tenant.record().and_then(|mut record| record.stages.remove(name));
        let stage = upload.as_ref().map(|(StageChoices { format, by_default }, component)| StageRecord {
            digest: Digest(component.digest()),
            format: format.as_ref().or(former.as_ref().map(|it| &it.format)).map_or(FIRST_FORMAT, String::as_str).to_owned(),
            by_default: by_default.unwrap_or(former.is_some_and(|it| it.by_default)),
        });
        let edited = || {
            let mut record = tenant.record().ok_or_else(|| unknown(id))?;
            match &stage {
                Some(stage) => record.stages.insert(name.to_owned(), stage.clone()),
                None => record.stages.remove(name),
            };
            Ok::<_, Refusal>(record)
        };
        let changed = async {
            if let Some((_, component)) = &upload {
                let _writing = tenant.writing.lock().await;
                tenant.handle()?;
                self.write_build(id, component).await?;
            }
            let loaded = tenant.load_stages(self, &edited()?).await;
            let _writing = tenant.writing.lock().await;
            let record = edited()?;
            if let Some((_, why)) = loaded.faults.iter().find(|(what, _)| *what == crate::serve::stages::title(name, id)) {
                return Err(Refusal::of_build(why));
            }
            self.commit(&tenant, record).await.map(drop)
        };
        let changed = changed.await;
        {
            let _writing = tenant.writing.lock().await;
            self.tidy(&tenant).await;
        }
        drop(loading);
        // This takes a refused stage back, and loads the plugins that have waited for a good one.
        tenant.refresh(Arc::clone(self)).await;
        changed.map(|()| stage.map(|stage| show_stage(name, &stage, None)))
    }

    /// Writes a record, and serves by it. The caller holds `writing`.
    async fn commit(self: &Arc<Self>, tenant: &HostedTenant, record: Record) -> Result<Vec<Plugin>, Refusal> {
        if tenant.record().as_ref() != Some(&record) {
            let written = record.clone();
            self.on_disk(&tenant.id, move |folder, _| folder.write(&written)).await?;
        }
        Ok(tenant.accept(self, record))
    }

    async fn write_build(self: &Arc<Self>, id: &str, component: &FetchedComponent) -> Result<(), Failure> {
        let component = component.clone();
        self.on_disk(id, move |folder, id| folder.write_build(id, Digest(component.digest()), component.bytes())).await
    }

    /// The caller holds `loading` and `writing`.
    async fn tidy(self: &Arc<Self>, tenant: &HostedTenant) {
        if let Some(record) = tenant.record() {
            let admin = Arc::clone(self);
            let _ = tokio::task::spawn_blocking(move || admin.folder.tidy(&record)).await;
        }
    }

    async fn on_disk(
        self: &Arc<Self>,
        id: &str,
        work: impl FnOnce(&Folder, &str) -> Result<(), Failure> + Send + 'static,
    ) -> Result<(), Failure> {
        let (admin, id) = (Arc::clone(self), id.to_owned());
        let done = tokio::task::spawn_blocking(move || work(&admin.folder, &id)).await;
        done.map_err(|why| Failure::system("cannot write the folder of tenants", &why))?
    }
}
