//! What a reload has done, for the log, the metrics and the service manager. Reloads that overlap have one report.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::printable::{MAX_TEXT, short_line};
use tokio::time::Instant;

use super::{reload_metrics, systemd};
use crate::failure::Failure;
use crate::output;

/// How long a report waits for the last calls of removed guests.
const LAST_CALLS: Duration = Duration::from_secs(1);

/// When the log says what a reload is waiting for.
const SLOW: Duration = Duration::from_secs(5);

pub(super) struct Report {
    began: Instant,
    has_noted_delay: bool,
    /// The guests whose loads it waits for.
    pub(super) loading: BTreeSet<String>,
    pub(super) has_new_http: bool,
    /// Stages and settings, in the words of the log.
    pub(super) changed: BTreeSet<String>,
    pub(super) changed_guests: BTreeSet<String>,
    pub(super) removed: BTreeSet<String>,
    /// The guests that still have calls.
    pub(super) ending: BTreeSet<String>,
    pub(super) failed: BTreeSet<String>,
    /// The settings that need a restart.
    pub(super) unapplied: Vec<String>,
}

pub(super) fn guest(name: &str) -> String {
    format!("the guest {name}")
}

impl Report {
    pub(super) fn new() -> Self {
        let (loading, changed, changed_guests, removed, ending, failed, unapplied) = Default::default();
        let began = Instant::now();
        Self {
            began,
            has_noted_delay: false,
            loading,
            has_new_http: false,
            changed,
            changed_guests,
            removed,
            ending,
            failed,
            unapplied,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.loading.is_empty() && (self.ending.is_empty() || self.began.elapsed() > LAST_CALLS)
    }

    pub(super) fn note_delay(&mut self) {
        if !self.loading.is_empty() && self.began.elapsed() > SLOW && !std::mem::replace(&mut self.has_noted_delay, true) {
            let names = short_line(&self.loading.iter().map(String::as_str).collect::<Vec<_>>().join(", "), MAX_TEXT);
            output::note(&format!("tokens, rights and routes apply; the builds of these guests are still being loaded: {names}"));
        }
    }

    pub(super) fn publish(self) {
        let list = |what, all: Vec<String>| if all.is_empty() { String::new() } else { format!("; {what}: {}", all.join(", ")) };
        let guests = |names: BTreeSet<String>| names.into_iter().map(|name| guest(&name));
        reload_metrics::applied(self.failed.is_empty());
        let status = [
            "reloaded the configuration".to_owned(),
            if self.has_new_http { "; [http] has changed".to_owned() } else { String::new() },
            list("removed", self.removed.into_iter().collect()),
            list("answering the last calls", guests(self.ending).collect()),
            list("new or changed", self.changed.into_iter().chain(guests(self.changed_guests)).collect()),
            list("not reloaded", self.failed.into_iter().collect()),
        ];
        output::note(&status.concat());
        systemd::ready(&(status.concat() + &list("these settings need a restart", self.unapplied)));
    }
}

/// Reports a file of which nothing applies.
pub(super) fn refuse(why: &Failure) {
    reload_metrics::failed();
    let status = format!("the configuration was not reloaded, and nothing has changed: {why}");
    output::warn(&status);
    systemd::reload_failed(&status);
}
