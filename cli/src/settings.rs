//! The options of every command: store, configuration, prefix.

use std::path::{Path, PathBuf};

use bellwether::cache::Inventory;
use bellwether::config::{Config, ConfiguredGuest, ConfiguredOwners, HttpConfig};
use bellwether::error::{Error, Invalid};
use bellwether::guest::Grant;
use bellwether::oci::Reference;
use bellwether::runtime::{
    CallLimits, CompileLimits, ComponentDigest, ComponentInfo, ComponentSource, FetchedComponent, GuestPolicy, TenantQuotas,
};
use bellwether::store::StoreBuilder;
use bellwether::store::address::{Credentials, CredentialsProvider, password_of};
use bellwether::{Runtime, RuntimeBuilder, Tenant};
use clap::{ArgAction, Args};

use crate::failure::{Failure, status};
use crate::output::{self, LogFormat};
use crate::stages::{self, Stages};
use crate::{registries, traces};

/// A name of a cache or lock, to try the settings with.
pub(crate) const PROBE: &str = "probe";

/// The heading of [`Settings`] in the help.
const EVERYWHERE: &str = "Options of every command";

/// The options of [`Settings`] that can come from the environment, with their variables.
pub(crate) const VARIABLES: [(&str, &str); 9] = [
    ("lock_store", "BELLWETHER_LOCK_STORE"),
    ("lock_password_file", "BELLWETHER_LOCK_PASSWORD_FILE"),
    ("allow_lock_eviction", "BELLWETHER_ALLOW_LOCK_EVICTION"),
    ("store", "BELLWETHER_STORE"),
    ("password_file", "BELLWETHER_PASSWORD_FILE"),
    ("prefix", PREFIX),
    ("config", "BELLWETHER_CONFIG"),
    ("log_format", "BELLWETHER_LOG_FORMAT"),
    ("guest_priority", "BELLWETHER_GUEST_PRIORITY"),
];

const PREFIX: &str = "BELLWETHER_PREFIX";

/// The variable with the store's password. There is no option for it, as all users of a machine can read the arguments of its programs.
const PASSWORD: &str = "BELLWETHER_PASSWORD";
const LOCK_PASSWORD: &str = "BELLWETHER_LOCK_PASSWORD";

/// The options of every command.
#[derive(Debug, Default, Args)]
pub(crate) struct Settings {
    /// The store of locks and caches, for example `redis://localhost`; `bellwether --help` lists all forms.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "URL", env = "BELLWETHER_STORE", hide_env_values = true)]
    store: Option<String>,

    /// The file with the store's password, if the URL has none. `BELLWETHER_PASSWORD` can have the password itself.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FILE", env = "BELLWETHER_PASSWORD_FILE")]
    password_file: Option<PathBuf>,

    /// A store for locks alone. All programs that share locks need the same one. --store does not replace that of the configuration.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "URL", env = "BELLWETHER_LOCK_STORE")]
    #[arg(hide_env_values = true, hide_short_help = true)]
    lock_store: Option<String>,

    /// As --password-file, for the store for locks alone. `BELLWETHER_LOCK_PASSWORD` can have the password itself.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FILE", env = "BELLWETHER_LOCK_PASSWORD_FILE")]
    #[arg(hide_short_help = true)]
    lock_password_file: Option<PathBuf>,

    /// Grants locks on a server that may delete them when its memory is full. A second caller can then get a lock that is held.
    #[arg(long, global = true, help_heading = EVERYWHERE, env = "BELLWETHER_ALLOW_LOCK_EVICTION")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new(), hide_short_help = true)]
    allow_lock_eviction: bool,

    /// The prefix of all names in the store. Overrides the configuration.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "TEXT", env = PREFIX)]
    prefix: Option<String>,

    /// The configuration: store, stages, limits, and what guests may use.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FILE", env = "BELLWETHER_CONFIG")]
    config: Option<PathBuf>,

    /// Loads guests even if they import what this program does not have. They trap if they call it.
    #[arg(long, global = true, help_heading = EVERYWHERE, hide_short_help = true)]
    trap_unknown_imports: bool,

    /// The priority of guests that compute, and of their compiler.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "PRIORITY", env = "BELLWETHER_GUEST_PRIORITY")]
    #[arg(value_enum, default_value_t, hide_short_help = true)]
    pub(crate) guest_priority: Priority,

    /// Logs more to stderr; -vv logs details, -vvv everything.
    #[arg(short, long, global = true, help_heading = EVERYWHERE, action = ArgAction::Count)]
    pub(crate) verbose: u8,

    /// The format of the log on stderr, and of the access log.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FORMAT", env = "BELLWETHER_LOG_FORMAT")]
    #[arg(value_enum, default_value_t, hide_short_help = true)]
    pub(crate) log_format: LogFormat,
}

/// The values of `--guest-priority`.
#[derive(Debug, Clone, Copy, Default, clap::ValueEnum)]
pub(crate) enum Priority {
    /// Other threads and processes come first.
    #[default]
    Low,
    /// For a machine that other processes keep busy, where guests would starve.
    Normal,
}

impl From<Priority> for bellwether::runtime::GuestPriority {
    fn from(priority: Priority) -> Self {
        match priority {
            Priority::Low => Self::Low,
            Priority::Normal => Self::Normal,
        }
    }
}

/// Whether somebody has chosen the stores. Otherwise they are in memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NamedStores {
    pub(crate) of_locks: bool,
    pub(crate) of_caches: bool,
}

impl Settings {
    /// The runtime for a guest. Without a store it keeps everything in memory. A guest starts even if its store cannot be reached yet, as it
    /// may not need the store at once.
    ///
    /// # Errors
    /// For an invalid configuration, component or store.
    pub(crate) async fn runtime(&self, stages: &Stages) -> Result<Runtime, Failure> {
        Box::pin(self.runtime_of_guests(self.read_config()?, stages, 0, |store| store.lazy(true))).await
    }

    /// The runtime for a server, with a pool for this many instances. It needs a store at once only if that has `lazy = false`.
    ///
    /// # Errors
    /// As [`Settings::runtime`].
    pub(crate) async fn runtime_for(&self, config: Option<Config>, stages: &Stages, instances: u32) -> Result<Runtime, Failure> {
        self.runtime_of_guests(config, stages, instances, StoreBuilder::lazy_by_default).await
    }

    /// The same in memory, to try a configuration. It needs neither the stores nor their passwords.
    ///
    /// # Errors
    /// As [`Settings::runtime`].
    pub(crate) async fn trial_runtime(&self, config: Option<Config>, stages: &Stages) -> Result<Runtime, Failure> {
        let config = config.map(|config| self.with_addresses(config));
        config.iter().try_for_each(Config::check_keys)?;
        config.iter().try_for_each(|config| self.check_stores(config))?;
        self.build(self.builder(config, stages)?.pooled_instances(0), stages).await
    }

    /// Checks the addresses and timeouts of a configuration's stores, without a connection.
    ///
    /// # Errors
    /// For the first that is invalid.
    pub(crate) fn check_stores(&self, config: &Config) -> Result<(), Failure> {
        config.check_stores().map_err(|why| self.blame(&Stages::default(), why))
    }

    /// The runtime for a command that works only on caches, and the caches that its prefix and its `guest` mean. A command that `is_for_all`
    /// tenants gets the stages of all.
    ///
    /// # Errors
    /// As [`Settings::runtime`], and for a store in memory, as that begins empty and ends with the command.
    pub(crate) async fn shared_caches(
        &self,
        guest: Option<&str>,
        stages: &Stages,
        is_for_all: bool,
    ) -> Result<(Runtime, Inventory), Failure> {
        let config = self.read_config()?.map(|config| self.with_addresses(config));
        let owners =
            guest.map(|guest| owners_with(config.as_ref(), guest)).transpose()?.or_else(|| config.as_ref().map(Config::owners));
        let store = self.store(config.as_ref())?;
        let runtime =
            self.build(self.builder(config, stages)?.store(shared(store, GIVE_STORE)?).pooled_instances(0), stages).await?;
        let inventory = match owners {
            Some(owners) => Box::pin(owners.inventory(&runtime, inherited_prefix().as_deref(), guest, is_for_all)).await?,
            None => runtime.inventory(),
        };
        Ok((runtime, inventory))
    }

    /// The tenant of a guest on the shared stores, for a command that reads none of its values.
    ///
    /// # Errors
    /// As [`Settings::shared_caches`].
    pub(crate) async fn shared_tenant(&self, guest: &str) -> Result<Tenant, Failure> {
        let (config, stages) = (self.read_config()?.map(|config| self.with_addresses(config)), &Stages::default());
        let owners = owners_with(config.as_ref(), guest)?;
        let (prefix, id, policy) = owners.locate(self.prefix.as_deref(), inherited_prefix().as_deref(), guest)?;
        let (store, lock_store) = (shared(self.store(config.as_ref())?, GIVE_STORE)?, self.lock_store(config.as_ref())?);
        let builder = self.builder(config, stages)?.prefix(prefix).store(store).pooled_instances(0);
        let runtime = self.build(lock_store.into_iter().fold(builder, RuntimeBuilder::lock_store), stages).await?;
        Ok(runtime.tenant(id, policy.tenant_quotas(TenantQuotas::default()))?)
    }

    /// The runtime for a command that works only on locks. With a `guest`, these are the locks of its tenant.
    ///
    /// # Errors
    /// As [`Settings::shared_caches`].
    pub(crate) async fn shared_locks(&self, guest: Option<&str>) -> Result<Runtime, Failure> {
        self.runtime_of_locks(guest, |store| store).await
    }

    /// The same for a command that waits for a store that is not up yet.
    ///
    /// # Errors
    /// As [`Settings::shared_locks`], but not for a store that cannot be reached.
    pub(crate) async fn lazy_locks(&self, guest: Option<&str>) -> Result<Runtime, Failure> {
        self.runtime_of_locks(guest, |store| store.lazy(true)).await
    }

    /// The store in which a server would have its locks. The configuration comes from [`Settings::with_addresses`].
    ///
    /// # Errors
    /// If its password cannot be read.
    pub(crate) fn store_of_locks(&self, config: &Config) -> Result<StoreBuilder, Failure> {
        self.lock_store(Some(config))?.map_or_else(|| self.store(Some(config)), Ok)
    }

    /// The stores that the options, the environment or a configuration name.
    pub(crate) fn named_stores(&self, config: Option<&Config>) -> NamedStores {
        let of_caches = self.store.is_some() || config.is_some_and(Config::has_store);
        NamedStores { of_locks: of_caches || self.lock_store.is_some() || config.is_some_and(Config::has_lock_store), of_caches }
    }

    /// The file of the configuration.
    pub(crate) fn config(&self) -> Option<&PathBuf> {
        self.config.as_ref()
    }

    /// What that file says now.
    ///
    /// # Errors
    /// For an invalid configuration.
    pub(crate) fn read_config(&self) -> Result<Option<Config>, Failure> {
        self.config.as_deref().map(load).transpose()
    }

    /// The table `[http]` of the configuration.
    ///
    /// # Errors
    /// For an invalid configuration.
    pub(crate) fn http(&self) -> Result<HttpConfig, Failure> {
        self.config.as_ref().map_or_else(|| Ok(HttpConfig::default()), |file| Ok(load(file)?.http().clone()))
    }

    /// The guest with this name in the configuration, if it has one.
    ///
    /// # Errors
    /// For an invalid configuration, and for a name that is neither there nor that of a file.
    pub(crate) fn guest(&self, name: &Path) -> Result<Option<ConfiguredGuest>, Failure> {
        self.guest_in(self.read_config()?.as_ref(), name)
    }

    /// The same for a configuration that has been read.
    ///
    /// # Errors
    /// As [`Settings::guest`].
    pub(crate) fn guest_in(&self, config: Option<&Config>, name: &Path) -> Result<Option<ConfiguredGuest>, Failure> {
        let (Some(file), Some(config), Some(text)) = (&self.config, config, name.to_str()) else { return Ok(None) };
        match (config.guest(text).is_none() && !name.exists()).then(|| config.similar_guest(text)).flatten() {
            Some(similar) => {
                let why = format!("there is no component {text}: did you mean the guest {similar:?} in {}?", file.display());
                Err(Failure::new(status::NOT_FOUND, why))
            }
            None => Ok(config.guest(text).cloned()),
        }
    }

    /// The tenant of a guest, with its stages, and with the policy of the configuration as `extend` changes it.
    ///
    /// # Errors
    /// For an invalid configuration.
    pub(crate) async fn tenant(
        &self,
        runtime: &Runtime,
        component: &Path,
        configured: Option<&ConfiguredGuest>,
        extend: impl FnOnce(GuestPolicy) -> GuestPolicy,
    ) -> Result<Tenant, Failure> {
        let policy = extend(policy_of(self.read_config()?.as_ref(), configured));
        // A listed tenant would have default quotas, and its id in every warning.
        let Some(guest) = configured else { return Ok(runtime.unlisted_tenant(&component.display().to_string(), policy)?) };
        let tenant = runtime.tenant(guest.tenant_id(), policy)?;
        for stage in guest.stages() {
            stage.load(&tenant).await?;
        }
        Ok(tenant)
    }

    /// The settings of the runtime without its store, and the guests of the configuration.
    ///
    /// # Errors
    /// For an invalid configuration.
    pub(crate) fn components(&self) -> Result<(RuntimeBuilder, Vec<ConfiguredGuest>), Failure> {
        let Some(file) = &self.config else { return Ok((self.with_options(Runtime::builder()), Vec::new())) };
        let config = load(file)?;
        let guests = config.guests().cloned().collect();
        Ok((self.with_options(config.into_builder_in_memory()), guests))
    }

    /// The component in a file or a registry.
    ///
    /// # Errors
    /// If it cannot be read or pulled, or has another digest than `pin`.
    pub(crate) async fn fetch(&self, component: &Path, pin: Option<ComponentDigest>) -> Result<FetchedComponent, Failure> {
        stages::check(component)?;
        // An invalid configuration is reported later, if the command needs it for more than the limit of a file.
        let builder = match self.components() {
            Err(_) if !Reference::is_meant_by(component) => Runtime::builder(),
            found => found?.0,
        };
        Ok(builder.fetch(ComponentSource::from(component).pin(pin)).await?)
    }

    /// The same for a command that compiles nothing, so that `max_size` does not apply to a file.
    ///
    /// # Errors
    /// As [`Settings::fetch`].
    pub(crate) async fn fetch_any_size(&self, component: &Path) -> Result<FetchedComponent, Failure> {
        if Reference::is_meant_by(component) {
            return self.fetch(component, None).await;
        }
        stages::check(component)?;
        Ok(Runtime::builder().compile_limits(CompileLimits::default().size(u64::MAX)).fetch(component).await?)
    }

    /// The options to check a file with. Those that override its settings would hide their faults.
    pub(crate) fn for_checking(&self, file: PathBuf) -> Self {
        Self { config: Some(file), trap_unknown_imports: self.trap_unknown_imports, ..Self::default() }
    }

    async fn runtime_of_guests(
        &self,
        config: Option<Config>,
        stages: &Stages,
        instances: u32,
        adjust: fn(StoreBuilder) -> StoreBuilder,
    ) -> Result<Runtime, Failure> {
        let config = config.map(|config| self.with_addresses(config));
        config.iter().try_for_each(Config::check_keys)?;
        let (store, lock_store) = (self.store(config.as_ref())?, self.lock_store(config.as_ref())?);
        let mut builder = self.builder(config, stages)?.store(adjust(store));
        if let Some(store) = lock_store {
            builder = builder.lock_store(adjust(store));
        }
        match Box::pin(builder.pooled_instances(instances).build()).await {
            // A lazy store would have waited for this to pass.
            Err(why @ Error::Unavailable(_)) if why.is_transient() && why.registry().is_none() => {
                let remedy = "the configuration has `lazy = false` for this store: remove that line to start while it is down";
                Err(Failure::new(status::UNAVAILABLE, format!("{why}; {remedy}")))
            }
            built => self.checked(built, stages),
        }
    }

    async fn runtime_of_locks(&self, guest: Option<&str>, adjust: fn(StoreBuilder) -> StoreBuilder) -> Result<Runtime, Failure> {
        let (config, stages) = (self.read_config()?.map(|config| self.with_addresses(config)), &Stages::default());
        let store = match self.lock_store(config.as_ref())? {
            Some(store) => shared(store, "give --lock-store redis://HOST")?,
            None => shared(self.store(config.as_ref())?, GIVE_STORE)?,
        };
        let prefix = guest.map(|guest| {
            let owners = owners_with(config.as_ref(), guest)?;
            let (of_store, _, policy) = owners.locate(self.prefix.as_deref(), inherited_prefix().as_deref(), guest)?;
            Ok::<_, Failure>(of_store + &policy.prefix)
        });
        let builder = prefix.transpose()?.into_iter().fold(self.builder(config, stages)?, RuntimeBuilder::prefix);
        self.build(builder.lock_store(adjust(store)).pooled_instances(0), stages).await
    }

    async fn build(&self, builder: RuntimeBuilder, stages: &Stages) -> Result<Runtime, Failure> {
        self.checked(Box::pin(builder.build()).await, stages)
    }

    fn checked(&self, built: Result<Runtime, Error>, stages: &Stages) -> Result<Runtime, Failure> {
        let runtime = built.map_err(|why| self.blame(stages, why))?;
        // These calls send nothing to the store. They find errors that every name of a cache or lock would cause, while it is known which
        // setting causes them.
        match runtime.caches().cache(PROBE).open() {
            Err(Error::Invalid(Invalid::UnknownStage { kind, name, .. })) if stages.file_of(kind).is_some() => {
                return Err(stages.wrong_kind(&runtime, kind, &name));
            }
            Err(why) => return Err(self.blame(stages, why)),
            Ok(_) => {}
        }
        match runtime.locks().lock(PROBE).check() {
            // The name is valid, so the prefix is the cause.
            Err(Error::Invalid(Invalid::Slot { .. })) => {
                let why = "has a `}` outside a hash tag, so the keys of a lock are not in one cluster slot: remove it";
                Err(match (&self.prefix, &self.config) {
                    (None, Some(file)) => Failure::new(status::CONFIG, format!("{}: `store.prefix` {why}", file.display())),
                    (prefix, _) => Failure::usage(format!("the prefix {:?} {why}", prefix.as_deref().unwrap_or_default())),
                })
            }
            _ => Ok(runtime),
        }
    }

    /// The failure of a setting, with the name of the configuration file if the setting comes from there.
    fn blame(&self, stages: &Stages, why: Error) -> Failure {
        let Error::Invalid(invalid) = &why else { return why.into() };
        let by_flag = match invalid {
            Invalid::UnknownStage { kind, .. } => stages.of(*kind).is_some(),
            Invalid::StageName { name, .. } => stages.files().any(|(known, _)| known == *name),
            Invalid::Component { name, .. } => {
                stages.files().any(|(known, path)| known == *name || path.display().to_string() == *name)
            }
            Invalid::WrongDigest(wrong) => stages.files().any(|(_, path)| path.display().to_string() == wrong.name),
            Invalid::StoreUrl { .. } => self.store.is_some() || self.lock_store.is_some(),
            Invalid::Config { .. } | Invalid::Registry(_) => true,
            Invalid::CacheSettings { .. } | Invalid::TooShort { .. } | Invalid::TooLong { .. } => false,
            _ => self.prefix.is_some(),
        };
        match &self.config {
            Some(file) if !by_flag => Failure::new(status::CONFIG, format!("{}: {why}", file.display())),
            _ => why.into(),
        }
    }

    /// Applies `--store` and `--lock-store`.
    pub(crate) fn with_addresses(&self, config: Config) -> Config {
        let has_password = |file: &Option<PathBuf>, variable| {
            file.is_some() || std::env::var_os(variable).is_some_and(|password| !password.is_empty())
        };
        let config = config.without_logins(
            self.store.is_some() && has_password(&self.password_file, PASSWORD),
            self.lock_store.is_some() && has_password(&self.lock_password_file, LOCK_PASSWORD),
        );
        self.lock_store.iter().fold(self.store.iter().fold(config, Config::with_store), Config::with_lock_store)
    }

    fn store(&self, config: Option<&Config>) -> Result<StoreBuilder, Failure> {
        let store = config.map_or_else(|| Ok(StoreBuilder::new(self.store.as_deref().unwrap_or("memory:"))), Config::store)?;
        with_password(self.with_lock_eviction(store), self.password_file.as_deref(), PASSWORD, "--password-file")
    }

    fn lock_store(&self, config: Option<&Config>) -> Result<Option<StoreBuilder>, Failure> {
        let store = config.map_or_else(|| Ok(self.lock_store.as_deref().map(StoreBuilder::new)), Config::lock_store)?;
        store
            .map(|store| self.with_lock_eviction(store))
            .map(|store| with_password(store, self.lock_password_file.as_deref(), LOCK_PASSWORD, "--lock-password-file"))
            .transpose()
    }

    /// Applies `--allow-lock-eviction`. Without it, the configuration decides.
    fn with_lock_eviction(&self, store: StoreBuilder) -> StoreBuilder {
        if self.allow_lock_eviction { store.allow_lock_eviction(true) } else { store }
    }

    /// It has no stores, because each command decides which ones it needs, and whether they have to be up.
    fn builder(&self, config: Option<Config>, stages: &Stages) -> Result<RuntimeBuilder, Failure> {
        if config.as_ref().is_some_and(Config::has_encryption) && stages.keys.keyring()?.is_some() {
            return Err(Failure::usage(
                "the configuration says which keys caches have: leave out --key-file, or the configuration",
            ));
        }
        let mut builder = config.map_or_else(Runtime::builder, Config::into_builder_in_memory);
        if let Some(prefix) = &self.prefix {
            builder = builder.prefix(prefix);
        }
        stages.choose(self.with_options(builder).proxies_from_env(true).trace_headers(traces::add_headers))
    }

    /// The default limits with the configuration's proposals, for commands that try a component apart from the other settings.
    pub(crate) fn limits_for_trials(&self) -> CompileLimits {
        let components = self.components().inspect_err(|why| output::warn(&format!("the configuration is ignored: {why}")));
        let configured = components.map_or_default(|(builder, _)| builder.get_compile_limits().clone());
        CompileLimits::default().maps(configured.maps).wide_arithmetic(configured.wide_arithmetic)
    }

    /// Why a component cannot be used; `None` if it can.
    pub(crate) fn refusal(&self, info: &ComponentInfo) -> Option<String> {
        if self.trap_unknown_imports { info.refusal_with_traps() } else { info.refusal() }
    }

    /// Applies `--trap-unknown-imports`, and what this program knows about registries.
    pub(crate) fn with_options(&self, builder: RuntimeBuilder) -> RuntimeBuilder {
        let registries = registries::for_user(builder.get_registries().clone());
        let builder = builder.registries(registries);
        if self.trap_unknown_imports { builder.trap_unknown_imports(true) } else { builder }
    }
}

/// Adds the password from a file or a variable, for a URL that has none. `option` names the file.
fn with_password(store: StoreBuilder, file: Option<&Path>, variable: &str, option: &str) -> Result<StoreBuilder, Failure> {
    match (file, std::env::var(variable)) {
        (Some(file), _) => Ok(store.credentials(CredentialsProvider::password_file(file))),
        (_, Ok(password)) if !password.is_empty() => Ok(store.credentials(Credentials::new(password_of(&password)))),
        (_, Err(std::env::VarError::NotUnicode(_))) => Err(Failure::usage(format!("{variable} is not UTF-8: give {option}"))),
        _ => Ok(store),
    }
}

const GIVE_STORE: &str = "give --store redis://HOST or set BELLWETHER_STORE";

/// Refuses a store in memory.
fn shared(store: StoreBuilder, remedy: &str) -> Result<StoreBuilder, Failure> {
    if store.url().trim_start().starts_with("memory:") {
        return Err(Failure::usage(format!("a memory store is empty when this command starts and gone when it ends: {remedy}")));
    }
    Ok(store)
}

/// The policy of a guest, before options extend it.
pub(crate) fn policy_of(config: Option<&Config>, configured: Option<&ConfiguredGuest>) -> GuestPolicy {
    configured.map(ConfiguredGuest::policy).or(config.map(Config::guest_policy)).cloned().unwrap_or_else(own_program)
}

/// The tenants of a configuration that has this guest or tenant.
fn owners_with(config: Option<&Config>, guest: &str) -> Result<ConfiguredOwners, Failure> {
    config.map(Config::owners).filter(|owners| owners.has(guest)).ok_or_else(|| {
        let similar = config.and_then(|config| config.similar_guest(guest));
        let remedy = similar.map_or_else(|| "give --config a file that has it".to_owned(), |it| format!("did you mean {it:?}?"));
        Failure::usage(format!("there is no guest {guest:?}: {remedy}"))
    })
}

fn inherited_prefix() -> Option<String> {
    std::env::var(PREFIX).ok().filter(|prefix| !prefix.is_empty())
}

/// The policy of a guest without a configuration: all locks and caches, and no limit on its output. The user started it like any program.
fn own_program() -> GuestPolicy {
    GuestPolicy::default().grant(Grant::all()).call_limits(CallLimits::default().output(u64::MAX))
}

/// Reads the configuration.
fn load(file: &Path) -> Result<Config, Failure> {
    // Errors of the configuration itself already name the file.
    Config::load(file).map_err(|why| match why {
        Error::Invalid(Invalid::Config { .. }) => why.into(),
        why => Failure::new(status::CONFIG, format!("{}: {why}", file.display())),
    })
}
