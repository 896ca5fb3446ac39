//! Forwards each signed webhook to an API once, with one token and one rate for the whole fleet.
#![cfg_attr(not(target_family = "wasm"), allow(dead_code, reason = "only a component has exports"))]

use std::time::Duration;

use bellwether_guest::blocking::{Cache, CacheOptions, Change, Lock, LockOptions, Rate, RateLimiter};
use bellwether_guest::system::{http::Request, http::StatusCode, send, setting, sleep};
use hmac::{Hmac, KeyInit, Mac};
use platform::bindings::{Guest, Outcome};
use serde_json::Value;

mod platform;
#[cfg(test)]
mod tests;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

struct Plugin;

impl Guest for Plugin {
    fn deliver(body: Vec<u8>, signature: String) -> Result<Outcome, String> {
        deliver(&body, &signature).map_err(|why| why.to_string())
    }
}

fn deliver(body: &[u8], signature: &str) -> Fallible<Outcome> {
    let mac = Hmac::<sha2::Sha256>::new_from_slice(setting("webhook-secret")?.as_bytes())?.chain_update(body);
    if !hex::decode(signature).is_ok_and(|signature| mac.verify_slice(&signature).is_ok()) {
        return Ok(Outcome::Rejected);
    }
    let event: Value = serde_json::from_slice(body)?;
    let id = event["id"].as_str().ok_or("the event has no id: send a JSON object whose `id` is a string")?;

    let _guard = Lock::open(&format!("event:{id}"), LockOptions::default())?.acquire()?;
    let delivered = Cache::open("delivered")?;
    if delivered.exists(id)? {
        return Ok(Outcome::Duplicate);
    }
    let first = forward(id, body)?;
    let status = if first == StatusCode::UNAUTHORIZED { forward(id, body)? } else { first };
    status.is_success().then_some(()).ok_or_else(|| format!("/events has answered {status}"))?;
    delivered.set_for(id, &true, Duration::from_hours(24))?;
    platform::record_usage(id);
    eprintln!("forwarded the event {id}");
    Ok(Outcome::Forwarded)
}

fn forward(id: &str, body: &[u8]) -> Fallible<StatusCode> {
    // Herd protection would serve a token after its expiry.
    let tokens = Cache::open_with("tokens", CacheOptions::default().without_herd())?;
    let token = tokens.get_or_try_insert_with_expiry("api", new_token)?;
    let limiter = RateLimiter::open("upstream", Rate::per_second(50).capacity(5))?;
    while let Some(refusal) = Some(limiter.take("api", 1)?).filter(|decision| !decision.allowed) {
        sleep(refusal.retry_after);
    }
    let request = Request::post(setting("upstream")? + "/events").header("authorization", format!("Bearer {token}"));
    let status = send(request.header("idempotency-key", id).body(body)?)?.status();
    if status == StatusCode::UNAUTHORIZED {
        // Another caller may already have stored the next token, which has to stay.
        tokens.update(
            "api",
            |stored: Option<String>| if stored.as_ref() == Some(&token) { Change::Delete } else { Change::Keep },
        )?;
    }
    Ok(status)
}

fn new_token() -> Fallible<(String, Duration)> {
    // The platform adds the credentials.
    let answer = send(Request::post(setting("upstream")? + "/token").body("")?)?;
    if !answer.status().is_success() {
        return Err(format!("/token has answered {}", answer.status()).into());
    }
    let grant: Value = serde_json::from_slice(answer.body())?;
    let (token, seconds) = grant["access_token"].as_str().zip(grant["expires_in"].as_f64()).ok_or("/token has sent no token")?;
    Ok((token.to_owned(), Duration::try_from_secs_f64(0.9 * seconds)?))
}
