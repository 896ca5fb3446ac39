//! The build that a guest's requests get. Its routes read it, and its loads replace it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::load::Build;
use crate::metrics::{GuestCounts, GuestState};

pub(super) struct Slot {
    state: watch::Sender<State>,
    pub(super) counts: Arc<Mutex<GuestCounts>>,
}

struct State {
    build: Option<Arc<Build>>,
    is_loading: bool,
    has_failed: bool,
}

impl Slot {
    /// Its first build is being loaded.
    pub(super) fn new() -> Arc<Self> {
        let state = watch::Sender::new(State { build: None, is_loading: true, has_failed: false });
        Arc::new(Self { state, counts: Arc::default() })
    }

    pub(super) fn build(&self) -> Option<Arc<Build>> {
        self.state.borrow().build.clone()
    }

    /// Waits for a first build. So no request is lost when a reload moves a route to a new guest.
    pub(super) async fn first_build(&self, timeout: Duration) -> Option<Arc<Build>> {
        let mut state = self.state.subscribe();
        let loaded = tokio::time::timeout(timeout, state.wait_for(|state| state.build.is_some() || !state.is_loading));
        loaded.await.ok()?.ok()?.build.clone()
    }

    pub(super) fn set_loading(&self, is_loading: bool) {
        self.state.send_modify(|state| state.is_loading = is_loading);
    }

    /// Returns the former build.
    pub(super) fn serve(&self, build: Arc<Build>) -> Option<Arc<Build>> {
        self.state.send_replace(State { build: Some(build), is_loading: false, has_failed: false }).build
    }

    pub(super) fn fail(&self) {
        self.state.send_modify(|state| (state.is_loading, state.has_failed) = (false, true));
    }

    pub(super) fn for_metrics(&self) -> GuestState {
        let state = self.state.borrow();
        let digest = state.build.as_ref().map(|build| build.handler.digest());
        GuestState { digest, has_failed: state.has_failed, counts: self.counts.lock().clone() }
    }
}
