//! The service of `docs/tutorial.md`. `tests/docs` compares this file with the page.
#![allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]

use std::{env, error::Error, fmt::Display, process::ExitCode};

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Router, http::StatusCode};
use bellwether::guest::Grant;
use bellwether::runtime::{GuestError, GuestPolicy, Plugin, Runtime, StageOptions, TenantQuotas};

bellwether::wasmtime::component::bindgen!({
    path: "desk.wit",
    wasmtime_crate: bellwether::wasmtime,
    exports: { default: async }, // a plugin that waits for a lock occupies no thread
});
bellwether::plugin_world!(Desk, DeskPre);

#[tokio::main]
async fn main() -> Result<ExitCode, Box<dyn Error>> {
    if let Some(done) = bellwether::runtime::compiler_process() {
        return Ok(done); // this process has compiled a component for the service, within limits
    }
    let runtime = Runtime::builder().store(env::var("BELLWETHER_STORE")?).build().await?;

    // Each tenant may use all of its own locks and caches, but no files and no network.
    let quotas = TenantQuotas::default().cores(0.5).memory(64 << 20);
    let policy = GuestPolicy::default().grant(Grant::all()).tenant_quotas(quotas);
    let bakery = runtime.tenant("bakery", policy.clone())?;
    let pharmacy = runtime.tenant("pharmacy", policy)?;
    pharmacy.add_stage("readable", "readable.wasm", StageOptions::default().by_default(true).format("1")).await?;

    let routes = Router::new().route("/hours", get(hours)).route("/take/{queue}", post(take));
    let app = Router::new()
        .nest("/bakery", routes.clone().with_state(bakery.load_plugin("numbers.wasm").await?))
        .nest("/pharmacy", routes.with_state(pharmacy.load_plugin("numbers.wasm").await?));

    let listener = tokio::net::TcpListener::bind(env::args().nth(1).ok_or("give an address")?).await?;
    println!("listening on {}", listener.local_addr()?);
    axum::serve(listener, app).await?;
    Ok(ExitCode::SUCCESS)
}

async fn hours(State(plugin): State<Plugin<Desk>>) -> (StatusCode, String) {
    reply(bellwether::call!(plugin, call_hours()).await)
}

async fn take(State(plugin): State<Plugin<Desk>>, Path(queue): Path<String>) -> (StatusCode, String) {
    // axum drops a handler whose client leaves. A call that changes something gets a task, so that it never stops halfway.
    let call = tokio::spawn(async move { bellwether::call!(plugin, call_take(&queue)).await });
    call.await.map_or_else(|why| (StatusCode::INTERNAL_SERVER_ERROR, format!("{why}\n")), reply)
}

fn reply(result: Result<Result<impl Display, String>, GuestError>) -> (StatusCode, String) {
    match result {
        Ok(Ok(value)) => (StatusCode::OK, format!("{value}\n")),
        Ok(Err(why)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")), // the plugin returned an error
        Err(why) => (why.http_status(), format!("{why}\n")),                   // it was refused, trapped or timed out
    }
}
