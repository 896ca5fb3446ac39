//! The settings that a running process cannot change, and how they differ between two versions of a file.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Table, Value};

/// What a reload reads again. All else needs a restart, so that a table that is added to the format cannot be forgotten here.
const RELOADED: [&str; 7] = ["version", "stage", "guest", "guests", "http", "admin", "plans"];

/// The settings of a configuration that apply only when a process starts. Guests, routes and the builds of stages are not among them.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("{:?}", values.keys())] // The address of the store can have a password.
pub struct FixedSettings {
    /// By their whole names, such as `store.url`.
    values: BTreeMap<String, Value>,
    /// The names of the stages, and whether each is shared. More can be added.
    stages: BTreeMap<String, bool>,
}

impl FixedSettings {
    pub(super) fn of(file: &Table) -> Self {
        let mut fixed = Self::default();
        for (name, value) in file.iter().filter(|(name, _)| !RELOADED.contains(&name.as_str())) {
            fixed.add(name.clone(), value);
        }
        for (table, field) in [("http", "listen"), ("admin", "listen"), ("admin", "directory")] {
            if let Some(value) = file.get(table).and_then(|table| table.get(field)) {
                fixed.add(format!("{table}.{field}"), value);
            }
        }
        let stages = file.get("stage").and_then(Value::as_array).into_iter().flatten();
        // A tenant can lose a stage while it runs.
        let stages = stages.filter(|stage| stage.get("tenant").is_none());
        let is_shared = |stage: &Value| stage.get("shared").and_then(Value::as_bool).unwrap_or(false);
        fixed.stages = stages.filter_map(|stage| Some((stage.get("name")?.as_str()?.to_owned(), is_shared(stage)))).collect();
        fixed
    }

    fn add(&mut self, name: String, value: &Value) {
        match value {
            // Even an empty table has an effect: it allows a registry.
            Value::Table(table) if !table.is_empty() || !name.starts_with("registries.") => {
                table.iter().for_each(|(field, value)| self.add(format!("{name}.{field}"), value));
            }
            value => drop(self.values.insert(name, value.clone())),
        }
    }

    /// The names of the settings that `edited` writes differently, so that they need a restart.
    #[must_use]
    pub fn changed_in(&self, edited: &Self) -> Vec<String> {
        let names: BTreeSet<_> = self.values.keys().chain(edited.values.keys()).collect();
        let values = names.into_iter().filter(|name| self.values.get(*name) != edited.values.get(*name)).cloned();
        let stages = self.stages.iter().filter_map(|(name, is_shared)| match edited.stages.get(name) {
            None => Some(format!("stage.{name}")),
            Some(edited) => (edited != is_shared).then(|| format!("stage.{name}.shared")),
        });
        values.chain(stages).collect()
    }

    /// Whether the platform has a stage with this name.
    #[must_use]
    pub fn has_stage(&self, name: &str) -> bool {
        self.stages.contains_key(name)
    }

    /// Notes that the stages of `edited` were added to the process, which cannot remove them again.
    pub fn add_stages_of(&mut self, edited: &Self) {
        for (name, is_shared) in &edited.stages {
            self.stages.entry(name.clone()).or_insert(*is_shared);
        }
    }
}
