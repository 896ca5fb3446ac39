//! The options with which a stage is registered.

use crate::runtime::{StageLimits, StageSettings};

/// The options of a stage that is a component.
///
/// ```
/// use bellwether::runtime::{Runtime, StageOptions};
///
/// let options = StageOptions::default().format("1").by_default(true);
/// let builder = Runtime::builder().stage_with("msgpack", "stages/msgpack.wasm", options);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use = "options do nothing until a stage is registered with them"]
#[non_exhaustive]
pub struct StageOptions {
    /// The limits of its instances and calls.
    pub limits: StageLimits,
    /// The name of its format: see [`StageComponent::format`](crate::stage::component::StageComponent::format).
    pub format: Option<String>,
    /// Whether all tenants use the same instances: see [`StageComponent::shared`](crate::stage::component::StageComponent::shared).
    /// A tenant's own stage never serves another tenant.
    pub shared: bool,
    /// Whether caches that choose no stage use this one, for each kind that it exports. Of several, the one added last counts.
    pub by_default: bool,
    /// What it needs besides values, such as a dictionary or a schema.
    pub settings: StageSettings,
}

impl StageOptions {
    /// Sets the limits.
    pub fn limits(self, limits: StageLimits) -> Self {
        Self { limits, ..self }
    }

    /// Gives it settings.
    pub fn settings(self, settings: StageSettings) -> Self {
        Self { settings, ..self }
    }

    /// Names the format. Builds with the same name read each other's entries.
    pub fn format(self, name: impl Into<String>) -> Self {
        Self { format: Some(name.into()), ..self }
    }

    /// Sets whether all tenants use the same instances.
    pub fn shared(self, shared: bool) -> Self {
        Self { shared, ..self }
    }

    /// Sets whether caches that choose no stage use this one.
    pub fn by_default(self, by_default: bool) -> Self {
        Self { by_default, ..self }
    }
}
