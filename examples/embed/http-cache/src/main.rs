//! A web service with a shared HTTP cache in front of its handlers.
//!
//! The handlers know nothing of the cache. They say by `Cache-Control` how long a page is fresh, and by `Cache-Tag` what it depends on.
//!
//! Environment variables configure it:
//! - `BELLWETHER_STORE`: the store of the pages, `memory:` by default; with `redis://localhost`, all processes share them
//! - `LISTEN`: the address to listen on, `127.0.0.1:8080` by default
//!
//! ```text
//! cargo run --package example-http-cache &
//! curl --include http://127.0.0.1:8080/books/7                    # takes a second
//! curl --include http://127.0.0.1:8080/books/7                    # Cache-Status: bellwether; hit; ttl=59
//! curl --request PUT --data 'Dune' http://127.0.0.1:8080/books/7  # the page ends in all processes
//! curl --request POST http://127.0.0.1:8080/purge/books           # all pages with this tag end
//! ```

use anyhow::Context;
use bellwether::Caches;
use bellwether::Prefix;
use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
use bellwether::store::StoreBuilder;
use tokio::net::TcpListener;

mod books;
#[cfg(test)]
mod tests;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let address = setting("BELLWETHER_STORE", "memory:");
    let listen = setting("LISTEN", "127.0.0.1:8080");

    let store = StoreBuilder::new(&address).open().await?;
    let caches = Caches::new(store).with_prefix(Prefix::new("example-http-cache:")?);
    let cache = HttpCacheLayer::open(&caches, "pages", HttpCacheOptions::default())?;
    let service = books::router(&cache);

    let listener =
        TcpListener::bind(&listen).await.with_context(|| format!("cannot listen on {listen}: set LISTEN to another address"))?;
    eprintln!("listening on http://{}", listener.local_addr()?);
    axum::serve(listener, service).with_graceful_shutdown(asked_to_end()).await?;

    // The claims of aborted requests are released in the background. Wait for that before the process ends.
    caches.wait_idle().await;
    Ok(())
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
