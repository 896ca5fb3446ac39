//! `bellwether serve`: an HTTP server whose handlers are guests.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use bellwether::config::TrustedProxy;
use bellwether::runtime::ComponentDigest;
use clap::Args;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::TcpListener;

use self::apps::Apps;
use self::server::Server;
use crate::failure::Failure;
use crate::http_cache::CacheOptions;
use crate::metrics::Metrics;
use crate::rights::Rights;
use crate::settings::Settings;
use crate::signals::Signals;
use crate::stages::Stages;
use crate::{output, time};

mod access_log;
mod activity;
mod apps;
mod capacity;
mod forwarded;
mod request_metrics;
mod server;

/// Serves HTTP with guests: WebAssembly components that handle requests and use locks and caches.
///
/// A component exports `wasi:http/handler` of WASI 0.3 or `wasi:http/incoming-handler` of WASI 0.2. Each request has an instance of its own,
/// unless you give --reuse. Its locks are released when it ends. What guests print goes to stderr as whole lines.
///
/// Without a component, the guests of the configuration answer, as its `[[http.route]]` say. Each is a tenant: its lines begin
/// with `[NAME]`, and a request that its quotas refuse gets the status 429.
///
/// On SIGTERM and Ctrl-C, no new connections are accepted, and the requests that have begun are answered.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The component: a .wasm file, a reference (`oci://REGISTRY/NAME:TAG`), or the name of a guest in the configuration.
    component: Option<PathBuf>,

    /// Refuses the component unless it has this digest, as `sha256sum` prints it.
    #[arg(long, value_name = "DIGEST", requires = "component")]
    sha256: Option<ComponentDigest>,

    /// The address to listen on. By default 127.0.0.1:8080.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    listen: Option<SocketAddr>,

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

    /// How long a handler can take until its response begins, from the last part of the request that it has read. By default 30s.
    #[arg(long, value_name = "TIME", value_parser = time::parse_nonzero)]
    timeout: Option<Duration>,

    /// How many requests a guest handles at once. Others wait for a second, and then get the status 503. By default 1000.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    concurrency: Option<u32>,

    /// How many requests an instance serves, one after the other. More than 1 is several times as fast, but a request can then find in
    /// memory what earlier ones have left there. By default the guest's `reuse` in the configuration, or else 1.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    reuse: Option<u32>,

    /// The largest body of a request, such as 64KiB. By default 16MiB.
    #[arg(long, value_name = "SIZE", value_parser = bellwether::units::size)]
    max_body: Option<u64>,

    /// How long a client can stand still before its connection is closed. By default 60s.
    #[arg(long, value_name = "TIME", value_parser = time::parse_nonzero)]
    idle_timeout: Option<Duration>,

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

    #[command(flatten)]
    metrics: Metrics,
}

const EXAMPLES: &str = "\
Examples:
  bellwether serve app.wasm --listen 0.0.0.0:8080 --store redis://127.0.0.1:6379
  bellwether serve app.wasm --reuse 1000             an instance serves up to 1000 requests
  bellwether serve app.wasm --watch --access-log
  bellwether serve shop --config bellwether.toml     as [guests.shop] says
  bellwether serve --config bellwether.toml          all guests that [http] names";

fn address(text: &str) -> Result<SocketAddr, String> {
    let mut found = text.to_socket_addrs().map_err(|why| format!("{why}: write HOST:PORT"))?;
    found.next().ok_or_else(|| "it has no address: write HOST:PORT".to_owned())
}

/// Where to listen if nothing else is said.
const LISTEN: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 8080);

/// How long requests can take after the program was asked to end.
const GRACE: Duration = Duration::from_secs(30);

/// Serves until a signal asks to end.
pub(crate) async fn serve(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    let connections = capacity::connections();
    options.metrics.serve()?;
    let config = settings.http()?;
    let prepare = async {
        let runtime = settings.runtime_for(&options.stages, apps::instances(&config, options)).await?;
        let apps = Apps::load(settings, &config, &runtime, options).await?;
        Ok::<_, Failure>((runtime, apps))
    };
    let (runtime, apps) = tokio::select! {
        prepared = prepare => prepared?,
        signal = signals.next() => return Ok(crate::signals::exit_status(signal.as_raw())),
    };
    let listen = options.listen.or(config.listen).unwrap_or(LISTEN);
    let cannot = |why: std::io::Error| {
        Failure::system(&format!("cannot listen on {listen}"), &format!("{why}: give --listen another address"))
    };
    let listener = TcpListener::bind(listen).await.map_err(cannot)?;
    let address = listener.local_addr().map_err(cannot)?;
    output::note(&format!("listening on http://{address}"));
    let server = Server::new(apps, &config, options);
    let graceful = GracefulShutdown::new();
    tokio::select! {
        never = server.accept(&listener, connections, &graceful) => match never {},
        never = server.apps().watch(&runtime, options.watch) => match never {},
        _ = signals.next() => {}
    }
    drop(listener);
    let ending = async {
        graceful.shutdown().await;
        server.apps().wait_idle().await;
    };
    let ended = tokio::select! {
        ended = tokio::time::timeout(GRACE, ending) => ended.is_ok(),
        _ = signals.next() => false,
    };
    if !ended {
        output::note("some requests were not answered before the end");
    }
    // Ends the handlers that are left, so that their locks are released too.
    signals.finish(runtime.shutdown_within(Duration::ZERO)).await;
    Ok(0)
}
