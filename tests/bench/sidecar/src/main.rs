//! The least axum service that answers `POST /sell` as `bellwether serve` does for the README's plugin. It calls the plugin through
//! `bindgen!`, with the program's allocator, pool and time limit. `../measure.py` compares the two.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::post;
use axum::serve::ListenerExt as _;
use bellwether::guest::Grant;
use bellwether::runtime::{CallLimits, GuestPolicy, Plugin, Runtime};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    use bellwether::wasmtime;

    wasmtime::component::bindgen!({
        inline: "package my:shop; world shop { export sell: func(show: string) -> result<u32, string>; }",
        exports: { default: async },
    });
}
bellwether::plugin_world!(wit::Shop, wit::ShopPre);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// As in `cli/src/serve/apps.rs`.
const POOLED_INSTANCES: u32 = 512;

/// The default of `serve --timeout`.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct Arguments {
    show: String,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Ok(u32),
    Err(String),
}

#[tokio::main]
async fn main() -> Result<()> {
    let [_, file, store, reuse] = &std::env::args().collect::<Vec<_>>()[..] else {
        bail!("the arguments are: PLUGIN STORE REUSE")
    };
    let runtime = Runtime::builder().store(store).pooled_instances(POOLED_INSTANCES).build().await?;
    let policy = GuestPolicy::default().grant(Grant::all()).call_limits(CallLimits::default().deadline(TIMEOUT));
    // The tenant of `serve COMPONENT` is of this kind, which has no quotas to count.
    let tenant = runtime.unlisted_tenant(file, policy.reuse(reuse.parse()?))?;
    let app = Router::new().route("/sell", post(sell)).with_state(Arc::new(tenant.load_plugin(Path::new(file)).await?));

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    eprintln!("listening on http://{}", listener.local_addr()?);
    Ok(axum::serve(listener.tap_io(|stream| drop(stream.set_nodelay(true))), app).await?)
}

async fn sell(State(plugin): State<Arc<Plugin<wit::Shop>>>, body: Bytes) -> Result<impl IntoResponse, (StatusCode, String)> {
    let Arguments { show } = serde_json::from_slice(&body).map_err(failed)?;
    let price = bellwether::call!(plugin, call_sell(&show)).await.map_err(failed)?;
    let json = serde_json::to_vec(&price.map_or_else(Outcome::Err, Outcome::Ok)).map_err(failed)?;
    Ok(([(header::CONTENT_TYPE, "application/json")], json))
}

fn failed(why: impl std::fmt::Display) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, why.to_string())
}
