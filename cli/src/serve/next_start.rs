//! Settings that apply only after a restart. The running process says nothing about them, and the next start must not be the first
//! to refuse them.

use bellwether::Runtime;
use bellwether::config::FixedSettings;

use super::Options;
use crate::failure::Failure;
use crate::settings::Settings;

/// A runtime without a store, which has the edited settings.
#[derive(Clone)]
pub(super) struct NextStart {
    fixed: FixedSettings,
    /// No earlier one has it.
    pub(super) number: u64,
    pub(super) runtime: Runtime,
}

impl NextStart {
    /// `last` is used again if it has these settings.
    pub(super) async fn of(
        fixed: &FixedSettings,
        last: Option<&Self>,
        settings: &Settings,
        options: &Options,
    ) -> Result<Self, Failure> {
        if let Some(last) =
            last.filter(|last| last.fixed.changed_in(fixed).is_empty() && fixed.changed_in(&last.fixed).is_empty())
        {
            return Ok(last.clone());
        }
        let runtime = Box::pin(settings.trial_runtime(settings.read_config()?, &options.stages)).await?;
        Ok(Self { fixed: fixed.clone(), number: last.map_or(0, |last| last.number + 1), runtime })
    }
}

/// The changed settings that need a restart.
pub(super) fn unapplied(running: &FixedSettings, edited: &FixedSettings) -> Vec<String> {
    running.changed_in(edited).into_iter().filter(|name| !is_of_registries(name)).collect()
}

/// These are fixed for a runtime, but each plan pulls with its own.
pub(super) fn is_of_registries(setting: &str) -> bool {
    setting.starts_with("registries.") || setting == "code.transfer_time"
}
