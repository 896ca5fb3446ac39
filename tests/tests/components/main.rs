//! Tests of guests and stages that are components, built from source and run by the library.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

#[path = "../../shared/cbor_calls.rs"]
mod cbor_calls;
mod code_cache;
mod compiled;
mod dynamic_calls;
mod fixtures;
mod guest_runs;
mod guest_sdk;
mod hostile;
mod http;
mod loads;
mod plugins;
mod process_budget;
mod progress;
mod proposals;
mod registries;
mod round_trips;
mod shared_interpreters;
mod stage_component;
mod stage_entries;
mod stage_replacement;
mod stage_settings;
mod stage_wasi_0_3;
#[path = "../../shared/stepped_clock.rs"]
mod stepped_clock;
mod stored_data;
mod tenants;
