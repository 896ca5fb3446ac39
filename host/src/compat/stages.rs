//! Stages that are registered without their options, or with one of them.

use crate::runtime::{RuntimeBuilder, StageLimits, StageOptions, Wasm};

impl RuntimeBuilder {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `stage_with`")]
    pub fn stage(self, name: impl Into<String>, wasm: impl Into<Wasm>) -> Self {
        self.stage_with(name, wasm.into(), StageOptions::default())
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `stage_with` and `StageOptions::limits`")]
    pub fn stage_with_limits(self, name: impl Into<String>, wasm: impl Into<Wasm>, limits: StageLimits) -> Self {
        self.stage_with(name, wasm.into(), StageOptions::default().limits(limits))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `stage_with` and `StageOptions::shared`")]
    pub fn shared_stage(self, shared: bool) -> Self {
        self.change_last_stage(|options| options.shared(shared))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `stage_with` and `StageOptions::format`")]
    pub fn stage_format(self, name: impl Into<String>) -> Self {
        self.change_last_stage(|options| options.format(name))
    }

    fn change_last_stage(mut self, change: impl FnOnce(StageOptions) -> StageOptions) -> Self {
        match self.stages.pop() {
            Some(last) => self.stage_with(last.name, last.source, change(last.options)),
            None => self,
        }
    }
}
