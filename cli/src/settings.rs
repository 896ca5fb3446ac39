//! The options of every command: store, configuration, prefix.

use std::path::{Path, PathBuf};

use bellwether::config::{Config, ConfiguredGuest, HttpConfig};
use bellwether::error::{Error, Invalid};
use bellwether::guest::Grant;
use bellwether::oci::Reference;
use bellwether::runtime::{CallLimits, ComponentDigest, ComponentInfo, ComponentSource, FetchedComponent, GuestPolicy};
use bellwether::store::StoreBuilder;
use bellwether::store::address::{Address, Credentials, CredentialsProvider, password_of};
use bellwether::{Runtime, RuntimeBuilder, Tenant};
use clap::{ArgAction, Args};

use crate::failure::{Failure, status};
use crate::output::LogFormat;
use crate::stages::{self, Stages};
use crate::{registries, traces};

/// A name of a cache or lock, to try the settings with.
pub(crate) const PROBE: &str = "probe";

/// The heading of [`Settings`] in the help.
const EVERYWHERE: &str = "Options of every command";

/// The options of [`Settings`] that can come from the environment, with their variables.
pub(crate) const VARIABLES: [(&str, &str); 5] = [
    ("store", "BELLWETHER_STORE"),
    ("password_file", "BELLWETHER_PASSWORD_FILE"),
    ("prefix", "BELLWETHER_PREFIX"),
    ("config", "BELLWETHER_CONFIG"),
    ("log_format", "BELLWETHER_LOG_FORMAT"),
];

/// The variable with the store's password. There is no option for it, as all users of a machine can read the arguments of its programs.
const PASSWORD: &str = "BELLWETHER_PASSWORD";

/// The options of every command.
#[derive(Debug, Default, Args)]
pub(crate) struct Settings {
    /// The store of locks and caches, for example `redis://localhost`; `bellwether --help` lists all forms.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "URL", env = "BELLWETHER_STORE", hide_env_values = true)]
    store: Option<String>,

    /// The file with the store's password, if the URL has none. `BELLWETHER_PASSWORD` can have the password itself.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FILE", env = "BELLWETHER_PASSWORD_FILE")]
    password_file: Option<PathBuf>,

    /// The prefix of all names in the store. Overrides the configuration.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "TEXT", env = "BELLWETHER_PREFIX")]
    prefix: Option<String>,

    /// The configuration: store, stages, limits, and what guests may use.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FILE", env = "BELLWETHER_CONFIG")]
    config: Option<PathBuf>,

    /// Loads guests even if they import what this program does not have. They trap if they call it.
    #[arg(long, global = true, help_heading = EVERYWHERE, hide_short_help = true)]
    trap_unknown_imports: bool,

    /// Logs more to stderr; -vv logs details, -vvv everything.
    #[arg(short, long, global = true, help_heading = EVERYWHERE, action = ArgAction::Count)]
    pub(crate) verbose: u8,

    /// The format of the log on stderr, and of the access log.
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FORMAT", env = "BELLWETHER_LOG_FORMAT")]
    #[arg(value_enum, default_value_t, hide_short_help = true)]
    pub(crate) log_format: LogFormat,
}

impl Settings {
    /// The runtime for a guest. Without a store it keeps everything in memory. A guest starts even if its store cannot be reached yet, as it
    /// may not need the store at once.
    ///
    /// # Errors
    /// For an invalid configuration, component or store.
    pub(crate) async fn runtime(&self, stages: &Stages) -> Result<Runtime, Failure> {
        self.runtime_for(self.read_config()?, stages, 0).await
    }

    /// The same for a configuration that has been read, and with a pool for this many instances.
    ///
    /// # Errors
    /// As [`Settings::runtime`].
    pub(crate) async fn runtime_for(&self, config: Option<Config>, stages: &Stages, instances: u32) -> Result<Runtime, Failure> {
        let (builder, store) = self.builder(config, stages)?;
        self.build(builder.store(store.lazy(true)).pooled_instances(instances), stages).await
    }

    /// The runtime for a command that works on a shared store.
    ///
    /// # Errors
    /// As [`Settings::runtime`], and for a store in memory, as that begins empty and ends with the command.
    pub(crate) async fn shared_store(&self, stages: &Stages) -> Result<Runtime, Failure> {
        let (builder, store) = self.shared_builder(stages)?;
        self.build(builder.store(store).pooled_instances(0), stages).await
    }

    /// The same for a command that waits for a store that is not up yet.
    ///
    /// # Errors
    /// As [`Settings::shared_store`], but not for a store that cannot be reached.
    pub(crate) async fn lazy_store(&self, stages: &Stages) -> Result<Runtime, Failure> {
        let (builder, store) = self.shared_builder(stages)?;
        self.build(builder.store(store.lazy(true)).pooled_instances(0), stages).await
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
        match config.similar_guest(text).filter(|_| config.guest(text).is_none() && !name.exists()) {
            Some(similar) => {
                let why = format!("there is no component {text}: did you mean the guest {similar:?} in {}?", file.display());
                Err(Failure::new(status::NOT_FOUND, why))
            }
            None => Ok(config.guest(text).cloned()),
        }
    }

    /// The tenant of a guest, with the policy of the configuration as `extend` changes it.
    ///
    /// # Errors
    /// For an invalid configuration.
    pub(crate) fn tenant(
        &self,
        runtime: &Runtime,
        component: &Path,
        configured: Option<&ConfiguredGuest>,
        extend: impl FnOnce(GuestPolicy) -> GuestPolicy,
    ) -> Result<Tenant, Failure> {
        let policy = extend(policy_of(self.read_config()?.as_ref(), configured));
        Ok(add_tenant(runtime, component, configured, policy)?)
    }

    /// The settings of the runtime without its store, and the guests of the configuration.
    ///
    /// # Errors
    /// For an invalid configuration.
    pub(crate) fn components(&self) -> Result<(RuntimeBuilder, Vec<ConfiguredGuest>), Failure> {
        let Some(file) = &self.config else { return Ok((self.with_options(Runtime::builder()), Vec::new())) };
        let config = load(file)?;
        let guests = config.guests().cloned().collect();
        Ok((self.with_options(config.with_store("memory:").into_builder()?), guests))
    }

    /// The component in a file or a registry.
    ///
    /// # Errors
    /// If it cannot be read or pulled, or has another digest than `pin`.
    pub(crate) async fn fetch(&self, component: &Path, pin: Option<ComponentDigest>) -> Result<FetchedComponent, Failure> {
        stages::check(component)?;
        // A file needs nothing of the configuration, which may be invalid.
        let builder = if Reference::is_meant_by(component) { self.components()?.0 } else { Runtime::builder() };
        Ok(builder.fetch(ComponentSource::from(component).pin(pin)).await?)
    }

    /// Checks a configuration with its stages and guests, but without its store and its passwords.
    ///
    /// # Errors
    /// For anything that would keep a command from using it.
    pub(crate) async fn check(file: PathBuf) -> Result<(), Failure> {
        let config = load(&file)?;
        let invalid = |why: Error| Failure::new(status::CONFIG, format!("{}: {why}", file.display()));
        // Users and parameters can depend on settings that are left out here.
        if let Some(url) = config.store_url().filter(|url| !url.contains(['@', '?'])) {
            Address::parse(url).map_err(invalid)?;
        }
        let guests: Vec<_> = config.guests().map(ConfiguredGuest::source).collect();
        let builder = registries::for_user(config.with_store("memory:").into_builder()?);
        for guest in guests {
            builder
                .fetch(guest)
                .await
                .map_err(|why| if matches!(why, Error::Unavailable(_)) { why.into() } else { invalid(why) })?;
        }
        let settings = Self { config: Some(file), ..Self::default() };
        settings.build(builder, &Stages::default()).await.map(drop)
    }

    fn shared_builder(&self, stages: &Stages) -> Result<(RuntimeBuilder, StoreBuilder), Failure> {
        let (builder, store) = self.builder(self.read_config()?, stages)?;
        if store.url().trim_start().starts_with("memory:") {
            return Err(Failure::usage(
                "a memory store is empty when this command starts and gone when it ends: give --store redis://HOST or set BELLWETHER_STORE",
            ));
        }
        Ok((builder, store))
    }

    async fn build(&self, builder: RuntimeBuilder, stages: &Stages) -> Result<Runtime, Failure> {
        let runtime = Box::pin(builder.build()).await.map_err(|why| self.blame(stages, why))?;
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
            Invalid::StoreUrl { .. } => self.store.is_some(),
            Invalid::Config { .. } | Invalid::Registry(_) => true,
            Invalid::CacheSettings { .. } | Invalid::TooShort { .. } | Invalid::TooLong { .. } => false,
            _ => self.prefix.is_some(),
        };
        match &self.config {
            Some(file) if !by_flag => Failure::new(status::CONFIG, format!("{}: {why}", file.display())),
            _ => why.into(),
        }
    }

    /// The store is separate, because each command decides whether it has to be up.
    fn builder(&self, config: Option<Config>, stages: &Stages) -> Result<(RuntimeBuilder, StoreBuilder), Failure> {
        let of_config = |config: Config| Ok::<_, Error>((config.store()?, config.into_builder()?));
        let (mut store, mut builder) = match (config, &self.store) {
            (Some(config), Some(store)) => of_config(config.with_store(store))?,
            (Some(config), None) => of_config(config)?,
            (None, store) => (StoreBuilder::new(store.as_deref().unwrap_or("memory:")), Runtime::builder()),
        };
        if let Some(password) = self.password()? {
            store = store.credentials(password);
        }
        if let Some(prefix) = &self.prefix {
            builder = builder.prefix(prefix);
        }
        Ok((stages.choose(self.with_options(builder).proxies_from_env(true).trace_headers(traces::add_headers))?, store))
    }

    /// Why a component cannot be used; `None` if it can.
    pub(crate) fn refusal(&self, info: &ComponentInfo) -> Option<String> {
        if self.trap_unknown_imports { info.refusal_with_traps() } else { info.refusal() }
    }

    /// Applies `--trap-unknown-imports`, and what this program knows about registries.
    pub(crate) fn with_options(&self, builder: RuntimeBuilder) -> RuntimeBuilder {
        let builder = registries::for_user(builder);
        if self.trap_unknown_imports { builder.trap_unknown_imports(true) } else { builder }
    }

    /// The source of the store's password, if it is not in the URL.
    fn password(&self) -> Result<Option<CredentialsProvider>, Failure> {
        if let Some(file) = &self.password_file {
            return Ok(Some(CredentialsProvider::password_file(file)));
        }
        match std::env::var(PASSWORD) {
            Ok(password) if !password.is_empty() => Ok(Some(Credentials::new(password_of(&password)).into())),
            Err(std::env::VarError::NotUnicode(_)) => {
                Err(Failure::usage(format!("{PASSWORD} is not UTF-8: give --password-file")))
            }
            _ => Ok(None),
        }
    }
}

/// The policy of a guest, before options extend it.
pub(crate) fn policy_of(config: Option<&Config>, configured: Option<&ConfiguredGuest>) -> GuestPolicy {
    configured.map(ConfiguredGuest::policy).or(config.map(Config::guest_policy)).cloned().unwrap_or_else(own_program)
}

/// Adds the tenant of a guest.
///
/// # Errors
/// For a policy that cannot be used.
pub(crate) fn add_tenant(
    runtime: &Runtime,
    component: &Path,
    configured: Option<&ConfiguredGuest>,
    policy: GuestPolicy,
) -> Result<Tenant, Error> {
    match configured {
        Some(guest) => runtime.tenant(guest.name(), policy),
        // A listed tenant would have default quotas, and its id in every warning.
        None => runtime.unlisted_tenant(&component.display().to_string(), policy),
    }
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
