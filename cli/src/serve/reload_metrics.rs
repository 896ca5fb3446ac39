//! Shows whether the server runs with what its configuration says.

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const RELOADS: &str = "bellwether_config_reloads_total";
const LAST_SUCCESSFUL: &str = "bellwether_config_last_reload_successful";
const RESTART_NEEDED: &str = "bellwether_config_restart_needed";

/// Gives all of them a value, so that an alert sees their first change.
pub(super) fn start() {
    describe_counter!(RELOADS, Unit::Count, "reloads of the configuration");
    describe_gauge!(LAST_SUCCESSFUL, "0 if the last reload was refused, or has left out a guest or a stage");
    describe_gauge!(RESTART_NEEDED, Unit::Count, "changed settings that apply only after a restart");
    for outcome in ["applied", "partial", "failed"] {
        counter!(RELOADS, "outcome" => outcome).increment(0);
    }
    gauge!(LAST_SUCCESSFUL).set(1);
    need_restart(0);
}

/// A reload that is not `whole` has left out a guest or a stage.
pub(super) fn applied(is_whole: bool) {
    counter!(RELOADS, "outcome" => if is_whole { "applied" } else { "partial" }).increment(1);
    gauge!(LAST_SUCCESSFUL).set(u8::from(is_whole));
}

pub(super) fn need_restart(settings: usize) {
    gauge!(RESTART_NEEDED).set(u32::try_from(settings).unwrap_or(u32::MAX));
}

pub(super) fn failed() {
    counter!(RELOADS, "outcome" => "failed").increment(1);
    gauge!(LAST_SUCCESSFUL).set(0);
}
