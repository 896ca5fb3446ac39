//! Tells the scheduler what becomes of the client of an HTTP request.

use std::sync::Mutex;

use super::rules::{CallId, Client};
use super::update;
use crate::util::lock;

/// The client of one request. The server's side, the handler and the scheduler share it.
#[derive(Debug, Default)]
pub(crate) struct Attendance(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    client: Client,
    has_run: bool,
    /// `None` while the call is on its caller's task.
    call: Option<CallId>,
}

impl State {
    fn set_client(&mut self, client: Client) {
        self.client = client;
        if let Some(id) = self.call {
            update(|it, now| it.rules.set_client(id, client, now));
        }
    }
}

#[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only handlers have clients"))]
impl Attendance {
    /// Notes that the handler begins to run. False if it must not, because its client has left.
    pub(crate) fn begin_handler(&self) -> bool {
        let mut state = lock(&self.0);
        state.has_run = state.client == Client::Waits;
        state.has_run
    }

    pub(crate) fn begin_response(&self) {
        let mut state = lock(&self.0);
        if state.client == Client::Waits {
            state.set_client(Client::Receives);
        }
    }

    /// Notes that the client has left. Returns whether the handler has run. If it has not, it never will.
    pub(crate) fn leave(&self) -> bool {
        let mut state = lock(&self.0);
        let client = state.client.after_leaving();
        state.set_client(client);
        state.has_run
    }

    /// Lets the call arrive in the scheduler, so that no change of its client is lost in between.
    pub(super) fn arrive(&self, arrive: impl FnOnce(Client) -> CallId) -> CallId {
        let mut state = lock(&self.0);
        let id = arrive(state.client);
        *state.call.insert(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handler_runs_only_if_it_began_before_its_client_left() {
        let (early, late) = (Attendance::default(), Attendance::default());
        assert!(!early.leave() && !early.begin_handler());
        assert!(late.begin_handler() && late.leave());
        late.begin_response();
        assert_eq!(lock(&late.0).client, Client::LeftBeforeResponse);
    }
}
