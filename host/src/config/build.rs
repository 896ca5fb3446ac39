//! Turns a parsed configuration file into a [`Config`].

use std::collections::BTreeMap;
use std::convert::identity;
use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::caches::{keyring, near_limits, settings_of_all, settings_of_one, with_encryption};
use super::explain::suggestion;
use super::guests::ConfiguredGuest;
use super::http::{HttpCacheConfig, HttpConfig, HttpRoute, TrustedProxy};
use super::registries::{locate, registries};
use super::store::ConfiguredStore;
use super::units::{OrNone, Size, Time};
use super::{BearerTokens, Config, ConfiguredStage, FixedSettings, ImportsConfig, admin, file, isolation, tenants};
use crate::error::{Error, Invalid};
use crate::guest::{Directory, Grant, Names};
use crate::lock::Quorum;
use crate::names::{Holder, Prefix, check_name};
use crate::oci::Registries;
use crate::runtime::{
    CallLimits, CodeCache, CompileLimits, ComponentDigest, GuestPolicy, INTERPRETER_POOL, Runtime, StageLimits, StageOptions,
    StageSettings, TenantQuotas,
};

/// Why a well-formed configuration cannot be used.
#[derive(Debug, derive_more::From)]
pub(super) enum Refused {
    /// One field is wrong: its name and the problem.
    Field(&'static str, &'static str),
    /// One field does not fit another table: its name and the problem.
    Conflict(&'static str, String),
    /// Something is wrong in this table.
    Table(String, Box<Refused>),
    /// One of the values is invalid.
    #[from]
    Error(Error),
}

impl Refused {
    pub(super) fn within(self, table: impl Into<String>) -> Self {
        Self::Table(table.into(), Box::new(self))
    }
}

/// The paths of the file are relative to `base`.
pub(super) fn build(file: file::File, fixed: FixedSettings, base: &Path) -> Result<Config, Refused> {
    let file::File { store, cache, code, .. } = file;
    let mut registries = registries(file.registries, code.transfer_time, base)?;
    let mut runtime = Runtime::builder()
        .quorum(quorum(&file.lock))
        .near_limits(near_limits(&cache))
        .caches_in_metrics(&cache.in_metrics)
        .tenants_in_metrics(file.metrics.tenants)
        .compile_limits(compile_limits(&code)?)
        .interpreter_pool(code.interpreter_pool.map_or(INTERPRETER_POOL, |size| size.0))
        .trap_unknown_imports(code.trap_unknown_imports)
        .code_cache(code_cache(code, base)?);
    runtime.configured_caches =
        with_encryption(settings_of_all(&cache)?, cache.encryption.as_ref(), base).map_err(|why| why.within("cache"))?;
    let guest_policy = default_policy(&file.guest, base).map_err(|why| why.within("guest"))?;
    let configured = ConfiguredStore::of(&store, base).map_err(|why| why.within("store"))?;
    let lock_store = file.lock_store.map(|store| ConfiguredStore::of_locks(&store, base).map_err(|why| why.within("lock_store")));
    let lock_store = lock_store.transpose()?.map(Box::new);
    if let Some(prefix) = store.prefix {
        Prefix::new(&prefix)?;
        runtime = runtime.prefix(prefix);
    }
    if let Some(holder) = store.holder {
        runtime = runtime.holder(Holder::new(&holder)?);
    }
    for (name, own) in &file.caches {
        let settings = settings_of_one(own, &cache)
            .and_then(|settings| with_encryption(settings, own.encryption.as_ref(), base))
            .map_err(|why| why.within(format!("caches.{name}")))?;
        runtime = runtime.cache_settings(name, settings);
    }
    let mut own_stages = Vec::new();
    let of_platform: Vec<_> = file.stages.iter().filter(|stage| stage.tenant.is_none()).map(|stage| stage.name.clone()).collect();
    for mut stage in file.stages {
        if stage.tenant.is_some() && of_platform.contains(&stage.name) {
            return Err(Refused::Conflict(
                "stage.name",
                format!("is {:?} for a tenant and for the platform: rename one", stage.name),
            ));
        }
        match (stage.tenant.is_some(), stage.shared, stage.by_default) {
            (true, true, _) => return Err(Refused::Field("stage.shared", "has no effect with `tenant`: keep one of them")),
            (false, _, true) => {
                return Err(Refused::Field("stage.by_default", "is for the stage of a `tenant`: name this one under `[cache]`"));
            }
            _ => {}
        }
        match (stage.tenant.take(), configured_stage(stage, &mut registries, base)?) {
            (Some(tenant), stage) => own_stages.push((tenant, stage)),
            (None, stage) => runtime = runtime.stage_with(&stage.name, stage.source(), stage.options.clone()),
        }
    }
    let mut guests = BTreeMap::new();
    for (name, guest) in &file.guests {
        let configured = configured_guest(name, guest, &guest_policy, &mut registries, base);
        guests.insert(name.clone(), configured.map_err(|why| why.within(format!("guests.{name}")))?);
    }
    tenants::share_settings(&mut guests, &file.guests)?;
    let http = http_config(file.http, &guests, base)?;
    let admin = admin::admin(file.admin, &file.plans, &guest_policy, base)?;
    if admin.is_some() {
        admin::check_guests(&guests, &http.routes)?;
    }
    isolation::check_prefixes(&guests, &http.routes)?;
    isolation::check_tokens(&guests)?;
    if guest_policy.keyring.is_some() && !matches!(runtime.configured_caches.encryption, Some(Some(_))) {
        isolation::check_encryption(&guests, &http.routes)?;
        admin.iter().try_for_each(|admin| isolation::check_encryption(&admin.plans, &[]))?;
    }
    isolation::mark_shared_prefixes(&mut guests);
    tenants::complete(&mut guests, own_stages)?;
    Ok(Config {
        runtime: runtime.registries(registries),
        store: configured,
        lock_store,
        guest_policy,
        guests,
        http,
        admin,
        fixed,
    })
}

fn http_config(http: file::Http, guests: &BTreeMap<String, ConfiguredGuest>, base: &Path) -> Result<HttpConfig, Refused> {
    let address = |text: String| text.to_socket_addrs().ok().and_then(|mut found| found.next());
    let unix_socket = http.listen.as_deref().and_then(|text| text.strip_prefix("unix:")).filter(|path| !path.is_empty());
    let unix_socket = unix_socket.map(|path| base.join(path));
    let listen = http.listen.filter(|_| unix_socket.is_none());
    let listen = listen.map(|text| address(text).ok_or(Refused::Field("http.listen", "is no address: write \"127.0.0.1:8080\"")));
    if http.timeout.is_some_and(|time| time.0.is_zero()) {
        return Err(Refused::Field("http.timeout", "is 0, so no handler could respond: give at least \"1ms\""));
    }
    if http.concurrency == Some(0) {
        return Err(Refused::Field("http.concurrency", "is 0, so no request could be answered: give at least 1"));
    }
    if http.idle_timeout.is_some_and(|time| time.0.is_zero()) {
        return Err(Refused::Field("http.idle_timeout", "is 0, so no client could be served: give a time such as \"60s\""));
    }
    let trusted_proxies = http.trusted_proxies.iter().map(|text| text.parse()).collect::<Result<Vec<TrustedProxy>, _>>();
    let trusted_proxies = trusted_proxies.map_err(|why| Refused::from(why).within("http.trusted_proxies"))?;
    let routes = routes(http.routes, guests).map_err(|why| why.within("http.route"))?;
    Ok(HttpConfig {
        listen: listen.transpose()?,
        unix_socket,
        allow_anonymous: http.allow_anonymous,
        timeout: http.timeout.map(|time| time.0),
        max_body: http.max_body.map(|size| size.0),
        concurrency: http.concurrency,
        idle_timeout: http.idle_timeout.map(|time| time.0),
        shutdown_delay: http.shutdown_delay.map(|time| time.0),
        trusted_proxies,
        caches: http.caches.into_iter().map(|(name, cache)| (name, http_cache(cache))).collect(),
        routes,
    })
}

fn routes(given: Vec<file::Route>, guests: &BTreeMap<String, ConfiguredGuest>) -> Result<Vec<HttpRoute>, Refused> {
    let (mut routes, mut places, mut kinds) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for file::Route { host, path, guest, plugin, cache } in given {
        if !guests.contains_key(&guest) {
            let remedy = suggestion(&guest, guests.keys(), "give it a table `[guests.NAME]`");
            let why = format!("there is no such guest: {remedy}");
            return Err(Error::from(Invalid::Config { what: format!("the guest {guest:?}"), why }).into());
        }
        let route = HttpRoute::new(host.as_deref(), path.as_deref(), guest.clone(), cache);
        let mut route = route.map_err(|(field, why)| Refused::Field(field, why))?;
        route.is_plugin = plugin;
        if plugin && route.cache().is_some() {
            return Err(Refused::Field("cache", "keeps no result of a plugin: leave it out, and cache inside the plugin"));
        }
        if kinds.insert(guest.clone(), plugin) == Some(!plugin) {
            return Err(Refused::Field("plugin", "differs between two routes of one guest: give it to both, or to neither"));
        }
        if let Some(other) = places.insert((route.host().map(str::to_owned), route.path()), guest) {
            let what = format!("the guests {other:?} and {:?}", route.guest());
            let why = "have the same host and path: give one of them another".to_owned();
            return Err(Error::from(Invalid::Config { what, why }).into());
        }
        routes.push(route);
    }
    Ok(routes)
}

fn http_cache(cache: file::HttpCache) -> HttpCacheConfig {
    let file::HttpCache { max_body, max_wait, near, client_refresh, cache_status, ignore_parameters } = cache;
    let (max_body, max_wait) = (max_body.map(|size| size.0), max_wait.map(|time| time.0));
    HttpCacheConfig { max_body, max_wait, near, client_refresh, cache_status, ignore_parameters }
}

fn quorum(lock: &file::Lock) -> Quorum {
    match lock.quorum {
        Some(file::Quorum::Off) => Quorum::Off,
        None | Some(file::Quorum::One) => Quorum::One,
        Some(file::Quorum::Majority) => Quorum::Majority,
        Some(file::Quorum::All) => Quorum::All,
        Some(file::Quorum::AtLeast(count)) => Quorum::AtLeast(count),
    }
}

fn configured_stage(stage: file::Stage, registries: &mut Registries, base: &Path) -> Result<ConfiguredStage, Refused> {
    let mut options = StageOptions::default().limits(stage_limits(&stage)?).shared(stage.shared).by_default(stage.by_default);
    options.stated.deadline = stage.deadline.is_some();
    options.stated.memory = stage.memory.is_some();
    options.stated.output = stage.output.is_some();
    options.format = stage.format;
    Ok(ConfiguredStage {
        name: stage.name,
        file: locate(&stage.file, registries, base).map_err(|why| why.within("stage"))?,
        digest: pin("stage.sha256", stage.sha256.as_deref())?,
        options: options.settings(stage_settings(stage.settings, base)),
    })
}

fn stage_limits(stage: &file::Stage) -> Result<StageLimits, Refused> {
    let mut limits = StageLimits::default();
    set_time(&mut limits.deadline, stage.deadline);
    set_time(&mut limits.wait, stage.wait);
    set_size(&mut limits.memory, stage.memory);
    set_size(&mut limits.output, stage.output);
    limits.instances = stage.instances.unwrap_or(limits.instances);
    limits.fresh = stage.fresh.unwrap_or(limits.fresh);
    if limits.instances == 0 {
        return Err(Refused::Field("stage.instances", "is 0: give at least 1"));
    }
    if limits.deadline.is_zero() {
        return Err(Refused::Field("stage.deadline", "is 0: give at least \"1ms\""));
    }
    Ok(limits)
}

fn stage_settings(given: BTreeMap<String, file::Setting>, base: &Path) -> StageSettings {
    given.into_iter().fold(StageSettings::default(), |settings, (name, setting)| match setting {
        file::Setting::Text(text) => settings.text(name, text),
        file::Setting::Integer(number) => settings.text(name, number.to_string()),
        file::Setting::Boolean(truth) => settings.text(name, truth.to_string()),
        file::Setting::File { file } => settings.file(name, base.join(file)),
    })
}

/// The policy of guests that have no table of their own.
fn default_policy(guest: &file::Guest, base: &Path) -> Result<GuestPolicy, Refused> {
    if let Some((field, _)) = guest.named_settings().find(|(_, is_given)| *is_given) {
        return Err(Refused::Field(field, "is for a guest with a name: give it a table `[guests.NAME]`"));
    }
    policy_of("guest", guest, &GuestPolicy::default(), base)
}

fn configured_guest(
    name: &str,
    guest: &file::Guest,
    defaults: &GuestPolicy,
    registries: &mut Registries,
    base: &Path,
) -> Result<ConfiguredGuest, Refused> {
    let component =
        guest.component.as_ref().ok_or(Refused::Field("component", "is missing: name the .wasm file of the guest"))?;
    guest_of("guests", name, guest, locate(component, registries, base)?, defaults, base)
}

/// A table of `[guests]` or `[plans]`.
pub(super) fn guest_of(
    tables: &str,
    name: &str,
    guest: &file::Guest,
    component: PathBuf,
    defaults: &GuestPolicy,
    base: &Path,
) -> Result<ConfiguredGuest, Refused> {
    if guest.world.is_none() && guest.imports.is_some() {
        return Err(Refused::Field("imports", "needs `world`, which says what a plugin can ask the backend: name that WIT"));
    }
    let imports = guest.imports.as_ref().map(|imports| ImportsConfig::of(&imports.url, imports.token.as_ref(), base));
    let table = format!("{tables}.{name}");
    if guest.world.is_none() && guest.world_name.is_some() {
        return Err(Refused::Field("world_name", "has no effect without `world`: name the WIT that has this world"));
    }
    guest.tenant.iter().try_for_each(|tenant| check_name("tenant id", tenant))?;
    Ok(ConfiguredGuest {
        name: name.to_owned(),
        tenant: guest.tenant.as_deref().unwrap_or(name).to_owned(),
        shared_tenant: None,
        stages: Arc::default(),
        digest: pin("sha256", guest.sha256.as_deref())?,
        component,
        policy: policy_of(&table, guest, defaults, base)?,
        imports: imports.transpose().map_err(|why| Refused::Field("imports.url", why))?,
        table,
        tokens: guest.token.as_ref().map(|secret| BearerTokens::of(secret, base)),
        world: guest.world.as_ref().map(|path| (base.join(path), guest.world_name.clone())),
        states_encryption: guest.encryption.is_some(),
    })
}

fn pin(field: &'static str, text: Option<&str>) -> Result<Option<ComponentDigest>, Refused> {
    text.map(str::parse).transpose().map_err(|_| Refused::Field(field, ComponentDigest::MALFORMED))
}

/// Only limits and quotas come from `defaults`. `reuse` does not, because it lets a request find the data of earlier ones.
fn policy_of(table: &str, guest: &file::Guest, defaults: &GuestPolicy, base: &Path) -> Result<GuestPolicy, Refused> {
    if guest.network && !guest.allow.is_empty() {
        return Err(Refused::Field("allow", "has no effect with `network = true`, which allows all hosts: keep one of them"));
    }
    if guest.reuse == Some(0) {
        return Err(Refused::Field("reuse", "is 0, so an instance could serve nothing: give 1 for a new instance each time"));
    }
    let prefix = guest.prefix.clone().unwrap_or_default();
    Prefix::new(&prefix)?;
    let mut policy = GuestPolicy::default()
        .grant(grant(guest, base)?)
        .call_limits(call_limits(guest, defaults.call_limits))
        .prefix(prefix)
        .shared_prefix(guest.shared_prefix == Some(true));
    for host in &guest.allow {
        policy = policy.allow(host.parse()?);
    }
    let env: fn(_, _, _) -> _ = GuestPolicy::env;
    for (field, values, set) in [("env", &guest.env, env), ("config", &guest.config, GuestPolicy::config)] {
        for (name, value) in values {
            match value.read(base) {
                Ok(value) => policy = set(policy, name, value),
                Err(why) => _ = policy.missing_secret.get_or_insert_with(|| (format!("`{table}.{field}.{name}`"), why)),
            }
        }
    }
    policy.keyring = keyring(guest.encryption.as_ref().and_then(|given| given.0.as_ref()), base)?;
    policy.reuse = guest.reuse.unwrap_or(policy.reuse);
    Ok(policy.tenant_quotas(tenant_quotas(&guest.quotas, &defaults.tenant_quotas)?))
}

pub(super) fn tenant_quotas(given: &file::Quotas, default: &TenantQuotas) -> Result<TenantQuotas, Error> {
    let quotas = TenantQuotas {
        write_bytes: limit(given.write_bytes, |budget| budget.0, default.write_bytes),
        requests: limit(given.requests, |budget| budget.0, default.requests),
        requests_at_once: given.requests_at_once.or(default.requests_at_once),
        processor_time: limit(given.processor_time, |budget| budget.0, default.processor_time),
        cores: limit(given.cores, identity, default.cores),
        memory: limit(given.memory, |size| size.0, default.memory),
        calls: limit(given.calls, identity, default.calls),
        wait: given.wait.map_or(default.wait, |time| time.0),
    };
    // The explanation names the table in place of the tenant.
    quotas.check("")?;
    Ok(quotas)
}

fn grant(guest: &file::Guest, base: &Path) -> Result<Grant, Refused> {
    let directory = |directory: &file::Directory| Directory {
        host: base.join(&directory.host),
        guest: directory.guest.clone(),
        write: directory.write,
    };
    Ok(Grant {
        locks: Names::matching(&guest.locks)?,
        lock_classes: Names::matching(&guest.lock_classes)?,
        caches: Names::matching(&guest.caches)?,
        directories: guest.directories.iter().map(directory).collect(),
        network: guest.network,
    })
}

fn call_limits(guest: &file::Guest, mut limits: CallLimits) -> CallLimits {
    if let Some(OrNone(deadline)) = guest.deadline {
        limits = limits.deadline(deadline.map(|time| time.0));
    }
    if let Some(Time(grace)) = guest.disconnect_grace {
        limits = limits.disconnect_grace(grace);
    }
    limits.processor_time = limit(guest.processor_time, |time| time.0, limits.processor_time);
    set_size(&mut limits.memory, guest.memory);
    set_size(&mut limits.call_bytes, guest.call_bytes);
    set_size(&mut limits.bytes, guest.bytes);
    set_size(&mut limits.output, guest.output);
    set_time(&mut limits.max_lease, guest.max_lease);
    set_time(&mut limits.min_retry, guest.min_retry);
    limits.table = guest.table.unwrap_or(limits.table);
    limits.resources = guest.resources.unwrap_or(limits.resources);
    limits.calls = guest.calls.unwrap_or(limits.calls);
    limits.lock_names = guest.lock_names.unwrap_or(limits.lock_names);
    limits.write_bytes(limit(guest.write_bytes, |size| size.0, limits.write_bytes))
}

/// A limit that a table gives, lifts, or leaves at its default.
fn limit<T, U>(given: Option<OrNone<T>>, convert: impl FnOnce(T) -> U, default: Option<U>) -> Option<U> {
    given.map_or(default, |given| given.0.map(convert))
}

fn compile_limits(code: &file::Code) -> Result<CompileLimits, Refused> {
    let mut limits = CompileLimits::default().maps(code.maps).wide_arithmetic(code.wide_arithmetic);
    set_size(&mut limits.size, code.max_size);
    set_time(&mut limits.time, code.compile_time);
    set_size(&mut limits.memory, code.compile_memory);
    set_size(&mut limits.cache_size, code.cache_size);
    if limits.cache_size == 0 {
        return Err(Refused::Field(
            "code.cache_size",
            "is 0, so no code could be kept: give a size, or set `code.cache = false`",
        ));
    }
    if limits.time.is_zero() {
        return Err(Refused::Field("code.compile_time", "is 0, so nothing could be compiled: give a time such as \"2m\""));
    }
    Ok(limits)
}

fn code_cache(code: file::Code, base: &Path) -> Result<CodeCache, Refused> {
    match (code.cache, code.directory) {
        (Some(false), None) => Ok(CodeCache::Off),
        (Some(false), Some(_)) => {
            Err(Refused::Field("code.directory", "has no effect with `code.cache = false`: keep one of them"))
        }
        (_, Some(directory)) => Ok(CodeCache::Directory(base.join(directory))),
        (_, None) => Ok(CodeCache::User),
    }
}

pub(super) fn set_time(field: &mut std::time::Duration, time: Option<Time>) {
    *field = time.map_or(*field, |time| time.0);
}

pub(super) fn set_size(field: &mut u64, size: Option<Size>) {
    *field = size.map_or(*field, |size| size.0);
}

pub(super) fn set_usize(field: &mut usize, size: Option<Size>, name: &'static str) -> Result<(), Refused> {
    if let Some(size) = size {
        *field = usize::try_from(size.0).map_err(|_| Refused::Field(name, "is more than this machine can address"))?;
    }
    Ok(())
}
