//! `POST /run`: runs a guest component.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bellwether::guest::Grant;
use bellwether::runtime::{Capture, Input, Output};
use bellwether::{GuestError, GuestPolicy, GuestRun, Runtime, Tenant};
use serde::{Deserialize, Serialize};

use crate::answers::Failure;
use crate::service::Service;

/// The input of the guest.
#[derive(Debug, Deserialize)]
pub(crate) struct Request {
    #[serde(default)]
    args: Vec<String>,
    #[serde(default)]
    stdin: String,
}

/// The output of the guest.
#[derive(Debug, Serialize)]
pub(crate) struct Answer {
    status: u8,
    stdout: String,
    stderr: String,
}

/// Adds the tenant of the guest. It shares all locks and caches with this service, but has no files and no network.
pub(crate) fn tenant(runtime: &Runtime) -> Result<Tenant, bellwether::Error> {
    runtime.tenant("guest", GuestPolicy::default().grant(Grant::all()).shared_prefix(true))
}

/// Runs the guest. Requests run at the same time, each in its own instance. If a client disconnects, its guest ends and the guest's locks
/// are released.
pub(crate) async fn run(State(service): State<Service>, Json(request): Json<Request>) -> Result<Json<Answer>, Failure> {
    let Some(guest) = &service.guest else {
        return Err(Failure::new(StatusCode::NOT_FOUND, "no guest is loaded: start the service with GUEST=app.wasm"));
    };
    let (stdout, stderr) = (Capture::default(), Capture::default());
    let run = GuestRun::default()
        .args(request.args)
        .stdin(Input::Bytes(request.stdin.into()))
        .stdout(Output::Capture(stdout.clone()))
        .stderr(Output::Capture(stderr.clone()));
    let status = guest.run(run).await?.code();
    Ok(Json(Answer { status, stdout: stdout.text(), stderr: stderr.text() }))
}

impl From<GuestError> for Failure {
    fn from(error: GuestError) -> Self {
        // The error can contain what the guest has printed, so only the log has it.
        eprintln!("{error}\n{}", error.backtrace());
        let text = if error.is_safe_to_retry() { "the guest has not run" } else { "the guest failed" };
        Self::new(error.http_status(), text).retry_after(error.retry_after())
    }
}
