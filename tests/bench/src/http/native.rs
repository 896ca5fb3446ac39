//! The reference: an axum service that reads one entry by the library.

use anyhow::Context as _;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use bellwether::Runtime;
use bellwether::cache::Cache;
use clap::Args;
use tokio::net::TcpListener;

use super::{CACHE, KEY};

/// The settings of the service.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[arg(long)]
    store: String,
}

/// Serves until the process is killed.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let runtime = Runtime::builder().store(options.store).build().await?;
    let router = axum::Router::new().route("/read/home", get(read)).with_state(runtime.caches().cache(CACHE).open()?);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    eprintln!("listening on http://{}", listener.local_addr()?);
    axum::serve(listener, router).await.context("the reference has ended")
}

async fn read(State(cache): State<Cache>) -> Result<String, StatusCode> {
    let read = cache.get::<String>(KEY).await.ok().flatten();
    read.ok_or(StatusCode::INTERNAL_SERVER_ERROR)
}
