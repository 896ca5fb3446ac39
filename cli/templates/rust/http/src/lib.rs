//! An HTTP handler with reports that are computed once, and counters that many clients can increment at once.

use axum::{Json, Router, extract::Path, routing::get, routing::post};
use bellwether_guest::{Cache, CacheOptions, Error, Lock, LockOptions};
use serde_json::{Value, json};
use support::{Reply, reply};

mod support;

#[derive(serde::Deserialize)]
struct Step {
    by: i32,
}

pub fn app() -> Router {
    Router::new()
        .route("/reports/{id}", get(|Path(id)| reply(report(id))))
        .route("/counters/{name}", post(|Path(name), Json(step)| reply(count(name, step))))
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

/// Two clients can come at the same time, so this needs a lock.
async fn increment(name: &str, by: i32) -> Result<i64, Error> {
    let guard = Lock::open(name, LockOptions::default())?.acquire_within(std::time::Duration::from_secs(10)).await?;
    let (counters, guard) = (Cache::open("counters")?, guard.ok_or(Error::Unavailable(format!("{name} is busy")))?);
    let count = counters.get::<i64>(name).await?.unwrap_or(0) + i64::from(by);
    counters.set(name, &count).await?;
    guard.release().await.map(|()| count)
}

#[cfg(test)]
mod tests;
