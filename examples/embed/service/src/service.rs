//! The routes and their shared state.

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn;
use axum::routing::{get, post};
use bellwether::cache::Cache;
use bellwether::lock::Locks;
use bellwether::{Error, Guest, Runtime};

use crate::{guest, primes, telemetry};

/// The state that all requests share. Handles of the runtime are cheap to clone, and share its connection.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) locks: Locks,
    pub(crate) primes: Cache,
    pub(crate) guest: Option<Arc<Guest>>,
}

/// Creates the service on a runtime.
///
/// # Errors
/// If the platform does not allow the cache.
pub(crate) fn router(runtime: &Runtime, guest: Option<Guest>) -> Result<Router, Error> {
    let service =
        Service { locks: runtime.locks(), primes: runtime.caches().cache("primes").open()?, guest: guest.map(Arc::new) };
    let routes = Router::new().route("/primes/{below}", get(primes::count)).route("/run", post(guest::run));
    Ok(routes.layer(from_fn(telemetry::continue_trace)).with_state(service))
}
