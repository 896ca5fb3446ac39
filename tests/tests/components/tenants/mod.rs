//! Tenants, and what holds for programs, plugins and HTTP handlers alike.

mod calls;
mod changes;
pub(crate) mod code;
pub(crate) mod harness;
mod host_memory;
mod imports;
mod life_cycle;
mod lock_classes;
mod native;
mod outgoing;
mod output;
mod overload;
mod payers;
pub(crate) mod platform;
mod policies;
pub(crate) mod promises;
mod quotas;
mod refusals;
mod reports;
pub(crate) mod reuse;
pub(crate) mod settings;
mod stages;
mod ways_to_call;
