//! Tenants, and what holds for programs, plugins and HTTP handlers alike.

mod calls;
mod changes;
mod code;
pub(crate) mod harness;
mod host_memory;
mod life_cycle;
mod lock_classes;
mod native;
mod output;
mod payers;
mod platform;
mod policies;
mod promises;
mod quotas;
mod reports;
mod reuse;
mod settings;
mod stages;
