//! The options with which a stage is registered.

use crate::runtime::{StageLimits, StageSettings};
use crate::util::setters;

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
    /// The limits of its instances and calls. Those that have their default [grow](StageLimits::for_values) with the largest value that
    /// the runtime's caches allow.
    pub limits: StageLimits,
    /// The name of its format: see [`StageComponent::format`](crate::stage::component::StageComponent::format).
    pub format: Option<String>,
    /// Whether all tenants use the same instances: see [`StageComponent::shared`](crate::stage::component::StageComponent::shared).
    /// A tenant's own stage never serves another tenant.
    pub shared: bool,
    /// Whether caches that choose no stage use this one, for each kind that it exports. Of several, the one added last counts.
    /// A tenant's caches still read the entries of its other stages, and of the platform's default.
    pub by_default: bool,
    /// What it needs besides values, such as a dictionary or a schema.
    pub settings: StageSettings,
    pub(crate) stated: StatedLimits,
}

/// The limits that a configuration states. They stay as they are, even if they equal their defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct StatedLimits {
    pub(crate) deadline: bool,
    pub(crate) memory: bool,
    pub(crate) output: bool,
}

impl StageOptions {
    /// The limits in a runtime whose values have up to this many bytes.
    pub(super) fn limits_for_values(&self, bytes: usize) -> StageLimits {
        fn choose<T: PartialEq + Copy>(is_stated: bool, [own, default, grown]: [T; 3]) -> T {
            if is_stated || own != default { own } else { grown }
        }
        let all = [&self.limits, &StageLimits::default(), &StageLimits::for_values(bytes)];
        StageLimits {
            deadline: choose(self.stated.deadline, all.map(|limits| limits.deadline)),
            memory: choose(self.stated.memory, all.map(|limits| limits.memory)),
            output: choose(self.stated.output, all.map(|limits| limits.output)),
            ..self.limits
        }
    }

    setters! {
        limits: StageLimits,
        settings: StageSettings,
        format: impl Into<String> => Some,
        shared: bool,
        by_default: bool,
    }
}
