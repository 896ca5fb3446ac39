//! From bytes to a guest that can be called: [`loader`] fetches a component, [`code`] compiles it, [`linker`] gives it its imports,
//! and [`builds`] starts it once for a trial.

pub(super) mod accepted;
pub(super) mod builds;
pub(super) mod check;
pub(super) mod code;
pub(super) mod compile;
pub(super) mod linker;
pub(super) mod loader;
pub(super) mod platform_imports;
mod pool_overflow;
pub(super) mod pooled_code;
pub(super) mod source;
pub(super) mod unknown_imports;
