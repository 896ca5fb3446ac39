//! An HTTP handler with reports that are computed once, and counters and rate limits that all machines share.

use axum::{Json, Router, extract::Path, routing::get, routing::post};
use bellwether_guest::{Cache, CacheOptions, Error, Rate, RateLimiter};
use serde_json::{Value, json};
use support::{Refusal, Reply, reply};

mod support;

#[derive(serde::Deserialize)]
struct Step {
    by: i32,
}

pub fn app() -> Router {
    Router::new()
        .route("/reports/{id}", get(|Path(id)| reply(report(id))))
        .route("/counters/{name}", post(|Path(name), Json(step)| reply(count(name, step))))
        .route("/limited/{user}", get(|Path(user)| reply(limited(user))))
        .route("/large", get(async || ([("cache-control", "max-age=60")], "x".repeat(1_000_000))))
}

/// If the report is missing, one caller on all machines computes it. The others wait for it.
async fn report(id: String) -> Reply<Value> {
    let reports = Cache::open_with("reports", CacheOptions::default().expire(std::time::Duration::from_secs(60)))?;
    let compute = async || increment("computations", 1).await.map(|count| json!({ "id": id, "computation": count }));
    Ok(reports.get_or_try_insert_with(&id, compute).await?)
}

async fn count(name: String, Step { by }: Step) -> Reply<Value> {
    Ok(json!({ "count": increment(&name, by).await? }))
}

/// A get and a set could lose the increment of another client. For other changes than a sum, use `update`.
async fn increment(name: &str, by: i32) -> Result<i64, Error> {
    Cache::open("counters")?.increment(name, by.into()).await
}

async fn limited(user: String) -> Reply<Value> {
    let decision = RateLimiter::open("limits", Rate::per_minute(5))?.take(user, 1).await?;
    if !decision.allowed {
        return Err(Refusal::RetryAfter(decision.retry_after_seconds()));
    }
    Ok(json!({ "remaining": decision.remaining }))
}

#[cfg(test)]
mod tests;
