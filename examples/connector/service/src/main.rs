//! A service that gives each tenant's webhooks to that tenant's connector. `docs/connector.md` is its guide.
//!
//! Its argument is a configuration. Each guest there is a tenant, and gets the requests to `POST /hooks/NAME`.
//!
//! - `LISTEN`: the address to listen on, `127.0.0.1:8080` by default
//! - `NAME_CREDENTIAL`: what the service adds to the tenant's requests for a token

use std::collections::HashMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use bellwether::GuestRun;
use bellwether::config::Config;
use bellwether::runtime::{Caller, Host, Plugin};
use bellwether::wasmtime::component::HasSelf;
use tokio::net::TcpListener;
use tower::util::MapRequestLayer;

use self::credentials::Credentials;
use self::world::{Connector, Outcome};

mod credentials;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod world {
    bellwether::wasmtime::component::bindgen!({
        path: "../wit",
        wasmtime_crate: bellwether::wasmtime,
        exports: { default: async },
    });
}
bellwether::plugin_world!(world::Connector, world::ConnectorPre);

/// By tenant.
type Connectors = Arc<HashMap<String, Plugin<Connector>>>;

/// The functions of the platform.
#[derive(Default)]
struct Platform;

impl world::ConnectorImports for Platform {
    fn record_usage(&mut self, event: String) {
        if let Some(caller) = Caller::current() {
            eprintln!("{} is billed for the event {event:?}", caller.tenant());
        }
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    if let Some(done) = bellwether::runtime::compiler_process() {
        return Ok(done); // this process has compiled a component for the service, within limits
    }
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let config = Config::load(std::env::args_os().nth(1).context("name the configuration: example-connector bellwether.toml")?)?;
    let guests: Vec<_> = config.guests().cloned().collect();
    let credentials = Credentials::of(&guests)?;
    let layer = MapRequestLayer::new(move |request| credentials.add_to(request));
    let runtime = config.into_builder()?.outgoing_http_layer(layer).allow_sockets(false).build().await?;

    let functions = runtime.platform_functions(|linker| Connector::add_to_linker::<_, HasSelf<Platform>>(linker, Host::own))?;
    let log = GuestRun::default().output_lines(|line| eprintln!("[{}] {}", line.tenant, line.text));
    let mut connectors = HashMap::new();
    for guest in guests {
        let plugin = guest.tenant(&runtime)?.load_plugin_with(&functions, guest.source()).await?;
        connectors.insert(guest.name().to_owned(), plugin.with_settings(log.clone()));
    }

    let listen = std::env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:8080".to_owned());
    let listener = TcpListener::bind(&listen).await.with_context(|| format!("cannot listen on {listen}: set LISTEN"))?;
    println!("listening on http://{}", listener.local_addr()?);
    let routes = Router::new().route("/hooks/{tenant}", post(deliver)).with_state(Arc::new(connectors));
    axum::serve(listener, routes).with_graceful_shutdown(async { _ = tokio::signal::ctrl_c().await }).await?;
    runtime.shutdown_within(Duration::from_secs(10)).await; // for deliveries whose sender has left
    Ok(ExitCode::SUCCESS)
}

/// The status 429, or one from 500, tells the sender to try again.
async fn deliver(
    State(connectors): State<Connectors>,
    Path(tenant): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, &'static str) {
    let Some(connector) = connectors.get(&tenant) else { return (StatusCode::NOT_FOUND, "no such tenant") };
    let signature = headers.get("x-signature").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (connector, signature) = (connector.clone(), signature.to_owned());
    // On a task, so that a sender that leaves cannot stop a delivery halfway. The deadline bounds it.
    let delivery = tokio::spawn(async move { bellwether::call!(connector, call_deliver(&body, &signature)).await });
    let Ok(delivered) = delivery.await else { return (StatusCode::INTERNAL_SERVER_ERROR, "try again") };
    let (status, why) = match delivered {
        Ok(Ok(Outcome::Forwarded)) => return (StatusCode::OK, "forwarded"),
        Ok(Ok(Outcome::Duplicate)) => return (StatusCode::OK, "duplicate"),
        Ok(Ok(Outcome::Rejected)) => return (StatusCode::UNAUTHORIZED, "rejected"),
        Ok(Err(why)) => (StatusCode::BAD_GATEWAY, why),
        Err(why) => (why.http_status(), why.to_string()),
    };
    // The sender is a stranger, so only the log has the reason.
    eprintln!("a delivery for {tenant} has failed: {why}");
    (status, "try again")
}
