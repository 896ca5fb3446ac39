//! The API behind the connectors. It records what a real one would complain about.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{TENANTS, credential};

const TOKEN_LIFE: Duration = Duration::from_secs(4);

/// How long a token takes, so that other callers want it meanwhile.
const ISSUING: Duration = Duration::from_millis(100);

#[derive(Clone, Default)]
pub(crate) struct Upstream(Arc<Mutex<Record>>);

#[derive(Default)]
pub(crate) struct Record {
    pub(crate) accounts: HashMap<&'static str, Account>,
    /// What happens to the next event.
    pub(crate) fault: Option<Fault>,
    pub(crate) complaints: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Account {
    pub(crate) tokens: Vec<Token>,
    /// The ids of the accepted events.
    pub(crate) events: Vec<String>,
    /// When each request with an event came.
    pub(crate) arrivals: Vec<Instant>,
}

pub(crate) struct Token {
    text: String,
    issued: Instant,
    pub(crate) is_revoked: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    Hang,
    TooManyRequests,
}

impl Upstream {
    /// Returns its address too.
    pub(crate) async fn start() -> (Self, String) {
        let (this, listener) = (Self::default(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let address = listener.local_addr().unwrap().to_string();
        let routes = Router::new().route("/token", post(token)).route("/events", post(event)).with_state(this.clone());
        tokio::spawn(axum::serve(listener, routes).into_future());
        (this, address)
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        self.0.lock().unwrap()
    }
}

impl Record {
    fn complain(&mut self, what: String) -> StatusCode {
        self.complaints.push(what);
        StatusCode::FORBIDDEN
    }

    fn issue(&mut self, given: &str) -> Result<Value, StatusCode> {
        let tenant = TENANTS.into_iter().find(|tenant| credential(tenant) == given);
        let tenant = tenant.ok_or_else(|| self.complain(format!("a token was requested with {given:?}")))?;
        let tokens = &mut self.accounts.entry(tenant).or_default().tokens;
        // The plugins keep a token for nine tenths of its life.
        let is_needless = tokens.last().is_some_and(|last| !last.is_revoked && last.issued.elapsed() < TOKEN_LIFE.mul_f64(0.89));
        let text = format!("token-{}-of-{tenant}", tokens.len());
        tokens.push(Token { text: text.clone(), issued: Instant::now(), is_revoked: false });
        if is_needless {
            self.complain(format!("{text} has replaced a good token"));
        }
        Ok(json!({ "access_token": text, "expires_in": TOKEN_LIFE.as_secs() }))
    }

    /// `None` if it never answers.
    fn accept(&mut self, given: &str, event: &Value) -> Option<StatusCode> {
        let account = self.accounts.get_mut(event["tenant"].as_str().unwrap_or_default());
        let Some((account, token)) = account.and_then(|it| it.tokens.iter().position(|it| it.text == given).map(|at| (it, at)))
        else {
            return Some(self.complain(format!("{event} came with {given:?}")));
        };
        account.arrivals.push(Instant::now());
        if account.tokens[token].is_revoked || account.tokens[token].issued.elapsed() > TOKEN_LIFE {
            return Some(StatusCode::UNAUTHORIZED);
        }
        match self.fault.take() {
            Some(Fault::Hang) => None,
            Some(Fault::TooManyRequests) => Some(StatusCode::TOO_MANY_REQUESTS),
            None => {
                account.events.push(event["id"].as_str().unwrap_or_default().to_owned());
                Some(StatusCode::OK)
            }
        }
    }
}

fn bearer(headers: &HeaderMap) -> &str {
    headers.get("authorization").and_then(|value| value.to_str().ok()?.strip_prefix("Bearer ")).unwrap_or_default()
}

async fn token(State(upstream): State<Upstream>, headers: HeaderMap) -> Result<Json<Value>, StatusCode> {
    tokio::time::sleep(ISSUING).await;
    upstream.record().issue(bearer(&headers)).map(Json)
}

async fn event(State(upstream): State<Upstream>, headers: HeaderMap, body: String) -> StatusCode {
    let answer = upstream.record().accept(bearer(&headers), &serde_json::from_str(&body).unwrap_or_default());
    match answer {
        Some(status) => status,
        None => std::future::pending().await,
    }
}
