//! A web service that embeds bellwether.
//!
//! One `Runtime` serves all requests. `GET /primes/{below}` stores its expensive results in a cache that all instances of the service share,
//! and takes a lock so that only one of them computes a result. `POST /run` runs a guest component with the same locks and caches.
//!
//! Environment variables configure it:
//! - `BELLWETHER_STORE`: the store of locks and cache entries, `memory:` by default
//! - `LISTEN`: the address to listen on, `127.0.0.1:8080` by default
//! - `GUEST`: the component that `POST /run` runs, none by default
//! - `OTEL_EXPORTER_OTLP_ENDPOINT`: the OpenTelemetry collector that gets metrics and spans, such as `http://localhost:4318`
//!
//! ```text
//! cargo run --package example-service &
//! curl --include http://127.0.0.1:8080/primes/5000000
//! ```

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use bellwether::Runtime;
use tokio::net::TcpListener;

use crate::telemetry::Telemetry;

mod answers;
mod guest;
mod primes;
mod service;
mod telemetry;
#[cfg(test)]
mod tests;

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    if let Some(done) = bellwether::runtime::compiler_process() {
        return Ok(done); // this process has compiled a component for the service, within limits
    }
    let store = setting("BELLWETHER_STORE", "memory:");
    let listen = setting("LISTEN", "127.0.0.1:8080");

    let telemetry =
        std::env::var("OTEL_EXPORTER_OTLP_ENDPOINT").ok().map(|collector| Telemetry::start(&collector)).transpose()?;
    let runtime =
        Runtime::builder().store(&store).prefix("example-service:").trace_headers(telemetry::add_headers).build().await?;
    let guest = match std::env::var_os("GUEST") {
        Some(file) => Some(guest::tenant(&runtime)?.load(std::path::Path::new(&file)).await?),
        None => None,
    };
    let service = service::router(&runtime, guest)?;

    let listener =
        TcpListener::bind(&listen).await.with_context(|| format!("cannot listen on {listen}: set LISTEN to another address"))?;
    eprintln!("listening on http://{}", listener.local_addr()?);
    axum::serve(listener, service).with_graceful_shutdown(asked_to_end()).await?;

    // All requests have ended, so no guest needs a grace period. The locks of aborted ones may still have to be released.
    runtime.shutdown_within(Duration::ZERO).await;
    telemetry.map_or(Ok(()), Telemetry::finish)?;
    Ok(ExitCode::SUCCESS)
}

fn setting(name: &str, default: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| default.to_owned())
}

async fn asked_to_end() {
    if tokio::signal::ctrl_c().await.is_err() {
        // Without a handler the system ends the process by itself.
        std::future::pending::<()>().await;
    }
}
