//! `bellwether serve`: an HTTP server whose handlers and plugins are guests.

use std::path::PathBuf;
use std::time::Duration;

use bellwether::config::TrustedProxy;
use bellwether::runtime::ComponentDigest;
use clap::Args;
use futures_util::future::join_all;
use rustix::process::Signal;

pub(crate) use self::admin::DOCUMENT as ADMIN_DOCUMENT;
use self::apps::Apps;
pub(crate) use self::check::check_config;
use self::listener::{Address, Listener};
use self::server::Server;
use crate::failure::Failure;
use crate::http_cache::CacheOptions;
use crate::metrics::Metrics;
use crate::rights::Rights;
use crate::settings::Settings;
use crate::signals::Signals;
use crate::stages::Stages;
use crate::world_source::WorldOptions;
use crate::{output, time};

mod access;
mod access_log;
mod activity;
mod admin;
mod apps;
mod backend;
mod call;
mod capacity;
mod check;
mod file_version;
mod forwarded;
mod guest;
mod listener;
mod load;
mod next_start;
mod pending_encryption;
mod plan;
mod plugin;
mod reload_metrics;
mod reload_report;
mod request_record;
mod request_trace;
mod route_table;
mod routes;
mod server;
mod slot;
mod stages;
mod store;
mod systemd;
mod tenants;
mod unread_body;
mod watch;
mod wording;

/// Serves HTTP with guests: WebAssembly components that handle requests and use locks and caches.
///
/// A handler exports `wasi:http/handler` of WASI 0.3 or `wasi:http/incoming-handler` of WASI 0.2. A plugin's functions are called with
/// `POST /FUNCTION` and JSON, as `/openapi.json` describes them.
///
/// Each request has an instance of its own, unless you give --reuse. Its locks are released when it ends. What guests print goes to stderr as whole lines.
///
/// Without a component, the guests of the configuration answer, as its `[[http.route]]` say. The lines of each begin
/// with `[NAME]`, and a request that the quotas of its tenant refuse gets the status 429. A guest whose build does not load answers 503.
///
/// With `[admin]` in the configuration, a backend adds tenants and uploads their plugins while this runs.
///
/// Guests with locks or caches need a store, even `memory:`. Only a component that is served on loopback or a Unix socket needs none.
///
/// On SIGTERM and Ctrl-C, no new connections are accepted, and the requests that have begun are answered. SIGHUP applies the tokens,
/// rights, routes and quotas that the configuration has now, and then loads the builds and stages that have changed. A guest whose build
/// is refused keeps its former one. If the file has an error, nothing changes.
///
/// Traces are exported if `OTEL_EXPORTER_OTLP_ENDPOINT` names a collector.
#[derive(Debug, Default, Args)]
#[command(after_help = EXAMPLES, mut_arg("world", |world| world.requires("component")))]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub(crate) struct Options {
    /// The component: a .wasm file, a reference (`oci://REGISTRY/NAME:TAG`), or the name of a guest in the configuration.
    component: Option<PathBuf>,

    /// Refuses the component unless it has this digest, as `sha256sum` prints it.
    #[arg(long, value_name = "DIGEST", requires = "component")]
    sha256: Option<ComponentDigest>,

    /// The address to listen on, or `unix:PATH` for a Unix socket. By default 127.0.0.1:8080.
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse)]
    listen: Option<Address>,

    /// Answers only clients that send a token of this file as `Authorization: Bearer TOKEN`. Each line has one token, and SIGHUP reads them again.
    #[arg(long, value_name = "FILE", requires = "component")]
    token_file: Option<PathBuf>,

    /// Serves plugins without a token beyond loopback.
    #[arg(long)]
    allow_anonymous: bool,

    #[command(flatten)]
    world: WorldOptions,

    /// The backend that answers the imports of that world: `http://HOST:PORT`, or `unix:PATH`.
    #[arg(long, value_name = "URL", requires = "world")]
    imports: Option<String>,

    /// The file with the bearer token for that backend.
    #[arg(long, value_name = "FILE", requires = "imports")]
    imports_token_file: Option<PathBuf>,

    /// Loads components again when their files change, or their tags in a registry. Requests that have begun end with the old ones, and responses in the HTTP cache stay there
    /// until they expire.
    #[arg(long)]
    watch: bool,

    /// Prints a line on stdout for each request: client, time, request, status, bytes, seconds, and trace.
    #[arg(long)]
    access_log: bool,

    /// Keeps the responses of COMPONENT in this cache, as their headers say (RFC 9111). All processes with the same store share it.
    #[arg(long, value_name = "CACHE", requires = "component")]
    http_cache: Option<String>,

    /// How long a call of a plugin can take, or a handler until its response begins, from the last part of the request that it has read. By default 30s.
    /// In overload, a request that would miss it gets 503.
    #[arg(long, value_name = "TIME", value_parser = time::parse_nonzero)]
    timeout: Option<Duration>,

    /// How long a call that has begun can go on after its client has left. Its writes to the client fail meanwhile. By default the
    /// guest's `disconnect_grace` in the configuration, or else 0s for GET and HEAD, and 30s for all other requests.
    #[arg(long, value_name = "TIME", value_parser = time::parse_with_unit)]
    disconnect_grace: Option<Duration>,

    /// How many requests a guest handles at once. Others wait for a second, and then get the status 503. By default 1000.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    concurrency: Option<u32>,

    /// How many requests an instance serves, one after the other. More than 1 is faster, but a request can then find in
    /// memory what earlier ones have left there. By default the guest's `reuse` in the configuration, or else 1.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    reuse: Option<u32>,

    /// The largest body of a request, such as 64KiB. By default 16MiB.
    #[arg(long, value_name = "SIZE", value_parser = bellwether::units::size)]
    max_body: Option<u64>,

    /// How long a client can stand still before its connection is closed. By default 60s.
    #[arg(long, value_name = "TIME", value_parser = time::parse_nonzero)]
    idle_timeout: Option<Duration>,

    /// How long connections are still accepted after SIGTERM, while `/ready` of --metrics tells load balancers to send no more. By
    /// default 0s.
    #[arg(long, value_name = "TIME", value_parser = time::parse_with_unit)]
    shutdown_delay: Option<Duration>,

    /// Believes the headers X-Forwarded-For and X-Forwarded-Proto of a proxy, such as 10.0.0.7 or 10.0.0.0/8. Can be repeated. For other
    /// clients, handlers get these headers from this program.
    #[arg(long, value_name = "ADDRESS")]
    trusted_proxy: Vec<TrustedProxy>,

    #[command(flatten)]
    rights: Rights,

    #[command(flatten)]
    cache: CacheOptions,

    #[command(flatten)]
    stages: Stages,

    /// Shows where a guest was when it traps, is stopped or is refused. That slows its calls of the host.
    #[arg(long, overrides_with = "explain")]
    explain: bool,

    #[command(flatten)]
    metrics: Metrics,
}

const EXAMPLES: &str = "\
Examples:
  bellwether serve app.wasm --listen 0.0.0.0:8080 --store redis://127.0.0.1:6379
  bellwether serve app.wasm --disconnect-grace 10s   a GET can finish after its client has left, too
  bellwether serve app.wasm --reuse 1000             an instance serves up to 1000 requests
  bellwether serve app.wasm --watch --access-log
  bellwether serve tickets.wasm                      then: curl localhost:8080/sell --json '{\"show\": \"Hamlet\"}'
  bellwether serve shop --config bellwether.toml     as [guests.shop] says
  bellwether serve --config bellwether.toml          all guests that [http] names";

/// How long requests can take after the program was asked to end.
const GRACE: Duration = Duration::from_secs(30);

/// How long an idle connection stays open after SIGTERM has closed the listener.
const LINGER: Duration = Duration::from_secs(1);

/// Serves until a signal asks to end.
pub(crate) async fn serve(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let (mut signals, mut reloads) = Signals::listen_as_server()?;
    let connections = capacity::connections();
    let readiness = options.metrics.serve_with_readiness()?;
    let (mut apps, routes) = tokio::select! {
        started = Apps::start(settings, options) => started?,
        signal = signals.next() => return Ok(crate::signals::exit_status(signal.as_raw())),
    };
    let listen = &apps.listen;
    let cannot = |why: std::io::Error| {
        Failure::system(&format!("cannot listen on {listen}"), &format!("{why}: give --listen another address"))
    };
    let listener = Listener::bind(listen).map_err(cannot)?;
    let status = format!("listening on {}", listener.url().map_err(cannot)?);
    let of_admin = apps.admin().map(admin::Admin::bind).transpose()?;
    let server = Server::start(listener, connections, routes, readiness, options, apps.admin().cloned());
    let of_admin = of_admin.map(|listener| server.start_admin(listener));
    output::note(&status);
    tokio::spawn(apps.runtime().report_keys());
    systemd::ready(&status);
    // The other signals come from a terminal, so there is no load balancer to wait for.
    let is_rollout = tokio::select! {
        () = Box::pin(apps.follow(&server, &mut reloads)) => false,
        signal = signals.next() => signal == Signal::TERM,
    };
    systemd::stopping();
    apps.stop_loading();
    let delay = server.routes().shutdown_delay;
    if is_rollout && !delay.is_zero() {
        server.leave();
        output::note(&format!("no longer ready; connections are accepted for another {delay:?}, or until the next signal"));
        let _ = tokio::time::timeout(delay, signals.next()).await;
    }
    let ending = async {
        let linger = if is_rollout { LINGER } else { Duration::ZERO };
        join_all(of_admin.iter().chain([&server]).map(|server| server.drain(linger))).await;
        apps.wait_idle().await;
    };
    let ended = tokio::select! {
        ended = tokio::time::timeout(GRACE, ending) => ended.is_ok(),
        _ = signals.next() => false,
    };
    if !ended {
        output::warn("some requests were not answered before the end");
    }
    // Ends the handlers that are left, so that their locks are released too.
    signals.finish(apps.runtime().shutdown_within(Duration::ZERO)).await;
    Ok(0)
}
