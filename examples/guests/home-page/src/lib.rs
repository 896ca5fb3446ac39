//! The HTTP handler of `docs/http.md`. `tests/docs` compares this file with the page.
#![cfg(target_family = "wasm")]

use bellwether_guest::{Cache, Result};
use wasip3::http::types::{ErrorCode, Fields, Request, Response};
use wasip3::{wit_bindgen, wit_future, wit_stream};

async fn home_page() -> Result<String> {
    Cache::open("pages")?.get_or_insert_with("home", async || "Welcome".to_owned()).await
}

struct Handler;
wasip3::http::service::export!(Handler);

impl wasip3::exports::http::handler::Guest for Handler {
    async fn handle(_request: Request) -> Result<Response, ErrorCode> {
        let page = home_page().await.map_err(|why| ErrorCode::InternalError(Some(why.to_string())))?;
        let (mut body, contents) = wit_stream::new();
        let (_no_trailers, trailers) = wit_future::new(|| Ok(None));
        let (response, _sent) = Response::new(Fields::new(), Some(contents), trailers);
        wit_bindgen::spawn_local(async move {
            body.write_all(page.into_bytes()).await;
        });
        Ok(response)
    }
}
