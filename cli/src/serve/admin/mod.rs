//! The admin API: a backend adds tenants and uploads their plugins while `serve` runs.
//!
//! Its tenants are apart from the guests of the configuration, and a change of one touches no other.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bellwether::config::{AdminConfig, BearerTokens, FixedSettings};
use bellwether::runtime::Usage;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use parking_lot::{Mutex, RwLock};
use tokio::task::JoinSet;

use self::record::{Folder, Record};
use self::tenant::HostedTenant;
use self::uploads::Uploads;
use super::access::Access;
use super::apps::PATIENCE;
use super::listener::{Address, Listener};
use super::load::{Build, Shared};
use super::plan::{Plan, PlannedGuest};
use super::routes::App;
use crate::failure::{Failure, status};
use crate::metrics::GuestStates;
use crate::output;

mod changes;
mod record;
mod requests;
mod tenant;
mod uploads;

pub(crate) const DOCUMENT: &str = include_str!("openapi.json");

/// The longest id of a tenant, and the longest name of a plugin or a stage.
const MAX_NAME: usize = 128;

/// What the configuration says about the API.
pub(super) struct AdminSettings {
    config: AdminConfig,
    access: Access,
    plans: BTreeMap<String, PlannedGuest>,
    /// The ids and the tokens of the configuration's own tenants, and the tokens of this API. No tenant of the API can have them.
    reserved: (HashSet<String>, HashSet<[u8; 32]>),
    /// It has the names of the platform's stages.
    fixed: FixedSettings,
}

pub(super) struct Admin {
    listen: Address,
    folder: Folder,
    context: RwLock<Arc<Context>>,
    tenants: RwLock<BTreeMap<String, Arc<HostedTenant>>>,
    /// The tenant that each token opens.
    tokens: Mutex<HashMap<[u8; 32], String>>,
    uploads: Uploads,
    /// The final usage of the last tenants that were removed, so that a repeated removal has the same answer.
    removed: Mutex<VecDeque<(String, Usage)>>,
}

/// What a reload replaces.
struct Context {
    settings: AdminSettings,
    shared: Shared,
}

fn refuse(why: String) -> Result<(), Failure> {
    Err(Failure::new(status::CONFIG, why))
}

/// A name is part of a path, of a file's name and of a prefix in the store.
fn is_name(text: &str) -> bool {
    text.len() <= MAX_NAME
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// The tenant and the plugin that the path of a call names.
pub(super) fn plugin_at(path: &str) -> Option<(&str, &str)> {
    let mut parts = path.strip_prefix('/')?.strip_prefix(AdminConfig::PATH)?.strip_prefix('/')?.split('/');
    Some((parts.next()?, parts.next().unwrap_or_default()))
}

impl AdminSettings {
    /// A plan with a missing secret is an error of the file, because it concerns many tenants.
    pub(super) fn of(plan: &Plan) -> Result<Option<Self>, Failure> {
        let Some((config, plans)) = plan.admin.clone() else { return Ok(None) };
        let wrong = |setting: &str, why: &str| Failure::new(status::CONFIG, format!("`admin.{setting}`: {why}"));
        Address::parse(&config.listen).map_err(|why| wrong("listen", &why))?;
        plans.values().try_for_each(PlannedGuest::check_secrets)?;
        let own = config.tokens.clone().map_err(|why| wrong("token", &why))?;
        let of_guests = plan.guests.values().filter_map(|guest| guest.tokens.as_ref().ok()?.as_ref());
        let mut tokens: HashSet<_> = of_guests.flat_map(|tokens| &tokens.0).copied().collect();
        if !own.iter().flat_map(|own| &own.0).collect::<HashSet<_>>().into_iter().all(|token| tokens.insert(*token)) {
            return Err(wrong("token", "also opens a guest: give the API tokens of its own"));
        }
        let access = own.map_or(Access::NoBrowser { needs_local_host: false }, Access::Token);
        Ok(Some(Self {
            config,
            access,
            plans,
            reserved: (plan.guests.values().map(|guest| guest.tenant.clone()).collect(), tokens),
            fixed: plan.fixed.clone(),
        }))
    }

    /// Refuses what a reload would refuse, for the tenants in a folder that another process may be using.
    pub(super) fn check_folder(&self) -> Result<(), Failure> {
        Folder::peek(&self.config.directory)
            .try_for_each(|record| self.check_apart(&record.id, &tokens_of(&record).0).and_then(|()| self.check_serves(&record)))
    }

    /// Refuses a guest that has the id of a tenant, or one of its tokens.
    fn check_apart(&self, id: &str, tokens: &[[u8; 32]]) -> Result<(), Failure> {
        if self.reserved.0.contains(id) {
            return refuse(format!("{id} is a tenant of the admin API: give the guest of the configuration another name"));
        }
        if tokens.iter().any(|token| self.reserved.1.contains(token)) {
            return refuse(format!("a token of the configuration also opens the tenant {id}: give each its own"));
        }
        Ok(())
    }

    /// Refuses settings with which a tenant would not be served after a start.
    fn check_serves(&self, Record { id, plan, stages, .. }: &Record) -> Result<(), Failure> {
        if !self.plans.contains_key(plan) {
            return refuse(format!("`plans.{plan}` is missing, and the tenant {id} has it: first give that tenant another plan"));
        }
        match stages.keys().find(|name| self.fixed.has_stage(name)) {
            Some(name) => refuse(format!("the tenant {id} has its own stage {name}: give the platform's stage another name")),
            None => Ok(()),
        }
    }

    pub(super) async fn check_worlds(&self) -> Result<(), Failure> {
        for plan in self.plans.values() {
            plan.read_world().await?;
        }
        Ok(())
    }
}

impl Admin {
    /// Reads its tenants, and waits for their builds for as long as those make progress.
    pub(super) async fn start(settings: AdminSettings, shared: Shared) -> Result<Arc<Self>, Failure> {
        let (listen, folder) =
            (Address::parse(&settings.config.listen).map_err(Failure::usage)?, Folder::open(&settings.config.directory)?);
        let records = folder.read()?;
        for record in &records {
            settings.check_apart(&record.id, &tokens_of(record).0)?;
            // This concerns only its tenant, whose plan and stages the API can change.
            settings.check_serves(record).unwrap_or_else(|why| output::warn(&why.to_string()));
        }
        let context = RwLock::new(Arc::new(Context { settings, shared }));
        let (tenants, tokens, uploads, removed) = Default::default();
        let admin = Arc::new(Self { listen, folder, context, tenants, tokens, uploads, removed });
        let mut loads = JoinSet::new();
        for record in records {
            admin.tokens.lock().extend(record.tokens.iter().map(|token| (*token.0.as_bytes(), record.id.clone())));
            let tenant = admin.entry(&record.id);
            tenant.accept(&admin, record);
            loads.spawn(tenant.refresh(Arc::clone(&admin)));
        }
        while let Ok(Some(_)) = tokio::time::timeout(PATIENCE, loads.join_next()).await {}
        loads.detach_all();
        Ok(admin)
    }

    pub(super) fn bind(self: &Arc<Self>) -> Result<Listener, Failure> {
        let cannot = |why: std::io::Error| {
            Failure::system(&format!("cannot listen on {}", self.listen), &format!("{why}: give `admin.listen` another address"))
        };
        let listener = Listener::bind(&self.listen).map_err(cannot)?;
        output::note(&format!("the admin API is at {}", listener.url().map_err(cannot)?));
        Ok(listener)
    }

    /// Refuses a reload that would take from a tenant its plan, or give its id or token to a guest.
    pub(super) fn check(&self, edited: Option<&AdminSettings>) -> Result<(), Failure> {
        let Some(edited) = edited else { return refuse("the removal of `[admin]` needs a restart".to_owned()) };
        let running = self.context();
        if matches!((&self.listen, &edited.access), (Address::Tcp(_), Access::NoBrowser { .. })) {
            return refuse("`admin.token` is missing, and the API listens on TCP until a restart".to_owned());
        }
        for (name, plan) in &edited.plans {
            let covers = |former: &PlannedGuest| former.policy.grant.caches.covers(&plan.policy.grant.caches);
            plan.hold
                .clone()
                .filter(|_| running.settings.plans.get(name).is_some_and(|former| !covers(former)))
                .map_or(Ok(()), Err)?;
        }
        for record in self.all().iter().filter_map(|tenant| tenant.record()) {
            edited.check_apart(&record.id, &[]).and_then(|()| edited.check_serves(&record))?;
        }
        // These include the tokens of records that are being written.
        self.tokens.lock().iter().try_for_each(|(token, id)| edited.check_apart(id, &[*token]))
    }

    /// Gives all tenants their edited plans at once. The future loads their builds, and returns what has failed.
    pub(super) fn apply(self: &Arc<Self>, settings: AdminSettings, shared: Shared) -> impl Future<Output = Vec<String>> + use<> {
        *self.context.write() = Arc::new(Context { settings, shared });
        let loads = self.all().into_iter().map(|tenant| {
            tenant.follow_plan(self);
            tokio::spawn(tenant.refresh(Arc::clone(self)))
        });
        join_all(loads).map(|ends| ends.into_iter().flatten().flatten().collect())
    }

    /// The route of a tenant's plugin.
    pub(super) fn app(&self, tenant: &str, plugin: &str) -> Option<Arc<App>> {
        self.tenants.read().get(tenant)?.app(plugin)
    }

    pub(super) fn for_metrics(&self) -> GuestStates {
        self.apps().map(|app| (Arc::clone(&app.name), app.slot.for_metrics())).collect()
    }

    pub(super) fn builds(&self) -> Vec<Arc<Build>> {
        self.apps().filter_map(|app| app.slot.build()).collect()
    }

    fn apps(&self) -> impl Iterator<Item = Arc<App>> {
        self.all().into_iter().flat_map(|tenant| tenant.apps())
    }

    fn context(&self) -> Arc<Context> {
        Arc::clone(&self.context.read())
    }

    fn all(&self) -> Vec<Arc<HostedTenant>> {
        self.tenants.read().values().cloned().collect()
    }

    /// The place of a tenant, which may not exist yet.
    fn entry(&self, id: &str) -> Arc<HostedTenant> {
        Arc::clone(self.tenants.write().entry(id.to_owned()).or_insert_with(|| HostedTenant::new(id)))
    }
}

fn tokens_of(record: &Record) -> BearerTokens {
    BearerTokens(record.tokens.iter().map(|token| *token.0.as_bytes()).collect())
}
