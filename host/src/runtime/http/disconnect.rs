//! What becomes of a handler whose client leaves. A server tells of that only by dropping the request's future or the response's body.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_channel::oneshot::Receiver;
use http::{Method, Response};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};
use wasmtime_wasi_http::WasiBody;

use super::HttpGuest;
use super::body::Progress;
use super::handler::Handler;
use crate::clock::after;
use crate::runtime::cpu::scheduler::Attendance;

const SETTING: &str = "`--disconnect-grace`, or the guest's `disconnect_grace`";

/// The grace period of a request, unless the limits set one. Only a request that changes nothing can end at any point.
pub(super) fn default_grace(method: &Method) -> Duration {
    if matches!(*method, Method::GET | Method::HEAD) { Duration::ZERO } else { Duration::from_secs(30) }
}

/// The beginning of a response, which a handler still owes.
type AwaitedHead = Receiver<wasmtime::Result<Response<WasiBody>>>;

/// A handler with a client. Dropping this means that the client has left, unless the handler was finished or cancelled before.
pub(super) struct Attended {
    pub(super) handler: Handler,
    /// `None` once the response has begun.
    pub(super) awaited: Option<AwaitedHead>,
    pub(super) progress: Arc<Progress>,
    pub(super) attendance: Arc<Attendance>,
    pub(super) guest: HttpGuest,
    pub(super) grace: Duration,
}

impl Drop for Attended {
    fn drop(&mut self) {
        if !self.handler.is_running() || std::thread::panicking() {
            return;
        }
        if self.grace.is_zero() {
            // Clients often give up a request that has no answer yet, and have then got nothing that could be billed.
            if self.awaited.is_none() {
                log_cancellation(&self.guest);
            }
        } else if let Ok(runtime) = Handle::try_current()
            // A handler that has not run has nothing to finish.
            && self.attendance.leave()
        {
            self.progress.has_client_left.store(true, Relaxed);
            let (handler, awaited, end) = (self.handler.take(), self.awaited.take(), after(Instant::now(), self.grace));
            let going_on = go_on(handler, awaited, Arc::clone(&self.progress), self.guest.clone(), end);
            self.guest.0.departed.spawn_on(going_on, &runtime);
        }
    }
}

async fn go_on(mut handler: Handler, awaited: Option<AwaitedHead>, progress: Arc<Progress>, guest: HttpGuest, end: Instant) {
    // A client that leaves must not give a handler more time than one that stays.
    let too_late = async {
        // A response is dropped here, which makes the handler's writes fail.
        if let Some(head) = awaited
            && progress.in_time(head).await.is_err()
        {
            return guest.late_response(progress.http_response);
        }
        pending().await
    };
    let why = tokio::select! {
        biased;
        ended = timeout_at(end, handler.end()) => match ended {
            Ok(Some(Err(why))) => why.to_string(),
            Ok(_) => return,
            Err(_) => format!("the call was cancelled at the end of its grace period: to give it longer, raise {SETTING}"),
        },
        why = too_late => why,
    };
    tracing::warn!(
        tenant = guest.0.loaded.account().label(),
        guest = guest.name(),
        "after its client had left: {}",
        guest.worded(why)
    );
}

/// Only the first one of a guest is logged, because clients leave all the time.
fn log_cancellation(guest: &HttpGuest) {
    if !guest.0.has_logged_cancellation.swap(true, Relaxed) {
        let (tenant, guest) = (guest.0.loaded.account().label(), guest.name());
        tracing::warn!(
            tenant,
            guest,
            "a client has left in mid-response, so its handler is cancelled: to let it finish, give {SETTING}"
        );
    }
}
