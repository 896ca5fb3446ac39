//! The pages of books, and the purge.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bellwether::http_cache::HttpCacheLayer;

/// The titles of this process. A real service has a database.
type Titles = Arc<Mutex<HashMap<u32, String>>>;

/// How long it takes to make a page.
const WORK: Duration = Duration::from_secs(1);

/// Creates the service. The cache is in front of the pages only: a purge has to reach its handler.
pub(crate) fn router(cache: &HttpCacheLayer) -> Router {
    let pages = Router::new().route("/books/{id}", get(page).put(rename)).layer(cache.clone()).with_state(Titles::default());
    let purges = Router::new().route("/purge/{tag}", post(purge)).with_state(cache.clone());
    pages.merge(purges)
}

async fn page(State(titles): State<Titles>, Path(id): Path<u32>) -> Response {
    tokio::time::sleep(WORK).await;
    let title = titles.lock().unwrap_or_else(PoisonError::into_inner).get(&id).cloned();
    let text = title.unwrap_or_else(|| format!("Book {id}")) + "\n";
    // After a minute, readers still get the old page at once while one request makes a new one. `public` shares the page
    // with readers who send cookies.
    let headers = [("cache-control", "public, max-age=60, stale-while-revalidate=600"), ("cache-tag", "books")];
    (headers, text).into_response()
}

/// A successful PUT ends the stored page of its address by itself.
async fn rename(State(titles): State<Titles>, Path(id): Path<u32>, title: String) -> StatusCode {
    titles.lock().unwrap_or_else(PoisonError::into_inner).insert(id, title);
    StatusCode::NO_CONTENT
}

async fn purge(State(cache): State<HttpCacheLayer>, Path(tag): Path<String>) -> Response {
    match cache.purge_tag(&tag).await {
        Ok(_) => StatusCode::NO_CONTENT.into_response(),
        Err(error) => {
            eprintln!("{error}");
            (StatusCode::SERVICE_UNAVAILABLE, "the pages are not purged: try again\n").into_response()
        }
    }
}
