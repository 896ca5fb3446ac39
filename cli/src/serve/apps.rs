//! The guests that answer requests, and which of them answers which.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bellwether::Runtime;
use bellwether::config::{ConfiguredGuest, HttpConfig, HttpRoute};
use bellwether::http_cache::HttpCache;
use bellwether::oci::Reference;
use bellwether::runtime::{CallLimits, Capture, ComponentSource, GuestRun, HttpGuest, Output};
use futures_util::future::{join_all, select_all};
use http::{Request, header};
use tower_layer::Layer as _;

use super::{Options, capacity};
use crate::failure::Failure;
use crate::settings::Settings;
use crate::{output, run};

/// How often `--watch` looks at a file.
const WATCH: Duration = Duration::from_millis(300);

/// How often it asks a registry.
const WATCH_REGISTRY: Duration = Duration::from_secs(5);

/// All guests with their routes.
pub(super) struct Apps {
    loaded: Vec<Loaded>,
    apps: Vec<App>,
}

/// A guest that answers the requests of a route.
pub(super) struct App {
    route: HttpRoute,
    /// The guest's name in metrics.
    pub(super) name: Arc<str>,
    pub(super) guest: HttpGuest,
    /// The same behind a cache of responses.
    pub(super) cached: Option<HttpCache<HttpGuest>>,
}

/// A guest, and where its component came from.
struct Loaded {
    guest: HttpGuest,
    file: PathBuf,
    source: ComponentSource,
    /// The file's version when it was read.
    read: Version,
}

type Version = Option<(SystemTime, u64)>;

impl Apps {
    /// Loads the component of the command line, or else the guests of `[http]`.
    pub(super) async fn load(
        settings: &Settings,
        config: &HttpConfig,
        runtime: &Runtime,
        options: &Options,
    ) -> Result<Self, Failure> {
        let routes = match &options.component {
            Some(component) => vec![HttpRoute::to_guest(component.to_string_lossy()).with_cache(options.http_cache.clone())],
            None if config.routes.is_empty() => {
                let why = "there is nothing to serve: name a component, or give `--config` a file with `[[http.route]]`";
                return Err(Failure::usage(why));
            }
            None => config.routes.clone(),
        };
        let most = fitting_concurrency(config, options);
        if most < concurrency(config, options) {
            output::note(&format!(
                "a guest handles only {most} requests at once, because each needs 4 GiB of address space: raise `ulimit -v`"
            ));
        }
        let mut loaded: BTreeMap<String, Loaded> = BTreeMap::new();
        let mut apps = Vec::new();
        for route in routes {
            if !loaded.contains_key(route.guest()) {
                let component = options.component.as_deref().unwrap_or(Path::new(route.guest()));
                let new = Loaded::load(settings, component, runtime, options, config).await?;
                loaded.insert(route.guest().to_owned(), new);
            }
            let Some(Loaded { guest, .. }) = loaded.get(route.guest()) else { continue };
            let open = |name| options.cache.open(runtime, config, name);
            let cached = route.cache().map(open).transpose()?.map(|cache| cache.layer(guest.clone()));
            apps.push(App { name: route.guest().into(), guest: guest.clone(), cached, route });
        }
        Ok(Self { loaded: loaded.into_values().collect(), apps })
    }

    /// The guest that answers this request.
    pub(super) fn find<B>(&self, request: &Request<B>) -> Option<&App> {
        let header = || request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let host = request.uri().authority().map(http::uri::Authority::as_str).or_else(header).unwrap_or_default();
        let path = request.uri().path();
        let matching = self.apps.iter().filter_map(|app| Some((app.route.matches(host, path)?, app)));
        matching.max_by_key(|(rank, _)| *rank).map(|(_, app)| app)
    }

    /// Waits until no guest handles a request.
    pub(super) async fn wait_idle(&self) {
        join_all(self.loaded.iter().map(|loaded| loaded.guest.wait_idle())).await;
    }

    /// Replaces each guest whenever its component has changed, if `watches`.
    pub(super) async fn watch(&self, runtime: &Runtime, watches: bool) -> Infallible {
        if !watches {
            return std::future::pending().await;
        }
        select_all(self.loaded.iter().map(|loaded| Box::pin(loaded.watch(runtime)))).await.0
    }
}

impl Loaded {
    async fn load(
        settings: &Settings,
        component: &Path,
        runtime: &Runtime,
        options: &Options,
        config: &HttpConfig,
    ) -> Result<Self, Failure> {
        let configured = settings.guest(component)?;
        let file = configured.as_ref().map_or(component, ConfiguredGuest::component).to_owned();
        let source = run::source(&file, configured.as_ref(), options.sha256)?;
        let version = version(&file);
        let tenant = settings.tenant(runtime, &file, configured.as_ref(), |policy| {
            let (limits, reuse) =
                (with_http_limits(policy.get_call_limits(), config, options), options.reuse.unwrap_or(policy.reuse));
            options.rights.extend(policy).call_limits(limits).reuse(reuse)
        })?;
        let guest = tenant.load_http(source.clone()).await?;
        let mark = configured.as_ref().map(|guest| format!("[{}] ", guest.name())).unwrap_or_default();
        let stderr = || Output::Capture(Capture::stderr_lines(&mark));
        let output = GuestRun { env: options.rights.env()?, ..GuestRun::default() }.stdout(stderr()).stderr(stderr());
        let guest = guest.with_settings(output).inline();
        Ok(Self { guest, file, source, read: version })
    }

    async fn watch(&self, runtime: &Runtime) -> Infallible {
        if Reference::is_meant_by(&self.file) { self.watch_registry(runtime).await } else { self.watch_file().await }
    }

    async fn watch_registry(&self, runtime: &Runtime) -> Infallible {
        // A build that is refused, or an outage, is reported once.
        let (mut seen, mut has_failed) = (None, false);
        loop {
            tokio::time::sleep(WATCH_REGISTRY).await;
            let fetched = runtime.fetch(self.source.clone()).await;
            let is_reported = std::mem::replace(&mut has_failed, fetched.is_err());
            match fetched {
                Ok(component) => {
                    let digest = Some(component.digest());
                    if std::mem::replace(&mut seen, digest) != digest && component.digest() != self.guest.digest() {
                        self.report(self.guest.replace_async(component).await);
                    }
                }
                Err(why) if !is_reported => self.report(Err(why)),
                Err(_) => {}
            }
        }
    }

    fn report(&self, replaced: Result<(), bellwether::Error>) {
        match replaced {
            Ok(()) => output::note(&format!("loaded {} again", self.file.display())),
            Err(why) => output::note(&format!("the former build goes on: {why}")),
        }
    }

    async fn watch_file(&self) -> Infallible {
        let file = &self.file;
        let mut seen = self.read;
        loop {
            tokio::time::sleep(WATCH).await;
            let now = version(file);
            // A file that is being written still grows, and is looked at again.
            if now.is_none() || now == seen {
                continue;
            }
            tokio::time::sleep(WATCH).await;
            if version(file) != now {
                continue;
            }
            seen = now;
            self.report(self.guest.replace_async(self.source.clone()).await);
        }
    }
}

/// How many requests all guests together can handle at once.
pub(super) fn instances(config: &HttpConfig, options: &Options) -> u32 {
    u32::try_from(fitting_concurrency(config, options).saturating_mul(guests(config, options))).unwrap_or(u32::MAX)
}

fn guests(config: &HttpConfig, options: &Options) -> usize {
    let guests: BTreeSet<_> = config.routes.iter().map(HttpRoute::guest).collect();
    if options.component.is_some() { 1 } else { guests.len().max(1) }
}

/// The limits of HTTP are those of the command line, or else those of the configuration.
fn with_http_limits(limits: CallLimits, config: &HttpConfig, options: &Options) -> CallLimits {
    limits
        .http_response(options.timeout.or(config.timeout).unwrap_or(limits.http_response))
        .http_body(options.max_body.or(config.max_body).unwrap_or(limits.http_body))
        .http_concurrency(fitting_concurrency(config, options))
}

/// How many requests a guest can handle at once in the address space of this process.
fn fitting_concurrency(config: &HttpConfig, options: &Options) -> usize {
    let fitting = capacity::instances().map_or(usize::MAX, |instances| (instances / guests(config, options)).max(1));
    concurrency(config, options).min(fitting)
}

/// How many requests a guest is to handle at once.
fn concurrency(config: &HttpConfig, options: &Options) -> usize {
    let given = options.concurrency.map(|requests| usize::try_from(requests).unwrap_or(usize::MAX));
    given.or(config.concurrency).unwrap_or(CallLimits::default().http_concurrency)
}

fn version(file: &Path) -> Version {
    let file = fs::metadata(file).ok()?;
    Some((file.modified().ok()?, file.len()))
}
