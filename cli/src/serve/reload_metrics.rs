//! Shows whether the server runs with what its configuration says.

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const RELOADS: &str = "bellwether_config_reloads_total";
const LAST_SUCCESSFUL: &str = "bellwether_config_last_reload_successful";
const RESTART_NEEDED: &str = "bellwether_config_restart_needed";

/// Gives all of them a value, so that an alert sees their first change.
pub(super) fn start() {
    describe_counter!(RELOADS, Unit::Count, "reloads of the configuration");
    describe_gauge!(LAST_SUCCESSFUL, "0 if the last reload was refused");
    describe_gauge!(RESTART_NEEDED, Unit::Count, "changed settings that apply only after a restart");
    for outcome in ["applied", "failed"] {
        counter!(RELOADS, "outcome" => outcome).increment(0);
    }
    gauge!(LAST_SUCCESSFUL).set(1);
    gauge!(RESTART_NEEDED).set(0);
}

/// `unapplied` is the number of settings that need a restart.
pub(super) fn applied(unapplied: usize) {
    counter!(RELOADS, "outcome" => "applied").increment(1);
    gauge!(LAST_SUCCESSFUL).set(1);
    gauge!(RESTART_NEEDED).set(u32::try_from(unapplied).unwrap_or(u32::MAX));
}

pub(super) fn failed() {
    counter!(RELOADS, "outcome" => "failed").increment(1);
    gauge!(LAST_SUCCESSFUL).set(0);
}
